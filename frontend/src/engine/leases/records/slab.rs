//! A vector with holes: a value keeps its number while it lives, and free numbers are used again.
//!
//! Numbers have half the size of pointers, and a million leases refer to one another by them. The values lie in pieces,
//! so that growing never copies more than one piece while packets wait.

/// No value.
pub(in crate::engine::leases) const NONE: u32 = u32::MAX;

const PIECE_LEN: usize = 4096;

/// Values by number.
pub(super) struct Slab<T> {
    /// All but the last one are full.
    pieces: Vec<Vec<Option<T>>>,
    holes: Vec<u32>,
}

impl<T> Slab<T> {
    pub(super) const fn new() -> Self {
        Self { pieces: Vec::new(), holes: Vec::new() }
    }

    pub(super) fn insert(&mut self, value: T) -> u32 {
        let at = self.holes.pop().unwrap_or_else(|| self.grow());
        *self.place(at).expect("a hole is below the end") = Some(value);
        at
    }

    /// Adds a hole at the end.
    fn grow(&mut self) -> u32 {
        let at = self.end();
        assert!(at < NONE, "2^32 leases do not fit into the memory of one machine");
        match self.pieces.last_mut() {
            Some(last) if last.len() < PIECE_LEN => last.push(None),
            last => {
                let mut piece = Vec::with_capacity(if last.is_some() { PIECE_LEN } else { 0 });
                piece.push(None);
                self.pieces.push(piece);
            }
        }
        at
    }

    fn place(&mut self, at: u32) -> Option<&mut Option<T>> {
        self.pieces.get_mut(at as usize / PIECE_LEN)?.get_mut(at as usize % PIECE_LEN)
    }

    pub(super) fn remove(&mut self, at: u32) -> Option<T> {
        let value = self.place(at)?.take();
        if value.is_some() {
            self.holes.push(at);
        }
        value
    }

    pub(super) fn get(&self, at: u32) -> Option<&T> {
        self.pieces.get(at as usize / PIECE_LEN)?.get(at as usize % PIECE_LEN)?.as_ref()
    }

    pub(super) fn get_mut(&mut self, at: u32) -> Option<&mut T> {
        self.place(at)?.as_mut()
    }

    /// How many values there are.
    pub(super) fn len(&self) -> usize {
        self.end() as usize - self.holes.len()
    }

    /// One above the highest number ever used.
    pub(super) fn end(&self) -> u32 {
        let end = self.pieces.last().map_or(0, |last| (self.pieces.len() - 1) * PIECE_LEN + last.len());
        u32::try_from(end).unwrap_or(NONE)
    }

    /// Frees about `count` values from the end. Afterwards the numbers must not be used. Returns whether nothing is
    /// left.
    pub(super) fn free_some(&mut self, count: usize) -> bool {
        self.holes = Vec::new();
        self.pieces.truncate(self.pieces.len().saturating_sub(count.div_ceil(PIECE_LEN)));
        self.pieces.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_keep_their_numbers_over_many_pieces() {
        let mut slab = Slab::new();
        assert!((0..10_000).all(|value| slab.insert(value) == value));
        assert_eq!((slab.remove(4096), slab.remove(4096), slab.len()), (Some(4096), None, 9999));
        assert_eq!((slab.insert(4096), slab.end(), slab.get(NONE)), (4096, 10_000, None));
        assert!((0..10_000).all(|at| slab.get(at) == Some(&at)));
        assert_eq!([slab.free_some(8192), slab.free_some(1)], [false, true]);
    }
}

//! A slab with stable, reusable `u32` indexes.
//!
//! Indexes are half the size of pointers, which matters in the hash tables of a million leases. Values are stored
//! in chunks, so that growing never stalls packets by copying more than one chunk.

/// The null index.
pub(in crate::engine::leases) const NONE: u32 = u32::MAX;

const CHUNK_LEN: usize = 4096;

pub(super) struct Slab<T> {
    /// All but the last one are full.
    chunks: Vec<Vec<Option<T>>>,
    holes: Vec<u32>,
}

impl<T> Slab<T> {
    pub(super) const fn new() -> Self {
        Self {
            chunks: Vec::new(),
            holes: Vec::new(),
        }
    }

    pub(super) fn insert(&mut self, value: T) -> u32 {
        let at = self.holes.pop().unwrap_or_else(|| self.grow());
        *self.entry_mut(at).expect("a hole is below the end") = Some(value);
        at
    }

    /// Adds a hole at the end.
    fn grow(&mut self) -> u32 {
        let at = self.end();
        assert!(
            at < NONE,
            "2^32 leases do not fit into the memory of one machine"
        );

        match self.chunks.last_mut() {
            Some(last) if last.len() < CHUNK_LEN => last.push(None),
            last => {
                let mut chunk = Vec::with_capacity(if last.is_some() { CHUNK_LEN } else { 0 });
                chunk.push(None);
                self.chunks.push(chunk);
            }
        }
        at
    }

    fn entry_mut(&mut self, at: u32) -> Option<&mut Option<T>> {
        self.chunks
            .get_mut(at as usize / CHUNK_LEN)?
            .get_mut(at as usize % CHUNK_LEN)
    }

    pub(super) fn remove(&mut self, at: u32) -> Option<T> {
        let value = self.entry_mut(at)?.take();
        if value.is_some() {
            self.holes.push(at);
        }
        value
    }

    pub(super) fn get(&self, at: u32) -> Option<&T> {
        self.chunks
            .get(at as usize / CHUNK_LEN)?
            .get(at as usize % CHUNK_LEN)?
            .as_ref()
    }

    pub(super) fn get_mut(&mut self, at: u32) -> Option<&mut T> {
        self.entry_mut(at)?.as_mut()
    }

    pub(super) fn len(&self) -> usize {
        self.end() as usize - self.holes.len()
    }

    /// One past the highest index ever used.
    pub(super) fn end(&self) -> u32 {
        let end = self
            .chunks
            .last()
            .map_or(0, |last| (self.chunks.len() - 1) * CHUNK_LEN + last.len());
        u32::try_from(end).unwrap_or(NONE)
    }

    /// Drops about `count` values from the end, invalidating all indexes. Returns whether the slab is now empty.
    pub(super) fn free_some(&mut self, count: usize) -> bool {
        self.holes = Vec::new();
        self.chunks
            .truncate(self.chunks.len().saturating_sub(count.div_ceil(CHUNK_LEN)));
        self.chunks.is_empty()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn indexes_are_stable_across_chunks() {
        let mut slab = Slab::new();
        assert!((0..10_000).all(|value| slab.insert(value) == value));
        assert_eq!(
            (slab.remove(4096), slab.remove(4096), slab.len()),
            (Some(4096), None, 9999)
        );
        assert_eq!(
            (slab.insert(4096), slab.end(), slab.get(NONE)),
            (4096, 10_000, None)
        );
        assert!((0..10_000).all(|at| slab.get(at) == Some(&at)));
        assert_eq!([slab.free_some(8192), slab.free_some(1)], [false, true]);
    }
}

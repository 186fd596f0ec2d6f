//! A hash index into a slab, in which several entries may have the same hash.
//!
//! Each shard is an array sorted by hash, with gaps that keep an entry at or shortly after the position that its hash
//! predicts. Compared with hashbrown, a lookup misses the cache once instead of twice, and the size need not be a
//! power of two, so an entry always takes 10 to 12 bytes. Hashes must be keyed.

use super::slab::NONE;

/// With ten million entries, a shard moves 40,000 when it grows, in under a millisecond.
const SHARDS: usize = 256;

#[derive(Clone, Copy, PartialEq, Eq)]
struct Entry {
    /// The upper half of the hash.
    tag: u32,
    at: u32,
}

/// No tag is greater, so a gap ends a search.
const GAP: Entry = Entry {
    tag: u32::MAX,
    at: NONE,
};

#[derive(Default)]
struct Shard {
    /// Longer than `width` if the last entries are displaced beyond it.
    entries: Vec<Entry>,
    /// The number of positions over which tags are spread.
    width: usize,
    len: usize,
}

impl Shard {
    /// The earliest position for a tag. There is no gap between it and the tag's entries.
    fn home(&self, tag: u32) -> usize {
        ((u64::from(tag) * self.width as u64) >> 32) as usize
    }

    /// Where the entries with this tag start, or would start.
    fn start(&self, tag: u32) -> usize {
        let home = self.home(tag);
        home + self.entries[home..]
            .iter()
            .take_while(|entry| entry.tag < tag)
            .count()
    }

    fn insert(&mut self, mut entry: Entry) {
        if self.len * 6 >= self.width * 5 {
            self.grow();
        }
        self.len += 1;

        // Shift the following entries to the right, up to the next gap.
        let start = self.start(entry.tag);
        for next in &mut self.entries[start..] {
            entry = std::mem::replace(next, entry);
            if entry == GAP {
                return;
            }
        }
        self.push(entry);
    }

    /// Appends without doubling the allocation.
    fn push(&mut self, entry: Entry) {
        if self.entries.len() == self.entries.capacity() {
            self.entries.reserve_exact(32);
        }
        self.entries.push(entry);
    }

    fn grow(&mut self) {
        self.width += self.width / 4 + 8;
        let old = std::mem::replace(&mut self.entries, vec![GAP; self.width]);

        let mut position = 0;
        for entry in old.into_iter().filter(|entry| *entry != GAP) {
            position = position.max(self.home(entry.tag));
            match self.entries.get_mut(position) {
                Some(gap) => *gap = entry,
                None => self.push(entry),
            }
            position += 1;
        }
    }

    fn remove(&mut self, entry: Entry) {
        let start = self.start(entry.tag);
        let mut same_tag = self.entries[start..]
            .iter()
            .take_while(|other| other.tag == entry.tag);
        let Some(offset) = same_tag.position(|other| *other == entry) else {
            return;
        };

        // Shift displaced entries back, because a search would stop at a gap before them.
        let mut gap = start + offset;
        while let Some(&next) = self.entries.get(gap + 1)
            && next != GAP
            && self.home(next.tag) <= gap
        {
            self.entries[gap] = next;
            gap += 1;
        }
        self.entries[gap] = GAP;
        self.len -= 1;
    }
}

#[derive(Default)]
pub(super) struct Index {
    /// Empty until the first entry.
    shards: Vec<Shard>,
}

/// Splits a hash into a shard number and a tag.
fn split(hash: u64) -> (usize, u32) {
    (hash.to_le_bytes()[0].into(), (hash >> 32) as u32)
}

impl Index {
    /// The entries with this hash, newest first, and rarely others.
    pub(super) fn candidates(&self, hash: u64) -> impl Iterator<Item = u32> {
        let (shard, tag) = split(hash);
        let entries = self
            .shards
            .get(shard)
            .map_or(&[][..], |shard| &shard.entries[shard.start(tag)..]);
        entries
            .iter()
            .take_while(move |entry| entry.tag == tag && entry.at != NONE)
            .map(|entry| entry.at)
    }

    pub(super) fn find(&self, hash: u64, matches: impl Fn(u32) -> bool) -> Option<u32> {
        self.candidates(hash).find(|at| matches(*at))
    }

    /// Inserts a slab index, which must not be present yet.
    pub(super) fn insert(&mut self, hash: u64, at: u32) {
        let (shard, tag) = split(hash);
        self.shards.resize_with(SHARDS, Shard::default);
        self.shards[shard].insert(Entry { tag, at });
    }

    pub(super) fn remove(&mut self, hash: u64, at: u32) {
        let (shard, tag) = split(hash);
        if let Some(shard) = self.shards.get_mut(shard) {
            shard.remove(Entry { tag, at });
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::test_runner::RngSeed;

    #[test]
    fn entries_are_found_until_removed_despite_collisions() {
        let hash = |at: u32| u64::from(at / 2).wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut index = Index::default();
        assert_eq!(index.find(hash(0), |_| true), None);
        for at in 0..50_000 {
            index.insert(hash(at), at);
        }
        for at in (0..50_000).step_by(3) {
            index.remove(hash(at), at);
        }
        for at in 0..50_000 {
            assert_eq!(
                index.find(hash(at), |other| other == at),
                (at % 3 != 0).then_some(at)
            );
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(32) })]

        #[test]
        fn one_shard_agrees_with_a_list(
            mut tags in vec(any::<u32>(), 0..60),
            steps in vec((any::<usize>(), 0..150_u32), 400),
        ) {
            tags.extend([0, u32::MAX - 1, u32::MAX]);
            let mut index = Index::default();
            let mut model = Vec::<(u64, u32)>::new();

            for (tag, at) in steps {
                let hash = u64::from(tags[tag % tags.len()]) << 32;
                if let Some(known) = model.iter().position(|entry| entry.1 == at) {
                    index.remove(model.remove(known).0, at);
                } else {
                    index.remove(hash, at);
                    index.insert(hash, at);
                    model.push((hash, at));
                }

                let expected = model.iter().rev().filter(|entry| entry.0 == hash).map(|entry| entry.1);
                assert!(index.candidates(hash).eq(expected));
            }
        }
    }
}

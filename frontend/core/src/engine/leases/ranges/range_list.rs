//! The ranges that this session owns in one pool, at stable positions. Most are unused or full, and are kept in their
//! short form.

use super::owned::{OwnedRange, UniformRange};
use leasehold_model::pool::Geometry;
use leasehold_proto::time::LocalTime;
use std::borrow::Cow;

enum Entry {
    Vacant,
    Uniform(UniformRange),
    Mixed(Box<OwnedRange>),
}

const _: () = assert!(size_of::<Entry>() == 16);

impl Entry {
    fn new(geometry: &Geometry, range: OwnedRange) -> Self {
        match range.to_uniform(geometry) {
            Some(uniform) => Self::Uniform(uniform),
            None => Self::Mixed(Box::new(range)),
        }
    }
}

/// All methods must be given the same geometry.
#[derive(Default)]
pub(super) struct RangeList {
    entries: Vec<Entry>,
    vacant: Vec<usize>,
}

impl RangeList {
    /// The number of ranges.
    pub(super) fn count(&self) -> usize {
        self.entries.len() - self.vacant.len()
    }

    /// One past the highest position that was ever used.
    pub(super) fn end(&self) -> usize {
        self.entries.len()
    }

    /// The result may be a copy, so offers must be recorded with [`Self::record_offer`].
    pub(super) fn get(&self, geometry: &Geometry, position: usize) -> Option<Cow<'_, OwnedRange>> {
        match self.entries.get(position)? {
            Entry::Vacant => None,
            Entry::Uniform(range) => range.expand(geometry).map(Cow::Owned),
            Entry::Mixed(range) => Some(Cow::Borrowed(range)),
        }
    }

    pub(super) fn record_offer(&self, position: usize, now: LocalTime) {
        match self.entries.get(position) {
            Some(Entry::Uniform(range)) => range.record_offer(now),
            Some(Entry::Mixed(range)) => range.record_offer(now),
            Some(Entry::Vacant) | None => {}
        }
    }

    pub(super) fn change<R>(
        &mut self,
        geometry: &Geometry,
        position: usize,
        f: impl FnOnce(&mut OwnedRange) -> R,
    ) -> Option<R> {
        let entry = self.entries.get_mut(position)?;
        match entry {
            Entry::Vacant => None,
            Entry::Uniform(uniform) => {
                let mut range = uniform.expand(geometry)?;
                let result = f(&mut range);
                *entry = Entry::new(geometry, range);
                Some(result)
            }
            Entry::Mixed(range) => {
                let result = f(range);
                if let Some(uniform) = range.to_uniform(geometry) {
                    *entry = Entry::Uniform(uniform);
                }
                Some(result)
            }
        }
    }

    /// Returns the range's position.
    pub(super) fn insert(&mut self, geometry: &Geometry, range: OwnedRange) -> usize {
        let position = self.vacant.pop().unwrap_or_else(|| {
            // Doubling would leave a third unused in each of thousands of pools.
            if self.entries.len() == self.entries.capacity() {
                self.entries.reserve_exact(self.entries.len() / 4 + 1);
            }
            self.entries.push(Entry::Vacant);
            self.entries.len() - 1
        });

        self.entries[position] = Entry::new(geometry, range);
        position
    }

    pub(super) fn remove(&mut self, geometry: &Geometry, position: usize) -> Option<OwnedRange> {
        let range = match std::mem::replace(self.entries.get_mut(position)?, Entry::Vacant) {
            Entry::Vacant => return None,
            Entry::Uniform(range) => range.expand(geometry),
            Entry::Mixed(range) => Some(*range),
        };
        self.vacant.push(position);
        range
    }
}

#[cfg(test)]
mod tests {
    use super::super::owned::{SlotKind, Vacancy};
    use super::super::special_addresses::SpecialAddresses;
    use super::*;
    use leasehold_proto::time::ClusterTime;
    use proptest::prelude::*;
    use std::time::Duration;

    const AFFINITY: Duration = Duration::from_secs(60);

    fn apply(range: &mut OwnedRange, geometry: &Geometry, (action, offset): (u8, u64)) {
        let special = SpecialAddresses::none();
        let slot = range.first() + offset % range.size();
        let mut set = |vacancy| range.set(geometry, &special, AFFINITY, slot, vacancy);

        match action {
            0..4 => set((Vacancy::Vacant, Vacancy::Taken)),
            4..7 => set((Vacancy::Taken, Vacancy::Vacant)),
            7 => set((Vacancy::Taken, Vacancy::Freed(ClusterTime::ZERO))),
            8 => range.make_unusable(slot),
            9 => range.mark_replaced(),
            10..12 => range.suspend(offset == 0),
            12..14 => range.finish_load(),
            _ => drop(range.scan(geometry, AFFINITY, 1 + offset * 100, &|_| Vacancy::Vacant)),
        }
    }

    fn observe(range: &OwnedRange, geometry: &Geometry, now: LocalTime) -> impl PartialEq + use<> {
        let special = SpecialAddresses::none();
        let may_create = |offset| range.may_create(geometry, &special, range.first() + offset);
        (
            [range.first(), range.size_in_stock(), range.unscanned()],
            [range.room(SlotKind::Common), range.room(SlotKind::Kept)],
            [range.is_ready(), range.is_scanning(), range.is_empty()],
            [0, 1, 2].map(may_create),
            (range.has_offer(now), range.next_due()),
        )
    }

    proptest! {
        #[test]
        fn a_listed_range_behaves_like_a_plain_one(
            range_bits in prop::sample::select(vec![0, 1, 7, 20]),
            (fresh, loaded) in any::<(bool, bool)>(),
            steps in prop::collection::vec(((0..16u8, 0..3u64), any::<bool>()), 1..20),
        ) {
            let geometry = Geometry::new(1 << 64, (1 << 64) + (1 << 30), 128, range_bits).unwrap();
            let special = SpecialAddresses::none();
            let mut plain = OwnedRange::new(&geometry, &special, 3, fresh, loaded).unwrap();
            let mut list = RangeList::default();
            let position = list.insert(&geometry, plain.clone());

            for (second, (step, is_offered)) in (0..).zip(steps) {
                let now = LocalTime::from_millis(second * 1000);
                if is_offered {
                    plain.record_offer(now);
                    list.record_offer(position, now);
                }
                apply(&mut plain, &geometry, step);
                list.change(&geometry, position, |range| apply(range, &geometry, step));

                let listed = list.get(&geometry, position).unwrap();
                prop_assert!(observe(&listed, &geometry, now) == observe(&plain, &geometry, now));
            }
        }
    }
}

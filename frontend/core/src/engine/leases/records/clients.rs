//! Finds the records of a client on a link.
//!
//! Nearly every client has one or two records, so a lookup reads them all, and nothing is stored per client. A machine
//! that uses a new IAID at each boot, or a hostile one, can have thousands. Such a client gets its own index and
//! counts, which bound the work per message.

use super::counts::{Category, LeaseCounts};
use super::index::Index;
use super::record::Record;
use super::slab::Slab;
use hashbrown::HashTable;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{BindingKey, Duid, IaKind, Iaid, LinkId};
use smallvec::SmallVec;
use std::collections::BTreeMap;

/// A client with more records than this is large, until it is down to half as many.
const SMALL_MAX: usize = 8;
/// Maximum held leases read per lookup. A binding has more only after a partition between the partners, or if its
/// client is hostile.
///
/// A client with more than this does not receive the options of pools that only its older leases use.
const HELD_MAX: usize = 64;
/// At most this many free leases of an IA are read.
const FREE_MAX: usize = 16;

/// Record indexes, newest first.
pub(super) type Found = SmallVec<u32, SMALL_MAX>;

#[derive(Clone, Copy)]
pub(super) struct ClientRef<'a> {
    pub(super) link: LinkId,
    pub(super) duid: &'a [u8],
    pub(super) hash: u64,
}

impl<'a> ClientRef<'a> {
    fn of(binding: &'a BindingKey, hash: u64) -> Self {
        Self {
            link: binding.link,
            duid: binding.duid.as_bytes(),
            hash,
        }
    }

    fn is(self, link: LinkId, duid: &Duid) -> bool {
        self.link == link && self.duid == duid.as_bytes()
    }
}

/// A subset of a client's records.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Subset {
    /// All that are not Free.
    Held,
    HeldBy(IaKind, Iaid),
    FreedBy(IaKind, Iaid),
}

impl Subset {
    fn containing(record: &Record) -> [Option<Self>; 2] {
        let BindingKey { kind, iaid, .. } = record.binding;
        match record.state {
            LeaseState::Free => [Some(Self::FreedBy(kind, iaid)), None],
            _ => [Some(Self::HeldBy(kind, iaid)), Some(Self::Held)],
        }
    }

    fn max_len(self) -> usize {
        if matches!(self, Self::FreedBy(..)) {
            FREE_MAX
        } else {
            HELD_MAX
        }
    }
}

struct LargeClient {
    link: LinkId,
    duid: Duid,
    hash: u64,
    counts: LeaseCounts,
    /// Numbers the records in order of insertion.
    sequence: BTreeMap<u32, u64>,
    inserted: u64,
    subsets: BTreeMap<(Subset, u64), u32>,
}

impl LargeClient {
    fn new(binding: &BindingKey, hash: u64) -> Self {
        Self {
            link: binding.link,
            duid: binding.duid.clone(),
            hash,
            counts: LeaseCounts::default(),
            sequence: BTreeMap::new(),
            inserted: 0,
            subsets: BTreeMap::new(),
        }
    }

    fn insert(&mut self, at: u32, record: &Record) {
        self.inserted += 1;
        self.sequence.insert(at, self.inserted);
        for subset in Subset::containing(record).into_iter().flatten() {
            self.subsets.insert((subset, self.inserted), at);
        }
        self.counts.count(record.category());
    }

    fn remove(&mut self, at: u32, record: &Record) {
        let Some(number) = self.sequence.remove(&at) else {
            return;
        };
        for subset in Subset::containing(record).into_iter().flatten() {
            self.subsets.remove(&(subset, number));
        }
        self.counts.uncount(record.category());
    }
}

/// A record must be removed while its binding changes, or its state changes to or from Free.
#[derive(Default)]
pub(super) struct Clients {
    /// The records of clients that are not large, by client hash.
    small: Index,
    large: HashTable<Box<LargeClient>>,
}

impl Clients {
    fn large(&self, client: ClientRef<'_>) -> Option<&LargeClient> {
        self.large
            .find(client.hash, |large| client.is(large.link, &large.duid))
            .map(Box::as_ref)
    }

    fn large_mut(&mut self, client: ClientRef<'_>) -> Option<&mut LargeClient> {
        self.large
            .find_mut(client.hash, |large| client.is(large.link, &large.duid))
            .map(Box::as_mut)
    }

    fn small<'r>(
        &self,
        slab: &'r Slab<Record>,
        client: ClientRef<'_>,
    ) -> impl Iterator<Item = (u32, &'r Record)> {
        let records = self
            .small
            .candidates(client.hash)
            .filter_map(|at| Some((at, slab.get(at)?)));
        records.filter(move |(_, record)| client.is(record.binding.link, &record.binding.duid))
    }

    pub(super) fn find(&self, slab: &Slab<Record>, client: ClientRef<'_>, subset: Subset) -> Found {
        let mut found = Found::new();
        if let Some(large) = self.large(client) {
            let newest = large.subsets.range((subset, 0)..=(subset, u64::MAX)).rev();
            found.extend(newest.take(subset.max_len()).map(|(_, at)| *at));
        }
        for (at, record) in self.small(slab, client) {
            if Subset::containing(record).contains(&Some(subset)) {
                found.push(at);
            }
        }
        found
    }

    pub(super) fn contains(&self, record: &Record, at: u32, hash: u64) -> bool {
        match self.large(ClientRef::of(&record.binding, hash)) {
            Some(large) => large.sequence.contains_key(&at),
            None => self.small.candidates(hash).any(|candidate| candidate == at),
        }
    }

    /// The stored DUID; `None` if the client has no record.
    pub(super) fn duid<'r>(
        &'r self,
        slab: &'r Slab<Record>,
        client: ClientRef<'_>,
    ) -> Option<&'r Duid> {
        let small = self
            .small(slab, client)
            .next()
            .map(|(_, record)| &record.binding.duid);
        small.or_else(|| Some(&self.large(client)?.duid))
    }

    /// `None` if the client has no record.
    pub(super) fn counts(&self, slab: &Slab<Record>, client: ClientRef<'_>) -> Option<LeaseCounts> {
        let mut counts = self.large(client).map(|large| large.counts);
        for (_, record) in self.small(slab, client) {
            counts.get_or_insert_default().count(record.category());
        }
        counts
    }

    /// Adds a record as the newest of the client with this hash.
    pub(super) fn insert(&mut self, slab: &Slab<Record>, at: u32, hash: u64) {
        let Some(record) = slab.get(at) else { return };
        let client = ClientRef::of(&record.binding, hash);
        if let Some(large) = self.large_mut(client) {
            return large.insert(at, record);
        }

        self.small.insert(hash, at);
        if self.small(slab, client).count() > SMALL_MAX {
            let mut large = Box::new(LargeClient::new(&record.binding, hash));
            let records: Vec<_> = self.small(slab, client).collect();
            for (at, record) in records.into_iter().rev() {
                self.small.remove(hash, at);
                large.insert(at, record);
            }
            self.large.insert_unique(hash, large, |large| large.hash);
        }
    }

    pub(super) fn remove(&mut self, record: &Record, at: u32, hash: u64) {
        let client = ClientRef::of(&record.binding, hash);
        let Ok(mut large) = self
            .large
            .find_entry(hash, |large| client.is(large.link, &large.duid))
        else {
            return self.small.remove(hash, at);
        };

        large.get_mut().remove(at, record);

        // Move the remaining records back, oldest first, so that they keep their order.
        if large.get().sequence.len() <= SMALL_MAX / 2 {
            let mut records = Vec::from_iter(large.remove().0.sequence);
            records.sort_unstable_by_key(|(_, number)| *number);
            for (at, _) in records {
                self.small.insert(hash, at);
            }
        }
    }

    /// Updates the counts for a record whose category was `before`.
    pub(super) fn recount(&mut self, record: &Record, before: Category, hash: u64) {
        if let Some(large) = self.large_mut(ClientRef::of(&record.binding, hash)) {
            large.counts.uncount(before);
            large.counts.count(record.category());
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::engine::leases::records::counts::LeaseUse;
    use leasehold_proto::types::{PoolId, Prefix};
    use proptest::collection::vec;
    use proptest::prelude::*;
    use proptest::sample::select;
    use proptest::test_runner::RngSeed;

    /// All clients collide.
    const HASH: u64 = 7;
    const STATES: &[LeaseState] = &[LeaseState::Active, LeaseState::Expired, LeaseState::Free];

    proptest! {
        #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::with_cases(16) })]

        /// A client has seven records on average, so it often becomes large and small again.
        #[test]
        fn agrees_with_a_list(steps in vec((0..56_usize, 0..2_u32, 0..2_u8, 0..3_u32, select(STATES)), 600)) {
            let mut slab = Slab::new();
            let mut clients = Clients::default();
            let mut model = Vec::new();

            for (position, link, duid, iaid, state) in steps {
                let link = LinkId(link);
                let kind = IaKind::Na;
                let iaid = Iaid(iaid);
                let key = BindingKey { link, duid: Duid::from_ethernet([duid; 6]), kind, iaid };

                if position < model.len() {
                    let at = model.remove(position);
                    clients.remove(&slab.remove(at).unwrap(), at, HASH);
                } else {
                    model.insert(0, slab.insert(Record::new(Prefix::address(0), PoolId(1), key.clone(), state)));
                    clients.insert(&slab, model[0], HASH);
                }
                if let Some(record) = model.get(position).and_then(|at| slab.get_mut(*at)) {
                    let before = record.category();
                    record.usage = LeaseUse::Renewed;
                    clients.recount(record, before, HASH);
                }

                let mut counts = None::<LeaseCounts>;
                let mut expected = <[Found; 3]>::default();
                for &at in &model {
                    let record = slab.get(at).unwrap();
                    if (record.binding.link, &record.binding.duid) == (link, &key.duid) {
                        counts.get_or_insert_default().count(record.category());
                        let is_held = record.state != LeaseState::Free;
                        let is_ia = record.binding == key;
                        if is_held {
                            expected[0].push(at);
                        }
                        if is_ia {
                            expected[if is_held { 1 } else { 2 }].push(at);
                        }
                    }
                }

                let client = ClientRef::of(&key, HASH);
                let subsets = [Subset::Held, Subset::HeldBy(kind, iaid), Subset::FreedBy(kind, iaid)];
                assert_eq!(subsets.map(|subset| clients.find(&slab, client, subset)), expected);
                assert_eq!(clients.counts(&slab, client), counts);
                assert_eq!(clients.duid(&slab, client), counts.map(|_| &key.duid));
            }
        }
    }
}

//! Compares [`LeaseMap`] and [`LeaseCopies`] with a plain map.

use super::copies::LeaseCopies;
use super::map::LeaseMap;
use leasehold_proto::lease::{Confirmation, Lease, LeaseExtra, LeaseState};
use leasehold_proto::time::{ClusterTime, Lifetime};
use leasehold_proto::types::{
    BindingKey, Duid, Epoch, IaKind, Iaid, LinkId, LogIndex, PoolId, Prefix,
};
use siphasher::sip::SipHasher13;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

struct Random(u64);

impl Random {
    fn next(&mut self) -> u64 {
        self.0 = SipHasher13::new().hash(&self.0.to_le_bytes());
        self.0
    }

    fn pick<T: Copy>(&mut self, choices: &[T]) -> T {
        choices[usize::from(self.next().to_le_bytes()[0]) % choices.len()]
    }

    /// A number of any length.
    fn number(&mut self) -> u64 {
        let number = self.next() >> (self.next() % 64);
        self.pick(&[0, u64::MAX, number, number, number])
    }

    /// Dense and sparse clusters, so that abbreviated addresses tie and saturate.
    fn prefix(&mut self) -> Prefix {
        let (base, shift) = self.pick(&[
            (0, 0),
            (1 << 100, 0),
            (1 << 100, 72),
            (u128::MAX, 0),
            (0, 122),
        ]);
        let bits = base ^ u128::from(self.next() % 48) << shift;
        Prefix::containing(bits, self.pick(&[128, 128, 128, 56])).unwrap()
    }

    fn bound(&mut self, prefix: Prefix) -> Bound<Prefix> {
        self.pick(&[
            Bound::Included(prefix),
            Bound::Excluded(prefix),
            Bound::Unbounded,
        ])
    }

    fn lease(&mut self) -> Lease {
        Lease {
            prefix: self.prefix(),
            pool: PoolId(self.pick(&[1, u32::MAX])),
            binding: BindingKey {
                link: LinkId(self.pick(&[1, u32::MAX])),
                duid: Duid::new(&[0xd7; Duid::LEN_MAX][..self.pick(&[3, 7, 10, 14, 18, 23, 130])])
                    .unwrap(),
                kind: self.pick(&[IaKind::Na, IaKind::Pd]),
                iaid: Iaid(self.pick(&[0, u32::MAX])),
            },
            state: self.pick(&[LeaseState::Active, LeaseState::Active, LeaseState::Free]),
            state_since: ClusterTime::from_millis(self.number()),
            valid_until: ClusterTime::from_millis(self.number()),
            preferred: Lifetime::from_wire(self.pick(&[0, 3600, u32::MAX])),
            valid: Lifetime::from_wire(self.pick(&[0, 86_400, u32::MAX])),
            acked_until: ClusterTime::from_millis(self.number()),
            client_last_contact: ClusterTime::from_millis(self.number()),
            contact_unix_ms: self.number(),
            epoch: Epoch(self.number()),
            version: LogIndex(self.number()),
            others_version: LogIndex(self.number()),
            created: LogIndex(self.number()),
            confirmation: self.pick(&[Confirmation::Confirmed, Confirmation::Disputed]),
            extra: LeaseExtra::with_interface(None, self.number()),
        }
    }
}

#[test]
fn agrees_with_a_plain_map() {
    let mut random = Random(1);
    let mut map = LeaseMap::default();
    let mut model = BTreeMap::<Prefix, (Arc<Lease>, ClusterTime)>::new();
    let mut shared = Vec::new();
    let mut copies = LeaseCopies::default();
    for step in 0..2400 {
        if step % 700 == 0 {
            map = LeaseMap::default();
            model.values().for_each(|(lease, _)| map.load(lease));
            map.finish_loading();
            map.schedule_all(model.values().map(|(_, deadline)| *deadline).collect());
        }
        let lease = Arc::new(random.lease());
        let other = random.prefix();
        let prefix = lease.prefix;
        let binding = &lease.binding;
        let now = ClusterTime::from_millis(random.next() % 40);
        let deadline = random.pick(&[now, now, ClusterTime::NEVER]);
        let selected = random.pick(&[prefix, other]);
        assert_eq!(
            map.get_for_update(selected).as_ref(),
            model.get(&selected).map(|(lease, _)| lease)
        );
        // The map fills and empties in turn.
        if random.next() % 16 < [2, 15][step / 800 % 2] {
            assert_eq!(copies.remove(prefix), map.get(&prefix));
            assert_eq!(
                map.remove(prefix),
                model.remove(&prefix).map(|(lease, _)| lease)
            );
        } else {
            copies.insert(&lease);
            map.put(&lease, deadline);
            model.insert(prefix, (Arc::clone(&lease), deadline));
            shared.push((
                map.share(prefix..=prefix, |_| true).next().unwrap(),
                Arc::clone(&lease),
            ));
        }
        assert_eq!(
            map.get_for_update(prefix).as_ref(),
            model.get(&prefix).map(|(lease, _)| lease)
        );
        assert_eq!(
            copies.get(other).map(|lease| lease.unpack()),
            map.get(&other)
        );
        assert_eq!(map.len(), model.len());
        assert!(step % 100 != 0 || map.is_consistent());

        if prefix != other {
            let bounds = (
                random.bound(prefix.min(other)),
                random.bound(prefix.max(other)),
            );
            assert!(
                map.range(bounds)
                    .rev()
                    .map(|l| l.prefix)
                    .eq(model.range(bounds).rev().map(|(at, _)| *at))
            );
        }

        let is_own =
            |l: &&Arc<Lease>| (l.binding.link, &l.binding.duid) == (binding.link, &binding.duid);
        let mut own: Vec<_> = model
            .values()
            .map(|(lease, _)| lease)
            .filter(is_own)
            .cloned()
            .collect();
        own.sort_by(|one, other| one.binding.cmp(&other.binding));
        assert_eq!(
            map.of_client(binding.link, &binding.duid)
                .collect::<Vec<_>>(),
            own
        );
        own.retain(|l| l.binding == *binding && l.state == LeaseState::Active);
        assert_eq!(map.active_of_binding(binding).collect::<Vec<_>>(), own);

        let due = model
            .iter()
            .map(|(prefix, (_, at))| (*at, *prefix))
            .min()
            .filter(|(at, _)| *at <= now);
        assert!(due.is_none_or(|(at, _)| map.earliest_timer().unwrap() <= at));
        assert_eq!(map.first_due(now), due);
        if let Some((_, prefix)) = due
            && step % 2 == 0
        {
            map.schedule(prefix, deadline);
            model.get_mut(&prefix).unwrap().1 = deadline;
        }
    }
    assert!(
        shared
            .iter()
            .all(|(shared, lease)| shared.unpack() == *lease && shared.prefix() == lease.prefix)
    );
}

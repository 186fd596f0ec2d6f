//! Which pools of a relationship on one link may serve an IA, and in which order they are tried.
//!
//! Owns the choice by the client's classes, by a hint and by a length. Pools that exclude a part of their prefixes
//! serve only clients that ask for the Prefix Exclude option (PD-08). Knows nothing of leases, ranges and packets.

use super::classes::Audience;
use leasehold_proto::pool::Pool;
use leasehold_proto::words::{IaKind, PoolId};
use smallvec::SmallVec;

#[derive(Debug, Clone)]
struct Entry {
    id: PoolId,
    /// Prefix length of the leases of this pool.
    length: u8,
    audience: Audience,
    /// A part of each prefix stays with the delegating side.
    excludes: bool,
    /// The pool gives no new leases.
    renew_only: bool,
}

/// The pools of one relationship on one link, in the order of the configuration.
#[derive(Debug, Clone, Default)]
pub(in crate::engine) struct LinkPools {
    addresses: Vec<Entry>,
    prefixes: Vec<Entry>,
    /// At least one of the pools excludes a part.
    has_excluding: bool,
}

impl LinkPools {
    /// Adds a pool; `audience`: who may have new leases of it.
    pub(super) fn push(&mut self, pool: &Pool, audience: Audience) {
        let excludes = pool.exclude.is_some();
        self.has_excluding |= excludes;
        let entry = Entry {
            id: pool.id,
            length: pool.geometry.length_bits(),
            audience,
            excludes,
            renew_only: pool.renew_only,
        };
        match pool.kind {
            IaKind::Na => &mut self.addresses,
            IaKind::Pd => &mut self.prefixes,
        }
        .push(entry);
    }

    /// The pools from which a client of these classes may have new leases. `knows_exclusion`: whether the client asks
    /// for Prefix Exclude; called only if a pool excludes a part.
    pub(super) fn open_to<'a>(
        &'a self,
        classes: &'a [usize],
        knows_exclusion: impl FnOnce() -> bool,
    ) -> OpenPools<'a> {
        OpenPools { pools: self, classes, with_excluding: self.has_excluding && knows_exclusion() }
    }
}

/// The pools of a link that are open to one client.
#[derive(Debug, Clone, Copy)]
pub(super) struct OpenPools<'a> {
    pools: &'a LinkPools,
    /// The classes to which the client belongs.
    pub(super) classes: &'a [usize],
    with_excluding: bool,
}

impl<'a> OpenPools<'a> {
    fn of(self, kind: IaKind) -> impl Iterator<Item = &'a Entry> {
        self.all(kind).iter().filter(move |entry| !entry.renew_only && self.admits(entry))
    }

    fn admits(self, entry: &Entry) -> bool {
        entry.audience.includes(self.classes) && (self.with_excluding || !entry.excludes)
    }

    /// Whether a lease from this pool is to be replaced: the pool belongs to this server, but is not open to the
    /// client.
    pub(super) fn shut_out(self, pool: PoolId) -> bool {
        let mut all = [IaKind::Na, IaKind::Pd].into_iter().flat_map(|kind| self.all(kind));
        all.any(|entry| entry.id == pool && !self.admits(entry))
    }

    fn all(self, kind: IaKind) -> &'a [Entry] {
        match kind {
            IaKind::Na => &self.pools.addresses,
            IaKind::Pd => &self.pools.prefixes,
        }
    }

    /// Whether a pool is one of these.
    pub(super) fn contains(self, pool: PoolId) -> bool {
        [IaKind::Na, IaKind::Pd].into_iter().any(|kind| self.of(kind).any(|entry| entry.id == pool))
    }

    /// The pools of prefixes of exactly this length.
    pub(super) fn of_length(self, length: u8) -> SmallVec<[PoolId; 4]> {
        self.of(IaKind::Pd).filter(|entry| entry.length == length).map(|entry| entry.id).collect()
    }

    /// The lengths of the prefixes in these pools, from this one down to the shortest. This is the order in which they
    /// serve a client that asks for this length (PD-04).
    pub(super) fn lengths_from(self, wanted: u8) -> impl Iterator<Item = u8> {
        // One bit for each possible length: 128 lengths fit 128 bits.
        let bit = |length: u8| 1u128.checked_shl(u32::from(length).saturating_sub(1)).unwrap_or(0);
        let fitting = self.of(IaKind::Pd).filter(|entry| entry.length <= wanted);
        let mut lengths = fitting.fold(0, |lengths, entry| lengths | bit(entry.length));
        std::iter::from_fn(move || {
            let length = u8::try_from(lengths.checked_ilog2()? + 1).ok()?;
            lengths &= !bit(length);
            Some(length)
        })
    }

    /// The pools for an IA in the order in which they are tried: `first` before all others. For prefixes with a length
    /// hint, pools of exactly that length follow, then those with shorter lengths beginning with the longest, then the
    /// rest (PD-04).
    pub(super) fn in_order(
        self,
        kind: IaKind,
        length_hint: Option<u8>,
        first: Option<PoolId>,
    ) -> SmallVec<[PoolId; 4]> {
        // Reserves room for all pools at once, so that a link with many pools costs one allocation.
        let mut order: SmallVec<[PoolId; 4]> = SmallVec::with_capacity(self.all(kind).len());
        match (kind, length_hint) {
            (IaKind::Pd, Some(wanted)) => {
                let mut by_length: SmallVec<[&Entry; 4]> = SmallVec::with_capacity(self.all(kind).len());
                by_length.extend(self.of(kind));
                by_length.sort_by_key(|entry| match wanted.checked_sub(entry.length) {
                    Some(shorter_by) => (0, shorter_by),
                    None => (1, entry.length),
                });
                order.extend(by_length.into_iter().map(|entry| entry.id));
            }
            _ => order.extend(self.of(kind).map(|entry| entry.id)),
        }
        if let Some(at) = first.and_then(|first| order.iter().position(|id| *id == first)) {
            order[..=at].rotate_right(1);
        }
        order
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn pools() -> LinkPools {
        let entry = |id, length, audience| Entry {
            id: PoolId(id),
            length,
            audience,
            excludes: id == 7,
            renew_only: false,
        };
        LinkPools {
            addresses: vec![entry(1, 128, Audience::All), entry(2, 128, Audience::All)],
            prefixes: vec![
                entry(3, 64, Audience::All),
                entry(4, 56, Audience::All),
                entry(5, 48, Audience::All),
                entry(6, 56, Audience::Classes([7].into())),
                entry(7, 60, Audience::All),
            ],
            has_excluding: true,
        }
    }

    fn order(kind: IaKind, length: Option<u8>, first: Option<u32>) -> Vec<u32> {
        pools()
            .open_to(&[1], || false)
            .in_order(kind, length, first.map(PoolId))
            .iter()
            .map(|id| id.0)
            .collect()
    }

    #[test]
    fn pd_04_exact_length_then_the_longest_that_is_shorter() {
        assert_eq!(order(IaKind::Pd, Some(56), None), [4, 5, 3]);
        assert_eq!(order(IaKind::Pd, Some(60), None), [4, 5, 3]);
        assert_eq!(order(IaKind::Pd, Some(64), None), [3, 4, 5]);
        assert_eq!(order(IaKind::Pd, Some(40), None), [5, 4, 3]);
        assert_eq!(order(IaKind::Pd, None, None), [3, 4, 5]);
    }

    #[test]
    fn a_hinted_pool_goes_first() {
        assert_eq!(order(IaKind::Na, None, Some(2)), [2, 1]);
        assert_eq!(order(IaKind::Pd, None, Some(5)), [5, 3, 4]);
        assert_eq!(order(IaKind::Na, None, Some(9)), [1, 2]);
    }

    #[test]
    fn sv_157_a_pool_for_classes_is_open_to_their_members_alone() {
        let pools = pools();
        let member = pools.open_to(&[2, 7], || false);
        assert_eq!(member.of_length(56).as_slice(), [PoolId(4), PoolId(6)]);
        assert!(member.contains(PoolId(6)));
        let other = pools.open_to(&[2], || false);
        assert_eq!(other.of_length(56).as_slice(), [PoolId(4)]);
        assert!(!other.contains(PoolId(6)) && other.contains(PoolId(1)));
    }
    #[test]
    fn pd_08_a_pool_that_excludes_a_part_is_open_to_those_who_know_of_it_alone() {
        let pools = pools();
        assert!(!pools.open_to(&[], || false).contains(PoolId(7)));
        let knows = pools.open_to(&[], || true);
        assert!(knows.contains(PoolId(7)) && knows.contains(PoolId(3)));
        let without = LinkPools { has_excluding: false, ..LinkPools::default() };
        without.open_to(&[], || panic!("asked where nothing is excluded"));
    }

    #[test]
    fn pd_04_lengths_go_down_from_the_one_that_is_wanted() {
        let pools = pools();
        let lengths = |from| pools.open_to(&[7], || false).lengths_from(from).collect::<Vec<_>>();
        assert_eq!(lengths(64), [64, 56, 48]);
        assert_eq!(lengths(60), [56, 48]);
        assert_eq!((lengths(47), lengths(128)), (vec![], vec![64, 56, 48]));
    }
}

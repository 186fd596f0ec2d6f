//! Filters and orders a relationship's pools on a link by the client's classes, hint and requested length.
//!
//! Pools with an excluded prefix serve only clients that request the Prefix Exclude option (PD-08).

use super::class_index::Audience;
use crate::codec::RelayChain;
use leasehold_model::host::Host;
use leasehold_model::network::auto::configured_name;
use leasehold_model::network::{Link, Network};
use leasehold_model::pool::Pool;
use leasehold_proto::types::{IaKind, PoolId, Prefix};
use smallvec::SmallVec;

#[derive(Debug, Clone)]
struct Entry {
    id: PoolId,
    /// As in the network file.
    name: Box<str>,
    kind: IaKind,
    /// Its first address or prefix.
    first: Prefix,
    /// Prefix length of the leases of this pool.
    length: u8,
    audience: Audience,
    /// The pool uses Prefix Exclude.
    excludes: bool,
    /// The pool assigns no new leases.
    renew_only: bool,
}

/// The pools of one relationship on one link, in the order of the configuration.
#[derive(Debug, Clone, Default)]
pub(crate) struct LinkPools {
    addresses: SmallVec<Entry, 1>,
    prefixes: SmallVec<Entry, 1>,
    /// At least one pool uses Prefix Exclude.
    has_excluding: bool,
}

impl LinkPools {
    /// Adds a pool that assigns new leases to `audience`.
    pub(crate) fn push(&mut self, pool: &Pool, audience: Audience) {
        let excludes = pool.exclude.is_some();
        self.has_excluding |= excludes;

        let entry = Entry {
            id: pool.id,
            name: configured_name(&pool.name).into(),
            kind: pool.kind,
            first: pool.geometry.prefix_at(0),
            length: pool.geometry.length_bits(),
            audience,
            excludes,
            renew_only: pool.renew_only,
        };

        match pool.kind {
            IaKind::Na => self.addresses.push(entry),
            IaKind::Pd => self.prefixes.push(entry),
        }
    }

    /// The pools available to a client of these classes. `supports_exclude` is called only if a pool uses Prefix
    /// Exclude.
    pub(crate) fn open_to<'a>(
        &'a self,
        classes: &'a [usize],
        supports_exclude: impl FnOnce() -> bool,
    ) -> OpenPools<'a> {
        OpenPools {
            pools: self,
            classes,
            with_excluding: self.has_excluding && supports_exclude(),
            named: [None; 2],
            segment: None,
        }
    }
}

/// The pools of a link that are open to one client.
#[derive(Debug, Clone, Copy)]
pub(crate) struct OpenPools<'a> {
    pools: &'a LinkPools,
    /// The classes to which the client belongs.
    pub(crate) classes: &'a [usize],
    with_excluding: bool,
    /// The only address pool and the only prefix pool for the client, regardless of classes.
    named: [Option<&'a str>; 2],
    /// See [`Link::segment_of`].
    pub(crate) segment: Option<Prefix>,
}

impl<'a> OpenPools<'a> {
    /// Restricts the client to the address pools of its relay, if the link has `prefix_per_relay`.
    #[inline]
    pub(crate) fn behind(mut self, relay: Option<&RelayChain<'_>>, link: &Link) -> Self {
        self.segment = link.segment_of(|| Some(relay?.link_level()?.header.link_address.to_bits()));
        self
    }

    /// Restricts the client to the pools that its lookup named.
    #[inline]
    pub(crate) fn restricted_by(
        mut self,
        host: Option<&'a Host>,
        network: &Network,
        link: &Link,
    ) -> Self {
        for name in host
            .and_then(Host::answer)
            .iter()
            .flat_map(|answer| &answer.pools)
        {
            if let Some(pool) = network.pool_named(link.id, name) {
                self.named[usize::from(pool.kind == IaKind::Pd)] = Some(name);
            }
        }
        self
    }

    /// Whether this is the pool that the client's lookup named. `None` if it named none of that kind.
    pub(crate) fn is_named(self, pool: &Pool) -> Option<bool> {
        self.named[usize::from(pool.kind == IaKind::Pd)]
            .map(|name| name == configured_name(&pool.name))
    }

    /// The pools of one kind that assign new leases to the client.
    fn of(self, kind: IaKind) -> impl Iterator<Item = &'a Entry> {
        self.all(kind)
            .iter()
            .filter(move |entry| !entry.renew_only && self.admits(entry))
    }

    fn admits(self, entry: &Entry) -> bool {
        let is_for_client = match self.named[usize::from(entry.kind == IaKind::Pd)] {
            Some(name) => *name == *entry.name,
            None => entry.audience.includes(self.classes),
        };
        let is_on_link = entry.kind == IaKind::Pd
            || self
                .segment
                .is_none_or(|segment| segment.contains(entry.first));

        is_for_client && is_on_link && (self.with_excluding || !entry.excludes)
    }

    /// Whether the pool belongs to this server but is closed to the client, so that its lease should be replaced.
    pub(crate) fn is_closed(self, pool: PoolId) -> bool {
        let mut all = [IaKind::Na, IaKind::Pd]
            .into_iter()
            .flat_map(|kind| self.all(kind));
        all.any(|entry| entry.id == pool && !self.admits(entry))
    }

    fn all(self, kind: IaKind) -> &'a [Entry] {
        match kind {
            IaKind::Na => &self.pools.addresses,
            IaKind::Pd => &self.pools.prefixes,
        }
    }

    pub(crate) fn contains(self, pool: PoolId) -> bool {
        [IaKind::Na, IaKind::Pd]
            .into_iter()
            .any(|kind| self.of(kind).any(|entry| entry.id == pool))
    }

    /// The pools of prefixes of exactly this length.
    pub(crate) fn of_length(self, length: u8) -> SmallVec<PoolId, 4> {
        self.of(IaKind::Pd)
            .filter(|entry| entry.length == length)
            .map(|entry| entry.id)
            .collect()
    }

    /// The available prefix lengths from `wanted` down to the shortest, which is the order of preference for that
    /// hint (PD-04).
    pub(crate) fn lengths_from(self, wanted: u8) -> impl Iterator<Item = u8> {
        // One bit for each possible length: 128 lengths fit 128 bits.
        let bit = |length: u8| {
            1u128
                .checked_shl(u32::from(length).saturating_sub(1))
                .unwrap_or(0)
        };
        let candidates = self.of(IaKind::Pd).filter(|entry| entry.length <= wanted);
        let mut lengths = candidates.fold(0, |lengths, entry| lengths | bit(entry.length));

        std::iter::from_fn(move || {
            let length = u8::try_from(lengths.checked_ilog2()? + 1).ok()?;
            lengths &= !bit(length);
            Some(length)
        })
    }

    /// The pools to try for an IA, starting with `first`. With a length hint, exact matches come next, then shorter
    /// lengths in descending order, then the rest (PD-04).
    pub(crate) fn in_order(
        self,
        kind: IaKind,
        length_hint: Option<u8>,
        first: Option<PoolId>,
    ) -> SmallVec<PoolId, 4> {
        // Reserve up front, so that a link with many pools costs one allocation.
        let mut order: SmallVec<PoolId, 4> = SmallVec::with_capacity(self.all(kind).len());
        match (kind, length_hint) {
            (IaKind::Pd, Some(wanted)) => {
                let mut by_length: SmallVec<&Entry, 4> =
                    SmallVec::with_capacity(self.all(kind).len());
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
            name: Box::default(),
            first: Prefix::address(0),
            kind: if length == 128 {
                IaKind::Na
            } else {
                IaKind::Pd
            },
            length,
            audience,
            excludes: id == 7,
            renew_only: false,
        };
        LinkPools {
            addresses: [entry(1, 128, Audience::All), entry(2, 128, Audience::All)].into(),
            prefixes: [
                entry(3, 64, Audience::All),
                entry(4, 56, Audience::All),
                entry(5, 48, Audience::All),
                entry(6, 56, Audience::Classes([7].into())),
                entry(7, 60, Audience::All),
            ]
            .into(),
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

    // Covers PD-04.
    #[test]
    fn prefers_exact_length_then_next_shorter() {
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

    // Covers SV-157.
    #[test]
    fn class_pool_is_open_only_to_members() {
        let pools = pools();
        let member = pools.open_to(&[2, 7], || false);
        assert_eq!(member.of_length(56).as_slice(), [PoolId(4), PoolId(6)]);
        assert!(member.contains(PoolId(6)));
        let other = pools.open_to(&[2], || false);
        assert_eq!(other.of_length(56).as_slice(), [PoolId(4)]);
        assert!(!other.contains(PoolId(6)) && other.contains(PoolId(1)));
    }
    // Covers PD-08.
    #[test]
    fn excluding_pool_requires_prefix_exclude_support() {
        let pools = pools();
        assert!(!pools.open_to(&[], || false).contains(PoolId(7)));
        let with_exclude = pools.open_to(&[], || true);
        assert!(with_exclude.contains(PoolId(7)) && with_exclude.contains(PoolId(3)));
        let without = LinkPools {
            has_excluding: false,
            ..LinkPools::default()
        };
        without.open_to(&[], || {
            panic!("called although no pool uses Prefix Exclude")
        });
    }

    // Covers PD-04.
    #[test]
    fn lengths_descend_from_hint() {
        let pools = pools();
        let lengths = |from| {
            pools
                .open_to(&[7], || false)
                .lengths_from(from)
                .collect::<Vec<_>>()
        };
        assert_eq!(lengths(64), [64, 56, 48]);
        assert_eq!(lengths(60), [56, 48]);
        assert_eq!((lengths(47), lengths(128)), (vec![], vec![64, 56, 48]));
    }
}

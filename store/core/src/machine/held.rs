//! Tracks held leases, i.e. those that clients may be using. DNS records, leasequery and routes are based on them.
//!
//! An expired lease counts as held until it is freed, because an unreachable frontend may have extended it (R2,
//! DN-15). Likewise, a fixed lease counts until every session has reported after its expiry.

use super::leases::LeaseChange;
use super::{Applied, Machine};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;
use std::sync::Arc;

/// An entry's change to the held lease of an address or prefix. At least one side is `Some`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldChange {
    pub old: Option<Arc<Lease>>,
    pub new: Option<Arc<Lease>>,
}

/// The previous lease of each changed reservation, in the order of the changes.
pub(super) type PreviousLeases = Vec<(Prefix, Option<Arc<Lease>>)>;

/// Selects the held lease of an address. A fixed lease is newer than the pool's record and takes precedence.
fn held<'l>(
    fixed: Option<&'l Arc<Lease>>,
    pool_lease: Option<&'l Arc<Lease>>,
    reported_until: ClusterTime,
) -> Option<&'l Arc<Lease>> {
    let fixed = fixed.filter(|lease| lease.state == LeaseState::Active && reported_until < lease.valid_until);
    fixed.or(pool_lease.filter(|lease| matches!(lease.state, LeaseState::Active | LeaseState::Expired)))
}

fn is_equivalent(old: &Lease, new: &Lease) -> bool {
    (old.valid_until, &old.binding, &old.extra) == (new.valid_until, &new.binding, &new.extra)
}

impl Machine {
    /// The time up to which every session that may have made promises has reported.
    pub(super) fn all_reported_until(&self) -> ClusterTime {
        self.sessions
            .values()
            .filter(|session| !session.closed)
            .map(|s| s.extended_at)
            .fold(self.time, Ord::min)
    }

    fn fixed_record(&self, prefix: Prefix) -> Option<&Arc<Lease>> {
        self.reservation(prefix)?.lease.as_ref()
    }

    pub(super) fn held_at(&self, prefix: Prefix) -> Option<&Arc<Lease>> {
        held(self.fixed_record(prefix), self.leases.get(&prefix), self.all_reported_until())
    }

    /// All leases that clients may be using, in unspecified order.
    #[must_use]
    pub fn all_held(&self) -> Vec<Arc<Lease>> {
        let reported_until = self.all_reported_until();
        let fixed = self
            .reservations_above(None)
            .filter_map(|reserved| held(reserved.lease.as_ref(), None, reported_until));
        let pool_leases = self
            .leases
            .values()
            .filter(|lease| held(self.fixed_record(lease.prefix), None, reported_until).is_none());
        fixed
            .chain(pool_leases.filter_map(|lease| held(None, Some(lease), reported_until)))
            .cloned()
            .collect()
    }

    /// Collects the entry's changes to held leases and updates DNS names accordingly. `reported_before` is
    /// [`Self::all_reported_until`] as of the previous entry.
    pub(super) fn collect_held_changes(
        &mut self,
        pool_leases: &[LeaseChange],
        reported_before: ClusterTime,
        out: &mut Applied,
    ) {
        let reported_until = self.all_reported_until();
        let changed = self.reservations.take_previous();
        let expired = self
            .reservations
            .expiring_between(reported_before, reported_until)
            .map(|at| (at, self.fixed_record(at).cloned()));
        // The first item for each address is its lease before the entry.
        let mut fixed_before = BTreeMap::new();
        for (prefix, lease) in changed.into_iter().chain(expired) {
            fixed_before.entry(prefix).or_insert(lease);
        }
        let mut push = |old: Option<&Arc<Lease>>, new: Option<&Arc<Lease>>| {
            if old.zip(new).map_or(old.is_some() || new.is_some(), |(old, new)| !is_equivalent(old, new)) {
                out.held.push(HeldChange { old: old.cloned(), new: new.cloned() });
            }
        };
        for LeaseChange { prefix, old, new } in pool_leases {
            let (fixed, before) = (self.fixed_record(*prefix), fixed_before.remove(prefix));
            let before = before.as_ref().map_or(fixed, Option::as_ref);
            push(held(before, old.as_ref(), reported_before), held(fixed, new.as_ref(), reported_until));
        }
        for (prefix, before) in &fixed_before {
            let pool_lease = self.leases.get(prefix);
            push(
                held(before.as_ref(), pool_lease, reported_before),
                held(self.fixed_record(*prefix), pool_lease, reported_until),
            );
        }
        if !fixed_before.is_empty() {
            out.held
                .sort_by_key(|change| change.new.as_ref().or(change.old.as_ref()).map(|lease| lease.prefix));
        }
        out.held.iter().for_each(|change| self.sync_name(change));
    }
}

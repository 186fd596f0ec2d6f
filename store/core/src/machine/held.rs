//! Which leases their clients may be using, and how an entry changes that. DNS records, leasequeries and routes follow it.
//!
//! A lease that has run out counts until it is free: a frontend that is not heard may have extended it (R2, DN-15). For
//! the same reason a fixed lease counts until every session was heard after its end.

use super::leases::LeaseChange;
use super::{Applied, Machine};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::Prefix;
use std::collections::BTreeMap;
use std::sync::Arc;

/// What one entry has changed of an address or prefix. At least one of the two is there.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HeldChange {
    /// The lease before.
    pub old: Option<Arc<Lease>>,
    /// The lease after.
    pub new: Option<Arc<Lease>>,
}

/// The lease of each reservation that has changed, as it was before, in the order of the changes.
pub(super) type Before = Vec<(Prefix, Option<Arc<Lease>>)>;

/// Which of the two leases of an address counts. A fixed one is newer than what a pool has on record.
fn held<'l>(
    fixed: Option<&'l Arc<Lease>>,
    of_pool: Option<&'l Arc<Lease>>,
    heard: ClusterTime,
) -> Option<&'l Arc<Lease>> {
    let fixed = fixed.filter(|lease| lease.state == LeaseState::Active && heard < lease.valid_until);
    fixed.or(of_pool.filter(|lease| matches!(lease.state, LeaseState::Active | LeaseState::Expired)))
}

fn is_alike(old: &Lease, new: &Lease) -> bool {
    (old.valid_until, &old.binding, &old.extra) == (new.valid_until, &new.binding, &new.extra)
}

impl Machine {
    /// The moment up to which every session that may have promised something was heard.
    pub(super) fn all_heard_until(&self) -> ClusterTime {
        self.sessions
            .values()
            .filter(|session| !session.closed)
            .map(|s| s.extended_at)
            .fold(self.time, Ord::min)
    }

    fn fixed_of(&self, prefix: Prefix) -> Option<&Arc<Lease>> {
        self.reservation(prefix)?.lease.as_ref()
    }

    pub(super) fn held_at(&self, prefix: Prefix) -> Option<&Arc<Lease>> {
        held(self.fixed_of(prefix), self.leases.get(&prefix), self.all_heard_until())
    }

    /// All leases that their clients may be using, in no order.
    #[must_use]
    pub fn all_held(&self) -> Vec<Arc<Lease>> {
        let heard = self.all_heard_until();
        let fixed =
            self.reservations_above(None).filter_map(|reserved| held(reserved.lease.as_ref(), None, heard));
        let of_pools =
            self.leases.values().filter(|lease| held(self.fixed_of(lease.prefix), None, heard).is_none());
        fixed.chain(of_pools.filter_map(|lease| held(None, Some(lease), heard))).cloned().collect()
    }

    /// Lists the changes of the entry, and has the names follow them. `heard_before` is from before the entry.
    pub(super) fn list_held_changes(
        &mut self,
        of_pools: &[LeaseChange],
        heard_before: ClusterTime,
        out: &mut Applied,
    ) {
        let heard = self.all_heard_until();
        let changed = self.reservations.take_before();
        let run_out =
            self.reservations.running_out(heard_before, heard).map(|at| (at, self.fixed_of(at).cloned()));
        // The first of each address is the lease from before the entry.
        let mut fixed_before = BTreeMap::new();
        for (prefix, lease) in changed.into_iter().chain(run_out) {
            fixed_before.entry(prefix).or_insert(lease);
        }
        let mut list = |old: Option<&Arc<Lease>>, new: Option<&Arc<Lease>>| {
            if old.zip(new).map_or(old.is_some() || new.is_some(), |(old, new)| !is_alike(old, new)) {
                out.held.push(HeldChange { old: old.cloned(), new: new.cloned() });
            }
        };
        for LeaseChange { prefix, old, new } in of_pools {
            let (fixed, before) = (self.fixed_of(*prefix), fixed_before.remove(prefix));
            let before = before.as_ref().map_or(fixed, Option::as_ref);
            list(held(before, old.as_ref(), heard_before), held(fixed, new.as_ref(), heard));
        }
        for (prefix, before) in &fixed_before {
            let of_pool = self.leases.get(prefix);
            list(held(before.as_ref(), of_pool, heard_before), held(self.fixed_of(*prefix), of_pool, heard));
        }
        if !fixed_before.is_empty() {
            out.held
                .sort_by_key(|change| change.new.as_ref().or(change.old.as_ref()).map(|lease| lease.prefix));
        }
        out.held.iter().for_each(|change| self.follow_with_name(change));
    }
}

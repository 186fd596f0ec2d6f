//! Combines the leases of two nodes that have both taken over, for a restore (docs/design/safety.md#takeover).
//!
//! Restored leases are unconfirmed, and their pools wait in full. An added lease therefore only lets its client renew.

use super::Machine;
use crate::machine::rules::time_shift::TimeShift;
use crate::machine::tables::RowKey;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;
use std::ops::Bound;

pub(crate) struct MergedFork {
    pub(crate) rows: Vec<(Vec<u8>, Vec<u8>)>,
    /// The other side's leases that were left out, because this side has put their addresses to another use.
    pub(crate) clashes: Vec<Prefix>,
}

impl Machine {
    /// This machine's rows, with the active pool leases of `other`.
    pub(crate) fn merge_fork(&self, other: &Self) -> MergedFork {
        let shift = TimeShift {
            from: other.time(),
            to: self.time(),
        };
        let mut rows: BTreeMap<_, _> = self.rows().collect();
        let mut clashes = Vec::new();

        for theirs in other
            .leases_from(Bound::Unbounded)
            .filter(|lease| lease.state == LeaseState::Active)
        {
            let lease = Lease {
                state_since: shift.apply(theirs.state_since),
                valid_until: shift.apply(theirs.valid_until),
                acked_until: shift.apply(theirs.acked_until),
                client_last_contact: shift.apply(theirs.client_last_contact),
                ..Lease::clone(&theirs)
            };

            match self.lease(lease.prefix) {
                // The side that has heard the client last knows whether it has renewed or released the lease.
                Some(own)
                    if own.binding == lease.binding
                        && own.client_last_contact >= lease.client_last_contact => {}
                _ if self.has_room_for(&lease, other) => {
                    rows.insert(RowKey::Lease(lease.prefix).encode(), lease.encode_to_vec());
                }
                _ => clashes.push(lease.prefix),
            }
        }

        MergedFork {
            rows: rows.into_iter().collect(),
            clashes,
        }
    }

    fn has_room_for(&self, lease: &Lease, other: &Self) -> bool {
        // Each side may have numbered a new pool of its own.
        let pools = self.pool(lease.pool).zip(other.pool(lease.pool));
        let has_pool = pools.is_some_and(|(own, theirs)| {
            own.name == theirs.name
                && own.link == theirs.link
                && own.range_of(lease.prefix).is_some()
        });

        let is_in_the_way = |own: &Lease| {
            own.prefix != lease.prefix
                || own.state == LeaseState::Abandoned
                || own.state == LeaseState::Active && own.binding != lease.binding
        };
        has_pool
            && !self.reservations.blocks(lease.prefix)
            && !self.registrations.contains_key(&lease.prefix.bits())
            && !self
                .leases
                .overlapping(lease.prefix)
                .any(|own| is_in_the_way(&own))
    }
}

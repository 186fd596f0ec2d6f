//! Combines the leases of two nodes that have committed different entries, for a restore (docs/design/safety.md#takeover).
//!
//! Restored leases are unconfirmed, and their pools wait in full. An added lease therefore only lets its client renew.

use super::Machine;
use crate::machine::rules::time_shift::TimeShift;
use crate::machine::tables::{ReservationRecord, RowKey};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::Prefix;
use prost::Message;
use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

pub(crate) struct MergedFork {
    pub(crate) rows: BTreeMap<Vec<u8>, Vec<u8>>,
    /// The other side's leases that were left out, because this side has put their addresses to another use.
    pub(crate) clashes: Vec<Prefix>,
}

impl Machine {
    /// This machine's rows, with the active leases of `other`.
    pub(crate) fn merge_fork(&self, other: &Self) -> MergedFork {
        let mut merged = MergedFork {
            rows: self.rows().collect(),
            clashes: Vec::new(),
        };

        let mut cluster = self.cluster_row();
        for theirs in other.leases_from(Bound::Unbounded) {
            let lease = self.in_own_time(&theirs, other);
            if !self.is_news(&lease, self.lease(lease.prefix).as_deref()) {
                continue;
            }

            if self.has_room_for(&lease, other) {
                let key = RowKey::Lease(lease.prefix).encode();
                merged.rows.insert(key, lease.encode_to_vec());
                cluster.acked_until_max_ms = cluster
                    .acked_until_max_ms
                    .max(lease.acked_until.as_millis());
            } else {
                merged.clashes.push(lease.prefix);
            }
        }
        merged
            .rows
            .insert(RowKey::Cluster.encode(), cluster.encode_to_vec());

        for theirs in other.reservations.iter() {
            let Some(lease) = other.fixed_lease(&theirs.shared) else {
                continue;
            };
            let lease = self.in_own_time(&lease, other);
            let prefix = lease.prefix;
            if !self.is_news(
                &lease,
                self.reservations.fixed_lease(prefix).map(Arc::as_ref),
            ) {
                continue;
            }

            if let Some(record) = self.reservation_with(lease, theirs) {
                let key = RowKey::Reservation(prefix).encode();
                merged.rows.insert(key, record.to_row().encode_to_vec());
            } else {
                merged.clashes.push(prefix);
            }
        }

        merged
    }

    fn in_own_time(&self, lease: &Lease, other: &Self) -> Lease {
        let shift = TimeShift {
            from: other.time(),
            to: self.time(),
        };
        Lease {
            state_since: shift.apply(lease.state_since),
            valid_until: shift.apply(lease.valid_until),
            acked_until: shift.apply(lease.acked_until),
            client_last_contact: shift.apply(lease.client_last_contact),
            ..lease.clone()
        }
    }

    /// The side that has heard a subscriber last knows whether it has renewed or released the lease.
    fn is_news(&self, theirs: &Lease, own: Option<&Lease>) -> bool {
        let is_outdated = own.is_some_and(|own| {
            self.is_same_subscriber(own, theirs)
                && own.client_last_contact >= theirs.client_last_contact
        });
        theirs.state == LeaseState::Active && !is_outdated
    }

    fn is_same_subscriber(&self, own: &Lease, theirs: &Lease) -> bool {
        let link = own.binding.link;
        let client = self.cluster.client_of(&own.binding, own.extra.as_ref());
        let their_client = self
            .cluster
            .client_of(&theirs.binding, theirs.extra.as_ref());

        link == theirs.binding.link
            && client.is_same_subscriber(their_client, self.cluster.identify_by(link))
    }

    /// Whether this side's lease must stay, although it overlaps the other side's.
    fn is_in_the_way(&self, own: &Lease, theirs: &Lease) -> bool {
        own.prefix != theirs.prefix
            || own.state == LeaseState::Abandoned
            || own.state == LeaseState::Active && !self.is_same_subscriber(own, theirs)
    }

    fn has_room_for(&self, lease: &Lease, other: &Self) -> bool {
        // Each side may have numbered a new pool of its own.
        let pools = self.pool(lease.pool).zip(other.pool(lease.pool));
        let has_pool = pools.is_some_and(|(own, theirs)| {
            own.name == theirs.name
                && own.link == theirs.link
                && own.range_of(lease.prefix).is_some()
        });

        has_pool
            && !self.reservations.blocks(lease.prefix)
            && !self.registrations.contains_key(&lease.prefix.bits())
            && !self
                .leases
                .overlapping(lease.prefix)
                .any(|own| self.is_in_the_way(&own, lease))
    }

    /// This side's reservation with the other side's lease, if both have it open to the same host.
    fn reservation_with(
        &self,
        lease: Lease,
        theirs: &ReservationRecord,
    ) -> Option<ReservationRecord> {
        let own = self.reservations.get(&lease.prefix)?;
        let is_same = own.shared.host == theirs.shared.host && own.link == theirs.link;
        let is_taken = self
            .fixed_lease(&own.shared)
            .is_some_and(|own| self.is_in_the_way(&own, &lease));
        if !is_same || is_taken || own.wait.is_some() || theirs.wait.is_some() {
            return None;
        }

        let mut record = own.clone();
        record.allow(theirs.shared.access.clone(), self.applied());
        record.shared.bounds = own.shared.bounds.at_least(theirs.shared.bounds);
        record.shared.holder = None;
        record.shared.lease = Some(Arc::new(Lease {
            created: own.shared.since,
            // The host may have used another binding on this side, so a Release must not end the lease early.
            acked_until: lease.valid_until,
            ..lease
        }));
        Some(record)
    }
}

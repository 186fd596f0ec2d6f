//! Quarantines by an operator's order. The lease becomes ABANDONED, as after a Decline, so all rules of that state hold:
//! it is not extended, and it ends only when every promise is over (FO-509). Only its end is the operator's.

use crate::machine::Machine;
use crate::machine::outcome::{Applied, Outcome};
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_proto::words::{BindingKey, Prefix};

/// An operator's order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuarantineOrder {
    /// The address or prefix.
    pub prefix: Prefix,
    /// Whose lease the operator meant. The address may have gone to another client since.
    pub binding: BindingKey,
    /// What is to happen.
    pub act: QuarantineAct,
}

/// What an operator wants of a lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuarantineAct {
    /// It is taken from its client, and waits only for its promises.
    End,
    /// Nobody gets it for this many milliseconds.
    Hold(u64),
    /// Its quarantine waits only for its promises.
    Lift,
}

impl QuarantineOrder {
    pub(in crate::machine) fn from_wire(raw: &v1::Quarantine) -> Result<Self, ConvertError> {
        Ok(Self {
            prefix: convert::prefix(raw.prefix.as_ref().ok_or(ConvertError::Missing("prefix"))?)?,
            binding: raw.binding.as_ref().ok_or(ConvertError::Missing("binding"))?.try_into()?,
            act: match (raw.only_begin, raw.only_change) {
                (true, _) => QuarantineAct::End,
                (_, true) => QuarantineAct::Lift,
                _ => QuarantineAct::Hold(raw.for_ms),
            },
        })
    }

    pub(in crate::machine) fn to_wire(&self) -> v1::Quarantine {
        v1::Quarantine {
            prefix: Some(self.prefix.into()),
            binding: Some((&self.binding).into()),
            for_ms: if let QuarantineAct::Hold(ms) = self.act { ms } else { 0 },
            only_begin: self.act == QuarantineAct::End,
            only_change: self.act == QuarantineAct::Lift,
        }
    }
}

impl Machine {
    pub(in crate::machine) fn quarantine(&mut self, order: &QuarantineOrder, out: &mut Applied) -> Outcome {
        let lease = self.leases.get(&order.prefix).filter(|lease| lease.binding == order.binding).cloned();
        let relationship = lease.as_ref().and_then(|l| self.pools.get(&l.pool)).map(|p| p.pool.relationship);
        let (Some(lease), Some(relationship)) = (lease, relationship) else {
            return Outcome::Quarantined(false);
        };
        let for_ms = match (order.act, lease.state) {
            // The owner of its range may be giving a free address to a client at this moment.
            (_, LeaseState::Free | LeaseState::FreeBackup | LeaseState::PendingFree) => {
                return Outcome::Quarantined(false);
            }
            (QuarantineAct::End, LeaseState::Abandoned | LeaseState::Reset)
            | (QuarantineAct::Lift, LeaseState::Reset) => return Outcome::Quarantined(true),
            (QuarantineAct::End, _) | (QuarantineAct::Lift, LeaseState::Abandoned) => 0,
            (QuarantineAct::Lift, _) => return Outcome::Quarantined(false),
            (QuarantineAct::Hold(ms), _) => ms,
        };
        let until = ClusterTime::from_millis(self.time.as_millis().saturating_add(for_ms));
        self.quarantines.insert(order.prefix, until);
        // An import must not take the record for its own any more.
        let lease = Lease { others_version: lease.version, ..Lease::clone(&lease) };
        if lease.state == LeaseState::Abandoned {
            // Only the reminder changes.
            self.put_lease(lease);
        } else {
            self.end_as(LeaseState::Abandoned, lease, relationship, out);
        }
        Outcome::Quarantined(true)
    }

    /// When the quarantine of a lease ends, if it is in one.
    #[must_use]
    pub fn quarantine_until(&self, prefix: Prefix) -> Option<ClusterTime> {
        (self.leases.get(&prefix)?.state == LeaseState::Abandoned).then(|| self.lease_moment(prefix))
    }
}

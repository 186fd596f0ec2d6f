//! Operator-requested quarantines. The lease becomes ABANDONED, as after a Decline: it is not extended, and stays
//! quarantined until every promise has run out (FO-509). The operator controls only the quarantine's duration.

use crate::machine::Machine;
use crate::machine::outcome::{Applied, Outcome};
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{BindingKey, Prefix};
use leasehold_proto::v1;

/// An operator's quarantine request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct QuarantineRequest {
    pub prefix: Prefix,
    /// The expected binding, in case the address has been reassigned since.
    pub binding: BindingKey,
    pub action: QuarantineAction,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum QuarantineAction {
    /// Revokes the lease, waiting only for its promises to run out.
    End,
    /// Keeps the address unavailable for this many milliseconds.
    Hold(u64),
    /// Ends the quarantine as soon as the promises have run out.
    Lift,
}

impl QuarantineRequest {
    pub(in crate::machine) fn from_wire(raw: &v1::Quarantine) -> Result<Self, ConvertError> {
        Ok(Self {
            prefix: convert::prefix(raw.prefix.as_ref().ok_or(ConvertError::Missing("prefix"))?)?,
            binding: raw.binding.as_ref().ok_or(ConvertError::Missing("binding"))?.try_into()?,
            action: match (raw.only_begin, raw.only_change) {
                (true, _) => QuarantineAction::End,
                (_, true) => QuarantineAction::Lift,
                _ => QuarantineAction::Hold(raw.for_ms),
            },
        })
    }

    pub(in crate::machine) fn to_wire(&self) -> v1::Quarantine {
        v1::Quarantine {
            prefix: Some(self.prefix.into()),
            binding: Some((&self.binding).into()),
            for_ms: if let QuarantineAction::Hold(ms) = self.action { ms } else { 0 },
            only_begin: self.action == QuarantineAction::End,
            only_change: self.action == QuarantineAction::Lift,
        }
    }
}

impl Machine {
    pub(in crate::machine) fn quarantine(
        &mut self,
        request: &QuarantineRequest,
        out: &mut Applied,
    ) -> Outcome {
        let lease =
            self.leases.get(&request.prefix).filter(|lease| lease.binding == request.binding).cloned();
        let relationship = lease.as_ref().and_then(|l| self.pools.get(&l.pool)).map(|p| p.pool.relationship);
        let (Some(lease), Some(relationship)) = (lease, relationship) else {
            return Outcome::Quarantined(false);
        };
        let for_ms = match (request.action, lease.state) {
            // The range owner may be assigning a free address right now.
            (_, LeaseState::Free | LeaseState::FreeBackup | LeaseState::PendingFree) => {
                return Outcome::Quarantined(false);
            }
            (QuarantineAction::End, LeaseState::Abandoned | LeaseState::Reset)
            | (QuarantineAction::Lift, LeaseState::Reset) => return Outcome::Quarantined(true),
            (QuarantineAction::End, _) | (QuarantineAction::Lift, LeaseState::Abandoned) => 0,
            (QuarantineAction::Lift, _) => return Outcome::Quarantined(false),
            (QuarantineAction::Hold(ms), _) => ms,
        };
        let until = ClusterTime::from_millis(self.time.as_millis().saturating_add(for_ms));
        self.quarantines.insert(request.prefix, until);
        // A later import must not treat this as an untouched imported record.
        let lease = Lease { others_version: lease.version, ..Lease::clone(&lease) };
        if lease.state == LeaseState::Abandoned {
            // Only the timer changes.
            self.put_lease(lease);
        } else {
            self.end_as(LeaseState::Abandoned, lease, relationship, out);
        }
        Outcome::Quarantined(true)
    }

    /// When the quarantine of a lease ends, if it is in one.
    #[must_use]
    pub fn quarantine_until(&self, prefix: Prefix) -> Option<ClusterTime> {
        (self.leases.get(&prefix)?.state == LeaseState::Abandoned).then(|| self.lease_deadline(prefix))
    }
}

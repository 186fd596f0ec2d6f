//! Records the latest [`CONFLICTS_MAX`] conflicts for `admin conflicts`. The records affect no decisions.
//!
//! R8 (one address, two clients) requires an override or clock drift beyond the configured limit. The lease committed
//! first wins, and the other client finds out at its next Renew (FO-810). R9 (one binding, two addresses) is normal
//! after a partition; the next Renew shows which address the client uses. A late update from a fully expired session
//! is refused and is not a conflict.

use crate::machine::Machine;
use crate::machine::command::FORMAT_LEASES_FOLLOW;
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{BindingKey, Epoch, FrontendId, Prefix};
use leasehold_proto::v1;

const CONFLICTS_MAX: usize = 1000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConflictKind {
    /// One address was promised to two clients (R8). The lease committed first wins.
    TwoClients {
        /// The binding that loses the address.
        lost: BindingKey,
        /// The end of the lifetime that this binding was promised.
        valid_until: ClusterTime,
    },
    /// Two sessions assigned different addresses to one binding (R9).
    TwoAddresses {
        /// The address recorded first.
        earlier: Prefix,
    },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// When the store detected it.
    pub at: ClusterTime,
    /// The address in conflict. If one binding has two, the later one.
    pub prefix: Prefix,
    /// The binding recorded for the address.
    pub kept: BindingKey,
    /// The frontend whose update revealed the conflict.
    pub frontend: FrontendId,
    /// The session of that frontend.
    pub epoch: Epoch,
    pub kind: ConflictKind,
}

impl Machine {
    /// R8: records that an update promised another client's address.
    pub(super) fn record_two_clients(&mut self, epoch: Epoch, update: &LeaseUpdate, record: &Lease) {
        let kind = ConflictKind::TwoClients { lost: update.binding.clone(), valid_until: update.valid_until };
        self.record_conflict(epoch, update.prefix, record.binding.clone(), kind);
    }

    /// R9: records a conflict if the binding still has another address from another session, unless that address's
    /// pool was removed.
    pub(super) fn record_two_addresses(&mut self, epoch: Epoch, lease: &Lease) {
        let is_offered = |lease: &Lease| {
            let (kind, link) = (lease.binding.kind, lease.binding.link);
            let mut pools = self.pools.values().filter(|p| (p.pool.kind, p.pool.link) == (kind, link));
            self.format < FORMAT_LEASES_FOLLOW || pools.any(|pool| pool.offers(lease.prefix))
        };
        let earlier = self
            .leases
            .of_binding(&lease.binding)
            .find(|l| {
                l.prefix != lease.prefix && l.state == LeaseState::Active && l.epoch != epoch && is_offered(l)
            })
            .map(|l| l.prefix);
        if let Some(earlier) = earlier {
            self.record_conflict(
                epoch,
                lease.prefix,
                lease.binding.clone(),
                ConflictKind::TwoAddresses { earlier },
            );
        }
    }

    fn record_conflict(&mut self, epoch: Epoch, prefix: Prefix, kept: BindingKey, kind: ConflictKind) {
        let Some(frontend) = self.sessions.get(&epoch).map(|s| s.frontend.clone()) else { return };
        match kind {
            ConflictKind::TwoClients { .. } => self.counters.conflicts_two_clients += 1,
            ConflictKind::TwoAddresses { .. } => self.counters.conflicts_two_addresses += 1,
        }
        let number = self.conflicts.last_key_value().map_or(1, |(last, _)| last + 1);
        let conflict = Conflict { at: self.time, prefix, kept, frontend, epoch, kind };
        self.conflicts.insert(number, conflict);
        if self.conflicts.len() > CONFLICTS_MAX
            && let Some(oldest) = self.conflicts.keys().next().copied()
        {
            self.conflicts.remove(&oldest);
        }
    }

    /// The latest conflicts by number, oldest first. Numbers only grow.
    pub fn conflicts(&self) -> impl Iterator<Item = (u64, &Conflict)> {
        self.conflicts.iter().map(|(number, conflict)| (*number, conflict))
    }
}

impl Conflict {
    pub(in crate::machine) fn to_row(&self, number: u64) -> v1::ConflictRow {
        let (kind, other_prefix, lost, valid_until) = match &self.kind {
            ConflictKind::TwoClients { lost, valid_until } => {
                (v1::ConflictKind::TwoClients, None, Some(lost.into()), *valid_until)
            }
            ConflictKind::TwoAddresses { earlier } => {
                (v1::ConflictKind::TwoAddresses, Some((*earlier).into()), None, ClusterTime::ZERO)
            }
        };
        v1::ConflictRow {
            number,
            at_ms: self.at.as_millis(),
            kind: kind.into(),
            prefix: Some(self.prefix.into()),
            other_prefix,
            kept: Some((&self.kept).into()),
            lost,
            frontend: self.frontend.as_str().to_owned(),
            epoch: self.epoch.0,
            valid_until_ms: valid_until.as_millis(),
        }
    }

    pub(in crate::machine) fn from_row(row: &v1::ConflictRow) -> Result<Self, ConvertError> {
        let missing = |name| ConvertError::Missing(name);
        let kind = match v1::ConflictKind::try_from(row.kind) {
            Ok(v1::ConflictKind::TwoClients) => ConflictKind::TwoClients {
                lost: BindingKey::try_from(row.lost.as_ref().ok_or(missing("lost"))?)?,
                valid_until: ClusterTime::from_millis(row.valid_until_ms),
            },
            Ok(v1::ConflictKind::TwoAddresses) => ConflictKind::TwoAddresses {
                earlier: convert::prefix(row.other_prefix.as_ref().ok_or(missing("other_prefix"))?)?,
            },
            _ => return Err(ConvertError::Unknown("ConflictKind", i64::from(row.kind))),
        };
        Ok(Self {
            at: ClusterTime::from_millis(row.at_ms),
            prefix: convert::prefix(row.prefix.as_ref().ok_or(missing("prefix"))?)?,
            kept: BindingKey::try_from(row.kept.as_ref().ok_or(missing("kept"))?)?,
            frontend: FrontendId::new(&row.frontend)?,
            epoch: Epoch(row.epoch),
            kind,
        })
    }
}

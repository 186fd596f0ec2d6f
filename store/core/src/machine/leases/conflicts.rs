//! The record of conflicts that the store finds: R8, one address and two clients; R9, one binding and two addresses.
//!
//! Owns the record of both for operators (`admin conflicts`). It decides nothing. R8 can happen only after an override
//! or with a clock outside rho. The lease that was committed first stays, and the other client learns this at its next
//! Renew (FO-810). R9 is ordinary after a partition: the client's next Renew shows which of the two addresses it uses.
//! A late update of a session that is dead for certain is no conflict: the store refuses it. The latest
//! [`CONFLICTS_MAX`] conflicts are kept.

use crate::machine::Machine;
use crate::machine::command::FORMAT_LEASES_FOLLOW;
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_proto::words::{BindingKey, Epoch, FrontendId, Prefix};

/// The most conflicts that are kept.
const CONFLICTS_MAX: usize = 1000;

/// Which kind of conflict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConflictKind {
    /// Two clients were promised one address (R8). The lease that was committed first stays.
    TwoClients {
        /// The binding that loses the address.
        lost: BindingKey,
        /// The end of the lifetime that this binding was promised.
        valid_until: ClusterTime,
    },
    /// One binding was given two addresses by two sessions (R9).
    TwoAddresses {
        /// The address that was on record before.
        earlier: Prefix,
    },
}

/// One conflict.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// When the store found it.
    pub at: ClusterTime,
    /// The address in conflict. If one binding has two, the later one.
    pub prefix: Prefix,
    /// The binding that has the address by the record.
    pub kept: BindingKey,
    /// The frontend whose update showed the conflict.
    pub frontend: FrontendId,
    /// The session of that frontend.
    pub epoch: Epoch,
    /// The kind of the conflict.
    pub kind: ConflictKind,
}

impl Machine {
    /// R8: an update promised an address that another client has by the record. The lease that was committed first
    /// stays.
    pub(super) fn note_two_clients(&mut self, epoch: Epoch, update: &LeaseUpdate, record: &Lease) {
        let kind = ConflictKind::TwoClients { lost: update.binding.clone(), valid_until: update.valid_until };
        self.note_conflict(epoch, update.prefix, record.binding.clone(), kind);
    }

    /// R9: a session gave the binding an address, and the binding still has another one from another session. That is
    /// as it should be if the other one's pool was taken out.
    pub(super) fn note_two_addresses(&mut self, epoch: Epoch, lease: &Lease) {
        let is_due = |lease: &Lease| {
            let (kind, link) = (lease.binding.kind, lease.binding.link);
            let mut pools = self.pools.values().filter(|p| (p.pool.kind, p.pool.link) == (kind, link));
            self.format < FORMAT_LEASES_FOLLOW || pools.any(|pool| pool.offers(lease.prefix))
        };
        let earlier = self
            .leases
            .of_binding(&lease.binding)
            .find(|l| {
                l.prefix != lease.prefix && l.state == LeaseState::Active && l.epoch != epoch && is_due(l)
            })
            .map(|l| l.prefix);
        if let Some(earlier) = earlier {
            self.note_conflict(
                epoch,
                lease.prefix,
                lease.binding.clone(),
                ConflictKind::TwoAddresses { earlier },
            );
        }
    }

    fn note_conflict(&mut self, epoch: Epoch, prefix: Prefix, kept: BindingKey, kind: ConflictKind) {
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

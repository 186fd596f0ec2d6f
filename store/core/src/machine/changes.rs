//! Collects an entry's changes for the lease history: assignments, renewals and ends.
//!
//! Collection is optional and does not affect the replicated state.

use super::{Applied, CommandBatch, Machine};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::pool::Pool;
use leasehold_proto::registration::Registration;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex};
use leasehold_proto::v1::ChangeKind;
use std::sync::Arc;

/// A renewal is recorded only if it moves the expiry into another interval of this length, so a client that renews
/// continuously adds six changes an hour.
const RENEWAL_STEP_MS: u64 = 600_000;

/// The subject of a change.
#[derive(Debug, Clone)]
pub enum ChangedRecord {
    /// A lease, and its pool unless it is a fixed one.
    Lease(Arc<Lease>, Option<Arc<Pool>>),
    /// A self-assigned address.
    Registration(Arc<Registration>),
}

/// A change for the lease history.
#[derive(Debug, Clone)]
pub struct Change {
    pub kind: ChangeKind,
    /// The record: after the change, or before it if the change is an end.
    pub record: ChangedRecord,
    /// The frontend that reported the change, or `None` if the store made it.
    pub frontend: Option<FrontendId>,
}

fn is_same_step(one: ClusterTime, other: ClusterTime) -> bool {
    one.as_millis() / RENEWAL_STEP_MS == other.as_millis() / RENEWAL_STEP_MS
}

impl Machine {
    /// Like [`Machine::apply`], but also returns the changes for the lease history, in order.
    pub fn apply_with_changes(&mut self, index: LogIndex, batch: &CommandBatch) -> (Applied, Vec<Change>) {
        self.changes = Some(Vec::new());
        let applied = self.apply(index, batch);
        (applied, self.changes.take().unwrap_or_default())
    }

    /// Records the change from `old` to `new`, if it affects the client.
    pub(super) fn record_lease_change(&mut self, old: Option<Arc<Lease>>, new: &Lease) {
        if self.changes.is_none() {
            return;
        }
        let old = old.filter(|old| old.state == LeaseState::Active);
        let (kind, lease) = match (old, new.state) {
            (Some(old), LeaseState::Active)
                if old.binding == new.binding && old.state_since == new.state_since =>
            {
                // A restored record has no session. Always record its first renewal, because the history may show it
                // as ended.
                let is_first = old.epoch.is_none() && !new.epoch.is_none();
                if !is_first && is_same_step(old.valid_until, new.valid_until) && old.extra == new.extra {
                    return;
                }
                (ChangeKind::Renewed, Arc::new(new.clone()))
            }
            (_, LeaseState::Active) => (ChangeKind::Leased, Arc::new(new.clone())),
            (None, _) => return,
            (Some(old), LeaseState::Released) => (ChangeKind::Released, old),
            (Some(old), LeaseState::Expired) => (ChangeKind::Expired, old),
            (Some(old), LeaseState::Abandoned) if !self.quarantines.contains_key(&new.prefix) => {
                (ChangeKind::Declined, old)
            }
            (Some(old), _) => (ChangeKind::Ended, old),
        };
        let pool = self.pool(lease.pool).cloned();
        self.push_change(kind, ChangedRecord::Lease(lease, pool), new.epoch);
    }

    /// Records a registration. Must be called before it is stored.
    pub(super) fn record_registration(&mut self, new: &Arc<Registration>) {
        let kind = match self.registrations.get(&new.address).cloned() {
            Some(old) if old.duid != new.duid => {
                self.push_change(ChangeKind::Ended, ChangedRecord::Registration(old), new.epoch);
                ChangeKind::Registered
            }
            Some(old)
                if !old.epoch.is_none()
                    && old.valid_until <= new.valid_until
                    && is_same_step(old.valid_until, new.valid_until)
                    && old.extra == new.extra =>
            {
                return;
            }
            Some(_) => ChangeKind::Renewed,
            None => ChangeKind::Registered,
        };
        self.push_change(kind, ChangedRecord::Registration(Arc::clone(new)), new.epoch);
    }

    /// Records the end of a registration. `epoch` is the reporting session, if any.
    pub(super) fn record_registration_end(&mut self, ended: &Arc<Registration>, epoch: Epoch) {
        let kind = match epoch.is_none() {
            false => ChangeKind::Released,
            true if ended.valid_until <= self.time => ChangeKind::Expired,
            true => ChangeKind::Ended,
        };
        self.push_change(kind, ChangedRecord::Registration(Arc::clone(ended)), epoch);
    }

    fn push_change(&mut self, kind: ChangeKind, record: ChangedRecord, epoch: Epoch) {
        if let Some(changes) = &mut self.changes {
            let frontend = self.sessions.get(&epoch).map(|session| session.frontend.clone());
            changes.push(Change { kind, record, frontend });
        }
    }
}

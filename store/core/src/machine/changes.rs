//! Which changes of an entry belong in the history: a client got an address, kept it, or lost it.
//!
//! The machine only lists them, and only if it is asked to. Its state is the same either way.

use super::{Applied, CommandBatch, Machine};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::pool::Pool;
use leasehold_proto::registration::Registration;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1::ChangeKind;
use leasehold_proto::words::{Epoch, FrontendId, LogIndex};
use std::sync::Arc;

/// A renewal is listed only if it moves the end into another step of this length. So a client that renews without a pause
/// adds six changes an hour.
const RENEWAL_STEP_MS: u64 = 600_000;

/// What a client has.
#[derive(Debug, Clone)]
pub enum Held {
    /// A lease, and its pool unless it is a fixed one.
    Lease(Arc<Lease>, Option<Arc<Pool>>),
    /// An address that it chose itself.
    Registration(Arc<Registration>),
}

/// One change.
#[derive(Debug, Clone)]
pub struct Change {
    /// What happened.
    pub kind: ChangeKind,
    /// The record: after the change, or before it if the change is an end.
    pub held: Held,
    /// The frontend that told it; none for the store's own changes.
    pub frontend: Option<FrontendId>,
}

fn is_same_step(one: ClusterTime, other: ClusterTime) -> bool {
    one.as_millis() / RENEWAL_STEP_MS == other.as_millis() / RENEWAL_STEP_MS
}

impl Machine {
    /// Like [`Machine::apply`], and lists the changes for the history, in their order.
    pub fn apply_with_changes(&mut self, index: LogIndex, batch: &CommandBatch) -> (Applied, Vec<Change>) {
        self.changes = Some(Vec::new());
        let applied = self.apply(index, batch);
        (applied, self.changes.take().unwrap_or_default())
    }

    /// Lists what it means for the client that the record `new` takes the place of `old`.
    pub(super) fn list_lease(&mut self, old: Option<Arc<Lease>>, new: &Lease) {
        if self.changes.is_none() {
            return;
        }
        let old = old.filter(|old| old.state == LeaseState::Active);
        let (kind, lease) = match (old, new.state) {
            (Some(old), LeaseState::Active)
                if old.binding == new.binding && old.state_since == new.state_since =>
            {
                // A record from a backup has no session. The history may know that it has ended since.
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
        self.list(kind, Held::Lease(lease, pool), new.epoch);
    }

    /// Lists a registration, before it is stored.
    pub(super) fn list_registration(&mut self, new: &Arc<Registration>) {
        let kind = match self.registrations.get(&new.address).cloned() {
            Some(old) if old.duid != new.duid => {
                self.list(ChangeKind::Ended, Held::Registration(old), new.epoch);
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
        self.list(kind, Held::Registration(Arc::clone(new)), new.epoch);
    }

    /// Lists the end of a registration. `epoch`: the session that told it, if one did.
    pub(super) fn list_registration_end(&mut self, ended: &Arc<Registration>, epoch: Epoch) {
        let kind = match epoch.is_none() {
            false => ChangeKind::Released,
            true if ended.valid_until <= self.time => ChangeKind::Expired,
            true => ChangeKind::Ended,
        };
        self.list(kind, Held::Registration(Arc::clone(ended)), epoch);
    }

    fn list(&mut self, kind: ChangeKind, held: Held, epoch: Epoch) {
        if let Some(changes) = &mut self.changes {
            let frontend = self.sessions.get(&epoch).map(|session| session.frontend.clone());
            changes.push(Change { kind, held, frontend });
        }
    }
}

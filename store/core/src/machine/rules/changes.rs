//! Collects an entry's changes for the lease history: assignments, renewals and ends.
//!
//! Hook events are derived from the early ends of leases, which are therefore part of the log format.

use crate::machine::outcome::{Change, ChangedRecord};
use crate::machine::tables::{
    Activity, Cluster, LeaseTable, PoolTable, RegistrationTable, SessionTable,
};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::registration::Registration;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, PoolId};
use leasehold_proto::v1::ChangeKind;
use std::sync::Arc;

/// A renewal is recorded only if it moves the expiry into another interval of this length, so a client that renews
/// continuously adds six changes an hour.
pub const RENEWAL_STEP_MS: u64 = 600_000;

fn is_same_step(one: ClusterTime, other: ClusterTime) -> bool {
    one.as_millis() / RENEWAL_STEP_MS == other.as_millis() / RENEWAL_STEP_MS
}

/// Records the change from `old` to `new`, if it affects the client.
pub(crate) fn record_lease_change(
    sessions: &SessionTable,
    pools: &PoolTable,
    leases: &LeaseTable,
    activity: &mut Activity,
    old: Option<Arc<Lease>>,
    new: &Arc<Lease>,
) {
    if activity.changes.is_none() {
        return;
    }

    // The history ends a pool lease together with the fixed lease at its address, so it needs the next renewal.
    // The store also rewrites a lease, for example when it moves to another pool, and that is no renewal.
    let is_fixed = new.pool == PoolId(0);
    let is_rewrite = old.as_ref().is_some_and(|old| {
        old.state == new.state && old.client_last_contact == new.client_last_contact
    });
    let was_overlaid = !is_fixed && !is_rewrite && activity.overlaid.remove(&new.prefix);
    if is_fixed
        && leases
            .get(&new.prefix)
            .is_some_and(|lease| lease.state == LeaseState::Active)
    {
        activity.overlaid.insert(new.prefix);
    }

    let old = old.filter(|old| old.state == LeaseState::Active);
    let (kind, lease) = match (old, new.state) {
        (Some(old), LeaseState::Active)
            if old.binding == new.binding && old.state_since == new.state_since =>
        {
            // A restored record has no session. Always record its first renewal, because the
            // history may show it as ended.
            let is_first = was_overlaid || (old.epoch.is_none() && !new.epoch.is_none());
            if !is_first && is_same_step(old.valid_until, new.valid_until) && old.extra == new.extra
            {
                return;
            }
            (ChangeKind::Renewed, Arc::clone(new))
        }
        (_, LeaseState::Active) => (ChangeKind::Leased, Arc::clone(new)),
        (None, _) => return,
        (Some(old), LeaseState::Released) => (ChangeKind::Released, old),
        (Some(old), LeaseState::Expired) => (ChangeKind::Expired, old),

        // A quarantine that an operator requested has an entry in `quarantines`, and is no Decline.
        (Some(old), LeaseState::Abandoned) if !leases.quarantines.contains_key(&new.prefix) => {
            (ChangeKind::Declined, old)
        }
        (Some(old), _) => (ChangeKind::Ended, old),
    };

    let pool = pools.get(&lease.pool).map(|state| Arc::clone(&state.pool));
    push_change(
        sessions,
        activity,
        kind,
        ChangedRecord::Lease(lease, pool),
        new.epoch,
    );
}

/// Records that a lease passes from its client to another on the same line.
pub(crate) fn record_replacement(
    sessions: &SessionTable,
    pools: &PoolTable,
    activity: &mut Activity,
    old: &Lease,
    epoch: Epoch,
) {
    if old.state == LeaseState::Active {
        let pool = pools.get(&old.pool).map(|state| Arc::clone(&state.pool));
        push_change(
            sessions,
            activity,
            ChangeKind::Ended,
            ChangedRecord::Lease(Arc::new(old.clone()), pool),
            epoch,
        );
    }
}

/// Records a registration. Must be called before it is stored.
pub(super) fn record_registration(
    sessions: &SessionTable,
    registrations: &RegistrationTable,
    activity: &mut Activity,
    new: &Arc<Registration>,
) {
    let kind = match registrations.get(&new.address).cloned() {
        Some(old) if old.duid != new.duid => {
            push_change(
                sessions,
                activity,
                ChangeKind::Ended,
                ChangedRecord::Registration(old),
                new.epoch,
            );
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

    push_change(
        sessions,
        activity,
        kind,
        ChangedRecord::Registration(Arc::clone(new)),
        new.epoch,
    );
}

/// Records the end of a registration. `epoch` is the reporting session, if any.
pub(super) fn record_registration_end(
    cluster: &Cluster,
    sessions: &SessionTable,
    activity: &mut Activity,
    ended: &Arc<Registration>,
    epoch: Epoch,
) {
    let kind = if !epoch.is_none() {
        ChangeKind::Released
    } else if ended.valid_until <= cluster.time {
        ChangeKind::Expired
    } else {
        ChangeKind::Ended
    };

    push_change(
        sessions,
        activity,
        kind,
        ChangedRecord::Registration(Arc::clone(ended)),
        epoch,
    );
}

fn push_change(
    sessions: &SessionTable,
    activity: &mut Activity,
    kind: ChangeKind,
    record: ChangedRecord,
    epoch: Epoch,
) {
    if let Some(changes) = &mut activity.changes {
        let frontend = sessions.get(&epoch).map(|session| session.frontend.clone());
        let made_unix_ms = match kind {
            ChangeKind::Renewed => activity.late_report.contact_unix_ms,
            _ => activity.late_report.change_unix_ms,
        };
        changes.push(Change {
            kind,
            record,
            frontend,
            made_unix_ms,
        });
    }
}

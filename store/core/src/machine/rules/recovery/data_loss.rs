//! R11: detects data loss from the sessions that frontends report, and takes back what was granted before that.

use crate::evidence::{Context, Verdict, weigh};
use crate::machine::outcome::Applied;
use crate::machine::rules::ranges::ownership::{closure_record, emit_range};
use crate::machine::tables::{
    Cluster, PoolTable, RangeState, RangeTable, RangeUse, ReservationTable, SessionTable,
};
use leasehold_model::host::Access;
use leasehold_model::pool::Pool;
use leasehold_model::session::PreviousSession;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{Epoch, FrontendId, LogIndex};

/// Where a frontend's latest session comes from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum SessionOrigin {
    /// This cluster, whose state is consistent with the session.
    Own,
    /// A cluster that this one replaces. The frontend must open a new session.
    Replaced,
    /// A cluster of another site.
    Unrelated,
    /// A state that this node does not have: either data was lost, or this node is a stale leader.
    Unknown { is_rollback: bool },
    /// The session is already recorded as evidence of data loss.
    Lost,
}

/// What this cluster knows that bears on a frontend's session.
pub(crate) fn context_of(
    cluster: &Cluster,
    frontend: &FrontendId,
    reported: &PreviousSession,
) -> Context {
    let pools = cluster.network.as_ref().map_or(&[][..], |n| &n.pools[..]);
    let overlaps = |pool: &Pool| {
        let mut spans = reported.spans.iter();
        spans.any(|(first, last)| {
            *first <= pool.geometry.last_bits() && pool.geometry.first_bits() <= *last
        })
    };

    // A reverted store may have lost the version that has the frontend and its pools.
    let is_network_current = !cluster.data_loss.is_rolled_back();

    let identity = cluster.identity.as_ref();
    Context {
        cluster: identity.map(|_| cluster.id()),
        incarnation: identity.map_or(0, |identity| identity.incarnation.into()),
        is_predecessor: cluster.is_predecessor(reported.cluster),
        is_unlisted: is_network_current && !cluster.is_configured(frontend),
        has_other_pools: is_network_current && !pools.is_empty() && !pools.iter().any(overlaps),
    }
}

/// `sent` is the highest log index that this cluster can have sent to the frontend.
pub(crate) fn origin_of(
    cluster: &Cluster,
    sessions: &SessionTable,
    frontend: &FrontendId,
    reported: &PreviousSession,
    context: Context,
    sent: LogIndex,
) -> SessionOrigin {
    if cluster.data_loss.contains(frontend, reported) {
        return SessionOrigin::Lost;
    }
    if cluster.data_loss.is_dismissed(frontend, reported) {
        return SessionOrigin::Replaced;
    }

    let unknown = |is_rollback: bool| unaccounted_origin(cluster, frontend, is_rollback);
    let incarnation = cluster
        .identity
        .as_ref()
        .map_or(0, |identity| identity.incarnation);
    let known = sessions.get(&reported.epoch);
    let is_ahead =
        reported.epoch > Epoch::new(incarnation, sessions.epoch_counter) || reported.index > sent;

    // A cluster that was bootstrapped by mistake has no session of a frontend that kept running.
    let has_served_here = sessions.current(frontend).is_some();

    // A leader has applied its whole log, so its cluster's ID is not in doubt.
    let context = Context {
        cluster: Some(cluster.id()),
        ..context
    };

    match weigh(reported, &context) {
        // A report in an old entry may name no cluster.
        Verdict::Own if reported.cluster.is_none() => {
            if reported.epoch.incarnation() < incarnation {
                SessionOrigin::Replaced
            } else if is_ahead {
                unknown(has_served_here)
            } else {
                SessionOrigin::Own
            }
        }
        Verdict::Own => {
            // After a rollback, the log grows again and epochs are reused, but the session's record stays behind.
            let differs = known
                .is_some_and(|s| s.frontend != *frontend || s.applied_sequence < reported.answered);
            if is_ahead || differs {
                unknown(true)
            } else {
                SessionOrigin::Own
            }
        }
        // This state may be from before the restore that created the frontend's cluster.
        Verdict::OtherCluster => {
            unknown(has_served_here && reported.epoch.incarnation() > incarnation)
        }
        Verdict::Settled => SessionOrigin::Replaced,
        Verdict::Unrelated => SessionOrigin::Unrelated,
    }
}

/// The origin of a session that this state cannot account for.
fn unaccounted_origin(
    cluster: &Cluster,
    frontend: &FrontendId,
    is_rollback: bool,
) -> SessionOrigin {
    if !is_detected(is_rollback) {
        SessionOrigin::Replaced
    } else if cluster.data_loss.has_room_for(frontend) {
        SessionOrigin::Unknown { is_rollback }
    } else {
        SessionOrigin::Lost
    }
}

/// Always true, except in a sabotage test.
fn is_detected(is_rollback: bool) -> bool {
    let mechanism = if is_rollback {
        Mechanism::RolledBack
    } else {
        Mechanism::OtherCluster
    };
    !is_off(mechanism)
}

/// Closes or reopens the ranges that running sessions own in the pools on hold.
pub(crate) fn set_held_ranges_closed(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    ranges: &mut RangeTable,
    closed: bool,
    out: &mut Applied,
) {
    // After a rollback it is enough to notify the connected sessions, because no other can connect. A restore would
    // take closed ranges in these rows for those of a crashed session.
    let changes_rows = !(closed && cluster.data_loss.is_rolled_back());

    for (&owner, session) in sessions
        .iter()
        .filter(|(_, session)| !session.is_terminated())
    {
        for range in ranges.owned_by(owner, None) {
            let is_held = pools
                .get(&range.pool)
                .is_some_and(|state| cluster.data_loss.holds_pool(&state.pool));
            if !is_held {
                continue;
            }
            let Some(state) = ranges.get(&range).copied() else {
                continue;
            };

            if changes_rows {
                let used = if closed {
                    RangeUse::Closed(owner)
                } else {
                    RangeUse::Granted(owner)
                };
                ranges.set(range, RangeState { used, ..state });
            }

            let record = closure_record(range.into(), state, owner, session, closed);
            emit_range(pools, record, out);
        }
    }
}

/// Makes the reservations in `spans` wait again, unless they are already limited to one client.
pub(crate) fn suspend_reservations(
    cluster: &Cluster,
    reservations: &mut ReservationTable,
    spans: &[(u128, u128)],
    out: &mut Applied,
) {
    for (first, last) in spans {
        let open = reservations
            .intersecting(*first, *last)
            .filter(|record| record.shared.access == Access::Open);
        for mut record in open.cloned().collect::<Vec<_>>() {
            record.stop(cluster);
            reservations.put(record, out);
        }
    }
}

//! Ends a session's autonomy early (R4) on an operator's `declare-down` or `frontend remove`. Clean stops are in
//! `lifecycle`. The leader, not this module, refuses `declare-down` for a live frontend.
//!
//! The session is never extended again and its ranges are closed. Its late updates are accepted until it fully
//! expires, when everything that it may have promised so far has run out.

use super::lifecycle::SessionWriter;
use crate::machine::outcome::{Applied, DeclareRefusal, Outcome};
use crate::machine::rules::deadlines::sessions::{deadline_of, is_fully_expired};
use crate::machine::rules::membership::pools_of;
use crate::machine::rules::ranges::ownership::set_closed;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId};

/// R4: ends all of a frontend's sessions up to `newest` at an operator's request.
///
/// Newer sessions are spared because the frontend has restarted since the leader's check and is serving.
pub(crate) fn declare_down(
    writer: &mut SessionWriter<'_>,
    frontend: &FrontendId,
    newest: Epoch,
    out: &mut Applied,
) -> Outcome {
    let mut all = writer.sessions.of_frontend(frontend);
    all.retain(|epoch| *epoch <= newest);
    if all.is_empty() {
        return Outcome::DeclareRefused(DeclareRefusal::NoSession);
    }

    let remaining: Vec<Epoch> = all
        .into_iter()
        .filter(|e| {
            writer
                .sessions
                .get(e)
                .is_some_and(|s| !s.closed && s.declared_down.is_none())
        })
        .filter(|e| !is_superseded_and_expired(writer, *e))
        .collect();
    if remaining.is_empty() {
        return Outcome::DeclareRefused(DeclareRefusal::NothingLeft);
    }

    let time = writer.cluster.time;
    for epoch in &remaining {
        if let Some(session) = writer.sessions.get_mut(*epoch) {
            session.declared_down = Some(time);
            session.ended = true;
        }
        writer.withdraw_ranges(*epoch, writer.range_step(), out);
        writer.on_deadline_change(*epoch);
    }
    Outcome::Declared(remaining)
}

/// Removes a frontend that the operator does not expect back. Its sessions are declared down and learn of no
/// further leases. Withdrawing the declaration undoes this for the newest session.
pub(crate) fn remove_frontend(
    writer: &mut SessionWriter<'_>,
    frontend: &FrontendId,
    newest: Epoch,
    out: &mut Applied,
) -> Outcome {
    if writer.cluster.is_configured(frontend) {
        return Outcome::DeclareRefused(DeclareRefusal::Configured);
    }

    let mut all = writer.sessions.of_frontend(frontend);
    all.retain(|epoch| *epoch <= newest);
    if all.is_empty() {
        return Outcome::DeclareRefused(DeclareRefusal::NoSession);
    }

    // Some may have stopped cleanly, or be declared down already.
    let _nothing_left = declare_down(writer, frontend, newest, out);
    let known = writer.leases.acked_until_max();
    for epoch in &all {
        if let Some(session) = writer.sessions.get_mut(*epoch) {
            session.knows_until = Some(session.knows_until.unwrap_or(known));
        }
        writer.on_deadline_change(*epoch);
    }
    Outcome::Declared(all)
}

/// Withdraws a declaration that has had no consequences yet, restoring the original deadline.
pub(crate) fn withdraw_down(
    writer: &mut SessionWriter<'_>,
    frontend: &FrontendId,
    out: &mut Applied,
) -> Outcome {
    let mut declared = writer.sessions.of_frontend(frontend);
    declared.retain(|e| {
        writer
            .sessions
            .get(e)
            .is_some_and(|s| s.declared_down.is_some())
    });

    if declared.is_empty() {
        return Outcome::DeclareRefused(DeclareRefusal::NotDeclared);
    }
    if declared.iter().any(|e| is_expired_in_any_pool(writer, *e)) {
        return Outcome::DeclareRefused(DeclareRefusal::TooLate);
    }

    for epoch in &declared {
        if let Some(session) = writer.sessions.get_mut(*epoch) {
            session.declared_down = None;
            // Undoes a removal for the newest session. A superseded session keeps its limit.
            session.knows_until = session.superseded_by.and(session.knows_until);
        }

        let past = writer
            .sessions
            .get(epoch)
            .is_some_and(|s| writer.cluster.time >= deadline_of(writer.sessions, writer.pools, s));
        if let Some(session) = writer.sessions.get_mut(*epoch) {
            session.ended = past;
        }

        reopen_for_owner(writer, *epoch, out);
        writer.on_deadline_change(*epoch);
    }
    Outcome::Declared(declared)
}

/// Whether a session is superseded and fully expired. Declaring it down would only make the declaration
/// impossible to withdraw.
fn is_superseded_and_expired(writer: &SessionWriter<'_>, epoch: Epoch) -> bool {
    writer.sessions.get(&epoch).is_some_and(|s| {
        s.superseded_by.is_some()
            && pools_of(writer.sessions, writer.pools, &s.frontend)
                .all(|p| is_fully_expired(writer.cluster, s, p, ClusterTime::ZERO))
    })
}

/// Whether a session's ranges may already have been reassigned. That is possible once it has fully expired for
/// unrecorded addresses, which is the earliest case.
fn is_expired_in_any_pool(writer: &SessionWriter<'_>, epoch: Epoch) -> bool {
    let Some(session) = writer.sessions.get(&epoch) else {
        return true;
    };
    pools_of(writer.sessions, writer.pools, &session.frontend)
        .any(|p| is_fully_expired(writer.cluster, session, p, ClusterTime::ZERO))
}

/// Returns a session's closed ranges to it, if it is still current and within its deadline.
fn reopen_for_owner(writer: &mut SessionWriter<'_>, epoch: Epoch, out: &mut Applied) {
    let Some(session) = writer
        .sessions
        .get(&epoch)
        .filter(|session| !session.is_terminated())
    else {
        return;
    };

    for block in Vec::from_iter(writer.ranges.blocks_of(epoch, None)) {
        // R11: ranges that were taken back after data loss stay closed.
        let is_held = writer
            .pools
            .get(&block.pool())
            .is_some_and(|state| writer.cluster.data_loss.holds_pool(&state.pool));
        set_closed(
            writer.pools,
            writer.ranges,
            epoch,
            session,
            block,
            is_held,
            out,
        );
    }
}

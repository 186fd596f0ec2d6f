//! R6: opens a session and supersedes its frontend's previous one. A proof that both ran on the same host also ends
//! the previous one's autonomy.

use super::lifecycle::SessionWriter;
use super::predecessor::apply_working_set;
use crate::machine::outcome::{Applied, Audience, Outcome};
use crate::machine::tables::{Cluster, Session};
use leasehold_model::session::{HostProof, StoreEvent, WorkingSet};
use leasehold_proto::types::{Epoch, FrontendId};

/// R6: opens a session, superseding the frontend's previous one. That one gets no further grants or extensions,
/// and its ranges stay closed until it has fully expired.
pub(crate) fn open(
    writer: &mut SessionWriter<'_>,
    frontend: &FrontendId,
    host: Option<HostProof>,
    working_set: Option<&WorkingSet>,
    out: &mut Applied,
) -> Outcome {
    let Some(cluster) = &writer.cluster.identity else {
        return Outcome::NotBootstrapped;
    };

    // R11: skip the epochs of reported sessions that this store has lost, so that a new session is
    // not mistaken for one of them.
    let epoch = loop {
        writer.sessions.epoch_counter += 1;
        let epoch = Epoch::new(cluster.incarnation, writer.sessions.epoch_counter);
        if !writer.cluster.data_loss.mentions(epoch) {
            break epoch;
        }
    };

    let mut session = Session::new(frontend.clone(), host, writer.cluster.time);
    session.working_set_version = first_working_set_version(writer.cluster);
    if let Some(old) = writer.sessions.open(epoch, session) {
        supersede(writer, old, epoch, out);
    }

    if let Some(host) = &host {
        apply_host_proof(writer, frontend, epoch, host);
        if let Some(set) = working_set
            && apply_working_set(writer, frontend, host, set, out)
        {
            mark_terminated(writer, set.author.epoch);
        }
    }

    writer.schedule_session(epoch);
    Outcome::SessionOpened(epoch)
}

/// `None` in formats without working sets, whose sessions therefore never have one accepted (R12).
fn first_working_set_version(cluster: &Cluster) -> Option<u64> {
    cluster.format.has_journals().then_some(0)
}

fn supersede(writer: &mut SessionWriter<'_>, old: Epoch, by: Epoch, out: &mut Applied) {
    let at = writer.cluster.applied;
    if let Some(session) = writer.sessions.get_mut(old) {
        session.superseded_by = Some(by);
        session.superseded_index = at;
        out.emit(Audience::Session(old), StoreEvent::Superseded { by, at });
    }

    writer.withdraw_ranges(old, writer.range_step(), out);
    writer.rescan_for_session(old);
    writer.schedule_session(old);
}

/// R6: marks the frontend's earlier sessions as terminated if they used the lock that `by` now holds.
fn apply_host_proof(
    writer: &mut SessionWriter<'_>,
    frontend: &FrontendId,
    by: Epoch,
    host: &HostProof,
) {
    for epoch in writer.sessions.of_frontend(frontend) {
        let held = writer.sessions.get(&epoch).and_then(|session| session.host);
        if epoch < by && held.is_some_and(|held| host.proves_termination_of(&held)) {
            mark_terminated(writer, epoch);
        }
    }
}

/// Ends the autonomy of a session whose process is proven to have terminated.
fn mark_terminated(writer: &mut SessionWriter<'_>, epoch: Epoch) {
    if writer
        .sessions
        .get(&epoch)
        .is_none_or(|session| session.proven_terminated.is_some())
    {
        return;
    }

    let cluster = writer.cluster;
    if let Some(session) = writer.sessions.get_mut(epoch) {
        session.proven_terminated = Some(cluster.time);
        if cluster.format.limits_known_acks() && session.knows_until.is_none() {
            session.knows_until = Some(writer.leases.acked_until_max());
        }
        if cluster.format.has_journals() {
            session.terminated_index = cluster.applied;
        }
    }
    writer.on_deadline_change(epoch);
}

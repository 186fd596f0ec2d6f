//! R6: opens a session and supersedes its frontend's previous one. A proof that both ran on the same host also ends
//! the previous one's autonomy.

use super::lifecycle::SessionWriter;
use crate::machine::format::FORMAT_BOUNDED_WAITS;
use crate::machine::outcome::{Applied, Audience, Outcome};
use crate::machine::rules::ranges::ownership::{close_ranges_of, release_ranges_of};
use crate::machine::tables::Session;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::{HostProof, StoreEvent};
use leasehold_proto::types::{Epoch, FrontendId};

/// R6: opens a session, superseding the frontend's previous one. That one gets no further grants or extensions,
/// and its ranges stay closed until it has fully expired.
pub(crate) fn open(
    writer: &mut SessionWriter<'_>,
    frontend: &FrontendId,
    host: Option<HostProof>,
    out: &mut Applied,
) -> Outcome {
    let Some(cluster) = &writer.cluster.identity else { return Outcome::NotBootstrapped };
    let epoch = loop {
        writer.sessions.epoch_counter += 1;
        let epoch = Epoch::new(cluster.incarnation, writer.sessions.epoch_counter);
        if !writer.cluster.data_loss.mentions(epoch) {
            break epoch;
        }
    };
    if let Some(old) = writer.sessions.open(epoch, Session::new(frontend.clone(), host, writer.cluster.time))
    {
        supersede(writer, old, epoch, out);
    }
    if let Some(host) = host {
        apply_host_proof(writer, epoch, host);
    }
    writer.schedule_session(epoch);
    Outcome::SessionOpened(epoch)
}

fn supersede(writer: &mut SessionWriter<'_>, old: Epoch, by: Epoch, out: &mut Applied) {
    let at = writer.cluster.applied;
    if let Some(session) = writer.sessions.get_mut(old) {
        session.superseded_by = Some(by);
        session.superseded_index = at;
        out.emit(Audience::Session(old), StoreEvent::Superseded { by, at });
    }
    if is_off(Mechanism::ClosedRanges) {
        release_ranges_of(writer.pools, writer.ranges, old, out);
    }
    close_ranges_of(writer.sessions, writer.pools, writer.ranges, old, out);
    writer.rescan_for_session(old);
    writer.schedule_session(old);
}

/// R6: marks the frontend's earlier sessions as terminated if they used the lock that `by` now holds.
fn apply_host_proof(writer: &mut SessionWriter<'_>, by: Epoch, host: HostProof) {
    let Some(frontend) = writer.sessions.get(&by).map(|s| s.frontend.clone()) else { return };
    let time = writer.cluster.time;
    let terminated: Vec<Epoch> = writer
        .sessions
        .iter()
        .filter(|(epoch, s)| {
            **epoch < by
                && s.frontend == frontend
                && s.proven_terminated.is_none()
                && s.host.is_some_and(|held| proves_termination(&held, &host))
        })
        .map(|(epoch, _)| *epoch)
        .collect();
    let known = (writer.cluster.format >= FORMAT_BOUNDED_WAITS).then(|| writer.leases.acked_until_max());
    for epoch in terminated {
        if let Some(session) = writer.sessions.get_mut(epoch) {
            session.proven_terminated = Some(time);
            session.knows_until = session.knows_until.or(known);
        }
        writer.on_deadline_change(epoch);
    }
}

/// R6: whether `now` proves that the process that sent `held` has terminated, by holding the same lock later. Equal
/// counts come from the same process, whose messages may be delayed.
fn proves_termination(held: &HostProof, now: &HostProof) -> bool {
    held.boot_id == now.boot_id && held.lock_id == now.lock_id && held.generation < now.generation
}

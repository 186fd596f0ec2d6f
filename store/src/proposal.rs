//! Commands on their way to the leader task, and the size estimate that bounds its queue and its entries.

use leasehold_proto::lease::LeaseExtra;
use leasehold_store_core::machine::{Command, Outcome};
use leasehold_store_raft::ProposeError;
use tokio::sync::oneshot;

/// Approximate size of an update, excluding relay data.
const UPDATE_BYTES: usize = 160;

/// An administrator's command and the channel for its outcome.
pub(crate) struct AdminCommand {
    pub(crate) command: Command,
    pub(crate) reply: oneshot::Sender<Result<Outcome, ProposeError>>,
}

/// Estimates a command's number of updates and size in bytes.
pub(crate) fn size(command: &Command) -> (usize, usize) {
    if let Command::PutHosts { hosts, .. } = command {
        return (hosts.len(), hosts.iter().map(prost::Message::encoded_len).sum());
    }
    if let Command::ImportLeases(import) = command {
        return (import.leases.len(), prost::Message::encoded_len(import));
    }
    let Command::Session(batch) = command else { return (1, UPDATE_BYTES) };
    let (old_leases, old_ranges) =
        batch.handover.as_ref().map_or((&[][..], 0), |h| (&h.leases, h.ranges.len()));
    let all = batch.updates.iter().chain(&batch.fixed).chain(old_leases);
    let all = all.map(|update| &update.extra).chain(batch.registrations.iter().map(|update| &update.extra));
    let updates = all.clone().count();
    let extras: usize = all.flatten().map(LeaseExtra::size).sum();
    let items = 1 + updates + batch.requests.len() + batch.returned.len() + old_ranges;
    (1 + updates, extras + items * UPDATE_BYTES)
}

//! Commands on their way to the leader task, and the size estimate that bounds its queue and its entries.

use std::collections::VecDeque;

use leasehold_proto::lease::{LeaseExtra, UpdateKind};
use leasehold_store_core::machine::{Command, Machine, Outcome};
use leasehold_store_raft::ProposeError;
use tokio::sync::oneshot;

/// Maximum number of updates per entry. A single command may exceed it.
const ENTRY_UPDATES: usize = 2048;
/// Approximate size limit of an entry, which is always synced in one write. A single command may exceed it.
const ENTRY_BYTES: usize = 1 << 20;
/// Approximate size of an update, excluding relay data.
const UPDATE_BYTES: usize = 160;

/// An administrator's command and the channel for its outcome.
pub(crate) struct AdminCommand {
    pub(crate) command: Command,
    pub(crate) reply: oneshot::Sender<Result<Outcome, ProposeError>>,
}

/// The size of the entry being built.
#[derive(Default)]
pub(crate) struct EntrySize {
    updates: usize,
    bytes: usize,
}

impl EntrySize {
    /// Removes the first item of a queue if its command fits into the entry. An empty entry accepts any command.
    pub(crate) fn take<T>(
        &mut self,
        queue: &mut VecDeque<T>,
        command: fn(&T) -> &Command,
    ) -> Option<T> {
        let (updates, bytes) = size(command(queue.front()?));
        let updates = self.updates + updates;
        let bytes = self.bytes + bytes;
        if self.bytes > 0 && (updates > ENTRY_UPDATES || bytes > ENTRY_BYTES) {
            return None;
        }
        *self = Self { updates, bytes };
        queue.pop_front()
    }
}

/// Whether commands can wait for others to share an entry with: they are small, and no client waits for their commit.
pub(crate) fn can_wait<'c>(machine: &Machine, commands: impl Iterator<Item = &'c Command>) -> bool {
    let has_commit_wait = |pool| {
        machine
            .pool(pool)
            .is_some_and(|pool| pool.commit_wait_ms > 0)
    };
    let mut updates = 0;
    for command in commands {
        let Command::Session(batch) = command else {
            return false;
        };
        updates += 1 + batch.updates.len() + batch.fixed.len();
        if updates > ENTRY_UPDATES / 2 || batch.handover.is_some() || !batch.requests.is_empty() {
            return false;
        }
        for update in batch.updates.iter().chain(&batch.fixed) {
            if update.kind == UpdateKind::Adopt || has_commit_wait(update.pool) {
                return false;
            }
        }
    }
    true
}

/// Estimates a command's number of updates and size in bytes.
pub(crate) fn size(command: &Command) -> (usize, usize) {
    if let Command::PutHosts { hosts, .. } = command {
        return (
            hosts.len(),
            hosts.iter().map(prost::Message::encoded_len).sum(),
        );
    }
    if let Command::ChangeAnswers(change) = command {
        return (
            change.put.len() + change.remove.len(),
            prost::Message::encoded_len(change),
        );
    }
    if let Command::ReplaceHosts(change) = command {
        return (
            change.put.len() + change.remove.len(),
            command.encoded_len(),
        );
    }
    if let Command::ImportLeases(import) = command {
        return (import.leases.len(), prost::Message::encoded_len(import));
    }
    if let Command::RemoveHosts(names) = command {
        return (names.len(), command.encoded_len());
    }
    let Some(batch) = command.session_batch() else {
        return (1, UPDATE_BYTES + command.encoded_len());
    };
    if let Some(part) = &batch.handover {
        let items = part.leases.len()
            + part.hosts.len()
            + part.reservations.len()
            + part.registrations.len();
        return (1 + batch.updates.len() + items, command.encoded_len());
    }
    let all = batch.updates.iter().chain(&batch.fixed);
    let all = all
        .map(|update| &update.extra)
        .chain(batch.registrations.iter().map(|update| &update.extra));
    let updates = all.clone().count();
    let extras: usize = all.flatten().map(LeaseExtra::size).sum();
    let items = 1 + updates + batch.requests.len() + batch.returned.len();
    (1 + updates, extras + items * UPDATE_BYTES)
}

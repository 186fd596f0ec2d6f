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

/// The estimated size of a command, or of the entry being built.
#[derive(Default)]
pub(crate) struct EntrySize {
    updates: usize,
    pub(crate) bytes: usize,
}

impl EntrySize {
    /// Removes the first item of a queue if its command fits into the entry. An empty entry accepts any command.
    pub(crate) fn take<T>(
        &mut self,
        queue: &mut VecDeque<T>,
        command: fn(&T) -> &Command,
    ) -> Option<T> {
        let added = size(command(queue.front()?));
        let updates = self.updates + added.updates;
        let bytes = self.bytes + added.bytes;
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

/// Estimates what a command adds to an entry.
pub(crate) fn size(command: &Command) -> EntrySize {
    match command {
        Command::PutHosts { hosts, .. } => EntrySize {
            updates: hosts.len(),
            bytes: hosts.iter().map(prost::Message::encoded_len).sum(),
        },
        Command::ChangeAnswers(change) => EntrySize {
            updates: change.put.len() + change.remove.len(),
            bytes: prost::Message::encoded_len(change),
        },
        Command::ReplaceHosts(change) => EntrySize {
            updates: change.put.len() + change.remove.len(),
            bytes: command.encoded_len(),
        },
        Command::ImportLeases(import) => EntrySize {
            updates: import.leases.len(),
            bytes: prost::Message::encoded_len(import),
        },
        Command::RemoveHosts(names) => EntrySize {
            updates: names.len(),
            bytes: command.encoded_len(),
        },
        _ => size_of_other(command),
    }
}

/// Estimates a session's batch, or a command that counts as a single update.
fn size_of_other(command: &Command) -> EntrySize {
    let Some(batch) = command.session_batch() else {
        return EntrySize {
            updates: 1,
            bytes: UPDATE_BYTES + command.encoded_len(),
        };
    };

    if let Some(part) = &batch.handover {
        let items = part.leases.len()
            + part.hosts.len()
            + part.reservations.len()
            + part.registrations.len();
        return EntrySize {
            updates: 1 + batch.updates.len() + items,
            bytes: command.encoded_len(),
        };
    }

    let leases = batch.updates.iter().chain(&batch.fixed);
    let extras = leases
        .map(|update| &update.extra)
        .chain(batch.registrations.iter().map(|update| &update.extra));
    let updates = extras.clone().count();
    let extra_bytes: usize = extras.flatten().map(LeaseExtra::size).sum();
    let items = 1 + updates + batch.requests.len() + batch.returned.len();
    EntrySize {
        updates: 1 + updates,
        bytes: extra_bytes + items * UPDATE_BYTES,
    }
}

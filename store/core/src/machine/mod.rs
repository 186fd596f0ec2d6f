//! The store's state machine: what the cluster agrees on about sessions, ranges, leases and configuration. Pure.
//!
//! One input, [`Machine::apply`]: a batch of commands at a log index, stamped with cluster time by the leader. Outputs:
//! an outcome for each command, events for sessions, and the rows that changed. It knows no clock, entropy, sockets,
//! disks or Raft, iterates no hash map, and gives the same outputs for the same inputs on every node.
//!
//! Which function keeps which of the rules R1 to R10: ARCHITECTURE.md#where-the-rules-are-enforced.
//!
//! The work of one apply is bounded: it does at most [`STEP_MAX`] of the changes that are due. The next command does
//! more.

mod address_spans;
mod audit;
mod changes;
mod command;
mod due;
mod founding;
mod handover;
mod held;
mod hosts;
pub mod invariants;
mod journal;
mod leases;
mod names;
mod network;
mod outcome;
mod pool_view;
mod ranges;
mod reconfigure;
mod records;
mod registrations;
mod row_key;
mod rows;
mod sessions;
mod state;
#[cfg(test)]
mod tests;
mod view;

pub use changes::{Change, Held};
pub use command::{
    Command, CommandBatch, CommandError, FORMAT_FIRST, FORMAT_VERSION, FormatError, Found, OldRows, Restored,
};
pub use held::HeldChange;
pub use hosts::{HOSTS_AT_ONCE, HOSTS_MAX, Obstacle};
pub use journal::EVENTS_MAX;
pub use leases::{Conflict, ConflictKind, Promiser, QuarantineAct, QuarantineOrder};
pub use names::{NAMES_AT_ONCE, NameCounts, NameJob};
pub use outcome::{Applied, Audience, DeclareRefusal, Event, NetworkRefusal, Outcome};
pub use pool_view::{ClosedUntil, PoolFill, PoolShare, PoolView};
pub use reconfigure::ReconfigureRefusal;
pub use row_key::lease_of_row;
pub use state::{Counters, Machine};
pub use view::{RangeStatus, RangeView, SessionView};

use command::FORMAT_LEASES_FOLLOW;
use leasehold_proto::words::LogIndex;

/// The most due leases that one apply handles, and the most leases that it frees in each relationship. The rest waits
/// for the next command, which the leader sends at once while work is due.
pub const STEP_MAX: usize = 2048;

impl Machine {
    /// Applies one committed batch of commands.
    ///
    /// Cluster time becomes the maximum of what it was and the stamp: it never goes back (FO-906).
    ///
    /// # Panics
    /// When log indexes go backwards: the caller broke the log's order.
    pub fn apply(&mut self, index: LogIndex, batch: &CommandBatch) -> Applied {
        assert!(index > self.applied, "log index {index} applied after {}", self.applied);
        let heard_before = self.all_heard_until();
        self.applied = index;
        self.time = self.time.max(batch.stamp);
        if self.format != batch.format {
            self.format = batch.format;
            // Leases go over to other pools only since a certain format, so the heirs are prepared when it begins.
            if self.format >= FORMAT_LEASES_FOLLOW {
                self.find_unread_spans();
            }
            self.find_unsettled();
            self.keep_unknown_version();
            self.prepare_heirs();
            // The format also decides which sessions hold an ended lease back.
            self.look_again_everywhere();
            self.schedule_sessions();
        }
        let mut out = Applied::default();
        for command in &batch.commands {
            let outcome = match command {
                Command::Found(found) => self.found(found),
                Command::OpenSession { frontend, host } => self.open(frontend, *host, &mut out),
                Command::Session(batch) => self.take_batch(batch, &mut out),
                Command::ApplyNetwork { expected_version, network, about } => {
                    self.apply_network(*expected_version, network, about, &mut out)
                }
                Command::RestoreRows { first, rows } => self.take_old_rows(*first, &rows.0),
                Command::DeclareDown { frontend, newest } => self.declare_down(frontend, *newest, &mut out),
                Command::WithdrawDown { frontend } => self.withdraw_down(frontend, &mut out),
                Command::RemoveFrontend { frontend, newest } => {
                    self.remove_frontend(frontend, *newest, &mut out)
                }
                Command::FreeLease(prefix) => self.free_by_order(*prefix, &mut out),
                Command::PutHosts { hosts, replace } => self.put_hosts(hosts, *replace, &mut out),
                Command::RemoveHosts(names) => self.remove_hosts(names, &mut out),
                Command::ImportLeases(import) => self.import_leases(import, &mut out),
                Command::NameResults(results) => self.take_name_results(results),
                Command::RepeatNames(order) => self.repeat_names(order),
                Command::NoteEvents(events) => self.note_events(events),
                Command::NoteCalls(records) => self.note_calls(records),
                Command::Quarantine(order) => self.quarantine(order, &mut out),
                Command::Respread => self.respread(&mut out),
                Command::Drain { frontend, on } => self.drain(frontend, *on, &mut out),
                Command::KeepSecret(secret) => self.keep_secret(secret, &mut out),
                Command::Reconfigure { whom, message } => self.order_reconfigure(whom, *message, &mut out),
            };
            out.outcomes.push(outcome);
        }
        self.lower_allowances();
        self.sort_out_held_back();
        self.run_due(&mut out);
        self.sort_out_held_back();
        self.free_watermarked(&mut out);
        self.settle(&mut out);
        self.settle_reservations(!out.events.is_empty() || !batch.commands.is_empty(), &mut out);
        let leases = self.leases.take_changed();
        self.list_held_changes(&leases, heard_before, &mut out);
        self.take_changed_rows(&leases, &mut out);
        out
    }
}

//! The replicated state machine for sessions, ranges, leases and configuration.
//!
//! [`Machine::apply`] takes a batch of commands, timestamped by the leader, and returns their outcomes, events for
//! sessions, and changed rows. It is deterministic: no clock, entropy, I/O or hash map iteration. Each call performs
//! at most [`STEP_MAX`] of the due changes and leaves the rest for the next.
//!
//! ARCHITECTURE.md#where-the-rules-are-enforced maps rules R1 to R10 to functions.

mod address_spans;
mod audit;
mod bootstrap;
mod changes;
mod command;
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
mod timers;
mod view;

pub use changes::{Change, ChangedRecord};
pub use command::{
    Bootstrap, Command, CommandBatch, CommandError, FORMAT_FIRST, FORMAT_VERSION, FormatError, OldRows,
    RestoreOptions,
};
pub use held::HeldChange;
pub use hosts::{HOSTS_MAX, HOSTS_PER_COMMAND, Obstacle};
pub use journal::EVENTS_MAX;
pub use leases::{Conflict, ConflictKind, Promiser, QuarantineAction, QuarantineRequest};
pub use names::{NAMES_PER_BATCH, NameCounts, NameJob};
pub use outcome::{Applied, Audience, DeclareRefusal, Event, NetworkRefusal, Outcome};
pub use pool_view::{ClosedUntil, PoolFill, PoolShare, PoolView};
pub use reconfigure::ReconfigureRefusal;
pub use row_key::lease_of_row;
pub use state::{Counters, Machine};
pub use view::{RangeStatus, RangeView, SessionView};

use command::FORMAT_LEASES_FOLLOW;
use leasehold_proto::types::LogIndex;

/// Maximum due leases handled per apply, and maximum leases freed per relationship. While work remains, the leader
/// proposes another entry immediately.
pub const STEP_MAX: usize = 2048;

impl Machine {
    /// Applies one committed batch of commands.
    ///
    /// Cluster time advances to the batch's timestamp but never moves backwards (FO-906).
    ///
    /// # Panics
    /// If `index` is not above the last applied index.
    pub fn apply(&mut self, index: LogIndex, batch: &CommandBatch) -> Applied {
        assert!(index > self.applied, "log index {index} applied after {}", self.applied);
        let reported_before = self.all_reported_until();
        self.applied = index;
        self.time = self.time.max(batch.stamp);
        if self.format != batch.format {
            self.format = batch.format;
            // Lease migration between pools depends on the format, so successor pools are prepared when it changes.
            if self.format >= FORMAT_LEASES_FOLLOW {
                self.init_unacked_limits();
            }
            self.find_unsettled();
            self.save_initial_version();
            self.prepare_successors();
            // The format also determines which sessions block the freeing of an ended lease.
            self.rescan_all();
            self.schedule_sessions();
        }
        let mut out = Applied::default();
        for command in &batch.commands {
            let outcome = match command {
                Command::Bootstrap(params) => self.bootstrap(params),
                Command::OpenSession { frontend, host } => self.open(frontend, *host, &mut out),
                Command::Session(batch) => self.apply_batch(batch, &mut out),
                Command::ApplyNetwork { expected_version, network, about } => {
                    self.apply_network(*expected_version, network, about, &mut out)
                }
                Command::RestoreRows { first, rows } => self.restore_rows(*first, &rows.0),
                Command::DeclareDown { frontend, newest } => self.declare_down(frontend, *newest, &mut out),
                Command::WithdrawDown { frontend } => self.withdraw_down(frontend, &mut out),
                Command::RemoveFrontend { frontend, newest } => {
                    self.remove_frontend(frontend, *newest, &mut out)
                }
                Command::FreeLease(prefix) => self.force_free(*prefix, &mut out),
                Command::PutHosts { hosts, replace } => self.put_hosts(hosts, *replace, &mut out),
                Command::RemoveHosts(names) => self.remove_hosts(names, &mut out),
                Command::ImportLeases(import) => self.import_leases(import, &mut out),
                Command::NameResults(results) => self.apply_name_results(results),
                Command::RetryNames(request) => self.retry_names(request),
                Command::RecordEvents(events) => self.record_events(events),
                Command::RecordCalls(records) => self.record_calls(records),
                Command::Quarantine(request) => self.quarantine(request, &mut out),
                Command::Rebalance => self.rebalance(&mut out),
                Command::Drain { frontend, on } => self.drain(frontend, *on, &mut out),
                Command::InitSecret(secret) => self.init_secret(secret, &mut out),
                Command::Reconfigure { target, message } => {
                    self.request_reconfigure(target, *message, &mut out)
                }
            };
            out.outcomes.push(outcome);
        }
        self.lower_margins();
        self.defer_blocked_leases();
        self.run_due(&mut out);
        self.defer_blocked_leases();
        self.free_acknowledged(&mut out);
        self.settle(&mut out);
        self.settle_reservations(!out.events.is_empty() || !batch.commands.is_empty(), &mut out);
        let leases = self.leases.take_changed();
        self.collect_held_changes(&leases, reported_before, &mut out);
        self.take_changed_rows(&leases, &mut out);
        out
    }
}

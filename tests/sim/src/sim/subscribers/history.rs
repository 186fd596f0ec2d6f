//! Compares the lease history with the lines on which routers really accepted their leases.

use std::time::Duration;

use leasehold_proto::v1;
use leasehold_store_core::machine::Change;
use leasehold_store_formats::assignments::Assignments;
use leasehold_store_formats::history_record::{self, Clocks};
use leasehold_store_formats::wall_clock::WallClock;

use super::checker::Accepted;
use crate::sim::world::World;

/// Without faults, a lease is committed well within this time.
const COMMITTED_WITHIN: Duration = Duration::from_secs(2);

/// The history keeps one renewal of a lease in this time.
const RENEWAL_STEP_MS: u64 = 600_000;

impl World {
    /// Records an entry's changes. Cluster time stands in for the wall clock.
    pub(in crate::sim) fn record_history(&mut self, changes: &[Change]) {
        let machine = &self.store.reference;
        let clocks = Clocks {
            time: machine.time(),
            unix_ms: machine.time().as_millis(),
        };
        for change in changes {
            let network = machine.network().map(AsRef::as_ref);
            self.subscribers.history.push(history_record::change(
                change,
                network,
                clocks,
                &WallClock::default(),
            ));
        }
    }

    /// While a line has a lease, the history must name no other line. Without faults, it must name that one.
    pub(in crate::sim) fn wrong_history(&mut self) -> Option<String> {
        // Times of different clusters cannot be compared.
        if self.store.history > 0 {
            return None;
        }

        let end = self.store.reference.time();
        let mut assignments = Assignments::new(v1::TimeSpan {
            from_unix_ms: 0,
            until_unix_ms: u64::MAX,
        });
        for change in std::mem::take(&mut self.subscribers.history) {
            assignments.push(change);
        }
        let (holdings, _) = assignments.finish(end.as_millis());

        for &Accepted {
            prefix,
            router,
            line,
            at,
            idle,
        } in &self.subscribers.observed.accepted
        {
            let wire_prefix = Some(prefix.into());
            let mut is_named = false;
            for holding in &holdings {
                let holder = holding.holder.as_ref().expect("a holding has a holder");
                if holder.prefix != wire_prefix {
                    continue;
                }

                let named = holder.path.as_ref().and_then(|path| self.line_of(path));
                // A router may take its prefix along, and a fault may delay or lose the report of its new line.
                let is_before_move = !self.plan.access.is_calm
                    && holder
                        .path
                        .as_ref()
                        .is_some_and(|path| self.is_sender(router, path));
                if named == Some(line) {
                    // Without a recorded end, the expiry is that of the last renewal that the history has kept.
                    let unrecorded = if holding.end == "expired" {
                        RENEWAL_STEP_MS
                    } else {
                        0
                    };
                    is_named |= at.as_millis() <= holding.until_unix_ms + unrecorded;
                } else if named.is_some()
                    && !is_before_move
                    && holding.from_unix_ms < at.as_millis()
                    && (at + idle + COMMITTED_WITHIN).as_millis() < holding.until_unix_ms
                {
                    return Some(format!(
                        "the history names {named:?} for {prefix} at {at:?}, when {line:?} had it"
                    ));
                }
            }

            if !is_named && self.plan.access.is_calm && at + COMMITTED_WITHIN < end {
                return Some(format!(
                    "the history does not name {line:?} for {prefix} at {at:?}"
                ));
            }
            self.counts.history_checks += 1;
        }
        None
    }
}

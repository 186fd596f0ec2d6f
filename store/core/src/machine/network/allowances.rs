//! The allowances (`flight`, `send`, rho) by which the store judges sessions and leases (R2, R4).
//!
//! A larger value counts at once. A smaller one counts when no Reply is in force that was sent under the larger one
//! (docs/design/safety.md#lowering-timing-settings).

use crate::machine::Machine;
use crate::machine::command::FORMAT_WAITS_END;
use leasehold_proto::lifetimes::{Timing, dead_at, expires_at};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_proto::words::LogIndex;

#[derive(Debug, Default)]
pub(in crate::machine) struct Allowances {
    /// `None` before the first configuration.
    largest: Option<Timing>,
    lowering: Option<Lowering>,
}

/// The wait until the configured allowances replace larger ones.
#[derive(Debug, Clone, Copy)]
struct Lowering {
    /// The log index of the change. `None` once every session has acknowledged it.
    unread: Option<LogIndex>,
    until: ClusterTime,
}

impl Allowances {
    /// Takes the allowances of a new configuration. Larger values count at once, and the wait for smaller ones
    /// restarts.
    pub(super) fn change(&mut self, new: Timing) {
        *self = Self { largest: Some(self.largest.map_or(new, |old| old.at_least(new))), lowering: None };
    }

    /// The cluster is founded anew, with another log and without its sessions. So the wait begins again.
    pub(in crate::machine) fn detach(&mut self) {
        self.lowering = None;
    }

    pub(in crate::machine) fn to_row(&self) -> (Option<v1::Timing>, Option<v1::TimingLowering>) {
        let largest = |Timing { rho_ppm, flight_ms, send_ms }| v1::Timing { rho_ppm, flight_ms, send_ms };
        let lowering = |Lowering { unread, until }| v1::TimingLowering {
            unread_index: unread.map(|index| index.0),
            until_ms: until.as_millis(),
        };
        (self.largest.map(largest), self.lowering.map(lowering))
    }

    pub(in crate::machine) fn from_row(row: &v1::ClusterRow) -> Self {
        let largest = |v1::Timing { rho_ppm, flight_ms, send_ms }| Timing { rho_ppm, flight_ms, send_ms };
        let lowering = |v1::TimingLowering { unread_index, until_ms }| Lowering {
            unread: unread_index.map(LogIndex),
            until: ClusterTime::from_millis(until_ms),
        };
        Self { largest: row.timing_max.map(largest), lowering: row.timing_lowering.map(lowering) }
    }
}

impl Machine {
    /// The allowances that count now.
    pub(in crate::machine) fn timing(&self) -> Timing {
        self.allowances.largest.unwrap_or_default()
    }

    /// Switches to smaller allowances once their wait is over. Needs no reminder, because switching late is safe.
    pub(in crate::machine) fn lower_allowances(&mut self) {
        let Some(configured) = self.network.as_ref().map(|network| network.timing) else { return };
        if configured == self.timing() || self.format < FORMAT_WAITS_END || self.restoring {
            return;
        }
        let mut lowering = self.allowances.lowering.unwrap_or_else(|| Lowering {
            unread: Some(self.applied),
            until: self.untold_promises_over().max(self.told_promises_over()),
        });
        if lowering.unread.is_some_and(|index| self.sessions.all_have_read(index)) {
            lowering = Lowering { unread: None, until: lowering.until.min(self.told_promises_over()) };
        }
        if self.time < lowering.until.max(self.old_promises_until) {
            self.allowances.lowering = Some(lowering);
        } else {
            self.allowances = Allowances { largest: Some(configured), lowering: None };
            self.remind_anew();
        }
    }

    /// When all sessions are dead for certain if they read nothing from now on. A session that reads nothing learns of
    /// no extension and no acknowledgement either.
    fn untold_promises_over(&self) -> ClusterTime {
        let extended_at = self.sessions.values().map(|s| s.extended_at).min().unwrap_or(self.time);
        let acked_until = self.leases.acked_until_max();
        let dead = self.pools.values().map(|pool| {
            let spans = pool.spans_unread();
            dead_at(extended_at, self.time + spans.autonomy, acked_until, spans.mclt, &self.timing())
        });
        dead.max().unwrap_or(self.time).max(self.all_fixed_over_from_now())
    }

    /// When the last lease on record expires. Infinite leases are left out: they need no guard.
    fn told_promises_over(&self) -> ClusterTime {
        let fixed = self.reservations_above(None).filter_map(|reservation| reservation.lease.as_ref());
        let ends = self
            .leases
            .values()
            .chain(fixed)
            .map(|lease| expires_at(lease.valid_until, lease.valid, &self.timing()));
        ends.filter(|end| *end < ClusterTime::NEVER).max().unwrap_or(self.time)
    }
}

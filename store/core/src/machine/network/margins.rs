//! The effective safety margin settings: `flight`, `send` and `rho_ppm` (R2, R4).
//!
//! An increase applies immediately. A decrease applies once every Reply sent under the larger value has run out
//! (docs/design/safety.md#lowering-timing-settings).

use crate::machine::Machine;
use crate::machine::command::FORMAT_WAITS_END;
use leasehold_proto::lifetimes::{Timing, expires_at, full_expiry};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::LogIndex;
use leasehold_proto::v1;

#[derive(Debug, Default)]
pub(in crate::machine) struct Margins {
    /// `None` before the first configuration.
    largest: Option<Timing>,
    decrease: Option<PendingDecrease>,
}

/// A decrease that has not taken effect yet.
#[derive(Debug, Clone, Copy)]
struct PendingDecrease {
    /// The log index of the change. `None` once every session has acknowledged it.
    unacked: Option<LogIndex>,
    until: ClusterTime,
}

impl Margins {
    /// Applies new settings. Increases take effect immediately, and the wait for decreases restarts.
    pub(super) fn update(&mut self, new: Timing) {
        *self = Self { largest: Some(self.largest.map_or(new, |old| old.at_least(new))), decrease: None };
    }

    /// Restarts the wait after a restore, which discards the log and the sessions.
    pub(in crate::machine) fn detach(&mut self) {
        self.decrease = None;
    }

    pub(in crate::machine) fn to_row(&self) -> (Option<v1::Timing>, Option<v1::TimingLowering>) {
        let largest = |Timing { drift_ppm, packet_delay_ms, send_ms }| v1::Timing {
            rho_ppm: drift_ppm,
            flight_ms: packet_delay_ms,
            send_ms,
        };
        let decrease = |PendingDecrease { unacked, until }| v1::TimingLowering {
            unread_index: unacked.map(|index| index.0),
            until_ms: until.as_millis(),
        };
        (self.largest.map(largest), self.decrease.map(decrease))
    }

    pub(in crate::machine) fn from_row(row: &v1::ClusterRow) -> Self {
        let largest = |v1::Timing { rho_ppm: drift_ppm, flight_ms: packet_delay_ms, send_ms }| Timing {
            drift_ppm,
            packet_delay_ms,
            send_ms,
        };
        let decrease = |v1::TimingLowering { unread_index, until_ms }| PendingDecrease {
            unacked: unread_index.map(LogIndex),
            until: ClusterTime::from_millis(until_ms),
        };
        Self { largest: row.timing_max.map(largest), decrease: row.timing_lowering.map(decrease) }
    }
}

impl Machine {
    /// The effective timing settings.
    pub(in crate::machine) fn timing(&self) -> Timing {
        self.margins.largest.unwrap_or_default()
    }

    /// Applies a pending decrease once its wait is over. Needs no timer, because applying it late is safe.
    pub(in crate::machine) fn lower_margins(&mut self) {
        let Some(configured) = self.network.as_ref().map(|network| network.timing) else { return };
        if configured == self.timing() || self.format < FORMAT_WAITS_END || self.restoring {
            return;
        }
        let mut decrease = self.margins.decrease.unwrap_or_else(|| PendingDecrease {
            unacked: Some(self.applied),
            until: self.unreported_promises_expiry().max(self.reported_promises_expiry()),
        });
        if decrease.unacked.is_some_and(|index| self.sessions.all_acked(index)) {
            decrease =
                PendingDecrease { unacked: None, until: decrease.until.min(self.reported_promises_expiry()) };
        }
        if self.time < decrease.until.max(self.old_promises_until) {
            self.margins.decrease = Some(decrease);
        } else {
            self.margins = Margins { largest: Some(configured), decrease: None };
            self.rebuild_timers();
        }
    }

    /// When all sessions fully expire if they receive nothing further, and hence no extensions or acknowledgements.
    fn unreported_promises_expiry(&self) -> ClusterTime {
        let extended_at = self.sessions.values().map(|s| s.extended_at).min().unwrap_or(self.time);
        let acked_until = self.leases.acked_until_max();
        let expiries = self.pools.values().map(|pool| {
            let limits = pool.worst_case_limits();
            full_expiry(extended_at, self.time + limits.autonomy, acked_until, limits.mclt, &self.timing())
        });
        expiries.max().unwrap_or(self.time).max(self.max_fixed_expiry_from_now())
    }

    /// When the last recorded lease expires. Infinite leases need no margin and are ignored.
    fn reported_promises_expiry(&self) -> ClusterTime {
        let fixed = self.reservations_above(None).filter_map(|reservation| reservation.lease.as_ref());
        let ends = self
            .leases
            .values()
            .chain(fixed)
            .map(|lease| expires_at(lease.valid_until, lease.valid, &self.timing()));
        ends.filter(|end| *end < ClusterTime::NEVER).max().unwrap_or(self.time)
    }
}

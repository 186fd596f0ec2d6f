//! The effective safety margin settings, and any decrease that has not taken effect yet.

use leasehold_proto::lifetimes::Timing;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::LogIndex;
use leasehold_proto::v1;

#[derive(Debug, Default)]
pub(crate) struct Margins {
    /// `None` before the first configuration.
    pub(crate) largest: Option<Timing>,
    pub(crate) decrease: Option<PendingDecrease>,
}

/// A decrease that has not taken effect yet.
#[derive(Debug, Clone, Copy)]
pub(crate) struct PendingDecrease {
    /// The log index of the change. `None` once every session has acknowledged it.
    pub(crate) unacked: Option<LogIndex>,
    pub(crate) until: ClusterTime,
}

impl Margins {
    /// Applies new settings. Increases take effect immediately, and the wait for decreases restarts.
    pub(crate) fn update(&mut self, new: Timing) {
        *self = Self {
            largest: Some(self.largest.map_or(new, |old| old.at_least(new))),
            decrease: None,
        };
    }

    /// Restarts the wait after a restore, which discards the log and the sessions.
    pub(crate) fn detach(&mut self) {
        self.decrease = None;
    }

    pub(crate) fn to_row(&self) -> (Option<v1::Timing>, Option<v1::TimingLowering>) {
        let largest = self.largest.map(|timing| v1::Timing {
            rho_ppm: timing.drift_ppm,
            flight_ms: timing.packet_delay_ms,
            send_ms: timing.send_ms,
        });
        let decrease = self.decrease.map(|decrease| v1::TimingLowering {
            unread_index: decrease.unacked.map(|index| index.0),
            until_ms: decrease.until.as_millis(),
        });
        (largest, decrease)
    }

    pub(crate) fn from_row(row: &v1::ClusterRow) -> Self {
        let largest = row.timing_max.map(|raw| Timing {
            drift_ppm: raw.rho_ppm,
            packet_delay_ms: raw.flight_ms,
            send_ms: raw.send_ms,
        });
        let decrease = row.timing_lowering.map(|raw| PendingDecrease {
            unacked: raw.unread_index.map(LogIndex),
            until: ClusterTime::from_millis(raw.until_ms),
        });
        Self { largest, decrease }
    }
}

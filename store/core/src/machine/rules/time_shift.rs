//! Converts times in a handover to this cluster's time.

use leasehold_proto::time::ClusterTime;

/// Converts the lost cluster's times, given one moment on both clocks.
#[derive(Clone, Copy)]
pub(crate) struct TimeShift {
    pub(crate) from: ClusterTime,
    pub(crate) to: ClusterTime,
}

impl TimeShift {
    pub(crate) fn apply(self, time: ClusterTime) -> ClusterTime {
        if time == ClusterTime::ZERO || time == ClusterTime::NEVER {
            return time;
        }
        ClusterTime::from_millis(
            time.as_millis()
                .saturating_add(self.to.as_millis())
                .saturating_sub(self.from.as_millis()),
        )
    }
}

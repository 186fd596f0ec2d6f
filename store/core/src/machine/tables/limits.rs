//! The MCLT and autonomy limits that sessions may still be using (R4).
//!
//! A disconnected session uses the last configuration it saw, so after a change the larger values apply to every
//! session that has not acknowledged it. The current values apply to the others, which have reported all their
//! earlier promises.

use leasehold_model::pool::Pool;
use leasehold_proto::types::LogIndex;
use leasehold_proto::v1;
use std::time::Duration;

/// A pool's limits on what a disconnected session can promise.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct PromiseLimits {
    pub(crate) mclt: Duration,
    pub(crate) autonomy: Duration,
}

impl PromiseLimits {
    pub(crate) fn of(pool: &Pool) -> Self {
        Self {
            mclt: pool.mclt.as_duration(),
            autonomy: pool.autonomy,
        }
    }

    /// The row encoding: MCLT in seconds, autonomy in milliseconds.
    pub(crate) fn to_wire(self) -> (u32, u64) {
        let mclt = u32::try_from(self.mclt.as_secs()).unwrap_or(u32::MAX);
        (
            mclt,
            u64::try_from(self.autonomy.as_millis()).unwrap_or(u64::MAX),
        )
    }

    pub(crate) fn from_wire(mclt_secs: u32, autonomy_ms: u64) -> Self {
        let is_unlimited = autonomy_ms == u64::MAX;
        let autonomy = if is_unlimited {
            Duration::MAX
        } else {
            Duration::from_millis(autonomy_ms)
        };
        Self {
            mclt: Duration::from_secs(u64::from(mclt_secs)),
            autonomy,
        }
    }

    pub(crate) fn largest(self, other: Self) -> Self {
        Self {
            mclt: self.mclt.max(other.mclt),
            autonomy: self.autonomy.max(other.autonomy),
        }
    }
}

/// The limits for sessions that have not acknowledged the last change.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct UnackedLimits {
    pub(crate) largest: PromiseLimits,
    /// The log index of the last change.
    pub(crate) since: LogIndex,
}

impl UnackedLimits {
    /// All sessions know the present configuration. `largest` is kept, because sessions of a lost cluster may still use
    /// it.
    pub(crate) fn all_acked(largest: PromiseLimits) -> Self {
        Self {
            largest,
            since: LogIndex(0),
        }
    }

    pub(crate) fn to_row(self) -> v1::UnreadSpans {
        let (mclt_secs, autonomy_ms) = self.largest.to_wire();
        v1::UnreadSpans {
            mclt_secs,
            autonomy_ms,
            since_index: self.since.0,
        }
    }

    pub(crate) fn from_row(row: v1::UnreadSpans) -> Self {
        Self {
            largest: PromiseLimits::from_wire(row.mclt_secs, row.autonomy_ms),
            since: LogIndex(row.since_index),
        }
    }
}

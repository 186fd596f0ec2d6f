//! Coverage markers: events that a run must reach for the absence of violations to be meaningful.
//!
//! They are recorded outside the model state, to keep the state space small.

#![expect(clippy::disallowed_types, reason = "the checker's threads share one set, which only grows")]

use std::sync::atomic::{AtomicU32, Ordering};

/// An event that a run is expected to contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Milestone {
    /// R2: a lease became free because every session had acknowledged its end.
    FreedByWatermark,
    /// R2 and R4: a lease became free without a session's acknowledgement, because that session had fully expired.
    FreedByFullExpiry,
    /// An address was reassigned to the other client.
    Reused,
    /// R5: a session extended a lease in a range that is not its own.
    PartnerExtended,
    /// R2: an extension made a released or expired record active again.
    Revived,
    /// R2: a Release was refused because another session had extended the lease.
    StaleReleaseRefused,
    /// R4: a range was granted to another session after its owner had fully expired.
    GrantedAfterFullExpiry,
    /// R4: a late update from a fully expired session had no effect.
    Fenced,
    /// R4: a lease was extended past the deadline, up to `acked_until`.
    PromisedPastDeadline,
    /// R6: a session's autonomy was ended by a same-host proof.
    Proved,
    /// R7: a lease was adopted.
    Adopted,
    /// A frontend stopped cleanly.
    Closed,
    /// A duplicate batch had no effect.
    Repeated,
}

impl Milestone {
    pub const ALL: [Self; 13] = [
        Self::FreedByWatermark,
        Self::FreedByFullExpiry,
        Self::Reused,
        Self::PartnerExtended,
        Self::Revived,
        Self::StaleReleaseRefused,
        Self::GrantedAfterFullExpiry,
        Self::Fenced,
        Self::PromisedPastDeadline,
        Self::Proved,
        Self::Adopted,
        Self::Closed,
        Self::Repeated,
    ];
}

/// The events that have occurred so far.
#[derive(Debug, Default)]
pub struct Milestones(AtomicU32);

impl Milestones {
    pub(super) fn record(&self, milestone: Milestone) {
        let bit = 1 << milestone as u32;
        // The bit is usually set already. Loading first avoids contention on the cache line.
        if self.0.load(Ordering::Relaxed) & bit == 0 {
            self.0.fetch_or(bit, Ordering::Relaxed);
        }
    }

    /// Whether this event has occurred.
    #[must_use]
    pub fn has(&self, milestone: Milestone) -> bool {
        self.0.load(Ordering::Relaxed) & (1 << milestone as u32) != 0
    }
}

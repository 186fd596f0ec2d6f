//! Events that must occur somewhere in a run. If they do not, a run without violations proves nothing.
//!
//! They are recorded outside of the explored states. If they were part of a state, there would be many more states.

use std::sync::atomic::{AtomicU32, Ordering};

/// An event that a run is expected to contain.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Milestone {
    /// R2: a lease became free because every session had acknowledged its end.
    FreedByWatermark,
    /// R2 and R4: a lease became free although a session had not acknowledged its end, because that session was dead
    /// for certain.
    FreedByDeath,
    /// An address of one client was given to the other.
    Reused,
    /// R5: a session extended a lease in a range that is not its own.
    PartnerExtended,
    /// R2: an extension made a released or expired record active again.
    Revived,
    /// R2: a Release was refused because another session had extended the lease.
    StaleReleaseRefused,
    /// R4: a range was granted to another session after its owner was dead for certain.
    GrantedAfterDeath,
    /// R4: a late update of a session dead for certain changed nothing.
    Fenced,
    /// R4: a lease was extended past the deadline, up to `acked_until`.
    PromisedPastDeadline,
    /// R6: a session's autonomy was ended by a same-host proof.
    Proved,
    /// R7: a lease was adopted.
    Adopted,
    /// A frontend stopped cleanly.
    Closed,
    /// A batch arrived again and changed nothing.
    Repeated,
}

impl Milestone {
    /// All of them.
    pub const ALL: [Self; 13] = [
        Self::FreedByWatermark,
        Self::FreedByDeath,
        Self::Reused,
        Self::PartnerExtended,
        Self::Revived,
        Self::StaleReleaseRefused,
        Self::GrantedAfterDeath,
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
    pub(super) fn note(&self, milestone: Milestone) {
        let bit = 1 << milestone as u32;
        // Most calls are not the first for their event. Reading without writing lets the threads share the cache line.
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

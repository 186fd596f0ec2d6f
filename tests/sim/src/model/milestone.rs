//! Coverage markers: events that a run must reach for the absence of violations to be meaningful.
//!
//! They are recorded outside the model state, to keep the state space small.

#![expect(
    clippy::disallowed_types,
    reason = "the checker's threads share one set, which only grows"
)]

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
    /// R12: a journal delivered an update that its process had never sent.
    QueueReplayed,
    /// R12: a journal closed its session in the same boot.
    ClosedByJournal,
    /// R12: a sealed journal closed its session after a reboot.
    ClosedBySealedJournal,
    /// R12: the store refused a journal because it had applied a later batch.
    StaleJournalRefused,
    /// R12: a process resumed its Replies while a stale journal remained.
    RepliedDespiteStaleJournal,
    /// R12: a lease was assigned in an unsynced range, because the store had voided the synced version.
    AssignedByVoiding,
    /// R12: the store refused a void version of a working set.
    VoidVersionRefused,
    /// R12: a range outside the working set was freed at once.
    UnlistedRangeFreed,
    /// R12: a range in the working set stayed closed.
    ListedRangeKept,
    /// R12: a released lease became free before a dead session had fully expired.
    FreedBySkipping,
}

impl Milestone {
    pub const ALL: [Self; 23] = [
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
        Self::QueueReplayed,
        Self::ClosedByJournal,
        Self::ClosedBySealedJournal,
        Self::StaleJournalRefused,
        Self::RepliedDespiteStaleJournal,
        Self::AssignedByVoiding,
        Self::VoidVersionRefused,
        Self::UnlistedRangeFreed,
        Self::ListedRangeKept,
        Self::FreedBySkipping,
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

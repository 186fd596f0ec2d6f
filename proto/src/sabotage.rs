//! Disables individual safeguards, to verify that the simulation detects the resulting violations.
//!
//! Only the simulation uses this, and only in debug builds. In release builds [`is_off`] is a constant `false`. The
//! setting is per thread. Tests usually disable one mechanism, or two if either prevents the same failure. Each call
//! to [`is_off`] gates one condition.

/// A safeguard behind R1 to R12 (docs/design/safety.md). Each variant describes the behaviour when enabled.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mechanism {
    /// Ordering: an acknowledgement never overtakes an earlier update.
    AckOrdering,
    /// Ordering: a resent batch is applied only once (FO-909).
    Idempotence,
    /// R1: a frontend assigns new leases only from its own ranges. The store checks this separately.
    ExclusiveRanges,
    /// R1: the store refuses a new lease outside the ranges of the session that sent it. Not needed if frontends are
    /// correct.
    StoreFence,
    /// R2: a lease that ended becomes free only when all sessions that could have extended it have acknowledged the
    /// end.
    Watermarks,
    /// R2: a Release is refused when another session changed the record since.
    RecordVersions,
    /// R2: within one assignment, `acked_until` and the expiry never decrease.
    MaxMerge,
    /// R2: `acked_until` applies to a single assignment.
    AckPerAssignment,
    /// R3: a lease may run only a limited time past `acked_until`.
    Lead,
    /// R4: a frontend assigns no new leases after the autonomy deadline.
    AutonomyDeadline,
    /// R4: the deadline counts from before the batch was sent.
    DeadlineFromSendTime,
    /// R4: Replies that were delayed are dropped just before they would be sent.
    SendDeadline,
    /// R4: the store adds the safety margin.
    Margin,
    /// R4: a session past its deadline is never extended again.
    NoExtensionPastDeadline,
    /// R4: a session that has not seen a reduced MCLT or autonomy may still use the longer value.
    LongerLimits,
    /// R4: a restored cluster waits for all old promises to expire.
    WaitAfterRestore,
    /// R4: the wait after a restore ends early only if frontends hand over their leases.
    HandedOverLeases,
    /// R4: updates from a fully expired session are ignored. This only distinguishes late updates from conflicts; the
    /// store's R1 check, R2 and R8 already protect clients.
    LateUpdates,
    /// R5: either partner may extend a known lease.
    PartnerRenewal,
    /// R6: a superseded session's ranges stay closed until it has fully expired.
    ClosedRanges,
    /// R6: a superseded session cannot extend leases created later.
    CreatedLater,
    /// R7: a lease is adopted only if it never had a record and its range was never reclaimed uncleanly.
    AdoptionConditions,
    /// R7: a lease that was promised and never committed is adopted.
    Adoption,
    /// R7: the store returns a free lease to its last client only if no session owns its range.
    ReturnNeedsOwner,
    /// R2: without the store, a frontend revives a released lease only if it has not read the lease's end.
    ReturnBeforeEnd,
    /// R2: a released lease stays with its line while an earlier client on that line may use it.
    HeldForLine,
    /// R8: the first committed lease wins.
    FirstCommitWins,
    /// R9: an address that the client turns out not to use is released.
    UnusedReleased,
    /// R10: a reservation takes effect only once no pool is using its address.
    ReservationBegins,
    /// R10: a reservation ends or changes client only after all its promises have expired.
    ReservationEnds,
    /// R10: a port reservation is assigned to one DUID at a time.
    OneClientPerPort,
    /// R11: a store grants nothing that a frontend has served for another cluster.
    OtherCluster,
    /// R11: a store that is behind one of its own sessions stops serving.
    RolledBack,
    /// R11: a node whose log lacks entries known to be committed is not elected.
    CommittedFloor,
    /// R11: a restored lease is not given out until it is confirmed.
    UnconfirmedLeases,
    /// R11: a renewal confirms a restored lease only if that cannot have expired.
    BackupAge,
    /// R11: a restored reservation is not given out until it is confirmed.
    UnconfirmedHosts,
    /// R11: only an autonomous session of the lost cluster proves that addresses are free.
    HandoverProof,
    /// R11: the position of a random range depends on entropy that no copy of the store's data holds.
    FreshEntropy,
    /// R11: a pool waits as long as any former pool or reservation with the same addresses would.
    FormerUses,
    /// R11: random ranges are not drawn from addresses that the lost cluster may have delegated as prefixes.
    FormerPrefixes,
    /// R11: the sessions of a store that was reverted unnoticed prove nothing.
    RevertedSessions,
    /// R11: a restarted frontend's saved position is evidence of data loss.
    SavedPosition,
    /// R11: only one of exactly two voters takes over.
    TakeoverOfTwo,
    /// R11: no node takes over during a membership change.
    TakeoverSettled,
    /// R11: no node takes over if a frontend, node or backup is ahead of it.
    TakeoverEvidence,
    /// R11: only the node that has created the claim takes over by itself.
    WitnessClaim,
    /// R11: a witness that accepts a second create is not used.
    WitnessChecked,
    /// R11: a node confirms the witness only if it finds its partner's marker there.
    WitnessShared,
    /// R11: a node confirms the witness only if its partner is in the same membership and is not claiming.
    WitnessConfirmed,
    /// R11: a node confirms the witness only if it has all committed entries.
    WitnessCaughtUp,
    /// R11: a claim counts only if the node's marker still exists afterwards.
    WitnessMarker,
    /// R11: a node deletes its old markers, so that an image of it claims nothing.
    WitnessOldMarkers,
    /// R11: a node that has become the only voter claims its former membership.
    WitnessClaimKept,
    /// R12: no Reply is sent while an outdated journal could still be accepted.
    JournalInvalidated,
    /// R12: the store accepts only a journal that continues from the last applied batch.
    JournalPosition,
    /// R12: after a reboot, only a sealed journal is accepted.
    JournalBoot,
    /// R12: a journal is used only up to a valid checksum at its end.
    JournalChecksum,
    /// R12: a journal that lacks the last write in this boot is not used.
    JournalMarker,
    /// R12: a new lease waits until its range is in the synced working set.
    WorkingSetSynced,
    /// R12: a range stays in the working set until its new leases are reported.
    WorkingSetKept,
    /// R12: the store refuses an outdated working set.
    WorkingSetVersion,
    /// R12: a connected frontend outdates its working set periodically, even if the ranges are the same.
    WorkingSetRefreshed,
    /// R12: a Release overrides a terminated session only if it arrived after the termination.
    ReleaseAfterTermination,
    /// Ordering: a frontend whose machine was reverted gives up its session.
    RevertedFrontend,
    /// Ordering: a held Release is dropped once its client has asked for the lease again.
    ObsoleteRelease,
}

#[cfg(sabotage)]
mod switch {
    use super::Mechanism;
    use std::cell::Cell;

    thread_local! {
        /// One bit for each mechanism that is off.
        static OFF: Cell<u128> = const { Cell::new(0) };
    }

    /// Switches these mechanisms off for this thread, and all others on.
    pub fn switch_off(mechanisms: &[Mechanism]) {
        OFF.set(
            mechanisms
                .iter()
                .fold(0, |off, mechanism| off | bit(*mechanism)),
        );
    }

    #[must_use]
    pub fn is_off(mechanism: Mechanism) -> bool {
        OFF.get() & bit(mechanism) != 0
    }

    fn bit(mechanism: Mechanism) -> u128 {
        1 << mechanism as u32
    }
}

#[cfg(sabotage)]
pub use switch::{is_off, switch_off};

/// Always `false` in release builds.
#[cfg(not(sabotage))]
#[inline]
#[must_use]
pub const fn is_off(_mechanism: Mechanism) -> bool {
    false
}

/// Does nothing in release builds.
///
/// # Panics
/// Panics if `mechanisms` is not empty.
#[cfg(not(sabotage))]
pub fn switch_off(mechanisms: &[Mechanism]) {
    assert!(
        mechanisms.is_empty(),
        "a release build cannot switch mechanisms off"
    );
}

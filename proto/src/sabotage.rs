//! Switches off single mechanisms of the rules, to check that the simulation finds what then goes wrong.
//!
//! This is possible only in debug builds, and only the simulation does it. In release builds [`is_off`] is always
//! `false` and costs nothing. Mechanisms are switched off for the current thread: usually one, or two if either of them
//! prevents the same error. Each place in the code that calls [`is_off`] is one condition.

/// One mechanism of the rules R1 to R10 (docs/design/safety.md), by what it does while it is on.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum Mechanism {
    /// Order: an acknowledgement never overtakes an update made before it.
    OneOrder,
    /// Order: a batch is taken once, whatever is sent again (FO-909).
    Idempotence,
    /// R1: a frontend gives leases to new clients only from its own ranges. The store still checks this.
    ExclusiveRanges,
    /// R1: the store refuses a new lease outside the ranges of the session that sent it. Not needed if frontends are
    /// correct.
    StoreFence,
    /// R2: a lease that ended becomes free only when all sessions that could have extended it have acknowledged the
    /// end.
    Watermarks,
    /// R2: a Release is refused when another session changed the record since.
    RecordVersions,
    /// R2: within one holding, `acked_until` and the expiry are never lowered.
    MaxMerge,
    /// R2: `acked_until` belongs to one holding.
    AcknowledgedPerHolding,
    /// R3: a lease may run only a limited time past `acked_until`.
    Lead,
    /// R4: a frontend gives no new lease past the autonomy deadline.
    AutonomyDeadline,
    /// R4: the deadline counts from before the batch was sent.
    DeadlineFromBefore,
    /// R4: Replies that were delayed are dropped just before they would be sent.
    SendShare,
    /// R4: the store waits for the guard.
    Guard,
    /// R4: a session past its deadline is never extended again.
    NoExtensionPastDeadline,
    /// R4: a session that has not read of a shorter MCLT or autonomy may still use the longer one.
    LongerSpans,
    /// R4: a cluster that was founded anew waits until all old promises are over.
    WaitAfterRestore,
    /// R4: that wait ends early only with the leases that frontends hand over.
    HandedOverLeases,
    /// R4: late updates of a session that is dead for certain change nothing. Clients are safe without this, by R1's
    /// check in the store, R2 and R8. It tells a late update from a conflict.
    LateUpdates,
    /// R5: either partner extends a lease that it knows.
    PartnerRenewal,
    /// R6: the ranges of a superseded session stay closed until it is dead for certain.
    ClosedRanges,
    /// R6: a superseded session extends no lease that was created later.
    BornLater,
    /// R7: a lease is adopted only if it never had a record, and its range was never taken back uncleanly.
    AdoptionConditions,
    /// R7: a lease that was promised and never committed is adopted.
    Adoption,
    /// R8: the lease that was committed first stays.
    CommittedFirstStays,
    /// R9: an address that the client turns out not to use is released.
    UnusedReleased,
    /// R10: a reservation begins only when pools have nothing there.
    ReservationBegins,
    /// R10: a reservation ends, or goes to another client, only when all promises of it are over.
    ReservationEnds,
    /// R10: a port's reservation is given to one DUID at a time.
    OneClientOfPort,
}

#[cfg(sabotage)]
mod switch {
    use super::Mechanism;
    use std::cell::Cell;

    thread_local! {
        /// One bit for each mechanism that is off.
        static OFF: Cell<u32> = const { Cell::new(0) };
    }

    /// Switches these mechanisms off for this thread, and all others on.
    pub fn switch_off(mechanisms: &[Mechanism]) {
        OFF.set(mechanisms.iter().fold(0, |off, mechanism| off | bit(*mechanism)));
    }

    /// Whether a mechanism is switched off.
    #[must_use]
    pub fn is_off(mechanism: Mechanism) -> bool {
        OFF.get() & bit(mechanism) != 0
    }

    fn bit(mechanism: Mechanism) -> u32 {
        1 << mechanism as u32
    }
}

#[cfg(sabotage)]
pub use switch::{is_off, switch_off};

/// Whether a mechanism is switched off: never, in this build.
#[cfg(not(sabotage))]
#[inline]
#[must_use]
pub const fn is_off(_mechanism: Mechanism) -> bool {
    false
}

/// Leaves all mechanisms on.
///
/// # Panics
/// When one is to be switched off.
#[cfg(not(sabotage))]
pub fn switch_off(mechanisms: &[Mechanism]) {
    assert!(mechanisms.is_empty(), "a release build cannot switch mechanisms off");
}

//! The settings of one run of the model: the size of the world, what may happen in it, and the one mechanism that is
//! removed.
//!
//! All spans are ticks of abstract time, and all limits are counts. A run explores everything that can happen within
//! them.

/// The mechanism of the rules (docs/design/safety.md) that is removed. Nothing else changes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Sabotage {
    /// No mechanism is removed.
    None,
    /// Order: a batch may reach the store before one that was made earlier.
    BatchesReordered,
    /// Order: events are acknowledged before the store was told of earlier promises.
    AckOvertakesUpdates,
    /// Order: a batch that arrives again is applied again.
    BatchesAppliedTwice,
    /// R2: an ended lease becomes free without any acknowledgement.
    FreedUnacknowledged,
    /// R2: a Release ends the lease even if another session has changed the record since.
    StaleReleaseTaken,
    /// R2: an acknowledgement replaces a longer one.
    AckLowered,
    /// R2: an earlier moment of expiry replaces a later one.
    ExpiryLowered,
    /// R2: what was acknowledged for one holding also counts for the next.
    AckCarriedOver,
    /// R2: an extension does not make a released or expired record active again.
    NotRevived,
    /// R4: the frontend counts its deadline from the moment of the answer.
    DeadlineFromAnswer,
    /// R4: MCLT is promised past the deadline.
    LeadPastDeadline,
    /// R4: a Reply may be sent however long ago it was computed.
    LateSend,
    /// R4: the store judges death for certain without `acked_until`.
    DeathIgnoresAck,
    /// R4: the store judges death for certain without the guard.
    DeathWithoutGuard,
    /// R4: a lease expires in the store without the guard.
    ExpiryWithoutGuard,
    /// R4: a session is extended though its deadline has passed.
    ExtendedPastDeadline,
    /// R4: late updates of a session that is dead for certain are taken.
    DeadNotFenced,
    /// R6: a superseded session is still extended and granted ranges, and uses them.
    SupersededServed,
    /// R6: the ranges of a superseded session open at once.
    ReopenedAtOnce,
    /// R6: a same-host proof is believed although the predecessor still runs.
    FalseProof,
    /// R7: an address that had a record is adopted.
    AdoptedAfterRecord,
    /// R7: an address of a range taken back from an unclean session is adopted.
    AdoptedUnclean,
}

impl Sabotage {
    /// All values that remove a mechanism.
    pub const ALL: [Self; 22] = [
        Self::BatchesReordered,
        Self::AckOvertakesUpdates,
        Self::BatchesAppliedTwice,
        Self::FreedUnacknowledged,
        Self::StaleReleaseTaken,
        Self::AckLowered,
        Self::ExpiryLowered,
        Self::AckCarriedOver,
        Self::NotRevived,
        Self::DeadlineFromAnswer,
        Self::LeadPastDeadline,
        Self::LateSend,
        Self::DeathIgnoresAck,
        Self::DeathWithoutGuard,
        Self::ExpiryWithoutGuard,
        Self::ExtendedPastDeadline,
        Self::DeadNotFenced,
        Self::SupersededServed,
        Self::ReopenedAtOnce,
        Self::FalseProof,
        Self::AdoptedAfterRecord,
        Self::AdoptedUnclean,
    ];
}

/// One world to explore.
#[derive(Debug, Clone, Copy)]
pub struct Config {
    /// Shown with the results.
    pub name: &'static str,
    /// Addresses, each the only one of its range: 1 or 2.
    pub addresses: usize,
    /// At most this many sessions are opened, the first of each frontend included: 2 to 4.
    pub sessions: usize,
    /// At most this many Replies are promised. One more is judged but not made.
    pub promises: u8,
    /// The last tick of a run.
    pub ticks: u8,
    /// Desired valid lifetime.
    pub lifetime: u8,
    /// Maximum client lead time.
    pub mclt: u8,
    /// How long a session goes on without the store.
    pub autonomy: u8,
    /// The longest time that a Reply is under way. It is also the guard for flight and sending.
    pub flight: u8,
    /// How late a frontend's clock may notice that its deadline has passed. It is also the guard for drift.
    pub drift: u8,
    /// At the beginning the first frontend owns all ranges.
    pub granted: bool,
    /// How many frontends, from the first, may be restarted.
    pub restarting: u8,
    /// How many batches of one session may be in flight.
    pub window: usize,
    /// How many ticks cluster time may stand still, because there is no leader.
    pub stalls: u8,
    /// Clients give leases back.
    pub releases: bool,
    /// A frontend may be started anew while an older process of it still runs.
    pub zombies: bool,
    /// Whether a frontend's process may stop for good without telling the store. Without this, its silence has the
    /// same effect.
    pub crashes: bool,
    /// Whether a new session may prove that its predecessor's process is gone (same-host proof).
    pub proofs: bool,
    /// Frontends stop cleanly.
    pub stops: bool,
    /// Whether clients claim addresses of which the frontend knows nothing (R7).
    pub adoption: bool,
    /// Whether the network may keep a copy of a batch and deliver it again.
    pub duplicates: bool,
    /// The mechanism that is removed.
    pub sabotage: Sabotage,
}

impl Config {
    /// Two frontends, two clients, and the smallest spans at which each rule can matter.
    pub const BASE: Self = Self {
        name: "base",
        addresses: 1,
        sessions: 2,
        promises: 2,
        ticks: 4,
        lifetime: 1,
        mclt: 1,
        autonomy: 2,
        flight: 1,
        drift: 0,
        granted: true,
        restarting: 1,
        window: 1,
        stalls: 0,
        releases: true,
        zombies: true,
        crashes: false,
        proofs: false,
        stops: false,
        adoption: false,
        duplicates: false,
        sabotage: Sabotage::None,
    };

    pub(super) fn has(&self, sabotage: Sabotage) -> bool {
        self.sabotage == sabotage
    }
}

//! The versions of the log format, and what each one changed.

/// The version of the command and row encoding, and of the commands' semantics. Each entry is applied according to
/// its own version.
///
/// Version 3 adds per-pool T1 and T2, links shared with other servers, per-link lease limits, requests for a specific
/// range, and most `FORMAT_*` changes below. Version 4 adds fields to networks and hosts that older nodes would drop.
/// Version 5 shortens the waits after crashes and restores, keeps subscribers' prefixes, and adds lookups.
/// Version 6 keeps the subscribers of a reservation apart.
pub const FORMAT_VERSION: u32 = 6;

/// The format of the previous release, and the oldest that a leader writes.
pub const FORMAT_PREVIOUS_RELEASE: u32 = 6;

/// The format of the first release, and the oldest supported one.
pub const FORMAT_FIRST: u32 = 2;

/// The format of the second release. It adds events, audit records, membership changes and most admin commands.
pub const FORMAT_SECOND: u32 = 3;

/// Since this format, a removed frontend's sessions are not extended, and cannot change anything after acknowledging
/// the removal.
pub(crate) const FORMAT_MEMBERSHIP: u32 = 3;

/// Since this format, the times in a session's updates are clamped to what it could have promised.
pub(crate) const FORMAT_TIMES_BOUNDED: u32 = 3;

/// Since this format, a link's free records are capped at its lease limit, and pools drop their oldest ones.
pub(crate) const FORMAT_FREE_BOUNDED: u32 = 3;

/// Since this format, links and relationships keep their identity when removed and added again.
pub(crate) const FORMAT_STABLE_IDS: u32 = 3;

/// Since this format, generated server DUIDs are 10 bytes long instead of 18.
pub(crate) const FORMAT_SHORT_DUIDS: u32 = 3;

/// Since this format, a registration lasts as long as the client registered it for, and its address may lie in the
/// client's own delegated prefix.
pub(crate) const FORMAT_REGISTRATION_LIFETIMES: u32 = 3;

/// Since this format, addresses can be registered on a link without pools.
pub(crate) const FORMAT_LINKS_WITHOUT_POOLS: u32 = 4;

/// Since this format, a session may request a specific range, or ranges only as a reserve. Its partner is asked to
/// return as many ranges as the session needs.
pub(crate) const FORMAT_RANGES_CHOSEN: u32 = 3;

/// Since this format, leases migrate to the pool that covers their addresses after a change, and a renamed pool keeps
/// its generation.
pub(crate) const FORMAT_LEASES_FOLLOW: u32 = 3;

/// Since this format, the versions of the network that operators apply are kept.
pub(crate) const FORMAT_VERSIONS_KEPT: u32 = 3;

/// Since this format, lowered timing margins take effect after a wait, and a session that is proven terminated or
/// evicted does not block a lease for an `acked_until` acknowledged later.
pub(crate) const FORMAT_BOUNDED_WAITS: u32 = 3;

/// Since this format, an address returns to quarantine if a promise for it is reported after the quarantine ended.
pub(crate) const FORMAT_QUARANTINE_RESUMES: u32 = 3;

/// Since this format, frontends hand their state over to a restored cluster.
pub(crate) const FORMAT_HANDOVER: u32 = 3;

/// Since this format, a lease records its client's interface, and a claim that waits for a fixed lease is recorded.
pub(crate) const FORMAT_CONTENDERS: u32 = 4;

/// Since this format, a host's DNS name outranks the names of other clients and ends with its reservation.
pub(crate) const FORMAT_HOSTNAMES: u32 = 4;

/// Since this format, a store that may have lost data uses only what a survivor can prove (R11).
pub const FORMAT_RECOVERY: u32 = 4;

/// Since this format, the store keeps join tokens and revocations.
pub const FORMAT_CREDENTIALS: u32 = 4;

/// Since this format, the store queues lease events for hooks.
pub const FORMAT_HOOKS: u32 = 4;

/// Since this format, a frontend's journal and working set limit what its crash closes (R12).
pub(crate) const FORMAT_JOURNAL: u32 = 5;

/// Since this format, very large pools grant ranges at random positions.
pub const FORMAT_RANDOM_RANGES: u32 = 5;

/// Since this format, each pool has its own wait after a restore, and overrides can be added to a running cluster.
pub const FORMAT_POOL_WAITS: u32 = 5;

/// Since this format, a client can get its free lease back from an unowned range, clients can be identified by their
/// line, and a reserved prefix needs no link.
pub const FORMAT_LINES: u32 = 5;

/// Since this format, the store keeps answers to lookups and accounting sessions.
pub const FORMAT_LOOKUPS: u32 = 5;

/// Since this format, answers record their RADIUS login, and an accounting session has at most one Interim-Update queued.
pub(crate) const FORMAT_RADIUS_LOGINS: u32 = 6;

/// Since this format, the answer for a device's new DUID takes over the reservations of its previous one.
pub(crate) const FORMAT_DEVICE_ANSWERS: u32 = 6;

/// Since this format, a promise that had run out before another client got its address is not a conflict.
pub(crate) const FORMAT_ENDED_PROMISES: u32 = 6;

/// Since this format, the store keeps samples of traffic and pool usage.
pub const FORMAT_SAMPLES: u32 = 5;

/// Since this format, hook events distinguish a Request for an existing lease from a Renew.
pub const FORMAT_REQUEST_EVENTS: u32 = 5;

/// Since this format, the ranges of a session that has ended are closed or freed over several entries, and the
/// cleanup of pools stops at the first that exhausts [`STEP_MAX`].
pub(crate) const FORMAT_GRADUAL_RELEASE: u32 = 5;

/// Since this format, a handover never lowers the `acked_until` of a lease that a renewal could confirm.
pub(crate) const FORMAT_HANDOVER_KEEPS_ACKS: u32 = 5;

/// Since this format, a handover records no ended lease in a range that the restored cluster has granted.
pub(crate) const FORMAT_HANDOVER_RESPECTS_GRANTS: u32 = 6;

/// Since this format, a journal that may have lost writes adds its leases without closing its session.
pub(crate) const FORMAT_PARTIAL_JOURNALS: u32 = 6;

/// Since this format, a reservation belongs to one line at a time, and a lease shows the router that was heard last.
/// Routers with one DUID are distinguished, and a Release on a line does not override a crashed session.
/// No unrecorded lease is adopted on a link with lines.
pub(crate) const FORMAT_SUBSCRIBERS: u32 = 6;

/// Since this format, a late update does not restore the Reconfigure key of a lease that has moved to another server.
pub(crate) const FORMAT_LATE_KEYS: u32 = 6;

/// Since this format, importing a prefix does not end its client's fixed lease of another length.
pub(crate) const FORMAT_IMPORT_KEEPS_FIXED: u32 = 6;

/// Since this format, an import keeps relay data, and leases outside the pools on links with a lookup.
pub(crate) const FORMAT_IMPORT_SUBSCRIBERS: u32 = 6;

/// Since this format, several hosts can be changed atomically.
pub const FORMAT_ATOMIC_HOSTS: u32 = 6;

/// Maximum due leases handled per apply, and maximum leases freed per relationship. While work remains, the leader
/// proposes another entry immediately.
pub const STEP_MAX: usize = 2048;

/// An unsupported format version.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum FormatError {
    /// Written by a newer release.
    #[error("format {0} is newer than the supported format {FORMAT_VERSION}: upgrade this node")]
    Newer(u32),
    /// Written before the first release.
    #[error("format {0} was never released: the first released format is {FORMAT_FIRST}")]
    Unreleased(u32),
}

pub(crate) fn check_format(format: u32) -> Result<(), FormatError> {
    match format {
        ..FORMAT_FIRST => Err(FormatError::Unreleased(format)),
        FORMAT_FIRST..=FORMAT_VERSION => Ok(()),
        _ => Err(FormatError::Newer(format)),
    }
}

//! The versions of the log format, and the rules that each one added.
//!
//! An entry must always have the effect that it had in the release that wrote it, because nodes stop at different
//! indexes before an upgrade, and frontends have acted on the outcomes. So a rule asks [`Format`] whether it applies.
//! Every predicate is true for the entries that this binary writes; the other branch only replays old ones.

use leasehold_model::network::SizeLimits;

/// The version of the command and row encoding, and of the commands' semantics.
pub const FORMAT_VERSION: u32 = 7;

/// The format of the previous release, and the oldest that a leader writes.
pub const FORMAT_PREVIOUS_RELEASE: u32 = 6;

/// The format of the first release, and the oldest that is read.
pub const FORMAT_FIRST: u32 = 2;

/// The format of the entry that is being applied, or of the last one. 0 before the first.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) struct Format(pub(crate) u32);

/// Defines a predicate of [`Format`] for each rule, which is true since that version.
macro_rules! rules_since {
    ($version:literal: $($(#[$doc:meta])* $rule:ident,)*) => {
        impl Format {
            $($(#[$doc])*
            pub(crate) const fn $rule(self) -> bool {
                self.0 >= $version
            })*
        }
    };
}

rules_since! { 3:
    /// A removed frontend's sessions are not extended, and change nothing after acknowledging the removal.
    stops_removed_frontends,
    /// The times in a session's updates are limited to what it could have promised.
    clamps_times,
    /// A pool's row has its longest lifetime, which is otherwise derived from the configuration.
    stores_longest_lifetime,
    /// A link's free records are capped at its lease limit, and pools drop their oldest ones.
    limits_free_leases,
    /// Links and relationships get their former ids when they are added again.
    has_stable_ids,
    /// Generated server DUIDs are 10 bytes long, instead of a UUID of 18.
    has_short_duids,
    /// A client may register an address in its own delegated prefix.
    allows_own_prefix,
    /// A registration lasts as long as its client says.
    keeps_reported_lifetimes,
    /// A session may request a specific range, or ranges only as a reserve.
    has_range_choices,
    /// A partner is asked to return as many ranges as the session needs, not just to even out the difference.
    returns_follow_demand,
    /// Leases migrate to the pool that covers their addresses after a change.
    leases_follow_addresses,
    /// An active pool is identified by its addresses instead of its name, and a retired one stays retired.
    identifies_pools_by_addresses,
    /// Closed ranges count for the pool that covers their addresses, not for the one that granted them.
    counts_by_address,
    /// Pools record which of their limits the sessions have acknowledged.
    tracks_acked_limits,
    /// `[auto]` divides a pool evenly, instead of rounding the shards' size up to a power of two.
    shards_evenly,
    /// A restore inherits the wait in its rows, and marks the limits of their pools as acknowledged.
    restores_waits_and_limits,
    /// Leases that a restore has loaded are distinguished from those created since.
    marks_restored_leases,
    /// The versions of the network that operators apply are kept.
    keeps_versions,
    /// Lowered timing margins take effect after a wait, instead of never.
    can_lower_margins,
    /// A superseded session is evicted after it stops sending batches (R6).
    evicts_sessions,
    /// A terminated session does not block a lease for an `acked_until` that it cannot have seen.
    limits_known_acks,
    /// An address returns to quarantine if a promise for it is reported after the quarantine ended.
    resumes_quarantine,
    /// Frontends hand their state over to a restored cluster.
    has_handover,
}

rules_since! { 4:
    /// Addresses can be registered on a link without pools.
    registers_without_pools,
    /// A lease records its client's interface, and a claim that waits for a fixed lease is recorded.
    records_contenders,
    /// A host's DNS name outranks the names of other clients, and ends with its reservation.
    hosts_own_names,
    /// A store that may have lost data uses only what a survivor can prove (R11).
    uses_survivors,
    /// A restored cluster records which clusters it replaces (R11).
    tracks_predecessors,
    /// The DNS updates of restored rows are resent.
    resends_after_restore,
    /// The state has the wall-clock time of the last entry.
    records_wall_clock,
}

rules_since! { 5:
    /// A frontend's journal and working set limit what its crash closes (R12).
    has_journals,
    /// Very large pools grant ranges at random positions.
    has_random_ranges,
    /// Each pool has its own wait after a restore.
    has_pool_waits,
    /// Clients can be identified by their line, and a lease records its first binding and the server's interface.
    has_lines,
    /// A reserved prefix needs no link.
    allows_roaming,
    /// A client can get its free lease back from an unowned range.
    returns_free_leases,
    /// Hook events distinguish a Request for an existing lease from a Renew.
    has_request_events,
    /// The ranges of a session that has ended are closed or freed over several entries.
    withdraws_gradually,
    /// The cleanup of pools stops at the first that exhausts [`STEP_MAX`].
    stops_without_budget,
    /// A handover never lowers the `acked_until` of a lease that a renewal could confirm.
    handover_keeps_acks,
}

rules_since! { 6:
    /// Leases and reservations belong to one line at a time, and routers with one DUID are distinguished.
    keeps_subscribers_apart,
    /// A lease shows the router that was heard last.
    shows_last_router,
    /// A lease that an entry has revived is not freed by its earlier timer.
    ignores_stale_timers,
    /// An accounting session has at most one Interim-Update queued.
    limits_interim_updates,
    /// The answer for a device's new DUID takes over the reservations of its previous one.
    answers_follow_devices,
    /// A promise that had run out before another client got its address is not a conflict.
    ignores_ended_promises,
    /// A handover records no ended lease in a range that the restored cluster has granted.
    handover_respects_grants,
    /// A journal that may have lost writes adds its leases without closing its session.
    accepts_partial_journals,
    /// A late update does not restore the Reconfigure key of a lease that has moved to another server.
    ignores_late_keys,
    /// Importing a prefix does not end its client's fixed lease of another length.
    import_keeps_fixed_leases,
    /// An import keeps relay data, and leases outside the pools on links with a lookup.
    imports_subscribers,
}

rules_since! { 7:
    /// A version of the network records whether it is an edit or comes from a file.
    records_origins,
    /// An audit record has the hosts that its request changed or removed.
    records_previous_hosts,
    /// No PTR record is removed for a lease whose DNS name belongs to someone else.
    spares_taken_names,
    /// A revoked API token is recorded until it expires, and store nodes can add the credentials that they remember.
    merges_credentials,
    /// A Reconfigure secret of a later generation replaces the stored one.
    replaces_secrets,
    /// Whether a session of another cluster is evidence of data loss depends on the network's frontends and pools.
    weighs_evidence,
    /// A handover can replace a restored or handed-over lease that its client has released.
    releases_prove_nothing,
    /// A handed-over Release outranks the earlier promises that the partner hands over.
    orders_handed_over_releases,
    /// Inner relays, MAC addresses and a missing identifier tell subscribers apart.
    compares_all_evidence,
    /// A Decline ends the promises to its client, and an operator can lift that of a fixed lease.
    declines_end_promises,
    /// A client that keeps renewing on two links has its name on both.
    names_span_links,
    /// A row holds a block of ranges, and a block counts as one change towards [`STEP_MAX`].
    has_range_blocks,
    /// A network can be given as its difference from the active one.
    has_network_differences,
    /// A network may be as large as [`SizeLimits::CURRENT`], and its previous version is kept whatever their size.
    allows_large_networks,
    /// A host keeps its leased prefix while the enlarged one waits for other clients.
    keeps_prefix_until_enlarged,
    /// Contacts with clients, and changes that are reported late, are dated by the frontend's wall clock.
    dates_contacts,
}

impl Format {
    pub(crate) const fn size_limits(self) -> SizeLimits {
        if self.allows_large_networks() {
            SizeLimits::CURRENT
        } else {
            SizeLimits::FORMAT_6
        }
    }
}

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

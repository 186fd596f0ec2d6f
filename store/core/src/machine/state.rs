//! The state machine's data. Records and scalars are persisted as rows (`rows`); derived state is rebuilt on load.

use super::address_spans::AddressSpans;
use super::changes::Change;
use super::handover::OldFrontends;
use super::hosts::{HostTable, ReservationTable};
use super::leases::{Conflict, LeaseTable};
use super::names::NameTable;
use super::network::{Margins, PendingCleanup, PoolTable};
use super::ranges::RangeTable;
use super::reconfigure::Reconfigure;
use super::records::Records;
use super::row_key::RowKey;
use super::sessions::{Members, SessionTable};
use super::timers::Timers;
use leasehold_proto::network::Network;
use leasehold_proto::registration::Registration;
use leasehold_proto::session::UpdateRefusal;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{FrontendId, LogIndex, Prefix, RelationshipId};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The replicated state.
///
/// Records are modified only through their table, which maintains its indexes and tracks changes.
#[derive(Debug, Default)]
pub struct Machine {
    pub(super) cluster: Option<Cluster>,
    pub(super) applied: LogIndex,
    pub(super) time: ClusterTime,
    pub(super) epoch_counter: u64,
    pub(super) next_id: u32,
    pub(super) network: Option<Arc<Network>>,
    /// The configuration as written, if the store expands parts of it.
    pub(super) written: Option<Arc<v1::Network>>,
    /// Recent configurations applied by operators, by version.
    pub(super) versions: Records<u64, v1::VersionRow>,
    pub(super) relationships: Records<RelationshipId, Members>,
    pub(super) pools: PoolTable,
    pub(super) sessions: SessionTable,
    pub(super) ranges: RangeTable,
    pub(super) leases: LeaseTable,
    pub(super) hosts: HostTable,
    pub(super) reservations: ReservationTable,
    pub(super) dns: NameTable,
    /// By address (RFC 9686).
    pub(super) registrations: Records<u128, Arc<Registration>>,
    /// Frontends that return their ranges and are granted no new ones until draining is turned off.
    pub(super) draining: BTreeSet<FrontendId>,
    /// After a restore, the old cluster's promises may be valid until this time.
    pub(super) old_promises_until: ClusterTime,
    /// Handover state of the old cluster's frontends.
    pub(super) old_frontends: OldFrontends,
    /// Rows have been staged for a restore that is not yet complete.
    pub(super) restoring: bool,
    pub(super) margins: Margins,
    pub(super) reconfigure: Reconfigure,
    /// Addresses that were granted by pools, or parts of pools, that no longer exist.
    pub(super) granted_before: AddressSpans,
    /// The latest conflicts, by number.
    pub(super) conflicts: Records<u64, Conflict>,
    /// The latest events, by number.
    pub(super) journal: Records<u64, v1::EventRow>,
    /// The latest audit records, by number.
    pub(super) audit: Records<u64, v1::AuditRecord>,
    /// End times of quarantines set by operators.
    pub(super) quarantines: Records<Prefix, ClusterTime>,
    /// Rows to write, in addition to those tracked by the tables.
    pub(super) changed: BTreeSet<RowKey>,

    // Derived state, rebuilt on load.
    pub(super) timers: Timers,
    pub(super) unsettled: PendingCleanup,
    /// The last apply hit its work limit before freeing all eligible leases.
    pub(super) more_to_free: bool,

    /// The format of the entry that is being applied, or was applied last. 0: there was none yet.
    pub(super) format: u32,
    /// Counts since this process started; not replicated.
    pub(super) counters: Counters,
    /// The changes of the entry that is being applied, if this node keeps a history; not replicated.
    pub(super) changes: Option<Vec<Change>>,
}

/// The cluster's identity, set once at bootstrap.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) name: String,
    pub(super) incarnation: u16,
    pub(super) server_duid_seed: [u8; 16],
}

/// Counters since process start.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Counters {
    /// Updates that took effect.
    pub updates: u64,
    /// Updates refused, by cause.
    pub refused: BTreeMap<UpdateRefusal, u64>,
    /// Leases expired.
    pub expired: u64,
    /// Leases freed.
    pub freed: u64,
    /// Released or expired leases that an extension made active again.
    pub reactivated: u64,
    /// Ranges reopened after their owner fully expired.
    pub reopened: u64,
    /// Leases adopted (R7).
    pub adopted: u64,
    /// Addresses promised to two clients (R8).
    pub conflicts_two_clients: u64,
    /// Bindings that were assigned different addresses by two sessions (R9).
    pub conflicts_two_addresses: u64,
    /// Registrations that clients made, extended or ended (RFC 9686).
    pub registrations: u64,
    pub registrations_refused: u64,
    /// Updates with times that no correct frontend can send.
    pub times_bounded: u64,
}

impl Machine {
    /// Marks a row as changed. Tables do this automatically for their records.
    pub(super) fn touch(&mut self, key: RowKey) {
        self.changed.insert(key);
    }

    /// Allocates a link, pool or relationship id.
    pub(super) fn new_id(&mut self) -> u32 {
        self.next_id += 1;
        self.next_id
    }
}

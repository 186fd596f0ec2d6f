//! What the machine holds. Records and single values are rows on disk (`rows`). What follows from them is made anew
//! when they are read.

use super::address_spans::AddressSpans;
use super::changes::Change;
use super::due::Reminders;
use super::handover::OldFrontends;
use super::hosts::{HostTable, ReservationTable};
use super::leases::{Conflict, LeaseTable};
use super::names::NameTable;
use super::network::{Allowances, PoolTable, Unsettled};
use super::ranges::RangeTable;
use super::reconfigure::Reconfigure;
use super::records::Records;
use super::row_key::RowKey;
use super::sessions::{Members, SessionTable};
use leasehold_proto::network::Network;
use leasehold_proto::registration::Registration;
use leasehold_proto::session::UpdateRefusal;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::v1;
use leasehold_proto::words::{FrontendId, LogIndex, Prefix, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The replicated state.
///
/// Each table keeps its indexes in step with its records, and notes which records changed. Other modules change records
/// only through the table's methods.
#[derive(Debug, Default)]
pub struct Machine {
    pub(super) cluster: Option<Cluster>,
    pub(super) applied: LogIndex,
    pub(super) time: ClusterTime,
    pub(super) epoch_counter: u64,
    pub(super) next_id: u32,
    pub(super) network: Option<Arc<Network>>,
    /// The configuration as written, if parts of it are left to the store.
    pub(super) written: Option<Arc<v1::Network>>,
    /// By number, the latest versions of the configuration that operators applied.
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
    /// Drained frontends. They give their ranges back and get no new ones until they are told to serve again.
    pub(super) draining: BTreeSet<FrontendId>,
    /// Until this moment, promises of the old cluster from whose rows this one was founded may be in force.
    pub(super) old_promises_until: ClusterTime,
    /// What the frontends of that cluster have handed over.
    pub(super) old_frontends: OldFrontends,
    /// Rows of an old cluster were taken, and nothing is founded yet.
    pub(super) restoring: bool,
    pub(super) allowances: Allowances,
    /// The secret from which clients' reconfigure keys are derived, and the number of orders to ask clients.
    pub(super) reconfigure: Reconfigure,
    /// Addresses that were granted by pools, or parts of pools, that no longer exist.
    pub(super) granted_before: AddressSpans,
    /// The latest conflicts, by number.
    pub(super) conflicts: Records<u64, Conflict>,
    /// The latest events, by number.
    pub(super) journal: Records<u64, v1::EventRow>,
    /// The latest calls of the audit, by number.
    pub(super) audit: Records<u64, v1::AuditRecord>,
    /// The ends of quarantines that operators have set.
    pub(super) quarantines: Records<Prefix, ClusterTime>,
    /// Rows to write, besides those that tables note.
    pub(super) changed: BTreeSet<RowKey>,

    // Made anew from the rows.
    pub(super) due: Reminders,
    pub(super) unsettled: Unsettled,
    /// The last apply left leases that could be freed, because its work is bounded.
    pub(super) more_to_free: bool,

    /// The format of the entry that is being applied, or was applied last. 0: there was none yet.
    pub(super) format: u32,
    /// Counts since this process started; not replicated.
    pub(super) counters: Counters,
    /// The changes of the entry that is being applied, if this node keeps a history; not replicated.
    pub(super) changes: Option<Vec<Change>>,
}

/// The identity of the cluster, which is set once at its founding.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Cluster {
    pub(super) name: String,
    pub(super) incarnation: u16,
    pub(super) server_duid_seed: [u8; 16],
}

/// What happened since this process started.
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
    /// Ranges that were opened again because their owner was dead for certain.
    pub reopened: u64,
    /// Leases adopted (R7).
    pub adopted: u64,
    /// Addresses that two clients were promised (R8).
    pub conflicts_two_clients: u64,
    /// Bindings that two sessions gave an address each (R9).
    pub conflicts_two_addresses: u64,
    /// Registrations that clients made, extended or ended (RFC 9686).
    pub registrations: u64,
    /// Registrations not taken.
    pub registrations_refused: u64,
    /// Updates with times that no correct frontend can send.
    pub times_bounded: u64,
}

impl Machine {
    /// Has a row written. Tables see to this themselves when a record changes.
    pub(super) fn touch(&mut self, key: RowKey) {
        self.changed.insert(key);
    }

    /// The next link, pool or relationship number.
    pub(super) fn new_id(&mut self) -> u32 {
        self.next_id += 1;
        self.next_id
    }
}

//! Validated messages between a frontend session and the store (docs/design/safety.md#message-ordering).
//!
//! The frontend sends batches, numbered within the session's epoch. A batch never changes once numbered. The store
//! sends a stream in log order, plus out-of-band responses. `wire` translates to and from `session.proto`.

mod handover;
mod predecessor;
mod previous;
mod wire;

pub use handover::{Handover, HandoverHeader, Span, Unseen};
pub use predecessor::{FileAuthor, JournalSummary, Predecessor, SavedPosition, WorkingSet};
pub use previous::PreviousSession;
pub use wire::{StreamDecoder, StreamEncoder};

use crate::host::{HostEvent, HostKey};
use crate::network::Network;
use crate::range_block::RangeBlock;
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseUpdate};
use leasehold_proto::reconfigure::{ReconfigureCommand, ReconfigureSecret};
use leasehold_proto::registration::{Registration, RegistrationUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::trace::{TraceFilter, TraceReport};
use leasehold_proto::types::{
    BindingKey, ClusterId, Duid, Epoch, FrontendId, LinkId, LogIndex, PoolId, Prefix, RangeId,
    UpdateSeq,
};
use leasehold_proto::v1;
use std::sync::Arc;

/// Health of a client-facing interface (RFC 7031 §4.7). Needs no validation, so the Protobuf type is used directly.
pub use leasehold_proto::v1::InterfaceHealth;

/// The session protocol version. The store refuses any other.
pub const PROTOCOL_VERSION: u32 = 3;

/// Increases with each release whose networks, hosts or messages an earlier frontend would misread, because it ignores
/// unknown Protobuf fields.
pub const FRONTEND_LEVEL: u32 = 5;

/// The level of the previous release. The store refuses frontends below it.
pub const FRONTEND_LEVEL_PREVIOUS_RELEASE: u32 = 4;

/// From a frontend to the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ToStore {
    /// First on every connection.
    Hello(Hello),
    /// The next batch in the session's sequence.
    Batch(Arc<SessionBatch>),
    /// Answers [`FromStore::JournalRequest`].
    JournalBatch(Arc<SessionBatch>),
    /// Sent every 200 ms.
    Heartbeat(Heartbeat),
    /// Requests the leases of a client that this frontend has not loaded yet.
    FetchClient { link: LinkId, duid: Duid },
    /// Requests the hosts with these keys, and their reservations, ahead of the load.
    HostRequest {
        tag: v1::QueryTag,
        keys: Vec<HostKey>,
    },
    /// Asks for clients to be looked up in an outside system.
    HostQueries(Vec<v1::TaggedQuery>),
    /// Events for traced clients.
    Trace(TraceReport),
    /// Answers [`FromStore::UnservedSearch`].
    Unserved(v1::UnservedReport),
    /// Queries a claimed lease that has no record (R7).
    Inquire(Inquiry),
    /// Negative response to a forwarded inquiry. A positive response is the lease record itself.
    Denied(Inquiry),
    /// A referral, or its completion.
    Referral(Referral),
}

/// Asks the owner of a range to report an IA's leases, after assigning one if there is none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Referral {
    pub inquiry: Inquiry,
    /// The client asked for the inquiry's prefix. Otherwise that only identifies the range.
    pub is_hint: bool,
    /// Set in the response, which follows the records of the IA's leases.
    pub is_complete: bool,
}

/// A query about a lease that a client claims but that has no record (R7).
///
/// Only the range's owner knows whether it has just promised the lease. For an unowned range, only the store knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inquiry {
    /// The binding of the client that claims the lease.
    pub binding: BindingKey,
    /// The claimed address or prefix.
    pub prefix: Prefix,
    pub pool: PoolId,
    /// Allows the range's owner to assign the address to the client if it is free.
    pub may_assign: bool,
    /// The address is kept for this client or its line.
    pub is_returning: bool,
    /// Only the route to the client is transmitted. Without it, the new lease would belong to every router with this DUID.
    pub extra: Option<LeaseExtra>,
    /// Filled in by the store.
    pub requester: Epoch,
}

/// Opens a session or resumes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// Must match the name in the certificate.
    pub frontend: FrontendId,
    /// The session to resume; `Epoch::NONE` opens a new one.
    pub resume_epoch: Epoch,
    /// The session has applied every event up to this index.
    pub resume_index: LogIndex,
    /// Whether a load was completed in this session.
    pub loaded: bool,
    /// Identifies the frontend's machine, if possible (R6).
    pub host: Option<HostProof>,
    /// The latest session of this process, whether or not it is being resumed (R11).
    pub previous: Option<Box<PreviousSession>>,
    /// Empty once this process has had a session (R12).
    pub predecessor: Predecessor,
}

impl Hello {
    /// The frontend's last session: that of this process, or else the one that an earlier process saved (R11).
    #[must_use]
    pub fn last_session(&self) -> Option<PreviousSession> {
        let saved = || self.predecessor.position.as_deref().cloned();
        let running = self.previous.as_deref().cloned();
        running.or_else(|| saved().map(Into::into))
    }
}

/// Identifies a machine's boot and the exclusive lock that a frontend process holds until it exits (R6). The same
/// boot and lock with a higher `generation` prove that the earlier process has terminated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostProof {
    /// The kernel's random id of this boot.
    pub boot_id: [u8; 16],
    /// Random bytes written to the lock file when it was created.
    pub lock_id: [u8; 16],
    /// Incremented whenever the lock is acquired. Distinguishes an earlier process from this one's delayed messages.
    pub generation: u64,
}

impl HostProof {
    /// R6: whether the process that sent `earlier` has terminated, because this one holds the same lock later. Equal
    /// generations come from the same process, whose messages may be delayed.
    #[must_use]
    pub fn proves_termination_of(&self, earlier: &Self) -> bool {
        (earlier.boot_id, earlier.lock_id) == (self.boot_id, self.lock_id)
            && earlier.generation < self.generation
    }
}

/// A numbered batch, which the store applies exactly once and in order.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SessionBatch {
    pub epoch: Epoch,
    /// Starts at 1.
    pub sequence: UpdateSeq,
    /// Lease updates, at most one for each lease.
    pub updates: Vec<LeaseUpdate>,
    pub requests: Vec<RangeRequest>,
    /// Ranges being returned. They contain no unreported or unacknowledged leases.
    pub returned: Vec<RangeId>,
    /// The session has applied every event up to this index. All updates that it made before that are in this batch or
    /// an earlier one.
    pub acked_index: LogIndex,
    /// Set on clean shutdown: the session makes no promises after this batch, so its autonomy ends early (R4).
    pub closing: bool,
    /// Address registrations (RFC 9686), at most one per address. Applied after `updates`.
    pub registrations: Vec<RegistrationUpdate>,
    /// Updates to fixed leases (R10), where `Adopt` claims a port. For a promise or claim, `base_version` is the
    /// reservation's `since`. For a Release or Decline, it is the last log index that the session had seen.
    pub fixed: Vec<LeaseUpdate>,
    /// State from before a restore.
    pub handover: Option<Box<Handover>>,
    /// Distinguishes batches with the same number, which a frontend builds after its machine is reverted. 0 if unset.
    pub nonce: u64,
    /// The session's working sets with a lower version are outdated (R12).
    pub working_set_version: u64,
}

/// A request for ranges of one pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeRequest {
    pub pool: PoolId,
    /// The number of ranges.
    pub ranges: u32,
    /// Requests a specific range, because a client asked for an address in it.
    pub index: Option<u64>,
    /// The ranges are only for the reserve, so the store must not recall ranges from other sessions to supply them.
    pub is_spare: bool,
}

impl RangeRequest {
    /// Requests any ranges of a pool, for immediate use.
    #[must_use]
    pub fn new(pool: PoolId, ranges: u32) -> Self {
        Self {
            pool,
            ranges,
            index: None,
            is_spare: false,
        }
    }
}

/// Limits [`Heartbeat::addresses`].
pub const ADDRESSES_MAX: usize = 4096;

/// Periodic status from which the leader determines whether the frontend is serving.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    pub epoch: Epoch,
    /// Version of the network configuration in use.
    pub network_version: u64,
    /// Leases promised and not yet acknowledged.
    pub dirty_leases: u64,
    /// Health of each client-facing interface.
    pub interfaces: Vec<InterfaceHealth>,
    /// Addresses of relays seen in the last minute. The list is capped.
    pub relays_seen: Vec<u128>,
    /// The addresses in pools that belong to this machine or to its relays, up to [`ADDRESSES_MAX`].
    pub addresses: Vec<u128>,
    /// Whether the frontend has finished loading and may make promises. Otherwise its partner answers for it.
    pub serving: bool,
    /// Traffic per link since the last heartbeat. Idle links are omitted.
    pub links: Vec<LinkReport>,
}

/// Traffic on one link since the last heartbeat (RFC 7031 §4.7).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkReport {
    pub link: LinkId,
    /// Client messages received.
    pub received: u64,
    /// Retransmissions among them that the partner should have answered.
    pub unanswered: u64,
}

/// From the store to a frontend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromStore {
    /// Answers Hello.
    Welcome(Welcome),
    /// Answers Hello, or ends a connection.
    Refused(Refused),
    /// Precedes Welcome. Requests a batch from the journal that Hello described (R12).
    JournalRequest(UpdateSeq),
    /// Part of a full state load.
    Load(LoadChunk),
    /// The part of one log entry that concerns this session. Entries come in the order of their index.
    Entry(StreamEntry),
    /// Answers a heartbeat.
    HeartbeatAck {
        /// The log index up to which the store node has applied the log.
        log_index: LogIndex,
        /// The session was superseded and its successor has since ended, so no process is serving under this name.
        successor_ended: bool,
    },
    /// Liveness of a frontend in one of this session's relationships, including the recipient.
    Liveness(Liveness),
    /// Answers [`ToStore::FetchClient`].
    ClientLeases {
        link: LinkId,
        duid: Duid,
        /// All leases of the client on this link.
        leases: Vec<Arc<Lease>>,
        /// The log index at which the leases were read.
        index: LogIndex,
    },
    /// Answers [`ToStore::HostQueries`], in any order. A result may be lost.
    QueryResults(Vec<v1::QueryResult>),
    /// Requests the matching records of clients that got no lease.
    UnservedSearch(v1::UnservedSearch),
    /// Replaces the set of active traces on this connection.
    Traces(Vec<TraceFilter>),
    /// Another session's inquiry about a lease in a range that this session owns.
    Inquire(Inquiry),
    /// Negative response to an inquiry. A positive response is the lease record itself.
    Denied(Inquiry),
    /// A referral, or its completion.
    Referral(Referral),
}

/// The leader's view of whether a frontend is serving. Affects only responder selection, never address ownership.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Liveness {
    pub frontend: FrontendId,
    /// The frontend is sending heartbeats and serving.
    pub live: bool,
    /// Links on which the frontend is not serving although it is up (RFC 7031 §4.7), sorted.
    pub links_down: Vec<LinkId>,
    /// Source addresses of the relays that reach the frontend, sorted. `None` if not reported.
    pub relays_seen: Option<Vec<u128>>,
    /// See [`Heartbeat::addresses`].
    pub addresses: Vec<u128>,
}

/// A session was opened or resumed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    pub cluster: ClusterId,
    pub epoch: Epoch,
    /// The stream starts after this index.
    pub index: LogIndex,
    /// If false, a full load follows, and the session has no valid state until it completes.
    pub resumed: bool,
    /// The last batch that the store applied. Later batches must be resent.
    pub applied_sequence: UpdateSeq,
    /// The nonce of that batch; 0 if unknown.
    pub applied_nonce: u64,
    /// The configuration as of `index`; absent before the first was applied.
    pub network: Option<Arc<Network>>,
    /// The session that this one superseded (R6), unless it stopped cleanly; otherwise `Epoch::NONE`. Shown to
    /// operators, because it indicates a crash or a second process with this name.
    pub supersedes: Epoch,
    /// Whether the frontend is being drained, as of `index`.
    pub draining: bool,
    /// The secret from which clients' reconfigure keys are derived. None until a link needs it.
    pub reconfigure_secret: Option<ReconfigureSecret>,
    /// Number of Reconfigure commands so far, used to compute replay values (SV-405).
    pub reconfigure_commands: u64,
    /// Whether the load starts with hosts and reservations. A load without them means that none exist.
    pub hosts_follow: bool,
}

/// Why a connection was refused or closed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    pub reason: RefusalReason,
    /// The reason as text for operators.
    pub detail: String,
    /// With `NotLeader`: the leader's address, if it is known.
    pub leader_address: Option<String>,
}

/// The reason for a refusal. It decides what the frontend does next: try another node, open a new session, or stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalReason {
    /// This node is not the leader.
    NotLeader,
    /// A newer session of the same frontend exists (R6).
    Superseded,
    /// The session to resume is unknown or has fully expired. The frontend must open a new one.
    UnknownSession,
    /// Unsupported protocol version, or a message out of order.
    Protocol,
    /// The certificate does not allow it.
    Forbidden,
}

/// Maximum keys in a [`ToStore::HostRequest`].
pub const HOST_KEYS_MAX: usize = 64;

/// Part of a full state load. Each record is as of some index at or after `Welcome::index`.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct LoadChunk {
    /// Leases of the session's relationships.
    pub leases: Vec<Arc<Lease>>,
    /// Ranges of its relationships' pools.
    pub ranges: Vec<RangeRecord>,
    /// Registrations on links on which its relationships have pools.
    pub registrations: Vec<Arc<Registration>>,
    /// Hosts and reservations, of all links.
    pub hosts: Vec<HostEvent>,
    /// Set on the last chunk that contains hosts or reservations.
    pub hosts_done: bool,
    /// In the first chunk: the [shapes](HostKey::shape) of the store's hosts. `None` if the store is too old for
    /// [`ToStore::HostRequest`].
    pub host_shapes: Option<Vec<u8>>,
    /// Set if the chunk answers a [`ToStore::HostRequest`].
    pub host_request: Option<v1::QueryTag>,
    /// Set on the last chunk. The load is complete once the stream reaches this index.
    pub done: Option<LogIndex>,
}

/// The record that some ranges share, as sent to all sessions of their relationship.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeRecord {
    pub ranges: RangeBlock,
    /// `Epoch::NONE` if unowned.
    pub owner: Epoch,
    /// The owner's frontend, if any.
    pub frontend: Option<FrontendId>,
    /// The owning session has ended but not fully expired, so no new leases may be assigned from the range.
    pub closed: bool,
    /// The range was never granted before, and there are no leases in it.
    pub fresh: bool,
    /// Nothing can be adopted in the range (R7), so its owner was granted another one for new clients.
    pub replaced: bool,
}

impl RangeRecord {
    /// Adds the ranges of a later record, if that means the same as applying one after the other. Returns whether it did.
    pub fn append(&mut self, later: &Self) -> bool {
        let is_alike = *self
            == Self {
                ranges: self.ranges,
                ..later.clone()
            };
        is_alike && self.ranges.append(later.ranges)
    }

    /// One record for each range.
    pub fn split(&self) -> impl Iterator<Item = Self> {
        self.ranges.iter().map(|range| Self {
            ranges: range.into(),
            ..self.clone()
        })
    }
}

/// The part of one log entry that concerns one session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamEntry {
    pub index: LogIndex,
    /// In the order in which the state machine produced them.
    pub events: Vec<StoreEvent>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreEvent {
    /// One of this session's batches was applied.
    Batch(BatchOutcome),
    /// A lease record has changed. Changes by this session's own promises are not sent.
    Lease(Arc<Lease>),
    /// The store has dropped the record of this free lease.
    Forgotten(Arc<Lease>),
    /// Ranges were granted, closed, returned or reopened.
    Range(RangeRecord),
    /// Reports whether a pool has run out of ranges for this session.
    PoolExhausted { pool: PoolId, exhausted: bool },
    /// A new configuration.
    Network(Arc<Network>),
    /// A newer session of the same frontend was opened (R6). This session must stop assigning new leases.
    Superseded {
        /// The newer session.
        by: Epoch,
        /// The log index at which the session was superseded. It extends no lease that was created later (R2).
        at: LogIndex,
    },
    /// The partner has run out of ranges in a pool. This session should return any that it can spare.
    ReturnRanges {
        pool: PoolId,
        /// Maximum number of ranges to return.
        ranges: u32,
    },
    /// Starts or ends a drain. A draining frontend makes no new promises, returns its ranges and defers to its
    /// partners.
    Draining { on: bool },
    /// The cluster secret was created, so clients can receive keys.
    ReconfigureSecret(ReconfigureSecret),
    /// An operator requested a Reconfigure.
    Reconfigure(Arc<ReconfigureCommand>),
    /// A registration changed or ended. Also carries the store's record after it refuses this session's update.
    Registration(Arc<Registration>),
    /// A host or a reservation has changed.
    Host(HostEvent),
}

/// The result of a batch. Everything not refused is committed as of the entry's index.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchOutcome {
    pub sequence: UpdateSeq,
    /// Cluster time of the log entry that contained the batch.
    pub stamp: ClusterTime,
    /// The leader's wall-clock time at `stamp`. 0 if unknown.
    pub unix_ms: u64,
    /// Whether the batch extended the session's autonomy. It does not if the session was superseded or is past its
    /// deadline.
    pub extended: bool,
    /// Updates that had no effect. All others were applied, and acknowledged up to their `ack_until`.
    pub refused: Vec<UpdateOutcome>,
    pub unseen: Unseen,
}

/// A refused update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdateOutcome {
    pub prefix: Prefix,
    pub refusal: UpdateRefusal,
}

/// Why the store did not change a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum UpdateRefusal {
    /// The update would create a lease outside the ranges that are granted to the session (R1).
    NotGranted,
    /// Another client has the lease.
    OtherClient,
    /// Another session changed the record since (R2).
    ChangedSince,
    /// A Release or Decline of a lease of which there is no record.
    UnknownLease,
    /// No such pool generation.
    UnknownPool,
    /// The session has fully expired, so its updates are ignored (R4).
    Fenced,
    /// The lease cannot be adopted (R7): it once had a record, or its range was once reclaimed uncleanly.
    NotAdopted,
}

impl UpdateRefusal {
    /// Every refusal with its metric label.
    pub const LABELS: [(Self, &str); 7] = [
        (Self::NotGranted, "not_granted"),
        (Self::OtherClient, "other_client"),
        (Self::ChangedSince, "changed_since"),
        (Self::UnknownLease, "unknown_lease"),
        (Self::UnknownPool, "unknown_pool"),
        (Self::Fenced, "fenced"),
        (Self::NotAdopted, "not_adopted"),
    ];
}

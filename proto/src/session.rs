//! The messages between a frontend's session and the store, as checked types (docs/design/safety.md#message-ordering).
//!
//! From the frontend: one sequence of batches, numbered within the session's epoch. The content of a number never
//! changes. From the store: one stream in the order of the log, and answers outside that order. The Protobuf forms are
//! in `session.proto`, and `convert` converts them.

use crate::host::HostEvent;
use crate::lease::{Lease, LeaseUpdate};
use crate::network::Network;
use crate::reconfigure::{ReconfigureOrder, ReconfigureSecret};
use crate::registration::{Registration, RegistrationUpdate};
use crate::time::ClusterTime;
use crate::trace::{TraceFilter, TraceReport};
use crate::words::{
    BindingKey, Duid, Epoch, FrontendId, LinkId, LogIndex, PoolId, Prefix, RangeId, UpdateSeq,
};
use std::sync::Arc;

/// One client-facing interface (RFC 7031 §4.7). Nothing in it can be wrong, so the Protobuf form is used as it is.
pub use crate::v1::InterfaceHealth;

/// The version of the session protocol that this program uses. A store refuses a version that it does not know. It must
/// go on speaking version 3, which the frontends of the first release speak.
pub const PROTOCOL_VERSION: u32 = 3;

/// From a frontend to the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ToStore {
    /// First on every connection.
    Hello(Hello),
    /// The next batch in the session's sequence.
    Batch(Arc<SessionBatch>),
    /// A sign of life, sent every 200 ms.
    Heartbeat(Heartbeat),
    /// What does the store know of a client that this frontend does not know yet?
    Lookup {
        /// The link on which the client sits.
        link: LinkId,
        /// The client.
        duid: Duid,
    },
    /// Reports on clients that are traced.
    Trace(TraceReport),
    /// Who can have promised a lease of which there is no record? (R7)
    Inquire(Inquiry),
    /// Answers an inquiry that the store passed on: the lease does not belong to this client. If it does, the lease's
    /// record is the answer.
    Denied(Inquiry),
}

/// Asks who can have promised a lease that a client claims, and of which there is no record (R7). Why this is needed:
/// if a session promised the lease a moment ago, only that session knows. If the range has no owner, only the store
/// knows.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Inquiry {
    /// The binding of the client that claims the lease.
    pub binding: BindingKey,
    /// The claimed address or prefix.
    pub prefix: Prefix,
    /// The pool to which it belongs.
    pub pool: PoolId,
    /// The owner of its range may give it to the client if nobody has it.
    pub may_give: bool,
    /// The session that asks. The store fills this in.
    pub asker: Epoch,
}

/// Opens a session or resumes one.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Hello {
    /// The frontend that calls. Its certificate must have the same name.
    pub frontend: FrontendId,
    /// The session to resume; `Epoch::NONE` opens a new one.
    pub resume_epoch: Epoch,
    /// The session has applied every event up to this index.
    pub resume_index: LogIndex,
    /// Whether a load was completed in this session.
    pub loaded: bool,
    /// Whether the frontend obeys R10 (reservations). A frontend of the first release does not.
    pub knows_hosts: bool,
    /// A proof of the machine on which the frontend runs, if it has one (R6).
    pub host: Option<HostProof>,
}

/// Identifies the boot of the host on which a frontend's process runs, and the exclusive lock that it holds there (R6).
/// A process holds the lock as long as it lives. So a process that shows the same boot and lock with a higher `holding`
/// proves that the earlier process is gone.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HostProof {
    /// The kernel's random id of this boot.
    pub boot_id: [u8; 16],
    /// Identifies the lock file. It has random octets that were written into the file when it was made.
    pub lock_id: [u8; 16],
    /// A count that is raised each time the lock is taken. It tells this process from an earlier one, and from late
    /// messages of its own.
    pub holding: u64,
}

/// One numbered batch. The store takes each batch once, in order.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SessionBatch {
    /// The session.
    pub epoch: Epoch,
    /// Its number, from 1.
    pub sequence: UpdateSeq,
    /// Lease updates, at most one for each lease.
    pub updates: Vec<LeaseUpdate>,
    /// Requests for ranges.
    pub requests: Vec<RangeRequest>,
    /// Ranges that are given back. No lease in them is dirty or unacknowledged.
    pub returned: Vec<RangeId>,
    /// The session has applied every event up to this index. All updates that it made before that are in this batch or
    /// an earlier one.
    pub acked_index: LogIndex,
    /// Set for a clean stop: the session promises nothing after it sent this batch (R4, ending autonomy early).
    pub closing: bool,
    /// What clients told about their own addresses (RFC 9686), at most once for each address. The store takes these
    /// after the updates.
    pub registrations: Vec<RegistrationUpdate>,
    /// Updates of fixed leases (R10). `Adopt` is the claim of a client on a port. The `base_version` of a promise or
    /// claim is the reservation's `since`; that of a Release or Decline is how far the session had read.
    pub fixed: Vec<LeaseUpdate>,
    /// What the frontend knew of a cluster that is lost.
    pub handover: Option<Box<Handover>>,
}

/// A part of what a frontend knew in its last session with a cluster that is lost
/// (docs/design/safety.md#after-a-restore).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Handover {
    /// That session.
    pub epoch: Epoch,
    /// The version of the configuration that it had read.
    pub network_version: u64,
    /// A promise for each active lease, and a release for each lease that has ended and is not free.
    pub leases: Vec<LeaseUpdate>,
    /// Ranges that other sessions owned.
    pub ranges: Vec<RangeRecord>,
    /// Whether this is the last part.
    pub is_last: bool,
}

/// A request for ranges of one pool.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct RangeRequest {
    /// The pool.
    pub pool: PoolId,
    /// The number of ranges.
    pub ranges: u32,
    /// If set, exactly this range is wanted: a client names an address in it.
    pub slice: Option<u64>,
    /// The ranges are for the reserve. If the store has none left, nobody is to give any back for this.
    pub is_spare: bool,
}

impl RangeRequest {
    /// A request for any ranges of a pool, which clients need now.
    #[must_use]
    pub fn new(pool: PoolId, ranges: u32) -> Self {
        Self { pool, ranges, slice: None, is_spare: false }
    }
}

/// A sign of life, with the data by which the leader judges whether the frontend serves.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Heartbeat {
    /// The session.
    pub epoch: Epoch,
    /// Version of the network configuration in use.
    pub network_version: u64,
    /// Leases promised and not yet acknowledged.
    pub dirty_leases: u64,
    /// Health of each client-facing interface.
    pub interfaces: Vec<InterfaceHealth>,
    /// The addresses of relays heard in the last minute. Their number is limited.
    pub relays_heard: Vec<u128>,
    /// Whether the frontend answers its clients: it has loaded everything, and may make promises. While it does not say
    /// so, its partner answers for it.
    pub serving: bool,
    /// What was heard on each link since the last heartbeat; links without a client message are left out.
    pub links: Vec<LinkReport>,
}

/// What a frontend heard on one link since its last heartbeat (RFC 7031 §4.7).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkReport {
    /// The link.
    pub link: LinkId,
    /// Client messages heard.
    pub heard: u64,
    /// How many of these were repeated messages that the partner should have answered, and did not.
    pub unanswered: u64,
}

/// From the store to a frontend.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum FromStore {
    /// Answers Hello.
    Welcome(Welcome),
    /// Answers Hello, or ends a connection.
    Refused(Refused),
    /// A piece of the load.
    Load(LoadChunk),
    /// The part of one log entry that concerns this session. Entries come in the order of their index.
    Entry(StreamEntry),
    /// Answers a heartbeat.
    HeartbeatAnswer {
        /// The log index up to which the store node has applied the log.
        log_index: LogIndex,
        /// Whether the session was superseded, and its successor has ended. Then nobody serves under this frontend's
        /// name any more.
        successor_ended: bool,
    },
    /// How the leader judges a frontend of one of this session's relationships. The receiver itself is included.
    Liveness(Liveness),
    /// Answers a Lookup.
    Lookup {
        /// The link on which the client sits.
        link: LinkId,
        /// The client.
        duid: Duid,
        /// All leases of the client on this link.
        leases: Vec<Arc<Lease>>,
        /// The log index at which this was true.
        index: LogIndex,
    },
    /// All traces that are wanted from now on. They replace those sent before on this connection.
    Traces(Vec<TraceFilter>),
    /// Another session asks about a lease of a range that this one owns.
    Inquire(Inquiry),
    /// Answers an inquiry: the lease does not belong to this client. If it does, the lease's record is the answer.
    Denied(Inquiry),
}

/// How the leader judges whether one frontend serves. This decides only who answers, and never who may have an address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Liveness {
    /// The frontend that is judged.
    pub frontend: FrontendId,
    /// Whether the store hears it, and it serves.
    pub live: bool,
    /// Links on which it does not serve its clients though it lives (RFC 7031 §4.7), sorted.
    pub links_down: Vec<LinkId>,
    /// The source addresses of the relays that it hears, sorted. None if it has not reported them.
    pub relays_heard: Option<Vec<u128>>,
}

/// A session was opened or resumed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Welcome {
    /// The session.
    pub epoch: Epoch,
    /// The stream brings the entries after this index.
    pub index: LogIndex,
    /// If false, a load follows, and the session knows nothing until the load is complete.
    pub resumed: bool,
    /// The number of the last batch that the store has taken. Later batches must be sent again.
    pub applied_sequence: UpdateSeq,
    /// The configuration as of `index`; absent before the first was applied.
    pub network: Option<Arc<Network>>,
    /// The session of the same frontend that this one superseded (R6), if it had not stopped cleanly. Then it crashed,
    /// or another process of this name still runs. It is shown to operators. `Epoch::NONE` if there was none.
    pub supersedes: Epoch,
    /// Whether the frontend is being drained, as of `index`.
    pub draining: bool,
    /// The secret from which clients' reconfigure keys are derived. None until a link needs it.
    pub reconfigure_secret: Option<ReconfigureSecret>,
    /// The number of orders to ask clients that the cluster has given so far. Replay values are computed from it
    /// (SV-405).
    pub reconfigure_orders: u64,
    /// Whether the load begins with hosts and reservations. If a load follows without them, there are none.
    pub hosts_follow: bool,
}

/// Why a connection was not taken, or is ended.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Refused {
    /// The kind of reason.
    pub reason: RefusalReason,
    /// The reason as text for operators.
    pub detail: String,
    /// With `NotLeader`: the leader's address, if it is known.
    pub leader_address: Option<String>,
}

/// The reason for a refusal. It decides what the frontend does next: try another node, open a new session, or stop.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum RefusalReason {
    /// Another store node leads.
    NotLeader,
    /// A newer session of the same frontend exists (R6).
    Superseded,
    /// The session to be resumed is unknown or dead for certain: open a new one.
    UnknownSession,
    /// The other side speaks another protocol version, or broke the order.
    Protocol,
    /// The certificate does not allow it.
    Forbidden,
}

/// A piece of a load. Each record is as of some index at or after `Welcome::index`.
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
    /// Set on the last piece that has hosts or reservations.
    pub hosts_done: bool,
    /// Set on the last piece. The load is complete once the stream has brought everything up to this index.
    pub done: Option<LogIndex>,
}

/// The record of a range, as sent to all sessions of its relationship.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RangeRecord {
    /// The range.
    pub range: RangeId,
    /// The session that owns it. `Epoch::NONE`: nobody.
    pub owner: Epoch,
    /// The frontend of the session that owns it. None if it has no owner.
    pub frontend: Option<FrontendId>,
    /// The owner is gone, but not dead for certain. Nobody gives new leases from the range.
    pub closed: bool,
    /// The range was never granted before, and there are no leases in it.
    pub fresh: bool,
    /// Nothing can be adopted in the range (R7), so its owner was granted another one for new clients.
    pub replaced: bool,
}

/// The part of one log entry that concerns one session.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StreamEntry {
    /// The entry's log index.
    pub index: LogIndex,
    /// The events, in the order in which the machine decided them.
    pub events: Vec<StoreEvent>,
}

/// One event in the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum StoreEvent {
    /// One of this session's batches was taken.
    Batch(BatchOutcome),
    /// A lease record has changed. Changes by this session's own promises are not sent.
    Lease(Arc<Lease>),
    /// The store has dropped the record of this free lease. Frontends of the first release read it as `Lease`.
    Forgotten(Arc<Lease>),
    /// A range was granted, closed, given back or opened again.
    Range(RangeRecord),
    /// Says whether a pool has ranges left for this session.
    PoolDry {
        /// The pool.
        pool: PoolId,
        /// Whether no range can be granted now.
        dry: bool,
    },
    /// A new configuration.
    Network(Arc<Network>),
    /// A newer session of the same frontend was opened (R6). This session must give no new lease from now on.
    Superseded {
        /// The newer session.
        by: Epoch,
        /// The log index at which the session was superseded. It extends no lease that was created later (R2).
        at: LogIndex,
    },
    /// The partner has no range left in a pool. This session should give back ranges that it can spare.
    GiveBack {
        /// The pool.
        pool: PoolId,
        /// The most ranges to give back.
        ranges: u32,
    },
    /// This frontend is being drained: it must promise nothing new, give its ranges back and leave its clients to its
    /// partners. Or it is not drained any more.
    Draining {
        /// Whether it is being drained.
        on: bool,
    },
    /// The cluster has a secret from now on, so clients can get keys.
    ReconfigureSecret(ReconfigureSecret),
    /// Clients are to be asked for a message.
    Reconfigure(Arc<ReconfigureOrder>),
    /// A registration changed or ended. Or the store refused one that this session reported, and this is the one that
    /// it has.
    Registration(Arc<Registration>),
    /// A host or a reservation has changed.
    Host(HostEvent),
}

/// The answer to one batch. Everything in it is committed as of the entry's index, except what was refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BatchOutcome {
    /// The number of the batch.
    pub sequence: UpdateSeq,
    /// The cluster time of the entry that brought the batch.
    pub stamp: ClusterTime,
    /// Whether the batch extended the session's autonomy. It does not if the session was superseded or is past its
    /// deadline.
    pub extended: bool,
    /// The updates that changed nothing, with the reason. All others took effect, and the store has acknowledged what
    /// they asked for.
    pub refused: Vec<UpdateOutcome>,
}

/// A refused update.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct UpdateOutcome {
    /// The address or prefix of the lease.
    pub prefix: Prefix,
    /// Why it changed nothing.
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
    /// The session is dead for certain (R4): its late updates change nothing.
    Fenced,
    /// The lease cannot be adopted (R7): it once had a record, or its range was once taken back uncleanly.
    NotAdopted,
}

impl UpdateRefusal {
    /// Every refusal, with its name in metrics.
    pub const NAMED: [(Self, &str); 7] = [
        (Self::NotGranted, "not_granted"),
        (Self::OtherClient, "other_client"),
        (Self::ChangedSince, "changed_since"),
        (Self::UnknownLease, "unknown_lease"),
        (Self::UnknownPool, "unknown_pool"),
        (Self::Fenced, "fenced"),
        (Self::NotAdopted, "not_adopted"),
    ];
}

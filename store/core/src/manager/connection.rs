//! Per-connection state of the session manager.

use super::traces::TraceId;
use leasehold_model::session::{Heartbeat, Hello, Inquiry, Liveness};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex, Prefix, RangeId, UpdateSeq};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// Identifies a frontend connection. Assigned by the shell and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// Matches a proposed command to its outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// The kind of a proposed command.
#[derive(Debug, Clone, Copy)]
pub(super) enum Proposal {
    /// Opens a session.
    Open,
    /// Applies a batch from the journal of an earlier session.
    Journal,
    /// Reports a session that this node cannot account for.
    Report,
    /// Applies a session's batch. `closing` marks its last batch.
    Batch { closing: bool },
}

/// One connection of a frontend, from its Hello on.
///
/// ```text
/// Hello --journal applied--> new session proposed --opened--> stream
///   \---resumes-------------------------------------------------^
/// ```
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) frontend: FrontendId,
    /// Its proposals are held during the head start of a new leader (R11).
    pub(super) awaits_survivors: bool,
    /// The process has the state of a cluster that this one replaces.
    pub(super) has_handover: bool,
    /// The Hello, until the session that it requests is proposed.
    pub(super) opening: Option<Box<Hello>>,
    /// None until the session is opened.
    pub(super) stream: Option<Stream>,
    /// Number of proposals still awaiting an outcome.
    pub(super) in_flight: usize,
    /// When the wait for the next outcome started. Only meaningful while proposals are in flight.
    pub(super) waiting_since: LocalTime,
    /// Set after a late outcome: until this time, the frontend may still time out before reading it.
    pub(super) may_give_up_until: LocalTime,
    /// Queued inquiries about unrecorded leases, each with the token of the last command proposed before it. An
    /// inquiry is resolved only after a later command from this connection commits.
    pub(super) inquiries: VecDeque<(Token, Inquiry)>,
}

/// A frontend that disconnects after waiting this long for an outcome is assumed to be seeking another leader.
/// Frontends do so after 5 s without a commit (e.g. without a quorum), and return if they find none.
const COMMIT_STALL_THRESHOLD: Duration = Duration::from_secs(4);
/// Window in which an outcome and a disconnect may cross in transit.
const CROSSING_WINDOW: Duration = Duration::from_millis(500);

impl Connection {
    pub(super) fn record_proposal(&mut self, now: LocalTime) {
        if self.in_flight == 0 {
            self.waiting_since = now;
        }
        self.in_flight += 1;
    }

    pub(super) fn record_outcome(&mut self, now: LocalTime) {
        if self.is_stalled(now) {
            self.may_give_up_until = now + CROSSING_WINDOW;
        }
        self.waiting_since = now;
        self.in_flight = self.in_flight.saturating_sub(1);
    }

    /// Whether the session has a load or a catch-up in progress, and is ready for more.
    pub(super) fn wants_chunk(&self) -> bool {
        self.stream
            .as_ref()
            .is_some_and(|stream| !stream.paused && !stream.is_up_to_date())
    }

    /// Whether a disconnect at `now` means that the frontend is seeking another leader.
    pub(super) fn is_seeking_leader(&self, now: LocalTime) -> bool {
        self.is_stalled(now) || now < self.may_give_up_until
    }

    fn is_stalled(&self, now: LocalTime) -> bool {
        self.in_flight > 0 && now >= self.waiting_since + COMMIT_STALL_THRESHOLD
    }
}

/// A session's stream state, created on Welcome.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) epoch: Epoch,
    pub(super) welcomed_at: LocalTime,
    /// Set while the session catches up from the history: the last log index sent.
    pub(super) catching_up: Option<LogIndex>,
    /// Set while the session loads a snapshot.
    pub(super) load: Option<Load>,
    /// Backpressure: the frontend is not reading fast enough.
    pub(super) paused: bool,
    /// A previously serving session still counts as serving until this time while it reloads its leases.
    pub(super) reloads_until: Option<LocalTime>,
    /// The liveness last sent to this session, for its partners and its own frontend.
    pub(super) sent_liveness: BTreeMap<FrontendId, Liveness>,
    /// The traces last sent to this session.
    pub(super) sent_traces: Vec<TraceId>,
    pub(super) heartbeat: Option<LastHeartbeat>,
    pub(super) draining: Progress,
}

/// A session's last heartbeat.
#[derive(Debug)]
pub(super) struct LastHeartbeat {
    pub(super) arrived_at: LocalTime,
    pub(super) message: Heartbeat,
}

/// When a session last reported leases, or had none to report (FO-708).
#[derive(Debug, Clone, Copy)]
pub(super) struct Progress {
    pub(super) applied: UpdateSeq,
    pub(super) at: LocalTime,
}

/// The position of a load. Phases run in declaration order.
#[derive(Debug, Clone, Copy)]
pub(super) enum Load {
    Hosts {
        /// The number of the next row.
        from: u64,
    },
    Reservations {
        /// The last one sent.
        after: Option<Prefix>,
    },
    Ranges {
        /// The last range scanned.
        after: Option<RangeId>,
    },
    Leases {
        /// The last prefix scanned.
        after: Option<Prefix>,
    },
    Registrations {
        /// The last address scanned.
        after: Option<u128>,
    },
}

impl Stream {
    /// Whether the session has been sent everything that concerns it.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.catching_up.is_none() && self.load.is_none()
    }
}

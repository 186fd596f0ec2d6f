//! What the hub holds about one connection.

use super::{Token, TraceId};
use leasehold_proto::session::{Heartbeat, Inquiry, Liveness};
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{Epoch, FrontendId, LogIndex, Prefix, RangeId, UpdateSeq};
use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

/// What a proposed command does.
#[derive(Debug, Clone, Copy)]
pub(super) enum Proposal {
    /// Opens a session.
    Open,
    /// Takes a batch of a session. `closing`: it is the session's last batch.
    Batch { closing: bool },
}

/// One connection of a frontend, from its Hello on.
///
/// ```text
/// Hello --new session proposed--> (no stream) --opened--> stream
///   \---resumes---------------------------------------------^
/// ```
#[derive(Debug)]
pub(super) struct Connection {
    pub(super) frontend: FrontendId,
    /// Whether the frontend obeys R10 (reservations).
    pub(super) knows_hosts: bool,
    /// None until the session is opened.
    pub(super) stream: Option<Stream>,
    /// Commands proposed whose outcome is not known.
    pub(super) unanswered: usize,
    /// While there are any: since when no outcome has come.
    pub(super) waits_since: LocalTime,
    /// An outcome came so late that the frontend may have given up before it read it. This holds until this moment.
    pub(super) may_give_up_until: LocalTime,
    /// The session's inquiries about leases without a record. Each stands with the last command that was proposed
    /// before it. An inquiry is judged only after a later command of this connection is committed.
    pub(super) inquiries: VecDeque<(Token, Inquiry)>,
}

/// If a frontend has had no outcome for this long and disconnects, it is taken to look for another leader. Frontends do
/// that after 5 s without a commit, as happens without a majority, and come back here if there is no other leader.
const COMMITS_NOTHING: Duration = Duration::from_secs(4);
/// How long an outcome and the end of the connection may take to cross each other.
const CROSS_WITHIN: Duration = Duration::from_millis(500);

impl Connection {
    pub(super) fn note_proposal(&mut self, now: LocalTime) {
        if self.unanswered == 0 {
            self.waits_since = now;
        }
        self.unanswered += 1;
    }

    pub(super) fn note_outcome(&mut self, now: LocalTime) {
        if self.has_waited_long(now) {
            self.may_give_up_until = now + CROSS_WITHIN;
        }
        self.waits_since = now;
        self.unanswered = self.unanswered.saturating_sub(1);
    }

    /// Whether the end of this connection means that the frontend looks for another leader.
    pub(super) fn looks_elsewhere(&self, now: LocalTime) -> bool {
        self.has_waited_long(now) || now < self.may_give_up_until
    }

    fn has_waited_long(&self, now: LocalTime) -> bool {
        self.unanswered > 0 && now >= self.waits_since + COMMITS_NOTHING
    }
}

/// The stream of a session that was welcomed.
#[derive(Debug)]
pub(super) struct Stream {
    pub(super) epoch: Epoch,
    pub(super) welcomed_at: LocalTime,
    /// Set while the session catches up from the history: the last log index sent.
    pub(super) catching_up: Option<LogIndex>,
    /// Set while the session loads a snapshot.
    pub(super) load: Option<Load>,
    /// The frontend reads more slowly than the hub sends.
    pub(super) paused: bool,
    /// Until then the session counts as serving while it loads its leases, since it served before.
    pub(super) reloads_until: Option<LocalTime>,
    /// The liveness of the partners and of its own frontend, as last sent to this session.
    pub(super) told: BTreeMap<FrontendId, Liveness>,
    /// The traces of which this session was told.
    pub(super) told_traces: Vec<TraceId>,
    /// The last heartbeat, and when it came.
    pub(super) heartbeat: Option<(LocalTime, Heartbeat)>,
    pub(super) draining: Progress,
}

/// When a session last told the store what it had promised, or had nothing to tell (FO-708).
#[derive(Debug, Clone, Copy)]
pub(super) struct Progress {
    pub(super) applied: UpdateSeq,
    pub(super) at: LocalTime,
}

/// How far a load has come, in this order.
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
        /// The last range looked at.
        after: Option<RangeId>,
    },
    Leases {
        /// The last prefix looked at.
        after: Option<Prefix>,
    },
    Registrations {
        /// The last address looked at.
        after: Option<u128>,
    },
}

impl Stream {
    /// Whether the session has been sent everything that concerns it.
    pub(super) fn is_up_to_date(&self) -> bool {
        self.catching_up.is_none() && self.load.is_none()
    }
}

impl Connection {
    pub(super) fn wants_piece(&self) -> bool {
        self.stream.as_ref().is_some_and(|s| !s.paused && (s.load.is_some() || s.catching_up.is_some()))
    }
}

//! The session with the store: opening, resuming, and scheduling outgoing messages.
//!
//! A [`Session`] holds the connection, the partners' status, and the sequence numbers, lifecycle and time bounds of
//! the current epoch. An epoch outlives any single [`Connection`] to a store node. This module changes no lease.
//!
//! If the store does not recognise the session, a new one is opened. Unreported updates are void, because the store
//! has waited for any such promise to expire (R4). A superseded session (R6) extends known leases while its autonomy
//! lasts, but assigns no new ones. If its successor ends, it reports all its promises, and the process then opens a
//! new session.

mod batches;
mod catch_up;
mod connection;
mod cursor;
mod lifecycle;
mod partners;
mod protocol;
mod replies;
mod schedule;
mod time;

pub use partners::ServiceStatus;
pub(super) use schedule::{IN_FLIGHT_MAX, Queued};

pub use time::PAUSE_MAX;

use batches::Batches;
use connection::Connection;
use cursor::EventCursor;
use leasehold_model::session::{FileAuthor, HostProof, Predecessor, PreviousSession};
use leasehold_proto::histogram::Histogram;
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LinkId, LogIndex, UpdateSeq};
use partners::Partners;
use std::time::Duration;
use time::SessionTime;
pub(super) use time::UpdateTime;

/// Long enough for a reconnect and a commit on slow disks, but shorter than any client's retransmission time.
pub(in crate::engine) const CATCH_UP_TIMEOUT: Duration = Duration::from_millis(300);

/// This frontend's session with the store.
pub(crate) struct Session {
    frontend: FrontendId,
    /// Proof of holding this machine's lock, sent with each Hello (R6).
    host: Option<HostProof>,
    /// The latest epoch as of the last connection attempt, sent with each Hello (R11).
    pub(super) previous: Option<Box<PreviousSession>>,
    /// What earlier processes left on this machine, sent with each Hello until there is a session (R12).
    pub(super) predecessor: Predecessor,
    /// The cluster had no Reconfigure secret at the last Welcome, and has sent none since.
    pub(super) awaits_first_secret: bool,
    connection: Connection,
    partners: Partners,
    /// The configured packet delay, send time and clock drift (R4).
    timing: Timing,
    /// Round-trip times of batches.
    round_trips: Histogram,

    // The remaining fields belong to one epoch.
    cluster: ClusterId,
    epoch: Epoch,
    lifecycle: Lifecycle,
    /// The store has batches that this process does not remember, because its machine was reverted.
    is_reverted: bool,
    stop: Stop,
    is_draining: bool,
    /// Set once everything is reported and the next connection should open a new session. Nothing is promised before
    /// this time, because it would have to be reported first.
    reopen_deadline: Option<LocalTime>,
    /// When the store stopped extending the session because this frontend is in no relationship.
    unassigned_since: Option<LocalTime>,
    catching_up: Option<CatchUp>,
    /// After a resume, the batch whose response follows all missed events.
    replay_barrier: Option<UpdateSeq>,
    events: EventCursor,
    batches: Batches,
    time: SessionTime,
    is_loaded: bool,
    /// A load has completed, and no records have been dropped as stale since.
    knows_all: bool,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Lifecycle {
    /// The frontend's current session.
    #[default]
    Current,
    /// Past its deadline; the store no longer extends it.
    Lapsed,
    /// A newer session of this frontend was opened at log index `at` (R6).
    Superseded {
        at: LogIndex,
        was_lapsed: bool,
        successor: Successor,
    },
}

/// The state of the session that superseded this one.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Successor {
    /// Not known to have ended.
    Running,
    /// First reported as ended at this time.
    Ended(LocalTime),
    /// Ended long enough ago for this process to reclaim the name.
    Replaced,
}

/// Progress of a clean shutdown. It applies to the process, so it outlives the session.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Stop {
    #[default]
    NotStarted,
    /// Reporting the remaining updates.
    Flushing,
    /// The closing batch has been built. Nothing follows it.
    Closing,
    /// The store has applied the closing batch.
    Closed,
}

impl Stop {
    /// The state to carry over to a replacement session, which must be closed too.
    fn in_next_session(self) -> Self {
        if self == Self::Closing {
            Self::Flushing
        } else {
            self
        }
    }
}

/// The batch whose response completes the catch-up, and the deadline for it.
#[derive(Debug, Clone, Copy)]
struct CatchUp {
    batch: UpdateSeq,
    until: LocalTime,
    /// When the process stopped reading its partner's updates, if it stalled.
    stalled_since: Option<LocalTime>,
    /// The store has just marked this frontend live again, which the partner may not have seen yet.
    was_down: bool,
}

impl Session {
    pub(super) fn new(frontend: FrontendId) -> Self {
        Self {
            frontend,
            host: None,
            previous: None,
            predecessor: Predecessor::default(),
            awaits_first_secret: false,
            is_reverted: false,
            cluster: ClusterId::NONE,
            connection: Connection::default(),
            partners: Partners::default(),
            timing: Timing::default(),
            round_trips: Histogram::default(),
            epoch: Epoch::NONE,
            lifecycle: Lifecycle::default(),
            stop: Stop::default(),
            is_draining: false,
            reopen_deadline: None,
            unassigned_since: None,
            catching_up: None,
            replay_barrier: None,
            events: EventCursor::default(),
            batches: Batches::default(),
            time: SessionTime::default(),
            is_loaded: false,
            knows_all: false,
        }
    }

    /// Starts over in a new epoch.
    pub(super) fn replace(&mut self, epoch: Epoch) {
        let new = Self::new(self.frontend.clone());
        let old = std::mem::replace(self, new);
        self.epoch = epoch;
        self.stop = old.stop.in_next_session();

        // These belong to the process rather than to an epoch.
        self.host = old.host;
        self.connection = old.connection;
        self.partners = old.partners;
        self.timing = old.timing;
        self.round_trips = old.round_trips;
        self.previous = old.previous;
    }

    /// `Epoch::NONE` until the store has opened the session.
    pub(crate) fn epoch(&self) -> Epoch {
        self.epoch
    }

    /// The cluster that opened the session, if its release reports an ID.
    pub(super) fn cluster(&self) -> ClusterId {
        self.cluster
    }

    /// The number of the next batch.
    pub(super) fn next_sequence(&self) -> UpdateSeq {
        self.batches.next
    }

    /// The last batch that was built.
    pub(super) fn last_built(&self) -> UpdateSeq {
        UpdateSeq(self.batches.next.0 - 1)
    }

    /// The last batch that the store is known to have applied.
    pub(super) fn last_answered(&self) -> UpdateSeq {
        self.in_flight()
            .next()
            .map_or(self.last_built(), |batch| UpdateSeq(batch.sequence.0 - 1))
    }

    /// Identifies this session in local files. `None` if it cannot vouch for its own updates.
    pub(super) fn author(&self) -> Option<FileAuthor> {
        if self.epoch.is_none() || self.is_reverted {
            return None;
        }
        Some(FileAuthor {
            cluster: self.cluster,
            epoch: self.epoch,
            host: self.host?,
        })
    }

    /// A log index that had been read at least the safety margin ago, and that the records reflect.
    pub(super) fn read_before_margin(&self) -> LogIndex {
        self.events.read_before_margin
    }

    /// The store has decided all updates below this position in the queue.
    pub(super) fn decided_before(&self) -> u64 {
        self.batches.decided_before
    }

    /// Sets the proof sent to the store with each Hello (R6).
    pub(crate) fn set_host_proof(&mut self, proof: Option<HostProof>) {
        self.host = proof;
    }

    pub(crate) fn frontend(&self) -> &FrontendId {
        &self.frontend
    }

    /// Whether the store has accepted the current connection.
    pub(crate) fn is_connected(&self) -> bool {
        self.connection.is_welcomed()
    }

    /// Whether the load is complete. Stays true while disconnected, although the records become stale.
    pub(crate) fn is_loaded(&self) -> bool {
        self.is_loaded
    }

    /// Whether all leases of every known client have records.
    pub(super) fn knows_all(&self) -> bool {
        self.knows_all
    }

    /// Records that leases were dropped whose state is unknown until they are loaded again.
    pub(super) fn mark_incomplete(&mut self) {
        self.knows_all = false;
    }

    /// The log index up to which the store's events have been applied.
    pub(crate) fn events_read(&self) -> LogIndex {
        self.events.read
    }

    /// The upper bound on cluster time; `None` until the store has supplied one in this session.
    pub(crate) fn cluster_time_at_most(&self, now: LocalTime) -> Option<ClusterTime> {
        self.time.now_at_most(now, &self.timing)
    }

    /// The time on the leader's wall clock, if it is known.
    pub(crate) fn unix_ms(&self, now: LocalTime) -> Option<u64> {
        self.time.unix_ms(now)
    }

    pub(in crate::engine::leases) fn update_time(&self, now: LocalTime) -> UpdateTime {
        UpdateTime {
            unix_ms: self.unix_ms(now).unwrap_or(0),
        }
    }

    pub(crate) fn timing(&self) -> Timing {
        self.timing
    }

    /// How long after a Reply was computed a message may arrive that the client sent without having seen it.
    pub(super) fn round_trip_max(&self) -> Duration {
        Duration::from_millis(
            u64::from(self.timing.send_ms) + 2 * u64::from(self.timing.packet_delay_ms),
        )
    }

    /// See `Partners::was_recently_disconnected`.
    pub(crate) fn was_recently_disconnected(&self, now: LocalTime) -> bool {
        self.partners.was_recently_disconnected(now)
    }

    /// When this frontend lost its connection to the store, unless it is connected again.
    pub(crate) fn disconnected_since(&self) -> Option<LocalTime> {
        self.partners.disconnected_since
    }

    /// See `Partners::is_joining`.
    pub(crate) fn is_joining(&self, now: LocalTime, partner: &FrontendId) -> bool {
        self.partners.is_joining(now, partner)
    }

    pub(super) fn time(&self) -> &SessionTime {
        &self.time
    }

    pub(super) fn round_trips(&self) -> &Histogram {
        &self.round_trips
    }

    /// A partner's reported status on a link. `relay` is the datagram's source address if it was relayed.
    pub(crate) fn service_of(
        &self,
        frontend: &FrontendId,
        link: LinkId,
        relay: Option<u128>,
    ) -> ServiceStatus {
        self.partners.service(frontend, link, relay)
    }

    /// Like [`Session::service_of`], for this frontend.
    pub(crate) fn own_service(&self, link: LinkId, relay: Option<u128>) -> ServiceStatus {
        if !self.is_connected() {
            return ServiceStatus::HEALTHY;
        }
        self.partners.service(&self.frontend, link, relay)
    }
}

//! The session table, which also tracks each frontend's current session.

use crate::machine::records::Records;
use crate::machine::rows::FromDisk;
use leasehold_proto::session::HostProof;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex, UpdateSeq};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

/// One session of a frontend.
///
/// ```text
/// open --newer session---------> superseded --R4--> dead for certain --> forgotten
///   |---deadline passed---------> ended ------R4--> dead for certain
///   |---declared down-----------> ended, as of now
///   +---closing batch-----------> closed (dead at once: nothing is left to wait for)
/// ```
/// An operator's declaration, or the proof of a newer session, moves the deadline to now (R4, R6).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(in crate::machine) struct Session {
    pub(in crate::machine) frontend: FrontendId,
    pub(in crate::machine) applied_sequence: UpdateSeq,
    /// Cluster time of the last extension.
    pub(in crate::machine) extended_at: ClusterTime,
    /// The session has read every event up to this index.
    pub(in crate::machine) acked_index: LogIndex,
    pub(in crate::machine) superseded_by: Option<Epoch>,
    /// The log index at which the session was superseded. 0 if it was not.
    pub(in crate::machine) superseded_index: LogIndex,
    /// Proof of the host that the frontend runs on, if it sent one.
    pub(in crate::machine) host: Option<HostProof>,
    /// When a later process on the same host showed that it holds this session's lock (R6).
    pub(in crate::machine) proven_terminated: Option<ClusterTime>,
    /// When an operator declared the frontend down (R4).
    pub(in crate::machine) declared_down: Option<ClusterTime>,
    /// The highest `acked_until` that the session can have seen. Set once it is proven terminated, removed or
    /// evicted.
    pub(in crate::machine) knows_until: Option<ClusterTime>,
    /// When its last batch was applied after it was superseded, or zero if none was.
    pub(in crate::machine) last_batch_at: ClusterTime,
    pub(in crate::machine) closed: bool,
    pub(in crate::machine) ended: bool,
    pub(in crate::machine) opened_at: ClusterTime,
}

impl Session {
    pub(super) fn new(frontend: FrontendId, host: Option<HostProof>, now: ClusterTime) -> Self {
        Self {
            frontend,
            applied_sequence: UpdateSeq(0),
            extended_at: now,
            acked_index: LogIndex(0),
            superseded_by: None,
            superseded_index: LogIndex(0),
            host,
            proven_terminated: None,
            declared_down: None,
            knows_until: None,
            last_batch_at: ClusterTime::ZERO,
            closed: false,
            ended: false,
            opened_at: now,
        }
    }

    /// Whether the session was superseded or has ended. It will never be extended again.
    pub(in crate::machine) fn is_terminated(&self) -> bool {
        self.superseded_by.is_some() || self.ended
    }

    /// When its autonomy was ended early (R4). None if it was not.
    pub(in crate::machine) fn autonomy_ended(&self) -> Option<ClusterTime> {
        match (self.proven_terminated, self.declared_down) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        }
    }

    pub(in crate::machine) fn to_row(&self, epoch: Epoch) -> v1::SessionRow {
        v1::SessionRow {
            epoch: epoch.0,
            frontend: self.frontend.as_str().to_owned(),
            applied_sequence: self.applied_sequence.0,
            extended_at_ms: self.extended_at.as_millis(),
            acked_index: self.acked_index.0,
            superseded_by: self.superseded_by.unwrap_or_default().0,
            closed: self.closed,
            ended: self.ended,
            opened_at_ms: self.opened_at.as_millis(),
            superseded_index: self.superseded_index.0,
            host: self.host.as_ref().map(Into::into),
            proven_gone_ms: self.proven_terminated.map(ClusterTime::as_millis),
            declared_down_ms: self.declared_down.map(ClusterTime::as_millis),
            removed_ms: self.knows_until.map(ClusterTime::as_millis),
            told_at_ms: self.last_batch_at.as_millis(),
        }
    }

    pub(in crate::machine) fn from_row(row: &v1::SessionRow) -> Result<Self, String> {
        Ok(Self {
            frontend: FrontendId::new(&row.frontend).map_err(|e| e.to_string())?,
            applied_sequence: UpdateSeq(row.applied_sequence),
            extended_at: ClusterTime::from_millis(row.extended_at_ms),
            acked_index: LogIndex(row.acked_index),
            superseded_by: (row.superseded_by != 0).then_some(Epoch(row.superseded_by)),
            superseded_index: LogIndex(row.superseded_index),
            host: row.host.as_ref().map(HostProof::try_from).transpose().map_err(|e| e.to_string())?,
            proven_terminated: row.proven_gone_ms.map(ClusterTime::from_millis),
            declared_down: row.declared_down_ms.map(ClusterTime::from_millis),
            knows_until: row.removed_ms.map(ClusterTime::from_millis),
            last_batch_at: ClusterTime::from_millis(row.told_at_ms),
            closed: row.closed,
            ended: row.ended,
            opened_at: ClusterTime::from_millis(row.opened_at_ms),
        })
    }
}

/// All sessions that may still matter, plus each frontend's latest. Dereferences to a read-only map.
#[derive(Debug, Default)]
pub(in crate::machine) struct SessionTable {
    records: Records<Epoch, Session>,
    current: BTreeMap<FrontendId, Epoch>,
}

impl Deref for SessionTable {
    type Target = BTreeMap<Epoch, Session>;

    fn deref(&self) -> &BTreeMap<Epoch, Session> {
        &self.records
    }
}

impl SessionTable {
    /// Adds a frontend's new session and returns its previous one.
    pub(super) fn open(&mut self, epoch: Epoch, session: Session) -> Option<Epoch> {
        let before = self.current.insert(session.frontend.clone(), epoch);
        self.records.insert(epoch, session);
        before
    }

    pub(super) fn get_mut(&mut self, epoch: Epoch) -> Option<&mut Session> {
        self.records.get_mut(&epoch)
    }

    /// Forgets a session that was superseded, or whose frontend was removed.
    pub(super) fn forget(&mut self, epoch: Epoch) {
        if let Some(session) = self.records.remove(&epoch)
            && self.current.get(&session.frontend) == Some(&epoch)
        {
            self.current.remove(&session.frontend);
        }
    }

    /// The newest session of a frontend.
    pub(in crate::machine) fn current(&self, frontend: &FrontendId) -> Option<Epoch> {
        self.current.get(frontend).copied()
    }

    /// Whether every session has acknowledged a log index, or has stopped cleanly.
    pub(in crate::machine) fn all_acked(&self, index: LogIndex) -> bool {
        self.records.values().all(|session| session.closed || session.acked_index >= index)
    }

    /// Loads a session from its row.
    pub(in crate::machine) fn load(&mut self, epoch: Epoch, session: FromDisk<Session>) {
        let session = session.into_record();
        if session.superseded_by.is_none() {
            self.current.insert(session.frontend.clone(), epoch);
        }
        self.records.load(epoch, session);
    }

    pub(in crate::machine) fn take_changed(&mut self) -> BTreeSet<Epoch> {
        self.records.take_changed()
    }
}

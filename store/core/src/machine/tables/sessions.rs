//! The session table, which also tracks each frontend's current session and each relationship's members.

use super::records::Records;
use leasehold_model::session::HostProof;
use leasehold_proto::convert::ConvertError;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{
    Duid, Epoch, FrontendId, LogIndex, RangeId, RelationshipId, UpdateSeq,
};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Deref;

/// One session of a frontend.
///
/// ```text
/// open --newer session---------> superseded --R4--> fully expired --> deleted
///   |---deadline passed---------> ended ------R4--> fully expired
///   |---declared down-----------> ended, as of now
///   +---closing batch-----------> closed (fully expired at once: nothing is left to wait for)
/// ```
/// An operator's declaration, or the proof of a newer session, moves the deadline to now (R4, R6).
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Session {
    pub(crate) frontend: FrontendId,
    pub(crate) applied_sequence: UpdateSeq,
    /// The nonce of that batch; 0 if unknown.
    pub(crate) applied_nonce: u64,
    /// Working sets with a lower version are outdated (R12). `None` if the session was opened in a format that did
    /// not record this.
    pub(crate) working_set_version: Option<u64>,
    /// The ranges in which its terminated process may have unreported leases. Set until the others are freed (R12).
    pub(crate) working_set: Option<BTreeSet<RangeId>>,
    /// A batch from its journal was applied, so delayed batches from its process are ignored (R12).
    pub(crate) journal_accepted: bool,
    /// Cluster time of the last extension.
    pub(crate) extended_at: ClusterTime,
    /// The session has read every event up to this index.
    pub(crate) acked_index: LogIndex,
    pub(crate) superseded_by: Option<Epoch>,
    /// The log index at which the session was superseded. 0 if it was not.
    pub(crate) superseded_index: LogIndex,
    /// Proof of the host that the frontend runs on, if it sent one.
    pub(crate) host: Option<HostProof>,
    /// When a later process on the same host showed that it holds this session's lock (R6) or working set (R12).
    pub(crate) proven_terminated: Option<ClusterTime>,
    /// The log index of that proof; 0 if unknown.
    pub(crate) terminated_index: LogIndex,
    /// When an operator declared the frontend down (R4).
    pub(crate) declared_down: Option<ClusterTime>,
    /// The highest `acked_until` that the session can have seen. Set once it can learn nothing more: its process
    /// is proven terminated, an operator removed its frontend, or it was evicted.
    pub(crate) knows_until: Option<ClusterTime>,
    /// When its last batch was applied after it was superseded, or zero if none was.
    pub(crate) last_batch_at: ClusterTime,
    pub(crate) closed: bool,
    pub(crate) ended: bool,
    pub(crate) opened_at: ClusterTime,
}

impl Session {
    pub(crate) fn new(frontend: FrontendId, host: Option<HostProof>, now: ClusterTime) -> Self {
        Self {
            frontend,
            applied_sequence: UpdateSeq(0),
            applied_nonce: 0,
            working_set_version: None,
            working_set: None,
            journal_accepted: false,
            extended_at: now,
            acked_index: LogIndex(0),
            superseded_by: None,
            superseded_index: LogIndex(0),
            host,
            proven_terminated: None,
            terminated_index: LogIndex(0),
            declared_down: None,
            knows_until: None,
            last_batch_at: ClusterTime::ZERO,
            closed: false,
            ended: false,
            opened_at: now,
        }
    }

    /// Whether the session was superseded or has ended. It will never be extended again, but its process may still
    /// be running and extending leases (compare `proven_terminated`).
    pub(crate) fn is_terminated(&self) -> bool {
        self.superseded_by.is_some() || self.ended
    }

    /// When its autonomy was ended early (R4). None if it was not.
    pub(crate) fn autonomy_ended(&self) -> Option<ClusterTime> {
        match (self.proven_terminated, self.declared_down) {
            (Some(a), Some(b)) => Some(a.min(b)),
            (a, b) => a.or(b),
        }
    }

    pub(crate) fn to_row(&self, epoch: Epoch) -> v1::SessionRow {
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
            applied_nonce: self.applied_nonce,
            working_set_version: self.working_set_version,
            working_set: self.working_set.as_ref().map(|set| v1::RangeList {
                ranges: set.iter().map(|range| (*range).into()).collect(),
            }),
            journal_accepted: self.journal_accepted,
            terminated_index: self.terminated_index.0,
        }
    }

    pub(crate) fn from_row(row: &v1::SessionRow) -> Result<Self, ConvertError> {
        Ok(Self {
            frontend: FrontendId::new(&row.frontend)?,
            applied_sequence: UpdateSeq(row.applied_sequence),
            applied_nonce: row.applied_nonce,
            working_set_version: row.working_set_version,
            working_set: row
                .working_set
                .as_ref()
                .map(|set| set.ranges.iter().map(RangeId::from).collect()),
            journal_accepted: row.journal_accepted,
            terminated_index: LogIndex(row.terminated_index),
            extended_at: ClusterTime::from_millis(row.extended_at_ms),
            acked_index: LogIndex(row.acked_index),
            superseded_by: (row.superseded_by != 0).then_some(Epoch(row.superseded_by)),
            superseded_index: LogIndex(row.superseded_index),
            host: row.host.as_ref().map(HostProof::try_from).transpose()?,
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
pub(crate) struct SessionTable {
    records: Records<Epoch, Session>,
    current: BTreeMap<FrontendId, Epoch>,
    pub(crate) epoch_counter: u64,
    /// The frontends whose sessions may know each relationship's leases.
    pub(crate) relationships: Records<RelationshipId, Members>,
    /// Frontends that left a relationship and may own ranges there. Rebuilt on load.
    pub(crate) former_partners: BTreeSet<(RelationshipId, FrontendId)>,
}

impl Deref for SessionTable {
    type Target = BTreeMap<Epoch, Session>;

    fn deref(&self) -> &BTreeMap<Epoch, Session> {
        &self.records
    }
}

impl SessionTable {
    /// Adds a frontend's new session and returns its previous one.
    pub(crate) fn open(&mut self, epoch: Epoch, session: Session) -> Option<Epoch> {
        let before = self.current.insert(session.frontend.clone(), epoch);
        self.records.insert(epoch, session);
        before
    }

    pub(crate) fn get_mut(&mut self, epoch: Epoch) -> Option<&mut Session> {
        self.records.get_mut(&epoch)
    }

    /// Forgets a session that was superseded, or whose frontend was removed.
    pub(crate) fn forget(&mut self, epoch: Epoch) {
        if let Some(session) = self.records.remove(&epoch)
            && self.current.get(&session.frontend) == Some(&epoch)
        {
            self.current.remove(&session.frontend);
        }
    }

    /// The newest session of a frontend.
    pub(crate) fn current(&self, frontend: &FrontendId) -> Option<Epoch> {
        self.current.get(frontend).copied()
    }

    /// Whether every session has acknowledged a log index, or has stopped cleanly.
    pub(crate) fn all_acked(&self, index: LogIndex) -> bool {
        self.records
            .values()
            .all(|session| session.closed || session.acked_index >= index)
    }

    /// Loads a session from its row.
    pub(crate) fn load(&mut self, epoch: Epoch, session: Session) {
        if session.superseded_by.is_none() {
            self.current.insert(session.frontend.clone(), epoch);
        }
        self.records.load(epoch, session);
    }

    pub(crate) fn take_changed(&mut self) -> BTreeSet<Epoch> {
        self.records.take_changed()
    }

    /// Whether a frontend is a partner, or a former one that may still have leases to report.
    pub(crate) fn is_member(&self, relationship: RelationshipId, frontend: &FrontendId) -> bool {
        self.relationships
            .get(&relationship)
            .is_some_and(|m| m.frontends.contains_key(frontend))
    }

    /// Relationships in which a frontend is, or recently was, a partner.
    pub(crate) fn relationships_of<'a>(
        &'a self,
        frontend: &'a FrontendId,
    ) -> impl Iterator<Item = RelationshipId> {
        self.relationships
            .iter()
            .filter(|(_, m)| m.frontends.contains_key(frontend))
            .map(|(r, _)| *r)
    }

    pub(crate) fn of_frontend(&self, frontend: &FrontendId) -> Vec<Epoch> {
        self.iter()
            .filter(|(_, s)| s.frontend == *frontend)
            .map(|(epoch, _)| *epoch)
            .collect()
    }
}

/// The frontends that may know a relationship's leases: current partners, and former ones until they acknowledge
/// their removal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Members {
    /// The log index at which each frontend was removed, or `None` for a current partner.
    pub(crate) frontends: BTreeMap<FrontendId, Option<LogIndex>>,
    /// The log index at which each current partner joined.
    pub(crate) joined: BTreeMap<FrontendId, LogIndex>,
    /// For each former partner, the log index by which it had reported everything and owned no range here. It is
    /// dropped once its sessions acknowledge that index.
    pub(crate) settled: BTreeMap<FrontendId, LogIndex>,
    /// The name and server DUID of a removed relationship, reused if it is added again.
    pub(crate) former: Option<(String, Duid)>,
}

impl Members {
    pub(crate) fn to_row(&self, id: RelationshipId) -> v1::RelationshipRow {
        let members = self.frontends.iter().map(|(frontend, left)| v1::Member {
            frontend: frontend.as_str().to_owned(),
            left_index: left.unwrap_or_default().0,
            joined_index: self.joined.get(frontend).copied().unwrap_or_default().0,
            settled_index: self.settled.get(frontend).copied().unwrap_or_default().0,
        });
        let (former_name, former_server_duid) = match &self.former {
            Some((name, duid)) => (name.clone(), duid.as_bytes().to_vec()),
            None => Default::default(),
        };

        v1::RelationshipRow {
            id: id.0,
            members: members.collect(),
            former_name,
            former_server_duid,
        }
    }

    pub(crate) fn from_row(row: &v1::RelationshipRow) -> Result<Self, ConvertError> {
        let mut members = Self::default();
        if !row.former_name.is_empty() {
            let duid = Duid::new(&row.former_server_duid)?;
            members.former = Some((row.former_name.clone(), duid));
        }

        for member in &row.members {
            let frontend = FrontendId::new(&member.frontend)?;
            let left = (member.left_index != 0).then_some(LogIndex(member.left_index));
            if left.is_none() {
                members
                    .joined
                    .insert(frontend.clone(), LogIndex(member.joined_index));
            }
            if member.settled_index != 0 {
                members
                    .settled
                    .insert(frontend.clone(), LogIndex(member.settled_index));
            }
            members.frontends.insert(frontend, left);
        }
        Ok(members)
    }
}

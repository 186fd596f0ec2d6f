//! R12: what a frontend process finds of an earlier one on its machine (docs/design/safety.md#r12-the-journal).

use super::{HostProof, PreviousSession};
use leasehold_proto::convert::{ConvertError, required};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, LogIndex, RangeId, UpdateSeq};
use leasehold_proto::v1;

/// The files that earlier processes left. They may come from different sessions.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Predecessor {
    pub journal: Option<Box<JournalSummary>>,
    pub working_set: Option<Box<WorkingSet>>,
    pub position: Option<Box<SavedPosition>>,
}

/// How far a session had come. A store that is behind this has lost data (R11).
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct SavedPosition {
    pub cluster: ClusterId,
    pub epoch: Epoch,
    pub index: LogIndex,
    pub answered: UpdateSeq,
    /// An upper bound on that cluster's time, or zero. It tells a restore which leases may have expired.
    pub time: ClusterTime,
    /// 0 if the session had no configuration.
    pub network_version: u64,
    /// First and last addresses of spans that cover all pools and reservations of that network.
    pub spans: Vec<(u128, u128)>,
    pub leases: u64,
}

/// The session and process that wrote a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FileAuthor {
    pub cluster: ClusterId,
    pub epoch: Epoch,
    pub host: HostProof,
}

/// Describes a journal of a session's unreported updates.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalSummary {
    pub author: FileAuthor,
    /// The last batch that the session built. Its queued updates follow in further batches.
    pub last_batch: UpdateSeq,
    /// The nonces of the batches up to `last_batch` that the journal holds.
    pub nonces: Vec<u64>,
    /// The journal was synced after the session's last Reply.
    pub is_sealed: bool,
    /// Set if the journal may have lost writes in a power cut: its last batch, which does not close the session.
    pub partial_until: Option<UpdateSeq>,
}

impl JournalSummary {
    /// Whether the author can have sent nothing that the journal lacks, as far as the process with `reader` can tell.
    /// A reboot loses unsynced writes, and a process that is still running keeps writing.
    #[must_use]
    pub fn is_final(&self, reader: &HostProof) -> bool {
        self.is_sealed
            || reader.proves_termination_of(&self.author.host)
            || is_off(Mechanism::JournalBoot)
    }

    /// Whether the journal continues from the store's last applied batch. A `nonce` of 0 is unknown.
    #[must_use]
    pub fn continues(&self, applied: UpdateSeq, nonce: u64) -> bool {
        let Some(unapplied) = self.last_batch.0.checked_sub(applied.0) else {
            return false;
        };

        let from_end = usize::try_from(unapplied).unwrap_or(usize::MAX);
        match self.nonces.iter().rev().nth(from_end) {
            // The journal has the applied batch too, unless the nonces show another batch with that number.
            Some(own) => nonce == 0 || nonce == *own,
            // Otherwise the journal must start right after it, or the batches in between would be lost.
            None => unapplied == self.nonces.len() as u64,
        }
    }
}

/// The only ranges in which a session may have unreported new leases.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkingSet {
    pub author: FileAuthor,
    pub version: u64,
    pub ranges: Vec<RangeId>,
}

impl WorkingSet {
    /// Maximum number of ranges, so that a set fits in a log entry.
    pub const RANGES_MAX: usize = 1 << 16;
}

impl From<SavedPosition> for PreviousSession {
    fn from(saved: SavedPosition) -> Self {
        Self {
            cluster: saved.cluster,
            epoch: saved.epoch,
            index: saved.index,
            answered: saved.answered,
            time: saved.time,
            network_version: saved.network_version,
            spans: saved.spans,
            leases: saved.leases,
            ..Self::default()
        }
    }
}

impl From<&SavedPosition> for v1::SavedPosition {
    fn from(saved: &SavedPosition) -> Self {
        Self {
            cluster_id: saved.cluster.0,
            epoch: saved.epoch.0,
            log_index: saved.index.0,
            answered_batch: saved.answered.0,
            cluster_time_ms: saved.time.as_millis(),
            network_version: saved.network_version,
            spans: saved.spans.iter().copied().map(Into::into).collect(),
            leases: saved.leases,
            frontend: String::new(),
            installation: String::new(),
        }
    }
}

impl TryFrom<&v1::SavedPosition> for SavedPosition {
    type Error = ConvertError;

    fn try_from(raw: &v1::SavedPosition) -> Result<Self, ConvertError> {
        check_len(
            "number of spans",
            raw.spans.len(),
            PreviousSession::LIST_MAX,
        )?;
        let spans = raw.spans.iter().map(TryInto::try_into);

        Ok(Self {
            cluster: ClusterId(raw.cluster_id),
            epoch: Epoch(raw.epoch),
            index: LogIndex(raw.log_index),
            answered: UpdateSeq(raw.answered_batch),
            time: ClusterTime::from_millis(raw.cluster_time_ms),
            network_version: raw.network_version,
            spans: spans.collect::<Result<_, _>>()?,
            leases: raw.leases,
        })
    }
}

impl From<&FileAuthor> for v1::FileAuthor {
    fn from(author: &FileAuthor) -> Self {
        Self {
            cluster_id: author.cluster.0,
            epoch: author.epoch.0,
            host: Some((&author.host).into()),
            hardware: None,
        }
    }
}

impl TryFrom<&v1::FileAuthor> for FileAuthor {
    type Error = ConvertError;

    fn try_from(raw: &v1::FileAuthor) -> Result<Self, ConvertError> {
        let host = required(raw.host.as_ref(), "author.host")?.try_into()?;
        Ok(Self {
            cluster: ClusterId(raw.cluster_id),
            epoch: Epoch(raw.epoch),
            host,
        })
    }
}

impl From<&JournalSummary> for v1::JournalSummary {
    fn from(journal: &JournalSummary) -> Self {
        Self {
            author: Some((&journal.author).into()),
            last_batch: journal.last_batch.0,
            nonces: journal.nonces.clone(),
            sealed: journal.is_sealed,
            partial_until: journal.partial_until.map(|last| last.0),
        }
    }
}

impl TryFrom<&v1::JournalSummary> for JournalSummary {
    type Error = ConvertError;

    fn try_from(raw: &v1::JournalSummary) -> Result<Self, ConvertError> {
        /// Far more than a session has batches in flight.
        const NONCES_MAX: usize = 1024;
        check_len("number of nonces", raw.nonces.len(), NONCES_MAX)?;
        Ok(Self {
            author: required(raw.author.as_ref(), "journal.author")?.try_into()?,
            last_batch: UpdateSeq(raw.last_batch),
            nonces: raw.nonces.clone(),
            is_sealed: raw.sealed,
            partial_until: raw.partial_until.map(UpdateSeq),
        })
    }
}

impl From<&WorkingSet> for v1::WorkingSet {
    fn from(set: &WorkingSet) -> Self {
        let ranges = set.ranges.iter().map(|range| (*range).into()).collect();
        Self {
            author: Some((&set.author).into()),
            version: set.version,
            ranges,
        }
    }
}

impl TryFrom<&v1::WorkingSet> for WorkingSet {
    type Error = ConvertError;

    fn try_from(raw: &v1::WorkingSet) -> Result<Self, ConvertError> {
        check_len("number of ranges", raw.ranges.len(), Self::RANGES_MAX)?;
        Ok(Self {
            author: required(raw.author.as_ref(), "working_set.author")?.try_into()?,
            version: raw.version,
            ranges: raw.ranges.iter().map(RangeId::from).collect(),
        })
    }
}

fn check_len(what: &'static str, len: usize, max: usize) -> Result<(), ConvertError> {
    if len > max {
        Err(ConvertError::Unknown(
            what,
            len.try_into().unwrap_or(i64::MAX),
        ))
    } else {
        Ok(())
    }
}

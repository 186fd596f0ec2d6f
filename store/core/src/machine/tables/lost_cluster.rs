//! Which frontends of a lost cluster have handed over their state after a restore. `rules/recovery` has the state
//! diagram.

use super::address_spans::AddressSpans;
use leasehold_model::session::Span;
use leasehold_proto::convert::{ConvertError, address};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LogIndex, Prefix, RelationshipId};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

/// What is known about the cluster that this one replaces, and its frontends. Empty unless this cluster was restored.
#[derive(Debug, Default)]
pub(crate) struct LostCluster {
    pub(crate) frontends: BTreeMap<FrontendId, LostClusterFrontend>,
    /// The version of the old cluster's newest known network.
    pub(crate) network_version: u64,
    pub(crate) wait_ends: WaitEnd,
    /// Addresses that terminated sessions may have leased.
    pub(crate) closed: AddressSpans,
    pub(crate) succession: Succession,
}

/// How this cluster relates to those that it replaces (R11). Empty after a restore in format 3 or earlier.
#[derive(Debug, Default)]
pub(crate) struct Succession {
    /// Starts with the lost cluster.
    pub(crate) predecessors: Vec<ClusterId>,
    /// If the lost cluster was rolled back, the sessions that are known to predate that.
    pub(crate) witnesses: Vec<(FrontendId, Epoch)>,
    /// The restored rows.
    pub(crate) rows: AsOf,
    pub(crate) restored_at: ClusterTime,
    /// The end of the wait, even if an operator has overridden it. Handovers are accepted until then.
    pub(crate) accepts_until: ClusterTime,
    pub(crate) network_evidence: NetworkEvidence,
    pub(crate) network_authority: Authority,
    pub(crate) hosts_authority: Authority,
    /// The relationships of the newest network for which no partner that saw this network has handed over.
    pub(crate) uncovered: BTreeSet<RelationshipId>,
    /// Addresses with handed-over leases that could not be recorded.
    pub(crate) unrecorded: AddressSpans,
}

/// Which state of the lost cluster some data reflects. Better evidence compares greater.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum AsOf {
    /// There is no data.
    #[default]
    Nothing,
    /// The data is from another cluster, or from a reverted copy. It shows leases, but proves no address free.
    Unrelated,
    /// An index of the lost cluster's log, at least [`AsOf::INDEX_MIN`].
    Index(LogIndex),
}

impl AsOf {
    /// Rows use the lower numbers for the other variants.
    pub(crate) const INDEX_MIN: LogIndex = LogIndex(2);

    pub(crate) fn is_of_lost_cluster(self) -> bool {
        matches!(self, Self::Index(_))
    }
}

impl From<LogIndex> for AsOf {
    fn from(index: LogIndex) -> Self {
        match index.0 {
            0 => Self::Nothing,
            1 => Self::Unrelated,
            _ => Self::Index(index),
        }
    }
}

impl From<AsOf> for LogIndex {
    fn from(as_of: AsOf) -> Self {
        match as_of {
            AsOf::Nothing => Self(0),
            AsOf::Unrelated => Self(1),
            AsOf::Index(index) => index,
        }
    }
}

/// What ends the suspension of grants after a restore.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum WaitEnd {
    /// Only time, because some leases may be unknown to every awaited frontend.
    #[default]
    Expiry,
    /// A handover from all awaited frontends, if that comes first.
    Handover,
}

/// Whether the restored network was the lost cluster's last.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum NetworkEvidence {
    #[default]
    Unknown,
    /// The operator has said so, and no handover contradicts that.
    Vouched,
}

/// Whose version of the network, or of a host, wins.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Authority {
    #[default]
    NewestHandover,
    /// An operator has made a change since the restore. Handovers only add hosts.
    Operator,
}

/// How much a handover accounts for.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Coverage {
    /// Only the leases that it lists.
    #[default]
    Partial,
    /// Everything that its frontend may have promised, so it counts towards ending the wait.
    Whole,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum Progress {
    #[default]
    NotStarted,
    /// This session of the restored cluster is sending the handover.
    Receiving(Epoch),
    /// The sender is not tracked for a handover that names no cluster.
    Finished(Option<Epoch>),
}

#[derive(Debug, Clone, Default)]
pub(crate) struct LostClusterFrontend {
    /// The frontend's newest known session, if its handover is awaited. One from an earlier session is out of date.
    pub(crate) awaited: Option<Epoch>,
    /// The newest session whose handover is complete.
    pub(crate) handed_over: Option<Epoch>,
    pub(crate) progress: Progress,
    pub(crate) coverage: Coverage,
    pub(crate) as_of: AsOf,
    /// The position of the last host or reservation received (`recovery/hosts`).
    pub(crate) reached: Vec<u8>,
}

impl LostClusterFrontend {
    pub(crate) fn awaiting(session: Epoch) -> Self {
        Self {
            awaited: Some(session),
            ..Self::default()
        }
    }

    pub(crate) fn sender(&self) -> Option<Epoch> {
        match self.progress {
            Progress::NotStarted => None,
            Progress::Receiving(sender) => Some(sender),
            Progress::Finished(sender) => sender,
        }
    }

    pub(crate) fn is_finished(&self) -> bool {
        matches!(self.progress, Progress::Finished(_))
    }

    fn to_row(&self, name: &FrontendId) -> v1::HandoverFrontend {
        let number = |epoch: Option<Epoch>| epoch.unwrap_or(Epoch::NONE).0;
        v1::HandoverFrontend {
            name: name.as_str().to_owned(),
            newest: number(self.awaited),
            handed_over: number(self.handed_over),
            sender: number(self.sender()),
            index: LogIndex::from(self.as_of).0,
            reached: self.reached.clone(),
            whole: self.coverage == Coverage::Whole,
            finished: self.is_finished(),
        }
    }

    fn from_row(row: &v1::HandoverFrontend) -> Self {
        let progress = match Epoch(row.sender).known() {
            sender if row.finished => Progress::Finished(sender),
            Some(sender) => Progress::Receiving(sender),
            None => Progress::NotStarted,
        };

        Self {
            awaited: Epoch(row.newest).known(),
            handed_over: Epoch(row.handed_over).known(),
            progress,
            coverage: if row.whole {
                Coverage::Whole
            } else {
                Coverage::Partial
            },
            as_of: LogIndex(row.index).into(),
            reached: row.reached.clone(),
        }
    }
}

impl LostCluster {
    pub(crate) fn awaited(&self) -> impl Iterator<Item = &FrontendId> {
        self.frontends
            .iter()
            .filter(|(_, old)| old.handed_over < old.awaited)
            .map(|(name, _)| name)
    }

    pub(crate) fn is_network_vouched_for(&self) -> bool {
        self.succession.network_evidence == NetworkEvidence::Vouched
    }

    /// Whether ranges may be granted although old promises are still valid.
    pub(crate) fn is_complete(&self) -> bool {
        self.wait_ends == WaitEnd::Handover
            && self.network_version > 0
            && self.succession.uncovered.is_empty()
            && self.awaited().next().is_none()
    }

    /// Whether the handover is complete and included the hosts, which one that names no cluster does not.
    pub(crate) fn knows_hosts(&self) -> bool {
        self.is_complete()
            && self
                .frontends
                .values()
                .all(|old| old.awaited.is_none() || old.coverage == Coverage::Whole)
    }

    /// After a complete handover, the state in which the frontends knew every lease at an address.
    pub(crate) fn known_as_of(&self, prefix: Prefix) -> AsOf {
        if self.closed.intersects(prefix.bits(), prefix.last_bits()) {
            return AsOf::Nothing;
        }

        let states = self
            .frontends
            .values()
            .filter(|old| old.awaited.is_some())
            .map(|old| old.as_of);
        states.min().unwrap_or_default()
    }

    pub(crate) fn to_row(&self, format_version: u32) -> Option<v1::HandoverRow> {
        let frontends = self.frontends.iter().map(|(name, old)| old.to_row(name));
        let closed = self.closed.spans().map(|(first, last)| v1::HistoryRow {
            format_version,
            first: first.to_be_bytes().to_vec(),
            last: last.to_be_bytes().to_vec(),
        });

        let row = v1::HandoverRow {
            format_version,
            network_version: self.network_version,
            may_end_wait: self.wait_ends == WaitEnd::Handover,
            frontends: frontends.collect(),
            closed: closed.collect(),
            succession: Some(self.succession.to_row())
                .filter(|row| *row != v1::Succession::default()),
        };

        (!row.frontends.is_empty() || !row.closed.is_empty() || row.succession.is_some())
            .then_some(row)
    }

    pub(crate) fn from_row(row: &v1::HandoverRow) -> Result<Self, ConvertError> {
        let mut state = Self {
            network_version: row.network_version,
            wait_ends: if row.may_end_wait {
                WaitEnd::Handover
            } else {
                WaitEnd::Expiry
            },
            ..Self::default()
        };

        for raw in &row.frontends {
            state.frontends.insert(
                FrontendId::new(&raw.name)?,
                LostClusterFrontend::from_row(raw),
            );
        }
        for span in &row.closed {
            state
                .closed
                .load(address(&span.first, "first")?, address(&span.last, "last")?);
        }

        state.succession = row
            .succession
            .as_ref()
            .map(Succession::from_row)
            .transpose()?
            .unwrap_or_default();
        Ok(state)
    }
}

impl Succession {
    fn to_row(&self) -> v1::Succession {
        let witness = |(name, epoch): &(FrontendId, Epoch)| v1::HandoverFrontend {
            name: name.to_string(),
            newest: epoch.0,
            ..Default::default()
        };

        v1::Succession {
            predecessors: self.predecessors.iter().map(|id| id.0).collect(),
            witnesses: self.witnesses.iter().map(witness).collect(),
            rows_index: LogIndex::from(self.rows).0,
            restored_at_ms: self.restored_at.as_millis(),
            accepts_until_ms: self.accepts_until.as_millis(),
            same_network: self.network_evidence == NetworkEvidence::Vouched,
            network_edited: self.network_authority == Authority::Operator,
            hosts_edited: self.hosts_authority == Authority::Operator,
            uncovered: self.uncovered.iter().map(|id| id.0).collect(),
            unrecorded: self.unrecorded.spans().map(Into::into).collect(),
        }
    }

    fn from_row(row: &v1::Succession) -> Result<Self, ConvertError> {
        let witness = |raw: &v1::HandoverFrontend| {
            FrontendId::new(&raw.name).map(|name| (name, Epoch(raw.newest)))
        };
        let authority = |is_edited| {
            if is_edited {
                Authority::Operator
            } else {
                Authority::NewestHandover
            }
        };

        let mut unrecorded = AddressSpans::default();
        for span in &row.unrecorded {
            let (first, last) = Span::try_from(span)?;
            unrecorded.load(first, last);
        }

        Ok(Self {
            predecessors: row.predecessors.iter().copied().map(ClusterId).collect(),
            witnesses: row
                .witnesses
                .iter()
                .map(witness)
                .collect::<Result<_, _>>()?,
            rows: LogIndex(row.rows_index).into(),
            restored_at: ClusterTime::from_millis(row.restored_at_ms),
            accepts_until: ClusterTime::from_millis(row.accepts_until_ms),
            network_evidence: if row.same_network {
                NetworkEvidence::Vouched
            } else {
                NetworkEvidence::Unknown
            },
            network_authority: authority(row.network_edited),
            hosts_authority: authority(row.hosts_edited),
            uncovered: row.uncovered.iter().copied().map(RelationshipId).collect(),
            unrecorded,
        })
    }
}

//! Which frontends of a lost cluster have handed over their state after a restore.

use super::address_spans::AddressSpans;
use leasehold_model::session::Span;
use leasehold_proto::convert::{ConvertError, address};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LogIndex, Prefix, RelationshipId};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The frontends of the old cluster. Empty unless this cluster was restored.
#[derive(Debug, Default)]
pub(crate) struct OldFrontends {
    pub(crate) by_name: BTreeMap<FrontendId, OldFrontend>,
    /// The version of the old cluster's newest known network.
    pub(crate) network_version: u64,
    /// The wait ends once all awaited frontends have handed over.
    pub(crate) may_end_wait: bool,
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
    /// The lost cluster's log index that the rows reflect, [`UNRELATED`], or 0 without rows.
    pub(crate) rows_index: LogIndex,
    pub(crate) restored_at: ClusterTime,
    /// The end of the wait, even if an operator has overridden it. Handovers are accepted until then.
    pub(crate) accepts_until: ClusterTime,
    /// The operator asserted that the network is unchanged since the export, and no handover contradicts that.
    pub(crate) is_same_network: bool,
    /// An operator has applied a network since the restore. No handover replaces it.
    pub(crate) is_network_edited: bool,
    /// An operator has changed hosts since the restore. Handovers only add others.
    pub(crate) are_hosts_edited: bool,
    /// The relationships of the newest network for which no partner that saw this network has handed over.
    pub(crate) uncovered: BTreeSet<RelationshipId>,
    /// Addresses with handed-over leases that could not be recorded.
    pub(crate) unrecorded: AddressSpans,
}

/// The log index of data that is not the lost cluster's. It ranks below all data that is, and above having none.
pub(crate) const UNRELATED: LogIndex = LogIndex(1);

#[derive(Debug, Clone, Default)]
pub(crate) struct OldFrontend {
    /// The frontend's newest known session. A handover from an earlier session is out of date. `Epoch::NONE` if
    /// the frontend is not awaited.
    pub(crate) newest: Epoch,
    /// The newest session whose handover is complete.
    pub(crate) handed_over: Epoch,
    /// The session in this cluster that sends the handover.
    pub(crate) sender: Epoch,
    /// The lost cluster's log index that the handover reflects, or [`UNRELATED`].
    pub(crate) index: LogIndex,
    /// The position of the last host or reservation received (`hosts/handed_over`).
    pub(crate) reached: Vec<u8>,
    /// The handover counts towards ending the wait.
    pub(crate) is_whole: bool,
    pub(crate) is_finished: bool,
}

impl OldFrontend {
    pub(crate) fn awaiting(newest: Epoch) -> Self {
        Self {
            newest,
            ..Self::default()
        }
    }
}

impl OldFrontends {
    pub(crate) fn awaited(&self) -> impl Iterator<Item = &FrontendId> {
        self.by_name
            .iter()
            .filter(|(_, old)| old.handed_over < old.newest)
            .map(|(name, _)| name)
    }

    /// Whether ranges may be granted although old promises are still valid.
    pub(crate) fn is_complete(&self) -> bool {
        self.may_end_wait
            && self.network_version > 0
            && self.succession.uncovered.is_empty()
            && self.awaited().next().is_none()
    }

    /// Whether the handover is complete and included the hosts, which that of release 0.2.0 does not.
    pub(crate) fn knows_hosts(&self) -> bool {
        self.is_complete()
            && self
                .by_name
                .values()
                .all(|old| old.newest.is_none() || old.is_whole)
    }

    /// After a complete handover, the lost cluster's log index up to which the frontends knew every lease at an
    /// address. 0 if there is none.
    pub(crate) fn known_as_of(&self, prefix: Prefix) -> LogIndex {
        if self.closed.intersects(prefix.bits(), prefix.last_bits()) {
            return LogIndex(0);
        }
        let indexes = self
            .by_name
            .values()
            .filter(|old| !old.newest.is_none())
            .map(|old| old.index);
        indexes.min().unwrap_or_default()
    }

    pub(crate) fn to_row(&self, format_version: u32) -> Option<v1::HandoverRow> {
        let frontends = self.by_name.iter().map(|(name, old)| v1::HandoverFrontend {
            name: name.as_str().to_owned(),
            newest: old.newest.0,
            handed_over: old.handed_over.0,
            sender: old.sender.0,
            index: old.index.0,
            reached: old.reached.clone(),
            whole: old.is_whole,
            finished: old.is_finished,
        });
        let closed = self.closed.spans().map(|(first, last)| v1::HistoryRow {
            format_version,
            first: first.to_be_bytes().to_vec(),
            last: last.to_be_bytes().to_vec(),
        });
        let row = v1::HandoverRow {
            format_version,
            network_version: self.network_version,
            may_end_wait: self.may_end_wait,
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
            may_end_wait: row.may_end_wait,
            ..Self::default()
        };
        for raw in &row.frontends {
            let old = OldFrontend {
                newest: Epoch(raw.newest),
                handed_over: Epoch(raw.handed_over),
                sender: Epoch(raw.sender),
                index: LogIndex(raw.index),
                reached: raw.reached.clone(),
                is_whole: raw.whole,
                is_finished: raw.finished,
            };
            state.by_name.insert(FrontendId::new(&raw.name)?, old);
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
            rows_index: self.rows_index.0,
            restored_at_ms: self.restored_at.as_millis(),
            accepts_until_ms: self.accepts_until.as_millis(),
            same_network: self.is_same_network,
            network_edited: self.is_network_edited,
            hosts_edited: self.are_hosts_edited,
            uncovered: self.uncovered.iter().map(|id| id.0).collect(),
            unrecorded: self.unrecorded.spans().map(Into::into).collect(),
        }
    }

    fn from_row(row: &v1::Succession) -> Result<Self, ConvertError> {
        let witness = |raw: &v1::HandoverFrontend| {
            FrontendId::new(&raw.name).map(|name| (name, Epoch(raw.newest)))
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
            rows_index: LogIndex(row.rows_index),
            restored_at: ClusterTime::from_millis(row.restored_at_ms),
            accepts_until: ClusterTime::from_millis(row.accepts_until_ms),
            is_same_network: row.same_network,
            is_network_edited: row.network_edited,
            are_hosts_edited: row.hosts_edited,
            uncovered: row.uncovered.iter().copied().map(RelationshipId).collect(),
            unrecorded,
        })
    }
}

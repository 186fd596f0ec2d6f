//! Which frontends of a lost cluster have handed over their state after a restore.

use super::address_spans::AddressSpans;
use leasehold_proto::convert::{ConvertError, address};
use leasehold_proto::types::{Epoch, FrontendId};
use leasehold_proto::v1;
use std::collections::BTreeMap;

/// The frontends of the old cluster. Empty unless this cluster was restored.
#[derive(Debug, Default)]
pub(crate) struct OldFrontends {
    pub(crate) by_name: BTreeMap<FrontendId, OldFrontend>,
    /// The version of the network in the export.
    pub(crate) network_version: u64,
    /// The operator asserted that the network is unchanged since the export, and no handover contradicts that.
    pub(crate) may_end_wait: bool,
    /// Addresses that terminated sessions may have leased.
    pub(crate) closed: AddressSpans,
}

#[derive(Debug, Clone, Copy)]
pub(crate) struct OldFrontend {
    /// The frontend's newest known session. A handover from an earlier session is out of date.
    pub(crate) newest: Epoch,
    /// The newest session whose handover is complete.
    pub(crate) handed_over: Epoch,
}

impl OldFrontend {
    pub(crate) fn awaiting(newest: Epoch) -> Self {
        Self { newest, handed_over: Epoch::NONE }
    }
}

impl OldFrontends {
    pub(crate) fn awaited(&self) -> impl Iterator<Item = &FrontendId> {
        self.by_name.iter().filter(|(_, old)| old.handed_over < old.newest).map(|(name, _)| name)
    }

    /// Whether ranges may be granted although old promises are still valid.
    pub(crate) fn is_complete(&self) -> bool {
        self.may_end_wait && self.awaited().next().is_none()
    }

    pub(crate) fn to_row(&self, format_version: u32) -> Option<v1::HandoverRow> {
        let frontends = self.by_name.iter().map(|(name, old)| v1::HandoverFrontend {
            name: name.as_str().to_owned(),
            newest: old.newest.0,
            handed_over: old.handed_over.0,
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
        };
        (!row.frontends.is_empty() || !row.closed.is_empty()).then_some(row)
    }

    pub(crate) fn from_row(row: &v1::HandoverRow) -> Result<Self, ConvertError> {
        let mut state =
            Self { network_version: row.network_version, may_end_wait: row.may_end_wait, ..Self::default() };
        for raw in &row.frontends {
            let old = OldFrontend { newest: Epoch(raw.newest), handed_over: Epoch(raw.handed_over) };
            state.by_name.insert(FrontendId::new(&raw.name)?, old);
        }
        for span in &row.closed {
            state.closed.load(address(&span.first, "first")?, address(&span.last, "last")?);
        }
        Ok(state)
    }
}

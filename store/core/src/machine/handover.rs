//! Handover of state from a lost cluster's frontends to the restored cluster
//! (docs/design/safety.md#handover-from-running-frontends).
//!
//! A running session knows all its promises, and a terminated one assigned new leases only from its own ranges (R1).
//! Once every frontend has handed over, any address in use therefore has a record or lies in a terminated session's
//! range, and all other addresses can be granted. Old leases and those ranges still wait the full time.

use super::Machine;
use super::address_spans::AddressSpans;
use super::command::FORMAT_HANDOVER;
use super::outcome::Applied;
use super::ranges::RangeUse;
use super::row_key::RowKey;
use super::sessions::Session;
use leasehold_proto::convert::{ConvertError, address};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::{Handover, RangeRecord};
use leasehold_proto::types::{Epoch, FrontendId, RangeId};
use leasehold_proto::v1;
use prost::Message;
use std::collections::BTreeMap;

/// The frontends of the old cluster. Empty unless this cluster was restored.
#[derive(Debug, Default)]
pub(super) struct OldFrontends {
    by_name: BTreeMap<FrontendId, OldFrontend>,
    /// The version of the network in the export.
    network_version: u64,
    /// The operator asserted that the network is unchanged since the export, and no handover contradicts that.
    may_end_wait: bool,
    /// Addresses that terminated sessions may have leased.
    closed: AddressSpans,
}

#[derive(Debug, Clone, Copy)]
struct OldFrontend {
    /// The frontend's newest known session. A handover from an earlier session is out of date.
    newest: Epoch,
    /// The newest session whose handover is complete.
    handed_over: Epoch,
}

impl OldFrontend {
    fn awaiting(newest: Epoch) -> Self {
        Self { newest, handed_over: Epoch::NONE }
    }
}

impl OldFrontends {
    fn awaited(&self) -> impl Iterator<Item = &FrontendId> {
        self.by_name.iter().filter(|(_, old)| old.handed_over < old.newest).map(|(name, _)| name)
    }

    /// Whether ranges may be granted although old promises are still valid.
    pub(super) fn is_complete(&self) -> bool {
        self.may_end_wait && self.awaited().next().is_none()
    }

    pub(super) fn to_row(&self, format_version: u32) -> Option<v1::HandoverRow> {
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

    pub(super) fn from_row(row: &v1::HandoverRow) -> Result<Self, ConvertError> {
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

impl Machine {
    /// Processes an exported session. If it was still running, its frontend's handover is awaited.
    pub(super) fn record_old_session(&mut self, epoch: Epoch, row: &[u8]) -> Result<(), String> {
        if self.format >= FORMAT_HANDOVER {
            let session = Session::from_row(&Message::decode(row).map_err(|error| error.to_string())?)?;
            if !session.is_terminated() && !session.closed {
                self.old_frontends.by_name.insert(session.frontend, OldFrontend::awaiting(epoch));
                self.touch(RowKey::Handover);
            }
        }
        Ok(())
    }

    /// Processes an exported range before its owner is cleared. Closes its addresses unless the owner's handover is
    /// awaited.
    pub(super) fn record_old_range(&mut self, range: RangeId) {
        let is_awaited = |owner| self.old_frontends.by_name.values().any(|old| old.newest == owner);
        let is_closed = match self.ranges.get(&range).map(|state| state.used) {
            Some(RangeUse::Granted(owner)) => !is_awaited(owner),
            Some(RangeUse::Closed(_)) => true,
            _ => false,
        };
        if is_closed && self.format >= FORMAT_HANDOVER {
            self.close_old_range(range);
        }
    }

    /// Returns false if the range is not known here.
    fn close_old_range(&mut self, range: RangeId) -> bool {
        let Some(geometry) = self.pools.get(&range.pool).map(|state| state.pool.geometry) else {
            return false;
        };
        let Some((first, last)) = geometry.slots_of(range.index) else { return false };
        self.old_frontends.closed.add(geometry.prefix_at(first).bits(), geometry.prefix_at(last).last_bits());
        self.touch(RowKey::Handover);
        true
    }

    /// Runs after the export is read. Awaits a handover from every frontend of the network: a frontend without a
    /// session in the export may have opened one since.
    pub(super) fn await_old_frontends(&mut self, may_end_wait: bool) {
        let (Some(network), Some(cluster)) = (&self.network, &self.cluster) else { return };
        if self.format < FORMAT_HANDOVER {
            return;
        }
        let later = Epoch::new(cluster.incarnation.saturating_sub(1), self.epoch_counter + 1);
        let partners = network.relationships.iter().flat_map(|r| [Some(&r.primary), r.secondary.as_ref()]);
        let listed = self.written.iter().flat_map(|written| &written.auto).flat_map(|auto| &auto.frontends);
        for name in partners.flatten().cloned().chain(listed.filter_map(|name| FrontendId::new(name).ok())) {
            self.old_frontends.by_name.entry(name).or_insert(OldFrontend::awaiting(later));
        }
        self.old_frontends.network_version = network.version;
        self.old_frontends.may_end_wait = may_end_wait && !self.old_frontends.by_name.is_empty();
        self.touch(RowKey::Handover);
    }

    /// Applies one part of a frontend's handover. `epoch` is its session in the new cluster.
    pub(super) fn apply_handover(&mut self, epoch: Epoch, part: &Handover, out: &mut Applied) {
        let Some(frontend) = self.sessions.get(&epoch).map(|session| session.frontend.clone()) else {
            return;
        };
        let from_previous_cluster = part.epoch.incarnation().checked_add(1) == Some(epoch.incarnation());
        let old = self.old_frontends.by_name.get(&frontend);
        if !self.old_promises_may_hold()
            || !from_previous_cluster
            || old.is_some_and(|old| part.epoch < old.newest)
        {
            return;
        }
        // If the frontend saw a newer network than the export has, pool ids may differ and frontends may have joined.
        let is_known = old.is_some() && part.network_version <= self.old_frontends.network_version;
        // If it saw an older one, its session may belong to an empty cluster bootstrapped by mistake.
        let mut consistent = is_known && part.network_version == self.old_frontends.network_version;
        if is_known {
            for lease in part.leases.iter().filter(|_| !is_off(Mechanism::HandedOverLeases)) {
                consistent &= self.apply_handover_lease(lease, out);
            }
            for range in &part.ranges {
                consistent &= self.apply_handover_range(range);
            }
        }
        self.old_frontends.may_end_wait &= consistent;
        if let Some(old) = self.old_frontends.by_name.get_mut(&frontend).filter(|_| part.is_last) {
            old.handed_over = old.handed_over.max(part.epoch);
        }
        if part.is_last || !consistent {
            self.touch(RowKey::Handover);
        }
    }

    /// Records a handed-over range. If it is open, its owner must hand over too. Returns false if the range or owner
    /// is unknown.
    fn apply_handover_range(&mut self, record: &RangeRecord) -> bool {
        if record.closed {
            return self.close_old_range(record.range);
        }
        let old = record.frontend.as_ref().and_then(|name| self.old_frontends.by_name.get_mut(name));
        let Some(old) = old else { return false };
        old.newest = old.newest.max(record.owner);
        self.touch(RowKey::Handover);
        true
    }

    /// Whether a terminated session of the old cluster may have leased an address in `first..=last`.
    pub(super) fn is_closed_by_old_cluster(&self, first: u128, last: u128) -> bool {
        self.old_promises_may_hold() && self.old_frontends.closed.intersects(first, last)
    }

    /// The frontends that have yet to hand over before the wait ends early. Empty if the wait cannot end early.
    pub fn awaited_frontends(&self) -> impl Iterator<Item = &FrontendId> {
        self.old_frontends.awaited().filter(|_| self.old_frontends.may_end_wait && self.grants_are_held())
    }
}

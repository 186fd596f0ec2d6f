//! Keeps the lease counts of links and ports up to date as records change.

use super::Records;
use super::counts::{Category, LeaseCounts, LinkCounts};
use super::ports::PortKinds;
use crate::engine::leases::api::LimitCorrection;
use leasehold_model::network::Limits;
use leasehold_proto::lease::{LeaseState, RelayData};
use leasehold_proto::types::LinkId;

impl Records {
    /// Enables counting for each kind of port identifier that has a limit in `limits`. Existing records are counted
    /// incrementally.
    pub(in crate::engine::leases) fn count_ports<'l>(
        &mut self,
        limits: impl Iterator<Item = &'l Limits>,
    ) {
        self.ports.set_kinds(PortKinds::of(limits), self.slab.end());
    }

    /// Whether some records are still missing from the port counts.
    pub(in crate::engine::leases) fn is_counting_ports(&self) -> bool {
        self.ports.is_counting()
    }

    /// Adds up to `budget` more records to the port counts.
    pub(in crate::engine::leases) fn count_more_ports(&mut self, budget: u32) {
        let Some(from) = self.ports.counted_to() else {
            return;
        };

        let end = self.slab.end();
        let to = from.saturating_add(budget).min(end);
        self.ports.mark_counted(to, end);
        for at in from..to {
            self.count_at_port(at);
        }
    }

    /// Whether any port identified by `relay` has reached its lease limit.
    pub(in crate::engine::leases) fn is_port_full(
        &self,
        link: LinkId,
        limits: &Limits,
        relay: RelayData<'_>,
        limit_correction: LimitCorrection,
    ) -> bool {
        self.ports.is_full(link, limits, relay, limit_correction)
    }

    pub(in crate::engine::leases) fn counts_of_link(&self, link: LinkId) -> LinkCounts {
        self.link_counts.of(link)
    }

    pub(super) fn count_at_port(&mut self, at: u32) {
        self.change_at_port(at, LeaseCounts::count);
    }

    pub(super) fn uncount_at_port(&mut self, at: u32) {
        self.change_at_port(at, LeaseCounts::uncount);
    }

    /// Updates the counts of a record's ports. Does nothing if no port has a limit or the record has no relay data.
    fn change_at_port(&mut self, at: u32, change: fn(&mut LeaseCounts, Category)) {
        if !self.ports.is_counted(at) {
            return;
        }
        let Some(record) = self.slab.get(at).filter(|r| r.state != LeaseState::Free) else {
            return;
        };

        let Some(extra) = record.extra() else { return };
        extra.with_relay(|relay| {
            self.ports.change(record.binding.link, relay, |leases| {
                change(leases, record.category())
            });
        });
    }
}

//! The order of the steps in a handover. `rules/recovery` decides what a handover proves.

use super::Machine;
use crate::machine::outcome::Applied;
use crate::machine::rules::ranges::{ahead, on_hold};
use crate::machine::rules::reconfigure;
use crate::machine::rules::recovery::hosts::{self, HostMerge};
use crate::machine::rules::recovery::{handover, holds, leases, old_promises};
use crate::machine::rules::time_shift::TimeShift;
use crate::machine::tables::{AsOf, Authority, Progress, RowKey, WaitEnd};
use leasehold_model::session::{Handover, HandoverHeader};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{Epoch, FrontendId};
use std::time::Duration;

/// How long readers wait for a handover to start or continue.
const READER_PATIENCE: Duration = Duration::from_secs(5);
/// How long after a restore they wait at most.
const READER_WAIT_MAX: Duration = Duration::from_secs(600);

impl Machine {
    /// Whether leases are still arriving after a restore. Readers would remove the routes and names of the rest.
    #[must_use]
    pub fn is_receiving_handover(&self, now_unix_ms: u64) -> bool {
        // Without frontends, there may be no further entry to advance cluster time.
        let now = self.cluster.time + Duration::from_millis(now_unix_ms.abs_diff(self.unix_ms()));
        let restored_at = self.cluster.lost_cluster.succession.restored_at;
        if !self.cluster.accepts_handover() || now.saturating_since(restored_at) >= READER_WAIT_MAX
        {
            return false;
        }

        let lost_cluster = self.cluster.lost_cluster.frontends.values();
        lost_cluster.filter(|old| !old.is_finished()).any(|old| {
            let sender = old.sender().and_then(|sender| self.sessions.get(&sender));
            let last_heard = sender.map_or(restored_at, |sender| sender.extended_at);
            now.saturating_since(last_heard) < READER_PATIENCE
        })
    }

    /// Applies one part of a frontend's handover. `epoch` is its session in the new cluster.
    pub(super) fn apply_handover(&mut self, epoch: Epoch, part: &Handover, out: &mut Applied) {
        let Some(session) = self.sessions.get(&epoch) else {
            out.record_violation("the session that hands over is missing");
            return;
        };
        let frontend = session.frontend.clone();
        let shift = TimeShift {
            from: part.time,
            to: session.opened_at,
        };

        if !self.cluster.format.uses_survivors()
            || part.cluster.is_none()
            || self.predecessors().is_empty()
        {
            return self.apply_leases_only(&frontend, epoch, part, out);
        }
        if !self.cluster.accepts_handover() || !self.cluster.is_predecessor(part.cluster) {
            return;
        }

        self.cluster.touch(RowKey::Handover);
        let as_of = handover::as_of(&self.cluster.lost_cluster, &frontend, part);
        if let Some(header) = &part.header {
            self.apply_header(&frontend, as_of, header, shift, out);
            handover::begin(
                &mut self.cluster.lost_cluster,
                &frontend,
                epoch,
                as_of,
                part,
                header,
            );
            return;
        }

        if self.cluster.format.has_pool_waits() {
            holds::cover_part(&mut self.cluster, &self.pools, part, shift);
            for span in &part.closed {
                holds::cover_former_pool(&mut self.cluster, *span);
            }
        }

        // Of a frontend's processes, only the one with the newest state hands over more than its leases.
        let old = self
            .cluster
            .lost_cluster
            .frontends
            .get_mut(&frontend)
            .filter(|old| old.sender() == Some(epoch));
        let covered = old.map(|old| hosts::advance(&mut old.reached, part));
        if let Some(covered) = &covered {
            self.merge_handed_over_hosts(&frontend, as_of, shift, covered, part, out);
        }

        if records_handed_over_leases() {
            self.record_handed_over_leases(epoch, as_of, shift, part, out);
        }
        self.registrar()
            .apply_handover(epoch, shift, &part.registrations, out);

        // Only a session of the lost cluster proves that the rest of its own ranges is free (R11).
        if covered.is_some() && as_of.is_of_lost_cluster() {
            leases::end_freed_in(&mut self.lease_writer(), &part.owned, as_of, out);
            on_hold::open_proven(&mut self.range_allocator(), &part.owned);
        }

        handover::record_progress(
            &mut self.cluster.lost_cluster,
            &frontend,
            epoch,
            as_of,
            part,
        );
    }

    fn merge_handed_over_hosts(
        &mut self,
        frontend: &FrontendId,
        as_of: AsOf,
        shift: TimeShift,
        covered: &hosts::Covered,
        part: &Handover,
        out: &mut Applied,
    ) {
        HostMerge {
            writer: self.host_writer(),
            frontend,
            as_of,
            shift,
        }
        .merge_hosts(covered, part, out);

        for reservation in &part.reservations {
            let merge = HostMerge {
                writer: self.host_writer(),
                frontend,
                as_of,
                shift,
            };
            if let Some(record) = merge.merged_reservation(reservation) {
                // A reservation becomes active only when all overlapping pool leases are free (R10).
                if record.wait.is_none() {
                    leases::free_overlapping(&mut self.lease_writer(), reservation.prefix, out);
                }
                hosts::put_reservation(&mut self.host_writer(), record, out);
            }
        }
    }

    fn record_handed_over_leases(
        &mut self,
        epoch: Epoch,
        as_of: AsOf,
        shift: TimeShift,
        part: &Handover,
        out: &mut Applied,
    ) {
        // Addresses that may be in use but could not be recorded must stay closed, or they could be assigned again.
        for (first, last) in
            leases::record_all(&mut self.lease_writer(), epoch, as_of, shift, part, out)
        {
            let old = &mut self.cluster.lost_cluster;
            old.closed.add(first, last);
            old.succession.unrecorded.add(first, last);
            if self.cluster.format.has_pool_waits() {
                holds::cover_former_pool(&mut self.cluster, (first, last));
            }
        }
    }

    fn apply_header(
        &mut self,
        frontend: &FrontendId,
        as_of: AsOf,
        header: &HandoverHeader,
        shift: TimeShift,
        out: &mut Applied,
    ) {
        let old = &mut self.cluster.lost_cluster;
        let is_newest = handover::await_if_newest(old, as_of, &header.network);
        let is_adopted = is_newest && old.succession.network_authority == Authority::NewestHandover;
        let is_news = as_of > old.succession.rows;

        if is_newest {
            ahead::prepare_ahead(&mut self.pools, None);
        }
        if is_adopted || self.cluster.network.is_none() {
            self.adopt_network(frontend, &header.network, out);
        }

        old_promises::cover_handover(&mut self.cluster, header, shift);
        if self.cluster.format.has_pool_waits() {
            holds::cover_header(&mut self.cluster, &self.reservations, header, shift);
        }

        if let Some(secret) = &header.secret {
            reconfigure::init_secret(&mut self.cluster, secret, out);
        }
        if is_news {
            self.drain(frontend, header.is_draining, out);
        }
    }

    /// A handover in an old entry that names no cluster. Its ids and times mean something only if the network is unchanged.
    fn apply_leases_only(
        &mut self,
        frontend: &FrontendId,
        epoch: Epoch,
        part: &Handover,
        out: &mut Applied,
    ) {
        let from_previous_cluster =
            part.epoch.incarnation().checked_add(1) == Some(epoch.incarnation());
        let old = self.cluster.lost_cluster.frontends.get(frontend);
        if !self.cluster.old_promises_may_hold()
            || !from_previous_cluster
            || old.is_some_and(|old| part.epoch.known() < old.awaited)
        {
            return;
        }

        // If the frontend saw a newer network than the export has, pool ids may differ and frontends may have joined.
        let is_known =
            old.is_some() && part.network_version <= self.cluster.lost_cluster.network_version;
        // If it saw an older one, its session may belong to an empty cluster bootstrapped by mistake.
        let mut consistent =
            is_known && part.network_version == self.cluster.lost_cluster.network_version;

        if is_known {
            if records_handed_over_leases() {
                for lease in &part.leases {
                    consistent &=
                        leases::apply_handover_lease(&mut self.lease_writer(), lease, out);
                }
            }
            for range in &part.ranges {
                consistent &= handover::apply_handover_range(&mut self.cluster, &self.pools, range);
            }
        }

        let is_vouched_for =
            self.predecessors().is_empty() || self.cluster.lost_cluster.is_network_vouched_for();
        consistent &= is_vouched_for;
        if !consistent {
            self.cluster.lost_cluster.wait_ends = WaitEnd::Expiry;
        }

        let is_tracked = !self.predecessors().is_empty();
        if part.is_last {
            if let Some(network) = &self.cluster.network {
                handover::cover_relationships(&mut self.cluster.lost_cluster, frontend, network);
            }
            if let Some(old) = self.cluster.lost_cluster.frontends.get_mut(frontend) {
                old.handed_over = old.handed_over.max(part.epoch.known());
                if is_tracked {
                    old.progress = Progress::Finished(old.sender());
                }
            }
        }
        if part.is_last || !consistent {
            self.cluster.touch(RowKey::Handover);
        }
    }
}

/// Always true, unless a test has disabled this safeguard.
fn records_handed_over_leases() -> bool {
    !is_off(Mechanism::HandedOverLeases)
}

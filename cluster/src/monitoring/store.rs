//! A store node's health and metrics.

use leasehold_proto::lease::LeaseState;
use leasehold_proto::session::UpdateRefusal;
use leasehold_store::raft::{NodeMetrics, NodeRole};
use leasehold_store::service::{ClusterFigures, Running, StoreFigures};
use leasehold_store_core::hub::RelationshipState;
use leasehold_store_core::machine::{Counters, NameCounts};

use super::{Sheet, Watched, write_common};

/// A gauge without labels that a node may not have.
fn optional<F>(figure: Option<F>) -> Option<([&'static str; 0], F)> {
    figure.map(|figure| ([], figure))
}

/// On the leader: how many more nodes may fail. None if it hears no majority.
fn quorum_margin(raft: &NodeMetrics) -> Option<usize> {
    let voters = raft.members.iter().filter(|member| member.voter);
    let answering = voters.clone().filter(|member| member.raft_id == raft.raft_id || member.is_heard());
    answering.count().checked_sub(voters.count() / 2 + 1)
}

impl Watched for Running {
    /// Does not return while the machine is stuck under its lock.
    fn liveness(&self) -> Result<(), String> {
        self.wait_for_machine();
        Ok(())
    }

    fn readiness(&self) -> Result<(), String> {
        let raft = self.metrics_now();
        if !raft.is_voter() {
            Err("this node is waiting for the other store nodes or receiving their data".to_owned())
        } else if raft.leader.is_none() {
            Err("no leader is known".to_owned())
        } else if raft.role == NodeRole::Leader
            && !(*self.leading().borrow() && quorum_margin(&raft).is_some())
        {
            Err("this node's leadership is not confirmed by a quorum".to_owned())
        } else {
            Ok(())
        }
    }

    fn write(&self, sheet: &mut Sheet) {
        let figures = self.figures();
        write_common(sheet, figures.network_version, figures.surroundings.certificate_until_unix_secs);
        raft(sheet, &figures.raft, figures.cluster.is_some() && quorum_margin(&figures.raft).is_some());
        disk(sheet, &figures);
        machine(sheet, &figures.counters);
        let nothing = ClusterFigures::default();
        cluster(sheet, figures.cluster.as_ref().unwrap_or(&nothing));
        let warnings = optional(figures.cluster.as_ref().map(|cluster| cluster.warnings));
        sheet.gauges("warnings", "Number of warnings in `leasehold admin status`", [], warnings);
    }
}

fn raft(sheet: &mut Sheet, raft: &NodeMetrics, leads: bool) {
    sheet.gauge("store_is_leader", "1 if this node is the leader and has a quorum", leads);
    sheet.gauge("store_term", "Current Raft term, which increases with each election", raft.term);
    sheet.gauge("store_last_index", "Index of the last entry in this node's log", raft.last_log.unwrap_or(0));
    sheet.gauge(
        "store_applied_index",
        "Index of the last entry applied by this node",
        raft.applied.unwrap_or(0),
    );
    let voters = raft.members.iter().filter(|member| member.voter);
    let margin = quorum_margin(raft).unwrap_or(0);
    sheet.gauge("store_voters", "Number of voting store nodes", voters.clone().count());
    sheet.gauges(
        "store_quorum_margin",
        "Additional store node failures that the cluster can tolerate",
        [],
        optional(leads.then_some(margin)),
    );
    let lags = voters
        .filter(|member| leads && member.matched.is_some())
        .filter_map(|member| Some((member.node.name.as_str(), member.lag_entries?)));
    // While a node is replaced, two members have its name.
    let lags: std::collections::BTreeMap<&str, u64> = lags.collect();
    sheet.gauges(
        "store_node_lag_entries",
        "Log entries by which a node is behind the leader",
        ["node"],
        lags.into_iter().map(|(n, lag)| ([n], lag)),
    );
}

fn disk(sheet: &mut Sheet, StoreFigures { disk, surroundings, .. }: &StoreFigures) {
    sheet.histogram("store_disk_write_seconds", "Time to write and sync the Raft log", &disk.writes);
    sheet.gauge("store_disk_hangs", "1 if a log write has stalled", disk.hangs);
    let (space, history) = (surroundings.space, surroundings.history.as_ref());
    sheet.gauges(
        "store_disk_size_bytes",
        "Size of the data directory's file system",
        [],
        optional(space.map(|s| s.bytes)),
    );
    sheet.gauges(
        "store_disk_free_bytes",
        "Free space on the data directory's file system",
        [],
        optional(space.map(|s| s.free_bytes)),
    );
    sheet.counters(
        "store_history_changes",
        "Changes written to the lease history; absent without [history]",
        [],
        optional(history.map(|h| h.written)),
    );
    sheet.gauges(
        "store_history_size_bytes",
        "Size of the lease history on disk; absent without [history]",
        [],
        optional(history.map(|h| h.bytes)),
    );
    let failing = optional(history.map(|h| !h.problems.is_empty()));
    sheet.gauges(
        "store_history_failing",
        "1 if the lease history or its log cannot be written; absent without [history]",
        [],
        failing,
    );
}

fn machine(sheet: &mut Sheet, counted: &Counters) {
    sheet.counter("store_updates", "Lease updates applied", counted.updates);
    let refused = UpdateRefusal::NAMED
        .map(|(reason, name)| ([name], counted.refused.get(&reason).copied().unwrap_or(0)));
    sheet.counters("store_updates_refused", "Lease updates rejected", ["reason"], refused);
    sheet.counter("store_leases_expired", "Leases expired", counted.expired);
    sheet.counter("store_adoptions", "Unknown leases adopted", counted.adopted);
    let conflicts = [
        (["two_clients"], counted.conflicts_two_clients),
        (["two_addresses"], counted.conflicts_two_addresses),
    ];
    sheet.counters(
        "store_conflicts",
        "Conflicts: two clients with one address, or one binding with two addresses",
        ["kind"],
        conflicts,
    );
    sheet.counter(
        "store_registrations",
        "Address registrations created, extended or ended by clients",
        counted.registrations,
    );
}

fn cluster(sheet: &mut Sheet, cluster: &ClusterFigures) {
    let pools = || cluster.pools.iter().map(|pool| ([pool.name.as_str()], pool));
    sheet.gauges(
        "pool_slots",
        "Addresses or prefixes in the pool",
        ["pool"],
        pools().map(|(name, pool)| (name, pool.slots)),
    );
    let open = cluster.free_slots.iter().map(|(name, free)| ([name.as_str()], *free));
    sheet.gauges(
        "pool_free_slots",
        "Unassigned addresses or prefixes, including closed ranges. In pools larger than 65,536, reserved \
         and registered addresses count as free. Absent if the pool accepts no new clients",
        ["pool"],
        open,
    );
    let closed = pools().map(|(name, pool)| (name, pool.closed));
    sheet.gauges(
        "pool_closed_slots",
        "Addresses or prefixes in ranges that are closed after a crash",
        ["pool"],
        closed,
    );
    let leases = pools().flat_map(|([name], pool)| {
        let states = pool.leases.iter().filter(|(state, _)| *state != LeaseState::FreeBackup);
        states.map(move |(state, count)| ([name, state.name()], *count))
    });
    sheet.gauges("pool_leases", "Lease records, by state", ["pool", "state"], leases);
    let states = cluster.relationships.iter().flat_map(|relationship| {
        RelationshipState::ALL
            .map(|state| ([relationship.name.as_str(), state.name()], relationship.state == state.name()))
    });
    sheet.gauges(
        "relationship_state",
        "1 for the relationship's current state, 0 for the others",
        ["relationship", "state"],
        states,
    );
    let NameCounts { done, waiting, taken, refused } = cluster.names;
    let names = [(["done"], done), (["waiting"], waiting), (["taken"], taken), (["refused"], refused)];
    sheet.gauges(
        "names",
        "Addresses with a DNS name, by update state; always 0 on followers",
        ["state"],
        names,
    );
    let live = cluster.frontends.iter().map(|frontend| ([frontend.name.as_str()], frontend.is_live));
    sheet.gauges("partner_live", "1 if the frontend is up", ["frontend"], live);
    let drained = cluster.frontends.iter().map(|frontend| ([frontend.name.as_str()], frontend.is_draining));
    sheet.gauges("partner_draining", "1 if the frontend is drained", ["frontend"], drained);
}

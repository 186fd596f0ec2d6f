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
            Err("this node waits for the other store nodes, or is being sent their data".to_owned())
        } else if raft.leader.is_none() {
            Err("no store node leads, as far as this one knows".to_owned())
        } else if raft.role == NodeRole::Leader
            && !(*self.leading().borrow() && quorum_margin(&raft).is_some())
        {
            Err("no majority has confirmed that this node leads".to_owned())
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
        sheet.gauges("warnings", "Warnings that `leasehold admin status` shows", [], warnings);
    }
}

fn raft(sheet: &mut Sheet, raft: &NodeMetrics, leads: bool) {
    sheet.gauge("store_is_leader", "1 on the node that leads", leads);
    sheet.gauge("store_term", "Raft's term; it grows with each election", raft.term);
    sheet.gauge("store_last_index", "The last entry in this node's log", raft.last_log.unwrap_or(0));
    sheet.gauge(
        "store_applied_index",
        "The last entry that this node has applied",
        raft.applied.unwrap_or(0),
    );
    let voters = raft.members.iter().filter(|member| member.voter);
    let margin = quorum_margin(raft).unwrap_or(0);
    sheet.gauge("store_voters", "Store nodes that vote", voters.clone().count());
    sheet.gauges(
        "store_quorum_margin",
        "How many more store nodes may fail",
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
        "Entries that a node lacks",
        ["node"],
        lags.into_iter().map(|(n, lag)| ([n], lag)),
    );
}

fn disk(sheet: &mut Sheet, StoreFigures { disk, surroundings, .. }: &StoreFigures) {
    sheet.histogram(
        "store_disk_write_seconds",
        "Time until a write of the log is on disk for good",
        &disk.writes,
    );
    sheet.gauge("store_disk_hangs", "1 while a write of the log neither ends nor fails", disk.hangs);
    let (space, history) = (surroundings.space, surroundings.history.as_ref());
    sheet.gauges(
        "store_disk_size_bytes",
        "The size of the data folder's file system",
        [],
        optional(space.map(|s| s.bytes)),
    );
    sheet.gauges("store_disk_free_bytes", "What is free of it", [], optional(space.map(|s| s.free_bytes)));
    sheet.counters(
        "store_history_changes",
        "Changes written to the history",
        [],
        optional(history.map(|h| h.written)),
    );
    sheet.gauges(
        "store_history_size_bytes",
        "The size of the history on disk",
        [],
        optional(history.map(|h| h.bytes)),
    );
    let failing = optional(history.map(|h| !h.problems.is_empty()));
    sheet.gauges("store_history_failing", "1 while changes or their lines cannot be written", [], failing);
}

fn machine(sheet: &mut Sheet, counted: &Counters) {
    sheet.counter("store_updates", "Updates of leases that took effect", counted.updates);
    let refused = UpdateRefusal::NAMED
        .map(|(reason, name)| ([name], counted.refused.get(&reason).copied().unwrap_or(0)));
    sheet.counters("store_updates_refused", "Updates that were refused", ["reason"], refused);
    sheet.counter("store_leases_expired", "Leases that ran out", counted.expired);
    sheet.counter("store_adoptions", "Leases without a record that were adopted", counted.adopted);
    let conflicts = [
        (["two_clients"], counted.conflicts_two_clients),
        (["two_addresses"], counted.conflicts_two_addresses),
    ];
    sheet.counters(
        "store_conflicts",
        "One address of two clients, or two addresses of one binding",
        ["kind"],
        conflicts,
    );
    sheet.counter(
        "store_registrations",
        "Registrations that clients made, extended or ended",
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
        "Those that nobody has, in a pool that takes new clients",
        ["pool"],
        open,
    );
    let closed = pools().map(|(name, pool)| (name, pool.closed));
    sheet.gauges("pool_closed_slots", "Those in ranges that are closed after a crash", ["pool"], closed);
    let leases = pools().flat_map(|([name], pool)| {
        let states = pool.leases.iter().filter(|(state, _)| *state != LeaseState::FreeBackup);
        states.map(move |(state, count)| ([name, state.name()], *count))
    });
    sheet.gauges("pool_leases", "Lease records", ["pool", "state"], leases);
    let states = cluster.relationships.iter().flat_map(|relationship| {
        RelationshipState::ALL
            .map(|state| ([relationship.name.as_str(), state.name()], relationship.state == state.name()))
    });
    sheet.gauges(
        "relationship_state",
        "1 for the state that the relationship is in",
        ["relationship", "state"],
        states,
    );
    let NameCounts { done, waiting, taken, refused } = cluster.names;
    let names = [(["done"], done), (["waiting"], waiting), (["taken"], taken), (["refused"], refused)];
    sheet.gauges("names", "Addresses with a name for the DNS", ["state"], names);
    let live = cluster.frontends.iter().map(|frontend| ([frontend.name.as_str()], frontend.is_live));
    sheet.gauges("partner_live", "1 while the store hears that the frontend serves", ["frontend"], live);
    let drained = cluster.frontends.iter().map(|frontend| ([frontend.name.as_str()], frontend.is_draining));
    sheet.gauges("partner_draining", "1 while the frontend is drained", ["frontend"], drained);
}

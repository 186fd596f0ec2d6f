//! A store node's health and metrics.

use leasehold_client::health::{Code, Severity, Snapshot, assess};
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::v1::{HookInfo, LookupInfo};
use leasehold_store::{BackupHealth, ClusterMetrics, StoreHandle, StoreMetrics};
use leasehold_store_core::machine::{Counters, NameCounts};
use leasehold_store_core::manager::RelationshipState;
use leasehold_store_raft::{NodeMetrics, NodeRole};

use super::metric_set::MetricSet;
use super::process::{Monitored, write_common};

/// The row of an unlabelled metric that may be absent.
fn optional<F>(value: Option<F>) -> Option<([&'static str; 0], F)> {
    value.map(|value| ([], value))
}

/// On the leader, the number of further node failures that can be tolerated. `None` without a quorum.
fn quorum_margin(raft: &NodeMetrics) -> Option<usize> {
    let voters = raft.members.iter().filter(|member| member.voter);
    let reachable = voters
        .clone()
        .filter(|member| member.raft_id == raft.raft_id || member.is_reachable());
    reachable.count().checked_sub(voters.count() / 2 + 1)
}

impl Monitored for StoreHandle {
    /// Blocks while the state machine is stuck holding its lock.
    fn liveness(&self) -> Result<(), String> {
        self.wait_for_machine();
        Ok(())
    }

    fn readiness(&self) -> Result<(), String> {
        let raft = self.metrics_now();
        if raft.members.is_empty() {
            Err("this node is empty and waiting for the other store nodes, the first admin command \
                 or `leasehold recover`"
                .to_owned())
        } else if !raft.is_voter() {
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

    fn write(&self, out: &mut MetricSet) {
        let metrics = self.store_metrics();
        write_common(out, metrics.network_version, metrics.health.certificate);
        raft(
            out,
            &metrics.raft,
            metrics.cluster.is_some() && quorum_margin(&metrics.raft).is_some(),
        );
        disk(out, &metrics);
        backups(out, metrics.health.backup.as_ref());
        machine(out, &metrics.counters);
        out.histogram(
            "store_lock_hold_seconds",
            "Time for which the state machine was locked. Commits and frontends' heartbeats wait meanwhile",
            &metrics.lock_holds,
        );

        let empty = ClusterMetrics::default();
        cluster(out, metrics.cluster.as_ref().unwrap_or(&empty));
        let warnings = optional(
            metrics
                .cluster
                .as_ref()
                .map(|cluster| cluster.status.warnings.len()),
        );
        out.gauges(
            "warnings",
            "Number of warnings in `leasehold status --output json`",
            [],
            warnings,
        );

        let lost = optional(
            metrics
                .cluster
                .as_ref()
                .map(|cluster| !cluster.status.data_loss.is_empty()),
        );
        out.gauges(
            "store_data_lost",
            "1 if the store has lost data and needs `leasehold recover`",
            [],
            lost,
        );

        health(out, metrics.cluster);
    }
}

fn health(out: &mut MetricSet, cluster: Option<ClusterMetrics>) {
    let findings = cluster.map(|cluster| {
        assess(&Snapshot {
            status: cluster.status,
            nodes: cluster.nodes,
            frontends: cluster.sessions,
            pools: cluster.pool_infos,
            ..Snapshot::default()
        })
    });

    let rows = Code::ALL.iter().filter_map(|code| {
        let found = findings.as_ref()?.iter().find(|found| found.code == *code);
        let severity = if code.severity() == Severity::Action {
            "action"
        } else {
            "info"
        };
        Some((
            [code.name(), severity],
            found.map_or(0, |found| found.details.len()),
        ))
    });

    out.gauges(
        "health_findings",
        "Problems of each kind in `leasehold status --check`",
        ["code", "severity"],
        rows,
    );
}

fn raft(out: &mut MetricSet, raft: &NodeMetrics, is_leader: bool) {
    out.gauge(
        "store_is_leader",
        "1 if this node is the leader and has a quorum",
        is_leader,
    );
    out.gauge(
        "store_term",
        "Current Raft term, which increases with each election",
        raft.term,
    );
    out.gauge(
        "store_last_index",
        "Index of the last entry in this node's log",
        raft.last_log.unwrap_or(0),
    );
    out.gauge(
        "store_applied_index",
        "Index of the last entry applied by this node",
        raft.applied.unwrap_or(0),
    );

    let voters = raft.members.iter().filter(|member| member.voter);
    let margin = quorum_margin(raft).unwrap_or(0);
    out.gauge(
        "store_voters",
        "Number of voting store nodes",
        voters.clone().count(),
    );
    out.gauges(
        "store_quorum_margin",
        "Additional store node failures that the cluster can tolerate",
        [],
        optional(is_leader.then_some(margin)),
    );

    let lags = voters
        .filter(|member| is_leader && member.matched.is_some())
        .filter_map(|member| Some((member.node.name.as_str(), member.lag_entries?)));
    // While a node is being replaced, two members share its name.
    let lags: std::collections::BTreeMap<&str, u64> = lags.collect();
    out.gauges(
        "store_node_lag_entries",
        "Log entries by which a node is behind the leader",
        ["node"],
        lags.into_iter().map(|(n, lag)| ([n], lag)),
    );
}

fn disk(out: &mut MetricSet, StoreMetrics { disk, health, .. }: &StoreMetrics) {
    out.histogram(
        "store_disk_write_seconds",
        "Time to write and sync the Raft log",
        &disk.writes,
    );
    out.gauge(
        "store_disk_hangs",
        "1 if a log write has stalled",
        disk.is_hung,
    );

    let space = health.space;
    let history = health.history.as_ref();
    out.gauges(
        "store_disk_size_bytes",
        "Size of the data directory's file system",
        [],
        optional(space.map(|s| s.bytes)),
    );
    out.gauges(
        "store_disk_free_bytes",
        "Free space on the data directory's file system",
        [],
        optional(space.map(|s| s.free_bytes)),
    );

    out.counters(
        "store_history_changes",
        "Changes written to the lease history; absent without [history]",
        [],
        optional(history.map(|h| h.written)),
    );
    out.gauges(
        "store_history_size_bytes",
        "Size of the lease history on disk; absent without [history]",
        [],
        optional(history.map(|h| h.bytes)),
    );
    let failing = optional(history.map(|h| !h.problems.is_empty()));
    out.gauges(
        "store_history_failing",
        "1 if the lease history or its log cannot be written; absent without [history]",
        [],
        failing,
    );
}

fn backups(out: &mut MetricSet, backup: Option<&BackupHealth>) {
    out.gauges(
        "store_backup_age_seconds",
        "Age of this node's newest scheduled backup, or how long the first has been due; absent without [backup]",
        [],
        optional(backup.map(|backup| backup.age.as_secs())),
    );
    out.gauges(
        "store_backup_interval_seconds",
        "Time between scheduled backups; absent without [backup]",
        [],
        optional(backup.map(|backup| backup.every.as_secs())),
    );
}

fn machine(out: &mut MetricSet, counters: &Counters) {
    out.counter("store_updates", "Lease updates applied", counters.updates);

    let refused = UpdateRefusal::LABELS
        .map(|(reason, name)| ([name], counters.refused.get(&reason).copied().unwrap_or(0)));
    out.counters(
        "store_updates_refused",
        "Lease updates rejected",
        ["reason"],
        refused,
    );
    out.counter("store_leases_expired", "Leases expired", counters.expired);
    out.counter(
        "store_invariant_violations",
        "Internal errors found while applying log entries",
        counters.invariant_violations,
    );
    out.counter(
        "store_adoptions",
        "Unknown leases adopted",
        counters.adopted,
    );

    let conflicts = [
        (["two_clients"], counters.conflicts_two_clients),
        (["two_addresses"], counters.conflicts_two_addresses),
    ];
    out.counters(
        "store_conflicts",
        "Conflicts: two clients with one address, or one binding with two addresses",
        ["kind"],
        conflicts,
    );
    out.counter(
        "store_registrations",
        "Address registrations created, extended or ended by clients",
        counters.registrations,
    );
}

fn hooks(out: &mut MetricSet, hooks: &[HookInfo]) {
    let rows = |value: fn(&HookInfo) -> u64| {
        hooks
            .iter()
            .map(move |hook| ([hook.name.as_str()], value(hook)))
    };
    out.gauges(
        "hook_pending_events",
        "Events waiting to be delivered",
        ["hook"],
        rows(|h| h.pending),
    );
    out.gauges(
        "hook_lag_seconds",
        "Age of the oldest pending event",
        ["hook"],
        rows(|h| h.lag_secs),
    );
    out.gauges(
        "hook_queue_bytes",
        "Size of the pending events",
        ["hook"],
        rows(|h| h.queue_bytes),
    );
    out.counters(
        "hook_events_delivered",
        "Events delivered by any leader",
        ["hook"],
        rows(|h| h.delivered),
    );
    out.counters(
        "hook_events_dropped",
        "Events dropped because the queue was full or the receiver refused them",
        ["hook"],
        rows(|h| h.dropped),
    );
}

fn lookups(out: &mut MetricSet, lookups: &[LookupInfo]) {
    let rows = |value: fn(&LookupInfo) -> u64| {
        lookups
            .iter()
            .map(move |info| ([info.name.as_str()], value(info)))
    };
    out.gauges(
        "lookup_answers",
        "Stored answers",
        ["lookup"],
        rows(|info| info.answers),
    );
    out.gauges(
        "lookup_pending",
        "Clients waiting for an answer",
        ["lookup"],
        rows(|info| info.pending),
    );
    out.gauges(
        "lookup_failing",
        "1 if new clients cannot be looked up; always 0 on followers",
        ["lookup"],
        rows(|info| u64::from(!info.problem.is_empty())),
    );
    out.gauges(
        "lookup_removals_held",
        "Answers that are kept although the system has withdrawn them; always 0 on followers",
        ["lookup"],
        rows(|info| info.removals_held),
    );

    let requests = lookups.iter().flat_map(|info| {
        [
            ("accepted", info.accepted),
            ("refused", info.refused),
            ("unknown", info.unknown),
            ("invalid", info.invalid),
            ("failed", info.failed),
        ]
        .map(|(outcome, count)| ([info.name.as_str(), outcome], count))
    });
    out.counters(
        "lookup_requests",
        "Requests that this node sent as the leader",
        ["lookup", "outcome"],
        requests,
    );
    out.counters(
        "lookup_skipped",
        "Queries for which no request was sent, because the system was down or a limit was reached",
        ["lookup"],
        rows(|info| info.skipped),
    );
}

fn cluster(out: &mut MetricSet, cluster: &ClusterMetrics) {
    let pools = || {
        cluster
            .pools
            .iter()
            .map(|pool| ([pool.name.as_str()], pool))
    };
    out.gauges(
        "pool_slots",
        "Addresses or prefixes in the pool",
        ["pool"],
        pools().map(|(name, pool)| (name, pool.slots)),
    );

    let open = cluster
        .free_slots
        .iter()
        .map(|(name, free)| ([name.as_str()], *free));
    out.gauges(
        "pool_free_slots",
        "Unassigned addresses or prefixes, including closed ranges. Absent if the pool accepts no new clients",
        ["pool"],
        open,
    );

    let closed = pools().map(|(name, pool)| (name, pool.closed));
    out.gauges(
        "pool_closed_slots",
        "Addresses or prefixes in ranges that are closed after a crash",
        ["pool"],
        closed,
    );

    let leases = pools().flat_map(|([name], pool)| {
        let states = pool
            .leases
            .iter()
            .filter(|(state, count)| *count > 0 || *state == LeaseState::Active);
        states.map(move |(state, count)| ([name, state.name()], *count))
    });
    out.gauges(
        "pool_leases",
        "Lease records, by state. Only `ACTIVE` is listed if it has none",
        ["pool", "state"],
        leases,
    );

    let states = cluster
        .status
        .relationships
        .iter()
        .flat_map(|relationship| {
            RelationshipState::ALL.map(|state| {
                (
                    [relationship.name.as_str(), state.name()],
                    relationship.state == state.name(),
                )
            })
        });
    out.gauges(
        "relationship_state",
        "1 for the relationship's current state, 0 for the others",
        ["relationship", "state"],
        states,
    );

    let NameCounts {
        done,
        waiting,
        taken,
        refused,
    } = cluster.names;
    let names = [
        (["done"], done),
        (["waiting"], waiting),
        (["taken"], taken),
        (["refused"], refused),
    ];
    out.gauges(
        "names",
        "Addresses with a DNS name, by update state; always 0 on followers",
        ["state"],
        names,
    );

    hooks(out, &cluster.status.hooks);
    lookups(out, &cluster.status.lookups);

    let live = cluster
        .frontends
        .iter()
        .map(|frontend| ([frontend.name.as_str()], frontend.is_live));
    out.gauges(
        "partner_live",
        "1 if the frontend is up",
        ["frontend"],
        live,
    );

    let drained = cluster
        .frontends
        .iter()
        .map(|frontend| ([frontend.name.as_str()], frontend.is_draining));
    out.gauges(
        "partner_draining",
        "1 if the frontend is drained",
        ["frontend"],
        drained,
    );
}

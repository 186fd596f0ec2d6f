//! Rules for the cluster's processes: releases, quorum, clocks and trust.

use leasehold_proto::process::{PREVIOUS_RELEASE, release_order};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;

use super::code::Code;
use super::finding::Problems;
use super::snapshot::Snapshot;

/// Matches the alert `LeaseholdClockWrong`. A process's report may be a few seconds old.
pub const CLOCK_SKEW_MAX_MS: u64 = 10_000;

/// Whether a process is too old to work with those of this release.
pub fn is_unsupported(process: &v1::ProcessInfo) -> bool {
    !process.version.is_empty() && release_order(&process.version) < release_order(PREVIOUS_RELEASE)
}

/// Whether the store reports a frontend that it refuses for its release.
pub(super) fn is_refusal(warning: &v1::Warning) -> bool {
    warning.code() == v1::WarningCode::ReleaseUnsupported
}

/// Reports the processes whose release is too old. Returns whether there are any.
pub(super) fn releases(status: &v1::StatusAnswer, problems: &mut Problems) -> bool {
    let nodes = reports(status)
        .filter(|(process, info)| is_store(process) && is_unsupported(info))
        .map(|(process, info)| format!("store node {} runs {}", process.name, info.version));
    let refusals = status
        .coded_warnings
        .iter()
        .filter(|warning| is_refusal(warning));

    let mut has_any = false;
    for text in nodes.chain(refusals.map(|warning| warning.text.clone())) {
        problems.add(Code::ReleaseUnsupported, text);
        has_any = true;
    }
    has_any
}

/// Reports learners that are down. After a takeover, the voters alone look complete.
fn absent_learners(cluster: &Snapshot, problems: &mut Problems) {
    let is_present = |name: &str| {
        let mut incarnations = cluster.nodes.iter().filter(|node| node.name == name);
        incarnations.any(|node| node.reachable || node.role != "learner")
    };
    for node in cluster.nodes.iter().filter(|node| !is_present(&node.name)) {
        let text = format!(
            "store node {} is unreachable, and has no vote until it returns",
            node.name
        );
        problems.add(Code::NodesUnreachable, text);
    }
}

pub(super) fn quorum(cluster: &Snapshot, problems: &mut Problems) {
    if !cluster.status.leader.is_empty() {
        absent_learners(cluster, problems);
    }

    let down = Vec::from_iter(
        cluster
            .voters()
            .filter(|node| !node.reachable)
            .map(|node| node.name.as_str()),
    );
    let all = cluster.voters().count();
    let up = all - down.len();
    let quorum = all / 2 + 1;

    let mut count = format!("{up} of {all} store nodes are up");
    if !down.is_empty() {
        count += &format!(" (unreachable: {})", down.join(", "));
    }

    let (code, text) = match up.checked_sub(quorum) {
        None if all > 0 => (
            Code::NoLeader,
            format!("the store has no quorum: {count}, and {quorum} are needed"),
        ),
        _ if cluster.status.leader.is_empty() => {
            (Code::NoLeader, format!("the store has no leader: {count}"))
        }
        Some(0) if up < all => (
            Code::NodesUnreachable,
            format!("{count}: one more failure will lose quorum"),
        ),
        Some(margin) if up < all => (
            Code::NodesUnreachable,
            format!("{count}: the store can lose {margin} more"),
        ),
        _ if all == 2 && !has_witness(&cluster.status) => (
            Code::TwoVoters,
            "the store has two nodes and loses quorum if either fails".to_owned(),
        ),
        _ => return,
    };
    problems.add(code, text);
}

/// A witness that is failing has its own finding.
fn has_witness(status: &v1::StatusAnswer) -> bool {
    let ready = reports(status).filter(|(_, info)| info.is_witness_ready);
    let mut warnings = status.coded_warnings.iter();
    ready.count() == 2 || warnings.any(|warning| warning.code() == v1::WarningCode::WitnessFailing)
}

fn reports(
    status: &v1::StatusAnswer,
) -> impl Iterator<Item = (&v1::HeardProcess, &v1::ProcessInfo)> {
    status
        .processes
        .iter()
        .filter_map(|process| Some((process, process.info.as_ref()?)))
}

fn is_store(process: &v1::HeardProcess) -> bool {
    process.role == Role::Store.as_str()
}

/// Compares each clock with the median, so that one wrong clock does not implicate the others.
pub(super) fn clocks(cluster: &Snapshot, problems: &mut Problems) {
    let clocks = cluster
        .clocks
        .clone()
        .unwrap_or_else(|| reported_clocks(cluster));

    let mut times = Vec::from_iter(clocks.iter().map(|(_, time)| *time));
    times.sort_unstable();
    let Some(&median) = times.get(times.len() / 2) else {
        return;
    };

    let agreeing = times
        .iter()
        .filter(|time| time.abs_diff(median) <= CLOCK_SKEW_MAX_MS.into())
        .count();
    // Without a majority, as with two machines, either side may be the wrong one.
    let others = match clocks.iter().find(|(_, time)| *time == median) {
        Some((name, _)) if agreeing * 2 <= times.len() => {
            format!("that of {name}, and either may be wrong")
        }
        _ => "most others".to_owned(),
    };

    for (name, time) in clocks {
        let skew_ms = u64::try_from(time.abs_diff(median)).unwrap_or(u64::MAX);
        if skew_ms > CLOCK_SKEW_MAX_MS {
            let skew = format_millis(skew_ms);
            let side = if time > median { "ahead of" } else { "behind" };
            problems.add(
                Code::ClockWrong,
                format!("the clock of {name} is {skew} {side} {others}"),
            );
        }
    }
}

/// Each process's name, and the Unix time in milliseconds that it last reported.
fn reported_clocks(cluster: &Snapshot) -> Vec<(String, i128)> {
    let mut clocks = Vec::new();
    for (process, info) in reports(&cluster.status) {
        // A frontend that hangs stays connected for a while, and its last report ages.
        let is_heard = cluster
            .frontends
            .iter()
            .any(|f| f.name == process.name && f.heard == Some(true));
        if info.unix_ms > 0 && (is_store(process) || is_heard) {
            clocks.push((process.name.clone(), i128::from(info.unix_ms)));
        }
    }
    clocks
}

/// Checks that each process trusts all its potential peers. Between followers, a mismatch would otherwise surface
/// only after an election.
pub(super) fn trust(status: &v1::StatusAnswer, problems: &mut Problems) {
    let known = || reports(status).filter(|(_, info)| !info.authority.is_empty());
    for (process, info) in known() {
        let name = &process.name;

        // Frontends connect only to store nodes, so they need not trust each other.
        let refused = known().filter(|(other, other_info)| {
            (is_store(process) || is_store(other)) && !info.trusted.contains(&other_info.authority)
        });
        let refused = Vec::from_iter(refused.map(|(other, _)| other.name.as_str())).join(", ");
        if !refused.is_empty() {
            problems.add(
                Code::CaUntrusted,
                format!("{name} does not trust the CA of {refused}"),
            );
        }

        // After a rotation, the old CA key would still grant access to such a node.
        let unused = info
            .trusted
            .iter()
            .filter(|ca| known().all(|(_, other)| other.authority != **ca));
        let unused = Vec::from_iter(unused.map(String::as_str)).join(" and ");
        // Only the leader has the reports of all processes.
        if !unused.is_empty() && status.node == status.leader {
            problems.add(
                Code::CaUnused,
                format!("{name} also trusts {unused}, which no node uses"),
            );
        }
    }
}

//! Checks of the cluster's processes: connectivity, quorum, clocks, trust and versions.

use std::collections::BTreeSet;

use leasehold_common::exit::ExitKind;
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;

use super::scan::{ClusterScan, NodeResponse, UnreachableNode};
use crate::doctor::report::{Verdict, finding};

/// Matches the alert `LeaseholdClockWrong`. A frontend's report may be a few seconds old.
const CLOCK_SKEW_MAX_MS: u64 = 10_000;

fn join_names<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}

/// Checks connectivity to each store node, from this machine and from the nodes that initiate connections.
pub(super) fn connectivity(scan: &ClusterScan) -> Vec<Verdict> {
    let names = join_names(scan.responses.iter().map(|response| response.status.node.as_str()));
    let mut verdicts = vec![Verdict::Pass(format!("this machine and the leader can reach {names}"))];
    verdicts.extend(scan.unreachable.iter().map(|node| unreachable_finding(scan, node)));
    // Followers initiate no RPCs, so they have no connectivity data.
    for from in
        scan.responses.iter().filter(|response| response.is_leader() || response.status.leader.is_empty())
    {
        let caller = &from.status.node;
        for to in from.nodes.iter().filter(|to| !to.reachable && scan.response_from(&to.name).is_some()) {
            verdicts.push(finding(
                format!("{caller} cannot reach {} at {}, although this machine can", to.name, to.address),
                format!(
                    "allow TCP from {caller} to {} in your firewalls. Run `leasehold doctor` on \
                     {caller}'s machine to see the connection error",
                    to.address
                ),
            ));
        }
    }
    if scan.leader().is_none() {
        verdicts.push(Verdict::Unchecked("connections from the leader: no leader is reachable".to_owned()));
    }
    verdicts
}

fn unreachable_finding(
    scan: &ClusterScan,
    UnreachableNode { address, why, remedy, kind }: &UnreachableNode,
) -> Verdict {
    if *kind == ExitKind::Refused {
        return finding(why, "use a profile with a certificate from `leasehold certs issue --role viewer`");
    }
    let member = scan.best().and_then(|best| best.nodes.iter().find(|node| node.address == *address));
    match member {
        Some(node) if node.reachable && scan.leader().is_some() => finding(
            format!("this machine cannot reach {} at {address}, although the leader can: {why}", node.name),
            remedy,
        ),
        Some(node) => finding(format!("{} is unreachable at {address}: {why}", node.name), remedy),
        None if scan.responses.is_empty() => finding(format!("{address} is unreachable: {why}"), remedy),
        None => finding(
            format!("{address} is unreachable and is not the address of any member: {why}"),
            "set `store` in the profile to the addresses from `leasehold nodes`",
        ),
    }
}

/// Checks how many more node failures the store can tolerate.
pub(super) fn quorum(scan: &ClusterScan) -> Vec<Verdict> {
    let Some(best) = scan.best() else { return Vec::new() };
    let voters: Vec<&v1::StoreNodeInfo> = best.nodes.iter().filter(|node| node.role != "learner").collect();
    let (all, majority, has_leader) = (voters.len(), voters.len() / 2 + 1, scan.leader().is_some());
    let is_down = |node: &v1::StoreNodeInfo| {
        if has_leader { !node.reachable } else { scan.response_from(&node.name).is_none() }
    };
    let down: Vec<&str> = voters.iter().filter(|node| is_down(node)).map(|node| node.name.as_str()).collect();
    let bring_back = format!(
        "bring back {}: run `systemctl start leasehold-store` on stopped nodes, and fix any `reach` \
         problems",
        if down.is_empty() { "connectivity between the nodes".to_owned() } else { down.join(", ") }
    );
    let count = format!("{} of {all} store nodes are up", all - down.len());
    if !has_leader && scan.responses.iter().any(|response| follows_unreachable_leader(scan, response)) {
        return vec![Verdict::Unchecked("the last known leader is unreachable from this machine".to_owned())];
    }
    vec![match (all - down.len()).checked_sub(majority) {
        None => finding(
            format!("the store has no quorum: {count}, and {majority} are needed"),
            format!(
                "leave the frontends running, and {bring_back}. If the disks are lost, run `leasehold \
                 recover`"
            ),
        ),
        _ if !has_leader => finding(
            format!("there is no leader, although {count}"),
            format!("{bring_back}. If nodes have lost their data, run `leasehold recover`"),
        ),
        Some(0) if !down.is_empty() => {
            finding(format!("{count}: one more failure will lose quorum"), bring_back)
        }
        Some(margin) if !down.is_empty() => {
            finding(format!("{count}: the store can lose {margin} more"), bring_back)
        }
        _ if all == 2 => finding(
            "the store has two nodes and loses quorum if either fails",
            "add a third node; see docs/guides/maintenance.md",
        ),
        Some(margin) => Verdict::Pass(format!("{count}; the store can lose {margin}")),
    }]
}

/// Whether a node's leader is reachable from that node but not from this machine.
fn follows_unreachable_leader(scan: &ClusterScan, response: &NodeResponse) -> bool {
    let leader = &response.status.leader;
    scan.response_from(leader).is_none()
        && response.nodes.iter().any(|node| node.name == *leader && node.reachable)
}

/// Compares each clock with the median, so that a wrong local clock does not implicate the others.
pub(super) fn clocks(scan: &ClusterScan) -> Vec<Verdict> {
    let ahead = |response: &NodeResponse, info: Option<&v1::ProcessInfo>| {
        let (time, (before, after)) = (info?.unix_ms, response.between_unix_ms);
        (time > 0).then(|| i128::from(time) - i128::from(time.min(after).max(before)))
    };
    let mut clocks = vec![("this machine", Some(0))];
    let Some(best) = scan.best() else { return Vec::new() };
    for node in &best.nodes {
        let own = scan.response_from(&node.name);
        clocks.push((
            node.name.as_str(),
            own.and_then(|own| ahead(own, own.process_info(Role::Store, &node.name))),
        ));
    }
    let partners = best.status.relationships.iter().flat_map(|r| [&r.primary, &r.secondary]);
    for name in partners.filter(|name| !name.is_empty()).collect::<BTreeSet<_>>() {
        clocks.push((name.as_str(), ahead(best, best.process_info(Role::Frontend, name))));
    }
    let mut known: Vec<i128> = clocks.iter().filter_map(|(_, ahead)| *ahead).collect();
    known.sort_unstable();
    let median = known[known.len() / 2];
    let agree = format!("{} clocks agree within {}", known.len(), format_millis(CLOCK_SKEW_MAX_MS));
    let mut verdicts = vec![Verdict::Pass(agree)];
    for (name, skew) in clocks.iter().filter_map(|(name, ahead)| Some((name, (*ahead)? - median))) {
        let skew_ms = u64::try_from(skew.unsigned_abs()).unwrap_or(u64::MAX);
        if skew_ms > CLOCK_SKEW_MAX_MS {
            verdicts.push(finding(
                format!(
                    "the clock of {name} is {} {} most others",
                    format_millis(skew_ms),
                    if skew > 0 { "ahead of" } else { "behind" }
                ),
                "run `timedatectl set-ntp true` there. If NTP is already on, check `timedatectl \
                 timesync-status` or `chronyc sources`",
            ));
        }
    }
    verdicts.extend(unreported(clocks.iter().filter(|(_, ahead)| ahead.is_none()).map(|(name, _)| *name)));
    verdicts
}

fn unreported<'n>(names: impl Iterator<Item = &'n str>) -> Option<Verdict> {
    let names = join_names(names);
    (!names.is_empty())
        .then(|| Verdict::Unchecked(format!("no report from {names} (down, or running an older release)")))
}

/// Passes a check that the store performs itself, but marks the processes that have not reported as unchecked.
pub(super) fn pass_if_all_reported(
    leader: &NodeResponse,
    with_frontends: bool,
    detail: &str,
) -> Vec<Verdict> {
    let processes = leader.processes(with_frontends);
    let missing = processes.iter().filter(|(_, info)| info.is_none_or(|info| info.unix_ms == 0));
    std::iter::once(Verdict::Pass(detail.to_owned()))
        .chain(unreported(missing.map(|(name, _)| *name)))
        .collect()
}

/// Checks that each process trusts all its potential peers. Between followers, a mismatch would otherwise surface
/// only after an election.
pub(super) fn trust(leader: &NodeResponse) -> Vec<Verdict> {
    let mut verdicts =
        pass_if_all_reported(leader, true, "no certificate expires soon, and all nodes trust each other");
    let reports =
        || leader.status.processes.iter().filter_map(|process| Some((process, process.info.as_ref()?)));
    let reports = || reports().filter(|(_, info)| !info.authority.is_empty());
    let is_store = |process: &v1::HeardProcess| process.role == Role::Store.as_str();
    for (process, info) in reports() {
        let refused = reports().filter(|(other, other_info)| {
            (is_store(process) || is_store(other)) && !info.trusted.contains(&other_info.authority)
        });
        let refused = join_names(refused.map(|(other, _)| other.name.as_str()));
        if !refused.is_empty() {
            verdicts.push(finding(
                format!("{} does not trust the CA of {refused}", process.name),
                format!("copy the CA's ca.pem and crl.pem to {}", process.name),
            ));
        }
        // After a rotation, the old CA key would still grant access to such a node.
        for unused in
            info.trusted.iter().filter(|name| reports().all(|(_, other_info)| other_info.authority != **name))
        {
            verdicts.push(finding(
                format!("{} also trusts {unused}, which no node uses", process.name),
                format!(
                    "complete the rotation with `leasehold certs rotate`. After `finish`, copy the CA's \
                     ca.pem and crl.pem to {}",
                    process.name
                ),
            ));
        }
    }
    verdicts
}

/// The store itself warns about mixed versions and which process to upgrade next.
pub(super) fn versions(leader: &NodeResponse) -> Vec<Verdict> {
    let processes = leader.processes(true);
    let versions: BTreeSet<&str> =
        processes.iter().filter_map(|(_, info)| Some((*info)?.version.as_str())).collect();
    let missing = processes.iter().filter(|(_, info)| info.is_none()).map(|(name, _)| *name);
    std::iter::once(Verdict::Pass(format!("all processes run {}", join_names(versions))))
        .chain(unreported(missing))
        .collect()
}

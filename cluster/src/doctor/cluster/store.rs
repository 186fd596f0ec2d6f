//! Checks which store nodes are reachable, and which processes have reported to the leader.

use std::collections::BTreeSet;

use leasehold_client::health::is_unsupported;
use leasehold_common::exit::ExitKind;
use leasehold_proto_grpc::identity::Role;

use super::scan::{ClusterScan, NodeResponse, UnreachableNode};
use crate::doctor::report::{Verdict, finding};

fn join_names<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}

/// Checks connectivity to each store node, from this machine and from the nodes that initiate connections.
pub(super) fn connectivity(scan: &ClusterScan) -> Vec<Verdict> {
    let names = join_names(
        scan.responses
            .iter()
            .map(|response| response.status.node.as_str()),
    );
    let mut verdicts = vec![Verdict::Pass(format!(
        "this machine and the leader can reach {names}"
    ))];
    verdicts.extend(
        scan.unreachable
            .iter()
            .map(|node| unreachable_finding(scan, node)),
    );

    // Followers initiate no RPCs, so they have no connectivity data.
    for from in &scan.responses {
        if !from.is_leader() && !from.status.leader.is_empty() {
            continue;
        }

        // An upgraded node refuses one that is too old, which the check of the versions reports.
        let caller = &from.status.node;
        if from
            .process_info(Role::Store, caller)
            .is_some_and(is_unsupported)
        {
            continue;
        }

        for to in &from.nodes {
            if to.reachable || scan.response_from(&to.name).is_none() {
                continue;
            }
            verdicts.push(finding(
                format!(
                    "{caller} cannot reach {} at {}, although this machine can",
                    to.name, to.address
                ),
                format!(
                    "allow TCP from {caller} to {} in your firewalls. Run `leasehold doctor` on \
                     {caller}'s machine to see the connection error",
                    to.address
                ),
            ));
        }
    }

    if scan.leader().is_none() {
        verdicts.push(Verdict::Unchecked(
            "connections from the leader: no leader is reachable".to_owned(),
        ));
    }
    verdicts
}

fn unreachable_finding(
    scan: &ClusterScan,
    UnreachableNode {
        address,
        why,
        remedy,
        kind,
    }: &UnreachableNode,
) -> Verdict {
    if *kind == ExitKind::Refused {
        return finding(
            why,
            "use a profile with a certificate from `leasehold certs issue --dir CA_DIR --role viewer --name NAME`",
        );
    }

    let member = scan
        .best()
        .and_then(|best| best.nodes.iter().find(|node| node.address == *address));
    match member {
        Some(node) if node.reachable && scan.leader().is_some() => finding(
            format!(
                "this machine cannot reach {} at {address}, although the leader can: {why}",
                node.name
            ),
            remedy,
        ),
        Some(node) => finding(
            format!("{} is unreachable at {address}: {why}", node.name),
            remedy,
        ),
        None if scan.responses.is_empty() => {
            finding(format!("{address} is unreachable: {why}"), remedy)
        }
        None => finding(
            format!("{address} is unreachable and is not the address of any member: {why}"),
            "set `store` in the profile to the addresses from `leasehold nodes`",
        ),
    }
}

pub(super) fn unreported<'n>(names: impl Iterator<Item = &'n str>) -> Option<Verdict> {
    let names = join_names(names);
    (!names.is_empty()).then(|| Verdict::Unchecked(format!("no report from {names}")))
}

/// Passes a check that the store performs itself, but marks the processes that have not reported as unchecked.
pub(super) fn pass_if_all_reported(
    leader: &NodeResponse,
    with_frontends: bool,
    detail: &str,
) -> Vec<Verdict> {
    let processes = leader.processes(with_frontends);
    let missing = processes
        .iter()
        .filter(|(_, info)| info.is_none_or(|info| info.unix_ms == 0));

    let mut verdicts = vec![Verdict::Pass(detail.to_owned())];
    verdicts.extend(unreported(missing.map(|(name, _)| *name)));
    verdicts
}

/// The store itself warns about mixed versions and which process to upgrade next.
pub(super) fn versions(leader: &NodeResponse) -> Vec<Verdict> {
    let processes = leader.processes(true);
    let versions: BTreeSet<&str> = processes
        .iter()
        .filter_map(|(_, info)| Some((*info)?.version.as_str()))
        .collect();
    let missing = processes
        .iter()
        .filter(|(_, info)| info.is_none())
        .map(|(name, _)| *name);

    let detail = format!("all processes run {}", join_names(versions));
    let mut verdicts = vec![Verdict::Pass(detail)];
    verdicts.extend(unreported(missing));
    verdicts
}

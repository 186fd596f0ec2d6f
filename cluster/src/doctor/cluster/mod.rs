//! Cluster checks, using an admin profile. Each store node is queried separately, so they also work without a quorum.
//!
//! The findings come from [`health`]. This module adds connectivity, and reports what passed or could not be checked.

mod scan;
mod store;

#[cfg(test)]
mod tests;

use leasehold_client::StoreAccess;
use leasehold_client::health::{self, CLOCK_SKEW_MAX_MS, Code, Snapshot};
use leasehold_common::exit::Failure;
use leasehold_proto::time::format_millis;

use super::certificate;
use super::report::{Check, Report, Verdict};
use scan::ClusterScan;

/// The checks that need a response from the store.
const CHECKS: [Check; 9] = [
    Check::Quorum,
    Check::Certificates,
    Check::Clocks,
    Check::Disk,
    Check::Versions,
    Check::Frontends,
    Check::Pools,
    Check::Ranges,
    Check::Warnings,
];

/// Runs all checks. Fails if no store node responds.
pub(super) async fn examine(access: &StoreAccess, report: &mut Report) -> Result<(), Failure> {
    if let Some(cert) = certificate::gather(access.security(), None) {
        report.add(
            "profile",
            Check::Certificates,
            certificate::check(&cert, None),
        );
    }

    let scan = ClusterScan::gather(access).await;
    report.add("cluster", Check::Reach, store::connectivity(&scan));
    for (check, verdicts) in evaluate(&scan) {
        report.add("cluster", check, verdicts);
    }

    match scan.unreachable.first() {
        Some(node) if scan.responses.is_empty() => {
            Err(Failure::new(node.kind, "no store node is reachable"))
        }
        _ => Ok(()),
    }
}

fn evaluate(scan: &ClusterScan) -> [(Check, Vec<Verdict>); CHECKS.len()] {
    let Some(cluster) = scan.snapshot() else {
        return CHECKS.map(|check| (check, unchecked("no store node is reachable")));
    };

    let mut findings = health::assess(&cluster);
    findings.retain(|found| found.code != Code::NoLeader || !scan.has_hidden_leader());

    CHECKS.map(|check| {
        let found = findings
            .iter()
            .filter(|found| found.check == check)
            .cloned()
            .map(Verdict::Health);
        let mut verdicts = coverage(scan, &cluster, check);
        verdicts.extend(found);
        (check, verdicts)
    })
}

fn unchecked(why: &str) -> Vec<Verdict> {
    vec![Verdict::Unchecked(why.to_owned())]
}

/// What a check has established if it has no findings, and what it could not examine.
fn coverage(scan: &ClusterScan, cluster: &Snapshot, check: Check) -> Vec<Verdict> {
    let pass = |detail: &str| vec![Verdict::Pass(detail.to_owned())];
    match (check, scan.leader()) {
        (Check::Quorum, _) if scan.has_hidden_leader() => {
            unchecked("the last known leader is unreachable from this machine")
        }
        (Check::Quorum, _) => {
            let all = cluster.voters().count();
            pass(&format!(
                "{all} of {all} store nodes are up; the store can lose {}",
                all.saturating_sub(1) / 2
            ))
        }
        (Check::Clocks, _) => {
            let clocks = scan.clocks();
            let missing = clocks
                .iter()
                .filter(|(_, ahead)| ahead.is_none())
                .map(|(name, _)| *name);
            let agree = format!(
                "{} clocks agree within {}",
                clocks.len(),
                format_millis(CLOCK_SKEW_MAX_MS)
            );
            vec![store::unreported(missing).unwrap_or(Verdict::Pass(agree))]
        }
        (_, None) => unchecked("no leader is reachable"),
        (Check::Certificates, Some(leader)) => store::pass_if_all_reported(
            leader,
            true,
            "no certificate needs attention, and all nodes trust each other",
        ),
        (Check::Disk, Some(leader)) => {
            store::pass_if_all_reported(leader, false, "no store node has a slow or full disk")
        }
        (Check::Versions, Some(leader)) => store::versions(leader),
        (Check::Frontends, _) => {
            let all = &cluster.status.relationships;
            match all
                .iter()
                .find(|r| ["RECOVER", "UNKNOWN"].contains(&r.state.as_str()))
            {
                Some(r) => unchecked(&format!("{} is {}; try again shortly", r.name, r.state)),
                None => pass(&format!("all relationships are NORMAL ({})", all.len())),
            }
        }
        (Check::Pools | Check::Ranges, _) => match &scan.pools {
            Err(why) => unchecked(why),
            Ok(_) if !cluster.status.data_loss.is_empty() => unchecked("the store has lost data"),
            Ok(_) if check == Check::Pools => pass("no pool is over 90% full"),
            Ok(_) => pass("no closed ranges"),
        },
        _ => pass("no other warnings"),
    }
}

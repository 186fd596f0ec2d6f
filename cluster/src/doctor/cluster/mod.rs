//! Cluster checks, using an admin profile. Each store node is queried separately, so they also work without a quorum.

mod scan;
mod service;
mod store;
mod warnings;

#[cfg(test)]
mod tests;

use leasehold_admin::client::StoreAccess;
use leasehold_common::exit::Failure;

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
        report.add("profile", Check::Certificates, certificate::check(&cert, None));
    }
    let scan = ClusterScan::gather(access).await;
    report.add("cluster", Check::Reach, store::connectivity(&scan));
    for check in CHECKS {
        report.add("cluster", check, evaluate(&scan, check));
    }
    match scan.unreachable.first() {
        Some(node) if scan.responses.is_empty() => Err(Failure::new(node.kind, "no store node is reachable")),
        _ => Ok(()),
    }
}

fn evaluate(scan: &ClusterScan, check: Check) -> Vec<Verdict> {
    let unchecked = |why: &str| vec![Verdict::Unchecked(why.to_owned())];
    let mut verdicts = match (check, scan.leader()) {
        _ if scan.responses.is_empty() => unchecked("no store node is reachable"),
        (Check::Quorum, _) => store::quorum(scan),
        (Check::Clocks, _) => store::clocks(scan),
        (_, None) => unchecked("no leader is reachable"),
        (Check::Certificates, Some(leader)) => store::trust(leader),
        (Check::Disk, Some(leader)) => {
            store::pass_if_all_reported(leader, false, "no store node has a slow or full disk")
        }
        (Check::Versions, Some(leader)) => store::versions(leader),
        (Check::Frontends, Some(leader)) => service::frontends(&leader.status, &scan.frontends),
        (Check::Pools | Check::Ranges, Some(leader)) => match &scan.pools {
            Ok(pools) if check == Check::Pools => service::pools(pools, &leader.warnings()),
            Ok(pools) => service::ranges(pools, &scan.frontends),
            Err(why) => unchecked(why),
        },
        (_, Some(_)) => vec![Verdict::Pass("no other warnings".to_owned())],
    };
    verdicts.extend(warnings::findings(scan, check));
    verdicts
}

//! The checks of the cluster, by a profile. Each store node is asked by itself, so they work without a majority, too.

mod service;
mod store;
mod survey;
#[cfg(test)]
mod tests;
mod warnings;

use super::certificate;
use super::report::{Check, Report, Verdict};
use crate::admin::connect::StoreAccess;
use crate::exit::Failure;
use survey::Survey;

/// The checks that need an answer of the store.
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

/// Makes all checks. Fails if no store node answers.
pub(super) async fn examine(access: &StoreAccess, report: &mut Report) -> Result<(), Failure> {
    if let Some(loaded) = certificate::gather(access.security(), None) {
        report.add("profile", Check::Certificates, certificate::judge(&loaded, None));
    }
    let survey = Survey::gather(access).await;
    report.add("cluster", Check::Reach, store::reach(&survey));
    for check in CHECKS {
        report.add("cluster", check, judge(&survey, check));
    }
    match survey.silent.first() {
        Some(silent) if survey.answers.is_empty() => {
            Err(Failure::new(silent.kind, "no store node is reachable"))
        }
        _ => Ok(()),
    }
}

fn judge(survey: &Survey, check: Check) -> Vec<Verdict> {
    let unchecked = |why: &str| vec![Verdict::Unchecked(why.to_owned())];
    let mut verdicts = match (check, survey.leader()) {
        _ if survey.answers.is_empty() => unchecked("no store node is reachable"),
        (Check::Quorum, _) => store::quorum(survey),
        (Check::Clocks, _) => store::clocks(survey),
        (_, None) => unchecked("no leader is reachable"),
        (Check::Certificates, Some(leader)) => store::trust(leader),
        (Check::Disk, Some(leader)) => {
            store::told_by_all(leader, false, "no store node has a slow or full disk")
        }
        (Check::Versions, Some(leader)) => store::versions(leader),
        (Check::Frontends, Some(leader)) => service::frontends(&leader.status, &survey.frontends),
        (Check::Pools | Check::Ranges, Some(leader)) => match &survey.pools {
            Ok(pools) if check == Check::Pools => service::pools(pools, &leader.warnings()),
            Ok(pools) => service::ranges(pools, &survey.frontends),
            Err(why) => unchecked(why),
        },
        (_, Some(_)) => vec![Verdict::Well("no other warnings".to_owned())],
    };
    verdicts.extend(warnings::of(survey, check));
    verdicts
}

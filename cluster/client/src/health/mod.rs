//! The health model behind `status`, `doctor`, `top`, the console and the `leasehold_health_findings` metric.
//!
//! [`assess`] is a pure function of a [`Snapshot`].

mod code;
mod finding;
mod processes;
mod service;
mod snapshot;

#[cfg(test)]
mod tests;

use leasehold_proto::v1::WarningCode;

pub use code::{Check, Code, Severity};
use finding::Problems;
pub use finding::{Finding, sections};
pub use processes::{CLOCK_SKEW_MAX_MS, is_unsupported};
pub use snapshot::Snapshot;

/// Returns one finding for each kind of problem, most urgent first.
pub fn assess(cluster: &Snapshot) -> Vec<Finding> {
    let mut problems = Problems::default();
    let status = &cluster.status;

    for warning in &status.coded_warnings {
        // The rules below report these in more detail.
        if !matches!(
            warning.code(),
            WarningCode::NodesUnreachable | WarningCode::PoolFull
        ) && !processes::is_refusal(warning)
        {
            problems.add(warning.code().into(), warning.text.clone());
        }
    }

    for warning in &cluster.profile {
        problems.add(
            warning.code().into(),
            format!("this profile: {}", warning.text),
        );
    }

    let has_refused_processes = processes::releases(status, &mut problems);
    processes::quorum(cluster, &mut problems);
    processes::clocks(cluster, &mut problems);
    processes::trust(status, &mut problems);

    // After data loss, the usual remedies would destroy the frontends' copy of the leases.
    if !status.leader.is_empty() && status.data_loss.is_empty() {
        // A frontend that is refused for its release must be restarted, unlike one that is disconnected.
        if !has_refused_processes {
            service::frontends(cluster, &mut problems);
        }
        service::pools(cluster, &mut problems);
    }

    problems.grouped()
}

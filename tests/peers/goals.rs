//! What Leasehold aims at, beside what was measured.

use std::path::Path;

use crate::Options;
use crate::contestant::Contestant::{
    self, Kea, KeaPair, KeaPostgresql, Leasehold, LeaseholdCommitWait, LeaseholdPair,
};
use crate::metrics::Metrics;
use crate::tables::{self, format_number};
use Goal::{AtLeast, AtMost};

enum Goal {
    AtLeast(f64),
    AtMost(f64),
}

/// Each goal with its median for one binary.
fn measured(metrics: &Metrics, program: Option<&Path>) -> Vec<(&'static str, Goal, Option<f64>)> {
    let own = |metric| metrics.median(&Leasehold.name_with(program), metric);
    let ratio = |ours: Contestant, theirs: Contestant, metric| {
        metrics.ratio(&ours.name_with(program), theirs.name(), metric)
    };
    let against_kea = |metric| ratio(Leasehold, Kea, metric);
    let new_leases = |ours, theirs| ratio(ours, theirs, "exchanges.per_second");
    let standby = metrics.median(&LeaseholdPair.name_with(program), "standby.cpu_ratio");
    let restart = own("scale.restart_first_lease_s").zip(own("scale.leases"));
    vec![
        (
            "CPU at 100 new leases/s, × Kea",
            AtMost(2.0),
            against_kea("at_100.cpu_us"),
        ),
        (
            "CPU at 500 new leases/s, × Kea",
            AtMost(1.0),
            against_kea("at_500.cpu_us"),
        ),
        (
            "new leases, × Kea",
            AtLeast(4.0),
            new_leases(Leasehold, Kea),
        ),
        (
            "renewals, × Kea",
            AtLeast(4.5),
            against_kea("renewals.per_second"),
        ),
        (
            "two frontends, × Kea in hot standby",
            AtLeast(13.0),
            new_leases(LeaseholdPair, KeaPair),
        ),
        (
            "commit_wait, × Kea with PostgreSQL",
            AtLeast(10.0),
            new_leases(LeaseholdCommitWait, KeaPostgresql),
        ),
        (
            "p99 at half of Kea's rate, × Kea",
            AtMost(1.0),
            against_kea("light.p99_ms"),
        ),
        (
            "a standby's CPU, × the active frontend",
            AtMost(0.5),
            standby,
        ),
        (
            "CPU per renewal with the history, × without",
            AtMost(1.2),
            own("history.renewed"),
        ),
        (
            "bytes per lease, frontend",
            AtMost(200.0),
            own("scale.frontend_bytes_per_lease"),
        ),
        (
            "bytes per lease, store node",
            AtMost(260.0),
            own("scale.store_bytes_per_lease"),
        ),
        (
            "peak memory with a snapshot, × before",
            AtMost(1.2),
            own("scale.snapshot_peak"),
        ),
        (
            "full restart, s per million leases",
            AtMost(2.0),
            restart.map(|(secs, leases)| secs * 1e6 / leases),
        ),
        (
            "a million hosts: import, s",
            AtMost(20.0),
            own("hosts.import_s"),
        ),
        (
            "a million hosts: restart, s",
            AtMost(5.0),
            own("hosts.restart_s"),
        ),
    ]
}

/// One row per measured goal, with a further column for each other binary.
pub(crate) fn table(options: &Options, metrics: &Metrics) -> Option<String> {
    let others: Vec<_> = options
        .other
        .iter()
        .map(|file| measured(metrics, Some(file)))
        .collect();
    let rows =
        measured(metrics, None)
            .into_iter()
            .enumerate()
            .filter_map(|(row, (what, goal, value))| {
                let (sign, bound, is_met) = match goal {
                    AtLeast(bound) => ("≥", bound, value? >= bound),
                    AtMost(bound) => ("≤", bound, value? <= bound),
                };
                let verdict = if is_met { "met" } else { "missed" };
                let cells = [
                    what.into(),
                    format!("{sign} {bound}"),
                    format_number(value),
                    verdict.into(),
                ];
                Some(
                    cells
                        .into_iter()
                        .chain(others.iter().map(|other| format_number(other[row].2)))
                        .collect(),
                )
            });
    let names: Vec<_> = options
        .other
        .iter()
        .map(|file| Leasehold.name_with(Some(file)))
        .collect();
    let mut head = vec!["figure", "goal", "measured", "verdict"];
    head.extend(names.iter().map(String::as_str));
    tables::table(&head, rows)
}

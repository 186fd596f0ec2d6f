//! What Leasehold aims at, beside what was measured.
//!
//! On two shared cores, even canned answers reach only four to seven times Kea's rate. `perf record` shows these limits:
//!
//! - The packet threads spend about two thirds of their time in the kernel.
//! - A standby frontend costs as much as the active one, because it decodes every message and merges every lease.
//! - A store node spends a fifth of its time on cache misses in its indexes, and a fifth on database flushes.
//! - With `commit_wait`, the fixed cost of each log entry dominates. That profile is flat, as is the one for startup.
//! - Tail latency comes from store nodes occupying both cores. `nice` reduces it but leaves throughput unchanged.
//!   `chrt --idle` raises throughput only by letting the store fall behind.

use crate::contestant::Contestant::{
    self, Canned, Kea, KeaPair, KeaPostgresql, Leasehold, LeaseholdCommitWait, LeaseholdPair,
};
use crate::metrics::Metrics;
use crate::tables::format_number;
use Goal::{AtLeast, AtMost};

enum Goal {
    AtLeast(f64),
    AtMost(f64),
}

/// One row per measured goal: name, target, median and whether the target is met.
pub(crate) fn rows(metrics: &Metrics) -> impl Iterator<Item = Vec<String>> {
    let median = |contestant: Contestant, metric| metrics.median(contestant.name(), metric);
    let own = |metric| median(Leasehold, metric);
    let ratio = |one: Option<f64>, other: Option<f64>| Some(one? / other?);
    let new_leases = |ours: Contestant, theirs: Contestant| {
        metrics.ratio(ours.name(), theirs.name(), "exchanges.per_second")
    };
    let per_million = |metric| ratio(own(metric), own("scale.leases").map(|leases| leases / 1e6));

    let renewals = metrics.ratio(Leasehold.name(), Kea.name(), "renewals.per_second");
    let frontend = own("exchanges.frontends_cpu_us").zip(median(Canned, "exchanges.cpu_us"));
    let slowest = ratio(own("light.p99_ms"), median(Kea, "light.p50_ms"));
    let growth = ratio(own("many.cpu_us"), own("few.cpu_us"));
    let goals = [
        ("new leases, × Kea", AtLeast(5.0), new_leases(Leasehold, Kea)),
        ("renewals, × Kea", AtLeast(6.0), renewals),
        ("two frontends, × Kea in hot standby", AtLeast(15.0), new_leases(LeaseholdPair, KeaPair)),
        ("commit_wait, × Kea with PostgreSQL", AtLeast(15.0), new_leases(LeaseholdCommitWait, KeaPostgresql)),
        ("frontend's CPU above canned answers, µs", AtMost(4.0), frontend.map(|(own, canned)| own - canned)),
        ("three store nodes' CPU, µs", AtMost(15.0), own("exchanges.stores_cpu_us")),
        ("p99 at half of Kea's rate, × Kea's p50 at that rate", AtMost(1.0), slowest),
        ("bytes per additional lease, frontend", AtMost(200.0), own("scale.frontend_octets_a_further_lease")),
        ("bytes per additional lease, store node", AtMost(300.0), own("scale.store_octets_a_further_lease")),
        ("updates committed per second", AtLeast(150_000.0), own("scale.committed_per_second")),
        ("CPU in the full cluster, × that in the empty one", AtMost(1.33), growth),
        ("new frontend: time to first lease, s", AtMost(0.5), own("scale.fresh_frontend_first_lease_s")),
        ("full restart, s per million leases", AtMost(3.0), per_million("scale.restart_first_lease_s")),
        ("a frontend loads a million leases, s", AtMost(3.0), per_million("scale.fresh_frontend_loaded_s")),
    ];
    goals.into_iter().filter_map(|(what, goal, measured)| {
        let (sign, bound, is_met) = match goal {
            AtLeast(bound) => ("≥", bound, measured? >= bound),
            AtMost(bound) => ("≤", bound, measured? <= bound),
        };
        let verdict = if is_met { "met" } else { "missed" };
        Some(vec![
            what.into(),
            format!("{sign} {}", format_number(Some(bound))),
            format_number(measured),
            verdict.into(),
        ])
    })
}

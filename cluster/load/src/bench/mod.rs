//! `leasehold bench`: runs the load generator against one frontend and a three-node store on this machine.
//!
//! Each run uses new clients and has two phases: four-message exchanges, then back-to-back renewals. The report shows
//! the medians. CPU time is user plus system time over all threads of a process. [`avalanche`] is a separate
//! benchmark in which all clients start together.

mod avalanche;
mod canned;
mod harness;

use std::collections::BTreeMap;
use std::fmt;
use std::net::Ipv6Addr;
use std::time::Duration;

use clap::{Args, Subcommand};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::parse_duration;

use crate::client::Behaviour;
use crate::local::LocalCluster;
use crate::plan::Plan;
use crate::report::Report;
use crate::run::Run;
use crate::stats::Percentiles;
use harness::{as_f64, cpu_times, median, start_cluster, temp_dir, wait_all_reported};

const LINK_ADDRESS: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xbe, 0, 0, 0, 0, 1);

const NETWORK: &str = r#"
# No rate limit, because the benchmark's clients renew continuously.
[limits]
messages_per_client = "unlimited"

[[link]]
name = "bench"
prefixes = ["2001:db8:be::/64"]

[[pool]]
name = "addresses"
link = "bench"
addresses = "2001:db8:be::/64"
preferred_lifetime = "1h"
valid_lifetime = "2h"

[[relationship]]
name = "bench"
primary = "fe-a"
pools = ["addresses"]
"#;

/// Arguments of `leasehold bench`.
#[derive(Args, Debug)]
#[command(args_conflicts_with_subcommands = true)]
pub struct BenchCommand {
    #[command(subcommand)]
    other: Option<BenchKind>,
    /// Number of runs; the report shows the medians.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..=100))]
    runs: u32,
    /// Duration of each phase of a run (new leases, then renewals).
    #[arg(long, default_value = "5s", value_parser = parse_duration)]
    duration: Duration,
    /// Number of concurrent exchanges.
    #[arg(long, default_value_t = 32, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    in_flight: u32,
    /// Number of clients in the renewal phase.
    #[arg(long, default_value_t = 2000, value_parser = clap::value_parser!(u32).range(1..=1_000_000))]
    renewing_clients: u32,
}

/// What is measured instead.
#[derive(Debug, Subcommand)]
enum BenchKind {
    /// Measure recovery from an outage, with and without overload priorities.
    Avalanche(avalanche::AvalancheCommand),
    /// Send canned responses to measure this machine's maximum rate (not for real clients).
    #[command(hide = true)]
    Canned(canned::CannedCommand),
}

/// The results of one phase of one run.
struct Measurement {
    per_second: f64,
    p50_us: u64,
    p99_us: u64,
    /// CPU time in microseconds for each completed exchange or renewal, by process.
    cpu_us: BTreeMap<String, f64>,
}

/// Runs the benchmark. An invalid response fails it.
pub fn run(command: &BenchCommand) -> Result<(), Failure> {
    match &command.other {
        Some(BenchKind::Avalanche(command)) => return avalanche::run(command),
        Some(BenchKind::Canned(command)) => return canned::run(command),
        None => {}
    }

    let dir = temp_dir()?;
    let mut cluster = start_cluster(dir.path(), &["fe-a"], NETWORK, |_| Ok(()))?;
    let mut new_leases = Vec::new();
    let mut renewals = Vec::new();

    for number in 1..=command.runs {
        let seed = u64::from(number);
        let plan = new_lease_plan(command, &cluster, seed);
        let measurement = measure(&mut cluster, &plan, |report| {
            (report.leases_given, report.new_lease)
        })?;
        output::print(format_args!(
            "run {number}: {:>8.0} four-message exchanges/s",
            measurement.per_second
        ))?;
        new_leases.push(measurement);

        let plan = renewal_plan(command, &cluster, seed + 1_000_000);
        let measurement = measure(&mut cluster, &plan, |report| {
            (report.renewals_answered, report.renewal)
        })?;
        output::print(format_args!(
            "run {number}: {:>8.0} renewals/s",
            measurement.per_second
        ))?;
        renewals.push(measurement);
    }

    output::print(format_args!(
        "\nmedians of {} runs of {} s, {} in flight:\n{}\n{}",
        command.runs,
        command.duration.as_secs_f64(),
        command.in_flight,
        Medians {
            label: "four-message exchanges",
            measurements: &new_leases
        },
        Medians {
            label: "renewals",
            measurements: &renewals
        }
    ))
}

/// The plan for the new-lease phase, with more clients than the run can use up.
fn new_lease_plan(command: &BenchCommand, cluster: &LocalCluster, seed: u64) -> Plan {
    const CLIENTS_PER_SECOND_MAX: u64 = 150_000;
    let clients = (command.duration.as_secs() + 1) * CLIENTS_PER_SECOND_MAX;
    Plan {
        in_flight: Some(command.in_flight),
        duration: command.duration,
        seed,
        ..Plan::relayed(
            servers(cluster),
            LINK_ADDRESS,
            u32::try_from(clients).unwrap_or(u32::MAX),
        )
    }
}

fn renewal_plan(command: &BenchCommand, cluster: &LocalCluster, seed: u64) -> Plan {
    Plan {
        behaviour: Behaviour {
            addresses: true,
            prefixes: false,
            rapid_commit: false,
            renew_after: Some(Duration::ZERO),
        },
        in_flight: Some(command.in_flight),
        duration: command.duration,
        seed,
        ..Plan::relayed(servers(cluster), LINK_ADDRESS, command.renewing_clients)
    }
}

fn servers(cluster: &LocalCluster) -> Vec<std::net::SocketAddrV6> {
    cluster
        .layout()
        .frontends()
        .iter()
        .map(|(_, address)| *address)
        .collect()
}

/// `select` picks the number of operations and their waits from the report.
fn measure(
    cluster: &mut LocalCluster,
    plan: &Plan,
    select: impl Fn(&Report) -> (u64, Percentiles),
) -> Result<Measurement, Failure> {
    let before = cpu_times(cluster)?;
    let report = Run::start(plan.clone())?.join()?.report;
    // Include the store's CPU time for these exchanges.
    wait_all_reported(cluster)?;
    let after = cpu_times(cluster)?;

    if !report.passed {
        return Err(Failure::new(ExitKind::CheckFailed, report));
    }

    let (count, waits) = select(&report);
    let mut cpu_us = BTreeMap::new();
    for ((name, start), (_, end)) in before.iter().zip(&after) {
        let used = end.used.saturating_sub(start.used);
        cpu_us.insert(
            name.clone(),
            used.as_secs_f64() * 1e6 / as_f64(count.max(1)),
        );
    }

    Ok(Measurement {
        per_second: as_f64(count) / report.seconds,
        p50_us: waits.p50_us,
        p99_us: waits.p99_us,
        cpu_us,
    })
}

struct Medians<'a> {
    label: &'a str,
    measurements: &'a [Measurement],
}

impl fmt::Display for Medians<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let all = |metric: &dyn Fn(&Measurement) -> f64| {
            median(self.measurements.iter().map(metric).collect())
        };
        let millis = |us: f64| us / 1000.0;
        writeln!(
            f,
            "  {}: {:.0}/s, p50 {:.2} ms, p99 {:.2} ms",
            self.label,
            all(&|p| p.per_second),
            millis(all(&|p| as_f64(p.p50_us))),
            millis(all(&|p| as_f64(p.p99_us))),
        )?;

        let names: Vec<&String> = self
            .measurements
            .first()
            .map(|p| p.cpu_us.keys().collect())
            .unwrap_or_default();
        let mut sum = 0.0;
        write!(f, "    CPU time per operation:")?;
        for name in names {
            let us = all(&|p| p.cpu_us.get(name).copied().unwrap_or(0.0));
            sum += us;
            write!(f, " {name} {us:.1} us,")?;
        }
        write!(f, " total {sum:.1} us")
    }
}

//! `leasehold bench avalanche`: simulates a whole network recovering from an outage, with and without overload
//! priorities.
//!
//! Each run sends new clients to each of two frontends, which have separate pools and differ only in `[overload]
//! priorities`. The report shows the medians. The store is also checked: retransmissions must not leave a client with
//! two leases.

use std::collections::BTreeMap;
use std::fmt;
use std::net::{Ipv6Addr, SocketAddrV6};
use std::time::Duration;

use clap::Args;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::parse_duration;
use leasehold_proto::v1;

use super::harness::{self, as_f64, cpu_times, median, start_cluster};
use crate::avalanche::Avalanche;
use crate::local::{LocalCluster, LocalError};
use crate::message::ClientDuid;
use crate::plan::{AVALANCHE_CLIENTS_DEFAULT, AVALANCHE_DURATION_DEFAULT, CLIENTS_MAX, Plan};
use crate::report::Report;
use crate::run::Run;
use crate::stats::Percentiles;

/// One frontend with priorities, and one without.
const VARIANTS: [Variant; 2] = [
    Variant {
        name: "fe-a",
        link: "with",
        link_address: Ipv6Addr::new(0x2001, 0xdb8, 0xa, 0, 0, 0, 0, 1),
    },
    Variant {
        name: "fe-b",
        link: "without",
        link_address: Ipv6Addr::new(0x2001, 0xdb8, 0xb, 0, 0, 0, 0, 1),
    },
];

const NETWORK: &str = r#"
[[link]]
name = "with"
prefixes = ["2001:db8:a::/64"]

[[link]]
name = "without"
prefixes = ["2001:db8:b::/64"]

[[pool]]
name = "with"
link = "with"
addresses = "2001:db8:a::/64"
preferred_lifetime = "1h"
valid_lifetime = "2h"

[[pool]]
name = "without"
link = "without"
addresses = "2001:db8:b::/64"
preferred_lifetime = "1h"
valid_lifetime = "2h"

[[relationship]]
name = "with"
primary = "fe-a"
pools = ["with"]

[[relationship]]
name = "without"
primary = "fe-b"
pools = ["without"]
"#;

struct Variant {
    /// The frontend's name.
    name: &'static str,
    /// The name of its link, which also names the variant in the report.
    link: &'static str,
    link_address: Ipv6Addr,
}

/// Arguments of `leasehold bench avalanche`.
#[derive(Args, Debug)]
pub(super) struct AvalancheCommand {
    /// Number of runs per frontend; the report shows the medians.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=20))]
    runs: u32,
    /// Number of clients per run.
    #[arg(long, default_value_t = AVALANCHE_CLIENTS_DEFAULT, value_parser = clap::value_parser!(u32).range(1..=i64::from(CLIENTS_MAX)))]
    clients: u32,
    /// Time within which all clients start.
    #[arg(long, default_value = "1s", value_parser = parse_duration)]
    window: Duration,
    /// Percentage of clients that already have a lease.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(0..=100))]
    returning: u32,
    /// Percentage of returning clients that send Rebind instead of Renew.
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(0..=100))]
    rebinding: u32,
}

/// The result of one avalanche.
struct VariantRun {
    report: Report,
    frontend_cpu: Duration,
    /// Datagrams that the kernel dropped before the frontend could receive them.
    dropped_by_kernel: u64,
}

/// Runs the benchmark. Fails on an invalid response, a duplicate assignment, or a client with two leases in the
/// store.
pub(super) fn run(command: &AvalancheCommand) -> Result<(), Failure> {
    let dir = harness::temp_dir()?;
    let names = VARIANTS.map(|variant| variant.name);
    let mut cluster = start_cluster(dir.path(), &names, NETWORK, |layout| {
        let file = layout.config_file(VARIANTS[1].name);
        let text = std::fs::read_to_string(&file)
            .map_err(|e| Failure::other(format!("{}: {e}", file.display())))?;
        let text = text + "\n[overload]\npriorities = false\n";
        layout
            .write(&file, &text)
            .map_err(|e| LocalError::from(e).into())
    })?;

    let mut runs: [Vec<VariantRun>; 2] = [Vec::new(), Vec::new()];
    for number in 1..=command.runs {
        // The order alternates, since the second avalanche finds more leases in the store.
        let order = if number % 2 == 1 { [0, 1] } else { [1, 0] };
        for which in order {
            let variant = &VARIANTS[which];
            let plan = plan(command, &cluster, variant, u64::from(number));
            let run = measure(&mut cluster, &plan, variant)?;
            output::print(format_args!(
                "run {number}, {} priorities:\n{}\n{}: {:.2} s of CPU time, {} incoming datagrams dropped \
                 by the kernel\n",
                variant.link,
                run.report,
                variant.name,
                run.frontend_cpu.as_secs_f64(),
                run.dropped_by_kernel
            ))?;
            runs[which].push(run);
        }
    }

    output::print(format_args!(
        "medians of {} runs each: {} clients starting within {} s, {}% with leases ({}% of these rebind)\n{}",
        command.runs,
        command.clients,
        command.window.as_secs_f64(),
        command.returning,
        command.rebinding,
        Comparison(&runs)
    ))
}

fn plan(command: &AvalancheCommand, cluster: &LocalCluster, variant: &Variant, seed: u64) -> Plan {
    let frontends = cluster.layout().frontends().iter();
    let servers: Vec<SocketAddrV6> = frontends
        .filter(|(name, _)| name == variant.name)
        .map(|(_, address)| *address)
        .collect();
    Plan {
        duration: AVALANCHE_DURATION_DEFAULT,
        avalanche: Some(Avalanche {
            window: command.window,
            returning_percent: command.returning,
            rebinding_percent: command.rebinding,
        }),
        seed,
        ..Plan::relayed(servers, variant.link_address, command.clients)
    }
}

fn measure(
    cluster: &mut LocalCluster,
    plan: &Plan,
    variant: &Variant,
) -> Result<VariantRun, Failure> {
    let before = cpu_times(cluster)?;
    let dropped_before = dropped_by_kernel(cluster, variant)?;
    let report = Run::start(plan.clone())?.join()?.report;
    harness::wait_all_reported(cluster)?;
    let after = cpu_times(cluster)?;

    if !report.passed {
        return Err(Failure::new(ExitKind::CheckFailed, report));
    }
    check_store(cluster, plan, variant, &report)?;

    let used = before
        .iter()
        .zip(&after)
        .filter(|((name, _), _)| name == variant.name);
    let frontend_cpu = used
        .map(|((_, a), (_, b))| b.used.saturating_sub(a.used))
        .sum();
    let dropped_by_kernel = dropped_by_kernel(cluster, variant)?.saturating_sub(dropped_before);
    Ok(VariantRun {
        report,
        frontend_cpu,
        dropped_by_kernel,
    })
}

/// How many datagrams to a frontend the kernel has dropped so far, because the receive buffer was full.
fn dropped_by_kernel(cluster: &LocalCluster, variant: &Variant) -> Result<u64, Failure> {
    const TABLE: &str = "/proc/net/udp6";
    let text =
        std::fs::read_to_string(TABLE).map_err(|e| Failure::other(format!("{TABLE}: {e}")))?;
    let frontends = cluster.layout().frontends();
    let address = frontends
        .iter()
        .find(|(name, _)| name == variant.name)
        .map(|(_, address)| *address);
    let port_suffix = address
        .map(|address| format!(":{:04X}", address.port()))
        .unwrap_or_default();

    // The second column is the local address and port in hexadecimal, the last one the number of drops.
    let row = text.lines().find(|line| {
        line.split_whitespace()
            .nth(1)
            .is_some_and(|at| at.ends_with(&port_suffix))
    });
    let drops = row.and_then(|row| row.split_whitespace().last()?.parse().ok());
    drops.ok_or_else(|| {
        Failure::other(format!(
            "{TABLE} does not show the socket of {}",
            variant.name
        ))
    })
}

/// Checks that every bound client has a lease in the store, and that none has two.
fn check_store(
    cluster: &mut LocalCluster,
    plan: &Plan,
    variant: &Variant,
    report: &Report,
) -> Result<(), Failure> {
    let request = v1::ListLeasesRequest {
        link: variant.link.to_owned(),
        ..v1::ListLeasesRequest::default()
    };
    let leases = cluster.leases_matching(&request)?;

    let mut lease_counts: BTreeMap<u32, u32> = BTreeMap::new();
    for lease in leases.iter().filter_map(|info| info.lease.as_ref()) {
        let duid = lease
            .binding
            .as_ref()
            .map(|binding| binding.duid.as_slice());
        if let Some(client) = duid.and_then(|duid| ClientDuid::client_of(plan.run_number(), duid)) {
            *lease_counts.entry(client).or_default() += 1;
        }
    }

    let duplicates = lease_counts.values().filter(|leases| **leases > 1).count();
    if duplicates > 0 {
        let message = format!(
            "{duplicates} clients have multiple leases in the store: retransmissions created new leases"
        );
        return Err(Failure::new(ExitKind::CheckFailed, message));
    }
    if (lease_counts.len() as u64) < report.clients_bound {
        let message = format!(
            "{} clients are bound, but only {} have a lease in the store",
            report.clients_bound,
            lease_counts.len()
        );
        return Err(Failure::new(ExitKind::CheckFailed, message));
    }
    Ok(())
}

/// The medians of both variants, side by side.
struct Comparison<'a>(&'a [Vec<VariantRun>; 2]);

impl fmt::Display for Comparison<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "  {:<34}", "priorities")?;
        for variant in &VARIANTS {
            write!(f, "{:>12}", variant.link)?;
        }
        writeln!(f)?;

        let bound = |metric: fn(&Percentiles) -> u64| {
            move |run: &VariantRun| {
                run.report
                    .avalanche
                    .as_ref()
                    .map_or(0.0, |a| as_f64(metric(&a.bound_after)) / 1e6)
            }
        };
        self.line(f, "all clients bound (s)", 3, &bound(|p| p.max_us))?;
        self.line(f, "  p50", 3, &bound(|p| p.p50_us))?;
        self.line(f, "  p90", 3, &bound(|p| p.p90_us))?;
        self.line(f, "  p99", 3, &bound(|p| p.p99_us))?;

        for (part, label) in [
            ("renew", "all Renews answered (s)"),
            ("rebind", "all Rebinds answered (s)"),
            ("solicit", "all new clients bound (s)"),
        ] {
            let of_part = |metric: fn(&Percentiles) -> u64| {
                move |run: &VariantRun| {
                    let part = run
                        .report
                        .avalanche
                        .as_ref()
                        .and_then(|a| a.by_part.get(part));
                    part.map_or(0.0, |part| as_f64(metric(&part.bound_after)) / 1e6)
                }
            };
            self.line(f, label, 3, &of_part(|p| p.max_us))?;
            self.line(f, "  p50", 3, &of_part(|p| p.p50_us))?;
            self.line(f, "  p99", 3, &of_part(|p| p.p99_us))?;
        }

        self.line(f, "clients not bound", 0, &|run| {
            run.report
                .avalanche
                .as_ref()
                .map_or(0.0, |a| f64::from(a.unbound))
        })?;
        self.line(f, "messages sent", 0, &|run| {
            as_f64(run.report.datagrams_sent)
        })?;
        self.line(f, "  retransmissions", 0, &|run| {
            as_f64(run.report.retransmissions.values().sum())
        })?;
        self.line(f, "requests dropped by the kernel", 0, &|run| {
            as_f64(run.dropped_by_kernel)
        })?;
        self.line(f, "duplicate responses", 0, &|run| {
            as_f64(run.report.late_answers)
        })?;
        self.line(f, "addresses assigned twice", 0, &|run| {
            as_f64(run.report.double_promises)
        })?;
        self.line(f, "all clients started (s)", 3, &|run| {
            run.report
                .avalanche
                .as_ref()
                .map_or(0.0, |a| as_f64(a.begun_within_ms) / 1e3)
        })?;
        self.line(f, "responses dropped by the generator", 0, &|run| {
            as_f64(run.report.datagrams_dropped_here)
        })?;
        self.line(f, "frontend CPU time (s)", 2, &|run| {
            run.frontend_cpu.as_secs_f64()
        })
    }
}

impl Comparison<'_> {
    fn line(
        &self,
        f: &mut fmt::Formatter<'_>,
        label: &str,
        digits: usize,
        metric: &dyn Fn(&VariantRun) -> f64,
    ) -> fmt::Result {
        write!(f, "  {label:<34}")?;
        for runs in self.0 {
            write!(
                f,
                "{:>12.digits$}",
                median(runs.iter().map(metric).collect())
            )?;
        }
        writeln!(f)
    }
}

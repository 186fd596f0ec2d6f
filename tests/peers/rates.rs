//! Throughput and latency of all contestants under the same loads.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ValueEnum as _;
use leasehold_load::cpu::cpu_time;
use leasehold_tests::netns::{Lab, Node, Side};

use crate::Options;
use crate::contestant::Contestant;
use crate::generator::CLIENTS_PER_SECOND;
use crate::metrics::Metrics;

/// Concurrent exchanges.
pub(crate) const IN_FLIGHT: u32 = 32;

/// New leases per second at a typical site.
const EVERYDAY_RATES: [u32; 2] = [100, 500];

pub(crate) fn measure(options: &Options, metrics: &mut Metrics) -> Result<()> {
    let mut chosen = Contestant::value_variants().to_vec();
    chosen.retain(|contestant| options.only.is_empty() || options.only.contains(contestant));
    // Kea's rate sets the pace of the light load.
    chosen.sort_by_key(|contestant| *contestant != Contestant::Kea);
    for round in 1..=options.rounds {
        for contestant in &chosen {
            let mut programs = vec![None];
            if contestant.is_leasehold() {
                programs.extend(options.other.iter().map(PathBuf::as_path).map(Some));
            }
            for program in programs {
                eprintln!(
                    "round {round} of {}: {}",
                    options.rounds,
                    contestant.name_with(program)
                );
                in_lab(|lab| run_round(lab, *contestant, program, options.seconds, metrics))?;
            }
        }
    }
    Ok(())
}

/// Runs `work` in a new lab. Errors include the tails of the lab's logs.
pub(crate) fn in_lab(work: impl FnOnce(&Lab) -> Result<()>) -> Result<()> {
    let lab = Lab::build()
        .map_err(|error| error.context("the bench needs root, for network namespaces"))?;
    work(&lab)
        .map_err(|error| anyhow::anyhow!("{error:#}\nThe logs end with:\n{}", lab.log_tails(15)))
}

fn run_round(
    lab: &Lab,
    contestant: Contestant,
    program: Option<&Path>,
    seconds: u32,
    metrics: &mut Metrics,
) -> Result<()> {
    let name = &contestant.name_with(program);
    let mut server = contestant.start(lab, program)?;
    let generator = contestant.generator(lab);
    generator.first_lease(1)?;
    if matches!(contestant, Contestant::Leasehold | Contestant::Kea) {
        for rate in EVERYDAY_RATES {
            // Long enough to include the writes that store nodes defer.
            let arguments = format!(
                "--rate {rate}/s --duration 10s --clients {} --seed {rate}",
                rate * 11
            );
            generator.measure(&server, "new_lease", &arguments)?.record(
                metrics,
                name,
                &format!("at_{rate}"),
            );
        }
    }
    let full_load = format!("--in-flight {IN_FLIGHT} --duration {seconds}s");

    let arguments = format!(
        "{full_load} --clients {} --seed 2",
        CLIENTS_PER_SECOND * seconds
    );
    let exchanges = generator.measure(&server, "new_lease", &arguments)?;
    exchanges.record(metrics, name, "exchanges");
    if contestant == Contestant::LeaseholdPair
        && let Some(cluster) = server.cluster.as_mut()
    {
        let mut cpu =
            |side| anyhow::Ok(cpu_time(cluster.process(Node::Frontend(side))?.pid())?.used);
        metrics.record(
            name,
            "standby.cpu_ratio",
            cpu(Side::B)?.div_duration_f64(cpu(Side::A)?),
        );
    }

    // Enough clients that no lease is renewed twice within one batch to the store, which would favour Leasehold.
    // Scaled by the rate, since slow servers could not assign as many leases in time.
    let clients = (exchanges.per_second / 5.0).max(f64::from(IN_FLIGHT));
    let arguments = format!("{full_load} --clients {clients:.0} --renew-interval 0s --seed 3");
    generator
        .measure(&server, "renewal", &arguments)?
        .record(metrics, name, "renewals");

    let kea_rate = metrics.median(Contestant::Kea.name(), "exchanges.per_second");
    if let Some(half) = kea_rate
        .map(|rate| rate / 2.0)
        .filter(|half| *half < exchanges.per_second)
    {
        let clients = half * f64::from(seconds + 1);
        let arguments =
            format!("--rate {half:.0}/s --duration {seconds}s --clients {clients:.0} --seed 4");
        generator
            .measure(&server, "new_lease", &arguments)?
            .record(metrics, name, "light");
    }
    // perfdhcp supports only one server. It is open-loop, so offer the rate that was just achieved.
    if contestant.sides().len() == 1 {
        let overloaded = generator.perfdhcp(&server, exchanges.per_second, seconds)?;
        metrics.record(name, "perfdhcp.per_second", overloaded.per_second);

        // Under overload, offers that are never requested would count as CPU time per lease.
        let sustained = generator.perfdhcp(&server, overloaded.per_second * 0.8, seconds)?;
        metrics.record(name, "perfdhcp.cpu_us", sustained.cpu_us);
    }
    Ok(())
}

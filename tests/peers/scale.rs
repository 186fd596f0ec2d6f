//! Leasehold's CPU time, memory and recovery time with many leases.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result};
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{Lab, Node, Side, wait_until};

use crate::contestant::{Contestant, RunningServer, TIMEOUT, unreported};
use crate::generator::{CLIENTS_PER_SECOND, Generator};
use crate::metrics::Metrics;
use crate::rates::{IN_FLIGHT, in_lab};
use crate::{Options, usage};

const FRONTEND: Node = Node::Frontend(Side::A);
/// Updates that the frontend accumulates while disconnected.
const BACKLOG: u32 = 300_000;

pub(crate) fn measure(options: &Options, metrics: &mut Metrics) -> Result<()> {
    for round in 1..=options.scale_rounds {
        for program in [None].into_iter().chain(options.other.iter().map(PathBuf::as_path).map(Some)) {
            let name = Contestant::Leasehold.name_with(program);
            eprintln!("round {round} of {} with {} leases: {name}", options.scale_rounds, options.leases);
            in_lab(|lab| run_round(lab, program, options, metrics))?;
        }
    }
    Ok(())
}

fn run_round(lab: &Lab, program: Option<&Path>, options: &Options, metrics: &mut Metrics) -> Result<()> {
    let name = &Contestant::Leasehold.name_with(program);
    let mut server = Contestant::Leasehold.start(lab, program)?;
    let generator = Contestant::Leasehold.generator(lab);
    let seconds = options.seconds;
    let new_clients = |seed: u32| {
        format!(
            "--in-flight {IN_FLIGHT} --duration {seconds}s --clients {} --seed {seed}",
            CLIENTS_PER_SECOND * seconds
        )
    };
    generator.measure(&server, "new_lease", &new_clients(2))?.record(metrics, name, "few");
    let (few, leases_before) = (usage::sample(), leases(&server)?);

    fill(&generator, f64::from(options.leases) - leases_before, 3)?;
    server.settle()?;
    let (many, leases_after) = (usage::sample(), leases(&server)?);
    metrics.record(name, "scale.leases", leases_after);
    for kind in ["frontend", "store"] {
        let (before, after) = (usage::resident_bytes(&few, kind), usage::resident_bytes(&many, kind));
        metrics.record(name, &format!("scale.{kind}_mib"), after / f64::from(1 << 20));
        metrics.record(name, &format!("scale.{kind}_octets_a_lease"), after / leases_after);
        metrics.record(
            name,
            &format!("scale.{kind}_octets_a_further_lease"),
            (after - before) / (leases_after - leases_before),
        );
    }
    generator.measure(&server, "new_lease", &new_clients(4))?.record(metrics, name, "many");

    let cluster = server.cluster.as_mut().context("Leasehold has a cluster")?;
    let mut record = |metric: &str, value: f64| metrics.record(name, metric, value);
    cluster.kill_node(FRONTEND)?;
    let started = Instant::now();
    cluster.run(FRONTEND)?;
    record("scale.fresh_frontend_first_lease_s", (generator.first_lease(5)? - started).as_secs_f64());
    wait_loaded(cluster)?;
    record("scale.fresh_frontend_loaded_s", started.elapsed().as_secs_f64());

    let all = || Deployment::nodes().filter(|node| *node != Node::Frontend(Side::B));
    all().try_for_each(|node| cluster.kill_node(node))?;
    let started = Instant::now();
    all().try_for_each(|node| cluster.run(node))?;
    record("scale.restart_first_lease_s", (generator.first_lease(6)? - started).as_secs_f64());
    wait_loaded(cluster)?;

    record("scale.committed_per_second", backlog_commit_rate(&generator, cluster)?);
    Ok(())
}

/// The deployment's own timeout is too short for many millions of leases.
fn wait_loaded(cluster: &Deployment<'_>) -> Result<()> {
    wait_until("the frontend to load all leases", TIMEOUT, || Ok(cluster.wait_serving(&[Side::A]).ok()))
}

fn leases(server: &RunningServer<'_>) -> Result<f64> {
    let status = server.cluster.as_ref().context("Leasehold has a cluster")?.admin(&["status"])?;
    status["leases"]["ACTIVE"].as_f64().with_context(|| format!("no count of leases in {status}"))
}

/// Assigns leases to `missing` new clients. The generator always runs for its full duration, so this uses several
/// short runs.
fn fill(generator: &Generator<'_>, mut missing: f64, seed: u32) -> Result<()> {
    let mut run = 0;
    while missing >= 1.0 {
        run += 1;
        let clients = missing.min(f64::from(3 * CLIENTS_PER_SECOND));
        let arguments =
            format!("--in-flight 128 --duration 3s --clients {clients:.0} --seed {}", seed * 100_000 + run);
        missing -= generator.load(&arguments)?["leases_given"].as_f64().context("no count of leases")?;
    }
    Ok(())
}

/// Measures the store's commits per second without clients competing for a core. The frontend renews leases while
/// disconnected and then reports them. Its heartbeats show the progress at a resolution of 200 ms.
fn backlog_commit_rate(generator: &Generator<'_>, cluster: &Deployment<'_>) -> Result<f64> {
    // The same seed brings back the clients from `fill`, which request their existing leases.
    generator.lab.cut(FRONTEND, "eth1")?;
    fill(generator, BACKLOG.into(), 3)?;
    generator.lab.heal(FRONTEND)?;
    let (started, waiting) = wait_until("the frontend to be back", TIMEOUT, || {
        Ok(Some(unreported(cluster)?)
            .filter(|waiting| *waiting > 0.0)
            .map(|waiting| (Instant::now(), waiting)))
    })?;
    wait_until("the store to have all leases", TIMEOUT, || {
        // Poll slowly: each query spawns a process that briefly occupies a core.
        std::thread::sleep(std::time::Duration::from_millis(80));
        Ok((unreported(cluster)? == 0.0).then_some(()))
    })?;
    Ok(waiting / started.elapsed().as_secs_f64())
}

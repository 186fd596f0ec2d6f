//! Leasehold's memory and recovery time with many leases.

use std::path::Path;
use std::time::Instant;

use anyhow::{Context as _, Result};
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{Lab, Node, Side, wait_until};

use crate::contestant::{Contestant, RunningServer, TIMEOUT, restart_all, unreported};
use crate::generator::Generator;
use crate::metrics::Metrics;
use crate::rates::in_lab;
use crate::{Options, operations, usage};

const FRONTEND: Node = Node::Frontend(Side::A);
/// Updates that the frontend accumulates while disconnected.
const BACKLOG: u32 = 300_000;
/// Bounds the memory of the generator.
const CLIENTS_PER_RUN: u32 = 500_000;
const FILL_SEED: u64 = 1000;

pub(crate) fn measure(options: &Options, metrics: &mut Metrics) -> Result<()> {
    for program in options.programs(options.scale_rounds) {
        eprintln!(
            "{} leases: {}",
            options.leases,
            Contestant::Leasehold.name_with(program)
        );
        in_lab(|lab| run_round(lab, program, options, metrics))?;
    }
    Ok(())
}

fn run_round(
    lab: &Lab,
    program: Option<&Path>,
    options: &Options,
    metrics: &mut Metrics,
) -> Result<()> {
    let name = &Contestant::Leasehold.name_with(program);
    let mut server = Contestant::Leasehold.start(lab, program)?;
    let generator = Contestant::Leasehold.generator(lab);
    let empty = usage::sample();
    let started = Instant::now();
    for (seed, first) in (FILL_SEED..).zip((0..options.leases).step_by(CLIENTS_PER_RUN as usize)) {
        let clients = CLIENTS_PER_RUN.min(options.leases - first);
        generator.run_until(generator.plan(clients, seed), clients)?;
    }
    server.settle()?;
    let full = usage::sample();
    let leases = leases(&server)?;
    metrics.record(name, "scale.leases", leases);
    metrics.record(
        name,
        "scale.fill_per_second",
        leases / started.elapsed().as_secs_f64(),
    );
    for kind in ["frontend", "store"] {
        let before = usage::resident_bytes(&empty, kind);
        let after = usage::resident_bytes(&full, kind);
        metrics.record(
            name,
            &format!("scale.{kind}_mib"),
            after / f64::from(1 << 20),
        );
        metrics.record(
            name,
            &format!("scale.{kind}_bytes_per_lease"),
            (after - before) / leases,
        );
    }

    let cluster = server.cluster.as_mut().context("Leasehold has a cluster")?;
    let mut record = |metric: &str, value: f64| metrics.record(name, metric, value);
    cluster.kill_node(FRONTEND)?;
    let started = Instant::now();
    cluster.run(FRONTEND)?;
    record(
        "scale.fresh_frontend_first_lease_s",
        (generator.first_lease(5)? - started).as_secs_f64(),
    );
    wait_loaded(cluster)?;
    record(
        "scale.fresh_frontend_loaded_s",
        started.elapsed().as_secs_f64(),
    );

    let started = restart_all(cluster)?;
    record(
        "scale.restart_first_lease_s",
        (generator.first_lease(6)? - started).as_secs_f64(),
    );
    wait_loaded(cluster)?;

    record(
        "scale.committed_per_second",
        backlog_commit_rate(&generator, cluster, BACKLOG.min(options.leases))?,
    );
    operations::measure(&generator, cluster, FILL_SEED, &mut record)
}

/// The deployment's own timeout is too short for many millions of leases.
fn wait_loaded(cluster: &Deployment<'_>) -> Result<()> {
    wait_until("the frontend to load all leases", TIMEOUT, || {
        Ok(cluster.wait_serving(&[Side::A]).ok())
    })
}

fn leases(server: &RunningServer<'_>) -> Result<f64> {
    let status = server
        .cluster
        .as_ref()
        .context("Leasehold has a cluster")?
        .admin(&["status"])?;
    leasehold_tests::cluster::active_count(&status)
        .map(|count| count as f64)
        .with_context(|| format!("no count of leases in {status}"))
}

/// Measures the store's commits per second without clients competing for a core. The frontend renews leases while
/// disconnected and then reports them. Its heartbeats show the progress at a resolution of 200 ms.
fn backlog_commit_rate(
    generator: &Generator<'_>,
    cluster: &Deployment<'_>,
    clients: u32,
) -> Result<f64> {
    // The same seed brings back the same clients, which request their existing leases.
    generator.lab.cut(FRONTEND, "eth1")?;
    generator.run_until(generator.plan(clients, FILL_SEED), clients)?;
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

//! Maintenance of a large cluster: a backup and a node replacement under load, and a snapshot for a lagging node.

use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use leasehold_load::Plan;
use leasehold_tests::disasters::Stores as _;
use leasehold_tests::interop::{Deployment, name_of};
use leasehold_tests::netns::{Node, wait_until};
use nix::sys::signal::Signal;

use crate::contestant::{TIMEOUT, followers, settle, time_admin};
use crate::generator::{Generator, finish};
use crate::usage;

/// Exchanges per second during an operation.
const RATE: f64 = 2000.0;
/// More updates than the leader keeps in its log.
const BEYOND_LOG: u32 = 2_500_000;
/// Enough that a frontend rarely merges two renewals of one lease into one update.
const RENEWING_CLIENTS: u32 = 100_000;

/// `seed` selects clients that already have leases, so that the store does not grow.
pub(crate) fn measure(
    generator: &Generator<'_>,
    cluster: &mut Deployment<'_>,
    seed: u64,
    record: &mut impl FnMut(&str, f64),
) -> Result<()> {
    let [node, _] = followers(cluster)?;
    let mut under_load = |name: &str, operation: &mut dyn FnMut() -> Result<f64>| {
        let run = generator.start(Plan {
            rate_per_sec: Some(RATE),
            in_flight: None,
            ..renewing(generator, seed)
        })?;
        record(&format!("scale.{name}_s"), operation()?);
        let report = finish(run)?.report;
        ensure!(
            report.leases_lost + report.clients_unanswered == 0,
            "the {name} affected clients: {report}"
        );
        let longest = report
            .longest_waits
            .new_lease_ms
            .max(report.longest_waits.renewal_ms);
        record(
            &format!("scale.{name}_wait_ms"),
            Duration::from_millis(longest).as_secs_f64() * 1e3,
        );
        Ok(())
    };
    under_load("backup", &mut || {
        time_admin(cluster, &["backup", "site.backup"])
    })?;
    under_load("replacement", &mut || replace(generator, cluster, node))?;
    record(
        "scale.backup_mib",
        f64::from(u32::try_from(
            fs::metadata(cluster.dir().join("site.backup"))?.len() >> 20,
        )?),
    );
    record(
        "scale.snapshot_peak",
        snapshot_peak(generator, cluster, node, seed)?,
    );
    Ok(())
}

/// Clients that renew continuously.
fn renewing(generator: &Generator<'_>, seed: u64) -> Plan {
    let mut plan = generator.plan(RENEWING_CLIENTS, seed);
    plan.behaviour.renew_after = Some(Duration::ZERO);
    plan
}

/// Replaces a node with an empty one, and returns the seconds until that votes and has all leases.
fn replace(generator: &Generator<'_>, cluster: &mut Deployment<'_>, node: Node) -> Result<f64> {
    cluster.kill_node(node)?;
    fs::remove_dir_all(Deployment::data_dir(generator.lab, node)?)?;
    let started = Instant::now();
    let address = format!("[{}]:7547", generator.lab.store_address(node)?);
    cluster.run(node)?;
    cluster
        .process(node)?
        .wait_output("the store node is up", TIMEOUT)?;
    time_admin(cluster, &["nodes", "replace", &name_of(node)?, &address])?;
    wait_caught_up(cluster, node)?;
    Ok(started.elapsed().as_secs_f64())
}

/// Pauses a node until it needs a snapshot. Returns its peak memory while it catches up, relative to that before.
fn snapshot_peak(
    generator: &Generator<'_>,
    cluster: &mut Deployment<'_>,
    node: Node,
    seed: u64,
) -> Result<f64> {
    let pid = cluster.process(node)?.pid();
    let memory = |key| {
        usage::status(pid, key)
            .map(f64::from)
            .context("the node has exited")
    };
    let state_name = Deployment::data_dir(generator.lab, node)?.join("state.current");
    let before = memory("VmRSS:")?;
    let old_state = fs::read(&state_name)?;
    cluster.signal(node, Signal::SIGSTOP)?;
    generator.run_until(renewing(generator, seed), BEYOND_LOG)?;
    // Resets the recorded peak.
    fs::write(format!("/proc/{pid}/clear_refs"), "5")?;
    cluster.signal(node, Signal::SIGCONT)?;
    settle(cluster)?;
    wait_caught_up(cluster, node)?;
    ensure!(
        fs::read(&state_name)? != old_state,
        "{node} caught up without a snapshot"
    );
    Ok(memory("VmHWM:")? / before)
}

/// The deployment's own timeout is too short for many millions of leases.
fn wait_caught_up(cluster: &Deployment<'_>, node: Node) -> Result<()> {
    wait_until("the node to catch up", TIMEOUT, || {
        Ok(cluster.wait_caught_up(node).ok())
    })
}

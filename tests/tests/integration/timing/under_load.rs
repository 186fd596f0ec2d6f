//! Generated load while the serving frontend is killed or partitioned, in network namespaces.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use leasehold_tests::cluster::Timeouts;
use leasehold_tests::interop::{Deployment, Setup, load_report};
use leasehold_tests::netns::{Lab, Node, in_lab, wait_until};
use serde_json::Value;

/// Long enough for a lost Renew to be retransmitted, which takes 10 s (RFC 9915 §18.2.4).
const LOAD_DURATION: Duration = Duration::from_secs(18);
/// Each holds an address and a prefix.
const RENEWING_CLIENTS: u64 = 500;
/// The longest time that a client may wait if one frontend fails.
const LONGEST_WAIT_MS: u64 = 20_000;

// Covers FO-205.
#[test]
#[ignore = "suite: timing"]
fn load_is_served_while_a_frontend_is_killed_or_cut_off() {
    let killed = in_lab(
        "load_is_served_while_a_frontend_is_killed_or_cut_off (kill -9)",
        |lab| {
            run_under_load(lab, "kill -9 of the serving frontend", |server| {
                let side = server.active_side()?;
                server.kill_node(Node::Frontend(side))
            })
        },
    );
    killed.unwrap_or_else(|error| panic!("{error:?}"));
    let cut = in_lab(
        "load_is_served_while_a_frontend_is_killed_or_cut_off (cut)",
        |lab| {
            run_under_load(lab, "serving frontend fully partitioned", |server| {
                let node = Node::Frontend(server.active_side()?);
                lab.firewall(
                    node,
                    "add rule inet lab in drop\nadd rule inet lab out drop\n",
                )
            })
        },
    );
    cut.unwrap_or_else(|error| panic!("{error:?}"));
}

/// Runs clients that renew every 2 s and 100 new clients per second, and triggers `event` once the load is steady.
fn run_under_load(
    lab: &Lab,
    what: &str,
    event: impl FnOnce(&mut Deployment<'_>) -> Result<()>,
) -> Result<()> {
    let setup = Setup {
        timeouts: Timeouts::Default,
        ..Setup::default()
    };
    let mut server = Deployment::start_with(lab, setup)?;
    let seconds = LOAD_DURATION.as_secs();
    let duration = format!("{seconds}s");
    let clients = RENEWING_CLIENTS.to_string();
    let arrivals = (100 * seconds).to_string();
    let common = ["--duration", &duration];
    let pace = [
        "--renew-interval",
        "2s",
        "--ia",
        "both",
        "--seed",
        "1",
        "--clients",
        &clients,
        "--rate",
    ];
    let renewers = server.load(&[&common[..], &pace, &[&clients]].concat())?;
    let newcomers = server.load(
        &[
            &common[..],
            &["--seed", "2", "--clients", &arrivals, "--rate", "100"],
        ]
        .concat(),
    )?;
    // Wait until the store has the leases of all renewing clients and many new ones.
    let before = wait_until(
        "the regular clients' leases in the store",
        LOAD_DURATION / 2,
        || {
            let active = server.active_leases()?;
            Ok((active.len() as u64 > 2 * RENEWING_CLIENTS + 500).then_some(active))
        },
    )?;
    event(&mut server)?;

    let timeout = LOAD_DURATION + Duration::from_secs(20);
    let reports = [
        load_report(renewers, timeout)?,
        load_report(newcomers, timeout)?,
    ];
    let each = |key: &str| {
        reports
            .iter()
            .map(|report| number(report, key))
            .collect::<Result<Vec<_>>>()
    };
    // Include clients that were still waiting at the end.
    let longest = |what: &str| -> Result<u64> {
        let finished = each(&format!("/longest_waits/{what}_ms"))?;
        let pending = each(&format!("/longest_waits/unanswered_{what}_ms"))?;
        Ok(finished.into_iter().chain(pending).max().unwrap_or(0))
    };
    let renewal = longest("renewal")?;
    let new_lease = longest("new_lease")?;
    println!(
        "{what}: {} new leases, {} renewals; longest wait for a Renew {renewal} ms, for a new client {new_lease} ms",
        each("/leases_given")?.iter().sum::<u64>(),
        each("/renewals_answered")?.iter().sum::<u64>(),
    );
    for report in &reports {
        ensure!(report["passed"] == true, "wrong answers: {report:#}");
        for key in ["/double_promises", "/leases_expired", "/leases_lost"] {
            ensure!(number(report, key)? == 0, "{key}: {report:#}");
        }
    }
    ensure!(
        number(&reports[0], "/clients_bound")? == RENEWING_CLIENTS,
        "{:#}",
        reports[0]
    );
    ensure!(
        renewal.max(new_lease) < LONGEST_WAIT_MS,
        "{what}: {reports:#?}"
    );

    let held = 2 * RENEWING_CLIENTS + number(&reports[1], "/clients_bound")?;
    let mut after = before.clone();
    wait_until(
        &format!("{held} active leases in the store"),
        LOAD_DURATION,
        || {
            after = server.active_leases()?;
            Ok((after.len() as u64 >= held).then_some(()))
        },
    )
    .with_context(|| format!("{what}: {held} leases are held"))?;
    let lost: Vec<_> = before
        .iter()
        .filter(|(lease, duid)| after.get(*lease) != Some(duid))
        .collect();
    ensure!(lost.is_empty(), "committed leases were lost: {lost:?}");
    Ok(())
}

fn number(report: &Value, pointer: &str) -> Result<u64> {
    let value = report.pointer(pointer).and_then(Value::as_u64);
    value.with_context(|| format!("no number at {pointer} in {report:#}"))
}

//! Load generation with `leasehold load` and `perfdhcp`, in the relay's namespace.

use std::ffi::OsString;
use std::net::SocketAddrV6;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use leasehold_load::{Outcome, Plan, Run, Target};
use leasehold_tests::cluster::binary;
use leasehold_tests::debian;
use leasehold_tests::interop::load_report;
use leasehold_tests::netns::{Lab, Node, Side, wait_until};
use serde_json::Value;

use crate::contestant::{RunningServer, TIMEOUT};
use crate::metrics::Metrics;
use crate::usage;

/// More new clients than any contestant serves in a second.
pub(crate) const CLIENTS_PER_SECOND: u32 = 150_000;

/// The relay's interface toward the first server.
const INTERFACE: &str = "to-a";

/// Generates load against one contestant.
pub(crate) struct Generator<'a> {
    pub(crate) lab: &'a Lab,
    pub(crate) sides: &'a [Side],
    /// Whether the generators act as a relay. Otherwise their clients are on the link of the first server.
    pub(crate) is_relay: bool,
}

/// The result of one load run.
#[derive(Debug)]
pub(crate) struct Measurement {
    pub(crate) per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    /// Time from the end of the load until the store was seen to have all leases.
    store_behind_ms: f64,
    /// CPU time per exchange: all server processes, Leasehold's frontends, its store nodes.
    cpu_us: [f64; 3],
}

/// New leases per second, and the CPU time of all server processes for each.
#[derive(Debug)]
pub(crate) struct PerfdhcpResult {
    pub(crate) per_second: f64,
    pub(crate) cpu_us: f64,
}

impl Measurement {
    pub(crate) fn record(&self, metrics: &mut Metrics, name: &str, load: &str) {
        let [all, frontends, stores] = self.cpu_us;
        let values = [
            ("per_second", self.per_second),
            ("p50_ms", self.p50_ms),
            ("p99_ms", self.p99_ms),
            ("store_behind_ms", self.store_behind_ms),
            ("cpu_us", all),
            ("frontends_cpu_us", frontends),
            ("stores_cpu_us", stores),
        ];
        for (metric, value) in values.into_iter().filter(|(_, value)| *value > 0.0) {
            metrics.record(name, &format!("{load}.{metric}"), value);
        }
    }
}

impl Generator<'_> {
    fn servers(&self) -> Vec<SocketAddrV6> {
        self.sides
            .iter()
            .map(|side| SocketAddrV6::new(self.lab.near_address(*side), 547, 0, 0))
            .collect()
    }

    /// Runs `leasehold load` with extra arguments and returns its report. Fails on any incorrect response.
    fn load(&self, arguments: &str) -> Result<Value> {
        let servers: Vec<String> = self
            .servers()
            .iter()
            .map(|server| format!("--server {server}"))
            .collect();
        let link = self.lab.relay_link_address();
        let target = match self.is_relay {
            true => format!("--relay {} --link-address {link}", servers.join(" ")),
            false => format!("--interface {INTERFACE}"),
        };
        let line = format!("load {target} --output json {arguments}");
        let mut argv = vec![binary().into_os_string()];
        argv.extend(line.split(' ').map(OsString::from));
        let report = load_report(self.lab.spawn(Node::Relay, &argv)?, 10 * TIMEOUT)?;
        ensure!(
            report["passed"] == true && report["exchanges"] != 0,
            "the load run failed: {report}"
        );
        Ok(report)
    }

    /// Runs a load, and measures the exchanges of one kind: `new_lease` or `renewal`.
    pub(crate) fn measure(
        &self,
        server: &RunningServer<'_>,
        kind: &str,
        arguments: &str,
    ) -> Result<Measurement> {
        let before = usage::sample();
        let report = self.load(arguments)?;
        let ended = Instant::now();
        server.settle()?;
        let store_behind_ms = server
            .cluster
            .as_ref()
            .map_or(0.0, |_| ended.elapsed().as_secs_f64() * 1e3);
        let after = usage::sample();
        let number = |value: &Value| {
            value
                .as_f64()
                .with_context(|| format!("a metric is missing in {report}"))
        };
        let count = number(&report[kind]["count"])?;
        ensure!(count > 0.0, "no {kind} was answered: {report}");
        Ok(Measurement {
            store_behind_ms,
            per_second: count / number(&report["seconds"])?,
            p50_ms: number(&report[kind]["p50_us"])? / 1e3,
            p99_ms: number(&report[kind]["p99_us"])? / 1e3,
            cpu_us: [None, Some("frontend"), Some("store")].map(|process_kind| {
                usage::cpu_seconds(&before, &after, process_kind) * 1e6 / count
            }),
        })
    }

    /// A plan for relayed clients that runs until it is stopped.
    pub(crate) fn plan(&self, clients: u32, seed: u64) -> Plan {
        Plan {
            seed,
            duration: 10 * TIMEOUT,
            ..Plan::relayed(self.servers(), self.lab.relay_link_address(), clients)
        }
    }

    pub(crate) fn start(&self, plan: Plan) -> Result<Run> {
        Ok(self.lab.inside(Node::Relay, || Run::start(plan))??)
    }

    /// Runs a plan until its clients have received this many Replies.
    pub(crate) fn run_until(&self, plan: Plan, replies: u32) -> Result<Outcome> {
        let run = self.start(plan)?;
        wait_until("the clients to be served", 10 * TIMEOUT, || {
            let counts = run.snapshot();
            Ok((counts.leases_given + counts.renewals_answered >= replies.into()).then_some(()))
        })?;
        finish(run)
    }

    /// Returns the time at which a new client first gets a lease. A client starts every few milliseconds, so that
    /// retransmission backoff does not affect the result.
    pub(crate) fn first_lease(&self, seed: u64) -> Result<Instant> {
        let mut plan = Plan {
            rate_per_sec: Some(200.0),
            in_flight: None,
            grace: Duration::ZERO,
            ..self.plan(60_000, seed)
        };
        if !self.is_relay {
            let interface_index = self
                .lab
                .inside(Node::Relay, || nix::net::if_::if_nametoindex(INTERFACE))??;
            plan.target = Target::Direct { interface_index };
        }
        let run = self.start(plan)?;
        let served = wait_until("a lease", TIMEOUT, || {
            Ok((run.snapshot().leases_given > 0).then(Instant::now))
        });
        run.finish_early();
        run.join()?;
        served
    }

    /// Offers `per_second` new clients with `perfdhcp`.
    pub(crate) fn perfdhcp(
        &self,
        server: &RunningServer<'_>,
        per_second: f64,
        seconds: u32,
    ) -> Result<PerfdhcpResult> {
        let target = if self.is_relay {
            let relay = self.lab.relay_link_address();
            format!("-A 1 -l {relay} {}", self.lab.near_address(Side::A))
        } else {
            format!("-l {INTERFACE} all")
        };
        // Its second thread would take a core from the server.
        let line = format!("-6 -g single -R 100000000 -r {per_second:.0} -p {seconds} {target}");
        let mut argv = debian::program("perfdhcp")?.argv();
        argv.extend(line.split(' ').map(OsString::from));

        let before = usage::sample();
        let mut process = self.lab.spawn(Node::Relay, &argv)?;
        process.wait_exit(TIMEOUT)?;
        server.settle()?;
        let cpu_seconds = usage::cpu_seconds(&before, &usage::sample(), None);

        let output = process.output();
        let rate = output
            .lines()
            .find_map(|line| line.strip_prefix("Rate: ")?.split(' ').next()?.parse().ok());
        let per_second: f64 =
            rate.with_context(|| format!("perfdhcp printed no rate: {output}"))?;
        ensure!(per_second > 0.0, "perfdhcp got no lease: {output}");

        Ok(PerfdhcpResult {
            per_second,
            cpu_us: cpu_seconds * 1e6 / (per_second * f64::from(seconds)),
        })
    }
}

/// Stops a run. Fails on any incorrect response.
pub(crate) fn finish(run: Run) -> Result<Outcome> {
    run.finish_early();
    let outcome = run.join()?;
    ensure!(
        outcome.report.passed,
        "the load run failed: {}",
        outcome.report
    );
    Ok(outcome)
}

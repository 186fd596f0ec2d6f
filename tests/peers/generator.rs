//! The clients: `leasehold load` and `perfdhcp`, in the relay's namespace.

use std::ffi::OsString;
use std::net::SocketAddrV6;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, ensure};
use leasehold::load::{Plan, Run, Target};
use leasehold_tests::cluster::binary;
use leasehold_tests::debian;
use leasehold_tests::interop::load_report;
use leasehold_tests::netns::{Lab, Node, Side, wait_until};
use serde_json::Value;

use crate::contestant::{PATIENCE, Serving};
use crate::figures::Figures;
use crate::usage;

/// More new clients than any contestant serves in a second.
pub(crate) const CLIENTS_A_SECOND: u32 = 150_000;

/// The relay's interface toward the first server.
const CABLE: &str = "to-a";

/// A contestant under load.
pub(crate) struct Generator<'a> {
    pub(crate) lab: &'a Lab,
    pub(crate) sides: &'a [Side],
    /// Whether `leasehold load` acts as a relay. Otherwise its clients are on the link of the first server.
    pub(crate) is_relay: bool,
}

/// What one load showed.
#[derive(Debug)]
pub(crate) struct Measured {
    pub(crate) per_second: f64,
    p50_ms: f64,
    p99_ms: f64,
    /// How long after the generator's end Leasehold's store was known to have all leases.
    store_behind_ms: f64,
    /// For each exchange: of all servers' processes, of Leasehold's frontends, of its store nodes.
    cpu_us: [f64; 3],
}

impl Measured {
    pub(crate) fn note(&self, figures: &mut Figures, name: &str, load: &str) {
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
        for (figure, value) in values.into_iter().filter(|(_, value)| *value > 0.0) {
            figures.note(name, &format!("{load}.{figure}"), value);
        }
    }
}

impl Generator<'_> {
    fn servers(&self) -> Vec<SocketAddrV6> {
        self.sides.iter().map(|side| SocketAddrV6::new(self.lab.near_address(*side), 547, 0, 0)).collect()
    }

    /// Runs `leasehold load` with these further arguments, and returns its report. A wrong answer is an error.
    pub(crate) fn load(&self, arguments: &str) -> Result<Value> {
        let servers: Vec<String> = self.servers().iter().map(|server| format!("--server {server}")).collect();
        let link = self.lab.relay_link_address();
        let target = match self.is_relay {
            true => format!("--relay {} --link-address {link}", servers.join(" ")),
            false => format!("--interface {CABLE}"),
        };
        let line = format!("load {target} --output json {arguments}");
        let mut words = vec![binary().into_os_string()];
        words.extend(line.split(' ').map(OsString::from));
        let report = load_report(self.lab.spawn(Node::Relay, &words)?, 10 * PATIENCE)?;
        ensure!(
            report["passed"] == true && report["exchanges"] != 0,
            "the clients were not served well: {report}"
        );
        Ok(report)
    }

    /// Runs a load, and measures the exchanges of one kind: `new_lease` or `renewal`.
    pub(crate) fn measure(&self, serving: &Serving<'_>, kind: &str, arguments: &str) -> Result<Measured> {
        let before = usage::now();
        let report = self.load(arguments)?;
        let ended = Instant::now();
        serving.settle()?;
        let store_behind_ms = serving.cluster.as_ref().map_or(0.0, |_| ended.elapsed().as_secs_f64() * 1e3);
        let after = usage::now();
        let number =
            |value: &Value| value.as_f64().with_context(|| format!("a figure is missing in {report}"));
        let count = number(&report[kind]["count"])?;
        ensure!(count > 0.0, "no {kind} was answered: {report}");
        Ok(Measured {
            store_behind_ms,
            per_second: count / number(&report["seconds"])?,
            p50_ms: number(&report[kind]["p50_us"])? / 1e3,
            p99_ms: number(&report[kind]["p99_us"])? / 1e3,
            cpu_us: [None, Some("frontend"), Some("store")]
                .map(|of| usage::cpu_seconds(&before, &after, of) * 1e6 / count),
        })
    }

    /// Waits until a new client gets a lease, and returns when that was. One begins every few milliseconds, so no
    /// client's pause before it sends again is measured.
    pub(crate) fn first_lease(&self, seed: u64) -> Result<Instant> {
        let mut plan = Plan {
            rate_per_sec: Some(200.0),
            in_flight: None,
            duration: PATIENCE,
            grace: Duration::ZERO,
            seed,
            ..Plan::relayed(self.servers(), self.lab.relay_link_address(), 60_000)
        };
        if !self.is_relay {
            let interface_index = self.lab.inside(Node::Relay, || nix::net::if_::if_nametoindex(CABLE))??;
            plan.target = Target::Direct { interface_index };
        }
        let run = self.lab.inside(Node::Relay, || Run::start(plan))??;
        let served =
            wait_until("a lease", PATIENCE, || Ok((run.snapshot().leases_given > 0).then(Instant::now)));
        run.finish_early();
        run.join()?;
        served
    }

    /// Offers this many new clients a second by `perfdhcp`, and returns how many a second got a lease.
    pub(crate) fn perfdhcp(&self, per_second: f64, seconds: u32) -> Result<f64> {
        let (relay, server) = (self.lab.relay_link_address(), self.lab.near_address(Side::A));
        // Its second thread would take a core from the server.
        let line =
            format!("-6 -g single -A 1 -l {relay} -R 100000000 -r {per_second:.0} -p {seconds} {server}");
        let mut words = debian::program("perfdhcp")?.words();
        words.extend(line.split(' ').map(OsString::from));
        let mut process = self.lab.spawn(Node::Relay, &words)?;
        process.wait_exit(PATIENCE)?;
        let output = process.output();
        let rate =
            output.lines().find_map(|line| line.strip_prefix("Rate: ")?.split(' ').next()?.parse().ok());
        rate.with_context(|| format!("perfdhcp printed no rate: {output}"))
    }
}

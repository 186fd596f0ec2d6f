//! Compares Reply latency with a stopped or slow store against undisturbed service.
//!
//! Run with `make bench-parts`. Disturbed and undisturbed windows alternate within one run, so that machine noise
//! affects all equally. Latency is measured on the wire, from a client's message to its Reply, using kernel
//! timestamps. The goal (FO-106) is p50 and p99 within 25% of undisturbed service. It is printed rather than
//! asserted, since it holds only on a quiet machine. Environment: `LATENCY_ROUNDS` (3) and `LATENCY_WINDOW_SECS`
//! (10).

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use leasehold_tests::failures::checker::WaitKind;
use leasehold_tests::failures::delay::SlowStore;
use leasehold_tests::failures::site::{Site, Workload, now, setup};
use leasehold_tests::interop::Setup;
use leasehold_tests::netns::{Node, Side, in_lab};
use nix::sys::signal::Signal;

const STORES: [Node; 3] = [Node::Store(1), Node::Store(2), Node::Store(3)];
/// One-way delay.
const DELAY: Duration = Duration::from_millis(200);
/// The time after a disturbance, which is counted separately.
const SETTLING: Duration = Duration::from_secs(3);
const GOAL: f64 = 1.25;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Kind {
    Undisturbed,
    StoreStopped,
    AfterStop,
    SlowStore,
    AfterSlow,
}

impl Kind {
    fn name(self) -> &'static str {
        match self {
            Self::Undisturbed => "undisturbed",
            Self::StoreStopped => "all store nodes stopped",
            Self::AfterStop => "the 3 s after the stop",
            Self::SlowStore => "200 ms each way to the store",
            Self::AfterSlow => "the 3 s after the delay",
        }
    }
}

/// Kind, start and end.
type Window = (Kind, Duration, Duration);

// Covers FO-106.
#[test]
#[ignore = "suite: timing"]
fn replies_continue_while_the_store_is_stopped_or_slow() {
    let number = |name: &str, default: u64| {
        std::env::var(name)
            .ok()
            .map_or(Ok(default), |text| text.parse::<u64>())
            .unwrap()
    };
    let rounds = number("LATENCY_ROUNDS", 3);
    let window = Duration::from_secs(number("LATENCY_WINDOW_SECS", 10));
    let result = in_lab(
        "replies_continue_while_the_store_is_stopped_or_slow",
        |lab| {
            let proxy = SlowStore::start(lab)?;
            // With these lifetimes no real client renews during a run, so nothing disturbs the measurement.
            let setup = Setup {
                preferred_secs: 3600,
                valid_secs: 7200,
                ..setup()
            };
            let max_duration =
                (window * 4 + SETTLING * 2) * u32::try_from(rounds)? + Duration::from_secs(60);
            let workload = Workload {
                renewing_clients: 400,
                new_clients_per_second: 100,
                max_duration,
            };
            let mut site = Site::start(lab, setup, workload)?;
            site.wait_steady()?;
            let mut windows = Vec::new();
            for _ in 0..rounds {
                round(&mut site, &proxy, window, &mut windows)?;
            }
            for outcome in site.stop_loads()? {
                ensure!(outcome.report.passed, "wrong answers: {}", outcome.report);
            }
            ensure!(
                site.stop_capture()? == 0,
                "frames were missed, so the result is inconclusive"
            );
            for (wait_kind, what) in [
                (WaitKind::Renewal, "Renew"),
                (WaitKind::Offered, "Request of a new client"),
            ] {
                report(&site, &windows, wait_kind, what)?;
            }
            Ok(())
        },
    );
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

fn round(
    site: &mut Site<'_>,
    proxy: &SlowStore,
    window: Duration,
    windows: &mut Vec<Window>,
) -> Result<()> {
    let mut measure = |site: &Site<'_>, kind: Kind, duration: Duration| -> Result<()> {
        let started = now()?;
        site.run_for(duration);
        windows.push((kind, started, now()?));
        Ok(())
    };
    measure(site, Kind::Undisturbed, window)?;
    for store in STORES {
        site.cluster.signal(store, Signal::SIGSTOP)?;
    }
    measure(site, Kind::StoreStopped, window)?;
    for store in STORES {
        site.cluster.signal(store, Signal::SIGCONT)?;
    }
    measure(site, Kind::AfterStop, SETTLING)?;
    site.cluster.wait_serving(&[Side::A, Side::B])?;

    measure(site, Kind::Undisturbed, window)?;
    let forwarded = proxy.forwarded();
    proxy.set(DELAY);
    measure(site, Kind::SlowStore, window)?;
    ensure!(
        proxy.forwarded() > forwarded,
        "the frontends bypass the proxy"
    );
    proxy.set(Duration::ZERO);
    measure(site, Kind::AfterSlow, SETTLING)?;
    site.cluster.wait_serving(&[Side::A, Side::B])
}

/// For one kind of Reply, prints the median p50 and p99 per window kind and their ratio to undisturbed service.
fn report(site: &Site<'_>, windows: &[Window], wait_kind: WaitKind, what: &str) -> Result<()> {
    let first = windows.first().context("no window")?.1;
    let waits: Vec<_> = site.with_checker(|checker| {
        checker
            .waits_since(first)
            .filter(|wait| wait.kind == wait_kind)
            .collect()
    });

    let mut kinds: BTreeMap<Kind, Vec<(Duration, Duration)>> = BTreeMap::new();
    let mut counts: BTreeMap<Kind, usize> = BTreeMap::new();
    for (kind, started, ended) in windows {
        let inside = waits
            .iter()
            .filter(|wait| (*started..*ended).contains(&wait.since));
        let mut latencies: Vec<Duration> = inside
            .map(|wait| {
                wait.until
                    .unwrap_or(Duration::MAX)
                    .saturating_sub(wait.since)
            })
            .collect();
        latencies.sort();
        let at = |percent: usize| latencies.get(latencies.len() * percent / 100).copied();
        let (p50, p99) = at(50)
            .zip(at(99))
            .with_context(|| format!("no {what} while {}", kind.name()))?;
        kinds.entry(*kind).or_default().push((p50, p99));
        *counts.entry(*kind).or_default() += latencies.len();
    }

    let median = |values: Vec<Duration>| {
        let mut sorted = values;
        sorted.sort();
        sorted
            .get(sorted.len() / 2)
            .copied()
            .unwrap_or_default()
            .as_secs_f64()
            * 1e6
    };
    let medians = |kind: Kind| {
        let windows = kinds.get(&kind).cloned().unwrap_or_default();
        let (p50, p99): (Vec<_>, Vec<_>) = windows.into_iter().unzip();
        (median(p50), median(p99))
    };

    let (baseline50, baseline99) = medians(Kind::Undisturbed);
    println!("{what}, medians of the windows of each kind:");
    for (kind, count) in &counts {
        let (p50, p99) = medians(*kind);
        let ratio50 = p50 / baseline50;
        let ratio99 = p99 / baseline99;
        let goal = match kind {
            Kind::StoreStopped | Kind::SlowStore if ratio50.max(ratio99) <= GOAL => ", within 25 %",
            Kind::StoreStopped | Kind::SlowStore => ", NOT within 25 %",
            _ => "",
        };
        let each = kinds.get(kind).map(Vec::as_slice).unwrap_or_default();
        let each: Vec<_> = each
            .iter()
            .map(|(_, p99)| p99.as_micros().to_string())
            .collect();
        println!(
            "  {:<30} {count:>6} Replies, p50 {p50:>6.0} us (x {ratio50:.2}), p99 {p99:>6.0} us (x {ratio99:.2}){goal}; p99 of each: {}",
            kind.name(),
            each.join(" ")
        );
    }

    Ok(())
}

//! Runs the simulation for any time: `make soak`. Prints seeds and steps per second, and what was covered.
//!
//! `LEASEHOLD_SOAK_SECS=n` sets the time, `LEASEHOLD_SOAK_SEEDS=n` the number of seeds. With neither, only a few seeds
//! run. `LEASEHOLD_SOAK_FIRST=n` sets the first seed; without it, the clock does. A violation is printed with its seed,
//! and `LEASEHOLD_SIM_SEED` runs that seed again.

use leasehold_sim::sim::{Plan, run_all};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The number of seeds if neither time nor number is given.
const SEEDS_FEW: u64 = 8;
/// By how much the first seed differs between soaks that begin a second apart.
const SEEDS_A_SECOND: u64 = 1000;

fn number(variable: &str) -> Option<u64> {
    std::env::var(variable).ok().filter(|text| !text.is_empty()).map(|text| {
        text.parse().unwrap_or_else(|_| panic!("{variable}={text}: write a number of seconds or of seeds"))
    })
}

#[test]
#[ignore = "on demand: make soak"]
fn on_demand_what_is_promised_holds_for_as_long_as_one_cares_to_look() {
    let (span, seeds) = (number("LEASEHOLD_SOAK_SECS"), number("LEASEHOLD_SOAK_SEEDS"));
    let seeds = seeds.unwrap_or(if span.is_some() { u64::MAX } else { SEEDS_FEW });
    let first = number("LEASEHOLD_SOAK_FIRST").unwrap_or_else(|| {
        let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is past 1970");
        since.as_secs() * SEEDS_A_SECOND
    });
    let began = Instant::now();
    let until = span.map(|secs| began + Duration::from_secs(secs));
    println!("soak: from seed {first}");
    let more = |seed: u64| seed - first < seeds && until.is_none_or(|until| Instant::now() < until);
    let (report, failures) = run_all(first, Plan::draw, more);
    let took = began.elapsed().as_secs_f64();
    let per_second = |count: u64| {
        #[expect(clippy::cast_precision_loss, reason = "a rate for people")]
        let count = count as f64;
        count / took
    };
    println!("soak: {report}");
    println!(
        "soak: {took:.0} s, {:.1} seeds/s, {:.0} steps/s, {} violations",
        per_second(report.seeds),
        per_second(report.steps),
        failures.len()
    );
    for failure in &failures {
        println!("seed {} at {:?}: {}", failure.seed, failure.at, failure.violation);
    }
    if let Some(failure) = failures.first() {
        panic!("{failure}");
    }
}

//! Long-running simulation (`make soak`). Prints throughput and coverage counters.
//!
//! `LEASEHOLD_SOAK_SECS=n` sets the duration and `LEASEHOLD_SOAK_SEEDS=n` the number of seeds; with neither, it
//! runs for eight minutes. `LEASEHOLD_SOAK_FIRST=n` sets the first seed, which is otherwise derived from the clock. Violations
//! are printed with their seed, which `LEASEHOLD_SIM_SEED` reproduces.

use leasehold_sim::sim::{Plan, run_all};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// The duration if neither time nor number is given.
const DEFAULT_SECS: u64 = 480;
/// Distance between the first seeds of soaks started one second apart.
const SEEDS_PER_SECOND: u64 = 1000;

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable)
        .ok()
        .filter(|text| !text.is_empty())
        .map(|text| {
            text.parse().unwrap_or_else(|_| {
                panic!("{variable}={text}: expected a number of seconds or of seeds")
            })
        })
}

#[test]
#[ignore = "suite: random"]
fn soak_finds_no_violation() {
    let seeds = env_number("LEASEHOLD_SOAK_SEEDS");
    let duration = match (env_number("LEASEHOLD_SOAK_SECS"), seeds) {
        (None, None) => Some(DEFAULT_SECS),
        (secs, _) => secs,
    };
    let seeds = seeds.unwrap_or(u64::MAX);
    let first = env_number("LEASEHOLD_SOAK_FIRST").unwrap_or_else(|| {
        let since = SystemTime::now()
            .duration_since(UNIX_EPOCH)
            .expect("the clock is past 1970");
        since.as_secs() * SEEDS_PER_SECOND
    });
    let started = Instant::now();
    let until = duration.map(|secs| started + Duration::from_secs(secs));
    println!("soak: from seed {first}");
    let more = |seed: u64| seed - first < seeds && until.is_none_or(|until| Instant::now() < until);
    // A provider's run is several times shorter.
    let plan = |seed: u64| {
        if seed.is_multiple_of(4) {
            Plan::draw(seed)
        } else {
            Plan::subscribers(seed)
        }
    };
    let (report, failures) = run_all(first, plan, more);
    let took = started.elapsed().as_secs_f64();
    let per_second = |count: u64| {
        #[expect(clippy::cast_precision_loss, reason = "only displayed")]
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
    if let Some(failure) = failures.first() {
        panic!("{failure}");
    }
}

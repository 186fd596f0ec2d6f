//! Random fault injection on real processes (`make nemesis`).
//!
//! `LEASEHOLD_NEMESIS_SECS=n` sets the duration, or `LEASEHOLD_NEMESIS_ROUNDS=n` the number of rounds.
//! `LEASEHOLD_NEMESIS_SEED=n` sets the first seed, which is otherwise derived from the clock. Each seed gets a fresh
//! cluster. Failures are printed with their seed, faults and logs.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use leasehold_tests::failures::nemesis::{ROUNDS_PER_TRIAL, Tally, run_trial};
use leasehold_tests::netns::in_lab;

const DEFAULT_SECS: u64 = 480;

fn env_number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable)
        .ok()
        .filter(|text| !text.is_empty())?;
    Some(
        text.parse()
            .unwrap_or_else(|_| panic!("{variable}={text}: expected a number")),
    )
}

/// Runs trials until the time or the rounds are used up. A trial gets its seed and its number of rounds, and counts
/// the rounds that it starts.
pub(super) fn run_seeds(
    rounds_per_trial: u64,
    mut trial: impl FnMut(u64, u64, &mut u64) -> anyhow::Result<()>,
) {
    let until = Instant::now()
        + Duration::from_secs(env_number("LEASEHOLD_NEMESIS_SECS").unwrap_or(DEFAULT_SECS));
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .expect("the clock is past 1970");
    let first = env_number("LEASEHOLD_NEMESIS_SEED").unwrap_or(since.as_secs());
    let rounds = env_number("LEASEHOLD_NEMESIS_ROUNDS");

    let mut done = 0;
    let mut failed = Vec::new();
    for seed in first.. {
        let before = done;
        let left = rounds.map_or(u64::MAX, |rounds| rounds - before);
        if let Err(error) = trial(seed, left.min(rounds_per_trial), &mut done) {
            println!("FOUND by seed {seed}: {error:?}");
            failed.push(seed);
        }

        // If no round started, the cluster cannot be set up on this machine.
        if done == before || rounds.map_or(Instant::now() >= until, |rounds| done >= rounds) {
            break;
        }
    }
    assert!(failed.is_empty(), "seeds {failed:?} failed");
}

// Covers FO-108.
#[test]
#[ignore = "suite: random"]
fn no_lease_is_lost_or_duplicated_under_random_faults() {
    let test = "no_lease_is_lost_or_duplicated_under_random_faults";
    let mut tally = Tally::default();

    run_seeds(ROUNDS_PER_TRIAL, |seed, rounds, done| {
        let result = in_lab(test, |lab| run_trial(lab, seed, rounds, &mut tally));
        *done = tally.rounds;
        println!("nemesis: {tally}");
        result
    });
}

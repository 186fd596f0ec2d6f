//! A cluster of real processes under faults that are drawn from a seed: `make nemesis`.
//!
//! `LEASEHOLD_NEMESIS_SECS=n` sets the time, or `LEASEHOLD_NEMESIS_ROUNDS=n` the number of rounds.
//! `LEASEHOLD_NEMESIS_SEED=n` sets the first seed; without it, the clock does.
//! Each seed is a cluster of its own. What is found is printed with its seed, faults and logs.

use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use leasehold_tests::failures::nemesis::{ROUNDS_OF_A_LIFE, Tally, live};
use leasehold_tests::netns::in_lab;

/// The time if none is given: one life.
const SECS_FEW: u64 = 1;

fn number(variable: &str) -> Option<u64> {
    let text = std::env::var(variable).ok().filter(|text| !text.is_empty())?;
    Some(text.parse().unwrap_or_else(|_| panic!("{variable}={text}: write a number")))
}

#[test]
#[ignore = "on demand: make nemesis"]
fn fo_108_whatever_fails_no_lease_is_lost_or_given_twice() {
    let test = "fo_108_whatever_fails_no_lease_is_lost_or_given_twice";
    let until = Instant::now() + Duration::from_secs(number("LEASEHOLD_NEMESIS_SECS").unwrap_or(SECS_FEW));
    let since = SystemTime::now().duration_since(UNIX_EPOCH).expect("the clock is past 1970");
    let first = number("LEASEHOLD_NEMESIS_SEED").unwrap_or(since.as_secs());
    let mut tally = Tally::default();
    let mut found = Vec::new();
    let rounds = number("LEASEHOLD_NEMESIS_ROUNDS");
    for seed in first.. {
        let before = tally.rounds;
        let left = rounds.map_or(u64::MAX, |rounds| rounds - before);
        if let Err(error) = in_lab(test, |lab| live(lab, seed, left.min(ROUNDS_OF_A_LIFE), &mut tally)) {
            println!("FOUND by seed {seed}: {error:?}");
            found.push(seed);
        }
        println!("nemesis: {tally}");
        // Without a round, the cluster cannot be set up here.
        if tally.rounds == before || rounds.map_or(Instant::now() >= until, |rounds| tally.rounds >= rounds) {
            break;
        }
    }
    assert!(found.is_empty(), "seeds {found:?} found something");
}

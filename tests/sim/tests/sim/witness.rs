//! Two machines that take over by themselves.

use leasehold_proto::sabotage::Mechanism;
use leasehold_sim::witness::{Counts, run};

const SEEDS: u64 = 20_000;

fn expect_no_duplicate(seeds: u64) {
    let mut total = Counts::default();
    for seed in 0..seeds {
        let counts = run(seed, &[]).unwrap_or_else(|why| panic!("seed {seed}: {why}"));
        total.takeovers += counts.takeovers;
        total.reverted_machines += counts.reverted_machines;
        total.reverted_witnesses += counts.reverted_witnesses;
    }

    println!("{total:?}");
    assert!(total.takeovers > seeds);
    assert!(total.reverted_machines.min(total.reverted_witnesses) > seeds / 10);
}

// Covers R11.
#[test]
fn a_few_seeds_assign_no_address_twice() {
    expect_no_duplicate(200);
}

// Covers R11.
#[test]
#[ignore = "suite: simulation"]
fn many_seeds_assign_no_address_twice() {
    expect_no_duplicate(SEEDS);
}

// Covers R11.
#[test]
#[ignore = "suite: simulation"]
fn each_disabled_safeguard_assigns_an_address_twice() {
    let mut missed = Vec::new();
    for mechanism in [
        Mechanism::WitnessClaim,
        Mechanism::WitnessChecked,
        Mechanism::WitnessShared,
        Mechanism::WitnessConfirmed,
        Mechanism::WitnessCaughtUp,
        Mechanism::WitnessMarker,
        Mechanism::WitnessOldMarkers,
        Mechanism::WitnessClaimKept,
    ] {
        match (0..SEEDS).find(|seed| run(*seed, &[mechanism]).is_err()) {
            Some(seed) => println!("{mechanism:?}: seed {seed}"),
            None => missed.push(mechanism),
        }
    }
    assert!(missed.is_empty(), "not found in {SEEDS} seeds: {missed:?}");
}

//! Runs the deterministic simulation with crashes, partitions and packet loss, checking the lifetimes in Replies.
//! Also verifies that the checker detects sabotage.
//!
//! `LEASEHOLD_SIM_SEED=n` runs one seed and prints its trace if it fails. `LEASEHOLD_SIM_SEEDS=n` runs `n` seeds.

use std::ops::Range;

use leasehold_sim::sim::{Counts, FaultKind, Flavour, Plan, Sabotage, run, run_all};

/// The seeds of `make test`.
const FEW_SEEDS: Range<u64> = 0..2;
/// The seeds of the long suite. Each set must exercise every feature.
const SEEDS: Range<u64> = 0..100;
const MORE_SEEDS: Range<u64> = 100..420;
/// Maximum share of second leases (R9) over many seeds.
const SECOND_LEASES_PERCENT_MAX: u64 = 8;
/// With at least this many seeds, every link feature must have been exercised.
const FULL_COVERAGE_SEEDS: u64 = 100;
/// The default number of seeds in which operators end leases: two of each kind of network.
const QUARANTINE_SEEDS: u64 = 30;
/// The default number of seeds of the plans that concentrate on disasters.
const DISASTER_SEEDS: u64 = 10;
/// The default number of runs with a single fault: one for each kind of fault and layout of frontends.
const WAITING_SEEDS: u64 = 3 * FaultKind::ALL.len() as u64;
/// Within this many seeds, a sabotage must be found.
const SABOTAGE_SEEDS: u64 = 40;

fn env_number(variable: &str) -> Option<u64> {
    std::env::var(variable)
        .ok()
        .map(|text| text.parse().expect("a number of seeds or a seed"))
}

/// Runs `seeds`, unless the environment overrides them. Returns the number run and their counters.
fn run_seeds(name: &str, seeds: Range<u64>, plan: impl Fn(u64) -> Plan + Sync) -> (u64, Counts) {
    let (first, count) = match env_number("LEASEHOLD_SIM_SEED") {
        Some(seed) => (seed, 1),
        None => (
            seeds.start,
            env_number("LEASEHOLD_SIM_SEEDS").unwrap_or(seeds.end - seeds.start),
        ),
    };
    let (total, failures) = run_all(first, plan, |seed| seed < first + count);
    println!("{name}: {total}");
    for failure in &failures {
        println!(
            "seed {} at {:?}: {}",
            failure.seed, failure.at, failure.violation
        );
    }
    if let Some(failure) = failures.first() {
        panic!("{failure}");
    }
    (count, total.counts)
}

#[test]
fn no_address_has_two_owners_whatever_breaks() {
    simulate(FEW_SEEDS);
}

#[test]
#[ignore = "suite: simulation"]
fn no_address_has_two_owners_with_a_hundred_seeds() {
    simulate(SEEDS);
}

#[test]
#[ignore = "suite: simulation"]
fn no_address_has_two_owners_with_more_seeds() {
    simulate(MORE_SEEDS);
}

#[test]
fn no_address_has_two_subscribers() {
    run_seeds("subscribers", 0..2, Plan::subscribers);
}

#[test]
#[ignore = "suite: simulation"]
fn no_address_has_two_subscribers_with_more_seeds() {
    let (seeds, counts) = run_seeds("subscribers", 0..300, Plan::subscribers);
    if seeds >= FULL_COVERAGE_SEEDS {
        assert_all_nonzero(&[
            ("routers replaced", counts.routers_replaced),
            ("routers reconnected", counts.routers_reconnected),
            ("routers moved", counts.routers_moved),
            ("prefixes ordered", counts.prefixes_ordered),
            ("prefixes inherited", counts.prefixes_inherited),
            ("fixed held at end", counts.fixed_held_at_end),
            ("leases ended", counts.leases_ended),
            ("lookups refused", counts.lookups_refused),
            ("lookups of rivals", counts.lookups_of_rivals),
            ("history checks", counts.history_checks),
            ("commit stalls", counts.commit_stalls),
            ("narrow links", counts.narrow_links),
            ("auto steps", counts.auto_steps),
            ("clusters restored", counts.clusters_restored),
            ("frontend power cuts", counts.frontend_power_cuts),
            ("journals applied", counts.journals_applied),
        ]);
    }
}

fn simulate(seeds: Range<u64>) {
    let (seeds, counts) = run_seeds("simulation", seeds, Plan::draw);
    if seeds >= FULL_COVERAGE_SEEDS {
        assert_features_covered(&counts);
        let second = counts.conflicts_two_addresses;
        let all = counts.leases;
        assert!(
            second * 100 <= all * SECOND_LEASES_PERCENT_MAX,
            "{second} second leases for {all} leases"
        );
    }
}

#[test]
#[ignore = "suite: simulation"]
fn no_address_has_two_owners_when_operators_end_or_quarantine_leases() {
    let (seeds, counts) = run_seeds("quarantines", 0..QUARANTINE_SEEDS, |seed| {
        Plan::draw(seed).with_quarantines()
    });
    if seeds >= QUARANTINE_SEEDS {
        assert_all_nonzero(&[
            ("leases ended", counts.leases_ended),
            ("quarantines", counts.quarantines),
            ("quarantines completed", counts.quarantines_completed),
            ("quarantines lifted", counts.quarantines_lifted),
            ("lease commands refused", counts.lease_commands_refused),
            ("withdrawn by command", counts.withdrawn_by_command),
            ("reused after command", counts.reused_after_command),
        ]);
    }
}

// Covers R11.
#[test]
#[ignore = "suite: simulation"]
fn no_address_has_two_owners_after_disasters_under_churn() {
    run_seeds("disasters", 0..DISASTER_SEEDS, Plan::disasters_under_churn);
}

#[test]
#[ignore = "suite: simulation"]
fn no_address_has_two_owners_after_takeovers() {
    let (seeds, counts) = run_seeds("takeovers", 0..DISASTER_SEEDS, Plan::takeovers);
    if seeds >= DISASTER_SEEDS {
        assert_all_nonzero(&[("takeovers", counts.takeovers_of_the_store)]);
    }
}

// Covers R11.
#[test]
#[ignore = "suite: simulation"]
fn clients_do_not_notice_disasters_that_all_frontends_survive() {
    let (seeds, counts) = run_seeds("survivors", 0..DISASTER_SEEDS, Plan::frontends_survive);
    if seeds >= DISASTER_SEEDS {
        assert_all_nonzero(&[
            ("leases kept", counts.leases_kept_through_disaster),
            ("newcomers served", counts.newcomers_served),
        ]);
    }
}

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn sessions_of_two_clusters_may_have_the_same_epoch() {
    run_seeds("equal epochs", 0..2, Plan::restores_with_equal_epochs);
}

// Covers R11.
#[test]
#[ignore = "suite: simulation"]
fn a_late_witness_affects_only_the_addresses_served_before_it() {
    let (_, counts) = run_seeds("late witness", 0..4, Plan::witness_arrives_late);
    assert_all_nonzero(&[("duplicates", counts.duplicates_after_unnoticed_loss)]);
}

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn witnesses_get_a_head_start_on_a_frontend_that_never_had_a_network() {
    let (_, counts) = run_seeds("no network", 0..2, Plan::session_without_network);
    assert_all_nonzero(&[(
        "admitted after the head start",
        counts.admitted_before_witness,
    )]);
}

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn a_handover_ends_leases_whose_extensions_were_never_reported() {
    let (_, counts) = run_seeds("unreported", 0..2, Plan::extensions_never_reported);
    assert_all_nonzero(&[("extensions lost", counts.extensions_lost_in_handover)]);
}

#[test]
#[ignore = "suite: simulation"]
fn no_fault_costs_more_waiting_than_the_manual_states() {
    run_seeds("waiting", 0..WAITING_SEEDS, Plan::one_fault);
}

#[test]
#[ignore = "suite: simulation"]
fn checker_detects_each_kind_of_excessive_wait() {
    let plan = Plan::with_one_fault(0, FaultKind::Restore).with_bounds_of(FaultKind::None);
    let failure = run(&plan).expect_err("a restore makes clients wait");
    for wait in [
        "unused address",
        "ended lease",
        "unserved client",
        "closed addresses",
    ] {
        assert!(failure.violation.contains(wait), "{}", failure.violation);
    }
}

/// Asserts that the runs exercised address registration (SV-381), Reconfigure (SV-401 to SV-407), fixed leases (R10),
/// imports, deletion of free leases, disasters (R11) and `[auto]`.
fn assert_features_covered(counts: &Counts) {
    let counters = [
        ("format upgrades", counts.format_upgrades),
        ("registrations made", counts.registrations_made),
        ("registrations refreshed", counts.registrations_refreshed),
        ("registrations ended", counts.registrations_ended),
        ("registrations taken over", counts.registrations_taken_over),
        (
            "registrations refused by the store",
            counts.registrations_refused,
        ),
        (
            "registrations of leased addresses",
            counts
                .discards
                .get("registration_leased")
                .copied()
                .unwrap_or(0),
        ),
        ("reconfigure requests", counts.reconfigure_requests),
        ("Reconfigures sent", counts.reconfigures_sent),
        ("Reconfigures verified", counts.reconfigures_verified),
        ("Reconfigures repeated", counts.reconfigures_repeated),
        ("Reconfigures answered", counts.reconfigures_answered),
        (
            "reconfigure information requests",
            counts.reconfigure_information_requests,
        ),
        ("keys accepted", counts.keys_accepted),
        ("free leases deleted", counts.free_leases_deleted),
        ("ranges replaced", counts.ranges_replaced),
        ("steps of [auto]", counts.auto_steps),
        (
            "restore waits ended early",
            counts.restore_waits_ended_early,
        ),
        ("disasters majority lost", counts.disasters_majority_lost),
        ("disasters stale backup", counts.disasters_stale_backup),
        ("disasters without backup", counts.disasters_without_backup),
        ("disasters empty cluster", counts.disasters_empty_cluster),
        ("disasters node reverted", counts.disasters_node_reverted),
        ("disasters store reverted", counts.disasters_store_reverted),
        ("disasters during wait", counts.disasters_during_wait),
        ("restores of same backup", counts.restores_of_same_backup),
        ("restores frontend alive", counts.restores_frontend_alive),
        (
            "restores frontend restarted",
            counts.restores_frontend_restarted,
        ),
        (
            "restores frontend unreachable",
            counts.restores_frontend_unreachable,
        ),
        ("restores frontend lost", counts.restores_frontend_lost),
        ("hosts stored", counts.hosts_stored),
        ("host files", counts.host_files),
        ("reservations", counts.reservations),
        ("reserved outside pools", counts.reserved_outside_pools),
        (
            "reserved with other length",
            counts.reserved_with_other_length,
        ),
        (
            "reserved while held by host",
            counts.reserved_while_held_by_host,
        ),
        (
            "reserved while held by other",
            counts.reserved_while_held_by_other,
        ),
        ("reservations reassigned", counts.reservations_reassigned),
        ("reservations ended", counts.reservations_ended),
        ("reservations restored", counts.reservations_restored),
        ("ports claimed", counts.ports_claimed),
        ("ports handed over", counts.ports_handed_over),
        ("ports reclaimed", counts.ports_reclaimed),
        ("fixed promises", counts.fixed_promises),
        ("fixed held at end", counts.fixed_held_at_end),
        (
            "withdrawn for reservations",
            counts.withdrawn_for_reservations,
        ),
        ("frontend power cuts", counts.frontend_power_cuts),
        ("frontend disk faults", counts.frontend_disk_faults),
        ("frontend files damaged", counts.frontend_files_damaged),
        ("frontends reverted", counts.frontends_reverted),
        ("journals applied", counts.journals_applied),
        ("journal updates", counts.journal_updates),
        ("imported", counts.imported),
        ("imported fixed", counts.imported_fixed),
        ("imports refused", counts.imports_refused),
    ];
    assert_all_nonzero(&counters);
}

fn assert_all_nonzero(counters: &[(&str, u64)]) {
    let missing: Vec<&str> = counters
        .iter()
        .filter(|(_, count)| *count == 0)
        .map(|(name, _)| *name)
        .collect();
    assert!(missing.is_empty(), "never exercised: {missing:?}");
}

#[test]
#[ignore = "suite: simulation"]
fn runs_are_deterministic() {
    for seed in 0..3 {
        let plan = Plan::draw(seed);
        let [first, second] =
            [(); 2].map(|()| run(&plan).unwrap_or_else(|failure| panic!("{failure}")));
        assert_eq!(first, second, "seed {seed}");
    }
}

#[test]
#[ignore = "suite: simulation"]
fn no_lease_is_lost_without_faults() {
    for (seed, flavour) in (100..).zip(Flavour::ALL) {
        let plan = Plan::new(seed, flavour, Sabotage::None)
            .with_services()
            .without_faults();
        let report = run(&plan.without_delays()).unwrap_or_else(|f| panic!("{f}"));
        let renewals_min = if flavour == Flavour::Single { 20 } else { 100 };
        assert!(
            report.counts.renewals > renewals_min,
            "{flavour:?}: {report}"
        );
        // Where any partner may answer, both can assign a lease even without a fault (R9).
        let second_leases_max = if flavour == Flavour::Any {
            report.counts.leases
        } else {
            0
        };
        assert!(
            report.counts.conflicts_two_addresses <= second_leases_max,
            "{flavour:?}: {report}"
        );
        assert_eq!(report.counts.expired_unanswered, 0, "{flavour:?}");
    }
}

/// Runs seeds until the checker finds an address with two owners.
fn assert_duplicate_detected(flavour: Flavour, sabotage: Sabotage) {
    let failure = (0..SABOTAGE_SEEDS)
        .find_map(|seed| run(&Plan::new(seed, flavour, sabotage)).err())
        .unwrap_or_else(|| panic!("{sabotage:?} was not found in {SABOTAGE_SEEDS} seeds"));
    println!(
        "{sabotage:?}: seed {} at {:?}: {}",
        failure.seed, failure.at, failure.violation
    );
    assert!(
        failure.violation.contains("was promised to client"),
        "{failure}"
    );
}

#[test]
#[ignore = "suite: simulation"]
fn checker_detects_excessive_frontend_clock_drift() {
    assert_duplicate_detected(Flavour::Scarce, Sabotage::SlowFrontendClock);
}

#[test]
#[ignore = "suite: system"]
fn checker_detects_clients_holding_leases_too_long() {
    assert_duplicate_detected(Flavour::Scarce, Sabotage::SlowClientClocks);
}

#[test]
#[ignore = "suite: system"]
fn checker_detects_leases_outside_owned_ranges() {
    assert_duplicate_detected(Flavour::Roomy, Sabotage::RogueFrontend);
}

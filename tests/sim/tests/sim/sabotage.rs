//! Disables the safeguards of R1 to R11 one at a time. Within a limited number of seeds, the simulation must find a
//! violation visible to clients: an address with two owners (safety), or a client that loses a lease it keeps
//! renewing or gets none although addresses are free (stability). With all safeguards enabled, the same runs must
//! pass.
//!
//! `failover/journal.rs` does the same for R12.
//!
//! `LEASEHOLD_SABOTAGE=name` tests only that safeguard and prints the trace of the violation.

use leasehold_proto::sabotage::Mechanism;
use leasehold_sim::sim::{Flavour, Operator, Plan, Sabotage, first_failure};

/// Within this many seeds, a run without the mechanism must fail.
const SEEDS: u64 = 150;
/// Seeds per scenario that must pass with all safeguards enabled, or with only a redundant one disabled.
const PASSING_SEEDS: u64 = 40;
/// The same for disasters, whose scripts depend little on timing.
const PASSING_DISASTER_SEEDS: u64 = 8;

/// A name and a function from seed to plan.
type Scenario = (&'static str, fn(u64) -> Plan);

const SCARCE: Scenario = ("scarce", scarce);
const ROGUE: Scenario = ("rogue", rogue);
const PARTNER_DIES: Scenario = ("partner dies", Plan::partner_dies);
const BACKLOG: Scenario = ("backlog", Plan::update_backlog);
const RESENT: Scenario = ("resent", Plan::resent);
const DISCONNECTED: Scenario = ("long partition", Plan::disconnected_past_full_expiry);
const BACK_AFTER_EXPIRY: Scenario = ("back after expiry", Plan::reconnect_after_full_expiry);
const RELEASE_UNREPORTED: Scenario = ("release unreported", Plan::release_unreported);
const SLOW_ANSWERS: Scenario = ("slow answers", Plan::slow_store);
const LATE_REPLIES: Scenario = ("late replies", Plan::late_replies);
const STALLED_REPLIES: Scenario = ("replies held up", Plan::stalled_sends);
const DUPLICATE_FRONTEND: Scenario = ("duplicate frontend", Plan::duplicate_frontend);
const SUPERSEDED: Scenario = ("superseded", Plan::superseded);
const ROLLED_BACK: Scenario = ("rolled back", Plan::rolled_back);
const SMALL_POOL: Scenario = ("small pool", Plan::tight_pool);
const STORE_LOST: Scenario = ("store lost", Plan::store_lost);
const SHORTER_AUTONOMY: Scenario = ("shorter autonomy", Plan::shorter_autonomy);
const RESERVED_IN_USE: Scenario = ("reserved in use", Plan::reserved_in_use);
const RESERVATION_MOVED: Scenario = ("reservation moved", Plan::reservation_moved);
const SHARED_PORT: Scenario = ("shared port", Plan::shared_port);
const SUBSCRIBERS: Scenario = ("subscribers", Plan::subscribers);
const RECONNECTS: Scenario = ("reconnects", Plan::routers_reconnect);
const POWER_CUTS: Scenario = ("power cuts", Plan::replacements_in_power_cuts);
const EMPTY_CLUSTER: Scenario = ("empty cluster", Plan::empty_cluster);
const STORE_REVERTED: Scenario = ("store reverted", Plan::store_reverted);
const NODE_REVERTED: Scenario = ("node reverted", Plan::node_reverted);
const STALE_BACKUP: Scenario = ("stale backup", Plan::stale_backup);
const EXPIRED_BACKUP: Scenario = ("expired backup", Plan::expired_backup);
const STALE_RESERVATION: Scenario = ("stale reservation", Plan::stale_reservation);
const EXPIRED_SURVIVOR: Scenario = ("expired survivor", Plan::expired_survivor);
const RANDOM_RANGES: Scenario = ("random ranges", Plan::random_ranges_restored);
const SITE_REVERTED: Scenario = ("site reverted", Plan::site_reverted);
const BEHIND_DISKS: Scenario = ("behind disks", Plan::store_reverted_behind_disks);
const EMPTY_BEHIND_DISKS: Scenario = ("empty behind disks", Plan::empty_cluster_behind_disks);
const ONE_OF_THREE: Scenario = ("one of three", Plan::survivor_of_three);
const SURVIVOR_LEAVING: Scenario = ("survivor leaving", Plan::survivor_was_leaving);
const SURVIVOR_REVERTED: Scenario = ("survivor reverted", Plan::survivor_reverted);

const SCENARIOS: [Scenario; 22] = [
    RECONNECTS,
    POWER_CUTS,
    SCARCE,
    ROGUE,
    PARTNER_DIES,
    BACKLOG,
    RESENT,
    DISCONNECTED,
    BACK_AFTER_EXPIRY,
    RELEASE_UNREPORTED,
    SLOW_ANSWERS,
    LATE_REPLIES,
    STALLED_REPLIES,
    DUPLICATE_FRONTEND,
    SUPERSEDED,
    ROLLED_BACK,
    SMALL_POOL,
    STORE_LOST,
    SHORTER_AUTONOMY,
    RESERVED_IN_USE,
    RESERVATION_MOVED,
    SHARED_PORT,
];
const DISASTERS: [Scenario; 14] = [
    EMPTY_BEHIND_DISKS,
    BEHIND_DISKS,
    ONE_OF_THREE,
    SURVIVOR_LEAVING,
    SURVIVOR_REVERTED,
    EMPTY_CLUSTER,
    STORE_REVERTED,
    NODE_REVERTED,
    STALE_BACKUP,
    EXPIRED_BACKUP,
    STALE_RESERVATION,
    EXPIRED_SURVIVOR,
    RANDOM_RANGES,
    SITE_REVERTED,
];

/// More clients than addresses, with all kinds of faults, so an address freed too early is reassigned immediately.
fn scarce(seed: u64) -> Plan {
    Plan::new(seed, Flavour::Scarce, Sabotage::None).with_operator(Operator::Quiet)
}

/// A frontend reports leases in its partner's ranges.
fn rogue(seed: u64) -> Plan {
    Plan::new(seed, Flavour::Scarce, Sabotage::RogueUpdates)
}

/// Each safeguard with its rule and the scenario that tests it. `handover` tests those that need a particular change
/// of the network.
const CASES: [(Mechanism, &str, Scenario); 42] = [
    (Mechanism::ObsoleteRelease, "order", RECONNECTS),
    (Mechanism::HeldForLine, "R2", SUBSCRIBERS),
    (Mechanism::AckOrdering, "order", BACKLOG),
    (Mechanism::Idempotence, "order", RESENT),
    (Mechanism::ExclusiveRanges, "R1", SCARCE),
    (Mechanism::StoreFence, "R1", ROGUE),
    (Mechanism::Watermarks, "R2", SCARCE),
    (Mechanism::RecordVersions, "R2", RELEASE_UNREPORTED),
    (Mechanism::MaxMerge, "R2", SCARCE),
    (Mechanism::AckPerAssignment, "R2", DISCONNECTED),
    (Mechanism::Lead, "R3", SCARCE),
    (Mechanism::AutonomyDeadline, "R4", SCARCE),
    (Mechanism::DeadlineFromSendTime, "R4", SLOW_ANSWERS),
    (Mechanism::SendDeadline, "R4", STALLED_REPLIES),
    (Mechanism::Margin, "R4", LATE_REPLIES),
    (Mechanism::NoExtensionPastDeadline, "R4", BACK_AFTER_EXPIRY),
    (Mechanism::LongerLimits, "R4", SHORTER_AUTONOMY),
    (Mechanism::WaitAfterRestore, "R4", STORE_LOST),
    (Mechanism::HandedOverLeases, "R4", STORE_LOST),
    (Mechanism::PartnerRenewal, "R5", PARTNER_DIES),
    (Mechanism::ClosedRanges, "R6", DUPLICATE_FRONTEND),
    (Mechanism::CreatedLater, "R6", SUPERSEDED),
    (Mechanism::AdoptionConditions, "R7", ROLLED_BACK),
    (Mechanism::Adoption, "R7", PARTNER_DIES),
    (Mechanism::FirstCommitWins, "R8", ROGUE),
    (Mechanism::UnusedReleased, "R9", SMALL_POOL),
    (Mechanism::ReservationBegins, "R10", RESERVED_IN_USE),
    (Mechanism::ReservationEnds, "R10", RESERVATION_MOVED),
    (Mechanism::OneClientPerPort, "R10", SHARED_PORT),
    (Mechanism::OtherCluster, "R11", EMPTY_CLUSTER),
    (Mechanism::RolledBack, "R11", STORE_REVERTED),
    (Mechanism::CommittedFloor, "R11", NODE_REVERTED),
    (Mechanism::UnconfirmedLeases, "R11", STALE_BACKUP),
    (Mechanism::BackupAge, "R11", EXPIRED_BACKUP),
    (Mechanism::UnconfirmedHosts, "R11", STALE_RESERVATION),
    (Mechanism::HandoverProof, "R11", EXPIRED_SURVIVOR),
    (Mechanism::FreshEntropy, "R11", RANDOM_RANGES),
    (Mechanism::RevertedSessions, "R11", SITE_REVERTED),
    (Mechanism::SavedPosition, "R11", BEHIND_DISKS),
    (Mechanism::SavedPosition, "R11", EMPTY_BEHIND_DISKS),
    (Mechanism::TakeoverOfTwo, "R11", ONE_OF_THREE),
    (Mechanism::TakeoverSettled, "R11", SURVIVOR_LEAVING),
];

/// Pairs of mutually redundant safeguards: in these runs, clients are harmed only if both are disabled.
///
/// `LateUpdates` rejects updates from a fully expired session. Such an update is harmless even without it. It cannot
/// create a lease, since the session owns no range (R1), or take one that was reassigned (R8). For the same client
/// the later expiry wins, and the session's promises have run out. Its Release or Decline is refused if the record
/// has changed since (R2). `LateUpdates` also distinguishes a late update from a conflict, which clients cannot
/// observe.
const REDUNDANT: [([Mechanism; 2], &str, Scenario); 2] = [
    // The new leader detects the loss too.
    (
        [Mechanism::TakeoverEvidence, Mechanism::SavedPosition],
        "R11",
        SURVIVOR_REVERTED,
    ),
    (
        [Mechanism::LateUpdates, Mechanism::FirstCommitWins],
        "R4",
        DISCONNECTED,
    ),
];

fn is_selected(mechanism: Mechanism) -> bool {
    std::env::var("LEASEHOLD_SABOTAGE").map_or(true, |name| name == format!("{mechanism:?}"))
}

/// Runs seeds with the `off` safeguards disabled until one fails, and prints a table row. Returns `false` if none
/// fails.
fn is_detected(off: &[Mechanism], rule: &str, scenario: Scenario) -> bool {
    let without = |seed| {
        off.iter()
            .fold(scenario.1(seed), |plan, mechanism| plan.without(*mechanism))
    };
    let Some(found) = first_failure(SEEDS, without) else {
        return false;
    };
    let name = off
        .iter()
        .map(|m| format!("{m:?}"))
        .collect::<Vec<_>>()
        .join(" and ");
    let seeds = found.seed + 1;
    let kind = format!("{:?}", found.kind);
    println!(
        "{name:<35} {rule:<5} {:<18} {seeds:>5} {kind:<9} {}",
        scenario.0, found.violation
    );
    if std::env::var_os("LEASEHOLD_SABOTAGE").is_some() {
        println!("{found}");
    }
    true
}

#[test]
#[ignore = "suite: simulation"]
fn each_disabled_safeguard_is_detected() {
    let mut mechanisms = CASES
        .iter()
        .map(|case| case.0)
        .chain(REDUNDANT.iter().map(|case| case.0[0]));
    assert!(
        mechanisms.any(is_selected),
        "LEASEHOLD_SABOTAGE names no mechanism"
    );
    let mut missed = Vec::new();
    println!(
        "{:<35} rule  {:<18} seeds violated  what a client saw",
        "mechanism", "in runs"
    );
    for (mechanism, rule, scenario) in CASES {
        if is_selected(mechanism) && !is_detected(&[mechanism], rule, scenario) {
            missed.push(vec![mechanism]);
        }
    }
    for (off, rule, scenario) in REDUNDANT {
        if is_selected(off[0]) && !is_detected(&off, rule, scenario) {
            missed.push(off.to_vec());
        }
    }
    assert!(missed.is_empty(), "not found in {SEEDS} seeds: {missed:?}");
}

#[test]
#[ignore = "suite: simulation"]
fn disabling_one_redundant_safeguard_is_harmless() {
    for (off, _, scenario) in REDUNDANT {
        for mechanism in off {
            if let Some(failure) =
                first_failure(PASSING_SEEDS, |seed| scenario.1(seed).without(mechanism))
            {
                panic!("{mechanism:?} in `{}`: {failure}", scenario.0);
            }
        }
    }
}

#[test]
#[ignore = "suite: simulation"]
fn scenarios_pass_with_all_safeguards_enabled() {
    let disasters = DISASTERS.map(|scenario| (scenario, PASSING_DISASTER_SEEDS));
    for ((name, plan), seeds) in SCENARIOS
        .map(|scenario| (scenario, PASSING_SEEDS))
        .into_iter()
        .chain(disasters)
    {
        if let Some(failure) = first_failure(seeds, plan) {
            panic!("`{name}`: {failure}");
        }
    }
}

/// That format lacks safeguards that no switch turns off.
#[test]
#[ignore = "suite: simulation"]
fn duplicates_of_format_5_are_detected() {
    for (name, plan) in [SUBSCRIBERS, POWER_CUTS] {
        let found = first_failure(SEEDS, |seed| plan(seed).with_format(5))
            .unwrap_or_else(|| panic!("`{name}` finds nothing"));
        println!("{name}: seed {}: {}", found.seed, found.violation);
    }
}

//! Switches off each mechanism of the rules R1 to R10, one at a time. Within a limited number of seeds, the simulation
//! must find a violation that clients see: an address with two owners (safety), or a client that keeps renewing and
//! loses its lease, or that gets none although there is room (stability). With all mechanisms on, the same runs must
//! pass.
//!
//! `LEASEHOLD_SABOTAGE=name` tests only this mechanism, and prints the trace that led to the violation.

use leasehold_proto::sabotage::Mechanism;
use leasehold_sim::sim::{Flavour, Operator, Plan, Sabotage, first_failure};

/// Within this many seeds, a run without the mechanism must fail.
const SEEDS: u64 = 150;
/// How many seeds of each kind of run must pass with all mechanisms on, or without one that another makes up for.
const SOUND: u64 = 40;

/// A kind of run: its name, and the plan of a seed.
type Scenario = (&'static str, fn(u64) -> Plan);

const SCARCE: Scenario = ("scarce", scarce);
const ROGUE: Scenario = ("rogue", rogue);
const PARTNER_DIES: Scenario = ("partner dies", Plan::partner_dies);
const MUCH_TO_TELL: Scenario = ("much to tell", Plan::much_to_tell);
const RESENT: Scenario = ("resent", Plan::resent);
const CUT_OFF: Scenario = ("cut off past death", Plan::cut_off_past_death);
const BACK: Scenario = ("back from the dead", Plan::back_from_the_dead);
const RELEASE_UNTOLD: Scenario = ("release untold", Plan::release_untold);
const SLOW_ANSWERS: Scenario = ("slow answers", Plan::slow_answers);
const LATE_REPLIES: Scenario = ("late replies", Plan::late_replies);
const HELD_UP: Scenario = ("replies held up", Plan::replies_held_up);
const TWO_OF_ONE: Scenario = ("two of one", Plan::two_of_one);
const SUPERSEDED: Scenario = ("superseded", Plan::superseded);
const ROLLED_BACK: Scenario = ("rolled back", Plan::rolled_back);
const LITTLE_ROOM: Scenario = ("little room", Plan::little_room);
const STORE_LOST: Scenario = ("store lost", Plan::store_lost);
const SHORTER: Scenario = ("shorter autonomy", Plan::shorter_autonomy);
const RESERVED_IN_USE: Scenario = ("reserved in use", Plan::reserved_in_use);
const RESERVED_ANEW: Scenario = ("reserved anew", Plan::reserved_anew);
const SHARED_PORT: Scenario = ("shared port", Plan::shared_port);

const SCENARIOS: [Scenario; 20] = [
    SCARCE,
    ROGUE,
    PARTNER_DIES,
    MUCH_TO_TELL,
    RESENT,
    CUT_OFF,
    BACK,
    RELEASE_UNTOLD,
    SLOW_ANSWERS,
    LATE_REPLIES,
    HELD_UP,
    TWO_OF_ONE,
    SUPERSEDED,
    ROLLED_BACK,
    LITTLE_ROOM,
    STORE_LOST,
    SHORTER,
    RESERVED_IN_USE,
    RESERVED_ANEW,
    SHARED_PORT,
];

/// More clients than addresses, and all kinds of faults, so an address that is freed too early is given away at once.
fn scarce(seed: u64) -> Plan {
    Plan::of(seed, Flavour::Scarce, Sabotage::None).with_operator(Operator::Quiet)
}

/// A frontend that tells the store of leases in its partner's ranges.
fn rogue(seed: u64) -> Plan {
    Plan::of(seed, Flavour::Scarce, Sabotage::RogueUpdates)
}

/// Each mechanism with its rule, and the kind of run that tests it.
const CASES: [(Mechanism, &str, Scenario); 27] = [
    (Mechanism::OneOrder, "order", MUCH_TO_TELL),
    (Mechanism::Idempotence, "order", RESENT),
    (Mechanism::ExclusiveRanges, "R1", SCARCE),
    (Mechanism::StoreFence, "R1", ROGUE),
    (Mechanism::Watermarks, "R2", SCARCE),
    (Mechanism::RecordVersions, "R2", RELEASE_UNTOLD),
    (Mechanism::MaxMerge, "R2", SCARCE),
    (Mechanism::AcknowledgedPerHolding, "R2", CUT_OFF),
    (Mechanism::Lead, "R3", SCARCE),
    (Mechanism::AutonomyDeadline, "R4", SCARCE),
    (Mechanism::DeadlineFromBefore, "R4", SLOW_ANSWERS),
    (Mechanism::SendShare, "R4", HELD_UP),
    (Mechanism::Guard, "R4", LATE_REPLIES),
    (Mechanism::NoExtensionPastDeadline, "R4", BACK),
    (Mechanism::LongerSpans, "R4", SHORTER),
    (Mechanism::WaitAfterRestore, "R4", STORE_LOST),
    (Mechanism::HandedOverLeases, "R4", STORE_LOST),
    (Mechanism::PartnerRenewal, "R5", PARTNER_DIES),
    (Mechanism::ClosedRanges, "R6", TWO_OF_ONE),
    (Mechanism::BornLater, "R6", SUPERSEDED),
    (Mechanism::AdoptionConditions, "R7", ROLLED_BACK),
    (Mechanism::Adoption, "R7", PARTNER_DIES),
    (Mechanism::CommittedFirstStays, "R8", ROGUE),
    (Mechanism::UnusedReleased, "R9", LITTLE_ROOM),
    (Mechanism::ReservationBegins, "R10", RESERVED_IN_USE),
    (Mechanism::ReservationEnds, "R10", RESERVED_ANEW),
    (Mechanism::OneClientOfPort, "R10", SHARED_PORT),
];

/// Pairs of mechanisms that make up for each other. In these runs, clients see no harm if one is off, but they do if
/// both are.
///
/// `LateUpdates` rejects updates of a session that is dead for certain. Without it, such an update still does no harm.
/// It cannot create a lease, since the session owns no range (R1). It cannot take a lease that went to another client
/// (R8). If the lease is the same client's, the later end counts, and what the dead session promised has ended. Its
/// Release or Decline is refused if anybody has changed the record since (R2). Beyond that, `LateUpdates` tells a late
/// update from a conflict, which clients do not see.
const COVERED: [([Mechanism; 2], &str, Scenario); 1] =
    [([Mechanism::LateUpdates, Mechanism::CommittedFirstStays], "R4", CUT_OFF)];

fn is_asked_for(mechanism: Mechanism) -> bool {
    std::env::var("LEASEHOLD_SABOTAGE").map_or(true, |alone| alone == format!("{mechanism:?}"))
}

/// Runs seeds without some mechanisms until one fails, and prints a line of the table. Returns `false` if none fails.
fn is_found(off: &[Mechanism], rule: &str, scenario: Scenario) -> bool {
    let without = |seed| off.iter().fold(scenario.1(seed), |plan, mechanism| plan.without(*mechanism));
    let Some(found) = first_failure(SEEDS, without) else { return false };
    let name = off.iter().map(|m| format!("{m:?}")).collect::<Vec<_>>().join(" and ");
    let (seeds, kind) = (found.seed + 1, format!("{:?}", found.kind));
    println!("{name:<35} {rule:<5} {:<18} {seeds:>5} {kind:<9} {}", scenario.0, found.violation);
    if std::env::var_os("LEASEHOLD_SABOTAGE").is_some() {
        println!("{found}");
    }
    true
}

#[test]
#[ignore = "takes minutes"]
fn each_mechanism_that_is_switched_off_is_found() {
    let mut mechanisms = CASES.iter().map(|case| case.0).chain(COVERED.iter().map(|case| case.0[0]));
    assert!(mechanisms.any(is_asked_for), "LEASEHOLD_SABOTAGE names no mechanism");
    let mut missed = Vec::new();
    println!("{:<35} rule  {:<18} seeds violated  what a client saw", "mechanism", "in runs");
    for (mechanism, rule, scenario) in CASES {
        if is_asked_for(mechanism) && !is_found(&[mechanism], rule, scenario) {
            missed.push(vec![mechanism]);
        }
    }
    for (off, rule, scenario) in COVERED {
        if is_asked_for(off[0]) && !is_found(&off, rule, scenario) {
            missed.push(off.to_vec());
        }
    }
    assert!(missed.is_empty(), "not found in {SEEDS} seeds: {missed:?}");
}

#[test]
#[ignore = "takes minutes"]
fn what_another_mechanism_makes_up_for_is_not_missed_alone() {
    for (off, _, scenario) in COVERED {
        for mechanism in off {
            if let Some(failure) = first_failure(SOUND, |seed| scenario.1(seed).without(mechanism)) {
                panic!("{mechanism:?} in `{}`: {failure}", scenario.0);
            }
        }
    }
}

#[test]
#[ignore = "takes minutes"]
fn with_every_mechanism_on_the_same_runs_hold() {
    for (name, plan) in SCENARIOS {
        if let Some(failure) = first_failure(SOUND, plan) {
            panic!("`{name}`: {failure}");
        }
    }
}

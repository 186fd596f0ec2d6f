//! Exhaustively checks the model of the safety rules (docs/design/safety.md). With all rules enabled there must be no
//! violation. Removing a safeguard must cause one, unless another safeguard covers for it.

use leasehold_sim::model::{
    Config, LARGE, Milestone, Outcome, STANDARD, Sabotage, explore, sabotages,
};

/// If fewer states are explored, the model or the checker is broken.
const STATES_MIN: usize = 3_000_000;

fn threads() -> usize {
    std::thread::available_parallelism().map_or(1, usize::from)
}

fn summary(config: &Config, outcome: &Outcome) -> String {
    let Outcome {
        states,
        depth,
        elapsed,
        ..
    } = outcome;
    format!(
        "{:<34} {states:>10} states {depth:>3} deep {:>6.1} s",
        config.name,
        elapsed.as_secs_f64()
    )
}

// Covers FO-211.
#[test]
#[ignore = "suite: simulation"]
fn no_address_has_two_owners_in_any_history_of_the_model() {
    let mut states = 0;
    let mut unseen = Milestone::ALL.to_vec();
    for config in STANDARD.iter().chain(&LARGE) {
        let outcome = explore(*config, threads(), &[]);
        println!("model: {}", summary(config, &outcome));
        assert!(
            outcome.violations.is_empty(),
            "{}: {:#?}",
            config.name,
            outcome.violations
        );
        states += outcome.states;
        unseen.retain(|milestone| !outcome.milestones.has(*milestone));
    }
    println!("model: {states} states, no violation");
    assert!(unseen.is_empty(), "milestones never reached: {unseen:?}");
    assert!(states > STATES_MIN, "only {states} states");
}

#[test]
#[ignore = "suite: simulation"]
fn removing_a_rule_causes_a_violation() {
    let cases = sabotages();
    for sabotage in Sabotage::ALL {
        assert!(
            cases.iter().any(|(config, _)| config.sabotage == sabotage),
            "{sabotage:?} is not tried"
        );
    }
    for (config, expected) in cases {
        let outcome = explore(config, threads(), expected.as_slice());
        let Outcome {
            states,
            elapsed,
            violations,
            ..
        } = &outcome;
        let seconds = elapsed.as_secs_f64();
        let name = format!("{:?}", config.sabotage);
        let Some(property) = expected else {
            println!(
                "model: {name:<21} {states:>8} states {seconds:>5.1} s, nothing: a second line of defence"
            );
            assert!(
                violations.is_empty(),
                "{name} is not redundant: {violations:#?}"
            );
            continue;
        };
        let violation = violations
            .iter()
            .find(|f| f.property == property)
            .unwrap_or_else(|| {
                panic!("{name} was not found in {states} states; instead: {violations:?}")
            });
        let steps = violation.actions.len();
        println!(
            "model: {name:<21} {states:>8} states {seconds:>5.1} s, in {steps} steps: not {property:?}"
        );
    }
}

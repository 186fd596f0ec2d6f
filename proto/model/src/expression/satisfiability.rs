//! Detects expressions that can never match: mismatched lengths or case, unequal constants and mutually exclusive
//! tests. The analysis may miss some, but has no false positives.

use std::ops::RangeInclusive;

use super::ast::{
    Atom, Comparison, DuidPart, Expression, Function, PacketField, Part, Test, Value,
};
use super::eval::Evaluator;
use super::facts::Facts;
use super::functions::substring;

/// Message types that the server handles (RFC 9915 §7.3, RFC 9686).
const SERVED: [u8; 9] = [1, 3, 4, 5, 6, 8, 9, 11, 36];
/// Maximum number of constraints compared pairwise.
const CONSTRAINTS_MAX: usize = 64;
/// No longer value fits within the evaluation budget.
const ANY_LEN: usize = 1 << 20;

/// A test that must have a given outcome.
#[derive(Clone, Copy)]
struct Constraint<'e> {
    test: &'e Test,
    outcome: bool,
    /// The expression that contains the test.
    expression: &'e Expression,
}

impl<'e> Constraint<'e> {
    /// Requires an outcome of a whole expression.
    fn of(expression: &'e Expression, outcome: bool) -> Self {
        Self {
            test: &expression.test,
            outcome,
            expression,
        }
    }

    /// Requires the same outcome of another test in the same expression.
    fn with_test(self, test: &'e Test) -> Self {
        Self { test, ..self }
    }
}

impl Expression {
    /// Explains why no message can match, if that is provable. `earlier` has the expression of each preceding class
    /// whose membership depends on nothing else. The message must match none of `excluded`.
    #[must_use]
    pub(crate) fn unsatisfiable_reason(
        &self,
        earlier: &[Option<&Self>],
        excluded: &[&Self],
    ) -> Option<String> {
        let mut constraints = vec![Constraint::of(self, true)];
        constraints.extend(excluded.iter().map(|other| Constraint::of(other, false)));
        find_contradiction(constraints, earlier)
    }
}

fn find_contradiction<'e>(
    mut constraints: Vec<Constraint<'e>>,
    earlier: &[Option<&'e Expression>],
) -> Option<String> {
    let mut at = 0;
    while let Some(constraint) = constraints.get(at).copied() {
        let Constraint { test, outcome, .. } = constraint;
        at += 1;

        match (test, outcome) {
            (Test::Not(test), _) => constraints.push(Constraint {
                test,
                outcome: !outcome,
                ..constraint
            }),
            (Test::And(tests), true) | (Test::Or(tests), false) => {
                constraints.extend(tests.iter().map(|test| constraint.with_test(test)));
            }
            (Test::And(tests) | Test::Or(tests), _) => {
                // One operand with this outcome is enough, so all must be impossible. Omit `earlier`
                // to keep the cost linear.
                let reasons: Option<Vec<_>> = tests
                    .iter()
                    .map(|test| find_contradiction(vec![constraint.with_test(test)], &[]))
                    .collect();
                if let Some(mut reasons) = reasons {
                    return Some(reasons.swap_remove(0));
                }
            }
            (Test::Atom(atom, _), _) => {
                // A member of a class also matches that class's expression.
                if let Atom::Member(class) = &**atom
                    && outcome
                    && at <= CONSTRAINTS_MAX
                    && let Some(other) = earlier.get(*class).copied().flatten()
                {
                    constraints.push(Constraint::of(other, true));
                }

                if let Some(reason) = check_atom(test, atom, outcome) {
                    return Some(format!("{} {reason}", describe(constraint)));
                }

                if let Some(other) = constraints[..at.min(CONSTRAINTS_MAX)]
                    .iter()
                    .find(|other| excludes(**other, constraint))
                {
                    return Some(format!(
                        "{} and {} are mutually exclusive",
                        describe(*other),
                        describe(constraint)
                    ));
                }
            }
        }
    }
    None
}

fn describe(constraint: Constraint<'_>) -> String {
    let Constraint {
        test,
        outcome,
        expression,
    } = constraint;
    let text = if let Test::Atom(_, place) = test {
        expression.text.get(place.clone())
    } else {
        None
    };
    let text = text
        .unwrap_or_default()
        .split_whitespace()
        .collect::<Vec<_>>()
        .join(" ");
    format!("`{}{text}`", if outcome { "" } else { "not " })
}

/// The value and constant that must be equal for `atom` to have this outcome.
fn equation(atom: &Atom, outcome: bool) -> Option<(&Value, &[u8])> {
    let Atom::Compare { value, with, .. } = atom else {
        return None;
    };
    let ((Comparison::Equal(other), true) | (Comparison::Unequal(other), false)) = (with, outcome)
    else {
        return None;
    };

    match (value, other) {
        (Value::Constant(constant), value) | (value, Value::Constant(constant)) => {
            Some((value, constant))
        }
        _ => None,
    }
}

const fn has_wildcard(atom: &Atom) -> bool {
    matches!(atom, Atom::Compare { each: Some(_), .. })
}

fn excludes(one: Constraint<'_>, other: Constraint<'_>) -> bool {
    let (Test::Atom(first, _), Test::Atom(second, _)) = (one.test, other.test) else {
        return false;
    };

    match (&**first, &**second) {
        _ if first == second => one.outcome != other.outcome,
        (Atom::Known(_), Atom::Known(_)) => one.outcome == other.outcome,
        (Atom::Link(_), Atom::Link(_)) => one.outcome && other.outcome,
        _ if has_wildcard(first) || has_wildcard(second) => false,
        _ => equation(first, one.outcome)
            .zip(equation(second, other.outcome))
            .is_some_and(|((value, constant), (other_value, other_constant))| {
                value == other_value && constant != other_constant
            }),
    }
}

/// Why an atom never has this outcome.
fn check_atom(test: &Test, atom: &Atom, outcome: bool) -> Option<String> {
    let is_constant = match atom {
        Atom::Always => true,
        Atom::Compare { value, with, .. } => match with {
            Comparison::Equal(other) | Comparison::Unequal(other) | Comparison::Order(_, other) => {
                is_constant(value) && is_constant(other)
            }
            _ => is_constant(value),
        },
        _ => false,
    };
    if is_constant {
        let found = Evaluator::new(&Facts::default()).eval_constant(test);
        return (found != Some(outcome)).then(|| "is false for every message".to_owned());
    }

    // A `*` test with no instances is false regardless of the comparison.
    if !outcome && has_wildcard(atom) {
        return None;
    }

    let (value, constant) = equation(atom, outcome)?;
    check_length(atom, value, constant)
        .or_else(|| check_content(value, constant).map(str::to_owned))
}

/// Why the value never has the length of the constant with which `atom` compares it.
fn check_length(atom: &Atom, value: &Value, constant: &[u8]) -> Option<String> {
    let lengths = match (value, atom) {
        (
            Value::Instance,
            Atom::Compare {
                each: Some(path), ..
            },
        ) => lengths_of(path.part),
        _ => lengths(value),
    };
    let may_be_empty = !matches!(value, Value::Packet(_));
    if lengths.contains(&constant.len()) || constant.is_empty() && may_be_empty {
        return None;
    }

    let (min, max) = lengths.into_inner();
    let has = if min == max {
        min.to_string()
    } else {
        format!("at most {max}")
    };
    let hint = match (min, max) {
        (4, 4) => "; write numbers in decimal, without quotes",
        (16, 16) => "; write addresses without quotes",
        _ => "",
    };
    Some(format!(
        "compares values of different lengths ({has} and {} bytes){hint}",
        constant.len()
    ))
}

/// Why the value never has the bytes of the constant.
fn check_content(value: &Value, constant: &[u8]) -> Option<&'static str> {
    let is_served_type = matches!(constant, [0, 0, 0, kind] if SERVED.contains(kind));
    let has_uppercase = constant.iter().any(u8::is_ascii_uppercase);
    let has_lowercase = constant.iter().any(u8::is_ascii_lowercase);

    match value {
        Value::Packet(PacketField::MessageType) if !is_served_type => {
            Some("does not match any message type that clients send")
        }
        Value::Call(Function::Lowercase | Function::NameText, _) if has_uppercase => {
            Some("compares a lowercase value with uppercase letters")
        }
        Value::Call(Function::Uppercase, _) if has_lowercase => {
            Some("compares an uppercase value with lowercase letters")
        }
        Value::Call(Function::Hexstring, values)
            if has_uppercase && is_lowercase_constant(&values[1]) =>
        {
            Some("compares the lowercase output of hexstring() with uppercase letters")
        }
        _ => None,
    }
}

fn is_lowercase_constant(value: &Value) -> bool {
    matches!(value, Value::Constant(bytes) if !bytes.iter().any(u8::is_ascii_uppercase))
}

fn is_constant(value: &Value) -> bool {
    match value {
        Value::Constant(_) => true,
        Value::Concat(values) => values.iter().all(is_constant),
        Value::Call(_, values) => values.iter().all(is_constant),
        _ => false,
    }
}

/// The lengths that a value can have, if it is not empty.
fn lengths(value: &Value) -> RangeInclusive<usize> {
    match value {
        Value::Packet(PacketField::Source | PacketField::Destination) => 16..=16,
        Value::Packet(PacketField::Interface) => 0..=15,
        Value::Packet(PacketField::Mac) => 0..=6,
        Value::Packet(_) | Value::Call(Function::Widen, _) => 4..=4,
        Value::Path(path) => lengths_of(path.part),
        Value::Call(Function::Substring(start, length), values) => {
            let max_len = *lengths(&values[0]).end();
            0..=substring(max_len, *start, *length).map_or(0, |range| range.len())
        }
        Value::Call(Function::Lowercase | Function::Uppercase, values) => lengths(&values[0]),
        _ => 0..=ANY_LEN,
    }
}

const fn lengths_of(part: Part) -> RangeInclusive<usize> {
    match part {
        Part::LinkAddress | Part::PeerAddress => 16..=16,
        Part::Enterprise | Part::Duid(DuidPart::Enterprise | DuidPart::Time) => 4..=4,
        _ => 0..=ANY_LEN,
    }
}

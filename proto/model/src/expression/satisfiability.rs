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

/// A test, its required result and the expression that contains it.
type Constraint<'e> = (&'e Test, bool, &'e Expression);

impl Expression {
    /// Explains why no message can match, if that is provable. `earlier` has the expression of each preceding class
    /// whose membership depends on nothing else. The message must match none of `excluded`.
    #[must_use]
    pub(crate) fn unsatisfiable_reason(
        &self,
        earlier: &[Option<&Self>],
        excluded: &[&Self],
    ) -> Option<String> {
        let excluded = excluded.iter().map(|other| (&other.test, false, *other));
        find_contradiction(
            std::iter::once((&self.test, true, self))
                .chain(excluded)
                .collect(),
            earlier,
        )
    }
}

fn find_contradiction<'e>(
    mut constraints: Vec<Constraint<'e>>,
    earlier: &[Option<&'e Expression>],
) -> Option<String> {
    let mut at = 0;
    while let Some(constraint @ (test, outcome, expression)) = constraints.get(at).copied() {
        at += 1;
        match (test, outcome) {
            (Test::Not(test), _) => constraints.push((test, !outcome, expression)),
            (Test::And(tests), true) | (Test::Or(tests), false) => {
                constraints.extend(tests.iter().map(|test| (test, outcome, expression)));
            }
            (Test::And(tests) | Test::Or(tests), _) => {
                // Omit `earlier` to keep the cost linear.
                let reasons: Option<Vec<_>> = tests
                    .iter()
                    .map(|test| find_contradiction(vec![(test, outcome, expression)], &[]))
                    .collect();
                if let Some(mut reasons) = reasons {
                    return Some(reasons.swap_remove(0));
                }
            }
            (Test::Atom(atom, _), _) => {
                if let (Atom::Member(class), true) = (&**atom, outcome && at <= CONSTRAINTS_MAX) {
                    constraints.extend(
                        earlier
                            .get(*class)
                            .copied()
                            .flatten()
                            .map(|other| (&other.test, true, other)),
                    );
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

fn describe((test, outcome, expression): Constraint<'_>) -> String {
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
    let (Test::Atom(first, _), Test::Atom(second, _)) = (one.0, other.0) else {
        return false;
    };
    match (&**first, &**second) {
        _ if first == second => one.1 != other.1,
        (Atom::Known(_), Atom::Known(_)) => one.1 == other.1,
        (Atom::Link(_), Atom::Link(_)) => one.1 && other.1,
        _ if has_wildcard(first) || has_wildcard(second) => false,
        _ => equation(first, one.1)
            .zip(equation(second, other.1))
            .is_some_and(|(a, b)| a.0 == b.0 && a.1 != b.1),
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
    if !(lengths.contains(&constant.len()) || constant.is_empty() && may_be_empty) {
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
        return Some(format!(
            "compares values of different lengths ({has} and {} bytes){hint}",
            constant.len()
        ));
    }
    let has = |is: fn(&u8) -> bool| constant.iter().any(is);
    Some(
        match value {
            Value::Packet(PacketField::MessageType) if !matches!(constant, [0, 0, 0, kind] if SERVED.contains(kind)) => {
                "does not match any message type that clients send"
            }
            Value::Call(Function::Lowercase | Function::NameText, _) if has(u8::is_ascii_uppercase) => {
                "compares a lowercase value with uppercase letters"
            }
            Value::Call(Function::Uppercase, _) if has(u8::is_ascii_lowercase) => "compares an uppercase value with lowercase letters",
            Value::Call(Function::Hexstring, values)
                if matches!(&values[1], Value::Constant(separator) if !separator.iter().any(u8::is_ascii_uppercase))
                    && has(u8::is_ascii_uppercase) =>
            {
                "compares the lowercase output of hexstring() with uppercase letters"
            }
            _ => return None,
        }
        .to_owned(),
    )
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

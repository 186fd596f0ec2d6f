//! Finds expressions that no message can pass: values that differ in their lengths or letters, constants that differ,
//! and tests that exclude each other. It may miss one, and never accuses one that can hold.

use std::ops::RangeInclusive;

use super::functions::substring;
use super::tree::{Atom, Comparison, DuidPart, Function, PacketField, Part, Test, Value};
use super::{Expression, Facts, Judge};

/// The types of the messages that are served. Source: RFC 9915 §7.3, RFC 9686.
const SERVED: [u8; 9] = [1, 3, 4, 5, 6, 8, 9, 11, 36];
/// The most tests that are compared with each other.
const NEEDS_MAX: usize = 64;
/// No value that a message can afford is longer.
const ANY_LEN: usize = 1 << 20;

/// A test that must have this outcome, and the expression in which it stands.
type Need<'e> = (&'e Test, bool, &'e Expression);

pub(super) fn why(expression: &Expression, earlier: &[Option<&Expression>]) -> Option<String> {
    why_not((&expression.test, true, expression), earlier)
}

fn why_not<'e>(need: Need<'e>, earlier: &[Option<&'e Expression>]) -> Option<String> {
    let mut needs = vec![need];
    let mut at = 0;
    while let Some(need @ (test, outcome, whole)) = needs.get(at).copied() {
        at += 1;
        match (test, outcome) {
            (Test::Not(test), _) => needs.push((test, !outcome, whole)),
            (Test::And(tests), true) | (Test::Or(tests), false) => {
                needs.extend(tests.iter().map(|test| (test, outcome, whole)));
            }
            (Test::And(tests) | Test::Or(tests), _) => {
                // Without `earlier`, so that the work stays linear.
                let each: Option<Vec<_>> =
                    tests.iter().map(|test| why_not((test, outcome, whole), &[])).collect();
                if let Some(mut each) = each {
                    return Some(each.swap_remove(0));
                }
            }
            (Test::Atom(atom, _), _) => {
                if let (Atom::Member(class), true) = (&**atom, outcome && at <= NEEDS_MAX) {
                    needs.extend(
                        earlier.get(*class).copied().flatten().map(|other| (&other.test, true, other)),
                    );
                }
                if let Some(why) = alone(test, atom, outcome) {
                    return Some(format!("{} {why}", words(need)));
                }
                if let Some(other) = needs[..at.min(NEEDS_MAX)].iter().find(|other| excludes(**other, need)) {
                    return Some(format!("{} and {} are mutually exclusive", words(*other), words(need)));
                }
            }
        }
    }
    None
}

fn words((test, outcome, whole): Need<'_>) -> String {
    let text = if let Test::Atom(_, place) = test { whole.text.get(place.clone()) } else { None };
    let text = text.unwrap_or_default().split_whitespace().collect::<Vec<_>>().join(" ");
    format!("`{}{text}`", if outcome { "" } else { "not " })
}

/// The value and the constant that a test needs to be equal.
fn equation(atom: &Atom, outcome: bool) -> Option<(&Value, &[u8])> {
    let Atom::Compare { value, with, .. } = atom else { return None };
    let ((Comparison::Equal(other), true) | (Comparison::Unequal(other), false)) = (with, outcome) else {
        return None;
    };
    match (value, other) {
        (Value::Constant(constant), value) | (value, Value::Constant(constant)) => Some((value, constant)),
        _ => None,
    }
}

const fn is_plural(atom: &Atom) -> bool {
    matches!(atom, Atom::Compare { each: Some(_), .. })
}

fn excludes(one: Need<'_>, other: Need<'_>) -> bool {
    let (Test::Atom(first, _), Test::Atom(second, _)) = (one.0, other.0) else { return false };
    match (&**first, &**second) {
        _ if first == second => one.1 != other.1,
        (Atom::Known(_), Atom::Known(_)) => one.1 == other.1,
        (Atom::Link(_), Atom::Link(_)) => one.1 && other.1,
        _ if is_plural(first) || is_plural(second) => false,
        _ => equation(first, one.1)
            .zip(equation(second, other.1))
            .is_some_and(|(a, b)| a.0 == b.0 && a.1 != b.1),
    }
}

/// Why an atom never has this outcome.
fn alone(test: &Test, atom: &Atom, outcome: bool) -> Option<String> {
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
        let found = Judge::new(&Facts::default()).outcome_of_constant(test);
        return (found != Some(outcome)).then(|| "is false for every message".to_owned());
    }
    // Without any instance, a test with `*` is false whatever it compares.
    let (value, constant) = equation(atom, outcome).filter(|_| outcome || !is_plural(atom))?;
    let lengths = match (value, atom) {
        (Value::Instance, Atom::Compare { each: Some(path), .. }) => lengths_of(path.part),
        _ => lengths(value),
    };
    let may_be_empty = !matches!(value, Value::Packet(_));
    if !(lengths.contains(&constant.len()) || constant.is_empty() && may_be_empty) {
        let (least, most) = lengths.into_inner();
        let has = if least == most { least.to_string() } else { format!("at most {most}") };
        let hint = match (least, most) {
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
                if matches!(&values[1], Value::Constant(between) if !between.iter().any(u8::is_ascii_uppercase))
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
        Value::Packet(_) | Value::Call(Function::Widen, _) => 4..=4,
        Value::Found(path) => lengths_of(path.part),
        Value::Call(Function::Substring(start, length), values) => {
            let whole = *lengths(&values[0]).end();
            0..=substring(whole, *start, *length).map_or(0, |range| range.len())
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

//! Lists the parts of a message that an expression reads.

use std::collections::BTreeSet;

use super::ast::{Atom, Comparison, Part, Path, Root, Test, Value, ValueExpression};
use super::names::CLIENT_ID;

/// A part of a message.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Input {
    /// The relay option with this code, at any level.
    RelayOption(u16),
    LinkAddress,
    PeerAddress,
    Duid,
    /// Anything that a lease does not record, such as the client's options and classes.
    Unrecorded,
}

impl ValueExpression {
    #[must_use]
    pub fn inputs(&self) -> BTreeSet<Input> {
        let mut inputs = BTreeSet::new();
        add_value(&self.0, &mut inputs);
        inputs
    }
}

fn input_of(path: &Path) -> Input {
    match (path.root, path.steps.first(), path.part) {
        (Root::Message, Some(step), _) if step.code == CLIENT_ID => Input::Duid,
        (Root::Message, ..) => Input::Unrecorded,
        (_, Some(step), _) => Input::RelayOption(step.code),
        (_, None, Part::PeerAddress) => Input::PeerAddress,
        (_, None, _) => Input::LinkAddress,
    }
}

fn add_value(value: &Value, inputs: &mut BTreeSet<Input>) {
    match value {
        Value::Constant(_) | Value::Instance => {}
        Value::Path(path) => inputs.extend([input_of(path)]),
        Value::Packet(_) => inputs.extend([Input::Unrecorded]),
        Value::Concat(values) => {
            for value in values.iter() {
                add_value(value, inputs);
            }
        }
        Value::Call(_, values) => {
            for value in values.iter() {
                add_value(value, inputs);
            }
        }
        Value::IfElse(parts) => {
            let (test, then, otherwise) = &**parts;
            add_test(test, inputs);
            add_value(then, inputs);
            add_value(otherwise, inputs);
        }
    }
}

fn add_test(test: &Test, inputs: &mut BTreeSet<Input>) {
    match test {
        Test::Not(test) => add_test(test, inputs),
        Test::And(tests) | Test::Or(tests) => {
            for test in tests.iter() {
                add_test(test, inputs);
            }
        }
        Test::Atom(atom, _) => match &**atom {
            Atom::Always => {}
            Atom::Known(_) | Atom::Member(_) | Atom::Link(_) | Atom::Pool(_) => {
                inputs.extend([Input::Unrecorded])
            }
            Atom::Exists(path) => inputs.extend([input_of(path)]),
            Atom::Compare { value, with, each } => {
                add_value(value, inputs);
                inputs.extend(each.iter().map(input_of));
                if let Comparison::Equal(other)
                | Comparison::Unequal(other)
                | Comparison::Order(_, other) = with
                {
                    add_value(other, inputs);
                }
            }
        },
    }
}

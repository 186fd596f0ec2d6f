//! Evaluates expressions against a message, with a step budget that bounds time and memory.

use std::ops::Range;

use smallvec::SmallVec;

use super::ast::{
    Atom, Comparison, Expression, PacketField, Part, Path, Root, Step, Test, Value, ValueExpression,
};
use super::facts::{Facts, duid_part, take_item, take_option};
use super::functions::Bytes;
use crate::options::format_bytes;
use leasehold_proto::types::Prefix;

/// Step budget per message. A step is one term, one option visited or a few bytes processed. Sufficient for the
/// largest configuration and a message with a dozen options.
const STEPS_MAX: usize = 1 << 18;
const BYTES_PER_STEP: usize = 4;
/// Values in explanations are truncated to this many bytes.
const DISPLAY_LEN_MAX: usize = 32;

/// Evaluation exceeded the message's step budget.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooCostly;

enum EvalError {
    TooCostly,
    /// As in Kea, an invalid function argument makes the whole expression false.
    InvalidArgument,
}

/// Called for each value that a path selects, until it returns true.
type Visit<'v, 'a> = &'v mut dyn FnMut(&mut Evaluator<'a>, &'a [u8]) -> Result<bool, EvalError>;

/// An atom that was evaluated.
struct TraceEntry {
    /// Its position in the source.
    span: Range<usize>,
    matched: bool,
    /// The value that it compared, for display.
    value: Option<String>,
}

impl TraceEntry {
    fn describe(self, source: &str) -> String {
        let Self {
            span,
            matched,
            value,
        } = self;
        let words: Vec<&str> = source
            .get(span)
            .unwrap_or_default()
            .split_whitespace()
            .collect();
        let value = value
            .map(|value| format!(" for {value}"))
            .unwrap_or_default();
        format!("`{}` is {matched}{value}", words.join(" "))
    }
}

/// Evaluates expressions against one message, with a shared step budget.
pub struct Evaluator<'a> {
    facts: &'a Facts<'a>,
    steps_left: usize,
    /// Indexes of the classes matched so far, ascending.
    pub classes: SmallVec<usize, 4>,
    /// `Some` only during `explain`.
    trace: Option<Vec<TraceEntry>>,
    last_value: Option<String>,
}

impl<'a> Evaluator<'a> {
    #[must_use]
    pub fn new(facts: &'a Facts<'a>) -> Self {
        Self::with_budget(facts, STEPS_MAX)
    }

    pub(super) fn with_budget(facts: &'a Facts<'a>, steps: usize) -> Self {
        Self {
            facts,
            steps_left: steps,
            classes: SmallVec::new(),
            trace: None,
            last_value: None,
        }
    }

    pub fn matches(&mut self, expression: &'a Expression) -> Result<bool, TooCostly> {
        match self.test(&expression.test) {
            Ok(matched) => Ok(matched),
            Err(EvalError::InvalidArgument) => Ok(false),
            Err(EvalError::TooCostly) => Err(TooCostly),
        }
    }

    /// Returns `None` if the budget is exceeded or a function argument is invalid.
    pub fn value_of(&mut self, expression: &'a ValueExpression) -> Option<Vec<u8>> {
        self.value(&expression.0, &[])
            .ok()
            .map(|bytes| bytes.to_vec())
    }

    /// Whether the message has every option from which the value is built.
    pub fn has_all_parts(&mut self, expression: &'a ValueExpression) -> bool {
        self.has_parts(&expression.0)
    }

    fn has_parts(&mut self, value: &'a Value) -> bool {
        match value {
            Value::Path(_) | Value::Packet(PacketField::Mac) => {
                self.value(value, &[]).is_ok_and(|bytes| !bytes.is_empty())
            }
            Value::Concat(values) => values.iter().all(|value| self.has_parts(value)),
            Value::Call(_, values) => values.iter().all(|value| self.has_parts(value)),
            Value::IfElse(parts) => {
                let (test, then, otherwise) = &**parts;
                self.test(test)
                    .is_ok_and(|is_true| self.has_parts(if is_true { then } else { otherwise }))
            }
            Value::Constant(_) | Value::Instance | Value::Packet(_) => true,
        }
    }

    /// Describes the result of each atom that is evaluated.
    pub fn explain(&mut self, expression: &'a Expression) -> Vec<String> {
        self.trace = Some(Vec::new());
        let last = match self.test(&expression.test) {
            Ok(_) => None,
            Err(EvalError::InvalidArgument) => {
                Some("a function argument has the wrong length".to_owned())
            }
            Err(EvalError::TooCostly) => {
                Some("the evaluation cost limit was exceeded for this message".to_owned())
            }
        };

        self.trace
            .take()
            .into_iter()
            .flatten()
            .map(|entry| entry.describe(&expression.text))
            .chain(last)
            .collect()
    }

    /// Evaluates a test that does not depend on the message.
    pub(super) fn eval_constant(&mut self, test: &'a Test) -> Option<bool> {
        self.test(test).ok()
    }

    /// Visits the values that [`Atom::Compare`] would compare. `visit` returns the number of steps that it took.
    pub(super) fn for_each_value(
        &mut self,
        value: &'a Value,
        each: Option<&Path>,
        mut visit: impl FnMut(&[u8]) -> usize,
    ) -> Result<(), TooCostly> {
        let mut visit_instance = |evaluator: &mut Self, instance: &'a [u8]| {
            let value = evaluator.value(value, instance)?;
            evaluator
                .spend(value.len() / BYTES_PER_STEP + visit(&value))
                .map(|()| false)
        };

        let outcome = match each {
            Some(path) => self.find(path, &mut visit_instance),
            None => visit_instance(self, &[]),
        };
        match outcome {
            Ok(_) | Err(EvalError::InvalidArgument) => Ok(()),
            Err(EvalError::TooCostly) => Err(TooCostly),
        }
    }

    fn spend(&mut self, steps: usize) -> Result<(), EvalError> {
        let left = self.steps_left.checked_sub(steps);
        self.steps_left = left.unwrap_or(0);
        left.map(drop).ok_or(EvalError::TooCostly)
    }

    fn test(&mut self, test: &'a Test) -> Result<bool, EvalError> {
        self.spend(1)?;
        match test {
            Test::Not(test) => Ok(!self.test(test)?),
            Test::And(tests) => Ok(!self.any_evaluates_to(tests, false)?),
            Test::Or(tests) => self.any_evaluates_to(tests, true),
            Test::Atom(atom, span) => {
                let matched = self.atom(atom)?;
                if let Some(trace) = &mut self.trace {
                    trace.push(TraceEntry {
                        span: span.clone(),
                        matched,
                        value: self.last_value.take(),
                    });
                }
                Ok(matched)
            }
        }
    }

    fn any_evaluates_to(&mut self, tests: &'a [Test], outcome: bool) -> Result<bool, EvalError> {
        for test in tests {
            if self.test(test)? == outcome {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn atom(&mut self, atom: &'a Atom) -> Result<bool, EvalError> {
        match atom {
            Atom::Always => Ok(true),
            Atom::Known(is_known) => Ok(self.facts.is_known == *is_known),
            Atom::Member(at) => Ok(self.classes.binary_search(at).is_ok()),
            Atom::Link(name) => Ok(self.facts.link == name),
            Atom::Pool(name) => Ok(self.facts.pools.contains(&name.as_str())),
            Atom::Exists(path) => self.find(path, &mut |_, _| Ok(true)),
            Atom::Compare {
                value,
                with,
                each: None,
            } => self.compare(value, with, &[]),
            Atom::Compare {
                value,
                with,
                each: Some(path),
            } => self.find(path, &mut |evaluator, instance| {
                evaluator.compare(value, with, instance)
            }),
        }
    }

    fn compare(
        &mut self,
        value: &'a Value,
        with: &'a Comparison,
        instance: &'a [u8],
    ) -> Result<bool, EvalError> {
        let left = self.value(value, instance)?;
        let right = match with {
            Comparison::Equal(right) | Comparison::Unequal(right) | Comparison::Order(_, right) => {
                self.value(right, instance)?
            }
            _ => Bytes::Borrowed(&[]),
        };
        self.spend((left.len() + right.len()) / BYTES_PER_STEP)?;

        if self.trace.is_some() {
            let shown = if matches!(value, Value::Constant(_)) {
                &right
            } else {
                &left
            };
            self.last_value = Some(format_value(shown));
        }

        Ok(match with {
            Comparison::Equal(_) => *left == *right,
            Comparison::Unequal(_) => *left != *right,
            Comparison::Order(orders, _) => {
                !left.is_empty()
                    && !right.is_empty()
                    && orders.contains(&number(&left).cmp(&number(&right)))
            }
            Comparison::Within(prefix) => <[u8; 16]>::try_from(&*left).is_ok_and(|address| {
                prefix.contains(Prefix::address(u128::from_be_bytes(address)))
            }),
            Comparison::Matches(pattern) => {
                self.spend(left.len() * pattern.states / BYTES_PER_STEP)?;
                pattern.matches(&left)
            }
        })
    }

    fn value(&mut self, value: &'a Value, instance: &'a [u8]) -> Result<Bytes<'a>, EvalError> {
        self.spend(1)?;
        Ok(match value {
            Value::Constant(bytes) => Bytes::Borrowed(bytes),
            Value::Instance => Bytes::Borrowed(instance),
            Value::Path(path) => {
                let mut found: &[u8] = &[];
                self.find(path, &mut |_, bytes| {
                    found = bytes;
                    Ok(true)
                })?;
                Bytes::Borrowed(found)
            }
            Value::Packet(field) => self.packet(*field),
            Value::IfElse(parts) => {
                let (test, then, otherwise) = &**parts;
                let chosen = if self.test(test)? { then } else { otherwise };
                self.value(chosen, instance)?
            }
            Value::Concat(values) => {
                let mut all = SmallVec::new();
                for value in values {
                    let part = self.value(value, instance)?;
                    self.spend(part.len() / BYTES_PER_STEP)?;
                    all.extend_from_slice_copy(&part);
                }
                Bytes::Owned(all)
            }
            Value::Call(function, values) => {
                let first = self.value(&values[0], instance)?;
                let second = self.value(&values[1], instance)?;
                self.spend(function.cost(first.len(), second.len()) / BYTES_PER_STEP)?;
                function
                    .apply(first, &second)
                    .ok_or(EvalError::InvalidArgument)?
            }
        })
    }

    fn packet(&self, field: PacketField) -> Bytes<'a> {
        let facts = self.facts;
        let [high, middle, low] = facts.transaction_id;
        match field {
            PacketField::Interface => Bytes::Borrowed(facts.interface.as_bytes()),
            PacketField::Mac => Bytes::Borrowed(facts.mac.as_slice().as_flattened()),
            PacketField::Source => Bytes::Borrowed(&facts.source),
            PacketField::Destination => Bytes::Borrowed(&facts.destination),
            PacketField::Length => {
                Bytes::copy(&u32::try_from(facts.len).unwrap_or(u32::MAX).to_be_bytes())
            }
            PacketField::MessageType => Bytes::copy(&[0, 0, 0, facts.message_type]),
            PacketField::TransactionId => Bytes::copy(&[0, high, middle, low]),
        }
    }

    /// Whether `visit` returns true for a value that the path finds.
    fn find(&mut self, path: &Path, visit: Visit<'_, 'a>) -> Result<bool, EvalError> {
        let relays = self.facts.relays;
        let levels = match path.root {
            Root::Message => {
                return self.descend(self.facts.options, &path.steps, path.part, visit);
            }
            Root::EachRelay => relays,
            Root::Relay(level) => {
                let depth = usize::from(level.unsigned_abs());
                let at = if level < 0 {
                    relays.len().checked_sub(depth)
                } else {
                    Some(depth)
                };
                at.and_then(|at| relays.get(at..=at)).unwrap_or_default()
            }
        };

        for level in levels {
            self.spend(1)?;
            let is_found = match path.part {
                Part::LinkAddress => visit(self, &level.link_address),
                Part::PeerAddress => visit(self, &level.peer_address),
                part => self.descend(level.options, &path.steps, part, visit),
            };
            if is_found? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn descend(
        &mut self,
        data: &'a [u8],
        steps: &[Step],
        part: Part,
        visit: Visit<'_, 'a>,
    ) -> Result<bool, EvalError> {
        let Some((step, deeper)) = steps.split_first() else {
            return self.part(data, part, visit);
        };

        let mut rest = data.get(step.skip..).unwrap_or_default();
        while let Some((code, data)) = take_option(&mut rest) {
            self.spend(1)?;
            if code == step.code
                && step
                    .enterprise
                    .is_none_or(|number| data.starts_with(&number.to_be_bytes()))
            {
                let is_found = self.descend(data, deeper, part, visit)?;
                if is_found || !step.is_wildcard {
                    return Ok(is_found);
                }
            }
        }
        Ok(false)
    }

    fn part(
        &mut self,
        data: &'a [u8],
        part: Part,
        visit: Visit<'_, 'a>,
    ) -> Result<bool, EvalError> {
        let found = match part {
            Part::Data | Part::LinkAddress | Part::PeerAddress => Some(data),
            Part::Enterprise => data.get(..4),
            Part::Name => data.get(1..),
            Part::Duid(part) => duid_part(data, part),
            Part::Item { skip, index } => {
                let mut rest = data.get(skip..).unwrap_or_default();
                let items = std::iter::from_fn(|| take_item(&mut rest));
                for (at, item) in items
                    .take(index.map_or(usize::MAX, |at| usize::from(at) + 1))
                    .enumerate()
                {
                    self.spend(1)?;
                    if index.is_none_or(|index| usize::from(index) == at) && visit(self, item)? {
                        return Ok(true);
                    }
                }
                None
            }
        };
        found.map_or(Ok(false), |found| visit(self, found))
    }
}

/// A key that orders big-endian unsigned integers of any length.
fn number(bytes: &[u8]) -> (usize, &[u8]) {
    let digits = &bytes[bytes.iter().take_while(|byte| **byte == 0).count()..];
    (digits.len(), digits)
}

fn format_value(value: &[u8]) -> String {
    let text = format_bytes(&value[..value.len().min(DISPLAY_LEN_MAX)]);
    let more = if value.len() > DISPLAY_LEN_MAX {
        "..."
    } else {
        ""
    };
    if text.starts_with("0x") {
        text + more
    } else {
        format!("'{text}{more}'")
    }
}

//! Applies expressions to one message, and counts the work: a message cannot make its tests cost more than a fixed
//! amount of time and memory.

use std::ops::Range;

use smallvec::SmallVec;

use super::facts::{Facts, duid_part, take_item, take_option};
use super::functions::Octets;
use super::tree::{Atom, Comparison, PacketField, Part, Path, Root, Step, Test, Value};
use super::{Expression, Formula};
use crate::options::octets_text;
use crate::words::Prefix;

/// The most steps for one message. A step is a part of an expression, an option that is looked at, or some octets. The
/// largest configuration needs less for a message with a dozen options.
const STEPS_MAX: usize = 1 << 18;
const OCTETS_A_STEP: usize = 4;
/// How much of a value an explanation shows.
const SHOWN_LEN_MAX: usize = 32;

/// The tests need more steps for a message than it may cost.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct TooCostly;

enum Stop {
    TooCostly,
    /// A function got a value that it cannot take. As in Kea, the whole expression is false then.
    Unfit,
}

/// Is called with each value that a path finds, until it returns true.
type Visit<'v, 'a> = &'v mut dyn FnMut(&mut Judge<'a>, &'a [u8]) -> Result<bool, Stop>;

/// The place of a test that was looked at, its outcome, and the value that it saw.
type Seen = (Range<usize>, bool, Option<String>);

/// Judges one message by any number of expressions.
pub struct Judge<'a> {
    facts: &'a Facts<'a>,
    steps_left: usize,
    /// The positions of the classes that the client is known to be in, ascending.
    pub classes: SmallVec<[usize; 4]>,
    /// Only while it explains.
    seen: Option<Vec<Seen>>,
    last_value: Option<String>,
}

impl<'a> Judge<'a> {
    /// A judge that has not spent anything yet.
    #[must_use]
    pub fn new(facts: &'a Facts<'a>) -> Self {
        Self { facts, steps_left: STEPS_MAX, classes: SmallVec::new(), seen: None, last_value: None }
    }

    /// Whether the message passes.
    ///
    /// # Errors
    /// [`TooCostly`].
    pub fn holds(&mut self, expression: &'a Expression) -> Result<bool, TooCostly> {
        match self.test(&expression.test) {
            Ok(holds) => Ok(holds),
            Err(Stop::Unfit) => Ok(false),
            Err(Stop::TooCostly) => Err(TooCostly),
        }
    }

    /// The value for this message. `None` if it costs too much, or a function gets a value that it cannot take.
    pub fn value_of(&mut self, formula: &'a Formula) -> Option<Vec<u8>> {
        self.value(&formula.0, &[]).ok().map(|octets| octets.to_vec())
    }

    /// The outcome of each test in the expression that is looked at, in words.
    pub fn explain(&mut self, expression: &'a Expression) -> Vec<String> {
        self.seen = Some(Vec::new());
        let last = match self.test(&expression.test) {
            Ok(_) => None,
            Err(Stop::Unfit) => Some("a function argument has the wrong length".to_owned()),
            Err(Stop::TooCostly) => {
                Some("the evaluation cost limit was exceeded for this message".to_owned())
            }
        };
        let words = |(place, holds, value): Seen| {
            let test = expression.text.get(place).unwrap_or_default().split_whitespace().collect::<Vec<_>>();
            let value = value.map(|value| format!(" for {value}")).unwrap_or_default();
            format!("`{}` is {holds}{value}", test.join(" "))
        };
        self.seen.take().into_iter().flatten().map(words).chain(last).collect()
    }

    /// The outcome of a test that asks nothing of the message.
    pub(super) fn outcome_of_constant(&mut self, test: &'a Test) -> Option<bool> {
        self.test(test).ok()
    }

    fn spend(&mut self, steps: usize) -> Result<(), Stop> {
        let left = self.steps_left.checked_sub(steps);
        self.steps_left = left.unwrap_or(0);
        left.map(drop).ok_or(Stop::TooCostly)
    }

    fn test(&mut self, test: &'a Test) -> Result<bool, Stop> {
        self.spend(1)?;
        match test {
            Test::Not(test) => Ok(!self.test(test)?),
            Test::And(tests) => Ok(!self.has_outcome(tests, false)?),
            Test::Or(tests) => self.has_outcome(tests, true),
            Test::Atom(atom, place) => {
                let holds = self.atom(atom)?;
                if let Some(seen) = &mut self.seen {
                    seen.push((place.clone(), holds, self.last_value.take()));
                }
                Ok(holds)
            }
        }
    }

    fn has_outcome(&mut self, tests: &'a [Test], outcome: bool) -> Result<bool, Stop> {
        for test in tests {
            if self.test(test)? == outcome {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn atom(&mut self, atom: &'a Atom) -> Result<bool, Stop> {
        match atom {
            Atom::Always => Ok(true),
            Atom::Known(is_known) => Ok(self.facts.is_known == *is_known),
            Atom::Member(at) => Ok(self.classes.binary_search(at).is_ok()),
            Atom::Link(name) => Ok(self.facts.link == name),
            Atom::Pool(name) => Ok(self.facts.pools.contains(&name.as_str())),
            Atom::Exists(path) => self.find(path, &mut |_, _| Ok(true)),
            Atom::Compare { value, with, each: None } => self.compare(value, with, &[]),
            Atom::Compare { value, with, each: Some(path) } => {
                self.find(path, &mut |judge, instance| judge.compare(value, with, instance))
            }
        }
    }

    fn compare(&mut self, value: &'a Value, with: &'a Comparison, instance: &'a [u8]) -> Result<bool, Stop> {
        let left = self.value(value, instance)?;
        let right = match with {
            Comparison::Equal(right) | Comparison::Unequal(right) | Comparison::Order(_, right) => {
                self.value(right, instance)?
            }
            _ => Octets::Seen(&[]),
        };
        self.spend((left.len() + right.len()) / OCTETS_A_STEP)?;
        if self.seen.is_some() {
            self.last_value = Some(shown(if matches!(value, Value::Constant(_)) { &right } else { &left }));
        }
        Ok(match with {
            Comparison::Equal(_) => *left == *right,
            Comparison::Unequal(_) => *left != *right,
            Comparison::Order(orders, _) => {
                !left.is_empty() && !right.is_empty() && orders.contains(&number(&left).cmp(&number(&right)))
            }
            Comparison::Within(prefix) => <[u8; 16]>::try_from(&*left)
                .is_ok_and(|address| prefix.contains(Prefix::address(u128::from_be_bytes(address)))),
            Comparison::Matches(pattern) => {
                self.spend(left.len() * pattern.states / OCTETS_A_STEP)?;
                pattern.matches(&left)
            }
        })
    }

    fn value(&mut self, value: &'a Value, instance: &'a [u8]) -> Result<Octets<'a>, Stop> {
        self.spend(1)?;
        Ok(match value {
            Value::Constant(octets) => Octets::Seen(octets),
            Value::Instance => Octets::Seen(instance),
            Value::Found(path) => {
                let mut found: &[u8] = &[];
                self.find(path, &mut |_, octets| {
                    found = octets;
                    Ok(true)
                })?;
                Octets::Seen(found)
            }
            Value::Packet(field) => self.packet(*field),
            Value::IfElse(parts) => {
                let chosen = if self.test(&parts.0)? { &parts.1 } else { &parts.2 };
                self.value(chosen, instance)?
            }
            Value::Concat(values) => {
                let mut all = SmallVec::new();
                for value in values {
                    let part = self.value(value, instance)?;
                    self.spend(part.len() / OCTETS_A_STEP)?;
                    all.extend_from_slice(&part);
                }
                Octets::Made(all)
            }
            Value::Call(function, values) => {
                let (first, second) = (self.value(&values[0], instance)?, self.value(&values[1], instance)?);
                self.spend(function.work(first.len(), second.len()) / OCTETS_A_STEP)?;
                function.apply(first, &second).ok_or(Stop::Unfit)?
            }
        })
    }

    fn packet(&self, field: PacketField) -> Octets<'a> {
        let facts = self.facts;
        let [high, middle, low] = facts.transaction_id;
        match field {
            PacketField::Interface => Octets::Seen(facts.interface.as_bytes()),
            PacketField::Source => Octets::Seen(&facts.source),
            PacketField::Destination => Octets::Seen(&facts.destination),
            PacketField::Length => Octets::copy(&u32::try_from(facts.len).unwrap_or(u32::MAX).to_be_bytes()),
            PacketField::MessageType => Octets::copy(&[0, 0, 0, facts.message_type]),
            PacketField::TransactionId => Octets::copy(&[0, high, middle, low]),
        }
    }

    /// Whether `visit` returns true for a value that the path finds.
    fn find(&mut self, path: &Path, visit: Visit<'_, 'a>) -> Result<bool, Stop> {
        let relays = self.facts.relays;
        let levels = match path.root {
            Root::Message => return self.descend(self.facts.options, &path.steps, path.part, visit),
            Root::EachRelay => relays,
            Root::Relay(level) => {
                let far = usize::from(level.unsigned_abs());
                let at = if level < 0 { relays.len().checked_sub(far) } else { Some(far) };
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
    ) -> Result<bool, Stop> {
        let Some((step, deeper)) = steps.split_first() else { return self.part(data, part, visit) };
        let mut rest = data.get(step.skip..).unwrap_or_default();
        while let Some((code, data)) = take_option(&mut rest) {
            self.spend(1)?;
            if code == step.code
                && step.enterprise.is_none_or(|number| data.starts_with(&number.to_be_bytes()))
            {
                let is_found = self.descend(data, deeper, part, visit)?;
                if is_found || !step.is_each {
                    return Ok(is_found);
                }
            }
        }
        Ok(false)
    }

    fn part(&mut self, data: &'a [u8], part: Part, visit: Visit<'_, 'a>) -> Result<bool, Stop> {
        let found = match part {
            Part::Data | Part::LinkAddress | Part::PeerAddress => Some(data),
            Part::Enterprise => data.get(..4),
            Part::Name => data.get(1..),
            Part::Duid(part) => duid_part(data, part),
            Part::Item { skip, index } => {
                let mut rest = data.get(skip..).unwrap_or_default();
                let items = std::iter::from_fn(|| take_item(&mut rest));
                for (at, item) in items.take(index.map_or(usize::MAX, |at| usize::from(at) + 1)).enumerate() {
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

/// Octets as an unsigned number of any length, in a form that has its order.
fn number(octets: &[u8]) -> (usize, &[u8]) {
    let digits = &octets[octets.iter().take_while(|octet| **octet == 0).count()..];
    (digits.len(), digits)
}

fn shown(value: &[u8]) -> String {
    let text = octets_text(&value[..value.len().min(SHOWN_LEN_MAX)]);
    let more = if value.len() > SHOWN_LEN_MAX { "..." } else { "" };
    if text.starts_with("0x") { text + more } else { format!("'{text}{more}'") }
}

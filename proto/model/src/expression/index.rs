//! Finds by lookup the expressions that may match a message, so that the others need not be evaluated.
//!
//! Most expressions require some field to exist or to equal a constant, and many classes test the same few fields.
//! Each field is read once per message. The index only rules expressions out: the evaluator decides the rest.

use hashbrown::HashMap;
use smallvec::SmallVec;

use super::ast::{Atom, Comparison, Expression, PacketField, Path, Test, Value};
use super::eval::Evaluator;
use super::facts::Facts;

/// Every indexed field is read from every message, even if evaluation would not have reached it.
const FIELDS_MAX: usize = 64;
/// Step budget for the lookups. If a message exceeds it, nothing is ruled out.
const STEPS_MAX: usize = 1 << 14;

/// An index of a list of expressions.
#[derive(Debug)]
pub struct ExpressionIndex {
    fields: Vec<Field>,
    /// The positions that no lookup can rule out.
    unindexed: Candidates,
}

/// The left side of comparisons, as in [`Atom::Compare`].
#[derive(Debug)]
struct Field {
    value: Value,
    each: Option<Path>,
    /// The positions of the expressions that compare it with each constant.
    positions: HashMap<Vec<u8>, Vec<usize>>,
}

/// The positions of the expressions that may match a message, as a bit set.
#[derive(Debug)]
pub struct Candidates(SmallVec<u64, 16>);

impl Candidates {
    #[inline]
    #[must_use]
    pub fn contains(&self, at: usize) -> bool {
        self.0[at / 64] >> (at % 64) & 1 == 1
    }

    fn insert(&mut self, at: usize) {
        self.0[at / 64] |= 1 << (at % 64);
    }
}

impl ExpressionIndex {
    /// A position without an expression is always a candidate.
    pub fn new<'e>(expressions: impl ExactSizeIterator<Item = Option<&'e Expression>>) -> Self {
        let unindexed =
            Candidates(std::iter::repeat_n(0, expressions.len().div_ceil(64)).collect());
        let mut index = Self {
            fields: Vec::new(),
            unindexed,
        };

        for (at, expression) in expressions.enumerate() {
            let required = expression.and_then(|expression| required(&expression.test));
            let is_indexed = required
                .is_some_and(|required| required.iter().all(|equality| index.insert(equality, at)));
            if !is_indexed {
                index.unindexed.insert(at);
            }
        }
        index
    }

    /// Returns whether there was room for the field.
    fn insert(&mut self, equality: &Equality<'_>, at: usize) -> bool {
        let Equality {
            value,
            each,
            constant,
        } = *equality;
        let known = self
            .fields
            .iter()
            .position(|field| field.value == *value && field.each.as_ref() == each);
        let field = known.unwrap_or(self.fields.len());
        if field == FIELDS_MAX {
            return false;
        }

        if known.is_none() {
            self.fields.push(Field {
                value: value.clone(),
                each: each.cloned(),
                positions: HashMap::new(),
            });
        }

        self.fields[field]
            .positions
            .entry(constant.to_vec())
            .or_default()
            .push(at);
        true
    }

    /// Includes every expression that matches, whatever the client's classes.
    #[must_use]
    pub fn candidates(&self, facts: &Facts<'_>) -> Candidates {
        let mut candidates = Candidates(self.unindexed.0.clone());
        let mut evaluator = Evaluator::with_budget(facts, STEPS_MAX);
        let outcome = self.fields.iter().try_for_each(|field| {
            evaluator.for_each_value(&field.value, field.each.as_ref(), |value| {
                let positions = field.positions.get(value).map_or(&[][..], Vec::as_slice);
                for at in positions {
                    candidates.insert(*at);
                }
                positions.len()
            })
        });

        // Lookups that ran out of steps are incomplete, so they must not rule anything out.
        if outcome.is_err() {
            candidates.0.fill(u64::MAX);
        }
        candidates
    }
}

/// A comparison of a field with a constant.
struct Equality<'e> {
    value: &'e Value,
    each: Option<&'e Path>,
    constant: &'e [u8],
}

impl<'e> Equality<'e> {
    fn of(atom: &'e Atom) -> Option<Self> {
        static EMPTY: Value = Value::Constant(Vec::new());
        match atom {
            // True for anything that the path finds.
            Atom::Exists(path) => Some(Self {
                value: &EMPTY,
                each: Some(path),
                constant: &[],
            }),
            Atom::Compare {
                value,
                with: Comparison::Equal(Value::Constant(constant)),
                each,
            }
            | Atom::Compare {
                value: Value::Constant(constant),
                with: Comparison::Equal(value),
                each,
            } => (!has_test(value)).then_some(Self {
                value,
                each: each.as_ref(),
                constant,
            }),
            _ => None,
        }
    }

    /// Whether it probably holds for many messages.
    fn is_common(&self) -> bool {
        self.constant.is_empty()
            || matches!(self.value, Value::Packet(field) if *field != PacketField::Mac)
    }
}

/// Equalities of which at least one holds whenever the test is true.
fn required(test: &Test) -> Option<Vec<Equality<'_>>> {
    match test {
        Test::Atom(atom, _) => Some(vec![Equality::of(atom)?]),
        Test::Or(tests) => {
            let mut all = Vec::new();
            for test in tests {
                all.extend(required(test)?);
            }
            Some(all)
        }
        // Any operand would be correct. The last tends to be the most specific.
        Test::And(tests) => tests
            .iter()
            .rev()
            .filter_map(required)
            .min_by_key(|any| any.iter().any(Equality::is_common)),
        Test::Not(_) => None,
    }
}

/// A test inside a value may depend on the client's classes, which are not known at the time of the lookup.
fn has_test(value: &Value) -> bool {
    match value {
        Value::IfElse(_) => true,
        Value::Concat(values) => values.iter().any(has_test),
        Value::Call(_, values) => values.iter().any(has_test),
        Value::Constant(_) | Value::Path(_) | Value::Instance | Value::Packet(_) => false,
    }
}

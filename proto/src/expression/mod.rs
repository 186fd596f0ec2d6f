//! Client class expressions (docs/reference/options.md#expressions), a superset of Kea's DHCPv6 language.
//!
//! `parse` builds an `ast`, `eval` evaluates it against a message's [`Facts`], and `satisfiability` detects
//! expressions that can never match.

mod ast;
mod eval;
mod facts;
mod functions;
mod names;
mod parse;
mod pattern;
mod satisfiability;

#[cfg(test)]
mod tests;

pub use eval::{Evaluator, TooCostly};
pub use facts::{Facts, RelayFacts};
pub use names::kea_names;
pub use parse::ParseError;

use ast::{Test, Value};

/// Maximum total number of terms across all class expressions.
pub const SIZE_MAX: usize = 20_000;

/// A parsed boolean expression.
#[derive(Debug, Clone)]
pub struct Expression {
    text: String,
    test: Test,
    pub uses: Uses,
}

/// An expression's size and the configuration items that it references.
#[derive(Debug, Clone, Default)]
pub struct Uses {
    /// Number of terms.
    pub size: usize,
    /// Indexes of the classes referenced by `member()`.
    pub classes: Vec<usize>,
    /// The names in `link()`.
    pub links: Vec<String>,
    /// The names in `pool()`.
    pub pools: Vec<String>,
}

impl Expression {
    /// Parses a boolean expression. `earlier` lists the classes defined before this one.
    pub fn parse(text: &str, earlier: &[&str]) -> Result<Self, ParseError> {
        let (test, uses) = parse::parse(text, earlier)?;
        Ok(Self { text: text.to_owned(), test, uses })
    }

    /// Explains why no message can match, if that is provable. `earlier` has the expression of each preceding class
    /// whose membership depends on nothing else.
    #[must_use]
    pub fn unsatisfiable_reason(&self, earlier: &[Option<&Self>]) -> Option<String> {
        satisfiability::unsatisfiable_reason(self, earlier)
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Expression {}

/// An expression that yields a value, such as a client's name.
#[derive(Debug, Clone, PartialEq)]
pub struct ValueExpression(Value);

impl Eq for ValueExpression {}

impl ValueExpression {
    /// Parses a value expression, in which `member()` may reference `classes`.
    pub fn parse(text: &str, classes: &[&str]) -> Result<(Self, Uses), ParseError> {
        parse::parse_value(text, classes).map(|(value, uses)| (Self(value), uses))
    }
}

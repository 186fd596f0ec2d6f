//! The expressions by which classes test clients (docs/reference/options.md#expressions). The language contains Kea's for DHCPv6.
//!
//! `parse` makes a `tree` of the text, `judge` applies it to the [`Facts`] of one message, and `never` finds out whether
//! any message can pass it. Does not know what follows from a class.

mod facts;
mod functions;
mod judge;
mod names;
mod never;
mod parse;
mod pattern;
mod tree;

#[cfg(test)]
mod tests;

pub use facts::{Facts, RelayFacts};
pub use judge::{Judge, TooCostly};
pub use names::kea_names;
pub use parse::ParseError;

use tree::{Test, Value};

/// The most parts that the expressions of all classes may have together.
pub const SIZE_MAX: usize = 20_000;

/// A test that was read.
#[derive(Debug, Clone)]
pub struct Expression {
    text: String,
    test: Test,
    /// What it refers to.
    pub uses: Uses,
}

/// What an expression needs beside the message.
#[derive(Debug, Clone, Default)]
pub struct Uses {
    /// The number of its parts.
    pub size: usize,
    /// Positions of the classes that `member()` names.
    pub classes: Vec<usize>,
    /// The names in `link()`.
    pub links: Vec<String>,
    /// The names in `pool()`.
    pub pools: Vec<String>,
}

impl Expression {
    /// Reads a test. `earlier` has the names of the classes that stand before its own.
    ///
    /// # Errors
    /// The first place that cannot be read.
    pub fn parse(text: &str, earlier: &[&str]) -> Result<Self, ParseError> {
        let (test, uses) = parse::parse(text, earlier)?;
        Ok(Self { text: text.to_owned(), test, uses })
    }

    /// Why no message can pass it, if that is certain. `earlier` has the expressions of the classes before its own, where
    /// nothing else makes a client a member.
    #[must_use]
    pub fn never_holds(&self, earlier: &[Option<&Self>]) -> Option<String> {
        never::why(self, earlier)
    }
}

impl PartialEq for Expression {
    fn eq(&self, other: &Self) -> bool {
        self.text == other.text
    }
}

impl Eq for Expression {}

/// An expression that has a value, such as the name of a client.
#[derive(Debug, Clone, PartialEq)]
pub struct Formula(Value);

impl Eq for Formula {}

impl Formula {
    /// Reads a value. `member()` may name these classes.
    ///
    /// # Errors
    /// The first place that cannot be read.
    pub fn parse(text: &str, classes: &[&str]) -> Result<(Self, Uses), ParseError> {
        parse::parse_value(text, classes).map(|(value, uses)| (Self(value), uses))
    }
}

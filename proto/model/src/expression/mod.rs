//! Client class expressions (docs/reference/options.md#expressions), a superset of Kea's DHCPv6 language.
//!
//! `parse` builds an `ast`, `eval` evaluates it against a message's [`Facts`], and `satisfiability` detects
//! expressions that can never match. `index` narrows down the expressions to evaluate for a message.

mod ast;
mod eval;
mod facts;
mod functions;
mod index;
mod inputs;
mod names;
mod parse;
mod pattern;
mod satisfiability;

#[cfg(test)]
mod tests;

pub use ast::{Expression, Uses, ValueExpression};
pub use eval::{Evaluator, TooCostly};
pub use facts::{Facts, RelayFacts};
pub use index::{Candidates, ExpressionIndex};
pub use inputs::Input;
pub use names::kea_names;
pub(crate) use parse::string_literals;
pub use parse::{ParseError, SIZE_MAX};

//! The decisions of `leasehold recover` (docs/guides/recovery.md), which the simulation runs too.
//!
//! A [`Survey`] and the [`Source`]s describe what survived. [`diagnose`] decides whether to restore, and
//! [`plan_restore`] from what.

mod diagnosis;
mod hellos;
mod options;
mod plan;
mod refusal;
mod source;
mod survey;
mod takeover;
#[cfg(test)]
mod tests;

pub use diagnosis::{diagnose, resumed};
pub use options::Options;
pub use plan::{Plan, Restore, plan_restore};
pub use refusal::Refusal;
pub use source::{Source, remaining};
pub use survey::{Node, Survey};
pub use takeover::{NoTakeover, Takeover, plan_takeover};

//! The leader's decisions about lookups (docs/guides/lookups.md). The caller queues the clients, talks to the outside
//! system and commits.
//!
//! [`RecentResults`] decides whether a frontend's query needs a request. If so, a [`Resolution`] decides what to store.
//! [`Removals`] keeps a faulty system from cutting off its clients.

pub mod answer;
mod client;
mod removals;
mod resolution;
mod results;

pub use removals::Removals;
pub use resolution::{Resolution, Verdict};
pub use results::{LookupResult, RecentResults};

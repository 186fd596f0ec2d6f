//! The model checker: the rules of docs/design/safety.md as a small world, explored exhaustively within limits.
//!
//! The world has two frontends, two clients, one or two addresses, and abstract integer time. It does not run the
//! production code. It has the rules written down a second time, so that one rule can be removed ([`Sabotage`]) and
//! the damage be found. `state` is the world, `store` and `updates` are the store's rules, and `frontend`, `process`
//! and `record` are the frontends' rules. `moves` lists what can happen next, `check` carries it out and judges the
//! result, `normal` keeps the number of states small, and `scenarios` lists the worlds that are explored.
//!
//! Faults are modelled as silence: a message that is not delivered is lost or delayed, and a process that does nothing
//! is cut off, paused or crashed. Time passes only by [`Action::Tick`]. One simplification: a new session loads all
//! records in the step that opens it. These parts are left out: pools and configuration, the quarantine after a
//! Decline, overrides and therefore R8, R9, and restored backups. Also left out is that a session which was superseded
//! before a holding began does not delay the freeing (R2, R6): here every session delays it. Stateright explores
//! breadth-first. It identifies states by 64 bits, so among n states one is missed with a probability of about n^2 /
//! 2^65.

mod check;
mod config;
mod frontend;
mod milestone;
mod moves;
mod normal;
mod process;
mod record;
mod scenarios;
mod state;
mod store;
mod updates;

pub use check::{Found, Leases, NO_OPEN_RANGE, NOT_FREED, NOT_REFUSED, ONE_HOLDER, Outcome, explore};
pub use config::{Config, Sabotage};
pub use milestone::{Milestone, Milestones};
pub use moves::Action;
pub use scenarios::{EXHAUSTED, LARGE, sabotages};
pub use state::World;

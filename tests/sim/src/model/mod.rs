//! A bounded, exhaustive model check of the rules in docs/design/safety.md.
//!
//! The model has two frontends, two clients, one or two addresses and integer time. It restates the rules
//! independently of the production code, so that each safeguard can be disabled ([`Sabotage`]) to expose the
//! resulting violation. `state` defines the world, `store` and `updates` the store's rules, and `frontend`, `process`
//! and `record` the frontends'. `journal`, `working_set` and `release` hold the three parts of R12. `moves` enumerates
//! the possible actions, `check` applies them and checks the properties, `normal` canonicalises states to reduce their
//! number, and `scenarios` lists the configurations.
//!
//! Faults are modelled as inaction: an undelivered message is lost or delayed, and an idle process is disconnected,
//! paused or crashed. Only [`Action::Tick`] advances time. A new session loads all records in the step that opens it.
//!
//! The model omits pools and configuration, the quarantine after a Decline, overrides (and therefore R8), R9 and
//! restores. It also omits the exemption for sessions superseded before an assignment began (R2, R6): here every
//! session delays freeing. Only a frontend's first session keeps a journal or a working set, and neither file is ever
//! damaged, reverted or attributed to another session. Batches have no size limit, and the store never loses one.
//!
//! Stateright searches breadth-first with 64-bit fingerprints, so the probability of missing one of n states is about
//! n^2 / 2^65.

mod check;
mod config;
mod frontend;
mod journal;
mod milestone;
mod moves;
mod normal;
mod process;
mod record;
mod release;
mod scenarios;
mod state;
mod store;
mod updates;
mod working_set;

pub use check::{
    Counterexample, Leases, NO_OPEN_RANGE, NOT_FREED, NOT_REFUSED, ONE_OWNER, Outcome, explore,
};
pub use config::{Config, Sabotage};
pub use milestone::{Milestone, Milestones};
pub use moves::Action;
pub use scenarios::{LARGE, STANDARD, sabotages};
pub use state::World;

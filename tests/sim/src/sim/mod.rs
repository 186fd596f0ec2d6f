//! A deterministic simulation of the two pure cores: the store's machine and session manager, and the frontend's
//! engine.
//!
//! One thread runs three or five store nodes, two to five frontends, and DHCPv6 clients and relays. Clocks drift, any
//! process can crash, and the network loses, duplicates, delays and partitions. The cores are unmodified, and
//! everything that crosses a wire or disk is encoded and decoded. Raft is modelled as a log that may lose only
//! uncommitted entries, except in `disasters`; real Raft is tested elsewhere. The cores never see wall clocks, so the
//! engine is just notified when its clocks diverge.
//!
//! A [`Plan`] is generated from a seed and reproducibly yields a [`Report`], or a [`Failure`] with its trace. Every
//! step is checked against the promises in Replies (docs/design/safety.md#guarantees-and-assumptions).

mod changes;
mod claims;
mod client;
mod client_messages;
mod clock;
mod connection;
mod counts;
mod directed;
mod disasters;
mod entries;
mod faults;
mod frontend;
mod hosts;
mod invariants;
mod migration;
mod network;
mod networks;
mod operator;
mod oracle;
mod parallel;
mod plan;
mod quarantines;
mod quirks;
mod reconfigure_checks;
mod reconfigure_requests;
mod recovery;
mod registrants;
mod registration_checks;
mod report;
mod responses;
mod rkap;
mod sabotage;
mod scripted;
mod services;
mod store;
mod subscribers;
mod waiting;
mod world;

pub use counts::Counts;
pub use parallel::{first_failure, run_all};
pub use plan::{Flavour, Operator, Plan};
pub use report::{Failure, Kind, Report};
pub use sabotage::Sabotage;
pub use waiting::{FaultKind, WaitTable};

/// Runs one plan to its end.
///
/// # Errors
/// The violation and its trace. To record the trace, the plan is run a second time.
pub fn run(plan: &Plan) -> Result<Report, Box<Failure>> {
    plan.disable_safeguards();
    match world::World::new(plan.clone(), false).run() {
        Ok(report) => Ok(report),
        Err(failure) => {
            // Replay the same run with tracing enabled.
            let Err(traced) = world::World::new(plan.clone(), true).run() else {
                return Err(failure);
            };
            Err(traced)
        }
    }
}

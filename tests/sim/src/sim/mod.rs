//! A deterministic simulation of the two pure cores: the store's machine and hub, and the frontend's engine.
//!
//! Runs a whole cluster in one thread: three or five store nodes, two to five frontends, DHCPv6 clients and relays,
//! clocks that drift, a network that loses, repeats, delays and separates, and crashes of everything. The cores run
//! unchanged; everything that crosses a wire or a disk is really encoded and decoded. Raft itself is a model: a log in
//! which a committed entry is never lost and an uncommitted one may be (Raft on disk is tested elsewhere). Wall clocks
//! are not modelled, since the cores never see one; the engine is told when its clocks have moved apart. A [`Plan`] is
//! drawn from a seed, and its run gives a [`Report`], or a [`Failure`] with the trace that led to it. The same seed
//! gives the same run. At every step the run is judged by what Replies promised:
//! docs/design/safety.md#guarantees-and-assumptions.

mod changes;
mod claims;
mod client;
mod client_talk;
mod clock;
mod connection;
mod counts;
mod directed;
mod entries;
mod faults;
mod frontend;
mod healed;
mod hosts;
mod invariants;
mod many;
mod moving;
mod network;
mod networks;
mod odd;
mod operator;
mod oracle;
mod orders;
mod plan;
mod quarantines;
mod reconfigured;
mod registered;
mod registering;
mod report;
mod rkap;
mod sabotaged;
mod scripted;
mod services;
mod store;
mod world;

pub use counts::Counts;
pub use many::{first_failure, run_all};
pub use plan::{Flavour, Operator, Plan};
pub use report::{Failure, Kind, Report};
pub use sabotaged::Sabotage;

/// Runs one plan to its end.
///
/// # Errors
/// The violation and its trace. To record the trace, the plan is run a second time.
pub fn run(plan: &Plan) -> Result<Report, Box<Failure>> {
    plan.switch();
    match world::World::new(plan.clone(), false).run() {
        Ok(report) => Ok(report),
        Err(failure) => {
            // The first run kept no trace; the second is the same run.
            let Err(traced) = world::World::new(plan.clone(), true).run() else { return Err(failure) };
            Err(traced)
        }
    }
}

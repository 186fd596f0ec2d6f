//! Tests of both cores together. They use simulated time, so a busy machine does not change their results.

mod failover;
mod handover;
mod model;
mod optimised;
mod provider;
mod renumbering;
mod sabotage;
mod simulation;
mod soak;
mod witness;

//! Tests of the session manager against a real state machine.

mod behind;
mod data_loss;
mod hosts;
mod inquiries;
mod links;
mod liveness;
mod sessions;
mod streams;
mod traces;
mod unknown_frontends;
mod world;

//! The pure core of the lease store. Time and randomness are arguments, so the simulation can run it from a seed.
//!
//! - [`machine`]: the replicated state machine: commands in; outcomes, events and rows out. Start here.
//! - [`row`]: the form in which its state is stored and copied.
//! - [`hub`]: the leader's side of the frontends' sessions: what each session is sent, and which frontends are live.

pub mod hub;
pub mod machine;
pub mod row;

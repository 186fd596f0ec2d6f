//! DHCPv6 message handling and responder selection (RFC 9915 §16, §18.3).
//!
//! After `codec` has decoded a message, `handler` takes it through five steps. No step depends on a later one.
//!
//! 1. `locate` finds the client's link.
//! 2. `admit` finds its host and classes, and applies access and rate limits.
//! 3. `responder` selects the logical server and the partner that answers.
//! 4. `allocate` changes the leases and plans the response.
//! 5. `reply` encodes it.
//!
//! The steps read the indexes in `config`. `reconfigure` holds the keys and timers for Reconfigure messages. Ranges,
//! batches and the store are hidden behind `leases`. `unserved` remembers why clients got no lease.
//!
//! Invariants:
//!
//! - A message is answered at most once.
//! - A message deferred to the partner changes nothing except its held copy.
//! - No packet can cause a panic or exceed the memory limits.

mod admit;
mod allocate;
mod config;
mod handler;
mod locate;
mod message;
mod reconfigure;
mod relay_data;
mod reply;
mod responder;
mod state;
mod unserved;

#[cfg(test)]
mod tests;

pub(super) use config::local::LocalNetwork;
pub use config::local::PreparedNetwork;
pub(super) use handler::Handler;
pub(super) use state::Exchange;

//! Serves the API and the console's page, from a store [`Node`] over HTTPS or from a [`Local`] console.
//!
//! `listener` accepts connections. `gate` checks each request's origin (`browser`), credentials (`callers`, `proxy`)
//! and `limits`, and passes it to the router with a store client that acts for the caller.

mod browser;
mod callers;
mod gate;
mod limits;
mod listener;
mod proxy;
mod session;
mod spool;
mod start;

pub use browser::Files;
pub use listener::Stats;
pub use proxy::ProxyConfig;
pub use start::{HttpConfig, Local, Node};

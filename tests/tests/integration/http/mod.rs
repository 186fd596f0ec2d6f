//! The HTTP API of real store nodes.

mod network;
mod resources;
mod routes;
mod server;
pub(crate) mod site;

//! The HTTP API of real store nodes.

mod clients;
mod edits;
mod model;
mod network;
mod pools;
mod proxies;
mod resources;
mod routes;
mod same_json;
mod server;
mod sign_on;
pub(crate) mod site;

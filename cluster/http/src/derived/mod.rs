//! Routes that are derived from the Protobuf descriptors.
//!
//! [`field`] decides how each field appears in JSON, and [`input`], [`output`] and [`schema`] follow it.

mod field;
mod grpc;
mod input;
mod list;
mod output;
mod rpc;
mod schema;
mod streams;
mod table;
mod wire;

#[cfg(test)]
mod tests;

pub(crate) use table::routes;
pub(crate) use wire::Wire;

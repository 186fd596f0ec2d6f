//! Routes that are derived from the Protobuf descriptors.
//!
//! [`leasehold_client::json`] defines the JSON form of their messages. [`input`] reads it from requests.

mod grpc;
mod input;
mod list;
mod rpc;
mod streams;
mod table;

#[cfg(test)]
mod tests;

pub(crate) use table::routes;

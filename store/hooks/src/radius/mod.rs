//! A RADIUS client for lookups (RFC 2865) and accounting (RFC 2866).
//!
//! `access` and `accounting` build requests from the settings in `config` and the common part in `request`. `client`
//! exchanges them with the servers, and `packet` encodes and authenticates them.

mod access;
mod accounting;
mod client;
mod config;
mod packet;
mod request;

#[cfg(test)]
mod tests;

pub(crate) use access::authorize;
pub(crate) use accounting::account;
pub(crate) use client::Client;
pub use config::{
    Attribute, AttributeType, AttributeValue, RadiusConfig, ResponseConfig, UserName,
};

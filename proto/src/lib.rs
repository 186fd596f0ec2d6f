//! The contract between the parts of Leasehold.
//!
//! It has the generated gRPC types ([`v1`]), the project's terms as checked types ([`words`], [`time`], [`lease`],
//! [`pool`], [`host`], [`registration`], [`network`], [`session`]), the rules that both sides obey ([`lifetimes`]: the
//! arithmetic of R3 and R4), and how the parts authenticate each other ([`identity`], [`tls`]). `store` and `frontend`
//! both stand on this crate and never import each other.

pub mod convert;
#[cfg(test)]
mod documented;
pub mod event;
pub mod expression;
pub mod feed;
pub mod histogram;
pub mod host;
pub mod identity;
pub mod lease;
pub mod lifetimes;
pub mod network;
pub mod options;
pub mod pool;
pub mod process;
pub mod reconfigure;
pub mod registration;
#[cfg(test)]
mod released;
pub mod sabotage;
mod secrecy;
pub mod session;
pub mod time;
pub mod tls;
pub mod trace;
pub mod unavailable;
mod warning;
pub mod words;

/// Generated from `proto/leasehold/v1/*.proto`.
#[expect(missing_docs, reason = "generated: the .proto files carry the documentation")]
#[allow(clippy::all, clippy::allow_attributes_without_reason, reason = "generated code is not ours to tidy")]
#[allow(unused_qualifications, reason = "generated: depends on the generator's version whether any occur")]
pub mod v1 {
    tonic::include_proto!("leasehold.v1");
}

/// The compiled descriptors of every service, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!(concat!(env!("OUT_DIR"), "/descriptors.bin"));

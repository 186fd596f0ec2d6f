//! How Leasehold's processes talk to each other: gRPC over mutual TLS.
//!
//! [`services`] has the generated clients and servers for the messages in `leasehold_proto::v1`. Start with [`tls`],
//! which listens and connects, and [`identity`], which maps a certificate to a role.

pub mod connections;
pub mod digest;
pub mod feed;
pub mod files;
pub mod forward;
pub mod identity;
pub mod members;
pub mod process;
pub mod signer;
pub mod succession;
pub mod text;
pub mod timer;
pub mod tls;
pub mod token;
pub mod unavailable;

/// Generated from `proto/leasehold/v1/*.proto`.
#[allow(
    clippy::all,
    clippy::allow_attributes_without_reason,
    clippy::too_many_lines,
    unused_qualifications,
    reason = "generated code"
)]
pub mod services {
    tonic::include_proto!("leasehold.v1");
}

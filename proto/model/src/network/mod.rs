//! The validated cluster-wide network configuration (FO-113): links, pools, relationships and options.
//!
//! [`Network::from_wire`] validates any configuration, and [`Network::accept`] adds stricter rules for new ones.
//! Errors identify the item and field, so that the CLI can point to the line in the file.
//!
//! A stored network has explicit values throughout: [`fill_defaults`] supplies them and [`check_complete`] verifies
//! them. [`auto::expand`] turns an `[auto]` section into concrete relationships. [`keys`] describes the network
//! file's keys.

pub mod auto;
mod check;
mod clients;
mod defaults;
pub mod difference;
mod error;
mod frontends;
mod hosts;
pub mod keys;
mod limits;
mod model;
pub mod names;

pub use check::{ServerIds, SizeLimits, stored_pool};
pub use clients::{Class, ClientTest, LinkSelector};
pub use defaults::{check_complete, complete, fill_defaults, fill_implicit_defaults};
pub use error::{Item, NetworkError};
pub use frontends::{add_frontend, keep_frontends};
pub use hosts::{FixedTerms, resolved_hosts};
pub use leasehold_proto::v1::{Answering, BucketMode, ClientField};
pub use limits::Limits;
pub use model::{Auto, Link, Network, Relationship};

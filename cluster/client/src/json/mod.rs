//! The JSON form of Protobuf messages, which the HTTP API and the commands both print.
//!
//! `forms` declares how each field appears in JSON, and [`output`] and [`schema`] follow it. [`resource`] adds the
//! fields of the [`model`](crate::model). Start at [`Wire`].

pub mod field;
mod forms;
pub mod output;
pub mod resource;
pub mod schema;
mod wire;

use std::sync::LazyLock;

use prost_reflect::DescriptorPool;

pub use wire::{Timed, Wire};

pub static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(leasehold_proto::DESCRIPTORS).expect("compiled by the build")
});

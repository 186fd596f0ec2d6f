//! Indexes of the network configuration, built once per version and only read on the packet path. Start with
//! `topology`, which holds the others.

pub(super) mod buckets;
pub(super) mod class_index;
pub(super) mod link_pools;
pub(super) mod local;
pub(super) mod options;
pub(super) mod position;
mod selector_index;
pub(super) mod topology;

//! What `leasehold init` and `leasehold join` have in common.

pub(crate) mod address;
pub(crate) mod node_files;
pub(crate) mod services;

//! Background tasks that run for the life of a node.

pub(crate) mod maintenance;
pub(crate) mod publish;
mod reachability;
pub(crate) mod trim;

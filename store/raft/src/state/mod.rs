//! The applied state: openraft's state machine (`apply`), the thread that saves its rows, and snapshots.

pub(crate) mod apply;
pub(crate) mod fetches;
pub(crate) mod snapshot;
pub(crate) mod writer;

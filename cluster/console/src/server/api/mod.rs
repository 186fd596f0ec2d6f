//! The handlers of `POST /api/NAME`. `http` routes requests to them.

pub(super) mod actions;
pub(super) mod client;
pub(super) mod network;
pub(super) mod overview;
pub(super) mod search;
pub(super) mod trace;

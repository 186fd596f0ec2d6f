//! The long-running `store` and `frontend` commands, plus `store-export` and `frontend-status`.
//!
//! This module handles startup, signals and exit codes. The servers are in `leasehold_store` and
//! `leasehold_frontend`.

pub(crate) mod frontend;
pub(crate) mod frontend_status;
pub(crate) mod manuals;
mod signals;
pub(crate) mod store;
pub(crate) mod store_export;

//! The store client, and what the commands and the HTTP API both do with it. Nothing here parses a command line.
//!
//! Start at [`StoreAccess`], which calls a cluster with failover between nodes. [`model`] and [`json`] define the
//! resources that both show, and [`health`] assesses a cluster. Most other modules are operations that take several
//! calls, such as planning a [`network`] change or importing [`hosts`].

// The print macros panic on a broken pipe.
#![cfg_attr(not(test), warn(clippy::print_stdout, clippy::print_stderr))]

mod access;
mod contexts;
mod dialer;
mod election;
mod error;
pub mod find;
mod first_start;
pub mod health;
pub mod hosts;
pub mod json;
pub mod lease;
pub mod links;
mod local_admin;
pub mod membership;
pub mod model;
pub mod network;
mod pages;
mod renewal;
mod retry;
pub mod selectors;
pub mod trace;
pub mod unserved;
pub mod view;
mod watcher;

pub use access::{CALL_TIMEOUT, StoreAccess};
pub use contexts::{CONTEXT_ENV, Contexts};
pub use error::{AdminError, FailedAttempt};
pub use first_start::FirstStart;
pub use local_admin::{LOCAL_ADMIN_MARKER, follow_node};
pub use pages::Pages;
pub use renewal::{keep_profile_renewed, keep_renewed, refresh};
pub use retry::{Poller, retry_during_election};
pub use watcher::{Chunk, Watcher};

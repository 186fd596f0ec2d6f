//! Calls to outside systems over HTTP, RADIUS and local programs.
//!
//! Start at [`Receiver`], which makes one attempt to deliver one [`Event`] to a hook, or at [`Lookup`], which asks about
//! one client. The store keeps the queues and retries.

mod config;
mod error;
mod event;
mod files;
mod kea;
mod launcher;
mod lookup;
mod program;
pub mod radius;
mod receiver;
mod response;
mod sandbox;
mod tls;
mod webhook;

#[cfg(test)]
mod tests;

pub use config::{
    HookConfig, LookupConfig, LookupTarget, ProgramConfig, Target, Url, WebhookConfig,
};
pub use error::{Failure, FailureKind, OpenError};
pub use event::{Accounting, Event, EventType};
pub use launcher::exec_if_launcher;
pub use lookup::Lookup;
pub use receiver::Receiver;
pub use response::Response;

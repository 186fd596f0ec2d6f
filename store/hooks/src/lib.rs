//! Delivery of lease events to webhooks and programs.
//!
//! Start at [`Receiver`], which makes one attempt to deliver one [`Event`]. The store keeps the queue and retries.

mod config;
mod error;
mod event;
mod kea;
mod launcher;
mod program;
mod receiver;
mod sandbox;
mod webhook;

#[cfg(test)]
mod tests;

pub use config::{HookConfig, ProgramConfig, Target, Url, WebhookConfig};
pub use error::{Failure, OpenError};
pub use event::{Event, EventType};
pub use launcher::exec_if_launcher;
pub use receiver::Receiver;

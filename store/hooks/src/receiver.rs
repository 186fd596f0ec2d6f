//! One interface to webhooks and programs.

use std::time::Duration;

use crate::config::{HookConfig, ProgramConfig, Target};
use crate::error::{Failure, OpenError};
use crate::event::Event;
use crate::program;
use crate::webhook::Webhook;

#[derive(Debug)]
pub struct Receiver {
    kind: Kind,
    timeout: Duration,
}

#[derive(Debug)]
enum Kind {
    Webhook(Box<Webhook>),
    Program(ProgramConfig),
}

impl Receiver {
    /// Reads and checks the hook's files. It neither connects nor runs anything.
    pub fn open(hook: &HookConfig) -> Result<Self, OpenError> {
        let kind = match &hook.target {
            Target::Webhook(config) => Webhook::open(config).map(Box::new).map(Kind::Webhook),
            Target::Program(config) => program::check(config).map(|()| Kind::Program(config.clone())),
        };
        Ok(Self {
            kind: kind.map_err(|why| OpenError { hook: hook.name.clone(), why })?,
            timeout: hook.timeout,
        })
    }

    /// Makes one attempt. Dropping the future aborts the request or kills the program.
    pub async fn deliver(&self, event: &Event) -> Result<(), Failure> {
        let attempt = async {
            match &self.kind {
                Kind::Webhook(webhook) => webhook.deliver(event).await,
                Kind::Program(config) => program::deliver(config, event).await,
            }
        };
        let timed_out = |_| Failure::unavailable(format!("timed out after {:?}", self.timeout), "");
        tokio::time::timeout(self.timeout, attempt).await.map_err(timed_out)?
    }
}

//! One interface to webhooks, programs and RADIUS accounting.

use std::time::Duration;

use crate::config::{HookConfig, ProgramConfig, Target};
use crate::error::{Failure, OpenError, within};
use crate::event::{Accounting, Event};
use crate::webhook::Webhook;
use crate::{program, radius};

#[derive(Debug)]
pub struct Receiver {
    kind: Kind,
    timeout: Duration,
}

#[derive(Debug)]
enum Kind {
    Webhook(Box<Webhook>),
    Program(ProgramConfig),
    Radius(radius::Client),
}

impl Receiver {
    /// Reads and checks the hook's files. It neither connects nor runs anything.
    pub fn open(hook: &HookConfig) -> Result<Self, OpenError> {
        let kind = match &hook.target {
            Target::Webhook(config) => Webhook::open(config).map(Box::new).map(Kind::Webhook),
            Target::Program(config) => {
                program::check(config).map(|()| Kind::Program(config.clone()))
            }
            Target::Radius(config) => radius::Client::open(config, hook.timeout).map(Kind::Radius),
        };
        Ok(Self {
            kind: kind.map_err(|why| OpenError {
                kind: "hook",
                name: hook.name.clone(),
                why,
            })?,
            timeout: hook.timeout,
        })
    }

    /// Makes one attempt. Only a script written for Kea is given several events, those of one Reply. Dropping the future
    /// aborts the request or kills the program.
    pub async fn deliver(&self, events: &[Event]) -> Result<(), Failure> {
        if let Kind::Program(config) = &self.kind
            && config.kea
        {
            return within(self.timeout, program::deliver_as_kea(config, events)).await;
        }

        for event in events {
            match &self.kind {
                Kind::Webhook(webhook) => within(self.timeout, webhook.deliver(event)).await?,
                Kind::Program(config) => {
                    within(self.timeout, program::deliver(config, event)).await?
                }
                Kind::Radius(_) => {
                    // An event lacks this if it was queued while the hook had another kind of target.
                    if let Some(accounting) = &event.accounting {
                        self.account(accounting).await?;
                    }
                }
            }
        }
        Ok(())
    }

    /// Sends one record, if this is an accounting hook.
    pub async fn account(&self, accounting: &Accounting) -> Result<(), Failure> {
        match &self.kind {
            Kind::Radius(client) => radius::account(client, accounting).await,
            Kind::Webhook(_) | Kind::Program(_) => Ok(()),
        }
    }
}

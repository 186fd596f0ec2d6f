//! The leader task that delivers the machine's queued lease events (docs/guides/hooks.md).
//!
//! Each hook in the node's file has a `worker`, whose `schedule` chooses the next event. The leader never removes a
//! hook that its file lacks, since the file may be out of date.

mod accounting;
mod schedule;
mod worker;

use std::sync::Arc;

use futures::FutureExt;
use futures::future::join_all;
use leasehold_store_hooks::{HookConfig, OpenError, Receiver};

use crate::outbox::Outbox;
use crate::replica::node_file::OwnHook;

pub(crate) struct Opened {
    config: HookConfig,
    receiver: Receiver,
    pub(crate) shared: Arc<OwnHook>,
}

pub(crate) fn open(hooks: &[HookConfig]) -> Result<Vec<Opened>, OpenError> {
    let mut opened = Vec::new();
    for config in hooks {
        opened.push(Opened {
            config: config.clone(),
            receiver: Receiver::open(config)?,
            shared: Arc::new(OwnHook {
                settings: worker::settings(config),
                ..OwnHook::default()
            }),
        });
    }
    Ok(opened)
}

/// Runs until it is cancelled, unless there are no hooks.
pub(crate) async fn run(outbox: &Outbox, hooks: &[Opened]) {
    if hooks.is_empty() {
        return;
    }

    let work = |leader_until| {
        let mut workers = Vec::new();
        for hook in hooks {
            workers.push(worker::run(
                outbox,
                &hook.config,
                &hook.receiver,
                Arc::clone(&hook.shared),
                Clone::clone(&leader_until),
            ));
        }
        join_all(workers).map(drop)
    };
    outbox.while_leading(|_| true, work).await;
}

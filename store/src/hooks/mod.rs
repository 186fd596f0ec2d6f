//! The leader task that delivers the machine's queued lease events (docs/guides/hooks.md).
//!
//! Each hook in the node's file has a `worker`, whose `schedule` chooses the next event. The leader never removes a
//! hook that its file lacks, since the file may be out of date.

mod accounting;
mod schedule;
mod worker;

use futures::FutureExt;
use futures::future::join_all;
use leasehold_store_hooks::{HookConfig, OpenError, Receiver};

use crate::outbox::Outbox;
pub(crate) use worker::settings;

pub(crate) fn open(hooks: &[HookConfig]) -> Result<Vec<(HookConfig, Receiver)>, OpenError> {
    hooks
        .iter()
        .map(|hook| Ok((hook.clone(), Receiver::open(hook)?)))
        .collect()
}

/// Runs until it is cancelled, unless there are no hooks.
pub(crate) async fn run(outbox: &Outbox, hooks: &[(HookConfig, Receiver)]) {
    if hooks.is_empty() {
        return;
    }
    let work = |leader_until| {
        outbox.node.replica().lock().hook_problems.clear();
        let mut workers = Vec::new();
        for (config, receiver) in hooks {
            workers.push(worker::run(
                outbox,
                config,
                receiver,
                Clone::clone(&leader_until),
            ));
        }
        join_all(workers).map(drop)
    };
    outbox.while_leading(|_| true, work).await;
}

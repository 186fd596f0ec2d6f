//! The leader task that asks outside systems about clients, and stores their answers as hosts
//! (docs/guides/lookups.md).
//!
//! Each lookup in the node's file has a `worker`, which takes clients from its queue and from its `refresh`
//! schedule. `request` handles one client, `commit` batches the changes, and `sweep` removes unused answers. What is
//! stored and removed is decided by [`leasehold_store_core::lookups`].

mod commit;
mod refresh;
mod request;
mod sweep;
mod worker;

use std::sync::Arc;

use futures::future::join_all;
use leasehold_proto::v1;
use leasehold_store_hooks::{Lookup, LookupConfig, LookupTarget, OpenError};

use crate::config::{LookupsConfig, ReadHost};
use crate::outbox::Outbox;
use crate::replica::lookups::SharedQueue;
use request::Requester;

pub(crate) struct Opened {
    config: LookupConfig,
    system: Lookup,
    read_host: ReadHost,
    queue: SharedQueue,
}

pub(crate) fn open(config: Option<&LookupsConfig>) -> Result<Vec<Opened>, OpenError> {
    let Some(LookupsConfig { lookups, read_host }) = config else {
        return Ok(Vec::new());
    };

    let mut opened = Vec::new();
    for config in lookups {
        opened.push(Opened {
            config: config.clone(),
            system: Lookup::open(config)?,
            read_host: *read_host,
            queue: SharedQueue::default(),
        });
    }
    Ok(opened)
}

impl Opened {
    pub(crate) fn name(&self) -> &str {
        &self.config.name
    }

    /// Returns its queue, after continuing the counters of the one that it replaces.
    pub(crate) fn replace_queue(&self, old: Option<&SharedQueue>) -> SharedQueue {
        let transport = match self.config.target {
            LookupTarget::Http(_) => "http",
            LookupTarget::Radius(_) => "radius",
        };
        let old = old.map(|queue| queue.lock().info.clone());

        self.queue.lock().info = v1::LookupInfo {
            name: self.config.name.clone(),
            transport: transport.to_owned(),
            answers_limit: self.config.answers_max as u64,
            ..old.unwrap_or_default()
        };
        Arc::clone(&self.queue)
    }
}

/// Runs until it is cancelled.
pub(crate) async fn run(outbox: &Outbox, lookups: &[Opened]) {
    let work = |_| async {
        let (committer, committing) = commit::start(outbox);
        let replica = outbox.node.replica();

        let mut workers = Vec::new();
        for lookup in lookups {
            // Clients that the last term's worker had taken would otherwise stay pending.
            lookup.queue.lock().clear();

            workers.push(worker::run(Requester {
                replica,
                queue: &lookup.queue,
                committer: &committer,
                config: &lookup.config,
                system: &lookup.system,
                read_host: lookup.read_host,
            }));
        }

        tokio::join!(
            committing,
            sweep::run(replica, &committer),
            join_all(workers)
        );
    };
    outbox.while_leading(|_| false, work).await;
}

//! The leader task that asks outside systems about clients, and stores their answers as hosts
//! (docs/guides/lookups.md).
//!
//! Each lookup in the node's file has a `worker`, which takes clients from the replica's queue and from its `refresh`
//! schedule. `request` handles one client, `commit` batches the changes, and `sweep` removes unused answers. What is
//! stored and removed is decided by [`leasehold_store_core::lookups`].

mod commit;
mod refresh;
mod request;
mod sweep;
mod worker;

use std::collections::BTreeMap;

use futures::future::join_all;
use leasehold_proto::v1;
use leasehold_store_hooks::{Lookup, LookupConfig, LookupTarget, OpenError};

use crate::config::{LookupsConfig, ReadHost};
use crate::outbox::Outbox;
use crate::replica::lookups::LookupQueue;
use request::Requester;

pub(crate) struct Opened {
    config: LookupConfig,
    system: Lookup,
    read_host: ReadHost,
}

pub(crate) fn open(config: Option<&LookupsConfig>) -> Result<Vec<Opened>, OpenError> {
    let Some(LookupsConfig { lookups, read_host }) = config else {
        return Ok(Vec::new());
    };
    let open = |config: &LookupConfig| {
        Ok(Opened {
            config: config.clone(),
            system: Lookup::open(config)?,
            read_host: *read_host,
        })
    };
    lookups.iter().map(open).collect()
}

impl Opened {
    /// An empty queue, with the counters of the one that it replaces.
    pub(crate) fn queue(&self, old: &BTreeMap<String, LookupQueue>) -> (String, LookupQueue) {
        let info = v1::LookupInfo {
            name: self.config.name.clone(),
            transport: if matches!(self.config.target, LookupTarget::Http(_)) {
                "http"
            } else {
                "radius"
            }
            .to_owned(),
            answers_limit: self.config.answers_max as u64,
            ..old
                .get(&self.config.name)
                .map(|queue| queue.info.clone())
                .unwrap_or_default()
        };
        (info.name.clone(), LookupQueue::new(info))
    }
}

/// Runs until it is cancelled.
pub(crate) async fn run(outbox: &Outbox, lookups: &[Opened]) {
    let work = |_| async {
        let (committer, committing) = commit::start(outbox);
        let replica = outbox.node.replica();
        let workers = lookups.iter().map(
            |Opened {
                 config,
                 system,
                 read_host,
             }| {
                let requester = Requester {
                    replica,
                    committer: &committer,
                    config,
                    system,
                    read_host: *read_host,
                };
                worker::run(requester)
            },
        );
        // Clients that the last term's worker had taken would otherwise stay pending.
        for queue in replica.lock().lookups.values_mut() {
            queue.clear();
        }
        tokio::join!(
            committing,
            sweep::run(replica, &committer),
            join_all(workers)
        );
    };
    outbox.while_leading(|_| false, work).await;
}

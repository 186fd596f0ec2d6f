//! Runs the hooks and lookups of the node's file, and replaces them when the file is reloaded.
//!
//! Only the leader uses them. The cluster knows their names, but programs, URLs and secrets are never replicated, so that
//! access to the API can neither run commands nor read secrets. A leader that lacks one therefore hands over to a node
//! that has it.

use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::v1::SharedSettings;
use leasehold_proto_grpc::timer::next_tick;
use leasehold_store_hooks::OpenError;
use leasehold_store_raft::Change;
use tokio::sync::watch;
use tokio::time::sleep;

use crate::config::StoreConfig;
use crate::outbox::Outbox;
use crate::replica::Replica;
use crate::{hooks, lookups};

const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Every change of leader interrupts the frontends' sessions.
const HANDOVER_PAUSE: Duration = Duration::from_secs(5);

pub(crate) struct Integrations {
    hooks: Vec<hooks::Opened>,
    lookups: Vec<lookups::Opened>,
    settings: Option<SharedSettings>,
}

impl Integrations {
    /// Reads and checks their files.
    pub(crate) fn open(config: &StoreConfig) -> Result<Arc<Self>, OpenError> {
        Ok(Arc::new(Self {
            hooks: hooks::open(&config.hooks)?,
            lookups: lookups::open(config.lookups.as_ref())?,
            settings: config.shared_settings.clone(),
        }))
    }

    /// Makes their names, and the file's shared settings, known to the rest of the node.
    pub(crate) fn install(&self, replica: &mut Replica) {
        let file = &mut replica.node_file;
        file.settings.clone_from(&self.settings);
        file.hooks = self
            .hooks
            .iter()
            .map(|hook| Arc::clone(&hook.shared))
            .collect();

        let old = std::mem::take(&mut file.lookups);
        for lookup in &self.lookups {
            let queue = lookup.replace_queue(old.get(lookup.name()));
            file.lookups.insert(lookup.name().to_owned(), queue);
        }
    }
}

/// Runs for as long as the node does.
pub(crate) async fn run(outbox: Outbox, mut latest: watch::Receiver<Arc<Integrations>>) {
    loop {
        let current = Arc::clone(&latest.borrow_and_update());
        current.install(&mut outbox.node.replica().lock());
        let work = async {
            tokio::join!(
                hooks::run(&outbox, &current.hooks),
                lookups::run(&outbox, &current.lookups)
            )
        };
        tokio::select! {
            Ok(()) = latest.changed() => {}
            _ = work => return,
        }
    }
}

/// Reports what this node's file lacks, and hands the leadership to a node that lacks less.
pub(crate) async fn watch_missing(outbox: Outbox) {
    let mut reported = Vec::new();
    loop {
        next_tick(CHECK_INTERVAL).await;

        let missing = outbox
            .node
            .replica()
            .lock()
            .missing_integrations()
            .unwrap_or_default();
        let names = missing.join(", ");
        if !missing.is_empty() && missing != reported {
            // Log reference: This node lacks hooks, lookups or DNS keys that the cluster uses, so it avoids being the
            // leader. Copy their tables and files from another node, and restart it.
            tracing::warn!(event = "node_file_incomplete", "this node lacks {names}");
        }
        reported = missing;

        if !reported.is_empty()
            && *outbox.leading.borrow()
            && let Some(name) = better_leader(&outbox, reported.len())
        {
            let reason = format!("the leader lacks {names}");
            outbox
                .node
                .replica()
                .lock()
                .record_event(&name, "asked to lead", &reason, false);
            // After a failure, the next round tries again.
            let _ = outbox.node.change_members(&Change::Lead(name), false).await;
            sleep(HANDOVER_PAUSE).await;
        }
    }
}

/// The reachable voter that lacks the fewest, if that is fewer than this node lacks.
fn better_leader(outbox: &Outbox, own_missing: usize) -> Option<String> {
    let processes = outbox.node.processes();
    let status = outbox.node.metrics_now();
    let others = status
        .members
        .into_iter()
        .filter(|member| member.voter && member.raft_id != status.raft_id);
    let (missing, name) = others
        .filter_map(|member| {
            Some((
                processes.get(&member.node.name)?.missing_integrations?,
                member.node.name,
            ))
        })
        .min()?;
    ((missing as usize) < own_missing).then_some(name)
}

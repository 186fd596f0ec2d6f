//! Lets the nodes of a new site create their cluster by themselves, once.
//!
//! An empty node cannot tell a first start from a lost disk, so a node that has belonged to a cluster leaves a file
//! beside its certificate. Only `bootstrap_until` protects a node whose files are read-only or have been deployed again.

use std::path::PathBuf;

use leasehold_proto_grpc::files::replace;
use leasehold_proto_grpc::tls::SecurityConfig;
use leasehold_store_raft::{RaftNode, Replicated};

use crate::clock;
use crate::config::StoreConfig;
use crate::replica::Replica;

fn marker(config: &StoreConfig) -> Option<PathBuf> {
    let may_bootstrap = config.bootstrap || config.bootstrap_until_unix_secs.is_some();
    match &config.security {
        SecurityConfig::Tls(files) if may_bootstrap => {
            Some(files.cert.with_file_name("bootstrapped"))
        }
        _ => None,
    }
}

pub(crate) fn had_cluster(config: &StoreConfig) -> bool {
    marker(config).is_some_and(|file| file.exists())
}

pub(crate) fn is_allowed(config: &StoreConfig) -> bool {
    let is_in_time = config
        .bootstrap_until_unix_secs
        .is_some_and(|until| clock::unix_secs() < until);
    (config.bootstrap || is_in_time) && !had_cluster(config)
}

/// Writes the marker once the node belongs to a cluster.
pub(crate) async fn record(node: RaftNode<Replica>, config: StoreConfig) {
    let Some(file) = marker(&config).filter(|file| !file.exists()) else {
        return;
    };

    let mut metrics = node.metrics();
    while node.replica().lock().lineage().cluster_id == 0 {
        if metrics.changed().await.is_err() {
            return;
        }
    }

    let text = "This node has belonged to a cluster, so it will not create another if it loses its data.\n";
    if let Err(error) = replace(&file, text)
        && is_allowed(&config)
    {
        let file = file.display();
        // Log reference: If all store nodes lose their data, they create a second, empty cluster. To rule that out, set
        // `bootstrap = false` in the node file, and remove any `bootstrap_until`.
        tracing::warn!(
            event = "first_start_not_recorded",
            "cannot write {file}: {error}"
        );
    }
}

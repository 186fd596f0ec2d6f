//! Bootstraps a cluster, either empty or from the export of one that has permanently lost quorum.
//!
//! The first leader does this once it has applied all committed entries. If a restore is interrupted, the next leader
//! that has the export starts over. The export is also read at startup, so that an unusable file is reported
//! immediately.

use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::ClusterId;
use leasehold_store_core::machine::{Bootstrap, Command, CommandBatch, OldRows, Outcome, RestoreOptions};
use leasehold_store_formats::export::{self, Export, ExportError};
use leasehold_store_raft::RaftNode;

use crate::replica::{Replica, SharedReplica, lock};

/// Approximate size of the rows in one log entry.
const CHUNK_BYTES: usize = 1 << 20;

/// Options for restoring a cluster from an export.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreFrom {
    /// The export of the old cluster.
    pub file: PathBuf,
    /// Override: grant ranges immediately, although the old cluster's promises may not have expired.
    pub without_waiting: bool,
    /// The network has not changed since the export, so very large pools can grant ranges immediately.
    pub same_network: bool,
}

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BootstrapError {
    /// A temporary failure.
    Retry,
    /// This node cannot bootstrap with its current options. It reports the reason and stops.
    Fatal(String),
}

/// Reads an export and checks that it belongs to `cluster`.
pub(crate) fn read_export(file: &Path, cluster: &str) -> Result<Export, ExportError> {
    let export = export::read(file)?;
    if export.header.cluster != cluster {
        let detail = format!(
            "the file is from cluster `{}`, but this node is configured for `{cluster}`: correct the node \
             file, or use another export",
            export.header.cluster
        );
        return Err(ExportError::Damaged { path: file.to_owned(), detail });
    }
    Ok(export)
}

pub(crate) async fn bootstrap(
    node: &RaftNode<Replica>,
    replica: &SharedReplica,
    cluster: &str,
    restore: Option<&RestoreFrom>,
) -> Result<(), BootstrapError> {
    let is_restoring = lock(replica).machine.is_restoring();
    match restore {
        None if is_restoring => Err(BootstrapError::Fatal(
            "a restore was interrupted: start this node with the same --restore FILE, or start over with \
             empty data directories"
                .to_owned(),
        )),
        None => bootstrap_empty(node, cluster).await,
        Some(from) => {
            let export = read_export(&from.file, cluster).map_err(|error| unusable(&error))?;
            restore_export(node, replica, cluster, export, from).await
        }
    }
}

fn unusable(why: &dyn std::fmt::Display) -> BootstrapError {
    BootstrapError::Fatal(format!("cannot restore the cluster: {why}"))
}

async fn bootstrap_empty(node: &RaftNode<Replica>, cluster: &str) -> Result<(), BootstrapError> {
    let server_duid_seed = random_bytes()?;
    let params = Bootstrap {
        id: ClusterId::from_random(random_bytes()?),
        cluster: cluster.to_owned(),
        incarnation: 1,
        server_duid_seed,
        restored: None,
    };
    if propose(node, Command::Bootstrap(params)).await != Some(Outcome::Bootstrapped) {
        return Err(BootstrapError::Retry);
    }
    tracing::info!(event = "cluster_founded", cluster = %cluster, "cluster bootstrapped");
    Ok(())
}

fn random_bytes<const N: usize>() -> Result<[u8; N], BootstrapError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| {
        BootstrapError::Fatal(format!("cannot get random numbers to bootstrap the cluster: {error}"))
    })?;
    Ok(bytes)
}

async fn restore_export(
    node: &RaftNode<Replica>,
    replica: &SharedReplica,
    cluster: &str,
    export: Export,
    from: &RestoreFrom,
) -> Result<(), BootstrapError> {
    let Export { header, rows } = export;
    let seed = <[u8; 16]>::try_from(header.server_duid_seed.as_slice());
    let incarnation = u16::try_from(header.incarnation.saturating_add(1));
    let (Ok(server_duid_seed), Ok(incarnation)) = (seed, incarnation) else {
        return Err(unusable(&"invalid header; use another node's export"));
    };
    let total = rows.len();
    for (index, rows) in chunks(rows).into_iter().enumerate() {
        match propose(node, Command::RestoreRows { first: index == 0, rows: OldRows(rows) }).await {
            Some(Outcome::RowsStaged) => {}
            Some(Outcome::RowRefused(detail)) => return Err(unusable(&detail)),
            _ => return Err(BootstrapError::Retry),
        }
    }
    let without_waiting = from.without_waiting;
    let ahead_seed =
        if from.same_network { NonZeroU64::new(u64::from_be_bytes(random_bytes()?) | 1) } else { None };
    let restored = Some(RestoreOptions { without_waiting, ahead_seed, ..RestoreOptions::default() });
    let params = Bootstrap {
        id: ClusterId::from_random(random_bytes()?),
        cluster: cluster.to_owned(),
        incarnation,
        server_duid_seed,
        restored,
    };
    if propose(node, Command::Bootstrap(params)).await != Some(Outcome::Bootstrapped) {
        return Err(BootstrapError::Retry);
    }
    let replica = lock(replica);
    let not_held: Vec<&str> = replica.machine.pools_ahead().collect();
    let held_for = replica.machine.grants_held_until().saturating_since(replica.machine.time());
    if without_waiting {
        // Log reference: The cluster was restored with `--without-waiting`, so an address may be assigned twice.
        // Watch `leasehold admin conflicts`.
        tracing::warn!(
            event = "restored_without_waiting",
            rows = total,
            incarnation,
            "cluster restored with --without-waiting: new clients are served immediately, and an address \
             may be assigned twice"
        );
    } else if replica.machine.grants_held_until() == ClusterTime::NEVER {
        // Log reference: The cluster was restored, and new leases are suspended indefinitely because a pool has
        // unlimited autonomy or lifetimes. Restore again with `--same-network` or `--without-waiting`.
        tracing::warn!(
            event = "restored_held_for_ever",
            rows = total,
            incarnation,
            ?not_held,
            "cluster restored, but new leases are suspended indefinitely because a pool has unlimited \
             autonomy or lifetimes; only the pools in `not_held` serve new clients"
        );
    } else {
        // Log reference: The cluster was restored. New leases are suspended for `held_for_secs`, except in the
        // pools listed in `not_held`. See docs/guides/recovery.md.
        tracing::warn!(
            event = "restored",
            rows = total,
            incarnation,
            held_for_secs = held_for.as_secs(),
            ?not_held,
            "cluster restored: known leases can be renewed, but new leases are suspended until the old \
             cluster's leases have expired"
        );
    }
    Ok(())
}

fn chunks(rows: Vec<(Vec<u8>, Vec<u8>)>) -> Vec<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut chunks = Vec::new();
    let (mut chunk, mut bytes) = (Vec::new(), 0);
    for (key, value) in rows {
        bytes += key.len() + value.len();
        chunk.push((key, value));
        if bytes >= CHUNK_BYTES {
            chunks.push(std::mem::take(&mut chunk));
            bytes = 0;
        }
    }
    if !chunk.is_empty() {
        chunks.push(chunk);
    }
    chunks
}

async fn propose(node: &RaftNode<Replica>, command: Command) -> Option<Outcome> {
    let batch = CommandBatch::new(ClusterTime::ZERO, vec![command]);
    let outcomes = node.propose(batch.encode().into()).await.ok()?;
    outcomes.into_iter().next()
}

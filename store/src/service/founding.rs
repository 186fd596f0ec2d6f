//! Founding a cluster, either blank or from the export of an old one whose quorum is lost for good.
//!
//! Owns the order of commands. Does not know what they change. The first leader founds the cluster, once it has applied
//! everything committed. If it breaks off, the next leader that was given the export begins again. The export is also
//! read before the node starts, so that an unusable file is reported at once.

use super::export::{self, Export, ExportError};
use super::replica::{Replica, SharedReplica, lock};
use crate::raft::RaftNode;
use leasehold_proto::time::ClusterTime;
use leasehold_store_core::machine::{Command, CommandBatch, Found, OldRows, Outcome, Restored};
use std::num::NonZeroU64;
use std::path::{Path, PathBuf};

/// The approximate size of the rows in one entry, in octets.
const PIECE_BYTES: usize = 1 << 20;

/// The export from which a cluster is founded, and how.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreFrom {
    /// The export of the old cluster.
    pub file: PathBuf,
    /// Grant ranges at once. An override: what the old cluster's frontends promised may still be in force.
    pub without_waiting: bool,
    /// The network was not changed after the export. Then very large pools grant at once.
    pub same_network: bool,
}

/// Why the cluster is not founded.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum FoundingError {
    /// It cannot be founded now. The node tries again.
    Retry,
    /// This node cannot found it as it was started. The node says why, and stops.
    Fatal(String),
}

/// Reads an export, and checks that it is of the cluster with this name.
///
/// # Errors
/// [`ExportError`]: the file does not exist, is no export, is damaged, or is of another cluster.
pub(super) fn read_export(file: &Path, cluster: &str) -> Result<Export, ExportError> {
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

/// Founds the cluster.
pub(super) async fn found(
    node: &RaftNode<Replica>,
    replica: &SharedReplica,
    cluster: &str,
    restore: Option<&RestoreFrom>,
) -> Result<(), FoundingError> {
    let is_restoring = lock(replica).machine.is_restoring();
    match restore {
        None if is_restoring => Err(FoundingError::Fatal(
            "a restore was interrupted: start this node with the same --restore FILE, or start over with \
             empty data directories"
                .to_owned(),
        )),
        None => found_blank(node, cluster).await,
        Some(from) => {
            let export = read_export(&from.file, cluster).map_err(|error| unusable(&error))?;
            found_from(node, replica, cluster, export, from).await
        }
    }
}

fn unusable(why: &dyn std::fmt::Display) -> FoundingError {
    FoundingError::Fatal(format!("cannot restore the cluster: {why}"))
}

async fn found_blank(node: &RaftNode<Replica>, cluster: &str) -> Result<(), FoundingError> {
    let server_duid_seed = random_octets()?;
    let found = Found { cluster: cluster.to_owned(), incarnation: 1, server_duid_seed, restored: None };
    if propose(node, Command::Found(found)).await != Some(Outcome::Founded) {
        return Err(FoundingError::Retry);
    }
    tracing::info!(event = "cluster_founded", cluster = %cluster, "cluster bootstrapped");
    Ok(())
}

fn random_octets<const N: usize>() -> Result<[u8; N], FoundingError> {
    let mut octets = [0; N];
    getrandom::fill(&mut octets).map_err(|error| {
        FoundingError::Fatal(format!("cannot get random numbers to bootstrap the cluster: {error}"))
    })?;
    Ok(octets)
}

async fn found_from(
    node: &RaftNode<Replica>,
    replica: &SharedReplica,
    cluster: &str,
    export: Export,
    from: &RestoreFrom,
) -> Result<(), FoundingError> {
    let Export { header, rows } = export;
    let seed = <[u8; 16]>::try_from(header.server_duid_seed.as_slice());
    let incarnation = u16::try_from(header.incarnation.saturating_add(1));
    let (Ok(server_duid_seed), Ok(incarnation)) = (seed, incarnation) else {
        return Err(unusable(&"invalid header; use another node's export"));
    };
    let total = rows.len();
    for (place, rows) in pieces(rows).into_iter().enumerate() {
        match propose(node, Command::RestoreRows { first: place == 0, rows: OldRows(rows) }).await {
            Some(Outcome::RowsTaken) => {}
            Some(Outcome::RowRefused(detail)) => return Err(unusable(&detail)),
            _ => return Err(FoundingError::Retry),
        }
    }
    let without_waiting = from.without_waiting;
    let ahead_seed =
        if from.same_network { NonZeroU64::new(u64::from_be_bytes(random_octets()?) | 1) } else { None };
    let restored = Some(Restored { without_waiting, ahead_seed });
    let found = Found { cluster: cluster.to_owned(), incarnation, server_duid_seed, restored };
    if propose(node, Command::Found(found)).await != Some(Outcome::Founded) {
        return Err(FoundingError::Retry);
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

fn pieces(rows: Vec<(Vec<u8>, Vec<u8>)>) -> Vec<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut pieces = Vec::new();
    let (mut piece, mut bytes) = (Vec::new(), 0);
    for (key, value) in rows {
        bytes += key.len() + value.len();
        piece.push((key, value));
        if bytes >= PIECE_BYTES {
            pieces.push(std::mem::take(&mut piece));
            bytes = 0;
        }
    }
    if !piece.is_empty() {
        pieces.push(piece);
    }
    pieces
}

async fn propose(node: &RaftNode<Replica>, command: Command) -> Option<Outcome> {
    let batch = CommandBatch::new(ClusterTime::ZERO, vec![command]);
    let outcomes = node.propose(batch.encode().into()).await.ok()?;
    outcomes.into_iter().next()
}

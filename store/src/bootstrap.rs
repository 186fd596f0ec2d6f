//! Bootstraps a cluster: from a saved plan, else from `--restore`, else empty if the node file allows it.
//!
//! [`formation`] makes the nodes agree on this before Raft starts. The first leader then calls [`bootstrap`] once it
//! has applied all committed entries. If a restore is interrupted, the next leader starts over.

use std::fmt::Display;

use data_encoding::HEXLOWER;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use leasehold_store_core::machine::{
    Bootstrap, Command, CommandBatch, OldRows, Outcome, RestoreOptions,
};
use leasehold_store_formats::export::{Export, ExportError};
use leasehold_store_raft::{Formation, NodeAddress, RaftNode};
use prost::Message;
use sha2::{Digest, Sha256};

use crate::clock;
use crate::config::{StartError, StoreConfig};
use crate::first_start;
use crate::plans::{Plans, export_of};
use crate::replica::Replica;
use crate::restore_file::{RestoreFrom, fingerprint, read_export};

/// Approximate size of the rows in one log entry.
const CHUNK_BYTES: usize = 1 << 20;

#[derive(Debug, PartialEq, Eq)]
pub(crate) enum BootstrapError {
    /// A temporary failure.
    Retry,
    /// This node cannot bootstrap with its current options. It reports the reason and stops.
    Fatal(String),
}

/// Determines the cluster that this node may bootstrap. If it has a new plan, its data is moved aside. Blocks.
pub(crate) fn formation(config: &StoreConfig) -> Result<Formation, StartError> {
    if let Some(plan) = Plans::new(&config.data_dir)
        .activate(&config.limits)
        .map_err(StartError::Plan)?
    {
        let digest = HEXLOWER.encode(&Sha256::digest(plan.encode_to_vec())[..8]);
        let members = plan.members.into_iter().map(|m| NodeAddress {
            name: m.name,
            address: m.address,
        });
        return Ok(Formation::Planned {
            plan: format!("has recovery plan {digest}"),
            incarnation: plan.incarnation,
            members: members.collect(),
        });
    }

    let advice = match config.restore.as_ref().map(|from| restore_formation(config, from)) {
        // A node that has a log may belong to a cluster, and then needs no export.
        Some(Err(error)) if config.data_dir.join("log").exists() => StartError::Export(error).to_string(),
        Some(result) => return Ok(result?),
        None if first_start::is_allowed(config) => {
            return Ok(Formation::Listed { plan: String::new() });
        }
        None => "this node is empty and has found no cluster to join. At a new site, run `leasehold \
                 status` with the profile from `leasehold init`, or `leasehold recover --new-cluster`. If the store's data was lost, leave the \
                 frontends running and run `leasehold recover`"
            .to_owned(),
    };
    Ok(Formation::JoinOnly { advice })
}

fn restore_formation(config: &StoreConfig, from: &RestoreFrom) -> Result<Formation, ExportError> {
    let fingerprint = fingerprint(&read_export(&from.file, &config.cluster)?);
    if !config.bootstrap && from.is_used(&fingerprint)? {
        let file = from.file.display();
        let advice = format!(
            "--restore ignored: {file} has already been restored. If that cluster was lost too, leave the \
             frontends running and run `leasehold recover` with your latest backup"
        );
        return Ok(Formation::JoinOnly { advice });
    }
    Ok(Formation::Listed {
        plan: from.describe(&fingerprint),
    })
}

pub(crate) async fn bootstrap(
    node: &RaftNode<Replica>,
    config: &StoreConfig,
) -> Result<(), BootstrapError> {
    let plans = Plans::new(&config.data_dir);
    let v1::SavedPlan { plan, call } = plans.active().map_err(unusable)?.unwrap_or_default();
    let is_restoring = node.replica().lock().machine.is_restoring();
    let is_first_start =
        config.bootstrap_until_unix_secs.is_some() && !first_start::had_cluster(config);
    let cluster_id = ClusterId::from_random(random_bytes()?).0;

    let empty = v1::RecoveryPlan {
        cluster_id,
        incarnation: 1,
        ..Default::default()
    };

    let (plan, export) = match (plan, &config.restore) {
        (Some(plan), _) => {
            let export = export_of(&plan)
                .map(|digest| read_export(&plans.export_file(digest), &config.cluster));
            (plan, export.transpose().map_err(unusable)?)
        }
        (None, Some(from)) => {
            let export = read_export(&from.file, &config.cluster).map_err(unusable)?;
            if !config.bootstrap {
                from.mark_used(&fingerprint(&export)).map_err(unusable)?;
            }
            let RestoreFrom {
                same_network,
                without_waiting,
                ..
            } = *from;
            let restore = Some(v1::PlanRestore {
                same_network,
                without_waiting,
                ..Default::default()
            });
            (v1::RecoveryPlan { restore, ..empty }, Some(export))
        }
        // The time limit applied when the nodes formed the cluster.
        (None, None) if (config.bootstrap || is_first_start) && !is_restoring => (empty, None),
        (None, None) => {
            return Err(BootstrapError::Fatal(
                "a restore was interrupted: start this node with the same --restore FILE, or start it with \
                 an empty data directory and run `leasehold recover`"
                    .to_owned(),
            ));
        }
    };

    let params = parameters(
        &config.cluster,
        &plan,
        export.as_ref().map(|export| &export.header),
    )?;
    let incarnation = params.incarnation;

    let rows = export.map(|Export { rows, .. }| rows).unwrap_or_default();
    let total = rows.len();
    for (index, rows) in chunks(rows).into_iter().enumerate() {
        match propose(
            node,
            Command::RestoreRows {
                first: index == 0,
                rows: OldRows(rows),
            },
        )
        .await
        {
            Some(Outcome::RowsStaged) => {}
            Some(Outcome::RowRefused(detail)) => return Err(unusable(detail)),
            _ => return Err(BootstrapError::Retry),
        }
    }

    if propose(node, Command::Bootstrap(params)).await != Some(Outcome::Bootstrapped) {
        return Err(BootstrapError::Retry);
    }

    let mut replica = node.replica().lock();
    if let Some(call) = call {
        replica.audit_queue.push_ended(&call);
    }

    match plan.restore {
        Some(restore) => log_restored(&replica, total, incarnation, restore.without_waiting),
        None => {
            tracing::info!(event = "cluster_founded", cluster = %config.cluster, "cluster bootstrapped")
        }
    }
    Ok(())
}

fn unusable(why: impl Display) -> BootstrapError {
    BootstrapError::Fatal(format!("cannot restore the cluster: {why}"))
}

fn random_bytes<const N: usize>() -> Result<[u8; N], BootstrapError> {
    let mut bytes = [0; N];
    getrandom::fill(&mut bytes).map_err(|error| {
        BootstrapError::Fatal(format!(
            "cannot get random numbers to bootstrap the cluster: {error}"
        ))
    })?;
    Ok(bytes)
}

fn parameters(
    cluster: &str,
    plan: &v1::RecoveryPlan,
    header: Option<&v1::ExportHeader>,
) -> Result<Bootstrap, BootstrapError> {
    let seed = header.map_or(Ok(random_bytes()?), |old| {
        <[u8; 16]>::try_from(old.server_duid_seed.as_slice())
    });

    // Each restore increases the incarnation, even if the plan asks for a lower one.
    let incarnation = header
        .map_or(0, |old| old.incarnation.saturating_add(1))
        .max(plan.incarnation);
    let (Ok(server_duid_seed), Ok(incarnation)) = (seed, u16::try_from(incarnation)) else {
        return Err(unusable("invalid header; use another node's export"));
    };

    let restored = plan.restore.as_ref().map(|restore| RestoreOptions {
        without_waiting: restore.without_waiting,
        same_network: restore.same_network,
        ahead_seed: None,
        age: header.and_then(|old| old.age(clock::unix_ms())),
        trust_renewals: restore.trust_renewals || restore.without_waiting,
        predecessors: restore
            .predecessors
            .iter()
            .copied()
            .map(ClusterId)
            .collect(),
    });

    let id = ClusterId(plan.cluster_id);
    Ok(Bootstrap {
        id,
        cluster: cluster.to_owned(),
        incarnation,
        server_duid_seed,
        restored,
    })
}

fn log_restored(replica: &Replica, total: usize, incarnation: u16, without_waiting: bool) {
    let not_held: Vec<&str> = replica.machine.pools_not_held().collect();
    let held_until = replica
        .machine
        .held_pools()
        .into_values()
        .max()
        .unwrap_or_default();
    let held_for = held_until.saturating_since(replica.machine.time());

    if without_waiting {
        // Log reference: The cluster was restored with `--without-waiting`, so an address may be assigned twice.
        // Watch `leasehold conflicts`.
        tracing::warn!(
            event = "restored_without_waiting",
            rows = total,
            incarnation,
            "cluster restored with --without-waiting: new clients are served immediately, and an address \
             may be assigned twice"
        );
    } else if replica.machine.network().is_none() {
        tracing::info!(
            event = "restored_without_network",
            incarnation,
            "cluster restored: waiting for the frontends to hand over the network configuration and leases"
        );
    } else if held_until == ClusterTime::NEVER {
        // Log reference: The cluster was restored, and pools are closed indefinitely because a pool has
        // unlimited autonomy or lifetimes. If the frontends cannot hand over their leases, see
        // docs/guides/recovery.md#overrides.
        tracing::warn!(
            event = "restored_held_for_ever",
            rows = total,
            incarnation,
            ?not_held,
            "cluster restored, but pools are closed indefinitely because a pool has unlimited \
             autonomy or lifetimes; only the pools in `not_held` serve new clients"
        );
    } else {
        // Log reference: The cluster was restored. Pools are closed to new clients for up to `held_for_secs`, except
        // those listed in `not_held`. See docs/guides/recovery.md.
        tracing::warn!(
            event = "restored",
            rows = total,
            incarnation,
            held_for_secs = held_for.as_secs(),
            ?not_held,
            "cluster restored: known leases can be renewed; pools that are not in `not_held` are closed to new \
             clients until the frontends have handed over or the old cluster's leases have expired"
        );
    }
}

fn chunks(rows: Vec<(Vec<u8>, Vec<u8>)>) -> Vec<Vec<(Vec<u8>, Vec<u8>)>> {
    let mut chunks = Vec::new();
    let mut chunk = Vec::new();
    let mut bytes = 0;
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

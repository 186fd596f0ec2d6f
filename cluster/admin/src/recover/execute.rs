//! Carries out a plan and waits for the result.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use leasehold_client::{Poller, StoreAccess, retry_during_election};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_common::progress::with_spinner;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use leasehold_store_core::recovery::{
    Node, Options, Plan, Restore, Source, Survey, Takeover, resumed,
};
use leasehold_store_formats::export::Export;
use tonic::{Code, Status};

use super::access::revokes_tokens;
use super::survey::client;

const PIECE_BYTES: usize = 256 << 10;
/// The handover continues after this time, but the command stops waiting for it.
const HANDOVER_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) async fn run(
    access: &StoreAccess,
    survey: &Survey,
    sources: &[Source],
    plan: &Plan,
    options: &Options,
) -> Result<v1::StatusAnswer, Failure> {
    let cluster_id = random_id()?;
    let members = survey.nodes.iter().map(member).collect();
    let running_id = survey
        .leader()
        .map_or(0, |leader| leader.state().cluster_id);

    // Only the plans that start a cluster continue below, each with the frontends whose leases to
    // wait for.
    let (plan, frontends) = match plan {
        Plan::Nothing => return wait(access, running_id, BTreeSet::new()).await,
        Plan::Override => {
            let request = v1::SkipRecoveryRequest {};
            retry_during_election(async || {
                access
                    .call(async |mut store| store.skip_recovery(request).await)
                    .await
            })
            .await?;
            return wait(access, running_id, BTreeSet::new()).await;
        }
        Plan::Amend => return override_wait(access, running_id, &options.to_request()).await,
        Plan::TakeOver(takeover) => return take_over(access, survey, takeover, options).await,
        Plan::Resume(plan) => {
            let frontends = survey
                .frontends()
                .into_iter()
                .filter_map(|(name, session)| session.map(|_| name));
            (resumed(survey, plan, cluster_id), frontends.collect())
        }
        &Plan::NewCluster { incarnation } => (
            v1::RecoveryPlan {
                cluster_id,
                incarnation,
                members,
                restore: None,
            },
            BTreeSet::new(),
        ),
        Plan::Restore(plan) => {
            let restore = Some(v1::PlanRestore {
                export: with_spinner("uploading the data", upload(access, survey, sources, plan))
                    .await?,
                predecessors: plan.predecessors(random_id()?),
                same_network: options.same_network,
                without_waiting: options.without_waiting,
                trust_renewals: options.trust_renewals,
            });
            (
                v1::RecoveryPlan {
                    cluster_id,
                    incarnation: plan.incarnation,
                    members,
                    restore,
                },
                plan.survivors.clone(),
            )
        }
    };

    let replace_running = survey.nodes.iter().any(|node| node.state().is_leader);
    for node in &survey.nodes {
        let request = v1::StartPlanRequest {
            plan: Some(plan.clone()),
            inspected: node.info.state,
            replace_running,
            revoke_tokens: revokes_tokens(survey, options),
        };
        client(node, access)?
            .start_plan(request)
            .await
            .map_err(|status| interrupted(node, &status))?;
    }

    let status = wait(access, plan.cluster_id, frontends).await?;
    if !options.opens_pools() {
        return Ok(status);
    }

    // The plan has carried the other options.
    let request = v1::OverrideWaitRequest {
        same_network: false,
        trust_renewals: false,
        ..options.to_request()
    };
    override_wait(access, plan.cluster_id, &request)
        .await
        .map_err(|failure| Failure {
            message: format!("The cluster was restored, but no pool was opened: {failure}"),
            ..failure
        })
}

async fn take_over(
    access: &StoreAccess,
    survey: &Survey,
    takeover: &Takeover,
    options: &Options,
) -> Result<v1::StatusAnswer, Failure> {
    let node = &survey.nodes[takeover.survivor];
    let request = v1::TakeOverRequest {
        lost_raft_id: takeover.lost_raft_id,
        last_index: node.state().last_index,
        without_witness: options.without_witness,
    };
    let survivor = StoreAccess::new(vec![node.address.clone()], access.security().clone());

    let poller = Poller::start();
    loop {
        match client(node, access)?.take_over(request).await {
            Ok(response) if response.get_ref().is_complete => break,
            Err(status) if status.code() == Code::Aborted => {
                let name = &node.info.name;
                let message = format!("{name} has not taken over: {}.", status.message());
                return Err(Failure::new(ExitKind::NeedsAttention, message));
            }
            Err(status)
                if matches!(
                    status.code(),
                    Code::PermissionDenied | Code::Unauthenticated
                ) =>
            {
                return Err(interrupted(node, &status));
            }
            // The restart breaks connections.
            Ok(_) | Err(_) => {
                poller
                    .wait(&format!("waiting for {} to restart", node.info.name))
                    .await?
            }
        }
    }

    let status = retry_during_election(async || {
        survivor
            .call(async |mut store| store.status(v1::StatusRequest { stale: false }).await)
            .await
    });
    Ok(status.await?)
}

async fn override_wait(
    access: &StoreAccess,
    cluster_id: u64,
    request: &v1::OverrideWaitRequest,
) -> Result<v1::StatusAnswer, Failure> {
    retry_during_election(async || {
        access
            .call(async |mut store| store.override_wait(request.clone()).await)
            .await
    })
    .await?;
    wait(access, cluster_id, BTreeSet::new()).await
}

fn random_id() -> Result<u64, Failure> {
    let mut bytes = [0; 8];
    getrandom::fill(&mut bytes)
        .map_err(|error| Failure::other(format!("cannot get random numbers: {error}")))?;
    Ok(ClusterId::from_random(bytes).0)
}

fn member(node: &Node) -> v1::PlanMember {
    v1::PlanMember {
        name: node.info.name.clone(),
        address: node.info.address.clone(),
    }
}

/// Saves the source on every node before any of them sets its data aside. Returns its digest.
async fn upload(
    access: &StoreAccess,
    survey: &Survey,
    sources: &[Source],
    plan: &Restore,
) -> Result<Vec<u8>, Failure> {
    let mut digest = Vec::new();
    let Some(source) = plan.source.map(|index| &sources[index]) else {
        return Ok(digest);
    };

    let bytes = Export {
        header: source.header.clone(),
        rows: source.rows.clone(),
    }
    .encode();

    for node in &survey.nodes {
        let pieces: Vec<_> = bytes
            .chunks(PIECE_BYTES)
            .map(|piece| v1::BackupPiece {
                octets: piece.to_vec(),
            })
            .collect();
        let response = client(node, access)?
            .upload_export(tokio_stream::iter(pieces))
            .await;
        digest = response
            .map_err(|status| interrupted(node, &status))?
            .into_inner()
            .export;
    }
    Ok(digest)
}

fn interrupted(node: &Node, status: &Status) -> Failure {
    let kind = if status.code() == Code::Unavailable {
        ExitKind::Unreachable
    } else {
        ExitKind::Refused
    };
    let name = &node.info.name;
    let why = status.message();
    Failure::new(
        kind,
        format!("{name}: {why}\nThe recovery is incomplete. Run this command again to continue."),
    )
}

/// Waits until the cluster runs and these frontends have handed over their leases.
async fn wait(
    access: &StoreAccess,
    cluster_id: u64,
    mut frontends: BTreeSet<String>,
) -> Result<v1::StatusAnswer, Failure> {
    let poller = Poller::start();
    let access = access.sticky();
    let mut running_since = None;

    loop {
        let status = access
            .call(async |mut store| store.status(v1::StatusRequest { stale: false }).await)
            .await;
        let Some(status) = status.ok().filter(|status| status.cluster_id == cluster_id) else {
            poller
                .wait("waiting for the store nodes to form the cluster")
                .await?;
            continue;
        };

        frontends.retain(|name| !status.frontends_handed_over.contains(name));
        if frontends.is_empty() {
            return Ok(status);
        }

        let reason = format!(
            "waiting for the leases of {}",
            Vec::from_iter(frontends.clone()).join(", ")
        );
        if running_since.get_or_insert_with(Instant::now).elapsed() > HANDOVER_TIMEOUT {
            output::eprint(format_args!(
                "warning: the store is still {reason}; leave the frontends running"
            ));
            return Ok(status);
        }
        poller.wait(&reason).await?;
    }
}

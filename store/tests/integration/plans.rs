//! Moves nodes to a new cluster with the `Recovery` service.

use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::recovery_client::RecoveryClient;
use leasehold_store::StopReason;
use tokio_stream::StreamExt;
use tonic::Code;
use tonic::transport::Channel;

use super::cluster::{Cluster, TIMEOUT, network, until};
use super::frontend::{Connection, Frontend};

const NEW_ID: u64 = 77;

fn client(cluster: &Cluster, node: &str) -> RecoveryClient<Channel> {
    RecoveryClient::new(cluster.channel(node, Role::Admin, "root"))
}

async fn inspect(cluster: &Cluster, node: &str) -> v1::InspectAnswer {
    client(cluster, node)
        .inspect(v1::InspectRequest {})
        .await
        .unwrap()
        .into_inner()
}

async fn download(cluster: &Cluster, node: &str) -> Vec<v1::BackupPiece> {
    let pieces = client(cluster, node)
        .download_export(v1::DownloadExportRequest {})
        .await
        .unwrap();
    pieces.into_inner().map(Result::unwrap).collect().await
}

async fn upload(
    cluster: &Cluster,
    node: &str,
    pieces: Vec<v1::BackupPiece>,
) -> Result<Vec<u8>, Code> {
    let response = client(cluster, node)
        .upload_export(tokio_stream::iter(pieces))
        .await;
    response
        .map(|response| response.into_inner().export)
        .map_err(|status| status.code())
}

async fn request(
    cluster: &Cluster,
    node: &str,
    members: &[&str],
    export: &[u8],
) -> v1::StartPlanRequest {
    let member = |name: &&str| v1::PlanMember {
        name: (*name).into(),
        address: cluster.address(name),
    };
    let plan = v1::RecoveryPlan {
        cluster_id: NEW_ID,
        incarnation: 5,
        members: members.iter().map(member).collect(),
        restore: Some(v1::PlanRestore {
            export: export.to_vec(),
            ..Default::default()
        }),
    };
    v1::StartPlanRequest {
        plan: Some(plan),
        inspected: inspect(cluster, node).await.state,
        replace_running: true,
        revoke_tokens: false,
    }
}

/// Does what the binary does when the node asks for a restart.
async fn restart(cluster: &mut Cluster, node: &str) {
    assert_eq!(
        tokio::time::timeout(TIMEOUT, cluster.running[node].wait()).await,
        Ok(StopReason::Restart)
    );
    cluster.kill(node).await;
    cluster.launch(node).await;
}

async fn expect_joined(cluster: &Cluster, node: &str) {
    let dir = cluster.dir.path().join(node);
    until("the plan to be removed", || {
        std::fs::read_dir(dir.join("recovery")).unwrap().count() == 0
    })
    .await;
    until("a vote", || cluster.running[node].metrics_now().is_voter()).await;
    assert_eq!(
        inspect(cluster, node).await.state.unwrap().cluster_id,
        NEW_ID
    );
    assert!(dir.join("replaced-1/log").exists() && !dir.join("replaced-2").exists());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn survivor_restores_its_whole_log_and_old_members_join_when_they_return() {
    let mut cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let survivor = cluster.leader().await;
    let names = ["s1", "s2", "s3"];
    let applied = cluster.running[&survivor].metrics_now().applied;
    until("replication", || {
        cluster
            .running
            .values()
            .all(|node| node.metrics_now().applied >= applied)
    })
    .await;
    for name in names {
        cluster.kill(name).await;
    }
    // After a power failure, the state database can be far behind the log.
    std::fs::remove_file(cluster.dir.path().join(&survivor).join("state.current")).unwrap();
    cluster.launch(&survivor).await;
    let export = upload(&cluster, &survivor, download(&cluster, &survivor).await)
        .await
        .unwrap();
    let start = request(&cluster, &survivor, &[&survivor], &export).await;
    client(&cluster, &survivor)
        .start_plan(start.clone())
        .await
        .unwrap();
    restart(&mut cluster, &survivor).await;
    expect_joined(&cluster, &survivor).await;
    client(&cluster, &survivor)
        .start_plan(start)
        .await
        .expect("a retry has no effect");
    let status = cluster
        .admin(async |mut admin| admin.status(v1::StatusRequest::default()).await)
        .await;
    assert_eq!((status.incarnation, status.network_version), (5, 1));

    // Together, the other two would be a quorum of the old cluster.
    let others = || names.into_iter().filter(|name| *name != survivor);
    for name in others() {
        cluster.launch(name).await;
    }
    for name in others() {
        restart(&mut cluster, name).await;
        expect_joined(&cluster, name).await;
    }
    let audit = cluster
        .admin(async |mut admin| admin.list_audit(v1::ListAuditRequest::default()).await)
        .await;
    assert!(
        format!("{audit:?}").contains("restore as cluster"),
        "{audit:?}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn plan_survives_a_restart_and_does_not_rejoin_the_running_cluster() {
    let mut cluster = Cluster::start(None).await;
    let pieces = download(&cluster, &cluster.leader().await).await;
    let names = ["s1", "s2", "s3"];
    for name in names {
        let export = upload(&cluster, name, pieces.clone()).await.unwrap();
        let start = request(&cluster, name, &names, &export).await;
        client(&cluster, name)
            .start_plan(start.clone())
            .await
            .unwrap();
        restart(&mut cluster, name).await;
        if name == "s1" {
            cluster.apply_network(network()).await;
            cluster.kill(name).await;
            cluster.launch(name).await;
            let mut connection = Connection::open(cluster.channel(name, Role::Frontend, "fe-a"))
                .await
                .unwrap();
            connection
                .send_message(&Frontend::new("fe-a").hello())
                .await;
            connection.refused().await;
            let waiting = inspect(&cluster, name).await;
            assert_eq!((waiting.plan, waiting.exports), (start.plan, vec![export]));
            assert_eq!((waiting.members.len(), waiting.hellos.len()), (0, 1));
        }
    }
    for name in names {
        expect_joined(&cluster, name).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn invalid_or_outdated_requests_change_nothing() {
    let cluster = Cluster::start(None).await;
    let node = &cluster.leader().await;
    let mut pieces = download(&cluster, node).await;
    pieces[0].octets.pop();
    assert_eq!(
        upload(&cluster, node, pieces).await,
        Err(Code::InvalidArgument)
    );
    let valid = request(&cluster, node, &[node], &[]).await;
    cluster.apply_network(network()).await;
    let refusal = async |change: fn(&mut v1::StartPlanRequest)| {
        let mut start = valid.clone();
        change(&mut start);
        client(&cluster, node)
            .start_plan(start)
            .await
            .unwrap_err()
            .code()
    };
    assert_eq!(
        refusal(|start| start.replace_running = false).await,
        Code::Aborted
    );
    assert_eq!(refusal(|start| start.inspected = None).await, Code::Aborted);
    assert_eq!(
        refusal(|start| start.plan.as_mut().unwrap().incarnation = 1).await,
        Code::InvalidArgument
    );
    assert_eq!(
        refusal(|start| start.plan.as_mut().unwrap().members.clear()).await,
        Code::InvalidArgument
    );
    let not_uploaded = request(&cluster, node, &[node], &[1; 32]).await;
    let refused = client(&cluster, node)
        .start_plan(not_uploaded)
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    let after = inspect(&cluster, node).await;
    assert_eq!((after.plan, after.exports.len()), (None, 0));
    cluster.stop().await;
}

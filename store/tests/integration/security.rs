//! Certificates, roles, and nodes that are refused.

use super::ca::TestCa;
use super::cluster::{Cluster, TIMEOUT, addresses, network};
use super::frontend::{Connection, Frontend};
use leasehold_model::session::RefusalReason;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::admin_client::AdminClient;
use leasehold_proto_grpc::tls::SecurityConfig;
use leasehold_store::{StartError, StopReason, StoreHandle, StoreProcess};
use std::time::Duration;
use tonic::Code;

// Covers FO-301, FO-305.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn certificate_determines_permissions() {
    let cluster = Cluster::start(Some(TestCa::new())).await;
    cluster.apply_network(network()).await;
    let leader = cluster.leader().await;

    // A frontend acts only as itself.
    let mut connection = Connection::open(cluster.channel(&leader, Role::Frontend, "fe-b"))
        .await
        .unwrap();
    connection
        .send_message(&Frontend::new("fe-a").hello())
        .await;
    let refused = connection.refused().await;
    assert_eq!(refused.reason, RefusalReason::Forbidden);
    assert!(
        refused.detail.contains("frontend/fe-b") && refused.detail.contains("fe-a"),
        "{}",
        refused.detail
    );
    // An administrator cannot have a session.
    let mut connection = Connection::open(cluster.channel(&leader, Role::Admin, "root"))
        .await
        .unwrap();
    connection
        .send_message(&Frontend::new("fe-a").hello())
        .await;
    assert_eq!(connection.refused().await.reason, RefusalReason::Forbidden);

    let code = async |role: Role, change: bool| {
        let mut admin = AdminClient::new(cluster.channel(&leader, role, "somebody"));
        let result = if change {
            let request = v1::ApplyNetworkRequest {
                network: Some(network()),
                ..Default::default()
            };
            admin.apply_network(request).await.map(drop)
        } else {
            admin
                .status(v1::StatusRequest { stale: true })
                .await
                .map(drop)
        };
        result.err().map(|status| status.code())
    };
    let denied = Some(Code::PermissionDenied);
    assert_eq!(
        (
            code(Role::Admin, false).await,
            code(Role::Admin, true).await
        ),
        (None, None)
    );
    assert_eq!(
        (
            code(Role::Viewer, false).await,
            code(Role::Viewer, true).await
        ),
        (None, denied)
    );
    assert_eq!(
        (
            code(Role::Frontend, false).await,
            code(Role::Frontend, true).await
        ),
        (denied, denied)
    );
    assert_eq!(code(Role::Store, false).await, denied);
    cluster.stop().await;
}

// Covers FO-301, FO-704.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_revoked_frontend_is_disconnected_within_seconds_and_can_be_declared_down() {
    let cluster = Cluster::start(Some(TestCa::new())).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    let mut b = Frontend::new("fe-b");
    a.ready(&cluster).await;
    b.ready(&cluster).await;
    let leader = cluster.leader().await;
    let mut admin = cluster.admin_at(&leader);
    let declare = v1::DeclareFrontendDownRequest {
        frontend: "fe-b".to_owned(),
        withdraw: false,
    };
    let refused = admin
        .declare_frontend_down(declare.clone())
        .await
        .unwrap_err();
    assert!(
        refused.message().contains("still sending heartbeats"),
        "{refused}"
    );

    let ca = cluster.ca.as_ref().unwrap();
    ca.revoke(Role::Frontend, "fe-b");
    let start = std::time::Instant::now();
    b.until_disconnected().await;
    assert!(
        start.elapsed() < Duration::from_secs(5),
        "{:?}",
        start.elapsed()
    );
    let mut declared = admin.declare_frontend_down(declare.clone()).await;
    for _ in 0..500 {
        if declared.is_ok() {
            break;
        }
        declared = admin.declare_frontend_down(declare.clone()).await;
    }
    assert_eq!(declared.unwrap().into_inner().epochs, [b.epoch.0]);
    // Its partner is unaffected.
    let update = a.promise(0);
    a.send(|batch| batch.updates.push(update)).await;
    a.until(&cluster, "it is acknowledged", Frontend::is_acknowledged)
        .await;
    assert_eq!(a.connects, 1);

    // Revoking a store node's certificate also closes its Raft connections.
    let follower = cluster
        .nodes
        .iter()
        .find(|n| n.name != leader)
        .unwrap()
        .name
        .clone();
    ca.revoke(Role::Store, &follower);
    let reachable = async || {
        let nodes = cluster.admin(async |mut admin| {
            admin
                .list_store_nodes(v1::ListStoreNodesRequest::default())
                .await
        });
        nodes
            .await
            .nodes
            .iter()
            .find(|n| n.name == follower)
            .is_none_or(|n| n.reachable)
    };
    let disconnected = async {
        while reachable().await {
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(20), disconnected)
        .await
        .expect("the revoked node is still reachable");
    cluster.stop().await;
}

async fn failure(node: &StoreHandle) -> String {
    match tokio::time::timeout(TIMEOUT, node.wait())
        .await
        .expect("the node did not stop")
    {
        StopReason::Failed(reason) => reason,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "suite: system"]
async fn misconfigured_nodes_are_refused_with_a_reason() {
    let ca = TestCa::new();
    let as_frontend = ca.issue("berlin", Role::Frontend, "s9");
    let as_other = ca.issue("hamburg", Role::Store, "s9");
    let cluster = Cluster::start(Some(ca)).await;

    let mut config = cluster.config("s1");
    config.security = SecurityConfig::Tls(as_frontend);
    let error = StoreProcess::start(config).await.unwrap_err();
    assert!(
        matches!(&error, StartError::WrongCertificate { .. }),
        "{error}"
    );
    assert!(error.to_string().contains("berlin/frontend/s9"), "{error}");
    let mut config = cluster.config("s1");
    config.security = SecurityConfig::Tls(as_other);
    assert!(matches!(
        StoreProcess::start(config).await,
        Err(StartError::WrongCertificate { .. })
    ));
    let error = StoreProcess::start(cluster.config("s1")).await.unwrap_err();
    assert!(matches!(error, StartError::Listen { .. }), "{error}");

    // A second node with a follower's name, at another address and with a certificate of its own.
    let leader = cluster.leader().await;
    let name = cluster
        .nodes
        .iter()
        .find(|n| n.name != leader)
        .unwrap()
        .name
        .clone();
    let mut config = cluster.config(&name);
    let other_address = addresses(&["x"])[0].address.clone();
    config.listen = other_address.parse().unwrap();
    config.advertise = other_address;
    config.data_dir = cluster.dir.path().join("second");
    let node = StoreProcess::start(config).await.unwrap();
    let reason = failure(&node).await;
    assert!(
        reason.contains(&format!("`{name}` is in use by a running node")),
        "{reason}"
    );
    node.shutdown().await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_node_of_another_cluster_and_plain_text_off_loopback_are_refused() {
    let cluster = Cluster::start(None).await;
    let mut config = cluster.config("s1");
    let other_address = addresses(&["s1"])[0].address.clone();
    config.listen = other_address.parse().unwrap();
    config.advertise = other_address;
    config.cluster = "hamburg".into();
    config.data_dir = cluster.dir.path().join("hamburg");
    let node = StoreProcess::start(config).await.unwrap();
    let reason = failure(&node).await;
    assert!(reason.contains("belongs to cluster `berlin`"), "{reason}");
    node.shutdown().await;
    assert_eq!(node.wait().await, StopReason::Failed(reason));

    let mut config = cluster.config("s1");
    config.listen = "0.0.0.0:0".parse().unwrap();
    let error = StoreProcess::start(config).await.unwrap_err();
    assert!(matches!(error, StartError::Tls(_)), "{error}");
    cluster.stop().await;
}

//! Tests that the history of network versions is visible to viewers and survives a leader change.

use super::ca::TestCa;
use super::cluster::{Cluster, network};
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::admin_client::AdminClient;
use tonic::Code;

fn request_with_lifetime(secs: u32, note: &str) -> v1::ApplyNetworkRequest {
    let mut network = network();
    network.pools[0].valid_lifetime_secs = secs;
    v1::ApplyNetworkRequest {
        network: Some(network),
        note: note.into(),
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn version_history_is_visible_to_viewers_after_leader_change() {
    let mut cluster = Cluster::start(Some(TestCa::new())).await;
    let leader = cluster.leader().await;
    for (name, secs) in [("alice", 7200), ("bob", 9000)] {
        let mut admin = AdminClient::new(cluster.channel(&leader, Role::Admin, name));
        admin
            .apply_network(request_with_lifetime(secs, &format!("{secs} s")))
            .await
            .unwrap();
        let too_long = admin
            .apply_network(request_with_lifetime(secs, &"n".repeat(1001)))
            .await
            .unwrap_err();
        assert_eq!(too_long.code(), Code::InvalidArgument, "{too_long}");
    }
    cluster.kill(&leader).await;
    let leader = cluster.leader().await;
    let mut viewer = AdminClient::new(cluster.channel(&leader, Role::Viewer, "carol"));
    let listed = viewer
        .list_network_versions(v1::ListNetworkVersionsRequest::default())
        .await
        .unwrap();
    let versions = listed.into_inner().versions;
    let about = |info: &v1::NetworkVersionInfo| info.about.clone().unwrap();
    let summary: Vec<_> = versions
        .iter()
        .map(|info| (info.version, about(info).by, about(info).note))
        .collect();
    assert_eq!(
        summary,
        [
            (1, "alice".into(), "7200 s".into()),
            (2, "bob".into(), "9000 s".into())
        ]
    );
    // Both timestamps are plausible wall-clock times.
    assert!(
        versions
            .iter()
            .all(|info| about(info).at_unix_ms > 1_700_000_000_000),
        "{versions:?}"
    );

    let mut show = async |version| {
        let request = v1::ShowNetworkRequest {
            version,
            ..Default::default()
        };
        viewer
            .show_network(request)
            .await
            .map(tonic::Response::into_inner)
    };
    let first = show(1).await.unwrap();
    assert_eq!(
        (first.version, first.pools[0].valid_lifetime_secs),
        (1, 7200)
    );
    assert_eq!(show(0).await.unwrap().version, 2);
    let unknown = show(3).await.unwrap_err();
    assert_eq!(unknown.code(), Code::NotFound);
    assert!(
        unknown.message().contains("the current version is 2"),
        "{unknown}"
    );
    // An earlier version can be reapplied unchanged.
    let rollback = v1::ApplyNetworkRequest {
        network: Some(first),
        expected_version: 2,
        ..Default::default()
    };
    let mut admin = AdminClient::new(cluster.channel(&leader, Role::Admin, "alice"));
    assert_eq!(
        admin
            .apply_network(rollback)
            .await
            .unwrap()
            .into_inner()
            .version,
        3
    );
    // Identical concurrent requests create one version.
    let apply = async || {
        admin
            .clone()
            .apply_network(request_with_lifetime(8000, ""))
            .await
            .unwrap()
            .into_inner()
    };
    let (one, other) = tokio::join!(apply(), apply());
    assert_eq!(
        (one.version, other.version, one.unchanged),
        (4, 4, !other.unchanged)
    );
    cluster.stop().await;
}

//! Restores a cluster that has permanently lost quorum from a surviving node's disk.

use super::cluster::{Cluster, network};
use super::frontend::{Connection, Frontend};
use leasehold_model::session::{RangeRequest, RefusalReason};
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_store::{RestoreFrom, export};
use leasehold_store_raft::rocks::DiskLimits;

// Covers FO-111, FO-907, FO-914.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn restore_after_lost_quorum_keeps_known_leases() {
    let mut old = Cluster::start(None).await;
    old.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&old).await;
    let updates: Vec<_> = (0..100).map(|n| a.promise(n)).collect();
    let known = updates[7].prefix;
    a.send(|batch| batch.updates = updates).await;
    a.until(&old, "acknowledged", Frontend::is_acknowledged)
        .await;
    let duid = old
        .admin(async |mut admin| admin.show_network(v1::ShowNetworkRequest::default()).await)
        .await;
    let duid = duid.relationships[0].server_duid.clone();
    a.disconnect();
    for name in ["s1", "s2", "s3"] {
        old.kill(name).await;
    }
    // Only the disk of s2 is left.
    let file = old.dir.path().join("export");
    let report = export::export(&old.dir.path().join("s2"), &DiskLimits::default(), &file).unwrap();
    assert_eq!(
        (
            report.cluster.as_str(),
            report.incarnation,
            report.log_error
        ),
        ("berlin", 1, None)
    );
    assert!(report.leases <= 100);

    let from = RestoreFrom {
        file: file.clone(),
        ..RestoreFrom::default()
    };
    let new = Cluster::start_from(None, Some(from)).await;
    let leases = new.leases(v1::ListLeasesRequest::default()).await;
    assert_eq!(u64::try_from(leases.len()).unwrap(), report.leases);
    let network = new
        .admin(async |mut admin| admin.show_network(v1::ShowNetworkRequest::default()).await)
        .await;
    assert_eq!(
        network.relationships[0].server_duid, duid,
        "the server DUID is unchanged"
    );
    let status = new
        .admin(async |mut admin| admin.status(v1::StatusRequest { stale: false }).await)
        .await;
    assert_eq!(status.incarnation, 2);
    assert!(
        status.grants_held_until_ms > status.cluster_time_ms,
        "the status shows when grants resume"
    );

    // The session belongs to the old cluster, so its frontend has to open a new one.
    let leader = new.leader().await;
    let mut connection = Connection::open(new.channel(&leader, Role::Frontend, "fe-a"))
        .await
        .unwrap();
    connection.send_message(&a.hello()).await;
    assert_eq!(
        connection.refused().await.reason,
        RefusalReason::UnknownSession
    );
    drop(connection);
    let mut restarted = Frontend::new("fe-a");
    restarted
        .until(&new, "the load", |f| f.loaded && f.network.is_some())
        .await;
    assert!(restarted.epoch > a.epoch);
    assert_eq!(restarted.leases.contains_key(&known), leases.len() == 100);
    let pool = restarted.network.as_ref().unwrap().pools[0].id;
    restarted
        .send(|b| b.requests.push(RangeRequest::new(pool, 1)))
        .await;
    restarted
        .until(&new, "an answer", Frontend::is_acknowledged)
        .await;
    assert!(restarted.ranges.is_empty(), "nothing is granted yet");
    new.stop().await;

    let from = RestoreFrom {
        file,
        without_waiting: true,
        ..RestoreFrom::default()
    };
    let overridden = Cluster::start_from(None, Some(from)).await;
    let mut third = Frontend::new("fe-a");
    third.ready(&overridden).await;
    assert!(!third.ranges.is_empty(), "an operator's override");
    overridden.stop().await;
}

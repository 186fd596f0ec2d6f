//! Thousands of idle connections, and clients that never read their streams, do not slow the others down.

use super::ca::TestCa;
use super::cluster::{Cluster, network};
use super::frontend::{Connection, Frontend};
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::admin_client::AdminClient;
use leasehold_store_raft::Timing;
use nix::sys::resource::{Resource, getrlimit, setrlimit};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

/// Number of idle connections, capped by the hard limit on open files.
const IDLE: u64 = 10_000;
const ROUNDS: u64 = 200;

/// The median time from a promise to its acknowledgement.
async fn commit_time(frontend: &mut Frontend, cluster: &Cluster) -> Duration {
    let mut latencies = Vec::new();
    for n in 0..ROUNDS {
        let update = frontend.promise(n);
        let start = Instant::now();
        frontend.send(|batch| batch.updates.push(update)).await;
        frontend
            .until(cluster, "it is acknowledged", Frontend::is_acknowledged)
            .await;
        latencies.push(start.elapsed());
    }
    latencies.sort();
    latencies[latencies.len() / 2]
}

// Covers FO-304, SEC-11.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "suite: timing"]
async fn idle_connections_and_stalled_readers_do_not_slow_commits() {
    let (_, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    setrlimit(Resource::RLIMIT_NOFILE, hard, hard).unwrap();
    let cluster = Cluster::start_with(Some(TestCa::new()), None, Timing::default()).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    let alone = commit_time(&mut a, &cluster).await;

    let leader = cluster.leader().await;
    let address = cluster.address(&leader);
    let mut idle = Vec::new();
    // Leave file descriptors for the databases and the server side of the connections.
    for _ in 0..IDLE.min(hard.saturating_sub(4096)) {
        idle.push(TcpStream::connect(&address).await.unwrap());
    }
    // A partner that never reads its stream, and a viewer that never reads the lists it asked for.
    let stalled = Connection::open(cluster.channel(&leader, Role::Frontend, "fe-b"))
        .await
        .unwrap();
    stalled.send_message(&Frontend::new("fe-b").hello()).await;
    let mut unread = Vec::new();
    for _ in 0..20 {
        let mut admin = AdminClient::new(cluster.channel(&leader, Role::Viewer, "eve"));
        unread.push((
            admin
                .list_leases(v1::ListLeasesRequest::default())
                .await
                .unwrap(),
            admin,
        ));
    }
    let crowded = commit_time(&mut a, &cluster).await;
    let alone_ms = alone.as_secs_f64() * 1e3;
    let crowded_ms = crowded.as_secs_f64() * 1e3;
    println!(
        "a promise is acknowledged after {alone_ms:.1} ms alone, {crowded_ms:.1} ms with {} idle connections",
        idle.len()
    );
    // The tolerance allows for other load on this machine.
    assert!(
        crowded < alone * 2 + Duration::from_millis(10),
        "{alone:?}, then {crowded:?}"
    );
    assert_eq!(a.connects, 1, "its session stays");
    // New connections are still admitted.
    cluster
        .admin(async |mut admin| admin.status(v1::StatusRequest { stale: false }).await)
        .await;
    drop((idle, stalled, unread));
    cluster.stop().await;
}

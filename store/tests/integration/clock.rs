//! Cluster time across an election.

use super::cluster::Cluster;
use leasehold_proto::v1;
use std::time::{Duration, Instant};

async fn cluster_time(cluster: &Cluster) -> Duration {
    let request = v1::StatusRequest { stale: false };
    let status = cluster.admin(async |mut admin| admin.status(request).await);
    Duration::from_millis(status.await.cluster_time_ms)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn quiet_time_before_an_election_is_not_lost() {
    let mut cluster = Cluster::start(None).await;
    let started = Instant::now();
    let before = cluster_time(&cluster).await;

    let quiet = Duration::from_secs(5);
    tokio::time::sleep(quiet).await;
    cluster.kill(&cluster.leader().await).await;

    let passed = cluster_time(&cluster).await.saturating_sub(before);
    assert!(
        quiet / 2 < passed && passed <= started.elapsed(),
        "{passed:?}"
    );
    cluster.stop().await;
}

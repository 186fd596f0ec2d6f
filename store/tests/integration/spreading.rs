//! `[auto]` relationships, which the leader rebalances at up to one step per second.

use super::cluster::{Cluster, TIMEOUT, network};
use super::frontend::Frontend;
use leasehold_model::network::Network;
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

fn auto_network(frontends: &[&str]) -> v1::Network {
    let auto = v1::Auto {
        frontends: frontends.iter().map(|f| (*f).to_owned()).collect(),
        shards: 4,
        ..Default::default()
    };
    v1::Network {
        relationships: Vec::new(),
        auto: Some(auto),
        ..network()
    }
}

fn all_partners(network: &Network) -> BTreeSet<String> {
    let partners = network
        .relationships
        .iter()
        .flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary));
    partners.map(ToString::to_string).collect()
}

/// Lets all frontends read and acknowledge until the first one's network meets the condition. Returns that network's
/// version.
async fn until_spread(
    cluster: &Cluster,
    frontends: &mut [Frontend],
    what: &str,
    condition: impl Fn(&Network) -> bool,
) -> u64 {
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        for frontend in frontends.iter_mut() {
            frontend.send(|_| {}).await;
            frontend
                .until(cluster, what, |f| f.loaded && f.is_acknowledged())
                .await;
        }
        let network = frontends[0].network.clone().unwrap();
        if condition(&network) {
            return network.version;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("timed out waiting for: {what}: {:?}", frontends[0].network);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn leader_rebalances_until_both_partners_are_replaced() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(auto_network(&["fe-a", "fe-b"])).await;
    let mut partners = ["fe-a", "fe-b"].map(Frontend::new);
    for frontend in &mut partners {
        frontend
            .until(&cluster, "the load", |f| f.loaded && f.network.is_some())
            .await;
    }
    let old = until_spread(&cluster, &mut partners, "the first spread", |_| true).await;
    // One old partner stays until a new one has loaded all leases. That takes two steps, and the leader takes the
    // second automatically.
    let applied = cluster.apply_network(auto_network(&["fe-c", "fe-d"])).await;
    assert!(applied > old);
    let [a, b] = partners;
    let mut frontends = [Frontend::new("fe-c"), Frontend::new("fe-d"), a, b];
    for frontend in &mut frontends[..2] {
        frontend
            .until(&cluster, "the load", |f| f.loaded && f.network.is_some())
            .await;
    }
    let is_replaced = |network: &Network| {
        let primaries = |name: &str| {
            network
                .relationships
                .iter()
                .filter(|r| r.primary.as_str() == name)
                .count()
        };
        all_partners(network) == ["fe-c", "fe-d"].map(str::to_owned).into()
            && (primaries("fe-c"), primaries("fe-d")) == (2, 2)
    };
    let replaced = until_spread(&cluster, &mut frontends, "both are replaced", is_replaced).await;
    assert!(replaced > applied, "the leader took a step");
    // Once a frontend has acknowledged that it left, the store ends its connection at the next heartbeat.
    let started = Instant::now();
    for frontend in &mut frontends[2..] {
        while !frontend.is_unlisted {
            assert!(
                started.elapsed() < TIMEOUT,
                "the frontend was not disconnected"
            );
            frontend.send(|_| {}).await;
            frontend.heartbeat().await;
            frontend
                .until(&cluster, "an answer", Frontend::is_acknowledged)
                .await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    // Draining a frontend replaces partners, too. After that, the store takes no further step.
    let leader = cluster.leader().await;
    let drain = v1::DrainFrontendRequest {
        frontend: "fe-c".into(),
        on: true,
    };
    cluster
        .admin_at(&leader)
        .drain_frontend(drain)
        .await
        .unwrap();
    let drained = until_spread(
        &cluster,
        &mut frontends,
        "the drained frontend has no relationships",
        |network| all_partners(network) == ["fe-d".to_owned()].into(),
    )
    .await;
    for _ in 0..3 {
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert_eq!(
            until_spread(&cluster, &mut frontends, "no change", |_| true).await,
            drained
        );
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn sharded_pool_is_listed_by_its_configured_name() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(auto_network(&["fe-a", "fe-b"])).await;
    let mut frontend = Frontend::new("fe-a");
    frontend.ready(&cluster).await;
    let update = frontend.promise(0);
    frontend.send(|batch| batch.updates = vec![update]).await;
    frontend
        .until(
            &cluster,
            "the lease is committed",
            Frontend::is_acknowledged,
        )
        .await;
    let leases = async |pool: &str| {
        cluster
            .leases(v1::ListLeasesRequest {
                pool: pool.into(),
                ..Default::default()
            })
            .await
    };
    let [lease] = &leases("pool").await[..] else {
        panic!("one lease")
    };
    for shard in ["pool#0", "pool#1", "pool#2", "pool#3"] {
        assert_eq!(
            leases(shard).await.len(),
            usize::from(lease.pool_name == shard),
            "{shard}"
        );
    }
    let mut admin = cluster.admin_at(&cluster.leader().await);
    let request = |pool: &str| v1::ListRangesRequest {
        pool: pool.into(),
        ..Default::default()
    };
    let ranges = admin
        .list_ranges(request("pool"))
        .await
        .unwrap()
        .into_inner()
        .ranges;
    assert!(
        ranges.iter().any(|range| range.pool == lease.pool_name),
        "{ranges:?}"
    );
    assert_eq!(
        admin.list_ranges(request("poo")).await.unwrap_err().code(),
        tonic::Code::NotFound
    );
    cluster.stop().await;
}

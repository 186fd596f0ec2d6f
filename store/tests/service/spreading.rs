//! Relationships left to the store: the leader takes the steps by itself, one a second at most.

use super::cluster::{Cluster, PATIENCE, network};
use super::frontend::Frontend;
use leasehold_proto::network::Network;
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};

fn left_to_store(frontends: &[&str]) -> v1::Network {
    let auto = v1::Auto {
        frontends: frontends.iter().map(|f| (*f).to_owned()).collect(),
        shards: 4,
        ..Default::default()
    };
    v1::Network { relationships: Vec::new(), auto: Some(auto), ..network() }
}

fn all_partners(network: &Network) -> BTreeSet<String> {
    let partners = network.relationships.iter().flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary));
    partners.map(ToString::to_string).collect()
}

/// Lets all frontends read and acknowledge until the network that the first one reads meets the condition. Returns the
/// version of that network.
async fn until_spread(
    cluster: &Cluster,
    frontends: &mut [Frontend],
    what: &str,
    condition: impl Fn(&Network) -> bool,
) -> u64 {
    let began = Instant::now();
    while began.elapsed() < PATIENCE {
        for frontend in frontends.iter_mut() {
            frontend.send(|_| {}).await;
            frontend.until(cluster, what, |f| f.loaded && f.is_acknowledged()).await;
        }
        let network = frontends[0].network.clone().unwrap();
        if condition(&network) {
            return network.version;
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    panic!("never came about: {what}: {:?}", frontends[0].network);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn the_leader_goes_on_by_itself_until_both_partners_are_replaced() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(left_to_store(&["fe-a", "fe-b"])).await;
    let mut partners = ["fe-a", "fe-b"].map(Frontend::new);
    for frontend in &mut partners {
        frontend.until(&cluster, "the load", |f| f.loaded && f.network.is_some()).await;
    }
    let old = until_spread(&cluster, &mut partners, "the first spread", |_| true).await;
    // One of the old partners stays until a new one knows all leases. So this takes two steps, and the leader takes the
    // second by itself.
    let applied = cluster.apply_network(left_to_store(&["fe-c", "fe-d"])).await;
    assert!(applied > old);
    let [a, b] = partners;
    let mut frontends = [Frontend::new("fe-c"), Frontend::new("fe-d"), a, b];
    for frontend in &mut frontends[..2] {
        frontend.until(&cluster, "the load", |f| f.loaded && f.network.is_some()).await;
    }
    let is_replaced = |network: &Network| {
        let primaries =
            |name: &str| network.relationships.iter().filter(|r| r.primary.as_str() == name).count();
        all_partners(network) == ["fe-c", "fe-d"].map(str::to_owned).into()
            && (primaries("fe-c"), primaries("fe-d")) == (2, 2)
    };
    let replaced = until_spread(&cluster, &mut frontends, "both are replaced", is_replaced).await;
    assert!(replaced > applied, "the leader took a step");
    // Once a frontend has acknowledged that it left, the store ends its connection at the next heartbeat.
    let began = Instant::now();
    for frontend in &mut frontends[2..] {
        while !frontend.is_stranger {
            assert!(began.elapsed() < PATIENCE, "it is not sent away");
            frontend.send(|_| {}).await;
            frontend.heartbeat().await;
            frontend.until(&cluster, "an answer", Frontend::is_acknowledged).await;
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    }
    // Draining a frontend replaces partners, too. After that, the store takes no further step.
    let leader = cluster.leader().await;
    let drain = v1::DrainFrontendRequest { frontend: "fe-c".into(), on: true };
    cluster.admin_at(&leader).drain_frontend(drain).await.unwrap();
    let drained = until_spread(&cluster, &mut frontends, "nothing is left to the drained one", |network| {
        all_partners(network) == ["fe-d".to_owned()].into()
    })
    .await;
    for _ in 0..3 {
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert_eq!(until_spread(&cluster, &mut frontends, "no change", |_| true).await, drained);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_pool_in_parts_is_listed_by_the_name_in_the_file() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(left_to_store(&["fe-a", "fe-b"])).await;
    let mut frontend = Frontend::new("fe-a");
    frontend.ready(&cluster).await;
    let update = frontend.promise(0);
    frontend.send(|batch| batch.updates = vec![update]).await;
    frontend.until(&cluster, "the lease is committed", Frontend::is_acknowledged).await;
    let leases = async |pool: &str| {
        cluster.leases(v1::ListLeasesRequest { pool: pool.into(), ..Default::default() }).await
    };
    let [lease] = &leases("pool").await[..] else { panic!("one lease") };
    for part in ["pool#0", "pool#1", "pool#2", "pool#3"] {
        assert_eq!(leases(part).await.len(), usize::from(lease.pool_name == part), "{part}");
    }
    let mut admin = cluster.admin_at(&cluster.leader().await);
    let of = |pool: &str| v1::ListRangesRequest { stale: false, pool: pool.into() };
    let ranges = admin.list_ranges(of("pool")).await.unwrap().into_inner().ranges;
    assert!(ranges.iter().any(|range| range.pool == lease.pool_name), "{ranges:?}");
    assert_eq!(admin.list_ranges(of("poo")).await.unwrap_err().code(), tonic::Code::NotFound);
    cluster.stop().await;
}

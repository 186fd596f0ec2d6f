//! Frontend sessions: leader failover, supersession and refusals.

use super::ca::TestCa;
use super::cluster::{Cluster, network, until};
use super::frontend::{Connection, Frontend};
use leasehold_model::session::{
    FRONTEND_LEVEL_PREVIOUS_RELEASE, FromStore, PROTOCOL_VERSION, RefusalReason, ToStore,
};
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use std::collections::BTreeSet;

// Covers FO-302, FO-902, FO-909.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "suite: system"]
async fn nothing_acknowledged_is_lost_when_leaders_die() {
    let mut cluster = Cluster::start(Some(TestCa::new())).await;
    assert_eq!(cluster.apply_network(network()).await, 1);
    let mut a = Frontend::new("fe-a");
    let mut b = Frontend::new("fe-b");
    a.ready(&cluster).await;
    b.ready(&cluster).await;
    assert_ne!(a.ranges, b.ranges, "a range has one owner");
    let duid = |f: &Frontend| {
        f.network.as_ref().unwrap().relationships[0]
            .server_duid
            .clone()
    };
    assert_eq!(duid(&a), duid(&b), "FO-908");

    let mut promised = BTreeSet::new();
    for round in 0..3 {
        for batch in 0..10 {
            let updates: Vec<_> = (0..5)
                .map(|n| a.promise(round * 50 + batch * 5 + n))
                .collect();
            promised.extend(updates.iter().map(|u| u.prefix));
            a.send(|b| b.updates = updates).await;
        }
        if round < 2 {
            // The leader dies with these in flight.
            let leader = cluster.leader().await;
            cluster.kill(&leader).await;
            a.until(
                &cluster,
                "all is acknowledged by the next leader",
                Frontend::is_acknowledged,
            )
            .await;
            cluster.launch(&leader).await;
        }
    }
    a.until(&cluster, "all is acknowledged", Frontend::is_acknowledged)
        .await;
    assert!(a.connects >= 3, "{} connections", a.connects);
    let mut numbers: Vec<u64> = a.outcomes.iter().map(|o| o.sequence.0).collect();
    let outcome_count = numbers.len();
    numbers.dedup();
    assert_eq!(numbers.len(), outcome_count, "each batch is answered once");
    assert!(
        a.outcomes
            .iter()
            .all(|o| o.refused.is_empty() && o.extended)
    );
    b.until(&cluster, "the partner knows them all", |f| {
        promised.iter().all(|p| f.leases.contains_key(p))
    })
    .await;
    let listed = cluster.leases(v1::ListLeasesRequest::default()).await;
    assert_eq!(listed.len(), promised.len());

    // FO-909: a resent batch changes nothing.
    let version = listed[0].lease.as_ref().unwrap().version;
    let update = a.promise(0);
    let batch = a.send(|b| b.updates.push(update)).await;
    a.until(&cluster, "it is acknowledged", Frontend::is_acknowledged)
        .await;
    let first = cluster
        .leases(v1::ListLeasesRequest {
            limit: 1,
            ..Default::default()
        })
        .await;
    let changed = first[0].lease.as_ref().unwrap().version;
    assert!(changed > version);
    a.send_message(&ToStore::Batch(batch)).await;
    let update = a.promise(1);
    a.send(|b| b.updates.push(update)).await;
    a.until(
        &cluster,
        "the next is acknowledged",
        Frontend::is_acknowledged,
    )
    .await;
    let again = cluster
        .leases(v1::ListLeasesRequest {
            limit: 1,
            ..Default::default()
        })
        .await;
    assert_eq!(again[0].lease.as_ref().unwrap().version, changed);

    // A node that was down meanwhile also has all leases.
    let leader = cluster.leader().await;
    let other = cluster
        .nodes
        .iter()
        .find(|n| n.name != leader)
        .unwrap()
        .name
        .clone();
    let applied = cluster.running[&leader].metrics().borrow().applied;
    until("the others have applied it", || {
        cluster.running[&other].metrics().borrow().applied >= applied
    })
    .await;
    let mut admin = cluster.admin_at(&other);
    let request = v1::StatusRequest { stale: true };
    let status = admin.status(request).await.unwrap().into_inner();
    let active = status
        .leases
        .iter()
        .find(|c| c.state == i32::from(v1::LeaseState::Active))
        .unwrap();
    assert_eq!(active.count, promised.len() as u64);
    cluster.stop().await;
}

// Covers FO-905.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "suite: system"]
async fn leader_without_quorum_disconnects_its_frontends() {
    let mut cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    let leader = cluster.leader().await;
    let others: Vec<String> = cluster
        .running
        .keys()
        .filter(|n| **n != leader)
        .cloned()
        .collect();
    for other in &others {
        cluster.kill(other).await;
    }
    // The first entry may still be accepted, and then waits for a quorum. The second arrives after the leader lease
    // has expired.
    a.send(|_| {}).await;
    tokio::time::sleep(std::time::Duration::from_secs(1)).await;
    let update = a.promise(0);
    a.send(|b| b.updates.push(update)).await;
    a.until_disconnected().await;
    assert!(
        !a.is_acknowledged(),
        "nothing is acknowledged without quorum"
    );
    for other in &others {
        cluster.launch(other).await;
    }
    a.until(
        &cluster,
        "it is acknowledged by a quorum",
        Frontend::is_acknowledged,
    )
    .await;
    assert_eq!(
        cluster.leases(v1::ListLeasesRequest::default()).await.len(),
        1
    );
    cluster.stop().await;
}

// Covers R6.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn newer_session_supersedes_and_notifies_the_older() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut old = Frontend::new("fe-a");
    old.ready(&cluster).await;
    let mut new = Frontend::new("fe-a");
    new.ready(&cluster).await;
    assert!(new.epoch > old.epoch);
    old.until(&cluster, "its range is closed", |f| f.ranges.is_empty())
        .await;
    let frontends = cluster
        .admin(async |mut admin| {
            admin
                .list_frontends(v1::ListFrontendsRequest {
                    stale: false,
                    latest: false,
                })
                .await
        })
        .await
        .frontends;
    let old_info = frontends.iter().find(|f| f.epoch == old.epoch.0).unwrap();
    assert!(!old_info.current && old_info.ranges_closed == 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn partner_disconnect_is_reported_and_clean_stop_returns_all_ranges() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    let mut b = Frontend::new("fe-b");
    a.ready(&cluster).await;
    b.ready(&cluster).await;
    // There are no regular heartbeats here, so liveness may change several times. Only the last status counts.
    a.heartbeat().await;
    b.until(&cluster, "the partner is live", |f| {
        f.live.get("fe-a") == Some(&true)
    })
    .await;
    a.disconnect();
    b.until(&cluster, "the partner is down", |f| {
        f.live.get("fe-a") == Some(&false)
    })
    .await;

    let ranges: Vec<_> = b.ranges.iter().copied().collect();
    b.send(|batch| {
        batch.returned = ranges;
        batch.closing = true;
    })
    .await;
    b.until(
        &cluster,
        "the last batch is acknowledged",
        Frontend::is_acknowledged,
    )
    .await;
    let response = cluster
        .admin(async |mut admin| {
            admin
                .list_frontends(v1::ListFrontendsRequest {
                    stale: false,
                    latest: false,
                })
                .await
        })
        .await;
    let stopped = response
        .frontends
        .iter()
        .find(|f| f.name == "fe-b")
        .unwrap();
    assert!(
        stopped.closed
            && !stopped.live
            && stopped.ranges_granted == 0
            && stopped.ranges_closed == 0
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn wrong_protocol_or_non_leader_is_refused_with_a_reason() {
    let cluster = Cluster::start(None).await;
    let leader = cluster.leader().await;
    let open = async |node: &str| {
        Connection::open(cluster.channel(node, Role::Frontend, "fe-a"))
            .await
            .unwrap()
    };
    for version in [PROTOCOL_VERSION - 1, 99] {
        let mut hello = v1::FrontendMessage::from(&Frontend::new("fe-a").hello());
        if let Some(v1::frontend_message::Body::Hello(hello)) = &mut hello.body {
            hello.protocol_version = version;
        }
        let mut connection = open(&leader).await;
        connection.sender.send(hello).await.unwrap();
        let refused = connection.refused().await;
        assert_eq!(refused.reason, RefusalReason::Protocol);
        let expected =
            format!("unsupported session protocol {version}, expected {PROTOCOL_VERSION}");
        assert!(refused.detail.contains(&expected), "{}", refused.detail);
        assert!(connection.next().await.is_none(), "and the connection ends");
    }

    let mut connection = open(&leader).await;
    connection
        .sender
        .send(v1::FrontendMessage { body: None })
        .await
        .unwrap();
    assert_eq!(connection.refused().await.reason, RefusalReason::Protocol);

    let other = cluster
        .nodes
        .iter()
        .find(|n| n.name != leader)
        .unwrap()
        .name
        .clone();
    until("the others know the leader", || {
        cluster.running[&other]
            .metrics()
            .borrow()
            .leader
            .as_ref()
            .is_some_and(|l| l.name == leader)
    })
    .await;
    let mut redirect = None;
    for _ in 0..100 {
        let mut connection = open(&other).await;
        connection
            .send_message(&Frontend::new("fe-a").hello())
            .await;
        let refused = connection.refused().await;
        assert_eq!(refused.reason, RefusalReason::NotLeader);
        redirect = refused.leader_address;
        if redirect.is_some() {
            break;
        }
    }
    assert_eq!(redirect, Some(cluster.address(&leader)));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn new_sessions_are_rate_limited_per_frontend() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let leader = cluster.leader().await;
    let open = async |name: &str| {
        let mut connection = Connection::open(cluster.channel(&leader, Role::Frontend, name))
            .await
            .unwrap();
        connection.send_message(&Frontend::new(name).hello()).await;
        connection.next().await
    };
    for opened in 0..60 {
        let response = open("fe-a").await;
        assert!(
            matches!(response, Some(FromStore::Welcome(_))),
            "{opened}: {response:?}"
        );
    }
    let Some(FromStore::Refused(refused)) = open("fe-a").await else {
        panic!("the session was not refused")
    };
    assert!(
        refused
            .detail
            .contains("has opened 60 sessions within 10 minutes"),
        "{}",
        refused.detail
    );
    assert!(matches!(open("fe-b").await, Some(FromStore::Welcome(_))));
    cluster.stop().await;
}

// Covers FO-110.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_frontend_before_the_previous_release_is_told_to_upgrade() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut hello = v1::FrontendMessage::from(&Frontend::new("fe-a").hello());
    if let Some(v1::frontend_message::Body::Hello(hello)) = &mut hello.body {
        hello.level = FRONTEND_LEVEL_PREVIOUS_RELEASE - 1;
    }

    let channel = cluster.channel(&cluster.leader().await, Role::Frontend, "fe-a");
    let mut connection = Connection::open(channel).await.unwrap();
    connection.sender.send(hello).await.unwrap();

    let refused = connection.refused().await;
    assert_eq!(refused.reason, RefusalReason::Forbidden);
    assert!(
        refused.detail.contains("upgrade the frontend"),
        "{refused:?}"
    );
    cluster.stop().await;
}

//! Tests of the `Admin` service.

use super::cluster::{Cluster, TIMEOUT, address_bytes, network, redirect_address, until};
use super::frontend::Frontend;
use leasehold_proto::v1;
use tonic::Code;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_configuration_is_checked_numbered_and_versioned() {
    let cluster = Cluster::start(None).await;
    let leader = cluster.leader().await;
    let mut admin = cluster.admin_at(&leader);
    let not_found = admin
        .show_network(v1::ShowNetworkRequest::default())
        .await
        .unwrap_err();
    assert_eq!(not_found.code(), Code::NotFound);

    let apply =
        |network: v1::Network, expected_version: u64, dry_run: bool| v1::ApplyNetworkRequest {
            network: Some(network),
            expected_version,
            dry_run,
            ..Default::default()
        };
    let response = admin
        .apply_network(apply(network(), 0, true))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(response.version, 1);
    assert!(
        admin
            .show_network(v1::ShowNetworkRequest::default())
            .await
            .is_err(),
        "a dry run changes nothing"
    );

    let mut invalid = network();
    invalid.pools[0].link = "wan".into();
    invalid.relationships[0].secondary = "fe-a".into();
    for dry_run in [true, false] {
        let refused = admin
            .apply_network(apply(invalid.clone(), 0, dry_run))
            .await
            .unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
        let lines: Vec<&str> = refused.message().lines().collect();
        assert!(lines.len() >= 3, "a line for each: {lines:?}");
        assert!(
            lines
                .iter()
                .any(|l| l.contains("pool[1].link") && l.contains("`wan`")),
            "{lines:?}"
        );
    }

    // More errors than fit in the response headers.
    let mut many_errors = network();
    many_errors.hosts = (0..5000)
        .map(|n| v1::Host {
            name: format!("{n} ä"),
            ..Default::default()
        })
        .collect();
    many_errors.hosts[0].name = "ä".repeat(100_000);
    let refused = admin
        .apply_network(apply(many_errors, 0, true))
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::InvalidArgument, "{refused:?}");
    let lines: Vec<&str> = refused.message().lines().collect();
    assert!(
        lines.len() > 5 && lines[1].contains("host[1]."),
        "{lines:?}"
    );
    assert!(
        lines.last().unwrap().starts_with("and ") && lines.last().unwrap().ends_with(" more"),
        "{lines:?}"
    );

    assert_eq!(
        admin
            .apply_network(apply(network(), 0, false))
            .await
            .unwrap()
            .into_inner()
            .version,
        1
    );
    let shown = admin
        .show_network(v1::ShowNetworkRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(shown.version, 1);
    assert!(shown.pools[0].id != 0 && !shown.relationships[0].server_duid.is_empty());
    assert!(
        admin
            .apply_network(apply(shown.clone(), 1, false))
            .await
            .unwrap()
            .into_inner()
            .unchanged
    );
    let edited = v1::Network {
        legacy: true,
        ..shown
    };
    assert_eq!(
        admin
            .apply_network(apply(edited, 1, false))
            .await
            .unwrap()
            .into_inner()
            .version,
        2
    );
    let refused = admin
        .apply_network(apply(network(), 1, false))
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::Aborted);
    assert!(
        refused.message().contains("version 2, not 1"),
        "{}",
        refused.message()
    );
    let empty = v1::ApplyNetworkRequest {
        network: None,
        ..Default::default()
    };
    assert_eq!(
        admin.apply_network(empty).await.unwrap_err().code(),
        Code::InvalidArgument
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn leases_ranges_frontends_and_nodes_are_shown() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    let mut b = Frontend::new("fe-b");
    a.ready(&cluster).await;
    b.ready(&cluster).await;
    let updates: Vec<_> = (0..200).map(|n| a.promise(n)).collect();
    let duid = updates[7].binding.duid.as_bytes().to_vec();
    a.send(|batch| batch.updates = updates).await;
    let update = b.promise(0);
    b.send(|batch| batch.updates.push(update)).await;
    a.until(&cluster, "acknowledged", Frontend::is_acknowledged)
        .await;
    b.until(&cluster, "acknowledged", Frontend::is_acknowledged)
        .await;
    a.heartbeat().await;
    b.heartbeat().await;
    a.until(&cluster, "the partner is live", |f| {
        f.live.get("fe-b") == Some(&true)
    })
    .await;

    let all = cluster.leases(v1::ListLeasesRequest::default()).await;
    assert_eq!(all.len(), 201);
    let addresses: Vec<_> = all
        .iter()
        .map(|l| l.lease.clone().unwrap().prefix.unwrap().address)
        .collect();
    assert!(
        addresses.windows(2).all(|w| w[0] < w[1]),
        "in the order of addresses"
    );
    let by_client = v1::ListLeasesRequest {
        duid,
        link: "lan".into(),
        pool: "pool".into(),
        ..Default::default()
    };
    let by_client = cluster.leases(by_client).await;
    assert_eq!(by_client.len(), 1);
    let lease = &by_client[0];
    assert_eq!(
        (lease.link_name.as_str(), lease.pool_name.as_str()),
        ("lan", "pool")
    );
    assert_eq!(lease.frontend, "fe-a");
    assert_eq!(
        lease
            .lease
            .as_ref()
            .unwrap()
            .prefix
            .as_ref()
            .unwrap()
            .address,
        a.address(7).bits().to_be_bytes()
    );
    let released = v1::ListLeasesRequest {
        state: v1::LeaseState::Released.into(),
        ..Default::default()
    };
    assert!(cluster.leases(released).await.is_empty());
    assert_eq!(
        cluster
            .leases(v1::ListLeasesRequest {
                limit: 3,
                ..Default::default()
            })
            .await
            .len(),
        3
    );

    let leader = cluster.leader().await;
    let mut admin = cluster.admin_at(&leader);
    let unknown = v1::ListLeasesRequest {
        pool: "none".into(),
        ..Default::default()
    };
    assert_eq!(
        admin.list_leases(unknown).await.unwrap_err().code(),
        Code::NotFound
    );
    let address = b.address(0).bits().to_be_bytes().to_vec();
    let found = admin
        .find_lease(v1::FindLeaseRequest {
            stale: false,
            address,
        })
        .await
        .unwrap()
        .into_inner();
    assert_eq!(found.frontend, "fe-b");
    let other = v1::FindLeaseRequest {
        stale: false,
        address: address_bytes("2001:db8::fff"),
    };
    assert_eq!(
        admin.find_lease(other).await.unwrap_err().code(),
        Code::NotFound
    );
    let malformed = v1::FindLeaseRequest {
        stale: false,
        address: vec![1],
    };
    assert_eq!(
        admin.find_lease(malformed).await.unwrap_err().code(),
        Code::InvalidArgument
    );

    let request = v1::ListRangesRequest {
        pool: "pool".into(),
        ..Default::default()
    };
    let ranges = admin
        .list_ranges(request)
        .await
        .unwrap()
        .into_inner()
        .ranges;
    let leased: Vec<_> = ranges
        .iter()
        .map(|r| (r.frontend.as_str(), r.state.as_str(), r.leases))
        .collect();
    assert_eq!(leased, [("fe-a", "granted", 200), ("fe-b", "granted", 1)]);
    assert_eq!(ranges[0].first, address_bytes("2001:db8::"));
    assert_eq!(ranges[0].last, address_bytes("2001:db8::ff"));
    let pools = admin
        .list_pools(v1::ListPoolsRequest::default())
        .await
        .unwrap()
        .into_inner()
        .pools;
    let [pool] = &pools[..] else {
        panic!("{pools:?}")
    };
    let count = |bytes: &[u8]| u128::from_be_bytes(bytes.try_into().unwrap());
    let counts = [&pool.slots, &pool.granted, &pool.closed, &pool.free].map(|bytes| count(bytes));
    assert_eq!((pool.name.as_str(), counts), ("pool", [4096, 512, 0, 3584]));
    assert_eq!(pool.leases.iter().map(|l| l.count).sum::<u64>(), 201);
    let request = v1::ListRangesRequest {
        pool: "none".into(),
        ..Default::default()
    };
    assert_eq!(
        admin.list_ranges(request).await.unwrap_err().code(),
        Code::NotFound
    );

    a.heartbeat().await;
    b.heartbeat().await;
    let request = v1::ListFrontendsRequest {
        stale: false,
        latest: false,
    };
    let mut frontends = Vec::new();
    // Heartbeats use other connections and may arrive after the call.
    for _ in 0..1000 {
        frontends = admin
            .list_frontends(request)
            .await
            .unwrap()
            .into_inner()
            .frontends;
        if frontends.iter().all(|f| f.dirty_leases > 0) {
            break;
        }
    }
    let info_a = frontends.iter().find(|f| f.name == "fe-a").unwrap();
    assert!(
        info_a.current
            && info_a.ranges_granted == 1
            && info_a.dirty_leases == 7
            && info_a.network_version == 1
    );
    assert_eq!(info_a.epoch, a.epoch.0);

    let status = admin
        .status(v1::StatusRequest { stale: false })
        .await
        .unwrap()
        .into_inner();
    assert_eq!((status.cluster.as_str(), status.incarnation), ("berlin", 1));
    assert_eq!((&status.node, &status.leader), (&leader, &leader));
    assert!(status.cluster_time_ms > 0 && status.term > 0 && status.applied_index > 0);
    let pair = &status.relationships[0];
    assert_eq!(
        (
            pair.name.as_str(),
            pair.primary.as_str(),
            pair.secondary.as_str()
        ),
        ("pair", "fe-a", "fe-b")
    );
    let expected = if pair.primary_live && pair.secondary_live {
        "NORMAL"
    } else {
        "COMMUNICATIONS-INTERRUPTED"
    };
    assert_eq!(pair.state, expected);
    b.disconnect();
    let pair_state = async || {
        let status = cluster
            .admin_at(&leader)
            .status(v1::StatusRequest { stale: false })
            .await
            .unwrap();
        status.into_inner().relationships[0].state.clone()
    };
    let mut state = pair_state().await;
    for _ in 0..1000 {
        if state == "COMMUNICATIONS-INTERRUPTED" {
            break;
        }
        state = pair_state().await;
    }
    assert_eq!(state, "COMMUNICATIONS-INTERRUPTED");

    let nodes = admin
        .list_store_nodes(v1::ListStoreNodesRequest::default())
        .await
        .unwrap()
        .into_inner()
        .nodes;
    let names: Vec<_> = nodes.iter().map(|n| n.name.as_str()).collect();
    assert_eq!(names, ["s1", "s2", "s3"]);
    assert!(
        nodes
            .iter()
            .all(|n| (n.role == "leader") == (n.name == leader))
    );
    assert!(
        nodes
            .iter()
            .all(|n| n.address == cluster.address(&n.name) && n.matched_index > 0)
    );
    cluster.stop().await;
}

// Covers FO-905.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn follower_redirects_all_but_stale_reads() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let leader = cluster.leader().await;
    let follower = cluster
        .nodes
        .iter()
        .find(|n| n.name != leader)
        .unwrap()
        .name
        .clone();
    until("the follower knows the leader", || {
        cluster.running[&follower]
            .metrics()
            .borrow()
            .leader
            .as_ref()
            .is_some_and(|l| l.name == leader)
    })
    .await;
    let mut admin = cluster.admin_at(&follower);
    let address = Some(cluster.address(&leader));
    let refused = admin
        .status(v1::StatusRequest { stale: false })
        .await
        .unwrap_err();
    assert_eq!(
        (refused.code(), redirect_address(&refused)),
        (Code::FailedPrecondition, address.clone())
    );
    let refused = admin
        .list_store_nodes(v1::ListStoreNodesRequest::default())
        .await
        .unwrap_err();
    assert_eq!(redirect_address(&refused), address);
    let request = v1::ApplyNetworkRequest {
        network: Some(network()),
        ..Default::default()
    };
    let refused = admin.apply_network(request).await.unwrap_err();
    assert_eq!(redirect_address(&refused), address);
    let status = admin
        .status(v1::StatusRequest { stale: true })
        .await
        .unwrap()
        .into_inner();
    assert_eq!((&status.node, &status.leader), (&follower, &leader));
    assert!(status.relationships.iter().all(|r| r.state == "UNKNOWN"));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn only_stale_reads_succeed_without_quorum() {
    let mut cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let leader = cluster.leader().await;
    let others: Vec<String> = cluster
        .running
        .keys()
        .filter(|n| **n != leader)
        .cloned()
        .collect();
    for other in others {
        cluster.kill(&other).await;
    }
    let mut admin = cluster.admin_at(&leader);
    let refused = admin
        .status(v1::StatusRequest { stale: false })
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::Unavailable, "{refused}");
    // A node counts as missing two seconds after its last response.
    let mut message = refused.message().to_owned();
    for _ in 0..100 {
        if message.contains("missing") {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        let refused = admin
            .status(v1::StatusRequest { stale: false })
            .await
            .unwrap_err();
        refused.message().clone_into(&mut message);
    }
    let missing: Vec<&str> = ["s1", "s2", "s3"]
        .into_iter()
        .filter(|name| *name != leader)
        .collect();
    let expected = format!(
        "no quorum: 1 of 3 store nodes is reachable, 2 are needed; missing: {}; ",
        missing.join(", ")
    );
    assert!(
        message.starts_with(&expected) && message.contains("--stale"),
        "{message}"
    );
    let stale = admin
        .status(v1::StatusRequest { stale: true })
        .await
        .unwrap()
        .into_inner();
    assert_eq!(stale.network_version, 1);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn lone_follower_lists_missing_nodes_and_serves_stale_reads() {
    let mut cluster = Cluster::start(None).await;
    let leader = cluster.leader().await;
    let survivor = cluster
        .running
        .keys()
        .find(|n| **n != leader)
        .unwrap()
        .clone();
    let voters = || {
        cluster.running[&survivor]
            .metrics()
            .borrow()
            .members
            .iter()
            .filter(|m| m.voter)
            .count()
    };
    until("all vote", || voters() == 3).await;
    let others: Vec<String> = cluster
        .running
        .keys()
        .filter(|n| **n != survivor)
        .cloned()
        .collect();
    // The leader is killed last, so that no other node takes its place.
    for other in others.iter().filter(|n| **n != leader).chain([&leader]) {
        cluster.kill(other).await;
    }
    let mut admin = cluster.admin_at(&survivor);
    // A leader counts as missing two seconds after its last message.
    let mut message = String::new();
    for _ in 0..200 {
        let refused = admin
            .status(v1::StatusRequest { stale: false })
            .await
            .unwrap_err();
        refused.message().clone_into(&mut message);
        if message.contains("missing") {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    let expected = format!(
        "no quorum: 1 of 3 store nodes is reachable, 2 are needed; missing: {}; ",
        others.join(", ")
    );
    assert!(
        message.starts_with(&expected) && message.contains("--stale"),
        "{message}"
    );
    let nodes = admin
        .list_store_nodes(v1::ListStoreNodesRequest { stale: true })
        .await
        .unwrap()
        .into_inner();
    assert!(
        nodes.nodes.len() == 3
            && nodes
                .nodes
                .iter()
                .all(|n| n.reachable == (n.name == survivor) && n.role != "leader"),
        "{nodes:?}"
    );
    admin
        .list_events(v1::ListEventsRequest {
            stale: true,
            after: 0,
        })
        .await
        .unwrap();
    cluster.stop().await;
}

// Covers FO-704, SEC-12.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn only_a_disconnected_frontend_can_be_declared_down() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    let mut b = Frontend::new("fe-b");
    a.ready(&cluster).await;
    b.ready(&cluster).await;
    a.heartbeat().await;
    b.heartbeat().await;
    a.until(&cluster, "the partner is live", |f| {
        f.live.get("fe-b") == Some(&true)
    })
    .await;
    let leader = cluster.leader().await;
    let mut admin = cluster.admin_at(&leader);
    let declare = |frontend: &str, withdraw| v1::DeclareFrontendDownRequest {
        frontend: frontend.to_owned(),
        withdraw,
    };
    let refused = admin
        .declare_frontend_down(declare("fe-b", false))
        .await
        .unwrap_err();
    assert_eq!(refused.code(), Code::FailedPrecondition);
    assert!(
        refused.message().contains("still sending heartbeats"),
        "{refused}"
    );
    assert!(
        refused.message().contains("disconnect it from its clients"),
        "{refused}"
    );
    let refused = admin
        .declare_frontend_down(declare("fe-b", true))
        .await
        .unwrap_err();
    assert!(refused.message().contains("not declared down"), "{refused}");

    let epoch = b.epoch.0;
    b.disconnect();
    let mut declared = admin.declare_frontend_down(declare("fe-b", false)).await;
    for _ in 0..1000 {
        if declared.is_ok() {
            break;
        }
        declared = admin.declare_frontend_down(declare("fe-b", false)).await;
    }
    assert_eq!(declared.unwrap().into_inner().epochs, [epoch]);

    // The state also depends on fe-a, which counts as down a second after each heartbeat.
    let partner_down = async {
        loop {
            a.heartbeat().await;
            let status = admin
                .status(v1::StatusRequest { stale: false })
                .await
                .unwrap()
                .into_inner();
            if status.relationships[0].state == "PARTNER-DOWN" {
                return status;
            }
        }
    };
    let status = tokio::time::timeout(TIMEOUT, partner_down)
        .await
        .expect("PARTNER-DOWN");
    assert!(status.relationships[0].reason.contains("declared down"));
    let states =
        |events: &[v1::EventInfo]| events.iter().map(|e| e.what.clone()).collect::<Vec<_>>();
    let events = admin
        .list_events(v1::ListEventsRequest::default())
        .await
        .unwrap()
        .into_inner()
        .events;
    let recorded = states(&events);
    for state in [
        "NORMAL",
        "COMMUNICATIONS-INTERRUPTED",
        "declared down",
        "PARTNER-DOWN",
    ] {
        assert!(
            recorded.iter().any(|what| what == state),
            "{state} in {recorded:?}"
        );
    }
    assert!(
        events.iter().all(|e| !e.reason.is_empty()),
        "each with its reason"
    );
    let withdrawn = admin
        .declare_frontend_down(declare("fe-b", true))
        .await
        .unwrap()
        .into_inner();
    assert_eq!(withdrawn.epochs, [epoch]);
    let conflicts = admin
        .list_conflicts(v1::ListConflictsRequest {
            stale: false,
            after: 0,
        })
        .await
        .unwrap();
    assert!(conflicts.into_inner().conflicts.is_empty());
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn drain_and_undrain_reach_the_frontend_and_the_status() {
    let mut cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    let leader = cluster.leader().await;
    let mut admin = cluster.admin_at(&leader);
    let drain = |frontend: &str, on| v1::DrainFrontendRequest {
        frontend: frontend.to_owned(),
        on,
    };
    let unknown = admin.drain_frontend(drain("fe-x", true)).await.unwrap_err();
    assert_eq!(unknown.code(), Code::NotFound);
    assert_eq!(
        unknown.message(),
        "there is no frontend `fe-x`; available: fe-a, fe-b"
    );
    let drained = admin
        .drain_frontend(drain("fe-a", true))
        .await
        .unwrap()
        .into_inner();
    assert!(
        drained.changed
            && drained.warnings[0].starts_with("no other frontend serves relationship pair: "),
        "{drained:?}"
    );
    assert!(
        !admin
            .drain_frontend(drain("fe-a", true))
            .await
            .unwrap()
            .into_inner()
            .changed
    );
    a.until(&cluster, "the drain notification", |f| f.draining)
        .await;
    let status = admin
        .status(v1::StatusRequest { stale: false })
        .await
        .unwrap()
        .into_inner();
    assert!(
        status.relationships[0].reason.contains("fe-a is drained"),
        "{status:?}"
    );
    assert!(
        status.warnings[0].starts_with("no frontend serves the new clients of relationship pair: "),
        "{status:?}"
    );
    let undrained = admin
        .drain_frontend(drain("fe-a", false))
        .await
        .unwrap()
        .into_inner();
    assert!(undrained.changed && undrained.warnings.is_empty());
    a.until(&cluster, "the drain notification", |f| !f.draining)
        .await;
    let follower = cluster
        .running
        .keys()
        .find(|name| **name != leader)
        .unwrap()
        .clone();
    cluster.kill(&follower).await;
    let expected = format!("1 of 3 store nodes is unreachable: {follower}");
    let mut status = v1::StatusAnswer::default();
    for _ in 0..200 {
        status = admin
            .status(v1::StatusRequest { stale: false })
            .await
            .unwrap()
            .into_inner();
        if status.warnings.first() == Some(&expected) {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
    }
    assert_eq!(status.warnings.first(), Some(&expected));
    cluster.stop().await;
}

//! Host reservations: refusals, waits and fixed leases.

use super::cluster::{Cluster, network};
use super::frontend::Frontend;
use leasehold_proto::lease::LeaseUpdate;
use leasehold_proto::types::{PoolId, Prefix};
use leasehold_proto::v1;
use leasehold_proto_grpc::digest::host_digest;
use tonic::Code;

fn host(name: &str, duid: &[u8], fixed: Prefix) -> v1::Host {
    v1::Host {
        name: name.into(),
        duid: duid.into(),
        fixed: vec![fixed.into()],
        ..Default::default()
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn an_oversized_request_for_hosts_is_refused() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    let mut admin = cluster.admin_at(&cluster.leader().await);
    let one = host("h", &[0, 3, 1], a.address(1));
    let large = v1::Host {
        hostname: "n".repeat(1 << 20),
        ..one.clone()
    };
    for hosts in [vec![one.clone(); 1001], vec![large]] {
        let refused = admin
            .put_hosts(v1::PutHostsRequest {
                hosts,
                replace: false,
                ..Default::default()
            })
            .await
            .unwrap_err();
        assert_eq!(refused.code(), Code::InvalidArgument);
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn fixed_lease_shadows_the_pool_record() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    let own = a.promise(1);
    let other = a.promise(2);
    a.send(|batch| batch.updates = vec![own.clone(), other.clone()])
        .await;
    a.until(&cluster, "the leases", Frontend::is_acknowledged)
        .await;
    let mut admin = cluster.admin_at(&cluster.leader().await);
    let hosts = vec![
        host("holder", own.binding.duid.as_bytes(), own.prefix),
        host("new", &[0, 3, 1], other.prefix),
    ];
    let among = admin
        .put_hosts(v1::PutHostsRequest {
            hosts,
            replace: false,
            ..Default::default()
        })
        .await
        .unwrap()
        .into_inner()
        .waiting;
    assert_eq!(
        among,
        [other.prefix.into()],
        "a host need not wait for its own lease"
    );
    let request = v1::ListReservationWaitsRequest {
        among,
        ..Default::default()
    };
    let waits = admin
        .list_reservation_waits(request)
        .await
        .unwrap()
        .into_inner()
        .waits;
    assert!(waits[0].holder_duid.is_empty(), "{waits:?}");
    assert!(
        waits[0]
            .obstacles
            .iter()
            .any(|o| o.who == other.binding.duid.to_string() && o.at_most_ms > Some(3_000_000))
    );

    a.until(&cluster, "the reservations", |f| f.reserved.len() == 2)
        .await;
    let fixed = LeaseUpdate {
        pool: PoolId(0),
        base_version: a.reserved[&own.prefix].since,
        ..own.clone()
    };
    a.send(|batch| batch.fixed.push(fixed)).await;
    a.until(&cluster, "the fixed lease", Frontend::is_acknowledged)
        .await;
    let listed = async |request| {
        cluster
            .leases(request)
            .await
            .into_iter()
            .map(|l| l.host + &l.pool_name)
            .collect::<Vec<_>>()
    };
    assert_eq!(
        listed(v1::ListLeasesRequest::default()).await,
        ["holder", "pool"]
    );
    assert_eq!(
        listed(v1::ListLeasesRequest {
            pool: "pool".into(),
            ..Default::default()
        })
        .await,
        ["pool"]
    );
    let status = admin
        .status(v1::StatusRequest::default())
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        (
            status.fixed_leases,
            status.reservations,
            status.reservations_waiting
        ),
        (1, 2, 1)
    );
    let address = own.prefix.bits().to_be_bytes().to_vec();
    let found = admin
        .find_lease(v1::FindLeaseRequest {
            address: address.clone(),
            stale: false,
        })
        .await
        .unwrap();
    assert!(found.into_inner().fixed);
    let freed = admin
        .free_lease(v1::FreeLeaseRequest {
            address,
            prefix_length: 0,
        })
        .await
        .unwrap()
        .into_inner();
    assert_eq!(
        (freed.host.as_str(), freed.lease.unwrap().state()),
        ("holder", v1::LeaseState::Released)
    );
    let active = v1::ListLeasesRequest {
        state: v1::LeaseState::Active.into(),
        ..Default::default()
    };
    assert_eq!(listed(active).await, ["pool"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn a_lease_under_another_iaid_is_not_reported_as_the_hosts() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    let own = a.promise(1);
    a.send(|batch| batch.updates = vec![own.clone()]).await;
    a.until(&cluster, "the lease", Frontend::is_acknowledged)
        .await;
    let mut admin = cluster.admin_at(&cluster.leader().await);
    for (iaid, is_host) in [(own.binding.iaid.0, true), (own.binding.iaid.0 + 1, false)] {
        let hosts = vec![v1::Host {
            iaid: Some(iaid),
            ..host("h", own.binding.duid.as_bytes(), own.prefix)
        }];
        admin
            .put_hosts(v1::PutHostsRequest {
                hosts,
                replace: true,
                ..Default::default()
            })
            .await
            .unwrap();
        let request = v1::ListReservationWaitsRequest::default();
        let waits = admin
            .list_reservation_waits(request)
            .await
            .unwrap()
            .into_inner()
            .waits;
        assert_eq!(waits.is_empty(), is_host, "{waits:?}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn invalid_hostnames_are_reported_per_host_once_there_are_zones() {
    use v1::HostChange::{Added, Refused};
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut admin = cluster.admin_at(&cluster.leader().await);
    let put = |hosts: &[(u8, &str)]| {
        let hosts = hosts.iter().map(|&(id, hostname)| v1::Host {
            name: format!("h{id}"),
            duid: vec![0, 3, id],
            hostname: hostname.into(),
            ..Default::default()
        });
        v1::PutHostsRequest {
            hosts: hosts.collect(),
            replace: false,
            ..Default::default()
        }
    };
    admin.put_hosts(put(&[(1, "db_1")])).await.unwrap();
    let zones = vec![v1::Zone {
        name: "lab".into(),
        servers: vec!["[::1]:53".into()],
        key: String::new(),
    }];
    let apply = v1::ApplyNetworkRequest {
        network: Some(v1::Network { zones, ..network() }),
        ..Default::default()
    };
    let warnings = admin
        .apply_network(apply)
        .await
        .unwrap()
        .into_inner()
        .warnings
        .concat();
    assert!(
        warnings.contains("host h1") && warnings.contains("use `db-1`"),
        "{warnings}"
    );
    let answer = admin
        .put_hosts(put(&[(2, "db_2"), (3, "db3"), (4, "db_4")]))
        .await
        .unwrap()
        .into_inner();
    let changes: Vec<_> = answer.results.iter().map(v1::HostResult::change).collect();
    assert_eq!(changes, [Refused, Added, Refused]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn only_one_of_the_changes_that_expect_the_same_host_is_made() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut admin = cluster.admin_at(&cluster.leader().await);
    let put = |description: String, digest: &Vec<u8>| v1::PutHostsRequest {
        hosts: vec![v1::Host {
            name: "h".into(),
            duid: vec![0, 3, 1],
            description,
            ..Default::default()
        }],
        replace: true,
        expected_digests: vec![digest.clone()],
        ..Default::default()
    };

    // The first round expects that there is no such host.
    let mut read = None;
    let mut digest = Vec::new();
    for round in 0..3 {
        digest = host_digest(read.as_ref());
        let calls = (0..20).map(|n| {
            let mut admin = admin.clone();
            let request = put(format!("{round}-{n}"), &digest);
            async move { admin.put_hosts(request).await.unwrap().into_inner() }
        });
        let answers = futures::future::join_all(calls).await;
        let refused = answers
            .iter()
            .filter(|answer| answer.results[0].cause() == v1::HostRefusal::Modified);
        assert_eq!(refused.count(), 19);

        let listed = admin.list_hosts(v1::ListHostsRequest::default()).await;
        read = listed.unwrap().into_inner().hosts.pop().unwrap().host;
    }

    for (digest, change) in [
        (digest, v1::HostChange::Refused),
        (host_digest(read.as_ref()), v1::HostChange::Removed),
    ] {
        let request = v1::RemoveHostsRequest {
            names: vec!["h".into()],
            expected_digests: vec![digest],
            ..Default::default()
        };
        let answer = admin.remove_hosts(request).await.unwrap().into_inner();
        assert_eq!(answer.results[0].change(), change);
    }
    cluster.stop().await;
}

//! Searching by any identifier while records change, and after restarts.

use super::cluster::{Cluster, network};
use super::frontend::Frontend;
use leasehold_proto::lease::{LeaseExtra, LeaseUpdate, RelayData};
use leasehold_proto::registration::RegistrationUpdate;
use leasehold_proto::types::{Duid, PoolId};
use leasehold_proto::v1::{self, search_result::Record};
use std::net::Ipv6Addr;

/// A lease for `pc-N.example.org`, whose MAC address 02:00:00:00:00:N only the relay reports.
fn relayed(frontend: &Frontend, n: u8, port: &str) -> LeaseUpdate {
    let options = [
        0,
        79,
        0,
        8,
        0,
        1,
        2,
        0,
        0,
        0,
        0,
        n,
        0,
        18,
        0,
        port.len().try_into().unwrap(),
    ];
    let relay_chain = &[&[12][..], &[0; 33], &options, port.as_bytes()].concat();
    let relay = RelayData {
        peer_address: Ipv6Addr::UNSPECIFIED,
        relay_chain,
        relay_source: Some((Ipv6Addr::LOCALHOST, 547)),
    };
    let name = v1::NameState {
        fqdn: format!("pc-{n}.example.org."),
        flags: 4,
        dns_state: 1,
    };
    LeaseUpdate {
        extra: Some(LeaseExtra::new(Some(relay), false, Some(&name))),
        ..frontend.promise(n.into())
    }
}

/// The numbers of leases, registrations, hosts and assignments, and whether there are more.
async fn found(cluster: &Cluster, text: &str, partial: bool) -> ([usize; 4], bool) {
    let request = v1::SearchRequest {
        text: text.into(),
        partial,
        ..Default::default()
    };
    let answer = cluster
        .admin(async |mut admin| admin.search(request.clone()).await)
        .await;
    let mut counts = [
        0,
        0,
        0,
        answer.history.map_or(0, |history| history.holdings.len()),
    ];
    for result in answer.results {
        counts[match result.record.unwrap() {
            Record::Lease(_) => 0,
            Record::Registration(_) => 1,
            Record::Host(_) => 2,
        }] += 1;
    }
    (counts, answer.more)
}

async fn expect(cluster: &Cluster, cases: &[(&str, [usize; 4])]) {
    for (text, counts) in cases {
        assert_eq!(
            found(cluster, text, false).await,
            (*counts, false),
            "{text}"
        );
    }
}

async fn restart(cluster: &mut Cluster) {
    for name in ["s1", "s2", "s3"] {
        cluster.kill(name).await;
    }
    for name in ["s1", "s2", "s3"] {
        cluster.launch(name).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "suite: system"]
async fn search_follows_every_kind_of_record() {
    let mut cluster = Cluster::start(None).await;
    cluster.keeps_history = true;
    restart(&mut cluster).await;
    let mut wire = network();
    wire.links[0].register_addresses = true;
    cluster.apply_network(wire.clone()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    expect(&cluster, &[("pc-7", [0; 4])]).await;

    let updates = (1..=200)
        .map(|n| relayed(&a, n, &format!("Gi0/{n}")))
        .collect();
    let direct = LeaseUpdate {
        extra: LeaseExtra::with_interface(None, 0x5054_00ff_fe12_3456),
        ..a.promise(201)
    };
    let registration = RegistrationUpdate {
        address: a.address(1).bits() + 0x1_0000,
        link: direct.binding.link,
        duid: Duid::from_ethernet([2, 0, 0, 0, 0, 9]),
        valid_until: direct.valid_until,
        extra: None,
        unix_secs: 0,
    };
    a.send(|batch| batch.updates = updates).await;
    a.send(|batch| {
        batch.updates = vec![direct];
        batch.registrations = vec![registration];
    })
    .await;
    a.until(&cluster, "the leases", Frontend::is_acknowledged)
        .await;
    let address = a.address(8).ip().to_string();
    let one = [1, 0, 0, 1];
    let duid = a.promise(8).binding.duid.to_string();
    for text in [
        "PC-7",
        "pc-7.example.org",
        "0200.0000.0007",
        "gi0/7",
        "52-54-00-12-34-56",
        &address,
        &duid,
    ] {
        expect(&cluster, &[(text, one)]).await;
    }
    expect(
        &cluster,
        &[
            (&format!("{address}/126"), [4, 0, 0, 4]),
            ("2:0:0:0:0:9", [1, 1, 0, 2]),
            ("pc-", [0; 4]),
        ],
    )
    .await;
    assert_eq!(
        found(&cluster, "gi0/19", true).await,
        ([11, 0, 0, 11], false)
    );
    assert_eq!(found(&cluster, "lan", false).await, ([100, 1, 0, 0], true));

    // Enough hosts for several blocks, which are then emptied.
    let host = |n: u16| v1::Host {
        name: format!("h{n}"),
        duid: [[0, 9], n.to_be_bytes()].concat(),
        ..Default::default()
    };
    let mut put = v1::PutHostsRequest {
        hosts: (0..600).map(host).collect(),
        replace: true,
        ..Default::default()
    };
    let own = relayed(&a, 5, "fixed-port");
    put.hosts[0].duid = own.binding.duid.as_bytes().to_vec();
    put.hosts[0].fixed = vec![own.prefix.into()];
    cluster
        .admin(async |mut admin| admin.put_hosts(put.clone()).await)
        .await;
    expect(
        &cluster,
        &["h127", "h128", "h599"].map(|name| (name, [0, 0, 1, 0])),
    )
    .await;
    let remove = v1::RemoveHostsRequest {
        names: (100..500).map(|n| host(n).name).collect(),
        ..Default::default()
    };
    cluster
        .admin(async |mut admin| admin.remove_hosts(remove.clone()).await)
        .await;
    wire.hosts.push(v1::Host {
        name: "till".into(),
        link_layer: vec![0, 1, 2, 0, 0, 0, 0, 6],
        ..Default::default()
    });
    cluster.apply_network(wire).await;
    a.until(&cluster, "the reservation", |f| f.reserved.len() == 1)
        .await;
    let fixed = LeaseUpdate {
        pool: PoolId(0),
        base_version: a.reserved[&own.prefix].since,
        ..own
    };
    a.send(|batch| batch.fixed.push(fixed)).await;
    a.until(&cluster, "the fixed lease", Frontend::is_acknowledged)
        .await;
    assert_eq!(found(&cluster, "fixed-port", false).await.0[..3], [1, 0, 1]);
    let moved = relayed(&a, 7, "Gi1/7");
    a.send(|batch| batch.updates.push(moved)).await;
    a.until(&cluster, "the move", Frontend::is_acknowledged)
        .await;
    let cases = [
        ("Gi0/7", [0, 0, 0, 1]),
        ("Gi1/7", one),
        ("pc-7", [1, 0, 0, 2]),
        ("till", [1, 0, 1, 1]),
        ("h128", [0; 4]),
        ("h500", [0, 0, 1, 0]),
    ];
    expect(&cluster, &cases).await;
    let mac = vec![2, 0, 0, 0, 0, 7];
    assert_eq!(
        cluster
            .leases(v1::ListLeasesRequest {
                mac: mac.clone(),
                ..Default::default()
            })
            .await
            .len(),
        1
    );
    let by_mac = v1::FindHoldingsRequest {
        of: Some(v1::find_holdings_request::Of::Mac(mac)),
        ..Default::default()
    };
    let history = cluster
        .admin(async |mut admin| admin.find_holdings(by_mac.clone()).await)
        .await;
    assert_eq!(history.holdings.len(), 2);
    a.disconnect();
    restart(&mut cluster).await;
    expect(&cluster, &cases).await;
    cluster.stop().await;
}

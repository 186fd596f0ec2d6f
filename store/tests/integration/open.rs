//! The warning about interfaces on which clients can impersonate a relay, and a node's open file limit.

use super::cluster::{Cluster, network};
use super::frontend::Frontend;
use leasehold_model::session::{Heartbeat, InterfaceHealth, ToStore};
use leasehold_proto::v1;
use nix::sys::resource::{Resource, getrlimit};

// Covers SEC-05.
#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
async fn status_warns_of_open_interfaces_and_unknown_links() {
    let cluster = Cluster::start(None).await;
    // Databases and connections need more than the default 1024 files.
    let (soft, hard) = getrlimit(Resource::RLIMIT_NOFILE).unwrap();
    assert_eq!(soft, hard);

    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    let interface = |name: &str, open_to_clients| InterfaceHealth {
        name: name.into(),
        link: "lan".into(),
        present: true,
        carrier: true,
        packets_seen: 0,
        errors: 0,
        open_to_clients,
    };
    let heartbeat = Heartbeat {
        addresses: Vec::new(),
        epoch: a.epoch,
        network_version: 1,
        dirty_leases: 0,
        interfaces: vec![
            interface("eth0", false),
            interface("eth1", true),
            InterfaceHealth {
                link: "home".into(),
                ..interface("eth2", false)
            },
            InterfaceHealth {
                link: "meant".into(),
                carrier: false,
                ..interface("eth2", false)
            },
        ],
        relays_seen: Vec::new(),
        serving: true,
        links: Vec::new(),
    };
    a.send_message(&ToStore::Heartbeat(heartbeat)).await;
    let mut warnings = Vec::new();
    for _ in 0..1000 {
        let status = cluster
            .admin(async |mut a| a.status(v1::StatusRequest { stale: false }).await)
            .await;
        warnings = status.warnings;
        // The frontend may count as down until the leader has processed the heartbeat.
        if warnings
            .iter()
            .any(|warning| warning.contains("impersonate a relay"))
        {
            break;
        }
        tokio::time::sleep(std::time::Duration::from_millis(5)).await;
    }
    let [warning, unknown] = &warnings[..] else {
        panic!("{warnings:?}")
    };
    assert!(
        unknown.starts_with("fe-a: interface eth2 has `link = \"home\"`"),
        "{unknown}"
    );
    assert!(
        warning.starts_with("fe-a: any host on interface eth1 can impersonate a relay"),
        "{warning}"
    );
    cluster.stop().await;
}

//! How frontend failures are reported in events and by `status`.

use super::cluster::{Cluster, network};
use super::frontend::Frontend;
use leasehold_model::session::{Heartbeat, InterfaceHealth, ToStore};
use leasehold_proto::v1;
use std::time::Duration;

const PAUSE: Duration = Duration::from_millis(50);
const TRIES: usize = 200;

fn heartbeat(frontend: &Frontend, carrier: bool) -> ToStore {
    let interface = InterfaceHealth {
        name: "eth0".into(),
        link: "lan".into(),
        present: true,
        carrier,
        packets_seen: 0,
        errors: 0,
        open_to_clients: false,
    };
    ToStore::Heartbeat(Heartbeat {
        addresses: Vec::new(),
        epoch: frontend.epoch,
        network_version: 1,
        dirty_leases: 0,
        interfaces: vec![interface],
        relays_seen: Vec::new(),
        serving: true,
        links: Vec::new(),
    })
}

/// The frontend's connection stays open, as after a power cut.
// Covers FO-706.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn silent_frontend_is_reported_without_a_status_request() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    a.send_message(&heartbeat(&a, true)).await;
    let mut reasons = Vec::new();
    for _ in 0..TRIES {
        let request = v1::ListEventsRequest {
            stale: true,
            after: 0,
        };
        let events = cluster
            .admin(async |mut admin| admin.list_events(request).await)
            .await
            .events;
        reasons = events.into_iter().map(|event| event.reason).collect();
        if reasons
            .iter()
            .any(|reason| reason.contains("fe-a is down or disconnected"))
        {
            return cluster.stop().await;
        }
        tokio::time::sleep(PAUSE).await;
    }
    panic!("no event reports fe-a as down: {reasons:?}");
}

// Covers FO-706.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn status_warns_of_an_unserved_link() {
    let cluster = Cluster::start(None).await;
    cluster.apply_network(network()).await;
    let mut a = Frontend::new("fe-a");
    a.ready(&cluster).await;
    a.send_message(&heartbeat(&a, true)).await;
    let mut warnings = Vec::new();
    for _ in 0..TRIES {
        a.send_message(&heartbeat(&a, false)).await;
        let request = v1::StatusRequest { stale: false };
        warnings = cluster
            .admin(async |mut admin| admin.status(request).await)
            .await
            .warnings;
        let is_link_warning = |warning: &String| {
            warning
                .starts_with("no frontend serves the clients on link lan: fe-a: it has no usable")
        };
        if warnings.iter().any(is_link_warning) {
            return cluster.stop().await;
        }
        tokio::time::sleep(PAUSE).await;
    }
    panic!("no warning of the link: {warnings:?}");
}

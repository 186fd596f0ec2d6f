//! Applies, shows and distributes a configuration close to the 16 MiB limit.

use super::cluster::{Cluster, network};
use super::frontend::Frontend;
use leasehold_proto::v1;
use prost::Message;

#[tokio::test(flavor = "multi_thread", worker_threads = 4)]
#[ignore = "suite: failures"]
async fn a_configuration_of_15_mib_is_applied_shown_and_reaches_frontends() {
    let cluster = Cluster::start(None).await;
    let mut large = network();
    large.hosts = (0..97_000u32)
        .map(|n| {
            let duid = [&[0, 3, 0, 1][..], &n.to_be_bytes(), &[7; 90]].concat();
            v1::Host {
                name: format!("host-{n:055}"),
                duid,
                ..Default::default()
            }
        })
        .collect();
    let bytes = large.encoded_len();
    assert!((15 << 20..16 << 20).contains(&bytes), "{bytes}");
    let first = cluster.apply_network(large.clone()).await;
    let shown = cluster
        .admin(async |mut a| a.show_network(v1::ShowNetworkRequest::default()).await)
        .await;
    assert_eq!(shown.hosts.len(), large.hosts.len());
    let mut frontend = Frontend::new("fe-a");
    frontend.ready(&cluster).await;
    assert_eq!(
        frontend.network.as_ref().unwrap().hosts.len(),
        large.hosts.len()
    );
    // Connected frontends receive the next configuration on their stream.
    large.hosts.pop();
    let next = cluster.apply_network(large).await;
    assert!(next > first, "{next} after {first}");
    frontend
        .until(&cluster, "the next", |f| {
            f.network.as_ref().is_some_and(|n| n.version == next)
        })
        .await;
    assert_eq!(frontend.network.as_ref().unwrap().hosts.len(), 96_999);
    cluster.stop().await;
}

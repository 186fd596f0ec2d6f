//! Tests of a complete frontend on loopback, with the real engine and a scripted store.

mod client;
mod serving;
mod startup;
pub(in crate::process) mod store;
mod survival;

use std::net::{Ipv6Addr, SocketAddrV6};
use std::time::Duration;

use leasehold_proto::types::FrontendId;
use leasehold_proto_grpc::tls::Security;

use super::{FrontendConfig, FrontendHandle, FrontendProcess, FrontendStatus, LockFile, Overload};
use crate::session::tests::TIMEOUT;

fn config(stores: &[&str]) -> FrontendConfig {
    let stores = stores.iter().map(|address| (*address).to_owned());
    FrontendConfig {
        leasequery: None,
        shared_settings: None,
        frontend: FrontendId::new("fe-a").unwrap(),
        cluster: "test".to_owned(),
        stores: stores.collect(),
        listen: SocketAddrV6::new(Ipv6Addr::LOCALHOST, 0, 0, 0),
        interfaces: Vec::new(),
        security: Security::InsecureLoopback,
        status_socket: None,
        lock_file: LockFile::None,
        journal: true,
        working_set: true,
        installation: None,
        hash_key: Some([7; 16]),
        overload: Overload::default(),
    }
}

fn start(store: &str) -> FrontendHandle {
    FrontendProcess::start(config(&[store])).unwrap()
}

/// Waits until the frontend's status meets the condition.
async fn until(
    what: &str,
    running: &FrontendHandle,
    condition: impl Fn(&FrontendStatus) -> bool,
) -> FrontendStatus {
    let pause = Duration::from_millis(10);
    let mut last = None;
    for _ in 0..TIMEOUT.as_millis() / pause.as_millis() {
        let status = running.status().expect("the packet thread runs");
        if condition(&status) {
            return status;
        }
        last = Some(status);
        tokio::time::sleep(pause).await;
    }
    panic!("timed out waiting for: {what}; last seen: {last:?}");
}

/// Waits until the frontend can assign leases.
async fn until_serving(running: &FrontendHandle) {
    until("the frontend may lease", running, |status| {
        let leases = &status.engine.leases;
        leases.is_loaded
            && leases
                .pools
                .iter()
                .any(|p| p.slots_free > 0 && !p.autonomy_left.is_zero())
    })
    .await;
}

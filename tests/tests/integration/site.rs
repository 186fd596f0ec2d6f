//! Shared helpers for configuring and querying a local cluster.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Output;
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_load::{Outcome, Plan, Run};
pub(crate) use leasehold_tests::cluster::TIMEOUT;
use leasehold_tests::cluster::{binary, expect_all_committed, expect_clean, new_client_plan};
use leasehold_tests::released;
use serde_json::Value;

pub(crate) const STORES: [&str; 3] = ["store-1", "store-2", "store-3"];

/// Appends a TOML table to a node file.
pub(crate) fn append_config(cluster: &LocalCluster, name: &str, table: &str) {
    cluster.layout().append_config(name, table).unwrap();
}

/// Enables a process's metrics endpoint and returns its address.
pub(crate) fn add_metrics(cluster: &LocalCluster, name: &str) -> SocketAddr {
    let address = leasehold_load::local::free_address().unwrap().into();
    append_config(cluster, name, &format!("[metrics]\nlisten = \"{address}\""));
    address
}

/// The HTTP status and body, or 0 and the error if there is no response.
pub(crate) fn http_get(address: SocketAddr, path: &str) -> (u16, String) {
    let mut response = String::new();
    let result = TcpStream::connect(address).and_then(|mut stream| {
        stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: test\r\n\r\n").as_bytes())?;
        stream.read_to_string(&mut response)
    });
    match response.split_once("\r\n\r\n") {
        Some((head, body)) => (head[9..12].parse().unwrap(), body.to_owned()),
        None => (0, format!("{result:?}")),
    }
}

pub(crate) fn admin(cluster: &LocalCluster, args: &[&str]) -> Output {
    released::admin(&binary(), &cluster.layout().profile_file(), args)
}

pub(crate) fn admin_json(cluster: &LocalCluster, args: &[&str]) -> Value {
    released::json(&args.join(" "), &admin(cluster, args))
}

/// Polls `check` until it returns `Ok`.
pub(crate) fn until(
    cluster: &mut LocalCluster,
    what: &str,
    check: impl Fn(&LocalCluster) -> Result<(), String>,
) {
    cluster
        .wait_until(what, TIMEOUT, |cluster| check(cluster).map(Some))
        .unwrap();
}

/// `Ok` if `text` contains `expected`; otherwise returns the text as the error.
pub(crate) fn check_contains(text: String, expected: &str) -> Result<(), String> {
    if text.contains(expected) {
        Ok(())
    } else {
        Err(text)
    }
}

/// Obtains addresses for new clients and waits until the leases are committed.
pub(crate) fn obtain_leases(cluster: &mut LocalCluster, clients: u32, seed: u64) -> Outcome {
    let outcome = serve_clients(cluster, clients, seed);
    expect_all_committed(cluster, &[&outcome]);
    outcome
}

/// Like [`obtain_leases`], but does not wait for the store.
pub(crate) fn serve_clients(cluster: &mut LocalCluster, clients: u32, seed: u64) -> Outcome {
    let plan = Plan {
        seed,
        ..new_client_plan(cluster, clients, Duration::from_secs(1))
    };
    let run = Run::start(Plan {
        duration: TIMEOUT,
        // On a busy machine, a flooded frontend misses heartbeats, and its partner then assigns second leases.
        in_flight: Some(32),
        ..plan
    })
    .unwrap();
    until(cluster, "their leases", |_| {
        match run.snapshot().leases_given {
            assigned if assigned >= u64::from(clients) => Ok(()),
            assigned => Err(format!("{assigned} assigned")),
        }
    });
    run.finish_early();
    let outcome = run.join().unwrap();
    expect_clean("new clients", &outcome);
    outcome
}

/// Starts a store node with `--restore`.
pub(crate) fn start_restoring(cluster: &mut LocalCluster, name: &str, file: &Path) {
    assert_eq!(cluster.pid(name), None, "{name} is still running");
    cluster
        .start_with(name, &["--restore", file.to_str().unwrap()])
        .unwrap();
}

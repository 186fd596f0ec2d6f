//! What these tests do to a cluster.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::process::Output;
use std::time::Duration;

use leasehold::load::{Outcome, Plan, Run};
use leasehold::local::LocalCluster;
use leasehold_tests::cluster::{binary, expect_all_committed, expect_clean, newcomers};
use leasehold_tests::released;
use serde_json::Value;

pub(crate) const STORES: [&str; 3] = ["store-1", "store-2", "store-3"];
pub(crate) const PATIENCE: Duration = Duration::from_secs(60);

/// Adds a table to the file of a process.
pub(crate) fn add(cluster: &LocalCluster, name: &str, table: &str) {
    let mut file = std::fs::File::options().append(true).open(cluster.layout().config_file(name)).unwrap();
    writeln!(file, "\n{table}").unwrap();
}

/// Has a process serve metrics, and returns where.
pub(crate) fn add_metrics(cluster: &LocalCluster, name: &str) -> SocketAddr {
    let address = leasehold::local::free_address().unwrap().into();
    add(cluster, name, &format!("[metrics]\nlisten = \"{address}\""));
    address
}

/// The status and the body of a page; 0 and the error if there is no answer.
pub(crate) fn get(address: SocketAddr, path: &str) -> (u16, String) {
    let mut answer = String::new();
    let asked = TcpStream::connect(address).and_then(|mut stream| {
        stream.write_all(format!("GET {path} HTTP/1.1\r\nHost: test\r\n\r\n").as_bytes())?;
        stream.read_to_string(&mut answer)
    });
    match answer.split_once("\r\n\r\n") {
        Some((head, body)) => (head[9..12].parse().unwrap(), body.to_owned()),
        None => (0, format!("{asked:?}")),
    }
}

pub(crate) fn admin(cluster: &LocalCluster, words: &[&str]) -> Output {
    released::admin(&binary(), &cluster.layout().profile_file(), words)
}

pub(crate) fn ask(cluster: &LocalCluster, words: &[&str]) -> Value {
    released::json(&words.join(" "), &admin(cluster, words))
}

/// Waits until `look` has nothing to object.
pub(crate) fn until(
    cluster: &mut LocalCluster,
    what: &str,
    look: impl Fn(&LocalCluster) -> Result<(), String>,
) {
    cluster.wait_until(what, PATIENCE, |cluster| look(cluster).map(Some)).unwrap();
}

/// `Ok` if the text has these words.
pub(crate) fn says(text: String, words: &str) -> Result<(), String> {
    if text.contains(words) { Ok(()) } else { Err(text) }
}

/// Gives addresses to the given number of new clients, and waits until the store has their leases.
pub(crate) fn lease(cluster: &mut LocalCluster, clients: u32, seed: u64) -> Outcome {
    let plan = Plan { seed, ..newcomers(cluster, clients, Duration::from_secs(1)) };
    let run = Run::start(Plan { duration: PATIENCE, ..plan }).unwrap();
    until(cluster, "their leases", |_| match run.snapshot().leases_given {
        given if given >= u64::from(clients) => Ok(()),
        given => Err(format!("{given} are given")),
    });
    run.finish_early();
    let outcome = run.join().unwrap();
    expect_clean("new clients", &outcome);
    expect_all_committed(cluster, &[&outcome]);
    outcome
}

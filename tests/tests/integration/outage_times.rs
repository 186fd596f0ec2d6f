//! What happens during a store outage has its own time, and not that of the outage's end.

use std::ops::RangeInclusive;
use std::time::Duration;

use jiff::Timestamp;
use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::lay_out;
use leasehold_tests::dhcp::kind::{RELEASE, RENEW};
use serde_json::Value;

use crate::hooks::delivery::{Endpoint, serve, wait_for_hook};
use crate::lookups::router::Router;
use crate::site::{admin_json, append_config, until};

/// Some times are in whole seconds, and a frontend's estimate of the leader's clock can be a second ahead.
const TOLERANCE: Duration = Duration::from_secs(1);
/// Keeps the steps further apart than the tolerance.
const PAUSE: Duration = Duration::from_secs(3);

/// Returns the times that the step may be given.
fn step(action: impl FnOnce()) -> RangeInclusive<Timestamp> {
    let before = Timestamp::now();
    action();
    let after = Timestamp::now();

    std::thread::sleep(PAUSE);
    before - TOLERANCE..=after + TOLERANCE
}

#[track_caller]
fn assert_during(time: &Value, step: &RangeInclusive<Timestamp>) {
    let time: Timestamp = time.as_str().expect("a time").parse().unwrap();
    assert!(step.contains(&time), "{time} is not in {step:?}");
}

fn assignments(cluster: &LocalCluster, address: &str) -> Vec<Value> {
    let response = admin_json(cluster, &["history", address]);
    response["holdings"].as_array().expect("a list").clone()
}

fn event(endpoint: &Endpoint, kind: &str, address: &str) -> Option<Value> {
    let events = endpoint.accepted.lock().unwrap();
    let is_wanted = |event: &&Value| event["type"] == kind && event["data"]["lease"] == address;
    events.iter().find(is_wanted).cloned()
}

#[test]
fn leases_the_history_and_hooks_show_when_clients_were_heard() {
    let (mut cluster, _dir) = lay_out(1, &["fe-a"]);
    let endpoint = Endpoint::start();
    let hook = endpoint.hook(&cluster, "billing", 200);
    append_config(
        &cluster,
        "store-1",
        &format!("[history]\nkeep = '1d'\n{hook}"),
    );
    serve(&mut cluster);
    wait_for_hook(&mut cluster, "billing", |_| true);

    let mover = Router::new(1).on_line("port-1").bound(&mut cluster);
    let moved_address = mover.address();
    until(&mut cluster, "the first lease", |_| {
        let assigned = event(&endpoint, "lease.assigned", &moved_address);
        assigned.map(drop).ok_or_else(String::new)
    });

    cluster.kill("store-1").unwrap();
    let mut mover = mover.on_line("port-2");
    let mut visitor = Router::default();
    let arrival = step(|| {
        mover.repeat(&mut cluster, RENEW, |_| true);
        visitor = Router::new(2).bound(&mut cluster);
    });
    let visited_address = visitor.address();
    let departure = step(|| visitor.repeat(&mut cluster, RELEASE, |_| true));

    cluster.start("store-1").unwrap();
    until(&mut cluster, "the late reports", |cluster| {
        event(&endpoint, "lease.released", &visited_address).ok_or("no Release")?;
        let count = assignments(cluster, &moved_address).len();
        (count == 2)
            .then_some(())
            .ok_or(format!("{count} assignments"))
    });

    let last_contact =
        |address| admin_json(&cluster, &["lease", address])["client_last_contact"].clone();
    assert_during(&last_contact(&moved_address), &arrival);
    assert_during(&last_contact(&visited_address), &departure);

    let ports = assignments(&cluster, &moved_address);
    assert_during(&ports[0]["until"], &arrival);
    assert_during(&ports[1]["from"], &arrival);

    let assigned = event(&endpoint, "lease.assigned", &visited_address).unwrap();
    assert_during(&assigned["timestamp"], &arrival);
    assert_during(&assigned["data"]["since"], &arrival);

    let released = event(&endpoint, "lease.released", &visited_address).unwrap();
    assert_during(&released["timestamp"], &departure);
    assert_during(&released["data"]["until"], &departure);
}

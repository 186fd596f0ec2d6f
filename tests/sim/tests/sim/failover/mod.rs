//! A scenario for each requirement of RFC 7031 and each rule of docs/design/safety.md. One store node and the
//! frontends share a clock and use the real state machine, session manager, engines and codecs. Tests are named after
//! their requirements.

mod churn;
mod declines;
mod empty_store;
mod fixed_leases;
mod imported;
mod journal;
mod lifetimes;
mod lines;
mod lookalikes;
mod lookups;
mod moves;
mod rapid_commit;
mod reconciliation;
mod reserved_lines;
mod returning;
mod reuse;
mod slow_commits;
mod split_brain;
mod subscribers;
mod survival;
mod taken_addresses;
mod unrecorded;

use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::types::{FrontendId, Prefix};
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay};
use std::time::Duration;

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// Longer than the maximum autonomy, MCLT, acknowledged lifetime and safety margin combined.
const LONG: Duration = secs(3000);
const TIMEOUT: Duration = secs(30);
const BOTH: [&str; 2] = ["fe-a", "fe-b"];

fn frontend(name: &str) -> FrontendId {
    FrontendId::new(name).expect("a valid frontend name")
}

/// Creates `count` clients with one lease each.
fn bound_clients(pair: &mut Pair, count: u16) -> Vec<Client> {
    (1..=count)
        .map(|number| {
            let mut client = Client::new(number);
            client
                .obtain(pair, TIMEOUT)
                .expect("the pool has free addresses");
            client
        })
        .collect()
}

/// Gives each frontend its own relationship: `fe-a` with the first pool, and `fe-b` with the second.
fn split_relationship(network: &mut v1::Network) {
    let first = &mut network.relationships[0];
    let second = v1::Relationship {
        name: "second".into(),
        primary: std::mem::take(&mut first.secondary),
        pools: first.pools.split_off(1),
        ..first.clone()
    };
    network.relationships.push(second);
}

/// A router on a port of relay 1.
fn router(number: u16, port: &str) -> Client {
    let mut router = Client::with_prefix(number);
    router.relays.push(Relay::new(1, port));
    router
}

/// Boots a client, which solicits without a hint. Returns its lease once that is committed.
fn boot(pair: &mut Pair, client: &mut Client) -> Prefix {
    client.forget();
    let lease = client
        .obtain(pair, TIMEOUT)
        .and_then(|reply| reply.lease())
        .expect("the pool has room");
    pair.advance(secs(1));
    lease
}

fn release(pair: &mut Pair, client: &mut Client) {
    client
        .exchange(pair, msg::RELEASE, TIMEOUT)
        .expect("a Release is answered");
}

/// Checks that the client's Renew is answered, and that it keeps its lease.
fn assert_renews(pair: &mut Pair, client: &mut Client) -> leasehold_sim::pair::Response {
    let before = client.lease();
    let reply = client
        .exchange(pair, msg::RENEW, TIMEOUT)
        .expect("a Renew is answered");
    assert_eq!(
        reply.lease(),
        before,
        "the client keeps its lease: {reply:?}"
    );
    reply
}

//! A scenario for each requirement of RFC 7031 and each rule of docs/design/safety.md. A store node and frontends run under
//! one clock, with the real machine, hub, engines and codecs. Each test is named after the requirement that it shows.
//!
//! `survival`: crashes and partitions (FO-101 to FO-214). `lifetimes`: MCLT (FO-4…). `reuse`: when a lease may go to
//! another client, and from which pool (FO-5…, FO-6…). `settling`: updates, conflicts, and the store's own rules
//! (FO-8…, FO-9…). `unrecorded`: leases of which nobody has a record. `passing`: clients that come once.

mod lifetimes;
mod passing;
mod reuse;
mod settling;
mod survival;
mod unrecorded;

use leasehold_frontend::codec::wire::msg;
use leasehold_proto::words::FrontendId;
use leasehold_sim::pair::{Client, Pair};
use std::time::Duration;

const fn secs(secs: u64) -> Duration {
    Duration::from_secs(secs)
}

/// More than the largest autonomy, MCLT, acknowledged lifetime and guard together.
const LONG: Duration = secs(3000);
const PATIENCE: Duration = secs(30);
const BOTH: [&str; 2] = ["fe-a", "fe-b"];

fn frontend(name: &str) -> FrontendId {
    FrontendId::new(name).expect("tests name frontends well")
}

/// Clients that have a lease each.
fn bound(pair: &mut Pair, count: u16) -> Vec<Client> {
    (1..=count)
        .map(|number| {
            let mut client = Client::new(number);
            client.obtain(pair, PATIENCE).expect("there is room");
            client
        })
        .collect()
}

/// Checks that the client's Renew is answered, and that it keeps its lease.
fn renews(pair: &mut Pair, client: &mut Client) -> leasehold_sim::pair::Said {
    let before = client.lease();
    let said = client.ask(pair, msg::RENEW, PATIENCE).expect("a Renew is answered");
    assert_eq!(said.lease(), before, "the client keeps its lease: {said:?}");
    said
}

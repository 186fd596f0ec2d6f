//! SEC-02: one-time clients, such as phones that randomise their DUID.
//!
//! `LEASEHOLD_PASSING=10000000` runs ten million of them, and prints the record counts of store and frontends and
//! their combined memory use.

use super::BOTH;
use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_frontend_core::codec::{IaKind, Timers, TransactionId, Writer};
use leasehold_proto::lease::LeaseState;
use leasehold_sim::pair::{Client, Pair, STEP, network};
use std::net::Ipv6Addr;
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(5);

const CLIENTS_PER_STEP: u32 = 10;

/// A Rapid Commit Solicit from a new client.
fn new_client_solicit(number: u32) -> Vec<u8> {
    let mut out = Vec::new();
    let [_, a, b, c] = number.to_be_bytes();
    let duid: Vec<u8> = [0, 3, 0, 1, 2, 0]
        .into_iter()
        .chain(number.to_be_bytes())
        .collect();
    let mut write = || {
        let mut w = Writer::new(&mut out, 1400);
        w.message(msg::SOLICIT, TransactionId([a, b, c]))?;
        w.option(opt::CLIENT_ID, &duid)?;
        w.option(opt::RAPID_COMMIT, &[])?;
        w.option_u16(opt::ELAPSED_TIME, 0)?;
        w.begin_ia(IaKind::Na, 1, Timers::default())?;
        w.end_option()?;
        w.finish().map(|_| ())
    };
    write().expect("it is short");
    out
}

/// Resident memory of this process, in MiB.
fn resident_mib() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").expect("procfs is mounted");
    let pages: u64 = statm
        .split(' ')
        .nth(1)
        .and_then(|n| n.parse().ok())
        .expect("a number of pages");
    (pages * 4096) >> 20
}

// Covers SEC-02.
#[test]
#[ignore = "suite: simulation"]
fn record_counts_stay_bounded_under_client_churn() {
    let requested: Option<u32> = std::env::var("LEASEHOLD_PASSING")
        .ok()
        .map(|n| n.parse().expect("a number"));
    let clients = requested.unwrap_or(120_000);
    let mut wire = network(1, 0);
    wire.pools[0].last[8..].fill(0xff);
    wire.links[0].rapid_commit = true;
    wire.pools[0].mclt_secs = 10;
    if requested.is_none() {
        wire.pools[0].free_leases_kept = Some(20_000);
    }
    let mut pair = Pair::serving(wire, &BOTH);
    pair.entries_per_check = 100_000;
    let mut samples = Vec::new();
    println!("clients | answered | records of the store | of each frontend | MiB of all");
    let mut answered = 0;
    for number in 0..clients {
        let source = Ipv6Addr::from_bits((0xfe80 << 112) | (u128::from(number) + 1));
        pair.multicast(source, &new_client_solicit(number));
        if (number + 1) % CLIENTS_PER_STEP == 0 {
            pair.advance(STEP);
            answered += pair.take_replies().len();
        }
        if (number + 1) % (clients / 10) == 0 {
            let records = pair.machine.leases_from(std::ops::Bound::Unbounded).count();
            let known = BOTH.map(|name| pair.engine(name).status(pair.now()).leases.known_leases);
            println!(
                "{} | {answered} | {records} | {known:?} | {}",
                number + 1,
                resident_mib()
            );
            samples.push([records as u64, known[0], known[1]]);
        }
    }
    assert!(
        answered as u64 * 100 >= u64::from(clients) * 99,
        "{answered} of {clients} were served"
    );
    for (half, end) in samples[5].into_iter().zip(samples[9]) {
        assert!(
            end <= half + half / 20,
            "record counts grew during the second half: {samples:?}"
        );
    }
}

// Covers R7.
#[test]
fn unreported_lease_is_adopted_after_free_leases_were_deleted() {
    let mut wire = network(1, 0);
    wire.pools[0].last[8..].fill(0xff);
    wire.pools[0].free_leases_kept = Some(2);
    let mut pair = Pair::serving(wire, &BOTH);
    let mut released = Vec::new();
    for number in 1..=3 {
        let mut client = Client::new(number);
        client.obtain(&mut pair, TIMEOUT).expect("a lease");
        released.extend(client.lease());
        client
            .exchange(&mut pair, msg::RELEASE, TIMEOUT)
            .expect("a Reply");
        pair.advance(Duration::from_secs(1));
    }
    let states: Vec<_> = released.iter().map(|lease| pair.state(*lease)).collect();
    assert_eq!(
        states,
        [None, Some(LeaseState::Free), Some(LeaseState::Free)],
        "the oldest is forgotten"
    );
    let mut returning = Client::new(3);
    returning.obtain(&mut pair, TIMEOUT).expect("a lease");
    assert_eq!(
        returning.lease(),
        Some(released[2]),
        "the marked range serves clients that come back"
    );

    pair.cut("fe-a");
    let mut last = Client::new(4);
    last.obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
        .expect("a lease");
    let promised = last.lease().expect("it has one");
    pair.crash("fe-a");
    pair.advance(Duration::from_secs(5));
    assert_eq!(pair.state(promised), None);
    last.exchange(&mut pair, msg::RENEW, TIMEOUT)
        .expect("a Reply");
    assert_eq!(
        (last.lease(), pair.state(promised)),
        (Some(promised), Some(LeaseState::Active))
    );
}

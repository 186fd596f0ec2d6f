//! SEC-02: clients that come once and never again, such as phones that change their DUID.
//!
//! `LEASEHOLD_PASSING=10000000` has ten million of them pass, and prints what store and frontends keep, and the memory
//! of all together.

use super::BOTH;
use leasehold_frontend::codec::wire::{msg, opt};
use leasehold_frontend::codec::{IaKind, Timers, TransactionId, Writer};
use leasehold_proto::lease::LeaseState;
use leasehold_sim::pair::{Client, Pair, STEP, network};
use std::net::Ipv6Addr;
use std::time::Duration;

const PATIENCE: Duration = Duration::from_secs(5);

/// How many clients come in each step of the clock.
const EACH_STEP: u32 = 10;

/// A Solicit with Rapid Commit of a client that was never seen before.
fn newcomer(number: u32) -> Vec<u8> {
    let mut out = Vec::new();
    let [_, a, b, c] = number.to_be_bytes();
    let duid: Vec<u8> = [0, 3, 0, 1, 2, 0].into_iter().chain(number.to_be_bytes()).collect();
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
fn memory() -> u64 {
    let statm = std::fs::read_to_string("/proc/self/statm").expect("Linux has it");
    let pages: u64 = statm.split(' ').nth(1).and_then(|n| n.parse().ok()).expect("a number of pages");
    (pages * 4096) >> 20
}

#[test]
fn sec_02_ever_new_clients_leave_the_records_of_store_and_frontends_bounded() {
    let asked: Option<u32> = std::env::var("LEASEHOLD_PASSING").ok().map(|n| n.parse().expect("a number"));
    let clients = asked.unwrap_or(120_000);
    let mut wire = network(1, 0);
    wire.pools[0].last[8..].fill(0xff);
    wire.links[0].rapid_commit = true;
    wire.pools[0].mclt_secs = 10;
    if asked.is_none() {
        wire.pools[0].free_leases_kept = Some(20_000);
    }
    let mut pair = Pair::serving(wire, &BOTH);
    pair.entries_per_check = 100_000;
    let mut kept = Vec::new();
    println!("clients | answered | records of the store | of each frontend | MiB of all");
    let mut answered = 0;
    for number in 0..clients {
        let source = Ipv6Addr::from_bits((0xfe80 << 112) | (u128::from(number) + 1));
        pair.multicast(source, &newcomer(number));
        if (number + 1) % EACH_STEP == 0 {
            pair.advance(STEP);
            answered += pair.heard().len();
        }
        if (number + 1) % (clients / 10) == 0 {
            let records = pair.machine.leases_from(std::ops::Bound::Unbounded).count();
            let known = BOTH.map(|name| pair.engine(name).status(pair.now()).leases.known_leases);
            println!("{} | {answered} | {records} | {known:?} | {}", number + 1, memory());
            kept.push([records as u64, known[0], known[1]]);
        }
    }
    assert!(answered as u64 * 100 >= u64::from(clients) * 99, "{answered} of {clients} were served");
    for (half, end) in kept[5].into_iter().zip(kept[9]) {
        assert!(end <= half + half / 20, "the second half of the clients left nothing behind: {kept:?}");
    }
}

#[test]
fn r7_a_last_promise_is_adopted_though_the_pool_has_forgotten_leases() {
    let mut wire = network(1, 0);
    wire.pools[0].last[8..].fill(0xff);
    wire.pools[0].free_leases_kept = Some(2);
    let mut pair = Pair::serving(wire, &BOTH);
    let mut passed = Vec::new();
    for number in 1..=3 {
        let mut client = Client::new(number);
        client.obtain(&mut pair, PATIENCE).expect("a lease");
        passed.extend(client.lease());
        client.ask(&mut pair, msg::RELEASE, PATIENCE).expect("a Reply");
        pair.advance(Duration::from_secs(1));
    }
    let states: Vec<_> = passed.iter().map(|lease| pair.state(*lease)).collect();
    assert_eq!(states, [None, Some(LeaseState::Free), Some(LeaseState::Free)], "the oldest is forgotten");
    let mut returning = Client::new(3);
    returning.obtain(&mut pair, PATIENCE).expect("a lease");
    assert_eq!(returning.lease(), Some(passed[2]), "the marked range serves clients that come back");

    pair.cut("fe-a");
    let mut last = Client::new(4);
    last.obtain_at(&mut pair, Some("fe-a"), PATIENCE).expect("a lease");
    let promised = last.lease().expect("it has one");
    pair.crash("fe-a");
    pair.advance(Duration::from_secs(5));
    assert_eq!(pair.state(promised), None);
    last.ask(&mut pair, msg::RENEW, PATIENCE).expect("a Reply");
    assert_eq!((last.lease(), pair.state(promised)), (Some(promised), Some(LeaseState::Active)));
}

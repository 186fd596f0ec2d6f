//! Who may take or end a fixed lease, and who keeps one while its reservation changes (R10).

use super::{BOTH, TIMEOUT, assert_renews, boot, release, router, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay, network};
use leasehold_store_core::machine::{Command, RestoreOptions};
use std::sync::Arc;

const A: &str = "fe-a";
const B: &str = "fe-b";

fn reserved() -> Prefix {
    "2001:db8:e00::/56".parse().expect("a prefix")
}

fn port_host() -> v1::Host {
    v1::Host {
        name: "erin".into(),
        interface_id: "p1".into(),
        fixed: vec![reserved().into()],
        ..Default::default()
    }
}

fn host_of(client: &Client) -> v1::Host {
    v1::Host {
        duid: client.duid.clone(),
        interface_id: Vec::new(),
        ..port_host()
    }
}

fn put(pair: &mut Pair, host: v1::Host) {
    pair.command(Command::PutHosts {
        hosts: vec![host],
        replace: true,
    });
    pair.advance(secs(1));
}

/// A site in which router 1 on `p1` has the prefix of this host.
fn leased_in(network: v1::Network, host: v1::Host) -> (Pair, Client) {
    let mut pair = Pair::serving(network, &BOTH);
    put(&mut pair, host);

    let mut first = router(1, "p1");
    assert_eq!(boot(&mut pair, &mut first), reserved());
    (pair, first)
}

fn leased(identify_by: &str) -> (Pair, Client) {
    let mut network = network(0, 16);
    network.links[0].identify_by = identify_by.into();
    network.links[0].rapid_commit = true;
    leased_in(network, port_host())
}

fn fixed_lease(pair: &Pair) -> Arc<Lease> {
    let reservation = pair
        .machine
        .reservation(reserved())
        .expect("it is reserved");
    pair.machine.fixed_lease(reservation).expect("it is leased")
}

// Covers R10.
#[test]
fn the_store_records_the_lifetimes_of_a_fixed_lease() {
    let (pair, _) = leased("");

    let lease = fixed_lease(&pair);
    assert_eq!(lease.preferred.as_duration(), secs(300));
    assert_eq!(lease.valid.as_duration(), secs(600));
}

// Covers R10.
#[test]
fn either_partner_accepts_the_release_of_a_fixed_lease() {
    for frontend in BOTH {
        let (mut pair, mut first) = leased("");
        pair.crash(if frontend == A { B } else { A });
        pair.advance(secs(5));

        release(&mut pair, &mut first);
        pair.advance(secs(1));

        assert_eq!(fixed_lease(&pair).state, LeaseState::Released, "{frontend}");
    }
}

// Covers R10.
#[test]
fn only_its_router_can_release_a_fixed_lease_from_another_port() {
    for identify_by in ["", "interface_id"] {
        let (mut pair, mut first) = leased(identify_by);

        let mut stranger = router(2, "p2");
        boot(&mut pair, &mut stranger);
        stranger.leases.clone_from(&first.leases);
        first.relays[0].interface_id = "p3".into();

        // The second Release must not replace the first in the queue.
        pair.set_store_up(false);
        release(&mut pair, &mut first);
        release(&mut pair, &mut stranger);
        pair.set_store_up(true);
        pair.advance(secs(3));

        assert_eq!(
            fixed_lease(&pair).state,
            LeaseState::Released,
            "{identify_by}"
        );
    }
}

// Covers R10.
#[test]
fn a_router_gets_its_port_back_while_the_next_one_waits() {
    let (mut pair, mut first) = leased("");
    release(&mut pair, &mut first);
    pair.advance(secs(1));
    pair.crash(B);

    assert_ne!(boot(&mut pair, &mut router(2, "p1")), reserved());
    assert_eq!(boot(&mut pair, &mut first), reserved());
}

// Covers R10.
#[test]
fn a_host_named_by_duid_waits_for_the_previous_router_on_its_line() {
    let (mut pair, _) = leased("interface_id");
    let mut next = router(2, "p1");

    put(&mut pair, host_of(&next));

    assert_ne!(boot(&mut pair, &mut next), reserved());
}

// Covers R10.
#[test]
fn a_replacement_router_keeps_the_prefix_behind_redundant_relays() {
    for is_store_up in [true, false] {
        let (mut pair, _) = leased("interface_id");
        pair.set_store_up(is_store_up);
        pair.advance(secs(5));

        // The first copy of its message looks like another line's.
        let mut next = router(2, "p1");
        next.relays.insert(0, Relay::new(2, "p1"));
        next.rapid_commit = true;

        assert_eq!(boot(&mut pair, &mut next), reserved());
    }
}

// Covers R10.
#[test]
fn a_frontend_knows_without_the_store_that_a_prefix_has_left_its_line() {
    let (mut pair, mut first) = leased("interface_id");
    pair.crash(B);
    pair.set_store_up(false);

    first.relays[0].number = 2;
    assert_eq!(boot(&mut pair, &mut first), reserved());

    assert_ne!(boot(&mut pair, &mut router(2, "p1")), reserved());
}

// Covers R10.
#[test]
fn a_prefix_leaves_its_link_only_when_no_frontend_serves_its_former_line() {
    let far: Prefix = "2001:db8:1::4/126".parse().unwrap();
    let mut network = network(0, 16);
    network.links[0].prefixes[0].length_bits = 126;
    network.links[0].identify_by = "interface_id".into();
    network.links.push(v1::Link {
        name: "far".into(),
        prefixes: vec![far.into()],
        ..Default::default()
    });
    let on_lan = v1::Host {
        link: "lan".into(),
        ..port_host()
    };
    let (mut pair, mut first) = leased_in(network, on_lan);

    pair.cut(B);
    put(&mut pair, host_of(&first));
    first.relays[0].number = 5;
    first.forget();
    assert_eq!(first.obtain_at(&mut pair, Some(A), secs(5)), None);

    pair.heal(B);
    pair.advance(secs(3));
    assert_eq!(boot(&mut pair, &mut first), reserved());
}

// Covers R10.
#[test]
fn a_client_does_not_wait_for_its_own_lease_inside_a_reserved_prefix() {
    let mut pair = Pair::serving(network(0, 16), &BOTH);
    let mut client = router(1, "p1");
    boot(&mut pair, &mut client);

    let whole_pool: Prefix = "2001:db8:8000::/56".parse().unwrap();
    let host = v1::Host {
        fixed: vec![whole_pool.into()],
        ..host_of(&client)
    };
    put(&mut pair, host);

    let reply = client.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
    assert_eq!(reply.lease(), Some(whole_pool));
}

// Covers R10.
#[test]
fn an_unreported_return_to_a_released_lease_keeps_a_router_with_the_same_duid_out() {
    let mut network = network(0, 16);
    network.links[0].identify_by = "interface_id".into();
    let (mut pair, mut first) = leased_in(network, host_of(&router(1, "p1")));
    release(&mut pair, &mut first);
    pair.advance(secs(1));

    pair.crash(B);
    pair.set_store_up(false);
    assert_eq!(boot(&mut pair, &mut first), reserved());

    let mut twin = router(2, "p2");
    twin.duid.clone_from(&first.duid);
    assert_ne!(boot(&mut pair, &mut twin), reserved());
}

// Covers R10.
#[test]
fn a_new_router_takes_over_when_the_reservation_for_a_duid_becomes_that_of_its_line() {
    for has_moved in [false, true] {
        let mut network = network(0, 16);
        network.links[0].identify_by = "interface_id".into();
        let (mut pair, mut first) = leased_in(network, host_of(&router(1, "p1")));

        // A disconnected frontend still lets the first router take the prefix elsewhere.
        pair.cut(B);
        put(&mut pair, port_host());
        if has_moved {
            first.relays[0].interface_id = "p2".into();
            let reply = first.obtain_at(&mut pair, Some(B), TIMEOUT).unwrap();
            assert_eq!(reply.lease(), Some(reserved()));
        }
        let mut next = router(2, "p1");
        assert_ne!(boot(&mut pair, &mut next), reserved());

        pair.heal(B);
        pair.advance(secs(3));
        let mut stranger = router(3, "p1");
        stranger.relays[0].number = 2;
        assert_ne!(boot(&mut pair, &mut stranger), reserved());
        assert_eq!(boot(&mut pair, &mut next) == reserved(), !has_moved);
    }
}

// Covers R10.
#[test]
fn a_router_is_recognised_on_another_line_by_the_mac_address_from_its_relay() {
    let mut network = network(0, 16);
    network.links[0].identify_by = "interface_id".into();
    let (mut pair, mut first) = leased_in(network, host_of(&router(1, "p1")));
    first.relays[0].mac = Some([2, 0, 0, 0, 0, 7]);
    assert_eq!(boot(&mut pair, &mut first), reserved());

    // Both have another link-local address.
    for (last_byte, is_same) in [(8, false), (7, true)] {
        let mut moved = router(2, "p2");
        moved.duid.clone_from(&first.duid);
        moved.relays[0].mac = Some([2, 0, 0, 0, 0, last_byte]);
        assert_eq!(boot(&mut pair, &mut moved) == reserved(), is_same);
    }
}

/// Enlarges the /60 of router 1 to a /59 whose other half is leased to router 2. Returns both routers, and the /59.
fn enlarged(identify_by: &str) -> (Pair, Client, Client, Prefix) {
    let mut network = network(0, 16);
    network.links[0].identify_by = identify_by.into();
    let mut pair = Pair::serving(network, &BOTH);
    let mut neighbour = router(2, "p2");
    let taken = boot(&mut pair, &mut neighbour);
    let small = Prefix::containing(taken.bits() ^ 1 << 68, 60).expect("a valid length");
    let large = Prefix::containing(taken.bits(), 59).expect("a valid length");

    let mut first = router(1, "p1");
    put(&mut pair, with_prefix(port_host(), small));
    assert_eq!(boot(&mut pair, &mut first), small);

    put(&mut pair, with_prefix(port_host(), large));
    (pair, first, neighbour, large)
}

fn with_prefix(host: v1::Host, prefix: Prefix) -> v1::Host {
    v1::Host {
        fixed: vec![prefix.into()],
        ..host
    }
}

// Covers R10.
#[test]
fn a_router_keeps_its_prefix_until_the_enlarged_one_is_free() {
    for identify_by in ["", "interface_id"] {
        let (mut pair, mut first, _, large) = enlarged(identify_by);
        let small = first.lease().unwrap();

        let reply = first.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
        assert_eq!(reply.leases, [(small, 600)]);
        assert_eq!(boot(&mut pair, &mut first), small);

        // The neighbour's lease expires.
        pair.idle(secs(80));
        let reply = first.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
        assert_eq!(reply.leases, [(large, 600), (small, 0)]);

        pair.idle(secs(20));
        first.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
        pair.advance(secs(1));
        assert!(pair.machine.reservation(small).is_none());
        assert!(!pair.machine.is_reservation_waiting(large));
    }
}

/// Reserves the pool lease of router 1 for it, and enlarges that reservation at once.
fn reserve_and_enlarge(pair: &mut Pair, first: &mut Client, renews_between: bool) -> Prefix {
    let small = first.lease().unwrap();
    let large = Prefix::containing(small.bits(), 56).expect("a valid length");

    put(pair, with_prefix(host_of(first), small));
    if renews_between {
        assert_renews(pair, first);
    }
    put(pair, with_prefix(host_of(first), large));
    large
}

// Covers R10.
#[test]
fn a_router_keeps_a_prefix_that_was_just_reserved_until_the_enlarged_one_is_free() {
    for renews_between in [false, true] {
        let mut pair = Pair::serving(network(0, 16), &BOTH);
        let mut first = router(1, "p1");
        let small = boot(&mut pair, &mut first);
        let mut neighbour = router(2, "p2");
        boot(&mut pair, &mut neighbour);
        let large = reserve_and_enlarge(&mut pair, &mut first, renews_between);

        for _ in 0..2 {
            let reply = first.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
            assert_eq!(reply.leases, [(small, 600)]);
            pair.idle(secs(10));
        }

        // The neighbour's lease expires.
        pair.idle(secs(80));
        let reply = first.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
        assert_eq!(reply.leases, [(large, 600), (small, 0)]);
    }
}

// Covers R10.
#[test]
fn an_enlarged_prefix_does_not_wait_for_its_own_routers_pool_lease() {
    let mut pair = Pair::serving(network(0, 16), &BOTH);
    let mut first = router(1, "p1");
    let small = boot(&mut pair, &mut first);
    let large = reserve_and_enlarge(&mut pair, &mut first, true);

    let reply = first.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
    assert_eq!(reply.leases, [(large, 600), (small, 0)]);
}

// Covers R10.
#[test]
fn an_enlargement_can_be_undone_while_it_waits() {
    let (mut pair, mut first, mut neighbour, large) = enlarged("");
    let small = first.lease().unwrap();

    put(&mut pair, with_prefix(port_host(), small));

    assert!(pair.machine.reservation(large).is_none());
    assert_renews(&mut pair, &mut first);
    assert_renews(&mut pair, &mut neighbour);
}

// Covers R10.
#[test]
fn the_next_host_of_an_enlarged_prefix_waits_for_renewals_of_the_old_one() {
    let (mut pair, mut first, mut neighbour, large) = enlarged("");
    let mut next = router(3, "p3");

    // A disconnected frontend goes on renewing the old prefix.
    pair.cut(B);
    put(&mut pair, with_prefix(host_of(&next), large));
    release(&mut pair, &mut neighbour);
    pair.idle(secs(200));
    let reply = first.exchange_at(&mut pair, Some(B), msg::RENEW, TIMEOUT);
    assert_eq!(reply.unwrap().leases, [(first.lease().unwrap(), 600)]);
    pair.crash(B);

    pair.idle(secs(590));
    assert!(!boot(&mut pair, &mut next).overlaps(large));

    pair.idle(secs(200));
    assert_eq!(boot(&mut pair, &mut next), large);
}

// Covers R10, R11.
#[test]
fn a_backup_does_not_bring_back_the_prefix_that_an_enlarged_one_has_replaced() {
    let (mut pair, mut first, mut neighbour, large) = enlarged("");
    let small = first.lease().unwrap();
    let backup = pair.backup();

    release(&mut pair, &mut neighbour);
    for _ in 0..3 {
        pair.idle(secs(20));
        first.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
    }
    pair.restore(backup, RestoreOptions::default());
    pair.advance(secs(8));

    let old = pair.machine.reservation(small);
    assert!(old.is_none_or(|old| old.host.is_none()));
    assert_eq!(assert_renews(&mut pair, &mut first).lease(), Some(large));
}

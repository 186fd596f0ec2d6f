//! No prefix for two subscribers, although routers share a DUID, ports share a name, and people move house.

use super::{BOTH, TIMEOUT, assert_renews, boot, release, router, secs, split_relationship};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseState};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::disk::Disk;
use leasehold_sim::pair::{Client, Pair, Relay, network};
use leasehold_store_core::machine::{Command, ConflictKind, OldRows, RestoreOptions};
use std::net::Ipv6Addr;
use std::sync::Arc;

const A: &str = "fe-a";
const B: &str = "fe-b";

fn reserved() -> Prefix {
    "2001:db8:e00::/56".parse().expect("a prefix")
}

fn site_with(identify_by: &str, prefixes: u32) -> Pair {
    let mut network = network(0, prefixes);
    network.links[0].identify_by = identify_by.into();
    let mut pair = Pair::new(network);
    pair.entries_per_check = 10;
    for (machine, name) in (1..).zip(BOTH) {
        pair.disks.insert(name.to_owned(), Disk::new(machine));
        pair.start(name);
    }
    pair.advance(secs(4));
    pair
}

fn site() -> Pair {
    site_with("interface_id", 256)
}

fn host(port: &str, prefix: Prefix) -> v1::Host {
    v1::Host {
        name: "erin".into(),
        interface_id: port.into(),
        fixed: vec![prefix.into()],
        ..Default::default()
    }
}

fn put(pair: &mut Pair, host: v1::Host) {
    pair.command(Command::PutHosts {
        hosts: vec![host],
        replace: true,
    });
    pair.advance(secs(1));
}

/// A router with the DUID of router 1, but its own link-local address.
fn twin(relay: u16, port: &str) -> Client {
    let mut twin = Client::with_prefix(100);
    twin.duid = Client::new(1).duid;
    twin.relays.push(Relay::new(relay, port));
    twin
}

fn boot_at(pair: &mut Pair, frontend: &str, client: &mut Client) -> Prefix {
    client.forget();
    let reply = client.obtain_at(pair, Some(frontend), TIMEOUT);
    pair.advance(secs(1));
    reply
        .and_then(|reply| reply.lease())
        .expect("the pool has room")
}

/// Router 1 on `p1`, with a reserved prefix or one from the pool.
fn first_subscriber(pair: &mut Pair, is_reserved: bool) -> (Client, Prefix) {
    if is_reserved {
        put(pair, host("p1", reserved()));
    }
    let mut first = router(1, "p1");
    let prefix = boot(pair, &mut first);
    assert_eq!(prefix == reserved(), is_reserved);
    (first, prefix)
}

fn fixed_lease(pair: &Pair) -> Arc<Lease> {
    let reservation = pair
        .machine
        .reservation(reserved())
        .expect("it is reserved");
    pair.machine.fixed_lease(reservation).expect("it is leased")
}

fn duplicates(pair: &Pair) -> Vec<Prefix> {
    let conflicts = pair.machine.conflicts().map(|(_, conflict)| conflict);
    conflicts
        .filter(|conflict| matches!(conflict.kind, ConflictKind::TwoClients { .. }))
        .map(|conflict| conflict.prefix)
        .collect()
}

#[test]
fn a_router_with_the_same_duid_and_port_name_can_neither_take_nor_end_a_lease() {
    for is_reserved in [false, true] {
        let mut pair = site();
        let (mut first, prefix) = first_subscriber(&mut pair, is_reserved);
        let mut other = twin(2, "p1");
        assert_ne!(boot(&mut pair, &mut other), prefix);

        for kind in [msg::REQUEST, msg::REBIND, msg::RELEASE] {
            other.leases = first.leases.clone();
            let reply = other.exchange(&mut pair, kind, TIMEOUT).unwrap();
            assert_ne!(reply.lease(), Some(prefix), "{is_reserved} {kind}");

            // A withdrawn lease is released when its router renews without it.
            pair.idle(secs(15));
            other.leases.retain(|lease| lease.1 != prefix);
            other.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
            pair.advance(secs(1));
            let lease = pair.lease(prefix).unwrap_or_else(|| fixed_lease(&pair));
            assert_eq!(lease.state, LeaseState::Active, "{is_reserved} {kind}");
            assert_renews(&mut pair, &mut first);
        }
        assert_eq!(duplicates(&pair), []);
    }
}

/// A site with a reservation that matches router 1 and its twins, on this port or on all.
fn site_with_shared_duid(port: &str) -> Pair {
    let mut pair = site();
    let by_duid = v1::Host {
        duid: Client::new(1).duid,
        ..host(port, reserved())
    };
    put(&mut pair, by_duid);
    pair
}

#[test]
fn a_reservation_for_a_shared_duid_is_leased_on_one_line_at_a_time() {
    for (port, mut other) in [("", twin(1, "p2")), ("p1", twin(2, "p1"))] {
        let mut pair = site_with_shared_duid(port);
        let mut first = router(1, "p1");
        assert_eq!(boot(&mut pair, &mut first), reserved());
        for is_store_up in [false, true] {
            pair.set_store_up(is_store_up);
            pair.advance(secs(3));
            assert_ne!(boot(&mut pair, &mut other), reserved());
            assert_renews(&mut pair, &mut first);
        }

        // It passes on when it is released, and when it expires.
        release(&mut pair, &mut first);
        pair.advance(secs(1));
        assert_eq!(boot(&mut pair, &mut other), reserved());
        assert_ne!(boot(&mut pair, &mut first), reserved());
        pair.idle(secs(650));
        assert_eq!(boot(&mut pair, &mut first), reserved());
        assert_eq!(duplicates(&pair), []);
    }
}

#[test]
fn a_reservation_for_a_duid_survives_a_move_or_a_new_link_local_address_without_the_store() {
    let mut pair = site_with_shared_duid("");
    pair.set_store_up(false);
    for mut client in [router(1, "p1"), router(1, "p2"), twin(1, "p2")] {
        assert_eq!(boot_at(&mut pair, A, &mut client), reserved());
    }
}

#[test]
fn a_prefix_that_was_reserved_for_a_shared_duid_waits_before_it_goes_to_another_line() {
    let mut pair = site_with_shared_duid("");
    assert_eq!(boot(&mut pair, &mut router(1, "p1")), reserved());

    put(&mut pair, host("p2", reserved()));
    let mut other = twin(1, "p2");
    assert_ne!(boot(&mut pair, &mut other), reserved());
    pair.idle(secs(650));
    assert_eq!(boot(&mut pair, &mut other), reserved());
}

#[test]
fn one_partner_decides_among_the_routers_that_match_a_reservation() {
    for port in 2..8 {
        let mut pair = site_with_shared_duid("");
        pair.set_store_up(false);
        assert_eq!(boot(&mut pair, &mut router(1, "p1")), reserved());
        assert_ne!(
            boot(&mut pair, &mut twin(1, &format!("p{port}"))),
            reserved()
        );
    }
}

#[test]
fn a_request_for_the_partners_range_does_not_let_it_decide_about_a_reservation() {
    for owner in BOTH {
        let mut pair = site();
        let mut other = twin(1, "p2");
        let down = if owner == A { B } else { A };
        pair.crash(down);
        pair.advance(secs(2));
        boot(&mut pair, &mut other);
        pair.start(down);
        pair.advance(secs(10));
        let by_duid = v1::Host {
            duid: Client::new(1).duid,
            ..host("", reserved())
        };
        put(&mut pair, by_duid);

        pair.stall_commits(secs(2));
        assert_eq!(boot(&mut pair, &mut router(1, "p1")), reserved());
        other.send(&mut pair, msg::REQUEST);
        pair.advance(secs(3));
        assert_eq!(duplicates(&pair), [], "{owner}");
    }
}

#[test]
fn one_relationship_decides_among_the_routers_that_match_a_reservation() {
    let mut wire = network(16, 256);
    wire.links[0].identify_by = "interface_id".into();
    let [first, last] = ["2001:db8:9000::", "2001:db8:9000:ff0::"]
        .map(|text| text.parse::<Ipv6Addr>().unwrap().octets().to_vec());
    wire.pools[0] = v1::Pool {
        name: wire.pools[0].name.clone(),
        first,
        last,
        ..wire.pools[1].clone()
    };
    split_relationship(&mut wire);
    let mut pair = Pair::serving(wire, &BOTH);
    let by_duid = v1::Host {
        duid: Client::new(1).duid,
        ..host("", reserved())
    };
    put(&mut pair, by_duid);
    pair.set_store_up(false);

    assert_eq!(boot(&mut pair, &mut router(1, "p1")), reserved());
    for port in 2..8 {
        let mut other = router(port, &format!("p{port}"));
        other.duid = Client::new(1).duid;
        assert_ne!(boot(&mut pair, &mut other), reserved(), "{port}");

        // After a power cut, routers have been soliciting for a while when their relay starts.
        other.send_late(&mut pair, msg::SOLICIT, secs(3));
        pair.advance(secs(1));
        assert_eq!(pair.take_replies().len(), 1, "{port}");
    }
}

#[test]
fn connected_partners_do_not_choose_different_routers_for_a_shared_duid() {
    let mut pair = site_with_shared_duid("");
    pair.stall_commits(secs(4));

    assert_eq!(boot_at(&mut pair, A, &mut router(1, "p1")), reserved());
    assert_ne!(boot_at(&mut pair, B, &mut twin(1, "p2")), reserved());
}

/// The guarantee excludes this, because a reservation for a DUID must be usable without the store.
#[test]
fn a_shared_duid_that_reaches_disconnected_partners_is_listed_and_ends_at_a_renewal() {
    let mut pair = site_with_shared_duid("");
    let mut first = router(1, "p1");
    let mut other = twin(1, "p2");
    pair.cut(A);
    assert_eq!(boot_at(&mut pair, B, &mut first), reserved());
    assert_eq!(boot_at(&mut pair, A, &mut other), reserved());

    pair.heal(A);
    pair.advance(secs(3));
    assert_eq!(duplicates(&pair), [reserved()]);

    let reply = first.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
    assert_ne!(reply.lease(), Some(reserved()));
    assert_renews(&mut pair, &mut other);
}

#[test]
fn a_lease_that_the_partner_returns_records_its_line_from_the_start() {
    let mut pair = site();
    let mut first = router(1, "p1");
    let prefix = boot_at(&mut pair, B, &mut first);
    release(&mut pair, &mut first);
    pair.idle(secs(5));

    pair.set_deaf(B, true);
    first.send(&mut pair, msg::REQUEST);
    pair.run_until("the lease", |pair| {
        pair.state(prefix) == Some(LeaseState::Active)
    });
    let lease = pair.lease(prefix).unwrap();
    assert!(lease.extra.as_ref().and_then(LeaseExtra::relay).is_some());
}

#[test]
fn disconnected_partners_do_not_choose_different_lines_for_a_reservation() {
    let mut pair = site();
    put(&mut pair, host("p1", reserved()));
    pair.cut(A);
    assert_eq!(boot_at(&mut pair, B, &mut router(1, "p1")), reserved());
    assert_ne!(boot_at(&mut pair, A, &mut twin(2, "p1")), reserved());
}

#[test]
fn a_released_reservation_goes_to_another_relay_only_when_no_frontend_serves_the_first() {
    for returns in [false, true] {
        let mut pair = site();
        let (mut first, _) = first_subscriber(&mut pair, true);
        release(&mut pair, &mut first);
        pair.advance(secs(1));

        pair.cut(A);
        let mut other = twin(2, "p1");
        assert_ne!(boot_at(&mut pair, B, &mut other), reserved());
        if returns {
            assert_eq!(boot_at(&mut pair, B, &mut router(2, "p1")), reserved());
        }

        pair.heal(A);
        pair.advance(secs(3));
        assert_eq!(boot(&mut pair, &mut other) == reserved(), !returns);
        assert_eq!(boot(&mut pair, &mut router(3, "p1")) == reserved(), returns);
    }
}

#[test]
fn a_prefix_moves_with_its_router_unless_a_frontend_still_serves_the_old_line() {
    for is_reserved in [false, true] {
        for (is_cut, is_by_duid) in [(false, false), (false, true), (true, false), (true, true)] {
            let case = format!("{is_reserved} {is_cut} {is_by_duid}");
            let mut pair = site();
            let (mut erin, prefix) = first_subscriber(&mut pair, is_reserved);
            // The partner that does not own the prefix's range is cut off.
            if is_cut {
                pair.cut(B);
            }

            let by_duid = v1::Host {
                duid: erin.duid.clone(),
                ..host("", prefix)
            };
            put(
                &mut pair,
                if is_by_duid {
                    by_duid
                } else {
                    host("p2", prefix)
                },
            );
            assert_ne!(boot_at(&mut pair, A, &mut twin(1, "p2")), prefix, "{case}");

            erin.relays[0].interface_id = "p2".into();
            assert_eq!(
                boot_at(&mut pair, A, &mut erin) == prefix,
                !is_cut,
                "{case}"
            );
            assert_eq!(
                boot_at(&mut pair, B, &mut router(2, "p1")) == prefix,
                is_cut,
                "{case}"
            );

            pair.heal(B);
            pair.advance(secs(3));
            assert_eq!(boot(&mut pair, &mut erin) == prefix, !is_cut, "{case}");
            assert_eq!(duplicates(&pair), []);
        }
    }
}

#[test]
fn a_prefix_stays_on_its_line_when_the_setting_goes_with_its_host() {
    let mut pair = site_with("", 256);
    put(
        &mut pair,
        v1::Host {
            identify_by: "interface_id".into(),
            ..host("p1", reserved())
        },
    );
    let mut erin = router(1, "p1");
    assert_eq!(boot(&mut pair, &mut erin), reserved());

    pair.cut(B);
    put(
        &mut pair,
        v1::Host {
            duid: erin.duid.clone(),
            ..host("", reserved())
        },
    );
    assert_eq!(boot_at(&mut pair, A, &mut erin), reserved());
    erin.relays[0].interface_id = "p2".into();
    assert_ne!(boot_at(&mut pair, A, &mut erin), reserved());
}

#[test]
fn a_prefix_does_not_move_while_an_earlier_router_may_use_it() {
    for is_reserved in [false, true] {
        let mut pair = site();
        let (_, prefix) = first_subscriber(&mut pair, is_reserved);
        let mut second = router(2, "p1");
        boot(&mut pair, &mut second);
        put(
            &mut pair,
            v1::Host {
                duid: second.duid.clone(),
                ..host("", prefix)
            },
        );
        assert_renews(&mut pair, &mut second);
        pair.advance(secs(1));

        second.relays[0].interface_id = "p2".into();
        assert_ne!(boot(&mut pair, &mut second), prefix, "{is_reserved}");
        pair.idle(secs(650));
        assert_eq!(boot(&mut pair, &mut second), prefix, "{is_reserved}");
    }
}

#[test]
fn reserving_the_current_prefix_of_a_line_renumbers_none_of_its_routers() {
    let mut pair = site();
    let (_, prefix) = first_subscriber(&mut pair, false);
    put(&mut pair, host("p1", prefix));
    assert_ne!(boot(&mut pair, &mut twin(2, "p1")), prefix);

    // Both during the wait for the pool's lease, and after it.
    for (number, pause) in [(2, 0), (3, 650)] {
        pair.idle(secs(pause));
        pair.set_store_up(false);
        assert_eq!(boot(&mut pair, &mut router(number, "p1")), prefix);
        pair.set_store_up(true);
    }
}

#[test]
fn a_release_does_not_free_a_prefix_whose_new_router_was_lost_in_a_power_cut() {
    let mut pair = site_with("interface_id", 1);
    let (mut old, prefix) = first_subscriber(&mut pair, false);
    pair.cut(B);
    assert_eq!(boot_at(&mut pair, B, &mut router(2, "p1")), prefix);
    pair.crash(B);
    pair.disks.get_mut(B).unwrap().lose_power();
    pair.start(B);
    pair.idle(secs(20));

    release(&mut pair, &mut old);
    assert_eq!(router(3, "p2").obtain(&mut pair, secs(10)), None);
}

#[test]
fn a_late_journal_leaves_a_lease_with_the_newest_router() {
    for mut new in [router(2, "p1"), twin(1, "p1")] {
        let mut pair = site();
        let (mut old, _) = first_subscriber(&mut pair, true);
        pair.cut(A);
        old.exchange_at(&mut pair, Some(A), msg::RENEW, TIMEOUT)
            .unwrap();
        pair.crash(A);
        pair.idle(secs(10));
        assert_eq!(boot(&mut pair, &mut new), reserved());
        let before = fixed_lease(&pair);

        pair.start(A);
        pair.advance(secs(3));
        let after = fixed_lease(&pair);
        assert!(after.version > before.version, "the journal is applied");
        assert_eq!(
            (&after.binding, &after.extra),
            (&before.binding, &before.extra)
        );
        assert_eq!(duplicates(&pair), []);
    }
}

/// This move looks like a failover between redundant relays, so the guarantee excludes it.
#[test]
fn a_duplicate_after_a_move_to_a_port_with_the_same_name_is_listed() {
    for is_reserved in [false, true] {
        let mut pair = site();
        let (mut erin, prefix) = first_subscriber(&mut pair, is_reserved);
        pair.cut(B);
        erin.relays[0].number = 2;
        assert_eq!(boot_at(&mut pair, A, &mut erin), prefix);
        assert_eq!(boot_at(&mut pair, B, &mut router(2, "p1")), prefix);

        pair.heal(B);
        pair.advance(secs(3));
        assert_eq!(duplicates(&pair), [prefix], "{is_reserved}");
    }
}

#[test]
fn a_restored_cluster_learns_which_line_has_claimed_a_reservation() {
    let mut pair = site();
    put(&mut pair, host("p1", reserved()));
    let mut first = router(1, "p1");
    assert_eq!(
        first
            .exchange(&mut pair, msg::SOLICIT, TIMEOUT)
            .unwrap()
            .lease(),
        Some(reserved())
    );
    pair.advance(secs(1));

    // The only frontend that knows of the lease hands nothing over.
    pair.cut(A);
    assert_eq!(boot_at(&mut pair, A, &mut first), reserved());
    pair.restore(OldRows(Vec::new()), RestoreOptions::default());
    pair.advance(secs(5));

    assert_ne!(boot_at(&mut pair, B, &mut twin(2, "p1")), reserved());
    assert_eq!(boot_at(&mut pair, B, &mut router(2, "p1")), reserved());
}

#[test]
fn an_ended_or_reserved_lease_behind_one_redundant_relay_does_not_hide_the_current_one() {
    for is_reserved in [false, true] {
        let mut network = network(0, 256);
        network.links[0].identify_by = "interface_id".into();
        network.links[0].rapid_commit = true;
        let mut pair = Pair::serving(network, &BOTH);
        let (mut first, old) = first_subscriber(&mut pair, false);
        if is_reserved {
            put(&mut pair, host("p9", old));
        } else {
            release(&mut pair, &mut first);
        }
        let current = boot(&mut pair, &mut twin(2, "p1"));

        let mut next = router(3, "p1");
        next.relays.push(Relay::new(2, "p1"));
        next.rapid_commit = true;
        assert_eq!(boot(&mut pair, &mut next), current, "{is_reserved}");
    }
}

#[test]
fn an_address_behind_one_redundant_relay_does_not_hide_the_prefix_behind_the_other() {
    let mut network = network(256, 256);
    network.links[0].identify_by = "interface_id".into();
    network.links[0].rapid_commit = true;
    let mut pair = Pair::serving(network, &BOTH);
    let mut first = Client::new(2);
    first.relays.push(Relay::new(1, "p1"));
    boot(&mut pair, &mut first);
    let current = boot(&mut pair, &mut twin(2, "p1"));

    let mut next = router(3, "p1");
    next.relays.push(Relay::new(2, "p1"));
    next.rapid_commit = true;
    assert_eq!(boot(&mut pair, &mut next), current);
}

#[test]
fn a_new_router_with_two_replies_keeps_the_prefix_of_its_line() {
    let mut pair = site();
    pair.cut(A);
    let mut first = router(1, "p1");
    let prefix = boot_at(&mut pair, B, &mut first);
    let mut next = router(2, "p1");
    assert_ne!(boot_at(&mut pair, A, &mut next), prefix);

    // The router accepts the other partner's Reply, which the store does not hear of.
    pair.cut(B);
    assert_eq!(boot_at(&mut pair, B, &mut next), prefix);
    pair.crash(B);
    pair.heal(A);
    pair.advance(secs(5));

    assert_renews(&mut pair, &mut next);
}

#[test]
fn a_router_cannot_take_an_unreported_lease_to_another_line() {
    for kind in [msg::RENEW, msg::REBIND] {
        let mut pair = site();
        pair.cut(A);
        let mut moved = router(1, "p1");
        let prefix = boot_at(&mut pair, A, &mut moved);
        let mut next = router(2, "p1");
        assert_eq!(boot_at(&mut pair, A, &mut next), prefix);

        moved.relays = vec![Relay::new(1, "p2")];
        let reply = moved.exchange_at(&mut pair, Some(B), kind, secs(5));
        assert_ne!(reply.and_then(|reply| reply.lease()), Some(prefix));

        pair.heal(A);
        pair.advance(secs(3));
        assert_renews(&mut pair, &mut next);
        assert_eq!(duplicates(&pair), []);
    }
}

#[test]
fn a_prefix_that_one_of_two_routers_has_released_stays_on_its_line_behind_redundant_relays() {
    // The copy that finds the lease waits for the store, and the other must not replace it.
    for position in [0, 1] {
        let mut network = network(0, 256);
        network.links[0].identify_by = "interface_id".into();
        network.links[0].rapid_commit = true;
        let mut pair = Pair::serving(network, &BOTH);
        boot(&mut pair, &mut twin(3, "p1"));
        let (_, prefix) = first_subscriber(&mut pair, false);
        let mut second = router(2, "p1");
        assert_eq!(boot(&mut pair, &mut second), prefix);
        release(&mut pair, &mut second);
        pair.advance(secs(1));

        let mut next = router(3, "p1");
        next.relays.insert(position, Relay::new(2, "p1"));
        next.rapid_commit = true;
        pair.stall_commits(secs(1) / 2);
        assert_eq!(boot(&mut pair, &mut next), prefix, "{position}");
    }
}

#[test]
fn a_prefix_that_a_replaced_router_has_released_can_be_reserved_for_its_line() {
    let mut pair = site();
    let (mut old, prefix) = first_subscriber(&mut pair, false);
    let mut new = router(2, "p1");
    assert_eq!(boot(&mut pair, &mut new), prefix);
    assert_renews(&mut pair, &mut old);
    release(&mut pair, &mut old);
    pair.advance(secs(1));
    assert_eq!(pair.state(prefix), Some(LeaseState::Released));

    put(&mut pair, host("p1", prefix));
    assert_ne!(boot(&mut pair, &mut twin(2, "p1")), prefix);
    assert_renews(&mut pair, &mut new);
}

#[test]
fn a_late_promise_does_not_take_a_reassigned_prefix_back_to_its_former_line() {
    // The promise is either queued, or sent before the frontend learns of the new lease.
    for (is_sent, replacement) in [(false, 1), (true, 1), (false, 2), (true, 2)] {
        let mut pair = site_with("interface_id", 2);
        let mut first = router(1, "p1");
        let prefix = boot_at(&mut pair, A, &mut first);
        boot_at(&mut pair, B, &mut router(9, "p9"));

        let mut next = router(3, "p1");
        next.duid = Client::new(replacement).duid;
        if is_sent {
            pair.stall_commits(secs(2));
        } else {
            // Unanswered batches fill the window.
            pair.stall_commits(secs(3));
            for _ in 0..20 {
                first
                    .exchange_at(&mut pair, Some(A), msg::RENEW, TIMEOUT)
                    .unwrap();
                pair.advance(secs(1) / 10);
            }
            pair.cut(A);
        }
        assert_eq!(boot_at(&mut pair, A, &mut next), prefix);
        pair.cut(A);
        pair.advance(secs(1200));

        let mut others = [twin(1, "p2"), router(4, "p3")];
        others[1].duid = Client::new(1).duid;
        let owner = others
            .iter_mut()
            .position(|other| boot_at(&mut pair, B, other) == prefix)
            .expect("the pool has two prefixes");
        let recorded = pair.lease(prefix).unwrap();

        pair.heal(A);
        pair.stall_commits(secs(2));
        pair.advance(secs(1));
        let reply = next
            .clone()
            .exchange_at(&mut pair, Some(A), msg::REBIND, secs(1));
        assert_ne!(reply.and_then(|reply| reply.lease()), Some(prefix));

        pair.advance(secs(5));
        let relay = |lease: &Lease| {
            lease
                .extra
                .as_ref()?
                .relay()
                .map(|r| r.relay_chain.to_vec())
        };
        assert_eq!(relay(&pair.lease(prefix).unwrap()), relay(&recorded));
        let reply = next.exchange(&mut pair, msg::REBIND, TIMEOUT);
        assert_ne!(reply.and_then(|reply| reply.lease()), Some(prefix));
        assert_renews(&mut pair, &mut others[owner]);
    }
}

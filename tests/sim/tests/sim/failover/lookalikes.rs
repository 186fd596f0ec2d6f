//! Any evidence that two messages come from different subscribers outranks evidence that they come from one.

use super::lookups::{look_up, store_answer};
use super::{BOTH, TIMEOUT, assert_renews, boot, router, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_model::relay_path;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay, network};
use leasehold_store_core::machine::{Command, RestoreOptions};

fn site_with_lookup(lookup: &str) -> Pair {
    let mut network = network(0, 256);
    network.links[0].identify_by = "interface_id".into();
    network.links[0].lookup = lookup.into();
    Pair::serving(network, &BOTH)
}

fn site() -> Pair {
    site_with_lookup("")
}

fn reserved(number: u8) -> Prefix {
    let text = format!("2001:db8:e00:{number}00::/56");
    text.parse().expect("a prefix")
}

fn reserve(pair: &mut Pair, number: u8, key: v1::Host) {
    put(pair, &format!("order-{number}"), reserved(number), key);
}

fn put(pair: &mut Pair, name: &str, prefix: Prefix, key: v1::Host) {
    let host = v1::Host {
        name: name.into(),
        fixed: vec![prefix.into()],
        ..key
    };
    pair.command(Command::PutHosts {
        hosts: vec![host],
        replace: true,
    });
    pair.advance(secs(1));
}

fn port(relay: u16, name: &str) -> v1::Host {
    v1::Host {
        interface_id: name.into(),
        relay: Relay::new(relay, name).address().octets().to_vec(),
        ..Default::default()
    }
}

fn behind(number: u16, relays: &[u16]) -> Client {
    let mut client = Client::with_prefix(number);
    client.relays = relays.iter().map(|at| Relay::new(*at, "p1")).collect();
    client
}

fn assert_kept_apart(pair: &mut Pair, mut one: Client, mut other: Client) {
    assert_ne!(boot(pair, &mut one), boot(pair, &mut other));
    assert_renews(pair, &mut one);
    assert_renews(pair, &mut other);
}

#[test]
fn relays_behind_a_load_balancer_have_their_own_lines_and_routes() {
    let mut pair = site();
    let [mut one, other, mut replacement] = [(1, 1), (2, 2), (3, 1)].map(|(number, relay)| {
        let mut client = behind(number, &[relay]);
        client.relays[0].is_balanced = true;
        client
    });

    let prefix = boot(&mut pair, &mut one);
    assert_eq!(boot(&mut pair, &mut replacement), prefix);
    assert_kept_apart(&mut pair, replacement, other);

    let lease = pair.lease(prefix).unwrap();
    let path = relay_path::parse(lease.extra.as_ref().unwrap().relay().unwrap());
    assert_eq!(path.unwrap().relay, one.relays[0].address().octets());
}

/// Two routers with one DUID and link-local address, on ports with one name, whose relays report a difference.
fn clones() -> [[Client; 2]; 2] {
    let by_mac = [1, 2].map(|relay| {
        let mut client = behind(1, &[relay.into()]);
        client.relays[0].mac = Some([2, 0, 0, 0, 0, relay]);
        client
    });
    let by_remote_id = [1, 2].map(|relay| {
        let mut client = behind(1, &[relay]);
        client.relays[0].remote_id = format!("olt-{relay}");
        client
    });
    [by_mac, by_remote_id]
}

#[test]
fn a_mac_address_or_remote_id_tells_clones_apart() {
    for [one, other] in clones() {
        assert_kept_apart(&mut site(), one, other);
    }
}

#[test]
fn a_clone_does_not_use_the_answer_of_another_line() {
    for [mut one, mut other] in clones() {
        let mut pair = site_with_lookup("crm");
        look_up(&mut pair, &mut one, msg::SOLICIT, reserved(1));
        assert_eq!(boot(&mut pair, &mut one), reserved(1));

        look_up(&mut pair, &mut other, msg::SOLICIT, reserved(2));
        assert_eq!(boot(&mut pair, &mut other), reserved(2));
        assert_renews(&mut pair, &mut one);
    }
}

#[test]
fn a_factory_duid_without_an_identifier_gets_its_own_prefix() {
    for ports in [["p1", ""], ["", "p1"], ["", ""]] {
        let one = router(1, ports[0]);
        let mut other = router(2, ports[1]);
        other.duid.clone_from(&one.duid);
        assert_kept_apart(&mut site(), one, other);
    }
}

#[test]
fn the_leases_of_other_routers_do_not_count_against_one_without_an_identifier() {
    let mut pair = site();
    let mut anonymous = router(100, "");
    for number in 1..=10 {
        let mut other = router(number, &format!("p{number}"));
        other.duid.clone_from(&anonymous.duid);
        boot(&mut pair, &mut other);
        assert_renews(&mut pair, &mut other);
    }

    boot(&mut pair, &mut anonymous);
    assert_renews(&mut pair, &mut anonymous);
}

#[test]
fn a_line_outranks_a_shared_duid() {
    let mut pair = site();
    let mut by_line = router(1, "p1");
    let mut by_duid = router(2, "p2");
    by_duid.duid.clone_from(&by_line.duid);
    reserve(&mut pair, 1, port(1, "p1"));
    assert_eq!(boot(&mut pair, &mut by_line), reserved(1));

    let key = v1::Host {
        duid: by_duid.duid.clone(),
        ..Default::default()
    };
    reserve(&mut pair, 2, key);

    assert_renews(&mut pair, &mut by_line);
    assert_eq!(boot(&mut pair, &mut by_duid), reserved(2));
}

#[test]
fn a_reservation_that_another_router_uses_does_not_replace_the_lookup() {
    let mut pair = site_with_lookup("crm");
    let mut customer = router(1, "p1");
    let mut suspended = router(2, "p2");
    suspended.duid.clone_from(&customer.duid);
    let key = v1::Host {
        duid: customer.duid.clone(),
        ..Default::default()
    };
    reserve(&mut pair, 1, key);
    assert_eq!(boot(&mut pair, &mut customer), reserved(1));

    assert_eq!(suspended.exchange(&mut pair, msg::SOLICIT, secs(1)), None);
    assert!(!pair.queries.is_empty());
}

#[test]
fn ports_with_one_name_have_their_own_reservations() {
    let mut pair = site();
    reserve(&mut pair, 1, port(1, "p1"));
    reserve(&mut pair, 2, port(2, "p1"));

    let stranger = boot(&mut pair, &mut behind(3, &[3]));
    assert!(![reserved(1), reserved(2)].contains(&stranger));
    assert_eq!(boot(&mut pair, &mut behind(2, &[2])), reserved(2));
    assert_eq!(boot(&mut pair, &mut behind(1, &[1])), reserved(1));
}

#[test]
fn a_reservation_needs_to_name_only_one_of_two_redundant_relays() {
    for relays in [[1, 2], [2, 1]] {
        let mut pair = site();
        reserve(&mut pair, 1, port(1, "p1"));

        for number in [1, 2] {
            let mut client = behind(number, &relays);
            assert_eq!(boot(&mut pair, &mut client), reserved(1), "{relays:?}");
            client.relays = vec![Relay::new(2, "p1")];
            client.leases = vec![(reserved(1).kind(), reserved(1))];
            assert_renews(&mut pair, &mut client);
        }
    }
}

#[test]
fn a_pool_prefix_can_be_reserved_for_one_of_two_redundant_relays() {
    for relays in [[1, 2], [2, 1]] {
        let mut pair = site();
        let mut client = behind(1, &relays);
        let prefix = boot(&mut pair, &mut client);
        put(&mut pair, "order", prefix, port(1, "p1"));

        for _ in 0..3 {
            assert_renews(&mut pair, &mut client);
            pair.advance(secs(15));
        }
    }
}

#[test]
fn a_reservation_moves_to_a_port_with_the_same_name() {
    let mut pair = site();
    let mut former = behind(1, &[1]);
    reserve(&mut pair, 1, port(1, "p1"));
    assert_eq!(boot(&mut pair, &mut former), reserved(1));

    reserve(&mut pair, 1, port(2, "p1"));
    let reply = former.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
    assert!(reply.leases.contains(&(reserved(1), 0)), "{reply:?}");

    pair.idle(secs(700));
    let mut next = behind(2, &[2]);
    boot(&mut pair, &mut next);
    pair.advance(secs(5));
    assert_eq!(boot(&mut pair, &mut next), reserved(1));
}

#[test]
fn a_restore_does_not_return_a_moving_reservation_to_the_port_with_the_same_name() {
    let mut pair = site();
    let mut former = behind(1, &[1]);
    reserve(&mut pair, 1, port(1, "p1"));
    assert_eq!(boot(&mut pair, &mut former), reserved(1));
    pair.advance(secs(1));

    reserve(&mut pair, 1, port(2, "p1"));
    pair.restore(pair.backup(), RestoreOptions::default());
    pair.advance(secs(20));

    let reply = former.exchange(&mut pair, msg::RENEW, TIMEOUT).unwrap();
    assert!(reply.leases.contains(&(reserved(1), 0)), "{reply:?}");
}

#[test]
fn a_new_router_that_waits_for_its_lookup_keeps_the_prefix_of_a_line_with_redundant_relays() {
    let boot_with_lookup = |pair: &mut Pair, client: &mut Client| {
        pair.queries.clear();
        client.send(pair, msg::SOLICIT);
        pair.advance(secs(1) / 10);

        let first = Relay::new(1, "").address();
        let is_from_first = |query: &&v1::HostQuery| {
            query.relay_data().and_then(relay_path::access_relay) == Some(first)
        };
        let query = pair.queries.iter().find(is_from_first).unwrap().clone();
        store_answer(pair, query, v1::Host::default());
        pair.advance(secs(7));
        pair.take_replies()
    };

    for relays in [[1, 2], [2, 1]] {
        let mut pair = site_with_lookup("crm");
        let mut old = behind(1, &[1]);
        boot_with_lookup(&mut pair, &mut old);
        let prefix = boot(&mut pair, &mut old);

        let mut new = behind(2, &relays);
        let replies = boot_with_lookup(&mut pair, &mut new);
        let offered = replies.iter().find_map(|reply| new.read(reply));
        assert_eq!(offered.unwrap().0.lease(), Some(prefix), "{relays:?}");
    }
}

#[test]
fn a_router_that_appears_just_after_a_store_outage_is_recorded() {
    let mut pair = site();
    let mut old = router(1, "p1");
    let prefix = boot(&mut pair, &mut old);

    pair.set_store_up(false);
    pair.advance(secs(30));
    assert_renews(&mut pair, &mut old);
    pair.elect_leader();
    pair.advance(secs(8));

    let mut new = router(2, "p1");
    assert_eq!(boot(&mut pair, &mut new), prefix);
    assert_eq!(
        pair.lease(prefix).unwrap().binding.duid.as_bytes(),
        new.duid
    );
}

// Covers R9.
#[test]
fn a_router_that_reboots_with_two_leases_from_a_partition_keeps_one() {
    let mut pair = site();
    let mut client = router(1, "p1");
    pair.set_store_up(false);
    pair.advance(secs(10));
    let prefixes = BOTH.map(|name| {
        pair.advance(secs(1));
        client.forget();
        let reply = client.obtain_at(&mut pair, Some(name), TIMEOUT);
        reply.unwrap().lease().unwrap()
    });
    assert_ne!(prefixes[0], prefixes[1]);
    pair.set_store_up(true);
    pair.advance(secs(5));

    boot(&mut pair, &mut client);
    pair.advance(secs(60));
    assert_renews(&mut pair, &mut client);
    pair.advance(secs(1));

    let is_active = |prefix: &&Prefix| pair.state(**prefix) == Some(LeaseState::Active);
    assert_eq!(prefixes.iter().filter(is_active).count(), 1);
}

#[test]
fn a_release_ends_a_newly_reserved_lease_that_both_partners_have_renewed() {
    for (renewals, stall_secs) in
        (0..3).flat_map(|renewals| [0, 3, 7, 9].map(|stall| (renewals, stall)))
    {
        let mut pair = Pair::serving(network(256, 0), &BOTH);
        let mut client = Client::new(1);
        client.relays.push(Relay::new(1, "p1"));
        let address = boot(&mut pair, &mut client);
        let key = v1::Host {
            duid: client.duid.clone(),
            ..Default::default()
        };
        put(&mut pair, "pc", address, key);

        for _ in 0..renewals {
            assert_renews(&mut pair, &mut client);
            pair.advance(secs(1));
        }

        // The standby answers too if it sees no effect of the message for two seconds.
        pair.stall_commits(secs(stall_secs));
        assert_renews(&mut pair, &mut client);
        pair.advance(secs(8));
        client
            .exchange(&mut pair, msg::RELEASE, TIMEOUT)
            .expect("a Reply");
        pair.advance(secs(10));

        let mut reservations = pair.machine.reservations_at(address);
        let fixed = reservations.find_map(|it| pair.machine.fixed_lease(it));
        assert_eq!(
            fixed.map(|lease| lease.state),
            Some(LeaseState::Released),
            "{renewals} renewals, then a stall of {stall_secs} s"
        );
        assert_ne!(
            pair.state(address),
            Some(LeaseState::Active),
            "{renewals} renewals, then a stall of {stall_secs} s"
        );
    }
}

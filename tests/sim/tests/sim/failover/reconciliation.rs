//! Updates, conflicts, and the rules of the store (FO-801 to FO-914).

use super::{BOTH, TIMEOUT, assert_renews, bound_clients, frontend, secs, split_relationship};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_model::session::HostProof;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, network};
use leasehold_store_core::machine::{Command, ConflictKind};

// Covers FO-801, FO-802.
#[test]
fn lease_record_has_all_fields_a_partner_needs() {
    let mut pair = Pair::serving(network(16, 0), &BOTH);
    let mut client = Client::new(1);
    let address = client.obtain(&mut pair, TIMEOUT).unwrap().lease().unwrap();
    pair.advance(secs(1));
    let lease = pair.lease(address).expect("committed");
    assert_eq!(lease.binding.duid.as_bytes(), client.duid);
    assert_eq!(lease.state, LeaseState::Active);
    assert!(lease.acked_until > lease.valid_until && lease.client_last_contact.as_millis() > 0);
    assert!(lease.version.0 > 0 && lease.created == lease.version);
    assert_eq!((lease.preferred.to_wire(), lease.valid.to_wire()), (60, 60));
    let numbers: Vec<u8> = LeaseState::ALL.iter().map(|s| *s as u8).collect();
    assert_eq!(numbers, [1, 2, 3, 4, 5, 6, 7, 8], "RFC 8156 §5.5.1");
}

// Covers FO-807, R9.
#[test]
fn next_renewal_resolves_two_addresses_for_one_binding() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    pair.cut("fe-a");
    pair.cut("fe-b");
    let mut client = Client::new(1);
    let at_a = client
        .obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
        .unwrap()
        .lease()
        .unwrap();
    let mut rebooted = Client::new(1);
    let at_b = rebooted
        .obtain_at(&mut pair, Some("fe-b"), TIMEOUT)
        .unwrap()
        .lease()
        .unwrap();
    assert_ne!(at_a, at_b);
    pair.heal("fe-a");
    pair.heal("fe-b");
    pair.advance(secs(20));
    assert_eq!(
        (pair.state(at_a), pair.state(at_b)),
        (Some(LeaseState::Active), Some(LeaseState::Active))
    );
    let kinds: Vec<_> = pair
        .machine
        .conflicts()
        .map(|(_, c)| c.kind.clone())
        .collect();
    assert!(
        matches!(kinds[..], [ConflictKind::TwoAddresses { .. }]),
        "{kinds:?}"
    );
    // The client renews the later address, showing which one it uses.
    assert_renews(&mut pair, &mut rebooted);
    pair.advance(secs(5));
    assert_eq!(pair.state(at_b), Some(LeaseState::Active));
    assert!(
        matches!(
            pair.state(at_a),
            Some(LeaseState::Released | LeaseState::Free)
        ),
        "{:?}",
        pair.state(at_a)
    );
}

// Covers FO-808, FO-810, R8.
#[test]
fn conflict_loser_gets_zero_lifetimes_after_a_wrong_override() {
    let mut pair = Pair::serving(network(1, 0), &BOTH);
    // fe-b owns the only address and is disconnected. An operator wrongly declares it down.
    let mut seed = Client::new(9);
    seed.obtain_at(&mut pair, Some("fe-b"), TIMEOUT).unwrap();
    seed.exchange_at(&mut pair, Some("fe-b"), msg::RELEASE, TIMEOUT)
        .unwrap();
    pair.advance(secs(5));
    pair.cut("fe-b");
    let newest = pair.machine.newest_epoch();
    pair.command(Command::DeclareDown {
        frontend: frontend("fe-b"),
        newest,
    });
    pair.advance(secs(90));
    let mut winner = Client::new(1);
    let address = winner
        .obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
        .expect("the range is open")
        .lease();
    let mut loser = Client::new(2);
    let duplicate = loser
        .obtain_at(&mut pair, Some("fe-b"), TIMEOUT)
        .expect("fe-b does not know")
        .lease();
    assert_eq!(duplicate, address, "this is what the override risks");
    pair.heal("fe-b");
    pair.advance(secs(10));
    assert_eq!(
        pair.lease(address.unwrap())
            .unwrap()
            .binding
            .duid
            .as_bytes(),
        winner.duid,
        "the first commit wins"
    );
    let reply = loser
        .exchange(&mut pair, msg::RENEW, TIMEOUT)
        .expect("a Reply");
    assert!(reply.leases.contains(&(address.unwrap(), 0)), "{reply:?}");
    assert_renews(&mut pair, &mut winner);
}

// Covers FO-905.
#[test]
fn a_frontend_paused_past_its_deadline_promises_nothing_new_when_it_wakes() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    pair.set_paused("fe-a", true);
    pair.advance(secs(400));
    pair.cut("fe-a");
    pair.set_paused("fe-a", false);
    let mut client = Client::new(1);
    assert_eq!(client.obtain_at(&mut pair, Some("fe-a"), secs(10)), None);
    // When it reaches the store again, it opens a new session and serves.
    pair.heal("fe-a");
    pair.advance(secs(10));
    assert!(client.obtain_at(&mut pair, Some("fe-a"), TIMEOUT).is_some());
}

// Covers FO-908.
#[test]
fn a_client_can_change_partners_between_solicit_request_and_renew() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut client = Client::new(1);
    client
        .exchange_at(&mut pair, Some("fe-a"), msg::SOLICIT, TIMEOUT)
        .expect("an offer");
    let assigned = client
        .exchange_at(&mut pair, Some("fe-b"), msg::REQUEST, TIMEOUT)
        .expect("a lease, possibly from fe-b's ranges");
    assert!(assigned.lease().is_some());
    pair.advance(secs(1));
    let renewed = client
        .exchange_at(&mut pair, Some("fe-a"), msg::RENEW, TIMEOUT)
        .expect("known there too");
    assert_eq!(renewed.lease(), assigned.lease());
}

// Covers FO-910.
#[test]
fn message_received_by_both_partners_is_answered_once() {
    for mode in [v1::BucketMode::HotStandby, v1::BucketMode::LoadBalancing] {
        let mut wire = network(128, 0);
        wire.relationships[0].buckets = mode.into();
        let mut pair = Pair::serving(wire, &BOTH);
        let mut clients = bound_clients(&mut pair, 20);
        for client in &mut clients {
            pair.take_replies();
            client.send(&mut pair, msg::RENEW);
            pair.advance(secs(1));
            assert_eq!(pair.take_replies().len(), 1);
        }
    }
}

// Covers FO-910.
#[test]
#[ignore = "suite: system"]
fn no_pattern_of_lost_datagrams_gives_a_client_two_leases() {
    // Eight datagrams cover a Request to both partners, its Replies and two retransmissions.
    for losses in 0..1 << 8 {
        let mut pair = Pair::serving(network(64, 0), &BOTH);
        let mut client = Client::new(1);
        client.exchange(&mut pair, msg::SOLICIT, TIMEOUT).unwrap();

        client.losses = losses;
        let reply = client.exchange(&mut pair, msg::REQUEST, TIMEOUT).unwrap();
        // The other partner may still be holding a copy.
        pair.advance(secs(3));

        let leases = pair.machine.leases_from(std::ops::Bound::Unbounded);
        let recorded: Vec<Prefix> = leases.map(|lease| lease.prefix).collect();
        assert_eq!(recorded, [reply.lease().unwrap()], "losses: {losses:08b}");
    }
}

// Covers FO-911.
#[test]
fn past_autonomy_only_acknowledged_time_is_served() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut client = Client::new(1);
    client.obtain(&mut pair, TIMEOUT).unwrap();
    pair.advance(secs(20));
    assert_renews(&mut pair, &mut client);
    pair.advance(secs(5));
    pair.set_store_up(false);
    pair.advance(secs(310));
    let reply = client
        .exchange_at(&mut pair, Some("fe-a"), msg::RENEW, TIMEOUT)
        .expect("the remaining lifetime");
    assert!(
        reply.leases[0].1 > 0 && reply.leases[0].1 < 600,
        "{reply:?}"
    );
    assert_eq!(
        Client::new(2).obtain_at(&mut pair, Some("fe-a"), secs(10)),
        None
    );
    // The frontend reports the renewal once the store is back.
    pair.set_store_up(true);
    pair.advance(secs(10));
    assert_eq!(
        pair.state(client.lease().unwrap()),
        Some(LeaseState::Active)
    );
}

// Covers FO-912, FO-914, R6.
#[test]
fn host_proof_reopens_ranges_of_a_crashed_frontend() {
    const HOST: HostProof = HostProof {
        boot_id: [5; 16],
        lock_id: [6; 16],
        generation: 1,
    };
    let mut pair = Pair::new(network(1, 0));
    pair.set_host_proof("fe-a", HOST);
    pair.start("fe-a");
    pair.start("fe-b");
    pair.advance(secs(3));
    let mut one = Client::new(1);
    one.obtain_at(&mut pair, Some("fe-a"), TIMEOUT).unwrap();
    one.exchange_at(&mut pair, Some("fe-a"), msg::RELEASE, TIMEOUT)
        .unwrap();
    pair.advance(secs(5));
    pair.crash("fe-a");
    pair.set_host_proof(
        "fe-a",
        HostProof {
            generation: 2,
            ..HOST
        },
    );
    pair.start("fe-a");
    pair.advance(secs(40));
    let mut two = Client::new(2);
    assert_eq!(
        two.obtain(&mut pair, secs(10)),
        None,
        "its last promises may still be valid"
    );
    pair.advance(secs(60));
    assert!(
        two.obtain(&mut pair, TIMEOUT).is_some(),
        "long before its autonomy of 300 s would have ended"
    );
}

#[test]
fn drained_frontend_returns_its_ranges_without_losing_renewals() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut clients = bound_clients(&mut pair, 6);
    pair.command(Command::Drain {
        frontend: frontend("fe-a"),
        on: true,
    });
    for client in &mut clients {
        assert_eq!(assert_renews(&mut pair, client).sent, 1);
    }
    pair.advance(secs(5));
    let owned = |pair: &Pair| {
        pair.machine
            .ranges()
            .filter(|r| r.owner.as_ref().is_some_and(|o| o.1 == frontend("fe-a")))
            .count()
    };
    assert_eq!(owned(&pair), 0);
    for client in &mut clients {
        assert_eq!(assert_renews(&mut pair, client).by, "fe-b");
    }
    pair.command(Command::Drain {
        frontend: frontend("fe-a"),
        on: false,
    });
    pair.advance(secs(5));
    assert!(owned(&pair) > 0);
    for client in &mut clients {
        assert_eq!(assert_renews(&mut pair, client).by, "fe-a");
    }
}

/// Tests the harness itself.
#[test]
fn test_clients_receive_only_their_own_replies() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut one = Client::new(1);
    let mut two = Client::new(2);
    let first = one.obtain(&mut pair, TIMEOUT).unwrap().lease();
    let second: Option<Prefix> = two.obtain(&mut pair, TIMEOUT).unwrap().lease();
    assert_ne!(first, second);
}

#[test]
fn a_former_partner_does_not_withdraw_a_lease_because_its_own_copy_has_expired() {
    let mut wire = network(16, 16);
    let mut pair = Pair::serving(wire.clone(), &BOTH);
    let mut client = Client::with_both(1);
    client.obtain(&mut pair, TIMEOUT).unwrap();
    pair.advance(secs(1));
    let [address, prefix] = client.leases[..] else {
        panic!("it has two leases")
    };

    split_relationship(&mut wire);
    pair.configure(wire);
    pair.advance(secs(3));

    // Only `fe-a` learns that the address is extended.
    let mut renewing = client.clone();
    renewing.kinds = vec![address.0];
    assert_renews(&mut pair, &mut renewing);
    pair.idle(secs(90));

    client.leases = vec![address, prefix];
    let reply = client
        .exchange_at(&mut pair, Some("fe-b"), msg::REBIND, TIMEOUT)
        .unwrap();
    assert!(!reply.leases.contains(&(address.1, 0)), "{reply:?}");
}

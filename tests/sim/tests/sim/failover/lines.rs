//! Pool leases on a link with `identify_by`.

use super::{BOTH, TIMEOUT, assert_renews, boot, frontend, release, router, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::sabotage::{Mechanism, switch_off};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay, STEP, network};
use leasehold_store_core::machine::Command;
use std::collections::BTreeSet;

fn by_line(prefixes: u32) -> v1::Network {
    let mut network = network(0, prefixes);
    network.links[0].identify_by = "interface_id".into();
    network.links[0].rapid_commit = true;
    network
}

fn site() -> Pair {
    Pair::serving(by_line(4096), &BOTH)
}

fn assert_recorded_for(pair: &Pair, prefix: Prefix, client: &Client) {
    let lease = pair.lease(prefix).expect("a record");
    assert_eq!(
        (lease.binding.duid.as_bytes(), lease.state),
        (&client.duid[..], LeaseState::Active)
    );
    assert_eq!(pair.machine.conflicts().count(), 0);
}

#[test]
fn a_replacement_router_gets_the_prefix_of_its_line_in_every_state() {
    for released_for in [None, Some(0), Some(2), Some(4), Some(6), Some(100)] {
        for (is_drained, only) in [(false, None), (false, Some("fe-a")), (true, None)] {
            let mut pair = site();
            let mut old = router(1, "p1");
            let prefix = old
                .obtain_at(&mut pair, Some("fe-b"), TIMEOUT)
                .unwrap()
                .lease()
                .unwrap();

            pair.command(Command::Drain {
                frontend: frontend("fe-b"),
                on: is_drained,
            });
            pair.advance(secs(10));
            if let Some(steps) = released_for {
                release(&mut pair, &mut old);
                pair.advance(STEP * steps);
            }

            let mut new = router(2, "p1");
            new.iaid = 77;
            new.rapid_commit = only.is_some();
            let reply = new.obtain_at(&mut pair, only, TIMEOUT).unwrap();
            assert_eq!(
                reply.lease(),
                Some(prefix),
                "{released_for:?} {is_drained} {only:?}"
            );

            pair.advance(secs(3));
            assert_recorded_for(&pair, prefix, &new);
            assert_renews(&mut pair, &mut new);
            assert_ne!(boot(&mut pair, &mut router(3, "p2")), prefix);
        }
    }
}

#[test]
fn routers_are_replaced_during_an_outage_while_the_partner_renews_the_first() {
    for last in BOTH {
        let mut pair = site();
        let mut old = router(1, "p1");
        let prefix = boot(&mut pair, &mut old);
        pair.set_store_up(false);
        old.exchange_at(&mut pair, Some("fe-b"), msg::RENEW, TIMEOUT)
            .unwrap();
        pair.advance(secs(10));
        let mut new = router(3, "p1");
        for client in [&mut router(2, "p1"), &mut new] {
            assert_eq!(
                client
                    .obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
                    .unwrap()
                    .lease(),
                Some(prefix)
            );
        }
        pair.cut(last);
        pair.set_store_up(true);
        pair.advance(secs(2));
        pair.heal(last);

        pair.advance(secs(2));
        assert_recorded_for(&pair, prefix, &new);
        assert!(
            BOTH.iter()
                .all(|name| pair.engine(name).status(pair.now()).leases.conflicts == 0)
        );
    }
}

#[test]
fn an_advertise_or_a_late_release_changes_nothing() {
    let mut pair = site();
    let mut old = router(1, "p1");
    let mut new = router(2, "p1");
    let prefix = boot(&mut pair, &mut old);
    assert_eq!(
        new.exchange(&mut pair, msg::SOLICIT, TIMEOUT)
            .unwrap()
            .lease(),
        Some(prefix)
    );
    pair.advance(secs(1));
    assert_recorded_for(&pair, prefix, &old);
    boot(&mut pair, &mut new);
    release(&mut pair, &mut old);
    pair.advance(secs(3));
    assert_recorded_for(&pair, prefix, &new);
}

// Covers R2.
#[test]
fn a_released_prefix_stays_with_its_line_while_an_earlier_router_may_use_it() {
    for off in [&[][..], &[Mechanism::HeldForLine]] {
        switch_off(off);
        let mut pair = Pair::serving(by_line(1), &BOTH);
        let mut new = router(2, "p1");
        let prefix = boot(&mut pair, &mut router(1, "p1"));
        boot(&mut pair, &mut new);
        release(&mut pair, &mut new);
        let is_duplicate = router(3, "p2").obtain(&mut pair, secs(10)).is_some();
        switch_off(&[]);
        assert_eq!(is_duplicate, !off.is_empty());
        if !is_duplicate {
            pair.idle(secs(650));
            assert_eq!(boot(&mut pair, &mut router(3, "p2")), prefix);
        }
    }
}

#[test]
fn routers_with_one_duid_have_the_prefixes_of_their_own_lines() {
    let mut pair = site();
    let mut clones: Vec<_> = (1..=20)
        .map(|number| router(number, &format!("p{number}")))
        .collect();
    for clone in &mut clones {
        clone.duid = vec![0, 3, 0, 1, 2, 2, 2, 2, 2, 2];
    }
    let prefixes: Vec<_> = clones
        .iter_mut()
        .map(|clone| boot(&mut pair, clone))
        .collect();
    assert_eq!(BTreeSet::from_iter(&prefixes).len(), 20);
    pair.advance(secs(15));
    for clone in &mut clones {
        assert_renews(&mut pair, clone);
    }
    pair.advance(secs(1));
    for (clone, prefix) in clones.iter().zip(prefixes) {
        assert_recorded_for(&pair, prefix, clone);
    }
}

#[test]
fn a_router_that_moves_leaves_the_prefix_with_its_line() {
    let mut pair = site();
    let mut moving = router(1, "p1");
    let first = boot(&mut pair, &mut moving);
    let second = boot(&mut pair, &mut router(2, "p2"));
    moving.relays[0].interface_id = "p2".into();
    let reply = moving.exchange(&mut pair, msg::REBIND, TIMEOUT).unwrap();
    assert!(
        reply.lease() == Some(second) && reply.leases.contains(&(first, 0)),
        "{reply:?}"
    );
    assert_eq!(boot(&mut pair, &mut router(3, "p1")), first);
}

#[test]
fn an_interface_id_is_two_lines_behind_two_relays_but_one_behind_redundant_ones() {
    let behind = |number, relays: &[u16]| {
        let mut client = Client::with_prefix(number);
        client.relays = relays
            .iter()
            .map(|relay| Relay::new(*relay, "p1"))
            .collect();
        client
    };
    let mut pair = site();
    let mut one = behind(1, &[1]);
    let mut other = behind(2, &[2]);
    let prefixes = [boot(&mut pair, &mut one), boot(&mut pair, &mut other)];
    assert_ne!(prefixes[0], prefixes[1]);
    assert_eq!(
        [3, 4].map(|number| boot(&mut pair, &mut behind(number, &[number - 2]))),
        prefixes
    );

    let mut pair = site();
    let prefix = boot(&mut pair, &mut behind(1, &[1, 2]));
    for (number, relays) in (2..).zip([[1, 2], [2, 1], [2, 1], [1, 2]]) {
        let mut new = behind(number, &relays);
        new.rapid_commit = number % 2 == 0;
        assert_eq!(boot(&mut pair, &mut new), prefix, "router {number}");
        for only in [0, 1] {
            let mut failed_over = new.clone();
            failed_over.relays = vec![new.relays[only].clone()];
            assert_renews(&mut pair, &mut failed_over);
        }
    }
    assert_eq!(
        pair.machine.leases_from(std::ops::Bound::Unbounded).count(),
        1
    );
}

#[test]
fn a_router_that_has_released_its_prefix_gets_it_back_through_another_relay() {
    let mut pair = site();
    let mut moved = router(1, "p1");
    let prefix = boot(&mut pair, &mut moved);
    release(&mut pair, &mut moved);
    pair.advance(secs(5));
    assert_eq!(pair.lease(prefix).unwrap().state, LeaseState::Free);
    moved.relays = vec![Relay::new(9, "p1")];
    assert_eq!(boot(&mut pair, &mut moved), prefix);
}

#[test]
fn a_replacement_router_does_not_wait_for_a_crashed_partner() {
    let mut pair = site();
    let prefix = router(1, "p1")
        .obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
        .unwrap()
        .lease();
    pair.advance(secs(1));
    pair.crash("fe-a");
    pair.advance(secs(10));
    assert_eq!(
        router(2, "p1").obtain(&mut pair, secs(1)).unwrap().lease(),
        prefix
    );
}

#[test]
fn a_message_without_the_identifier_goes_by_its_duid() {
    let mut pair = site();
    let mut old = router(1, "p1");
    let prefix = boot(&mut pair, &mut old);
    old.relays[0].interface_id.clear();
    assert_renews(&mut pair, &mut old);
    let unnamed = [2, 3].map(|number| boot(&mut pair, &mut router(number, "")));
    assert!(unnamed[0] != unnamed[1] && !unnamed.contains(&prefix));
    assert_eq!(
        boot(&mut pair, &mut router(4, "p1")),
        prefix,
        "the lease still records its line"
    );
}

#[test]
fn switching_the_setting_renumbers_nobody() {
    let mut pair = Pair::serving(network(0, 4096), &BOTH);
    let mut kept = router(1, "p1");
    let mut new = router(3, "p2");
    let prefixes = [
        boot(&mut pair, &mut kept),
        boot(&mut pair, &mut router(2, "p2")),
    ];
    for network in [by_line(4096), network(0, 4096)] {
        pair.configure(network);
        pair.advance(secs(1));
        assert_renews(&mut pair, &mut kept);
        assert_eq!(
            [boot(&mut pair, &mut kept), boot(&mut pair, &mut new)],
            prefixes
        );
    }
}

#[test]
fn two_routers_that_renew_in_turn_are_reported() {
    let mut pair = site();
    let shared = |pair: &Pair| pair.engine("fe-a").status(pair.now()).leases.shared_by_line;
    let mut one = router(1, "p1");
    let mut two = router(2, "p1");
    let prefix = boot(&mut pair, &mut one);
    boot(&mut pair, &mut two);
    assert_renews(&mut pair, &mut two);
    assert_eq!(shared(&pair), [], "a replacement is normal");
    assert_renews(&mut pair, &mut one);
    assert_eq!(shared(&pair), [], "a frontend can miss a replacement");
    assert_renews(&mut pair, &mut two);
    assert_eq!(shared(&pair), [prefix]);
    pair.idle(secs(601));
    assert_eq!(shared(&pair), []);
}

#[test]
fn with_load_balancing_one_partner_answers_all_routers_of_a_line() {
    let mut network = by_line(4096);
    network.relationships[0].buckets = v1::BucketMode::LoadBalancing.into();
    let mut pair = Pair::serving(network, &BOTH);
    let mut offer = |number, port: &str| {
        router(number, port)
            .exchange(&mut pair, msg::SOLICIT, TIMEOUT)
            .unwrap()
            .by
    };
    assert_eq!(
        BTreeSet::from_iter((1..20).map(|number| offer(number, "p1"))).len(),
        1
    );
    assert_eq!(
        BTreeSet::from_iter((1..20).map(|number| offer(number, &format!("p{number}")))).len(),
        2
    );
}

#[test]
fn a_lease_with_a_pseudo_duid_passes_to_the_router_on_its_line() {
    let mut pair = site();
    let prefix: Prefix = "2001:db8:8000:9990::/60".parse().unwrap();
    let lease = v1::ImportedLease {
        prefix: Some(prefix.into()),
        kind: v1::IaKind::Pd.into(),
        duid: b"\0\0p1".to_vec(),
        valid_lifetime_secs: 500,
        left_secs: 500,
        ..Default::default()
    };
    pair.command(Command::ImportLeases(v1::ImportLeases {
        leases: vec![lease],
        ..Default::default()
    }));
    pair.advance(secs(1));
    let mut real = router(1, "p1");
    real.leases.push((prefix.kind(), prefix));
    assert_eq!(
        real.exchange(&mut pair, msg::REBIND, TIMEOUT)
            .unwrap()
            .lease(),
        Some(prefix)
    );
    pair.advance(secs(1));
    assert_recorded_for(&pair, prefix, &real);
    assert_eq!(
        pair.engine("fe-a").status(pair.now()).leases.shared_by_line,
        []
    );
}

// Covers R9.
#[test]
fn a_renewal_does_not_release_a_lease_of_another_router_on_the_line() {
    let mut network = network(0, 256);
    network.links[0].identify_by = "interface_id".into();
    let mut pair = Pair::serving(network, &BOTH);

    // Each partner gives the first router a prefix.
    pair.set_store_up(false);
    let mut first = router(1, "p1");
    let [unlisted, _] = BOTH.map(|frontend| {
        first.forget();
        first.obtain_at(&mut pair, Some(frontend), TIMEOUT);
        first.lease().unwrap()
    });
    pair.set_store_up(true);
    pair.advance(secs(15));

    let mut next = router(2, "p1");
    next.leases.clone_from(&first.leases);
    next.exchange(&mut pair, msg::REBIND, TIMEOUT).unwrap();
    pair.advance(secs(1));

    assert_eq!(pair.state(unlisted), Some(LeaseState::Active));
}

#[test]
fn a_lease_that_its_line_has_lost_does_not_hide_the_next_one() {
    for (is_reserved, last_router) in [(true, 3), (true, 1), (false, 3), (false, 1)] {
        let mut pair = site();
        let lost = boot(&mut pair, &mut router(1, "p1"));

        // The first router is unplugged, so its lease stays active.
        if is_reserved {
            let host = v1::Host {
                name: "other".into(),
                interface_id: "p9".into(),
                fixed: vec![lost.into()],
                ..Default::default()
            };
            pair.command(Command::PutHosts {
                hosts: vec![host],
                replace: true,
            });
        } else {
            let mut renumbered = by_line(4096);
            renumbered.pools[0].first[4] = 0x90;
            renumbered.pools[0].last[4] = 0x90;
            pair.configure(renumbered);
        }
        pair.advance(secs(5));

        let mut second = router(2, "p1");
        let current = boot(&mut pair, &mut second);
        assert_ne!(current, lost);
        release(&mut pair, &mut second);
        pair.advance(secs(1));

        let last = boot(&mut pair, &mut router(last_router, "p1"));
        assert_eq!(last, current, "{is_reserved} {last_router}");
    }
}

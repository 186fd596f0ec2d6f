//! Reservations of subscribers' lines (R10).

use super::{BOTH, TIMEOUT, assert_renews, boot, router, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay, network};
use leasehold_store_core::machine::Command;

fn reserved(line: u8) -> Prefix {
    format!("2001:db8:e00:{line}00::/56")
        .parse()
        .expect("a prefix")
}

fn host(line: u8) -> v1::Host {
    let name = format!("p{line}");
    v1::Host {
        interface_id: name.clone().into(),
        name,
        fixed: vec![reserved(line).into()],
        ..Default::default()
    }
}

fn site(network: v1::Network, hosts: Vec<v1::Host>) -> Pair {
    let mut pair = Pair::serving(network, &BOTH);
    pair.command(Command::PutHosts {
        hosts,
        replace: false,
    });
    pair.advance(secs(1));
    pair
}

fn identified_by(setting: &str) -> v1::Network {
    let mut network = network(0, 256);
    network.links[0].identify_by = setting.into();
    network
}

// Covers R10.
#[test]
fn any_router_on_the_line_gets_its_reservation_even_without_the_store() {
    let by_value = v1::Host {
        duid: b"\0\0line p1".to_vec(),
        interface_id: Vec::new(),
        ..host(1)
    };
    for (setting, host) in [
        ("interface_id", host(1)),
        (
            "",
            v1::Host {
                identify_by: "interface_id".into(),
                ..host(1)
            },
        ),
        ("concat('line ', relay6[0].option[18].hex)", by_value),
    ] {
        let mut pair = site(identified_by(setting), vec![host.clone()]);
        for number in 1..=4 {
            // The store chooses the relay when the reservation is first used.
            pair.set_store_up(number == 1 || number == 4);
            pair.advance(secs(2));
            assert_eq!(
                boot(&mut pair, &mut router(number, "p1")),
                reserved(1),
                "{setting}"
            );
        }
        let mut stranger = Client::with_prefix(5);
        stranger.relays.push(Relay::new(2, "p1"));
        assert_ne!(
            boot(&mut pair, &mut stranger),
            reserved(1),
            "another relay's port is another line"
        );
        let mut forger = router(6, "p2");
        forger.duid = b"\0\0line p1".to_vec();
        assert_ne!(boot(&mut pair, &mut forger), reserved(1));
    }
}

#[test]
fn a_disconnected_frontend_does_not_choose_a_line_alone() {
    let mut pair = Pair::new(identified_by("interface_id"));
    pair.command(Command::PutHosts {
        hosts: vec![host(1)],
        replace: false,
    });
    for name in BOTH {
        pair.start(name);
    }
    pair.advance(secs(3));
    pair.cut("fe-b");

    let reply = router(1, "p1").obtain_at(&mut pair, Some("fe-a"), TIMEOUT);
    assert_eq!(reply.unwrap().lease(), Some(reserved(1)));

    let mut stranger = Client::with_prefix(2);
    stranger.relays.push(Relay::new(2, "p1"));
    let reply = stranger.obtain_at(&mut pair, Some("fe-b"), TIMEOUT);
    assert_ne!(reply.unwrap().lease(), Some(reserved(1)));
}

// Covers R10.
#[test]
fn the_current_router_keeps_its_reservation_when_the_setting_changes() {
    let mut pair = site(identified_by(""), vec![host(1), host(2)]);
    let mut first = router(1, "p1");
    let mut second = router(2, "p1");
    assert_eq!(boot(&mut pair, &mut first), reserved(1));
    pair.configure(identified_by("interface_id"));
    pair.advance(secs(1));
    assert_renews(&mut pair, &mut first);
    assert_eq!(boot(&mut pair, &mut second), reserved(1));
    pair.configure(identified_by(""));
    pair.advance(secs(1));
    assert_ne!(boot(&mut pair, &mut router(3, "p1")), reserved(1));
    assert_renews(&mut pair, &mut second);
    assert_eq!(boot(&mut pair, &mut router(4, "p2")), reserved(2));
}

// Covers R10.
#[test]
fn a_restarted_router_is_known_by_its_duid_or_hardware_address() {
    let mut pair = site(identified_by(""), vec![host(1)]);
    let mut restart = |number: u16, duid, mac| {
        let mut client = router(number, "p1");
        client.duid = vec![0, 4, duid, duid];
        client.iaid = number.into();
        client.relays[0].mac = Some([mac; 6]);
        boot(&mut pair, &mut client) == reserved(1)
    };
    assert!(restart(1, 1, 1));
    assert!(restart(2, 1, 2), "the same DUID");
    assert!(restart(3, 2, 2), "the same hardware address");
    assert!(restart(4, 2, 3), "the new DUID");
    assert!(!restart(5, 3, 4), "another router");
}

// Covers R10.
#[test]
fn crossed_lines_are_put_right_within_two_minutes() {
    for (setting, swaps_cables) in [
        ("", true),
        ("", false),
        ("interface_id", true),
        ("interface_id", false),
    ] {
        let mut pair = site(identified_by(setting), vec![host(1), host(2)]);
        let mut routers = [router(1, "p2"), router(2, "p1")];
        assert_eq!(
            routers.each_mut().map(|router| boot(&mut pair, router)),
            [reserved(2), reserved(1)]
        );
        if swaps_cables {
            routers[0].relays[0].interface_id = "p1".into();
            routers[1].relays[0].interface_id = "p2".into();
        } else {
            pair.command(Command::RemoveHosts(vec!["p1".into(), "p2".into()]));
            let hosts = [(1, 2), (2, 1)].map(|(line, other)| v1::Host {
                fixed: host(other).fixed,
                ..host(line)
            });
            pair.command(Command::PutHosts {
                hosts: hosts.into(),
                replace: false,
            });
        }
        pair.advance(secs(1));
        for _ in 0..3 {
            for (router, line) in routers.iter_mut().zip(1..) {
                let (_, t1, _) = router
                    .exchange(&mut pair, msg::RENEW, TIMEOUT)
                    .unwrap()
                    .times;
                assert!(
                    t1 <= 60 || router.lease() == Some(reserved(line)),
                    "{setting} {swaps_cables}: {t1}"
                );
            }
            pair.advance(secs(60));
        }
        let leases = routers.map(|router| router.lease());
        assert_eq!(
            leases,
            [Some(reserved(1)), Some(reserved(2))],
            "{setting} {swaps_cables}"
        );
    }
}

// Covers R10.
#[test]
fn one_duid_keeps_the_reservations_of_two_lines() {
    let mut pair = site(identified_by(""), vec![host(1), host(2)]);
    let mut uplinks = [router(1, "p1"), router(1, "p2")];
    assert_eq!(
        uplinks.each_mut().map(|uplink| boot(&mut pair, uplink)),
        [reserved(1), reserved(2)]
    );
    for at in [0, 1, 0, 1] {
        assert_renews(&mut pair, &mut uplinks[at]);
        pair.advance(secs(15));
        for line in [1, 2] {
            let lease = pair
                .machine
                .fixed_lease(pair.machine.reservation(reserved(line)).unwrap());
            assert_eq!(lease.unwrap().state, LeaseState::Active);
        }
    }
}

// Covers R10.
#[test]
fn a_prefix_without_a_link_follows_its_subscriber() {
    let mut network = network(0, 256);
    network.links[0].prefixes[0].length_bits = 126;
    let far: Prefix = "2001:db8:1::4/126".parse().unwrap();
    network.links.push(v1::Link {
        name: "far".into(),
        prefixes: vec![far.into()],
        ..Default::default()
    });
    let mut subscriber = router(1, "p1");
    let host = v1::Host {
        duid: subscriber.duid.clone(),
        interface_id: Vec::new(),
        ..host(1)
    };
    let mut pair = site(network, vec![host]);
    for (relay, link) in [(1, "lan"), (5, "far"), (1, "lan")] {
        subscriber.relays[0].number = relay;
        assert_eq!(boot(&mut pair, &mut subscriber), reserved(1));
        let lease = pair
            .machine
            .fixed_lease(pair.machine.reservation(reserved(1)).unwrap())
            .unwrap();
        assert_eq!(
            pair.machine
                .network()
                .unwrap()
                .link(lease.binding.link)
                .unwrap()
                .name,
            link
        );
    }
}

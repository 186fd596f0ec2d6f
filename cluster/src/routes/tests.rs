//! Tests next-hop selection, and that aggregation preserves every prefix's next hop.

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use leasehold_proto::types::Prefix;
use leasehold_proto::v1::{HeldLease, RelayData, RelayPath};
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::subscribers::{Device, Subscribers};
use super::table::{RouteTable, Router};

fn bytes(address: &str) -> Vec<u8> {
    address.parse::<Ipv6Addr>().unwrap().octets().into()
}

fn lease(number: u8, relay: &str) -> HeldLease {
    let prefix = |text: &str| Some(text.parse::<Prefix>().unwrap().into());
    HeldLease {
        prefix: prefix(&format!("2001:db8:100:{number:x}00::/56")),
        pool: prefix("2001:db8:100::/48"),
        link: "far".into(),
        relay: Some(RelayData {
            peer_address: bytes("fe80::c"),
            ..Default::default()
        }),
        path: (!relay.is_empty()).then(|| RelayPath {
            relay: bytes(relay),
            link_address: bytes("2001:db8:2::1"),
            ..Default::default()
        }),
        ..Default::default()
    }
}

#[test]
fn next_hop_is_client_on_attached_link_otherwise_relay() {
    let upstream = |relays: &[&str]| Router {
        is_upstream: true,
        relays: relays.iter().map(|r| r.parse().unwrap()).collect(),
        ..Router::default()
    };
    let on = |link: &str| Router {
        interfaces: [(link.into(), "eth1".into())].into(),
        ..Router::default()
    };
    for (router, relay, expected) in [
        (upstream(&[]), "2001:db8::9", Some("2001:db8::9")),
        (upstream(&[]), "fe80::9", Some("2001:db8:2::1")),
        (upstream(&[]), "", None),
        (
            upstream(&["2001:db8:2::/64"]),
            "2001:db8::9",
            Some("2001:db8::9"),
        ),
        (upstream(&["2001:db8:3::/64"]), "2001:db8::9", None),
        (on("far"), "", Some("fe80::c")),
        (on("far"), "2001:db8::9", Some("fe80::c")),
        (on("near"), "2001:db8::9", None),
    ] {
        let changes = RouteTable::new(router, None).apply(&[lease(1, relay)], true);
        assert_eq!(
            changes
                .first()
                .and_then(|(_, hop)| Some(hop.as_ref()?.via.to_string()))
                .as_deref(),
            expected,
            "{relay}"
        );
    }
}

#[test]
fn longest_match_reaches_the_relay_after_random_changes() {
    for (seed, aggregate) in (0..60).zip([None, Some(0), Some(54)].into_iter().cycle()) {
        let mut rng = SmallRng::seed_from_u64(seed);
        let mut table = RouteTable::new(
            Router {
                is_upstream: true,
                ..Router::default()
            },
            aggregate,
        );
        let mut held = BTreeMap::new();
        let mut routes = BTreeMap::new();
        for _ in 0..100 {
            let number = rng.random_range(0..8);
            let relay = format!("2001:db8::{}", rng.random_range(1..4));
            let changed = HeldLease {
                ended: rng.random_bool(0.5),
                ..lease(number, &relay)
            };
            drop(if changed.ended {
                held.remove(&number)
            } else {
                held.insert(number, relay)
            });
            let all: Vec<_> = held
                .iter()
                .map(|(number, relay)| lease(*number, relay))
                .collect();
            for (prefix, hop) in if rng.random_bool(0.1) {
                table.apply(&all, true)
            } else {
                table.apply(&[changed], false)
            } {
                let old = hop.clone().and_then(|hop| routes.insert(prefix, hop));
                assert!(if hop.is_some() {
                    old != hop
                } else {
                    routes.remove(&prefix).is_some()
                });
            }
            for (number, relay) in &held {
                let prefix: Prefix = format!("2001:db8:100:{number:x}00::/56").parse().unwrap();
                let (_, hop) = routes
                    .iter()
                    .rfind(|(route, _)| route.contains(prefix))
                    .unwrap();
                assert_eq!(hop.via.to_string(), *relay, "seed {seed}");
            }
            assert!(
                routes.len() <= held.len() && &routes == table.routes(),
                "seed {seed}"
            );
        }
    }
}

#[test]
fn prefixes_behind_one_relay_aggregate_to_one_route() {
    let leases: Vec<_> = (0..200)
        .map(|number| lease(number, "2001:db8::9"))
        .collect();
    let changes = RouteTable::new(
        Router {
            is_upstream: true,
            ..Router::default()
        },
        Some(0),
    )
    .apply(&leases, true);
    assert_eq!(
        changes
            .iter()
            .map(|(prefix, _)| prefix.to_string())
            .collect::<Vec<_>>(),
        ["2001:db8:100::/48"]
    );
}

/// The age of every interface of an `AccessRouter`.
const UPTIME_SECS: u32 = 600;

/// A router with an interface for each subscriber, and the device behind each name.
struct AccessRouter {
    table: RouteTable,
    devices: BTreeMap<&'static str, Device>,
    unix_ms: u64,
}

impl AccessRouter {
    fn new() -> Self {
        let subscribers = Subscribers::new(&[("far".into(), "ppp*".parse().unwrap())]);
        let table = RouteTable::new(
            Router {
                subscribers,
                ..Router::default()
            },
            None,
        );
        Self {
            table,
            devices: BTreeMap::new(),
            unix_ms: 0,
        }
    }

    fn set_device(&mut self, name: &'static str, index: Option<u32>, is_point_to_point: bool) {
        self.devices.remove(name);
        self.devices.extend(index.map(|index| {
            (
                name,
                Device {
                    index,
                    is_point_to_point,
                },
            )
        }));
        let moved = self
            .table
            .router
            .subscribers
            .scan(|name| self.devices.get(name).copied());
        self.table.apply(&moved, false);
    }

    fn hear(&mut self, lease: HeldLease) {
        self.unix_ms += 1000;
        let mut leases = vec![lease];
        let device_of = |name: &str| self.devices.get(name).copied();
        leases.extend(self.table.router.subscribers.update(
            &leases,
            false,
            self.unix_ms,
            device_of,
            |_| Some(std::time::Duration::from_secs(UPTIME_SECS.into())),
        ));
        self.table.apply(&leases, false);
    }

    fn dial(&mut self, number: u8, name: &str) {
        self.hear(HeldLease {
            duid: vec![number],
            server_interface: name.into(),
            ..lease(number, "")
        });
    }

    /// Each route as the number of its lease and its interface.
    fn routes(&self) -> Vec<(u8, &str)> {
        let routes = self.table.routes().iter();
        routes
            .map(|(prefix, hop)| (prefix.ip().octets()[6], hop.interface.as_deref().unwrap()))
            .collect()
    }
}

#[test]
fn each_prefix_is_routed_through_the_interface_of_its_client() {
    let mut router = AccessRouter::new();
    for (index, name) in (1..).zip(["ppp0", "ppp1", "eth0"]) {
        router.set_device(name, Some(index.into()), true);
        router.dial(index, name);
    }
    assert_eq!(router.routes(), [(1, "ppp0"), (2, "ppp1")]);
    router.set_device("ppp0", None, true);
    assert_eq!(router.routes(), [(2, "ppp1")]);
    router.set_device("ppp2", Some(9), true);
    let mut relayed = lease(1, "2001:db8::9");
    relayed.path.as_mut().unwrap().interface_id = b"ppp2".into();
    router.hear(relayed);
    assert_eq!(router.routes(), [(1, "ppp2"), (2, "ppp1")]);
}

#[test]
fn the_next_session_with_the_same_name_does_not_get_the_traffic() {
    for is_point_to_point in [true, false] {
        let mut router = AccessRouter::new();
        router.set_device("ppp0", Some(1), is_point_to_point);
        router.dial(1, "ppp0");
        router.set_device("ppp0", Some(2), is_point_to_point);
        assert_eq!(
            router.routes().is_empty(),
            is_point_to_point,
            "a VLAN needs neighbour discovery"
        );
        router.dial(2, "ppp0");
        assert_eq!(router.routes(), [(2, "ppp0")]);
        router.dial(3, "ppp0");
        assert_eq!(router.routes().len(), if is_point_to_point { 1 } else { 2 });
    }
}

#[test]
fn a_lease_from_before_a_session_is_not_routed_to_it() {
    for (silent_secs, is_point_to_point, is_in_kernel, is_routed) in [
        (UPTIME_SECS, true, false, true),
        (UPTIME_SECS + 1, true, false, false),
        (UPTIME_SECS + 1, true, true, true),
        (UPTIME_SECS + 1, false, false, true),
    ] {
        let mut router = AccessRouter::new();
        router.set_device("ppp0", Some(1), is_point_to_point);
        let old = HeldLease {
            server_interface: "ppp0".into(),
            silent_secs,
            ..lease(1, "")
        };
        if is_in_kernel {
            let prefix = leasehold_proto::convert::prefix(old.prefix.as_ref().unwrap()).unwrap();
            let subscribers = &mut router.table.router.subscribers;
            subscribers.inherit(prefix, "ppp0", |name| router.devices.get(name).copied());
        }

        // The second time stands for a later snapshot.
        for _ in 0..2 {
            router.hear(old.clone());
            assert_eq!(router.routes().len(), usize::from(is_routed));
        }

        router.dial(1, "ppp0");
        assert_eq!(router.routes(), [(1, "ppp0")]);
    }
}

#[test]
fn neither_a_store_outage_nor_rounding_hides_an_earlier_session() {
    let uptime_ms = u64::from(UPTIME_SECS) * 1000;
    for (silent_secs, silent_ms, is_routed) in [
        (UPTIME_SECS - 60, uptime_ms - 100, true),
        (UPTIME_SECS - 60, uptime_ms + 30_000, false),
        (UPTIME_SECS, uptime_ms + 600, false),
    ] {
        let mut router = AccessRouter::new();
        router.set_device("ppp0", Some(1), true);
        router.hear(HeldLease {
            server_interface: "ppp0".into(),
            silent_secs,
            silent_ms,
            ..lease(1, "")
        });

        assert_eq!(router.routes().len(), usize::from(is_routed), "{silent_ms}");
    }
}

#[test]
fn a_contact_that_is_reported_late_counts_for_the_session_in_which_it_was() {
    for (silent_secs, is_routed) in [(UPTIME_SECS - 20, true), (UPTIME_SECS + 20, false)] {
        let mut router = AccessRouter::new();
        router.set_device("ppp0", Some(1), true);
        router.dial(1, "ppp0");

        router.set_device("ppp0", Some(2), true);
        router.hear(HeldLease {
            duid: vec![1],
            server_interface: "ppp0".into(),
            silent_ms: u64::from(silent_secs) * 1000,
            ..lease(1, "")
        });
        assert_eq!(router.routes().len(), usize::from(is_routed));
    }
}

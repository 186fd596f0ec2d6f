//! Addresses that are never given to a new client: SV-213.

use super::*;
use crate::engine::leases::ranges::SpecialAddresses;

const ANYCAST: &str = "2001:db8::100";

fn on_link(texts: &[&str]) -> Vec<Prefix> {
    texts.iter().map(|text| text.parse().unwrap()).collect()
}

/// Whether an address of a /64 is reserved on a link with these prefixes.
fn is_reserved(address: &str, prefixes: &[&str]) -> bool {
    let network = network_with(|wire| {
        wire.pools[0].first = bits("2001:db8::").to_be_bytes().to_vec();
        wire.pools[0].last = bits("2001:db8::ffff:ffff:ffff:ffff").to_be_bytes().to_vec();
        wire.pools[0].range_bits = Some(32);
    });
    let reserved = SpecialAddresses::of(network.pool(POOL).unwrap(), &on_link(prefixes));
    reserved.has(Prefix::address(bits(address)))
}

#[test]
fn sv_213_reserved_interface_ids() {
    for reserved in [
        "2001:db8::",
        "2001:db8::fdff:ffff:ffff:ff80",
        "2001:db8::fdff:ffff:ffff:ffff",
        "2001:db8::200:5eff:fe00:0",
        "2001:db8::200:5eff:fe12:3456",
        "2001:db8::200:5eff:feff:ffff",
    ] {
        assert!(is_reserved(reserved, &[]), "{reserved}");
        assert!(is_reserved(reserved, &["2001:db8::/64"]), "{reserved}");
    }
    for fine in
        ["2001:db8::1", "2001:db8::fdff:ffff:ffff:ff7f", "2001:db8::fe00:0:0:0", "2001:db8::200:5eff:ff00:0"]
    {
        assert!(!is_reserved(fine, &["2001:db8::/64"]), "{fine}");
    }
    let prefixes = SpecialAddresses::of(network().pool(PREFIXES).unwrap(), &on_link(&["2001:db8:1::/56"]));
    assert!(!prefixes.has("2001:db8:1::/56".parse().unwrap()));
}

#[test]
fn sv_213_the_anycast_address_of_every_on_link_prefix_but_of_the_smallest() {
    let long = ["2001:db8::/64", "2001:db8::100/120", "2001:db8::200/126"];
    assert!(is_reserved("2001:db8::100", &long) && is_reserved("2001:db8::200", &long));
    assert!(!is_reserved("2001:db8::101", &long) && !is_reserved("2001:db8::204", &long));
    // Both addresses of a link between two routers can be used, and the one of a host (RFC 6164).
    for small in ["2001:db8::/127", "2001:db8::/128", "2001:db8::100/127"] {
        let first = small.split('/').next().unwrap();
        assert!(!is_reserved(first, &[small]), "{small}");
    }
    assert!(is_reserved("2001:db8::", &["2001:db8::/127", "2001:db8::/64"]), "it is that of the larger one");
}

/// A frontend whose pool of 256 addresses is an on-link prefix of its own. It owns the first range.
fn ready(allocator: v1::Allocator) -> Bench {
    let mut b = Bench::ready();
    let network = network_with(|wire| {
        wire.version = 2;
        wire.links[0]
            .prefixes
            .push(v1::Prefix { address: bits(ANYCAST).to_be_bytes().to_vec(), length_bits: 120 });
        wire.pools[0].allocator = allocator.into();
    });
    b.entry(vec![StoreEvent::Network(network)]);
    b.settle();
    b
}

#[test]
fn sv_213_neither_allocator_gives_an_anycast_address_nor_does_a_hint() {
    let anycast = Prefix::address(bits(ANYCAST));
    for allocator in [v1::Allocator::Hashed, v1::Allocator::InOrder] {
        let mut b = ready(allocator);
        let mut given = Vec::new();
        for client in 0..15 {
            let key = binding(client, IaKind::Na);
            let wanted = Wanted { hint: Some(anycast), ..Wanted::of(&[POOL]) };
            given.push(b.leases.create(b.now(), IaRef::of(&key), &wanted).unwrap().prefix);
        }
        assert!(!given.contains(&anycast), "{allocator:?}");
        // The range has sixteen addresses, and none is left.
        assert_eq!(b.create(15), Err(NoLease::NotNow), "{allocator:?}");
    }
}

#[test]
fn sv_213_who_has_an_anycast_address_keeps_it_until_it_ends() {
    let anycast = Prefix::address(bits(ANYCAST));
    let mut b = ready(v1::Allocator::InOrder);
    let held = b.record(anycast, 1, LeaseState::Active, b.cluster());
    b.lease(&held);
    let key = binding(1, IaKind::Na);
    let extended =
        b.leases.extend(b.now(), IaRef::of(&key), anycast, LifetimeWish::default(), None).expect("renewed");
    assert_eq!(extended.prefix, anycast);
    b.settle();
    let freed = b.record(anycast, 1, LeaseState::Free, b.cluster());
    b.lease(&freed);
    b.settle();
    let again = b.create(1).expect("a lease");
    assert_ne!(again.prefix, anycast, "it had it last");
}

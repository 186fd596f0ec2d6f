//! SV-213: addresses that are never assigned to a new client.

use super::*;
use crate::engine::leases::ranges::SpecialAddresses;
use crate::engine::leases::taken::TakenAddresses;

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
    let reserved = SpecialAddresses::of(
        network.pool(POOL).unwrap(),
        &on_link(prefixes),
        &TakenAddresses::default(),
    );
    reserved.contains(Prefix::address(bits(address)))
}

// Covers SV-213.
#[test]
fn reserved_interface_ids_are_recognised_in_addresses_only() {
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
    for allowed in [
        "2001:db8::1",
        "2001:db8::fdff:ffff:ffff:ff7f",
        "2001:db8::fe00:0:0:0",
        "2001:db8::200:5eff:ff00:0",
    ] {
        assert!(!is_reserved(allowed, &["2001:db8::/64"]), "{allowed}");
    }
    let prefixes = SpecialAddresses::of(
        network().pool(PREFIXES).unwrap(),
        &on_link(&["2001:db8:1::/56"]),
        &TakenAddresses::default(),
    );
    assert!(!prefixes.contains("2001:db8:1::/56".parse().unwrap()));
}

// Covers SV-213.
#[test]
fn anycast_is_reserved_except_in_127_and_128_prefixes() {
    let long = ["2001:db8::/64", "2001:db8::100/120", "2001:db8::200/126"];
    assert!(is_reserved("2001:db8::100", &long) && is_reserved("2001:db8::200", &long));
    assert!(!is_reserved("2001:db8::101", &long) && !is_reserved("2001:db8::204", &long));
    // Both addresses of a /127 are usable, as is that of a /128 (RFC 6164).
    for small in ["2001:db8::/127", "2001:db8::/128", "2001:db8::100/127"] {
        let first = small.split('/').next().unwrap();
        assert!(!is_reserved(first, &[small]), "{small}");
    }
    assert!(
        is_reserved("2001:db8::", &["2001:db8::/127", "2001:db8::/64"]),
        "anycast address of the /64"
    );
}

/// A frontend that owns the first range of a 256-address pool, which is also an on-link prefix.
fn ready(allocator: v1::Allocator) -> Fixture {
    let mut fx = Fixture::ready();
    let network = network_with(|wire| {
        wire.version = 2;
        wire.links[0].prefixes.push(v1::Prefix {
            address: bits(ANYCAST).to_be_bytes().to_vec(),
            length_bits: 120,
        });
        wire.pools[0].allocator = allocator.into();
    });
    fx.entry(vec![StoreEvent::Network(network)]);
    fx.settle();
    fx
}

// Covers SV-213.
#[test]
fn anycast_is_not_assigned_by_allocator_or_hint() {
    let anycast = Prefix::address(bits(ANYCAST));
    for allocator in [v1::Allocator::Hashed, v1::Allocator::InOrder] {
        let mut fx = ready(allocator);
        let mut assigned = Vec::new();
        for client in 0..15 {
            let key = binding(client, IaKind::Na);
            let wanted = LeaseRequest {
                hint: Some(anycast),
                ..LeaseRequest::of(&[POOL])
            };
            assigned.push(
                fx.leases
                    .create(
                        fx.now(),
                        IaRef::of(&key),
                        &wanted,
                        &mut ReplyEffects::default(),
                    )
                    .unwrap()
                    .prefix,
            );
        }
        assert!(!assigned.contains(&anycast), "{allocator:?}");
        // The range has sixteen addresses, and none is left.
        assert_eq!(fx.create(15), Err(NoLease::Unavailable), "{allocator:?}");
    }
}

// Covers SV-213.
#[test]
fn existing_anycast_lease_is_kept_until_it_ends() {
    let anycast = Prefix::address(bits(ANYCAST));
    let mut fx = ready(v1::Allocator::InOrder);
    let held = fx.record(anycast, 1, LeaseState::Active, fx.cluster());
    fx.lease(&held);
    let key = binding(1, IaKind::Na);
    let extended = fx
        .leases
        .extend(
            fx.now(),
            IaRef::of(&key),
            anycast,
            LifetimeHint::default(),
            None,
            &mut ReplyEffects::default(),
        )
        .expect("renewed");
    assert_eq!(extended.prefix, anycast);
    fx.settle();
    let freed = fx.record(anycast, 1, LeaseState::Free, fx.cluster());
    fx.lease(&freed);
    fx.settle();
    let again = fx.create(1).expect("a lease");
    assert_ne!(again.prefix, anycast, "not even for its previous client");
}

//! Validation tests for pools, links, classes, options and size limits.

use super::Item;
use crate::network::defaults::{MCLT_SECS_MAX, keep_range_sizes};
use crate::network::{Network, fill_defaults};
use crate::pool::Pool;
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::Lifetime;
use leasehold_proto::v1;

const LIMITS: super::SizeLimits = super::SizeLimits::CURRENT;

pub(super) fn bytes(text: &str) -> Vec<u8> {
    text.parse::<std::net::Ipv6Addr>()
        .unwrap()
        .octets()
        .to_vec()
}

fn on_link(text: &str) -> v1::Prefix {
    let (address, length) = text.split_once('/').unwrap();
    v1::Prefix {
        address: bytes(address),
        length_bits: length.parse().unwrap(),
    }
}

/// One link with an address pool and a pool of /56.
pub(super) fn wire() -> v1::Network {
    let pool = |name: &str, kind: v1::IaKind, first: &str, last: &str, length_bits| v1::Pool {
        name: name.into(),
        link: "lan".into(),
        kind: kind.into(),
        first: bytes(first),
        last: bytes(last),
        length_bits,
        ..v1::Pool::default()
    };
    v1::Network {
        links: vec![v1::Link {
            name: "lan".into(),
            prefixes: vec![on_link("2001:db8:1::/64")],
            ..v1::Link::default()
        }],
        pools: vec![
            pool(
                "a",
                v1::IaKind::Na,
                "2001:db8:1::1",
                "2001:db8:1::ffff:ffff:ffff",
                128,
            ),
            pool(
                "p",
                v1::IaKind::Pd,
                "2001:db8:8000::",
                "2001:db8:8000:ff00::",
                56,
            ),
        ],
        relationships: vec![v1::Relationship {
            name: "r".into(),
            server_duid: vec![0, 2, 0, 0, 0, 1, 1],
            primary: "fe-a".into(),
            pools: vec!["a".into(), "p".into()],
            ..v1::Relationship::default()
        }],
        ..v1::Network::default()
    }
}

fn checked(change: impl FnOnce(&mut v1::Network)) -> Result<Network, Vec<(Item, &'static str)>> {
    let mut wire = wire();
    change(&mut wire);
    fill_defaults(&mut wire);
    Network::from_wire(&wire).map_err(|errors| errors.iter().map(|e| (e.item, e.field)).collect())
}

/// Returns the errors for a proposed configuration, and asserts that it would be valid if already active.
fn refused_when_new(change: impl FnOnce(&mut v1::Network)) -> Vec<(Item, &'static str)> {
    let mut wire = wire();
    change(&mut wire);
    fill_defaults(&mut wire);
    assert_eq!(
        Network::from_wire(&wire).map(|_| ()),
        Ok(()),
        "an active configuration must stay valid"
    );
    let errors = Network::accept(&wire).err().unwrap_or_default();
    errors.iter().map(|e| (e.item, e.field)).collect()
}

fn pool(change: impl FnOnce(&mut v1::Pool)) -> Result<Pool, Vec<(Item, &'static str)>> {
    checked(|wire| change(&mut wire.pools[0])).map(|network| network.pools[0].clone())
}

fn secs(secs: u32) -> Lifetime {
    Lifetime::from_wire(secs)
}

#[test]
fn defaults_outside_their_bounds_are_refused() {
    let with = |preferred, valid, bounds: v1::Lifetimes| {
        pool(|pool| {
            pool.preferred_lifetime_secs = preferred;
            pool.valid_lifetime_secs = valid;
            pool.lifetimes = Some(bounds);
        })
        .map(|_| ())
    };
    let bounds = v1::Lifetimes {
        preferred_min_secs: 100,
        preferred_max_secs: 200,
        valid_min_secs: 300,
        valid_max_secs: 400,
        ..v1::Lifetimes::default()
    };
    assert_eq!(with(100, 400, bounds), Ok(()));
    assert_eq!(
        with(99, 400, bounds),
        Err(vec![(Item::Pool(0), "preferred_lifetime")])
    );
    assert_eq!(
        with(201, 400, bounds),
        Err(vec![(Item::Pool(0), "preferred_lifetime")])
    );
    assert_eq!(
        with(150, 299, bounds),
        Err(vec![(Item::Pool(0), "valid_lifetime")])
    );
    assert_eq!(
        with(150, 401, bounds),
        Err(vec![(Item::Pool(0), "valid_lifetime")])
    );
}

#[test]
fn class_lifetimes_are_clamped_to_pool_bounds() {
    let pool = pool(|pool| {
        pool.preferred_lifetime_secs = 1000;
        pool.valid_lifetime_secs = 2000;
        pool.lifetimes = Some(v1::Lifetimes {
            preferred_min_secs: 500,
            preferred_max_secs: 1500,
            valid_max_secs: 3000,
            ..v1::Lifetimes::default()
        });
    })
    .unwrap();
    let desired = |preferred: Option<u32>, valid: Option<u32>| {
        pool.desired(LifetimeHint {
            preferred: preferred.map(secs),
            valid: valid.map(secs),
            ..LifetimeHint::default()
        })
    };
    assert_eq!(desired(None, None), (secs(1000), secs(2000)));
    assert_eq!(desired(Some(700), Some(2500)), (secs(700), secs(2500)));
    assert_eq!(
        desired(Some(10), Some(10)),
        (secs(500), secs(2000)),
        "no lower bound: the default is the lowest"
    );
    assert_eq!(desired(Some(9000), Some(9000)), (secs(1500), secs(3000)));
    assert_eq!(
        desired(Some(u32::MAX), Some(u32::MAX)),
        (secs(1500), secs(3000)),
        "infinity is above any bound"
    );
}

#[test]
fn pool_without_bounds_ignores_class_lifetimes() {
    let pool = pool(|_| {}).unwrap();
    let hint = LifetimeHint {
        preferred: Some(secs(1)),
        valid: Some(secs(u32::MAX)),
        ..LifetimeHint::default()
    };
    assert_eq!(pool.desired(hint), (pool.preferred, pool.valid));
}

#[test]
fn large_pool_mclt_defaults_to_valid_lifetime_capped_at_a_year() {
    let with = |valid: u32| {
        pool(|pool| {
            pool.first = bytes("2001:db8:1::");
            pool.last = bytes("2001:db8:1::ffff:ffff:ffff:ffff");
            pool.valid_lifetime_secs = valid;
        })
        .map(|pool| pool.mclt)
    };
    let year = MCLT_SECS_MAX;
    assert_eq!(with(200_000), Ok(secs(200_000)));
    assert_eq!(with(year), Ok(secs(year)));
    assert_eq!(with(400 * 86_400), Ok(secs(year)));
    assert_eq!(
        with(u32::MAX),
        Ok(secs(3600)),
        "infinity must be acknowledged first (FO-410)"
    );
}

#[test]
fn a_pool_that_grows_keeps_its_range_size_unless_there_would_be_too_many_ranges() {
    let with = |last: &str, range_bits| {
        let mut wire = wire();
        wire.pools[0].last = bytes(last);
        wire.pools[0].range_bits = range_bits;
        wire
    };

    let mut active = with("2001:db8:1::100", None);
    fill_defaults(&mut active);
    assert_eq!(active.pools[0].range_bits, Some(0));

    let kept = |mut grown: v1::Network| {
        keep_range_sizes(&mut grown, Some(&active));
        fill_defaults(&mut grown);
        grown.pools[0].range_bits
    };
    assert_eq!(kept(with("2001:db8:1::200", None)), Some(0));
    assert_eq!(kept(with("2001:db8:1::ffff", None)), Some(0));
    assert_eq!(
        kept(with("2001:db8:1::1:ffff", None)),
        Some(9),
        "the default of its size"
    );
    assert_eq!(
        kept(with("2001:db8:1::200", Some(4))),
        Some(4),
        "explicit size"
    );

    let mut another = with("2001:db8:1::200", None);
    another.pools[0].name = "another".into();
    assert_eq!(kept(another), Some(0), "renamed pool");
    assert_eq!(kept(with("2001:db8:1::4", None)), Some(0), "shrunken pool");

    // Shrink a very large pool to a small one.
    let mut huge = with("2001:db8:1::ffff:ffff:ffff", None);
    fill_defaults(&mut huge);
    assert_eq!(huge.pools[0].range_bits, Some(32));
    let mut small = with("2001:db8:1::fff", None);
    keep_range_sizes(&mut small, Some(&huge));
    assert_eq!(small.pools[0].range_bits, None);
}

// Covers SV-208.
#[test]
fn t1_must_not_exceed_t2() {
    let with = |t1_permille, t2_permille| {
        let lifetimes = v1::Lifetimes {
            t1_permille,
            t2_permille,
            ..v1::Lifetimes::default()
        };
        pool(|pool| pool.lifetimes = Some(lifetimes)).map(|_| ())
    };
    assert_eq!((with(500, 500), with(0, 1000)), (Ok(()), Ok(())));
    let refused = Err(vec![(Item::Pool(0), "t1")]);
    assert_eq!(with(700, 600), refused);
    // A missing value uses its default: 0.5 for `t1`, 0.8 for `t2`.
    assert_eq!((with(900, 0), with(0, 400)), (refused.clone(), refused));
}

#[test]
fn in_order_allocator_limits_range_size() {
    let in_order = |range_bits| {
        pool(|pool| {
            pool.allocator = v1::Allocator::InOrder.into();
            pool.range_bits = range_bits;
        })
    };
    let by_default = in_order(None).unwrap();
    assert_eq!(
        (by_default.in_order, by_default.geometry.range_bits()),
        (true, 16)
    );
    assert_eq!(
        in_order(Some(17)).unwrap_err(),
        [(Item::Pool(0), "range_size")]
    );
    assert_eq!(
        pool(|_| {}).unwrap().geometry.range_bits(),
        32,
        "hashed pools use larger ranges"
    );
}

// Covers PD-11.
#[test]
fn on_link_prefix_may_overlap_only_the_excluded_part() {
    let with = |prefix: &str, exclude: Option<(u32, u64)>| {
        let result = checked(|wire| {
            wire.links[0].prefixes.push(on_link(prefix));
            wire.pools[1].exclude = exclude.map(|(length_bits, subnet)| v1::PrefixExclude {
                length_bits,
                subnet,
            });
        });
        result.map(|_| ())
    };
    let clash = Err(vec![(Item::Pool(1), "prefixes")]);
    assert_eq!(with("2001:db8:8000:4ff::/64", None), clash);
    assert_eq!(with("2001:db8:8000:4ff::/64", Some((64, 0xff))), Ok(()));
    assert_eq!(
        with("2001:db8:8000:4ff:8000::/65", Some((64, 0xff))),
        Ok(()),
        "inside the exclusion"
    );
    assert_eq!(
        with("2001:db8:8000:4fe::/64", Some((64, 0xff))),
        clash,
        "adjacent"
    );
    assert_eq!(
        with("2001:db8:8000:4fe::/63", Some((64, 0xff))),
        clash,
        "too large"
    );
    assert_eq!(with("2001:db8:8000:400::/56", Some((64, 0xff))), clash);
    assert_eq!(with("2001:db8::/32", Some((64, 0xff))), clash);
    assert_eq!(with("2001:db8:8001::/64", None), Ok(()));
}

// Covers PD-08.
#[test]
fn excluded_prefix_must_be_a_subnet_of_the_delegated_one() {
    let with = |length_bits, subnet| {
        checked(|wire| {
            wire.pools[1].exclude = Some(v1::PrefixExclude {
                length_bits,
                subnet,
            })
        })
        .map(|_| ())
    };
    assert_eq!(with(64, 255), Ok(()));
    assert_eq!(with(64, 256), Err(vec![(Item::Pool(1), "exclude_subnet")]));
    assert_eq!(with(56, 0), Err(vec![(Item::Pool(1), "exclude_length")]));
    assert_eq!(with(129, 0), Err(vec![(Item::Pool(1), "exclude_length")]));
    // The overlap check must also cope with an invalid length.
    let errors = checked(|wire| {
        wire.links[0]
            .prefixes
            .push(on_link("2001:db8:8000:4ff::/64"));
        wire.pools[1].exclude = Some(v1::PrefixExclude {
            length_bits: 136,
            subnet: 0,
        });
    });
    assert!(
        errors
            .map(|_| ())
            .is_err_and(|errors| errors.contains(&(Item::Pool(1), "exclude_length")))
    );
}

fn option(code: u32) -> v1::DhcpOption {
    v1::DhcpOption {
        code,
        data: vec![1],
        forced: true,
    }
}

#[test]
fn item_counts_are_limited() {
    let with_options = |count| {
        let options = Some(v1::DhcpOptions {
            options: vec![option(60_000); count],
            ..Default::default()
        });
        checked(|wire| wire.options = options).map(|_| ())
    };
    assert_eq!(with_options(super::options::OPTIONS_PER_SCOPE_MAX), Ok(()));
    assert_eq!(
        with_options(super::options::OPTIONS_PER_SCOPE_MAX + 1),
        Err(vec![(Item::Global, "options")])
    );
    let class = |n: usize| v1::Class {
        name: format!("c{n}"),
        tests: vec![v1::ClientTest {
            field: v1::ClientField::Duid.into(),
            values: vec![vec![0, 3, 0, 1, 9]],
        }],
        ..Default::default()
    };
    let with_classes =
        |count| checked(|wire| wire.classes = (0..count).map(class).collect()).map(|_| ());
    assert_eq!(with_classes(super::clients::CLASSES_MAX), Ok(()));
    let too_many = Err(vec![(Item::Class(super::clients::CLASSES_MAX), "name")]);
    assert_eq!(with_classes(super::clients::CLASSES_MAX + 1), too_many);
    // After a bound is exceeded, nothing else is checked, so there is one error.
    let with_tests = |count| {
        let test = v1::ClientTest {
            field: v1::ClientField::Duid.into(),
            values: vec![vec![0, 3, 0, 1, 9]],
        };
        checked(|wire| {
            wire.classes = vec![v1::Class {
                tests: vec![test; count],
                ..class(0)
            }]
        })
        .map(|_| ())
    };
    assert_eq!(with_tests(1000), Err(vec![(Item::Class(0), "name")]));
    let link = v1::Link {
        name: "lan".into(),
        ..v1::Link::default()
    };
    let links = checked(|wire| wire.links = vec![link; LIMITS.links + 1]).unwrap_err();
    assert_eq!(links, [(Item::Link(LIMITS.links), "name")]);
    let pools =
        checked(|wire| wire.pools = vec![v1::Pool::default(); LIMITS.pools + 1]).unwrap_err();
    assert_eq!(pools, [(Item::Global, "network")]);
}

#[test]
fn oversized_configuration_is_refused() {
    let with = |len| {
        let class = v1::Class {
            name: "c".into(),
            tests: vec![v1::ClientTest {
                field: v1::ClientField::UserClass.into(),
                values: vec![vec![1; 1000]; len / 1003],
            }],
            ..Default::default()
        };
        checked(|wire| wire.classes = vec![class]).map(|_| ())
    };
    assert_eq!(with(LIMITS.bytes - 10_000), Ok(()));
    assert_eq!(
        with(LIMITS.bytes + 1003),
        Err(vec![(Item::Global, "network")])
    );
}

// Covers SV-176.
#[test]
fn relays_cannot_supply_reserved_options() {
    let with = |codes: &[u32]| checked(|wire| wire.relay_supplied = codes.to_vec()).map(|_| ());
    assert_eq!(with(&[65, 23, 60_000]), Ok(()));
    for code in [1, 3, 13, 25, 66] {
        assert_eq!(
            with(&[65, code]),
            Err(vec![(Item::Global, "relay_supplied")]),
            "{code}"
        );
    }
    assert_eq!(with(&[70_000]), Err(vec![(Item::Global, "relay_supplied")]));
    let codes = |wire: fn(&mut v1::Network)| checked(wire).unwrap().relay_supplied;
    assert_eq!(codes(|_| {}), [65]);
    assert_eq!(
        codes(|wire| wire.relay_supplied = vec![65, 23, 65]),
        [23, 65]
    );
    assert_eq!(codes(|wire| wire.no_relay_supplied = true), [0; 0]);
    let both = refused_when_new(|wire| {
        wire.no_relay_supplied = true;
        wire.relay_supplied = vec![65];
    });
    assert_eq!(both, [(Item::Global, "relay_supplied")]);
}

// Covers SV-157.
#[test]
fn class_test_values_must_have_valid_lengths() {
    use v1::ClientField as Field;
    let with = |field: Field, len| {
        let tests = vec![v1::ClientTest {
            field: field.into(),
            values: vec![vec![1; len]],
        }];
        let class = v1::Class {
            name: "c".into(),
            tests,
            ..Default::default()
        };
        checked(|wire| wire.classes = vec![class]).is_ok()
    };
    let lengths = [
        (Field::Duid, 3, 130),
        (Field::VendorClass, 4, 65_000),
        (Field::UserClass, 0, 65_000),
        (Field::Architecture, 2, 2),
        (Field::LinkLayer, 2, 65_000),
        (Field::Relay, 16, 16),
        (Field::RelayId, 3, 130),
        (Field::InterfaceId, 0, 65_000),
        (Field::RemoteId, 4, 65_000),
        (Field::SubscriberId, 0, 65_000),
    ];
    for (field, min, max) in lengths {
        assert!(with(field, min) && with(field, max), "{field:?}");
        assert!(min == 0 || !with(field, min - 1), "{field:?}");
        assert!(!with(field, max + 1) || max == 65_000, "{field:?}");
        assert!(!with(field, 65_536), "{field:?}");
    }
}

// Covers SV-153.
#[test]
fn new_configuration_refuses_duplicate_selectors() {
    let selector = |interface_id: &[u8], relay_id: &[u8]| v1::LinkSelector {
        interface_id: interface_id.to_vec(),
        relay_id: relay_id.to_vec(),
        ..v1::LinkSelector::default()
    };
    let with = |first: Vec<v1::LinkSelector>, second: Vec<v1::LinkSelector>| {
        refused_when_new(|wire| {
            wire.links[0].selectors = first;
            wire.links.push(v1::Link {
                name: "b".into(),
                selectors: second,
                ..v1::Link::default()
            });
        })
    };

    let one = selector(b"a", b"");
    let other = selector(b"", b"aaa");
    let both = selector(b"a", b"aaa");

    assert_eq!(
        with(vec![one.clone()], vec![one.clone()]),
        [(Item::Link(1), "select")]
    );
    assert_eq!(
        with(
            vec![one.clone(), other.clone()],
            vec![both.clone(), other.clone()]
        ),
        [(Item::Link(1), "select")]
    );
    assert_eq!(
        with(vec![one.clone(), one.clone()], vec![other.clone()]),
        [],
        "twice on one link"
    );
    assert_eq!(
        with(vec![both], vec![one, other]),
        [],
        "broader selectors can still match"
    );
}

#[test]
fn new_configuration_refuses_special_purpose_addresses() {
    let link = |text: &str| {
        refused_when_new(|wire| {
            wire.links.push(v1::Link {
                name: "b".into(),
                prefixes: vec![on_link(text)],
                ..v1::Link::default()
            });
        })
    };
    for text in [
        "fe80::/10",
        "fe80::/64",
        "febf:ffff::/32",
        "fe00::/8",
        "ff00::/8",
        "ff02::/16",
        "::/127",
        "::1/128",
    ] {
        assert_eq!(link(text), [(Item::Link(1), "prefixes")], "{text}");
    }
    for text in [
        "2001:db8:2::/64",
        "fc00::/7",
        "fec0::/10",
        "::2/127",
        "64:ff9b::/96",
    ] {
        assert_eq!(link(text), [], "{text}");
    }

    let delegated = |first: &str, last: &str| {
        refused_when_new(|wire| {
            wire.pools[1].first = bytes(first);
            wire.pools[1].last = bytes(last);
        })
    };
    assert_eq!(
        delegated("ff00::", "ff00:0:0:ff00::"),
        [(Item::Pool(1), "prefixes")]
    );
    assert_eq!(
        delegated("fe7f:ffff:ffff:ff00::", "fe80::"),
        [(Item::Pool(1), "prefixes")]
    );
    assert_eq!(
        delegated("::", "0:0:0:ff00::"),
        [(Item::Pool(1), "prefixes")]
    );
    assert_eq!(
        delegated("fe7f:ffff:ffff:ff00::", "fe7f:ffff:ffff:ff00::"),
        []
    );

    let addresses = refused_when_new(|wire| {
        wire.links[0].prefixes.push(on_link("fe80::/64"));
        wire.pools[0].first = bytes("fe80::1");
        wire.pools[0].last = bytes("fe80::ffff");
    });
    assert_eq!(
        addresses,
        [(Item::Link(0), "prefixes"), (Item::Pool(0), "addresses")]
    );
}

#[test]
fn newly_reserved_options_are_refused_only_in_new_configurations() {
    let option = |code, data: &[u8]| v1::DhcpOption {
        code,
        data: data.to_vec(),
        forced: false,
    };
    let options = |options: Vec<v1::DhcpOption>| {
        Some(v1::DhcpOptions {
            options,
            ..v1::DhcpOptions::default()
        })
    };
    let refused = refused_when_new(|wire| {
        wire.options = options(vec![option(63, &[1, 2]), option(150, b"x")]);
        wire.links[0].options = options(vec![option(149, b"x")]);
        wire.pools[0].options = options(vec![option(149, b"x")]);
        wire.relay_supplied = vec![65, 150];
        wire.definitions = [
            ("mine", 150),
            ("softwire_border_relays", 250),
            ("fine", 251),
        ]
        .map(|(name, code)| v1::OptionDefinition {
            name: name.into(),
            code,
            r#type: "opaque".into(),
            enterprise: None,
        })
        .into();
    });
    let expected = [
        (Item::Definition(0), "code"),
        (Item::Definition(1), "name"),
        (Item::Global, "relay_supplied"),
        (Item::Global, "options"),
        (Item::Link(0), "options"),
        (Item::Pool(0), "options"),
    ];
    assert_eq!(refused, expected);
}

#[test]
fn numbering_gives_the_same_network_as_parsing_it_with_its_ids() {
    use leasehold_proto::types::{Duid, LinkId, PoolId, RelationshipId};

    let mut wire = wire();
    fill_defaults(&mut wire);
    let mut numbered = Network::from_wire(&wire).unwrap();

    wire.version = 7;
    let mut links = Vec::new();
    for (link, id) in wire.links.iter_mut().zip((1..50).rev()) {
        link.id = id;
        links.push(LinkId(id));
    }
    let mut servers = Vec::new();
    for (relationship, id) in wire.relationships.iter_mut().zip(60_u8..) {
        let duid = Duid::from_ethernet([2, 0, 0, 0, 0, id]);
        relationship.id = id.into();
        relationship.server_duid = duid.as_bytes().to_vec();
        servers.push(super::ServerIds {
            relationship: RelationshipId(id.into()),
            duid,
        });
    }
    // Each pool gets the other's position.
    wire.pools[0].id = 2;
    wire.pools[1].id = 1;

    numbered.set_version(7);
    numbered.set_link_and_server_ids(&links, &servers);
    numbered.set_pool_ids(&[PoolId(2), PoolId(1)]);
    assert_eq!(numbered.check_numbers(LIMITS), Ok(()));
    assert_eq!(numbered, Network::from_wire(&wire).unwrap());
}

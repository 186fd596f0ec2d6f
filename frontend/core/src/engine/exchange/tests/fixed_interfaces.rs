//! Hosts with several interfaces or IAs (R10).

use super::fixed::{host, reserve};
use super::fixture::{SERVER_DUID, Sink, ip, network, prefix};
use super::message::{DUID, OTHER_DUID, relayed};
use super::{Fixture, Msg};
use crate::codec::IaKind;
use crate::codec::wire::msg;
use crate::engine::Packet;
use leasehold_model::host::{Access, FixedBounds, Host, HostEvent, Reservation};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseState};
use leasehold_proto::types::{Duid, LogIndex, PoolId};
use leasehold_proto::v1;

const FIXED: &str = "2001:db8:1::5";
const WIRED: &[u8] = &[0, 1, 2, 0, 0, 0, 0, 0xa];
const WIRELESS: &[u8] = &[0, 1, 2, 0, 0, 0, 0, 0xb];
const WIRED_DUID: &[u8] = &[0, 3, 0, 1, 2, 0, 0, 0, 0, 0xa];
const WIRED_EUI: &str = "fe80::ff:fe00:a";

/// DUID, IAID, link-local address, and the MAC address that the relay reports.
type Client = (&'static [u8], u32, &'static str, Option<&'static [u8]>);

/// Whether the client gets the fixed address. `None` if its message is held.
fn gets_fixed(fx: &mut Fixture, (duid, iaid, peer, mac): Client) -> Option<bool> {
    let request = Msg::bare(msg::REQUEST)
        .client(duid)
        .server(SERVER_DUID)
        .na(iaid, &[]);
    let mut packet = relayed(
        "2001:db8:1::1",
        mac.map(|mac| (79, mac)).as_slice(),
        request,
    );
    packet[18..34].copy_from_slice(&prefix(peer).ip().octets());
    Some(fx.send_relayed(&packet)?.na().one() == prefix(FIXED))
}

fn direct(bytes: &[u8]) -> Packet<'_> {
    Packet {
        bytes,
        source: ip("fe80::1"),
        source_port: 546,
        destination: ip("ff02::1:2"),
        interface_index: 1,
        link_layer: None,
    }
}

fn by_mac(others: &[&[u8]]) -> v1::Host {
    let other_link_layers = others.iter().map(|mac| mac.to_vec()).collect();
    v1::Host {
        link_layer: WIRED.to_vec(),
        other_link_layers,
        ..host(&[], &[FIXED])
    }
}

// Covers R10.
#[test]
fn a_fixed_lease_follows_reboots_but_stays_on_its_interface() {
    let duid = host(DUID, &[FIXED]);
    let mac = by_mac(&[]);
    let macs = by_mac(&[WIRELESS]);

    let opaque = (DUID, 1, "fe80::1", None);
    let firmware = (DUID, 1, WIRED_EUI, None);
    let wired = (WIRED_DUID, 1, WIRED_EUI, None);
    let wireless = (WIRED_DUID, 2, "fe80::ff:fe00:b", None);

    let cases: [(&v1::Host, Client, Client, bool); 14] = [
        (&duid, firmware, (DUID, 1, "fe80::2", Some(WIRELESS)), true),
        (&macs, firmware, (DUID, 1, "fe80::2", Some(WIRELESS)), false),
        (&mac, wireless, wired, false),
        (&mac, wired, wireless, false),
        (&duid, opaque, (DUID, 2, "fe80::2", None), false),
        (&duid, opaque, (DUID, 2, "fe80::1", None), true),
        (&duid, opaque, (DUID, 1, "fe80::2", None), true),
        (&duid, firmware, (DUID, 2, "fe80::2", None), true),
        (&duid, firmware, (DUID, 2, "fe80::2", Some(WIRED)), true),
        (&duid, firmware, (DUID, 2, "fe80::2", Some(WIRELESS)), false),
        (
            &mac,
            firmware,
            (OTHER_DUID, 2, "fe80::2", Some(WIRED)),
            true,
        ),
        (
            &macs,
            firmware,
            (OTHER_DUID, 2, "fe80::2", Some(WIRED)),
            true,
        ),
        (
            &macs,
            firmware,
            (OTHER_DUID, 1, "fe80::2", Some(WIRELESS)),
            false,
        ),
        (&macs, (DUID, 2, "fe80::2", Some(WIRELESS)), firmware, false),
    ];

    for (host, first, second, is_same) in cases {
        let mut fx = Fixture::new();
        reserve(&mut fx, host, &Access::Open);
        assert_eq!(gets_fixed(&mut fx, first), Some(true), "{first:?}");
        fx.engine.disconnected(fx.now);
        assert_eq!(
            gets_fixed(&mut fx, second),
            Some(is_same),
            "{second:?} after {first:?}"
        );
    }
}

// Covers R10.
#[test]
fn the_store_decides_whether_the_other_interfaces_lease_has_ended() {
    for has_ended in [false, true] {
        let mut fx = Fixture::new();
        let host = host(DUID, &[FIXED]);
        reserve(&mut fx, &host, &Access::Open);

        let lease = fx.lease_record(
            prefix(FIXED),
            PoolId(0),
            IaKind::Na,
            DUID,
            1,
            LeaseState::Active,
        );
        let leased = Reservation {
            holder: None,
            prefix: prefix(FIXED),
            host: Some(Host::try_from(&host).unwrap().key),
            access: Access::Open,
            confirmation: Default::default(),
            since: LogIndex(5),
            bounds: FixedBounds::from_wire(100_000, 4000),
            lease: Some(
                Lease {
                    extra: LeaseExtra::with_interface(None, 1),
                    ..lease
                }
                .into(),
            ),
        };
        fx.event(StoreEvent::Host(HostEvent::Reservation(leased.into())));
        assert_eq!(gets_fixed(&mut fx, (DUID, 2, "fe80::2", None)), None);

        if has_ended {
            reserve(&mut fx, &host, &Access::Open);
        }
        assert_eq!(fx.commit()[0].na().one() == prefix(FIXED), has_ended);
    }
}

// Covers R10.
#[test]
fn a_disconnected_frontend_starts_only_with_the_first_hardware_address() {
    let mut fx = Fixture::new();
    reserve(&mut fx, &by_mac(&[WIRELESS]), &Access::Open);
    fx.engine.disconnected(fx.now);
    assert_eq!(
        gets_fixed(&mut fx, (DUID, 2, "fe80::2", Some(WIRELESS))),
        Some(false)
    );
    assert_eq!(
        gets_fixed(&mut fx, (DUID, 1, "fe80::1", Some(WIRED))),
        Some(true)
    );
}

// Covers R10.
#[test]
fn a_pool_lease_that_becomes_reserved_stays_on_its_interface() {
    let mut fx = Fixture::new();
    let reserved = "2001:db8:1::1005";
    let other = "2001:db8:1::1006";
    fx.lease(reserved, DUID, 1, LeaseState::Active);
    fx.lease(other, DUID, 2, LeaseState::Active);
    reserve(
        &mut fx,
        &host(DUID, &[reserved]),
        &Access::Only(Duid::new(DUID).unwrap()),
    );

    assert!(fx.send(Msg::renew().na(2, &[other])).is_none());
    assert_eq!(fx.commit()[0].na().one(), prefix(other));
}

#[test]
fn each_ia_gets_the_host_with_its_iaid_or_else_the_one_without() {
    let mut fx = Fixture::new();
    let addresses = [FIXED, "2001:db8:1::6", "2001:db8:1::7"];
    for (iaid, address) in [Some(0), Some(2), None].into_iter().zip(addresses) {
        let offer = fx.send(Msg::solicit().na(3, &[])).unwrap();
        assert!(!addresses.map(prefix).contains(&offer.na().one()));
        reserve(
            &mut fx,
            &v1::Host {
                iaid,
                ..host(DUID, &[address])
            },
            &Access::Open,
        );
    }

    let reply = fx
        .send(Msg::request().na(0, &[]).na(2, &[]).na(3, &[]))
        .unwrap();
    assert_eq!(
        Vec::from_iter(reply.ias.iter().map(|ia| ia.one())),
        addresses.map(prefix)
    );
}

// Covers R10.
#[test]
fn a_direct_clients_interface_is_its_mac_address() {
    for (mac, is_same) in [(WIRED, true), (WIRELESS, false)] {
        let mut fx = Fixture::new();
        let request = Msg::request().na(1, &[]);
        reserve(&mut fx, &host(DUID, &[FIXED]), &Access::Open);
        let packet = Packet {
            link_layer: mac[2..].try_into().ok(),
            ..direct(request.as_ref())
        };
        fx.engine.begin_batch(fx.now);
        fx.engine.handle(fx.now, &packet, &mut Sink::default());

        fx.engine.disconnected(fx.now);
        assert_eq!(
            gets_fixed(&mut fx, (DUID, 2, WIRED_EUI, None)),
            Some(is_same)
        );
    }
}

#[test]
fn a_direct_clients_pool_lease_records_its_mac_address() {
    let mut fx = Fixture::new();
    let request = Msg::bare(msg::REQUEST)
        .client(DUID)
        .server(SERVER_DUID)
        .na(1, &[]);
    let packet = Packet {
        link_layer: Some([2, 0, 0, 0, 0, 0xb]),
        ..direct(request.as_ref())
    };
    assert!(fx.engine.needs_link_layer(&packet));
    fx.engine.begin_batch(fx.now);
    fx.engine.handle(fx.now, &packet, &mut Sink::default());

    // A later message without the address must not clear it.
    let lease = fx.send(request).unwrap().na().one();
    assert_eq!(
        LeaseExtra::interface(
            fx.engine
                .leases
                .extra_of(lease)
                .map(|extra| extra.unpack())
                .as_ref()
        ),
        0xff_fe00_000b
    );
}

#[test]
fn a_failed_mac_lookup_does_not_withdraw_a_fixed_lease() {
    let mut fx = Fixture::new();
    reserve(&mut fx, &by_mac(&[]), &Access::Open);
    assert_eq!(
        gets_fixed(&mut fx, (DUID, 1, "fe80::1", Some(WIRED))),
        Some(true)
    );
    for _ in 0..2 {
        assert_eq!(
            fx.send(Msg::renew().na(1, &[FIXED])).unwrap().na().one(),
            prefix(FIXED)
        );
    }
    let stranger = Msg::bare(msg::REQUEST)
        .client(OTHER_DUID)
        .server(SERVER_DUID)
        .na(1, &[FIXED]);
    assert_ne!(fx.send(stranger).unwrap().na().one(), prefix(FIXED));
}

#[test]
fn only_valid_messages_on_served_links_need_a_mac_lookup() {
    let mut fx = Fixture::new();
    let valid = Msg::solicit().na(1, &[]);
    reserve(&mut fx, &by_mac(&[]), &Access::Open);
    assert!(fx.engine.needs_link_layer(&direct(valid.as_ref())));

    let unserved = Packet {
        interface_index: 99,
        ..direct(valid.as_ref())
    };
    for packet in [direct(b"junk"), direct(&[msg::SOLICIT, 0, 0, 1]), unserved] {
        assert!(!fx.engine.needs_link_layer(&packet));
    }
}

// Covers R10.
#[test]
fn a_renewal_reveals_a_second_interface_whose_mac_address_is_unknown() {
    let mut fx = Fixture::new();
    let other = "2001:db8:1::1006";
    fx.lease(other, DUID, 2, LeaseState::Active);
    reserve(&mut fx, &host(DUID, &[FIXED]), &Access::Open);
    assert_eq!(gets_fixed(&mut fx, (DUID, 1, WIRED_EUI, None)), Some(true));

    fx.engine.disconnected(fx.now);
    assert_eq!(
        fx.send(Msg::renew().na(2, &[other])).unwrap().na().one(),
        prefix(other)
    );
}

// Covers R10.
#[test]
fn a_suffix_in_a_new_prefix_goes_to_the_interface_that_has_the_suffix() {
    let mut fx = Fixture::new();
    let added = "2001:db8:11::5";
    reserve(&mut fx, &host(DUID, &[FIXED]), &Access::Open);
    assert_eq!(gets_fixed(&mut fx, (DUID, 1, WIRED_EUI, None)), Some(true));

    let other = "2001:db8:1::1006";
    fx.lease(other, DUID, 2, LeaseState::Active);
    reserve(&mut fx, &host(DUID, &[FIXED, added]), &Access::Open);
    fx.engine.disconnected(fx.now);
    assert_eq!(
        fx.send(Msg::renew().na(2, &[other])).unwrap().na().one(),
        prefix(other)
    );
}

// Covers R10.
#[test]
fn one_load_balancing_partner_answers_all_interfaces_of_a_host() {
    let mut wire = network();
    wire.relationships[0].buckets = v1::BucketMode::LoadBalancing.into();
    let mut answered = ["fe-a", "fe-b"].map(|name| {
        let mut fx = Fixture::with(name, wire.clone());
        reserve(&mut fx, &by_mac(&[WIRELESS]), &Access::Open);
        let answers = (0..16)
            .zip([WIRED, WIRELESS].repeat(8))
            .filter_map(|(n, mac)| {
                let solicit = Msg::bare(msg::SOLICIT)
                    .client(&[0, 4, 9, 9, 9, n])
                    .na(1, &[]);
                fx.send_relayed(&relayed("2001:db8:1::1", &[(79, mac)], solicit))
            });
        answers.count()
    });
    answered.sort_unstable();
    assert_eq!(answered, [0, 16]);
}

// Covers R10.
#[test]
fn an_outdated_pool_record_does_not_keep_an_open_reservation_from_its_host() {
    const IN_POOL: &str = "2001:db8:1::1810";
    let mut fx = Fixture::new();
    fx.lease(IN_POOL, OTHER_DUID, 1, LeaseState::Active);
    let laptop = v1::Host {
        fixed: vec![prefix(IN_POOL).into()],
        ..by_mac(&[WIRELESS])
    };
    reserve(&mut fx, &laptop, &Access::Open);

    let request = Msg::bare(msg::REQUEST)
        .client(WIRED_DUID)
        .server(SERVER_DUID);
    let reply = fx.send(request.na(1, &[])).expect("a Reply");
    assert_eq!(reply.na().one(), prefix(IN_POOL));
}

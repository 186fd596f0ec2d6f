//! Hosts and their fixed leases (R10).

use super::fixture::{ADDRESSES, EPOCH, frontend, network, options, prefix, validated};
use super::message::{DUID, OTHER_DUID, Response, relayed};
use super::{Fixture, Msg};
use crate::codec::wire::{msg, opt};
use leasehold_model::host::{Access, FixedBounds, HostEvent, Reservation};
use leasehold_model::session::{FromStore, LoadChunk, RangeRecord, StoreEvent, ToStore, Welcome};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::types::{Duid, Epoch, LogIndex, RangeId};
use leasehold_proto::v1;
use std::sync::Arc;

const OUTSIDE: &str = "2001:db8:1::5";
/// In a range of this frontend.
const INSIDE: &str = "2001:db8:1::1005";
const AUTONOMY_MS: u64 = 100_000;

pub(super) fn host(duid: &[u8], fixed: &[&str]) -> v1::Host {
    let fixed = fixed.iter().map(|text| prefix(text).into()).collect();
    v1::Host {
        name: "printer".into(),
        link: "lan".into(),
        duid: duid.to_vec(),
        fixed,
        ..Default::default()
    }
}

/// Delivers the store's events for a host and its reservations.
pub(super) fn reserve(fx: &mut Fixture, host: &v1::Host, access: &Access) -> Vec<Response> {
    let host: Arc<leasehold_model::host::Host> = Arc::new(host.try_into().unwrap());
    fx.event(StoreEvent::Host(HostEvent::Host(Arc::clone(&host))));
    let bounds = FixedBounds::from_wire(AUTONOMY_MS, 4000);
    let reservation = |prefix: &_| Reservation {
        holder: None,
        prefix: *prefix,
        host: Some(host.key.clone()),
        access: access.clone(),
        confirmation: Default::default(),
        since: LogIndex(5),
        bounds,
        lease: None,
    };
    host.fixed
        .iter()
        .flat_map(|prefix| {
            fx.event(StoreEvent::Host(HostEvent::Reservation(
                reservation(prefix).into(),
            )))
        })
        .collect()
}

fn with_host(host: &v1::Host) -> Fixture {
    let mut fx = Fixture::new();
    reserve(&mut fx, host, &Access::Open);
    fx.commit();
    fx
}

fn reported_updates(fx: &Fixture) -> Vec<UpdateKind> {
    let batches = fx.to_store.iter().filter_map(|message| {
        if let ToStore::Batch(batch) = message {
            Some(batch)
        } else {
            None
        }
    });
    batches
        .flat_map(|batch| &batch.fixed)
        .map(|update| update.kind)
        .collect()
}

fn reload(fx: &mut Fixture, epoch: u64) {
    fx.engine.disconnected(fx.now);
    fx.engine.connected(fx.now);
    fx.drain();
    fx.apply(FromStore::Welcome(Welcome {
        epoch: Epoch(epoch),
        network: Some(validated(network())),
        hosts_follow: true,
        ..fx.welcome()
    }));
}

// Covers R10.
#[test]
fn host_gets_fixed_leases_for_any_message_and_iaid() {
    let mut fx = with_host(&host(DUID, &[OUTSIDE, "2001:db8:77::/48"]));
    for (iaid, message) in (1..).zip([Msg::solicit(), Msg::request(), Msg::renew(), Msg::rebind()])
    {
        let answer = fx.send(message.na(iaid, &[]).pd(iaid, &[])).unwrap();
        assert_eq!(
            (answer.na().one(), answer.pd().one()),
            (prefix(OUTSIDE), prefix("2001:db8:77::/48"))
        );
        assert_eq!(answer.na().lifetimes_of(OUTSIDE), Some((3000, 4000)));
        assert_eq!(
            reported_updates(&fx).len(),
            if iaid == 1 { 0 } else { 2 },
            "an Advertise promises nothing"
        );
        fx.commit();
    }
    assert!(
        fx.send(Msg::to_server(msg::RELEASE).na(4, &[OUTSIDE]))
            .unwrap()
            .ias
            .is_empty()
    );
    assert_eq!(reported_updates(&fx), [UpdateKind::Release]);
}

// Covers R10.
#[test]
fn without_the_store_lifetimes_shrink_after_autonomy() {
    let mut fx = with_host(&host(DUID, &[OUTSIDE]));
    fx.engine.disconnected(fx.now);
    for (wait_ms, valid) in [
        (AUTONOMY_MS, Some(4000)),
        (3_000_000, Some(1000)),
        (1_000_000, None),
    ] {
        fx.wait(wait_ms);
        let reply = fx.send(Msg::renew().na(1, &[OUTSIDE]));
        assert_eq!(
            reply.map(|reply| reply.na().lifetimes_of(OUTSIDE).unwrap().1),
            valid
        );
    }
}

// Covers R10.
#[test]
fn reservation_blocks_overlapping_pool_leases_until_it_ends() {
    let delegated = "2001:db8:8000:100::/56";
    for reserved in [delegated, "2001:db8:8000::/52", "2001:db8:8000:110::/60"] {
        let mut fx = with_host(&host(OTHER_DUID, &[INSIDE, reserved]));
        let probe = |fx: &mut Fixture| {
            let offer = fx
                .send(Msg::solicit().na(1, &[INSIDE]).pd(1, &[delegated]))
                .unwrap();
            (
                offer.na().one() == prefix(INSIDE),
                offer.pd().one().overlaps(prefix(reserved)),
            )
        };
        assert_eq!(probe(&mut fx), (false, false));
        for ended in [INSIDE, reserved] {
            fx.event(StoreEvent::Host(HostEvent::ReservationEnded(prefix(ended))));
        }
        assert_eq!(probe(&mut fx), (true, true));
    }
}

// Covers R10.
#[test]
fn only_the_host_keeps_a_newly_reserved_address() {
    for (duid, valid, leases) in [(DUID, 4000, 1), (OTHER_DUID, 0, 2)] {
        let mut fx = Fixture::new();
        fx.lease(INSIDE, DUID, 1, LeaseState::Active);
        reserve(
            &mut fx,
            &host(duid, &[INSIDE]),
            &Access::Only(Duid::new(DUID).unwrap()),
        );
        let reply = fx.send(Msg::renew().na(1, &[INSIDE])).unwrap();
        assert_eq!(
            (
                reply.na().lifetimes_of(INSIDE).unwrap().1,
                reply.na().leases.len()
            ),
            (valid, leases)
        );
    }
}

// Covers R10.
#[test]
fn host_gets_pool_lease_while_reservation_is_pending() {
    let mut fx = Fixture::new();
    let host = host(DUID, &[OUTSIDE]);
    reserve(&mut fx, &host, &Access::Nobody);
    let interim = fx
        .send(Msg::request().na(1, &[]))
        .unwrap()
        .na()
        .one()
        .to_string();

    reserve(&mut fx, &host, &Access::Open);
    let reply = fx.send(Msg::renew().na(1, &[&interim])).unwrap();
    assert_eq!(
        [OUTSIDE, &interim].map(|lease| reply.na().lifetimes_of(lease)),
        [Some((3000, 4000)), Some((0, 0))]
    );
}

// Covers R10.
#[test]
fn each_fixed_lease_goes_into_one_ia() {
    let mut fx = with_host(&host(DUID, &[OUTSIDE, INSIDE]));
    assert_eq!(
        fx.send(Msg::solicit().na(1, &[]))
            .unwrap()
            .na()
            .leases
            .len(),
        2
    );
    let reply = fx
        .send(Msg::request().na(1, &[]).na(2, &[OUTSIDE]).na(3, &[]))
        .unwrap();
    let assigned: Vec<_> = reply.ias.iter().map(|ia| ia.one()).collect();
    assert_eq!(assigned[..2], [prefix(INSIDE), prefix(OUTSIDE)]);
    assert!(!assigned[..2].contains(&assigned[2]));
}

#[test]
fn a_link_layer_address_is_read_from_the_relay_or_from_the_duid() {
    let mac = &DUID[2..];
    let mut fx = with_host(&v1::Host {
        link_layer: mac.to_vec(),
        ..host(&[], &[OUTSIDE])
    });
    let solicit = |duid: &[u8]| Msg::bare(msg::SOLICIT).client(duid).na(1, &[]);
    let with_time = [&[0, 1, 0, 1, 9, 9, 9, 9], &mac[2..]].concat();
    for (duid, is_host) in [(DUID, true), (&with_time, true), (OTHER_DUID, false)] {
        assert_eq!(
            fx.send(solicit(duid)).unwrap().na().one() == prefix(OUTSIDE),
            is_host
        );
    }
    let offer = fx
        .send_relayed(&relayed("2001:db8:1::1", &[(79, mac)], solicit(OTHER_DUID)))
        .unwrap();
    assert_eq!(offer.na().one(), prefix(OUTSIDE));
    for unusable in [vec![0, 1], [&[0, 6], &mac[2..]].concat()] {
        let offer = fx
            .send_relayed(&relayed("2001:db8:1::1", &[(79, &unusable)], solicit(DUID)))
            .unwrap();
        assert_eq!(offer.na().one(), prefix(OUTSIDE));
    }
    let clone = relayed(
        "2001:db8:1::1",
        &[(79, &[0, 1, 2, 9, 9, 9, 9, 9])],
        solicit(DUID),
    );
    assert_ne!(fx.send_relayed(&clone).unwrap().na().one(), prefix(OUTSIDE));
}

// Covers R10.
#[test]
fn a_client_on_a_port_waits_for_the_store_and_a_second_one_is_served_from_a_pool() {
    let port = v1::Host {
        interface_id: b"ge-1".to_vec(),
        ..host(&[], &[OUTSIDE])
    };
    let mut fx = with_host(&port);
    let solicit = |duid| {
        relayed(
            "2001:db8:1::1",
            &[(opt::INTERFACE_ID, b"ge-1")],
            Msg::bare(msg::SOLICIT).client(duid).na(1, &[]),
        )
    };
    assert!(fx.send_relayed(&solicit(DUID)).is_none());
    assert_eq!(reported_updates(&fx), [UpdateKind::Adopt]);
    let answers = reserve(&mut fx, &port, &Access::Only(Duid::new(DUID).unwrap()));
    assert_eq!(answers[0].na().one(), prefix(OUTSIDE));
    fx.engine.disconnected(fx.now);
    assert_eq!(
        fx.send_relayed(&solicit(DUID)).unwrap().na().one(),
        prefix(OUTSIDE)
    );
    assert_ne!(
        fx.send_relayed(&solicit(OTHER_DUID)).unwrap().na().one(),
        prefix(OUTSIDE)
    );
}

// Covers SV-371.
#[test]
fn host_gets_pool_address_after_decline() {
    let mut fx = with_host(&host(DUID, &[OUTSIDE]));
    fx.engine.disconnected(fx.now);
    fx.send(Msg::to_server(msg::DECLINE).na(1, &[OUTSIDE]))
        .unwrap();
    assert_ne!(
        fx.send(Msg::solicit().na(1, &[])).unwrap().na().one(),
        prefix(OUTSIDE)
    );
    fx.wait(601_000);
    assert_eq!(
        fx.send(Msg::solicit().na(1, &[])).unwrap().na().one(),
        prefix(OUTSIDE)
    );
}

// Covers OP-05.
#[test]
fn a_host_has_its_name_lifetimes_and_classes() {
    let mut wire = network();
    wire.classes.push(v1::Class {
        name: "office".into(),
        options: options(&[(41, b"CET")]),
        ..Default::default()
    });
    let mut fx = Fixture::with("fe-a", wire);

    let solicit = Msg::solicit()
        .oro(&[39, 41])
        .opt(opt::CLIENT_FQDN, b"\x01\x01x")
        .na(1, &[]);
    assert_eq!(
        fx.send(&solicit).unwrap().option(41),
        None,
        "a class without a test has no other members"
    );

    reserve(
        &mut fx,
        &v1::Host {
            hostname: "lp.example".into(),
            classes: vec!["office".into()],
            valid_lifetime_secs: 900,
            ..host(DUID, &[OUTSIDE])
        },
        &Access::Open,
    );
    let offer = fx.send(&solicit).unwrap();
    assert_eq!(
        (offer.option(39).unwrap(), offer.option(41).unwrap()),
        (&b"\x06\x02lp\x07example\0"[..], &b"CET"[..])
    );
    assert_eq!(offer.na().lifetimes_of(OUTSIDE), Some((900, 900)));

    let without_oro = Msg::solicit()
        .opt(opt::CLIENT_FQDN, b"\x01\x01x")
        .na(1, &[]);
    assert_eq!(fx.send(without_oro).unwrap().option(39), None);
}

// Covers R10.
#[test]
fn new_session_waits_for_hosts_and_drops_removed_ones() {
    let mut fx = with_host(&v1::Host {
        options: options(&[(41, b"CET")]),
        ..host(DUID, &[OUTSIDE])
    });
    let probe = |fx: &mut Fixture| {
        fx.send(Msg::of(msg::INFORMATION_REQUEST).oro(&[41]))
            .map(|reply| reply.option(41).is_some())
    };
    reload(&mut fx, EPOCH);
    assert_eq!(
        probe(&mut fx),
        Some(true),
        "the same session keeps its hosts"
    );
    reload(&mut fx, EPOCH + 1);
    assert_eq!(probe(&mut fx), None);
    fx.apply(FromStore::Load(LoadChunk {
        hosts_done: true,
        ..Default::default()
    }));
    assert_eq!(probe(&mut fx), Some(false));
}

/// Answers the pending host requests with these events, and the lookups of leases with none.
fn answer_requests(fx: &mut Fixture, hosts: &[HostEvent]) -> Vec<Response> {
    let mut answers = Vec::new();
    for _ in 0..2 {
        for message in std::mem::take(&mut fx.to_store) {
            answers.extend(match message {
                ToStore::HostRequest { tag, .. } => {
                    let chunk = LoadChunk {
                        hosts: hosts.to_vec(),
                        host_request: Some(tag),
                        ..Default::default()
                    };
                    fx.apply(FromStore::Load(chunk))
                }
                ToStore::FetchClient { link, duid } => fx.apply(FromStore::ClientLeases {
                    link,
                    duid,
                    leases: vec![],
                    index: LogIndex(fx.index),
                }),
                _ => Vec::new(),
            });
        }
        answers.extend(fx.wait(0));
    }
    answers
}

// Covers R10.
#[test]
fn new_session_requests_a_clients_host_while_it_loads() {
    let printer: Arc<leasehold_model::host::Host> =
        Arc::new((&host(DUID, &[OUTSIDE])).try_into().unwrap());
    let reservation = Reservation {
        holder: None,
        prefix: prefix(OUTSIDE),
        host: Some(printer.key.clone()),
        access: Access::Open,
        confirmation: Default::default(),
        since: LogIndex(5),
        bounds: FixedBounds::from_wire(AUTONOMY_MS, 4000),
        lease: None,
    };
    let events = [
        HostEvent::Host(Arc::clone(&printer)),
        HostEvent::Reservation(reservation.into()),
    ];
    // The previous session knew the host too. Without events, the store has removed it since.
    for (events, is_fixed) in [(&events[..], true), (&[][..], false)] {
        let mut fx = with_host(&host(DUID, &[OUTSIDE]));
        reload(&mut fx, EPOCH + 1);
        fx.apply(FromStore::Load(LoadChunk {
            host_shapes: Some(vec![printer.key.shape()]),
            ..Default::default()
        }));
        fx.commit();
        fx.event(StoreEvent::Range(RangeRecord {
            ranges: RangeId {
                pool: ADDRESSES,
                index: 0,
            }
            .into(),
            owner: Epoch(EPOCH + 1),
            frontend: Some(frontend("fe-a")),
            closed: false,
            fresh: true,
            replaced: false,
        }));
        fx.liveness("fe-b", false);
        assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
        let is_requested = |message: &ToStore| matches!(message, ToStore::HostRequest { keys, .. } if *keys == [printer.key.clone()]);
        assert!(fx.to_store.iter().any(is_requested));
        let offer = answer_requests(&mut fx, events).pop().unwrap().na().one();
        assert_eq!(offer == prefix(OUTSIDE), is_fixed);
        let reply = fx
            .send(Msg::request().na(1, &[&offer.to_string()]))
            .expect("the host is requested only once");
        assert_eq!(reply.na().one(), offer);
    }
}

// Covers R10.
#[test]
fn fixed_lease_request_is_not_deferred_to_down_range_owner() {
    let partner_addr = "2001:db8:1::1810";
    let mut fx = with_host(&host(DUID, &[partner_addr]));
    fx.liveness("fe-b", false);
    fx.send(Msg::solicit().na(1, &[])).unwrap();
    assert_eq!(
        fx.send(Msg::request().na(1, &[partner_addr]))
            .unwrap()
            .na()
            .one(),
        prefix(partner_addr)
    );
}

// Covers R10.
#[test]
fn held_release_is_answered_but_keeps_fixed_lease() {
    let mut fx = Fixture::with("fe-b", network());
    reserve(&mut fx, &host(DUID, &[OUTSIDE]), &Access::Open);
    assert!(
        fx.send(Msg::to_server(msg::RELEASE).na(1, &[OUTSIDE]))
            .is_none()
    );
    assert_eq!(
        (fx.liveness("fe-a", false).len(), reported_updates(&fx)),
        (1, Vec::new())
    );
}

// Covers R10.
#[test]
fn a_client_whose_prefix_was_resized_renews_again_at_once() {
    let mut fx = with_host(&host(DUID, &["fd00:1::/48"]));
    assert_eq!(
        fx.send(Msg::renew().pd(2, &["fd00:1::/56"]))
            .unwrap()
            .pd()
            .t1,
        5
    );
    assert!(
        fx.send(Msg::renew().xid([7, 7, 7]).pd(2, &["fd00:1::/48"]))
            .unwrap()
            .pd()
            .t1
            > 60
    );
}

#[test]
fn a_class_sets_the_lifetimes_of_a_fixed_prefix_on_a_link_without_a_prefix_pool() {
    let mut wire = network();
    let removed = wire.pools.remove(1).name;
    wire.relationships[0].pools.retain(|pool| *pool != removed);
    wire.lifetimes = Some(v1::Lifetimes {
        valid_min_secs: 600,
        ..Default::default()
    });
    wire.classes.push(v1::Class {
        name: "short".into(),
        lifetimes: Some(v1::Lifetimes {
            valid_secs: 900,
            ..Default::default()
        }),
        ..Default::default()
    });

    let mut fx = Fixture::with("fe-a", wire);
    let fixed = "2001:db8:77::/48";
    reserve(
        &mut fx,
        &v1::Host {
            classes: vec!["short".into()],
            ..host(DUID, &[fixed])
        },
        &Access::Open,
    );

    assert_eq!(
        fx.send(Msg::request().pd(1, &[]))
            .unwrap()
            .pd()
            .lifetimes_of(fixed),
        Some((900, 900))
    );
}

#[test]
fn empty_inner_relay_option_does_not_hide_outer_one() {
    let mut fx = with_host(&v1::Host {
        subscriber_id: b"s1".to_vec(),
        ..host(DUID, &[OUTSIDE])
    });
    let inner = relayed(
        "::",
        &[(opt::SUBSCRIBER_ID, b"")],
        Msg::solicit().na(1, &[]),
    );
    let offer = fx.send_relayed(&relayed(
        "2001:db8:1::1",
        &[(opt::SUBSCRIBER_ID, b"s1")],
        inner,
    ));
    assert_eq!(offer.unwrap().na().one(), prefix(OUTSIDE));
}

// Covers R7.
#[test]
fn disconnected_frontend_assigns_fixed_lease_and_omits_unknown_one() {
    let mut fx = with_host(&host(DUID, &[OUTSIDE]));
    let unknown = "2001:db8:1::6";
    fx.engine.disconnected(fx.now);
    let reply = fx.send(Msg::renew().na(1, &[unknown])).unwrap();
    assert_eq!(
        (reply.na().one(), reply.na().lifetimes_of(unknown)),
        (prefix(OUTSIDE), None)
    );
}

/// The store does not wait for such a session when the reservation ends.
// Covers R10.
#[test]
fn superseded_session_does_not_assign_a_new_reservation() {
    let mut fx = Fixture::new();
    fx.event(StoreEvent::Superseded {
        by: Epoch(EPOCH + 1),
        at: LogIndex(fx.index + 1),
    });
    reserve(&mut fx, &host(DUID, &[OUTSIDE]), &Access::Open);

    assert!(fx.send_and_wait(Msg::renew().na(1, &[OUTSIDE])).is_none());
    assert_eq!(reported_updates(&fx), []);
}

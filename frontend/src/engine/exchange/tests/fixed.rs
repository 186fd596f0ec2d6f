//! Hosts and their fixed leases (R10).

use super::lab::{EPOCH, checked, network, options, prefix};
use super::message::{Answered, DUID, OTHER_DUID, relayed};
use super::{Lab, Msg};
use crate::codec::wire::{msg, opt};
use leasehold_proto::host::{Access, FixedBounds, HostEvent, Reservation};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::session::{FromStore, LoadChunk, StoreEvent, ToStore, Welcome};
use leasehold_proto::v1;
use leasehold_proto::words::{Duid, Epoch, LogIndex};
use std::sync::Arc;

const OUTSIDE: &str = "2001:db8:1::5";
/// In a range of this frontend.
const INSIDE: &str = "2001:db8:1::1005";
const AUTONOMY_MS: u64 = 100_000;

pub(super) fn host(duid: &[u8], fixed: &[&str]) -> v1::Host {
    let fixed = fixed.iter().map(|text| prefix(text).into()).collect();
    v1::Host { name: "printer".into(), link: "lan".into(), duid: duid.to_vec(), fixed, ..Default::default() }
}

/// The store tells of a host and its reservations.
pub(super) fn reserve(lab: &mut Lab, host: &v1::Host, access: &Access) -> Vec<Answered> {
    let host: Arc<leasehold_proto::host::Host> = Arc::new(host.try_into().unwrap());
    lab.event(StoreEvent::Host(HostEvent::Host(Arc::clone(&host))));
    let bounds = FixedBounds::from_wire(AUTONOMY_MS, 4000);
    let reservation = |prefix: &_| Reservation {
        prefix: *prefix,
        host: Some(host.key.clone()),
        access: access.clone(),
        since: LogIndex(5),
        bounds,
        lease: None,
    };
    host.fixed
        .iter()
        .flat_map(|prefix| lab.event(StoreEvent::Host(HostEvent::Reservation(reservation(prefix).into()))))
        .collect()
}

fn with(host: &v1::Host) -> Lab {
    let mut lab = Lab::new();
    reserve(&mut lab, host, &Access::Open);
    lab.commit();
    lab
}

fn told(lab: &Lab) -> Vec<UpdateKind> {
    let batches = lab
        .to_store
        .iter()
        .filter_map(|message| if let ToStore::Batch(batch) = message { Some(batch) } else { None });
    batches.flat_map(|batch| &batch.fixed).map(|update| update.kind).collect()
}

fn load_anew(lab: &mut Lab, epoch: u64) {
    lab.engine.disconnected(lab.now);
    lab.engine.connected(lab.now);
    lab.drain();
    lab.apply(FromStore::Welcome(Welcome {
        epoch: Epoch(epoch),
        network: Some(checked(network())),
        hosts_follow: true,
        ..lab.welcome()
    }));
}

#[test]
fn r10_a_host_gets_its_leases_by_every_message_and_with_any_iaid() {
    let mut lab = with(&host(DUID, &[OUTSIDE, "2001:db8:77::/48"]));
    for (iaid, message) in (1..).zip([Msg::solicit(), Msg::request(), Msg::renew(), Msg::rebind()]) {
        let answer = lab.send(message.na(iaid, &[]).pd(iaid, &[])).unwrap();
        assert_eq!((answer.na().one(), answer.pd().one()), (prefix(OUTSIDE), prefix("2001:db8:77::/48")));
        assert_eq!(answer.na().lifetimes_of(OUTSIDE), Some((3000, 4000)));
        assert_eq!(told(&lab).len(), if iaid == 1 { 0 } else { 2 }, "an Advertise promises nothing");
        lab.commit();
    }
    assert!(lab.send(Msg::to_server(msg::RELEASE).na(4, &[OUTSIDE])).unwrap().ias.is_empty());
    assert_eq!(told(&lab), [UpdateKind::Release]);
}

#[test]
fn r10_without_the_store_lifetimes_shrink_after_autonomy() {
    let mut lab = with(&host(DUID, &[OUTSIDE]));
    lab.engine.disconnected(lab.now);
    for (wait_ms, valid) in [(AUTONOMY_MS, Some(4000)), (3_000_000, Some(1000)), (1_000_000, None)] {
        lab.wait(wait_ms);
        let reply = lab.send(Msg::renew().na(1, &[OUTSIDE]));
        assert_eq!(reply.map(|reply| reply.na().lifetimes_of(OUTSIDE).unwrap().1), valid);
    }
}

#[test]
fn r10_no_pool_leases_what_overlaps_with_a_reservation_until_it_has_ended() {
    let delegated = "2001:db8:8000:100::/56";
    for reserved in [delegated, "2001:db8:8000::/52", "2001:db8:8000:110::/60"] {
        let mut lab = with(&host(OTHER_DUID, &[INSIDE, reserved]));
        let ask = |lab: &mut Lab| {
            let offer = lab.send(Msg::solicit().na(1, &[INSIDE]).pd(1, &[delegated])).unwrap();
            (offer.na().one() == prefix(INSIDE), offer.pd().one().overlaps(prefix(reserved)))
        };
        assert_eq!(ask(&mut lab), (false, false));
        for ended in [INSIDE, reserved] {
            lab.event(StoreEvent::Host(HostEvent::ReservationEnded(prefix(ended))));
        }
        assert_eq!(ask(&mut lab), (true, true));
    }
}

#[test]
fn r10_the_holder_of_an_address_that_is_reserved_keeps_it_only_if_it_is_the_host() {
    for (duid, valid, leases) in [(DUID, 4000, 1), (OTHER_DUID, 0, 2)] {
        let mut lab = Lab::new();
        lab.lease(INSIDE, DUID, 1, LeaseState::Active);
        reserve(&mut lab, &host(duid, &[INSIDE]), &Access::Only(Duid::new(DUID).unwrap()));
        let reply = lab.send(Msg::renew().na(1, &[INSIDE])).unwrap();
        assert_eq!((reply.na().lifetimes_of(INSIDE).unwrap().1, reply.na().leases.len()), (valid, leases));
    }
}

#[test]
fn r10_a_host_has_a_lease_of_a_pool_while_its_reservation_waits() {
    let (mut lab, host) = (Lab::new(), host(DUID, &[OUTSIDE]));
    reserve(&mut lab, &host, &Access::Nobody);
    let meanwhile = lab.send(Msg::request().na(1, &[])).unwrap().na().one().to_string();
    reserve(&mut lab, &host, &Access::Open);
    let reply = lab.send(Msg::renew().na(1, &[&meanwhile])).unwrap();
    assert_eq!(
        [OUTSIDE, &meanwhile].map(|lease| reply.na().lifetimes_of(lease)),
        [Some((3000, 4000)), Some((0, 0))]
    );
}

#[test]
fn r10_each_fixed_lease_goes_into_one_ia() {
    let mut lab = with(&host(DUID, &[OUTSIDE, INSIDE]));
    assert_eq!(lab.send(Msg::solicit().na(1, &[])).unwrap().na().leases.len(), 2);
    let reply = lab.send(Msg::request().na(1, &[]).na(2, &[OUTSIDE]).na(3, &[])).unwrap();
    let given: Vec<_> = reply.ias.iter().map(|ia| ia.one()).collect();
    assert_eq!(given[..2], [prefix(INSIDE), prefix(OUTSIDE)]);
    assert!(!given[..2].contains(&given[2]));
}

#[test]
fn a_link_layer_address_is_read_from_the_relay_or_from_the_duid() {
    let mac = &DUID[2..];
    let mut lab = with(&v1::Host { link_layer: mac.to_vec(), ..host(&[], &[OUTSIDE]) });
    let solicit = |duid: &[u8]| Msg::bare(msg::SOLICIT).client(duid).na(1, &[]);
    let with_time = [&[0, 1, 0, 1, 9, 9, 9, 9], &mac[2..]].concat();
    for (duid, is_host) in [(DUID, true), (&with_time, true), (OTHER_DUID, false)] {
        assert_eq!(lab.send(solicit(duid)).unwrap().na().one() == prefix(OUTSIDE), is_host);
    }
    let offer = lab.send_relayed(&relayed("2001:db8:1::1", &[(79, mac)], solicit(OTHER_DUID))).unwrap();
    assert_eq!(offer.na().one(), prefix(OUTSIDE));
    for odd in [vec![0, 1], [&[0, 6], &mac[2..]].concat()] {
        let offer = lab.send_relayed(&relayed("2001:db8:1::1", &[(79, &odd)], solicit(DUID))).unwrap();
        assert_eq!(offer.na().one(), prefix(OUTSIDE));
    }
    let clone = relayed("2001:db8:1::1", &[(79, &[0, 1, 2, 9, 9, 9, 9, 9])], solicit(DUID));
    assert_ne!(lab.send_relayed(&clone).unwrap().na().one(), prefix(OUTSIDE));
}

#[test]
fn r10_a_client_on_a_port_waits_for_the_store_and_a_second_one_is_served_from_a_pool() {
    let port = v1::Host { interface_id: b"ge-1".to_vec(), ..host(&[], &[OUTSIDE]) };
    let mut lab = with(&port);
    let solicit = |duid| {
        relayed(
            "2001:db8:1::1",
            &[(opt::INTERFACE_ID, b"ge-1")],
            Msg::bare(msg::SOLICIT).client(duid).na(1, &[]),
        )
    };
    assert!(lab.send_relayed(&solicit(DUID)).is_none());
    assert_eq!(told(&lab), [UpdateKind::Adopt]);
    let answers = reserve(&mut lab, &port, &Access::Only(Duid::new(DUID).unwrap()));
    assert_eq!(answers[0].na().one(), prefix(OUTSIDE));
    lab.engine.disconnected(lab.now);
    assert_eq!(lab.send_relayed(&solicit(DUID)).unwrap().na().one(), prefix(OUTSIDE));
    assert_ne!(lab.send_relayed(&solicit(OTHER_DUID)).unwrap().na().one(), prefix(OUTSIDE));
}

#[test]
fn sv_371_a_host_that_declines_its_address_gets_one_of_a_pool() {
    let mut lab = with(&host(DUID, &[OUTSIDE]));
    lab.engine.disconnected(lab.now);
    lab.send(Msg::to_server(msg::DECLINE).na(1, &[OUTSIDE])).unwrap();
    assert_ne!(lab.send(Msg::solicit().na(1, &[])).unwrap().na().one(), prefix(OUTSIDE));
    lab.wait(601_000);
    assert_eq!(lab.send(Msg::solicit().na(1, &[])).unwrap().na().one(), prefix(OUTSIDE));
}

#[test]
fn op_05_a_host_has_its_name_lifetimes_and_classes() {
    let mut wire = network();
    wire.classes.push(v1::Class {
        name: "office".into(),
        options: options(&[(41, b"CET")]),
        ..Default::default()
    });
    let mut lab = Lab::with("fe-a", wire);
    let solicit = Msg::solicit().oro(&[39, 41]).opt(opt::CLIENT_FQDN, b"\x01\x01x").na(1, &[]);
    assert_eq!(lab.send(&solicit).unwrap().option(41), None, "a class without a test has no other members");
    let (hostname, classes) = ("lp.example".into(), vec!["office".into()]);
    reserve(
        &mut lab,
        &v1::Host { hostname, classes, valid_lifetime_secs: 900, ..host(DUID, &[OUTSIDE]) },
        &Access::Open,
    );
    let offer = lab.send(&solicit).unwrap();
    assert_eq!(
        (offer.option(39).unwrap(), offer.option(41).unwrap()),
        (&b"\x06\x02lp\x07example\0"[..], &b"CET"[..])
    );
    assert_eq!(offer.na().lifetimes_of(OUTSIDE), Some((900, 900)));
    let unasked = Msg::solicit().opt(opt::CLIENT_FQDN, b"\x01\x01x").na(1, &[]);
    assert_eq!(lab.send(unasked).unwrap().option(39), None);
}

#[test]
fn r10_a_new_session_answers_nobody_before_it_knows_the_hosts_and_drops_those_that_are_gone() {
    let mut lab = with(&v1::Host { options: options(&[(41, b"CET")]), ..host(DUID, &[OUTSIDE]) });
    let ask = |lab: &mut Lab| {
        lab.send(Msg::of(msg::INFORMATION_REQUEST).oro(&[41])).map(|reply| reply.option(41).is_some())
    };
    load_anew(&mut lab, EPOCH);
    assert_eq!(ask(&mut lab), Some(true), "the same session goes by what it knew");
    load_anew(&mut lab, EPOCH + 1);
    assert_eq!(ask(&mut lab), None);
    lab.apply(FromStore::Load(LoadChunk { hosts_done: true, ..Default::default() }));
    assert_eq!(ask(&mut lab), Some(false));
}

#[test]
fn r10_a_request_for_a_fixed_lease_is_not_left_to_the_lost_owner_of_its_range() {
    let of_partner = "2001:db8:1::1810";
    let mut lab = with(&host(DUID, &[of_partner]));
    lab.liveness("fe-b", false);
    lab.send(Msg::solicit().na(1, &[])).unwrap();
    assert_eq!(lab.send(Msg::request().na(1, &[of_partner])).unwrap().na().one(), prefix(of_partner));
}

#[test]
fn r10_a_release_that_was_parked_is_answered_and_ends_no_fixed_lease() {
    let mut lab = Lab::with("fe-b", network());
    reserve(&mut lab, &host(DUID, &[OUTSIDE]), &Access::Open);
    assert!(lab.send(Msg::to_server(msg::RELEASE).na(1, &[OUTSIDE])).is_none());
    assert_eq!((lab.liveness("fe-a", false).len(), told(&lab)), (1, Vec::new()));
}

#[test]
fn r10_a_client_whose_prefix_was_resized_renews_again_at_once() {
    let mut lab = with(&host(DUID, &["fd00:1::/48"]));
    assert_eq!(lab.send(Msg::renew().pd(2, &["fd00:1::/56"])).unwrap().pd().t1, 5);
    assert!(lab.send(Msg::renew().xid([7, 7, 7]).pd(2, &["fd00:1::/48"])).unwrap().pd().t1 > 60);
}

#[test]
fn a_class_sets_the_lifetimes_of_a_fixed_prefix_on_a_link_without_a_prefix_pool() {
    let mut wire = network();
    let gone = wire.pools.remove(1).name;
    wire.relationships[0].pools.retain(|pool| *pool != gone);
    wire.lifetimes = Some(v1::Lifetimes { valid_min_secs: 600, ..Default::default() });
    wire.classes.push(v1::Class {
        name: "short".into(),
        lifetimes: Some(v1::Lifetimes { valid_secs: 900, ..Default::default() }),
        ..Default::default()
    });
    let (mut lab, fixed) = (Lab::with("fe-a", wire), "2001:db8:77::/48");
    reserve(&mut lab, &v1::Host { classes: vec!["short".into()], ..host(DUID, &[fixed]) }, &Access::Open);
    assert_eq!(lab.send(Msg::request().pd(1, &[])).unwrap().pd().lifetimes_of(fixed), Some((900, 900)));
}

#[test]
fn an_empty_value_of_an_inner_relay_does_not_hide_the_outer_relays() {
    let mut lab = with(&v1::Host { subscriber_id: b"s1".to_vec(), ..host(DUID, &[OUTSIDE]) });
    let inner = relayed("::", &[(opt::SUBSCRIBER_ID, b"")], Msg::solicit().na(1, &[]));
    let offer = lab.send_relayed(&relayed("2001:db8:1::1", &[(opt::SUBSCRIBER_ID, b"s1")], inner));
    assert_eq!(offer.unwrap().na().one(), prefix(OUTSIDE));
}

#[test]
fn r7_cut_off_a_frontend_gives_the_fixed_lease_and_says_nothing_of_an_unknown_one() {
    let (mut lab, unknown) = (with(&host(DUID, &[OUTSIDE])), "2001:db8:1::6");
    lab.engine.disconnected(lab.now);
    let reply = lab.send(Msg::renew().na(1, &[unknown])).unwrap();
    assert_eq!((reply.na().one(), reply.na().lifetimes_of(unknown)), (prefix(OUTSIDE), None));
}

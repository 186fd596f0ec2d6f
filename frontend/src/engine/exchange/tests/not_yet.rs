//! "Not yet" is not "none": while a range is on its way, clients wait for it.

use super::lab::{ADDRESSES, PREFIXES, network, pool, prefix};
use super::message::Answered;
use super::{Lab, Msg};
use crate::codec::Discard;
use crate::codec::wire::{msg, status};
use leasehold_proto::session::{FromStore, RangeRecord, StoreEvent, ToStore};
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, PoolId, RangeId};

const LATER: PoolId = PoolId(3);

/// A link with a pool in which nothing is granted yet, and after it one with a range.
fn two_pools() -> Lab {
    let mut wire = network();
    wire.pools.push(pool("later", "lan", v1::IaKind::Na, ("2001:db8:11::1000", "2001:db8:11::10ff"), 128, 4));
    wire.relationships[0].pools.push("later".into());
    let mut lab = Lab::loading("fe-a", wire);
    lab.load_done();
    lab.grant(LATER, 0);
    lab
}

fn numbered(kind: u8, n: u8) -> Msg {
    let message = Msg::bare(kind).client(&[0, 4, 7, 7, n]).xid([kind, 0, n]);
    if kind == msg::REQUEST { message.server(super::lab::SERVER_DUID) } else { message }
}

fn grant(lab: &mut Lab, pool: PoolId, slice: u64) -> Vec<Answered> {
    lab.event(StoreEvent::Range(RangeRecord {
        range: RangeId { pool, slice },
        owner: Epoch(super::lab::EPOCH),
        frontend: Some(super::lab::frontend("fe-a")),
        closed: false,
        fresh: true,
        replaced: false,
    }))
}

#[test]
fn clients_get_the_first_pool_and_wait_for_its_range() {
    let mut lab = two_pools();
    assert!(lab.send(Msg::solicit().na(1, &[])).is_none());
    let offers = grant(&mut lab, ADDRESSES, 0);
    assert!(prefix("2001:db8:1::1000/120").contains(offers[0].na().one()));
    assert!(lab.wait(2000).is_empty(), "one message, one answer");
}

#[test]
fn without_a_range_in_time_the_next_pool_serves() {
    let mut lab = two_pools();
    assert!(lab.send(Msg::request().na(1, &[])).is_none());
    assert!(lab.wait(299).is_empty());
    let replies = lab.wait(1);
    assert!(prefix("2001:db8:11::1000/120").contains(replies[0].na().one()));
    // The store says that there is none: nobody waits.
    let mut lab = two_pools();
    assert!(lab.send(Msg::request().na(1, &[])).is_none());
    let dry = lab.event(StoreEvent::PoolDry { pool: ADDRESSES, dry: true });
    assert!(prefix("2001:db8:11::1000/120").contains(dry[0].na().one()));
    assert!(lab.send(Msg::request().xid([9, 9, 9]).na(2, &[])).is_some());
}

#[test]
fn while_the_store_is_out_of_reach_nobody_waits_for_it() {
    let mut lab = two_pools();
    lab.engine.disconnected(lab.now);
    let reply = lab.send(Msg::request().na(1, &[])).expect("a Reply at once");
    assert!(prefix("2001:db8:11::1000/120").contains(reply.na().one()));
}

#[test]
fn many_clients_are_served_in_their_order_as_ranges_come() {
    let mut wire = network();
    wire.pools[0] = pool("a1", "lan", v1::IaKind::Na, ("2001:db8:1::1000", "2001:db8:1::100f"), 128, 2);
    let mut lab = Lab::loading("fe-a", wire);
    lab.load_done();
    for n in 0..10 {
        assert!(lab.send(numbered(msg::REQUEST, n).na(1, &[])).is_none());
    }
    let served =
        |answers: Vec<Answered>| answers.iter().map(|answer| answer.transaction_id.0[2]).collect::<Vec<_>>();
    assert_eq!(served(grant(&mut lab, ADDRESSES, 0)), [0, 1, 2, 3]);
    assert_eq!(served(grant(&mut lab, ADDRESSES, 1)), [4, 5, 6, 7]);
    assert_eq!(served(lab.wait(300)), [0; 0], "the others are not refused: there may be more");
    assert_eq!(lab.discarded(Discard::RangesDry), 2);
}

#[test]
fn r7_a_renewal_that_needs_the_store_is_looked_at_again_when_it_answers() {
    let mut lab = Lab::new();
    lab.commit();
    lab.engine.disconnected(lab.now);
    let elsewhere = "2001:db8:1::1f00";
    assert!(lab.send(Msg::renew().na(1, &[elsewhere])).is_none());
    lab.wait(500);
    lab.to_store.clear();
    lab.resume();
    let asks = |m: &ToStore| matches!(m, ToStore::Inquire(_) | ToStore::Lookup { .. });
    // It asks once it has read what it missed, which ends with the answer to a new batch.
    let Some(ToStore::Batch(batch)) = lab.to_store.get(1) else { panic!("{:?}", lab.to_store) };
    let (sequence, stamp) = (batch.sequence, lab.cluster_now());
    let outcome =
        leasehold_proto::session::BatchOutcome { sequence, stamp, extended: true, refused: Vec::new() };
    lab.event(StoreEvent::Batch(outcome));
    assert!(lab.to_store.iter().any(asks), "{:?}", lab.to_store);
    assert!(lab.engine.status(lab.now).parked_messages == 1);
}

#[test]
fn sv_305_a_server_with_nothing_is_silent_while_another_one_of_the_link_may_have_it() {
    let mut wire = network();
    wire.pools.push(pool("p2", "lan", v1::IaKind::Pd, ("2001:db8:a000::", "2001:db8:a000:ff00::"), 56, 4));
    wire.pools.retain(|pool| pool.name != "p1");
    wire.relationships[0].pools.retain(|name| name != "p1");
    wire.relationships.push(v1::Relationship {
        name: "r2".into(),
        server_duid: super::lab::OTHER_SERVER_DUID.to_vec(),
        primary: "fe-c".into(),
        pools: vec!["p2".into()],
        ..v1::Relationship::default()
    });
    let mut lab = Lab::with("fe-a", wire);
    let silent = (0..40).filter(|n| lab.send(numbered(msg::SOLICIT, *n).pd(1, &[])).is_none()).count();
    assert_eq!(silent, 40, "r2 serves some, and joins in for the others");
    let late = (0..40).filter_map(|n| lab.send(numbered(msg::SOLICIT, 50 + n).pd(1, &[]).elapsed_ms(1000)));
    assert!(late.inspect(|answer| assert_eq!(answer.pd().status, Some(status::NO_PREFIX_AVAIL))).count() > 0);
}

#[test]
fn sv_212_every_ia_of_a_solicit_is_offered_a_lease_while_there_are_free_ones() {
    for (kind, range_bits) in [(v1::IaKind::Pd, 0), (v1::IaKind::Pd, 2), (v1::IaKind::Na, 0)] {
        let mut wire = network();
        let is_na = kind == v1::IaKind::Na;
        let (at, id) = if is_na { (0, ADDRESSES) } else { (1, PREFIXES) };
        let (bounds, length) = match is_na {
            true => (("2001:db8:1::1000", "2001:db8:1::1003"), 128),
            false => (("2001:db8:8000::", "2001:db8:8000:300::"), 56),
        };
        wire.pools[at] = pool(if is_na { "a1" } else { "p1" }, "lan", kind, bounds, length, range_bits);
        let mut lab = Lab::loading("fe-a", wire);
        lab.load_done();
        grant(&mut lab, id, 0);
        let ask = |message: Msg| {
            if is_na {
                message.na(1, &[]).na(2, &[]).na(3, &[])
            } else {
                message.pd(1, &[]).pd(2, &[]).pd(3, &[])
            }
        };
        let mut answer = lab.send(ask(Msg::solicit()));
        for slice in 1..4 {
            // With ranges of one lease, the others are still to come.
            answer = answer.or_else(|| grant(&mut lab, id, slice).pop());
        }
        let answer = answer.expect("an Advertise");
        let offered: std::collections::BTreeSet<_> =
            answer.ias.iter().flat_map(|ia| ia.leases.iter().map(|lease| lease.0)).collect();
        assert_eq!(offered.len(), 3, "{kind:?} {range_bits}");
    }
}

/// Another service gave the client its address. Nobody has the range yet.
#[test]
fn sv_344_a_client_keeps_the_free_address_that_it_names() {
    const NAMED: &str = "2001:db8:1::1e07";
    for asks in [Msg::solicit(), Msg::request(), Msg::rebind()] {
        let mut lab = Lab::new();
        lab.commit();
        assert!(lab.send(asks.na(1, &[NAMED])).is_none());
        let inquiries: Vec<_> = std::mem::take(&mut lab.to_store)
            .into_iter()
            .filter_map(|m| if let ToStore::Inquire(inquiry) = m { Some(inquiry) } else { None })
            .collect();
        for inquiry in inquiries {
            assert!(lab.apply(FromStore::Denied(inquiry)).is_empty(), "it waits for the range");
        }
        lab.commit();
        lab.wait(1);
        let answers = grant(&mut lab, ADDRESSES, 14);
        assert_eq!(answers[0].na().one(), prefix(NAMED));
        assert_eq!(answers[0].na().leases.len(), 1);
    }
}

#[test]
fn a_range_is_asked_for_by_its_number() {
    let mut lab = Lab::new();
    lab.commit();
    lab.to_store.clear();
    lab.send(Msg::solicit().na(1, &["2001:db8:1::1e07"]));
    let mut batches =
        lab.to_store.iter().filter_map(|m| if let ToStore::Batch(b) = m { Some(b) } else { None });
    let requests: Vec<_> = batches.by_ref().flat_map(|batch| &batch.requests).collect();
    assert!(requests.iter().any(|r| (r.pool, r.ranges, r.slice) == (ADDRESSES, 1, Some(14))), "{requests:?}");
}

/// This frontend has addresses and no prefix, and cannot ask for a range. Its partner may have prefixes.
#[test]
fn fo_904_a_client_that_could_get_only_part_without_the_store_is_left_to_the_partner_for_a_while() {
    let mut lab = Lab::loading("fe-a", network());
    lab.load_done();
    lab.grant(ADDRESSES, 0);
    lab.engine.disconnected(lab.now);
    let solicit = |ms: u16| Msg::solicit().xid([1, 0, 7]).elapsed_ms(ms).na(1, &[]).pd(2, &[]);
    assert!(lab.send(solicit(0)).is_none());
    assert!(lab.send(solicit(1000)).is_none());
    let offer = lab.send(solicit(3000)).expect("the partner has not answered either");
    assert_eq!((offer.na().leases.len(), offer.pd().status), (1, Some(status::NO_PREFIX_AVAIL)));
    // Who wants an address alone does not wait.
    assert!(lab.send(Msg::solicit().xid([1, 0, 8]).na(1, &[])).is_some());
}

#[test]
fn a_client_that_finds_a_pool_used_up_comes_again_within_half_an_hour() {
    let mut wire = network();
    for pool in &mut wire.pools {
        (pool.preferred_lifetime_secs, pool.valid_lifetime_secs, pool.mclt_secs) = (86_400, 172_800, 172_800);
    }
    let mut lab = Lab::loading("fe-a", wire);
    lab.load_done();
    lab.grant(ADDRESSES, 0);
    lab.pool_dry(PREFIXES);
    let reply = lab.send(Msg::request().na(1, &[]).pd(2, &[])).expect("a Reply");
    assert_eq!(reply.pd().status, Some(status::NO_PREFIX_AVAIL));
    lab.commit();
    let address = reply.na().one().to_string();
    let reply = lab.send(Msg::renew().na(1, &[&address]).pd(2, &[])).expect("a Reply");
    assert_eq!(reply.na().t1, 1800);
}

/// After its crash this frontend is granted no more prefixes for a while, and its partner has a reserve.
#[test]
fn fo_202_a_client_that_could_get_only_part_is_left_to_a_partner_that_serves() {
    let mut lab = Lab::loading("fe-a", network());
    lab.load_done();
    lab.grant(ADDRESSES, 0);
    lab.liveness("fe-b", true);
    let solicit = |ms: u16| Msg::solicit().xid([1, 0, 7]).elapsed_ms(ms).na(1, &[]).pd(2, &[]);
    assert!(lab.send(solicit(0)).is_none());
    assert!(lab.wait(400).is_empty());
    lab.liveness("fe-b", false);
    let offer = lab.send(solicit(1000)).or_else(|| lab.wait(400).pop()).expect("nobody else answers");
    assert_eq!((offer.na().leases.len(), offer.pd().status), (1, Some(status::NO_PREFIX_AVAIL)));
}

//! While a range request is pending, messages are held instead of refused.

use super::fixture::{ADDRESSES, PREFIXES, Sink, network, pool, prefix};
use super::message::Response;
use super::{Fixture, Msg};
use crate::codec::Discard;
use crate::codec::wire::{msg, opt, status};
use crate::engine::JournalFiles;
use leasehold_model::session::{FromStore, HostProof, RangeRecord, StoreEvent, ToStore};
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::types::{Epoch, PoolId, RangeId};
use leasehold_proto::v1;

const LATER: PoolId = PoolId(3);

/// A link with two address pools. Only the second has a granted range.
fn two_pools() -> Fixture {
    let mut wire = network();
    wire.pools.push(pool(
        "later",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:11::1000", "2001:db8:11::10ff"),
        128,
        4,
    ));
    wire.relationships[0].pools.push("later".into());
    let mut fx = Fixture::loading("fe-a", wire);
    fx.load_done();
    fx.grant(LATER, 0);
    fx
}

fn message_from(kind: u8, n: u8) -> Msg {
    let message = Msg::bare(kind).client(&[0, 4, 7, 7, n]).xid([kind, 0, n]);
    if kind == msg::REQUEST {
        message.server(super::fixture::SERVER_DUID)
    } else {
        message
    }
}

fn grant(fx: &mut Fixture, pool: PoolId, range_index: u64) -> Vec<Response> {
    fx.event(StoreEvent::Range(RangeRecord {
        ranges: RangeId {
            pool,
            index: range_index,
        }
        .into(),
        owner: Epoch(super::fixture::EPOCH),
        frontend: Some(super::fixture::frontend("fe-a")),
        closed: false,
        fresh: true,
        replaced: false,
    }))
}

/// Confirms the next version of the working set. Returns how many responses that releases.
fn sync(fx: &mut Fixture) -> usize {
    let version = fx.engine.working_set_write(fx.now).unwrap().version;
    let mut sink = Sink::default();
    fx.engine.working_set_synced(fx.now, version, &mut sink);
    sink.sent.len()
}

fn with_working_set() -> Fixture {
    let mut fx = Fixture::new();
    let host = HostProof {
        boot_id: [1; 16],
        lock_id: [2; 16],
        generation: 1,
    };
    fx.engine.open_journal(
        host,
        JournalFiles {
            journal: &[],
            marker: &[],
            working_set: Some(&[]),
            hardware: &Default::default(),
        },
    );
    fx
}

/// Otherwise the store, its hooks and its watches see the address assigned alone, and then renewed.
// Covers R12.
#[test]
fn a_request_records_no_lease_while_one_of_its_offers_awaits_the_working_set() {
    let mut fx = with_working_set();
    let address = fx
        .send(Msg::solicit().na(1, &[]))
        .unwrap()
        .na()
        .one()
        .ip()
        .to_string();
    sync(&mut fx);
    let delegated = fx
        .send(Msg::solicit().pd(2, &[]))
        .unwrap()
        .pd()
        .one()
        .to_string();
    assert!(
        fx.send(Msg::request().na(1, &[&address]).pd(2, &[]))
            .is_none()
    );
    assert!(
        fx.send(Msg::request().na(1, &[&address]).pd(2, &[&delegated]))
            .is_none()
    );
    let status = fx.engine.status(fx.now).leases;
    assert_eq!((status.dirty_leases, status.updates_in_flight), (0, 0));
    assert_eq!(sync(&mut fx), 1);
    assert_eq!(fx.engine.status(fx.now).leases.dirty_leases, 2);
}

#[test]
fn a_slow_disk_and_a_slow_store_delay_a_prefix_but_do_not_refuse_it() {
    let request = || Msg::request().na(1, &[]).pd(2, &[]);
    let mut fx = with_working_set();
    fx.send(Msg::solicit().na(1, &[])).unwrap();
    sync(&mut fx);

    assert!(fx.send(request()).is_none());
    assert!(fx.wait(1000).is_empty());
    assert!(fx.send(request()).is_none());

    sync(&mut fx);
    let reply = fx.send(request()).unwrap();
    assert_eq!(reply.pd().one().len_bits(), 56);
}

#[test]
fn a_hung_disk_without_the_store_still_lets_a_router_have_its_address() {
    let mut fx = with_working_set();
    let offered = fx.send(Msg::solicit().na(1, &[])).unwrap().na().one();
    sync(&mut fx);
    fx.engine.disconnected(fx.now);

    assert!(fx.send(Msg::request().na(1, &[]).pd(2, &[])).is_none());
    let replies = fx.wait(1000);
    assert_eq!(replies[0].na().one(), offered);
    assert_eq!(replies[0].pd().status, Some(status::NO_PREFIX_AVAIL));
}

#[test]
fn clients_get_the_first_pool_and_wait_for_its_range() {
    let mut fx = two_pools();
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    let offers = grant(&mut fx, ADDRESSES, 0);
    assert!(prefix("2001:db8:1::1000/120").contains(offers[0].na().one()));
    assert!(fx.wait(2000).is_empty(), "one message, one answer");
}

#[test]
fn range_timeout_falls_back_to_next_pool() {
    let mut fx = two_pools();
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    assert!(fx.wait(299).is_empty());
    let replies = fx.wait(1);
    assert!(prefix("2001:db8:11::1000/120").contains(replies[0].na().one()));
    // The wait ends when the store reports the pool exhausted.
    let mut fx = two_pools();
    assert!(fx.send(Msg::request().na(1, &[])).is_none());
    let answers = fx.event(StoreEvent::PoolExhausted {
        pool: ADDRESSES,
        exhausted: true,
    });
    assert!(prefix("2001:db8:11::1000/120").contains(answers[0].na().one()));
    assert!(fx.send(Msg::request().xid([9, 9, 9]).na(2, &[])).is_some());
}

#[test]
fn no_range_wait_while_disconnected() {
    let mut fx = two_pools();
    fx.engine.disconnected(fx.now);
    let reply = fx.send(Msg::request().na(1, &[])).expect("a Reply at once");
    assert!(prefix("2001:db8:11::1000/120").contains(reply.na().one()));
}

#[test]
fn held_clients_are_served_in_order_as_ranges_arrive() {
    let mut wire = network();
    wire.pools[0] = pool(
        "a1",
        "lan",
        v1::IaKind::Na,
        ("2001:db8:1::1000", "2001:db8:1::100f"),
        128,
        2,
    );
    let mut fx = Fixture::loading("fe-a", wire);
    fx.load_done();
    for n in 0..10 {
        assert!(fx.send(message_from(msg::REQUEST, n).na(1, &[])).is_none());
    }
    let served = |answers: Vec<Response>| {
        answers
            .iter()
            .map(|answer| answer.transaction_id.0[2])
            .collect::<Vec<_>>()
    };
    assert_eq!(served(grant(&mut fx, ADDRESSES, 0)), [0, 1, 2, 3]);
    assert_eq!(served(grant(&mut fx, ADDRESSES, 1)), [4, 5, 6, 7]);
    assert_eq!(
        served(fx.wait(300)),
        [0; 0],
        "the others are not refused: there may be more"
    );
    assert_eq!(fx.discarded(Discard::RangesDry), 2);
}

// Covers R7.
#[test]
fn held_renewal_is_retried_after_reconnect() {
    let mut fx = Fixture::new();
    fx.commit();
    fx.engine.disconnected(fx.now);
    let elsewhere = "2001:db8:1::1f00";
    assert!(fx.send(Msg::renew().na(1, &[elsewhere])).is_none());

    fx.wait(500);
    fx.to_store.clear();
    fx.resume();

    let is_query = |m: &ToStore| matches!(m, ToStore::Inquire(_) | ToStore::FetchClient { .. });
    // The query is sent after catching up, which ends when a new batch is acknowledged.
    let Some(ToStore::Batch(batch)) = fx.to_store.get(1) else {
        panic!("{:?}", fx.to_store)
    };
    let sequence = batch.sequence;
    let stamp = fx.cluster_now();
    let outcome = leasehold_model::session::BatchOutcome {
        sequence,
        unseen: Default::default(),
        stamp,
        unix_ms: 0,
        extended: true,
        refused: Vec::new(),
    };
    fx.event(StoreEvent::Batch(outcome));

    assert!(fx.to_store.iter().any(is_query), "{:?}", fx.to_store);
    assert!(fx.engine.status(fx.now).held_messages == 1);
}

// Covers SV-305.
#[test]
fn empty_advertise_is_withheld_if_another_relationship_can_serve() {
    let mut wire = network();
    wire.pools.push(pool(
        "p2",
        "lan",
        v1::IaKind::Pd,
        ("2001:db8:a000::", "2001:db8:a000:ff00::"),
        56,
        4,
    ));
    wire.pools.retain(|pool| pool.name != "p1");
    wire.relationships[0].pools.retain(|name| name != "p1");
    wire.relationships.push(v1::Relationship {
        name: "r2".into(),
        server_duid: super::fixture::OTHER_SERVER_DUID.to_vec(),
        primary: "fe-c".into(),
        pools: vec!["p2".into()],
        ..v1::Relationship::default()
    });
    let mut fx = Fixture::with("fe-a", wire);
    let silent = (0..40)
        .filter(|n| fx.send(message_from(msg::SOLICIT, *n).pd(1, &[])).is_none())
        .count();
    assert_eq!(silent, 40, "r2 serves some, and joins in for the others");
    let late = (0..40).filter_map(|n| {
        fx.send(
            message_from(msg::SOLICIT, 50 + n)
                .pd(1, &[])
                .elapsed_ms(1000),
        )
    });
    assert!(
        late.inspect(|answer| assert_eq!(answer.pd().status, Some(status::NO_PREFIX_AVAIL)))
            .count()
            > 0
    );
}

// Covers SV-212.
#[test]
fn every_ia_of_a_solicit_is_offered_a_lease_while_there_are_free_ones() {
    for (kind, range_bits) in [
        (v1::IaKind::Pd, 0),
        (v1::IaKind::Pd, 2),
        (v1::IaKind::Na, 0),
    ] {
        let mut wire = network();
        let is_na = kind == v1::IaKind::Na;
        let (at, id) = if is_na { (0, ADDRESSES) } else { (1, PREFIXES) };
        let (bounds, length) = match is_na {
            true => (("2001:db8:1::1000", "2001:db8:1::1003"), 128),
            false => (("2001:db8:8000::", "2001:db8:8000:300::"), 56),
        };
        wire.pools[at] = pool(
            if is_na { "a1" } else { "p1" },
            "lan",
            kind,
            bounds,
            length,
            range_bits,
        );
        let mut fx = Fixture::loading("fe-a", wire);
        fx.load_done();
        grant(&mut fx, id, 0);
        let with_three_ias = |message: Msg| {
            if is_na {
                message.na(1, &[]).na(2, &[]).na(3, &[])
            } else {
                message.pd(1, &[]).pd(2, &[]).pd(3, &[])
            }
        };
        let mut answer = fx.send(with_three_ias(Msg::solicit()));
        for range_index in 1..4 {
            // With one lease per range, more grants are needed.
            answer = answer.or_else(|| grant(&mut fx, id, range_index).pop());
        }
        let answer = answer.expect("an Advertise");
        let offered: std::collections::BTreeSet<_> = answer
            .ias
            .iter()
            .flat_map(|ia| ia.leases.iter().map(|lease| lease.0))
            .collect();
        assert_eq!(offered.len(), 3, "{kind:?} {range_bits}");
    }
}

/// The client's address came from another server, and its range is unowned.
// Covers SV-344.
#[test]
fn client_keeps_requested_address_if_free() {
    const HINT: &str = "2001:db8:1::1e07";
    for message in [Msg::solicit(), Msg::request(), Msg::rebind()] {
        let mut fx = Fixture::new();
        fx.commit();
        assert!(fx.send(message.na(1, &[HINT])).is_none());
        let inquiries: Vec<_> = std::mem::take(&mut fx.to_store)
            .into_iter()
            .filter_map(|m| {
                if let ToStore::Inquire(inquiry) = m {
                    Some(inquiry)
                } else {
                    None
                }
            })
            .collect();
        for inquiry in inquiries {
            assert!(
                fx.apply(FromStore::Denied(inquiry)).is_empty(),
                "it waits for the range"
            );
        }
        fx.commit();
        fx.wait(1);
        let answers = grant(&mut fx, ADDRESSES, 14);
        assert_eq!(answers[0].na().one(), prefix(HINT));
        assert_eq!(answers[0].na().leases.len(), 1);
    }
}

#[test]
fn hinted_range_is_requested_by_index() {
    let mut fx = Fixture::new();
    fx.commit();
    fx.to_store.clear();
    fx.send(Msg::solicit().na(1, &["2001:db8:1::1e07"]));
    let mut batches = fx.to_store.iter().filter_map(|m| {
        if let ToStore::Batch(b) = m {
            Some(b)
        } else {
            None
        }
    });
    let requests: Vec<_> = batches.by_ref().flat_map(|batch| &batch.requests).collect();
    assert!(
        requests
            .iter()
            .any(|r| (r.pool, r.ranges, r.index) == (ADDRESSES, 1, Some(14))),
        "{requests:?}"
    );
}

/// This frontend has addresses but no prefixes, and cannot request a range. Its partner may have prefixes.
// Covers FO-904.
#[test]
fn partial_answer_is_deferred_while_disconnected() {
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();
    fx.grant(ADDRESSES, 0);
    fx.engine.disconnected(fx.now);
    let solicit = |ms: u16| {
        Msg::solicit()
            .xid([1, 0, 7])
            .elapsed_ms(ms)
            .na(1, &[])
            .pd(2, &[])
    };
    assert!(fx.send(solicit(0)).is_none());
    assert!(fx.send(solicit(1000)).is_none());
    let offer = fx
        .send(solicit(3000))
        .expect("the partner has not answered either");
    assert_eq!(
        (offer.na().leases.len(), offer.pd().status),
        (1, Some(status::NO_PREFIX_AVAIL))
    );
    // A client that wants only an address is answered immediately.
    assert!(fx.send(Msg::solicit().xid([1, 0, 8]).na(1, &[])).is_some());
}

#[test]
fn exhausted_pool_caps_t1_at_30_minutes() {
    let mut wire = network();
    for pool in &mut wire.pools {
        pool.preferred_lifetime_secs = 86_400;
        pool.valid_lifetime_secs = 172_800;
        pool.mclt_secs = 172_800;
    }
    let mut fx = Fixture::loading("fe-a", wire);
    fx.load_done();
    fx.grant(ADDRESSES, 0);
    fx.pool_exhausted(PREFIXES);

    let reply = fx
        .send(Msg::request().na(1, &[]).pd(2, &[]))
        .expect("a Reply");
    assert_eq!(reply.pd().status, Some(status::NO_PREFIX_AVAIL));

    fx.commit();
    let address = reply.na().one().to_string();
    let reply = fx
        .send(Msg::renew().na(1, &[&address]).pd(2, &[]))
        .expect("a Reply");
    assert_eq!(reply.na().t1, 1800);
}

/// After a crash, this frontend is granted no prefixes for a while, but its partner has a reserve.
// Covers FO-202.
#[test]
fn partial_answer_is_deferred_to_live_partner() {
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();
    fx.grant(ADDRESSES, 0);
    fx.liveness("fe-b", true);
    let solicit = |ms: u16| {
        Msg::solicit()
            .xid([1, 0, 7])
            .elapsed_ms(ms)
            .na(1, &[])
            .pd(2, &[])
    };
    assert!(fx.send(solicit(0)).is_none());
    assert!(fx.wait(400).is_empty());
    fx.liveness("fe-b", false);
    let offer = fx
        .send(solicit(1000))
        .or_else(|| fx.wait(400).pop())
        .expect("nobody else answers");
    assert_eq!(
        (offer.na().leases.len(), offer.pd().status),
        (1, Some(status::NO_PREFIX_AVAIL))
    );
}

#[test]
fn client_is_not_refused_while_the_store_has_yet_to_answer() {
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();
    fx.grant(ADDRESSES, 0);
    // The last request was granted, but the range has gone to the partner.
    fx.grant(PREFIXES, 1);
    fx.range(PREFIXES, 1, Some("fe-b"), false);
    let solicit = |ms: u16| {
        Msg::solicit()
            .xid([1, 0, 7])
            .elapsed_ms(ms)
            .na(1, &[])
            .pd(2, &[])
    };
    for ms in [0, 1000, 3000] {
        assert!(fx.send(solicit(ms)).is_none());
        assert!(fx.wait(400).is_empty(), "after {ms} ms");
    }
    assert!(fx.send(solicit(7000)).is_none());
    let offer = grant(&mut fx, PREFIXES, 0).pop().expect("an Advertise");
    assert_eq!((offer.na().leases.len(), offer.pd().leases.len()), (1, 1));
}

// Covers SV-401.
#[test]
fn a_lease_has_no_key_while_its_request_waits_for_another_lease() {
    let mut wire = network();
    wire.links[0].reconfigure = true;
    let mut fx = Fixture::loading("fe-a", wire);
    fx.load_done();
    fx.grant(ADDRESSES, 0);
    let secret = ReconfigureSecret::new([1; 32]);
    fx.event(StoreEvent::ReconfigureSecret(secret));

    let request = Msg::request().na(1, &[]).na(2, &[]).pd(1, &[]);
    assert!(fx.send(request.opt(opt::RECONF_ACCEPT, &[])).is_none());
    assert_eq!(reported_keys(&mut fx), [false; 2]);

    let replies = grant(&mut fx, PREFIXES, 0);
    assert!(replies[0].option(opt::AUTH).is_some());
    assert_eq!(reported_keys(&mut fx), [true; 3]);
}

/// Whether each lease that was reported since the last call has a Reconfigure key.
fn reported_keys(fx: &mut Fixture) -> Vec<bool> {
    fx.drain();
    let mut keys = Vec::new();
    for message in fx.to_store.drain(..) {
        if let ToStore::Batch(batch) = message {
            for update in &batch.updates {
                keys.push(update.extra.as_ref().unwrap().reconfigure());
            }
        }
    }
    keys
}

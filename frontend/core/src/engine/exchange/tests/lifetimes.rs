//! Per-class lifetimes, their clamping to the pool's bounds, and class precedence (OP-05).

use super::fixture::network;
use super::message::OTHER_DUID;
use super::{Fixture, Msg};
use crate::codec::wire::{msg, opt};
use leasehold_proto::v1;

/// Three classes matched by User Class: `short`, `long` and either. The pools' preferred lifetime defaults to 3000 s
/// (1000 to 3600), and their valid lifetime to 4000 s (1000 to 5000).
fn fixture() -> Fixture {
    let class = |name: &str, values: &[&[u8]], preferred_secs, valid_secs| v1::Class {
        name: name.into(),
        tests: vec![v1::ClientTest {
            field: v1::ClientField::UserClass.into(),
            values: values.iter().map(|value| value.to_vec()).collect(),
        }],
        lifetimes: Some(v1::Lifetimes {
            preferred_secs,
            valid_secs,
            ..v1::Lifetimes::default()
        }),
        ..v1::Class::default()
    };
    let mut wire = network();
    wire.classes = vec![
        class("short", &[b"short"], 1200, 0),
        class("long", &[b"long"], 900_000, 900_000),
        class("both", &[b"short", b"long"], 2000, 2400),
    ];
    for pool in &mut wire.pools {
        pool.lifetimes = Some(v1::Lifetimes {
            preferred_min_secs: 1000,
            preferred_max_secs: 3600,
            valid_min_secs: 1000,
            valid_max_secs: 5000,
            ..v1::Lifetimes::default()
        });
        pool.mclt_secs = 6000;
    }
    Fixture::with("fe-a", wire)
}

fn of_class(message: Msg, class: &[u8]) -> Msg {
    let item = [&[0, u8::try_from(class.len()).expect("short")], class].concat();
    message.opt(opt::USER_CLASS, &item)
}

#[test]
fn a_class_sets_lifetimes_of_addresses_and_prefixes_alike() {
    let mut fx = fixture();
    for message in [Msg::solicit(), Msg::request()] {
        let answer = fx
            .send(of_class(message.na(1, &[]).pd(2, &[]), b"short"))
            .expect("an answer");
        for ia in [answer.na(), answer.pd()] {
            // The preferred lifetime comes from the first class that sets one, the valid lifetime from the next.
            assert_eq!(ia.leases[0].1, 1200);
            assert_eq!(ia.leases[0].2, 2400);
            assert_eq!((ia.t1, ia.t2), (600, 960));
        }
    }
}

#[test]
fn class_lifetimes_are_clamped_to_pool_bounds() {
    let mut fx = fixture();
    let reply = fx
        .send(of_class(Msg::request().na(1, &[]), b"long"))
        .expect("a Reply");
    assert_eq!(
        (reply.na().leases[0].1, reply.na().leases[0].2),
        (3600, 5000)
    );
}

#[test]
fn lifetimes_follow_current_class_membership() {
    let mut fx = fixture();
    let other = Msg::bare(msg::REQUEST)
        .client(OTHER_DUID)
        .server(super::fixture::SERVER_DUID);
    let reply = fx.send(other.na(1, &[])).expect("a Reply");
    assert_eq!(
        (reply.na().leases[0].1, reply.na().leases[0].2),
        (3000, 4000)
    );
    // The same client, with and without the class.
    let reply = fx
        .send(of_class(Msg::request().na(1, &[]), b"short"))
        .expect("a Reply");
    let leased = reply.na().one().to_string();
    fx.commit();
    let renewed = fx.send(Msg::renew().na(1, &[&leased])).expect("a Reply");
    assert_eq!(renewed.na().lifetimes_of(&leased), Some((3000, 4000)));
    let rebound = fx
        .send(of_class(Msg::rebind().na(1, &[&leased]), b"short"))
        .expect("a Reply");
    assert_eq!(rebound.na().lifetimes_of(&leased), Some((1200, 2400)));
}

/// T1 and T2 in thousandths of the preferred lifetime, for addresses and for prefixes.
fn with_timers(addresses: (u32, u32), prefixes: (u32, u32)) -> Fixture {
    let mut wire = network();
    for (pool, (t1_permille, t2_permille)) in wire.pools.iter_mut().zip([addresses, prefixes]) {
        pool.lifetimes = Some(v1::Lifetimes {
            t1_permille,
            t2_permille,
            ..v1::Lifetimes::default()
        });
    }
    Fixture::with("fe-a", wire)
}

// Covers SV-208.
#[test]
fn t1_and_t2_follow_the_pool_in_every_answer() {
    for (timers, expected) in [
        ((0, 0), (1500, 2400)),
        ((100, 0), (300, 2400)),
        ((900, 1000), (2700, 3000)),
    ] {
        let mut fx = with_timers(timers, timers);
        let leased = fx
            .send(Msg::request().na(1, &[]).pd(1, &[]))
            .expect("a Reply");
        let address = leased.na().one().to_string();
        let prefix = leased.pd().one().to_string();
        fx.commit();

        for message in [
            Msg::solicit(),
            Msg::solicit().rapid_commit(),
            Msg::request(),
            Msg::renew(),
            Msg::rebind(),
        ] {
            let answer = fx
                .send(message.na(1, &[&address]).pd(1, &[&prefix]))
                .expect("an answer");
            for ia in [answer.na(), answer.pd()] {
                assert_eq!((ia.t1, ia.t2), expected, "{timers:?}");
            }
        }
    }
}

// Covers SV-207.
#[test]
fn all_ias_get_earliest_t1_and_t2() {
    let mut fx = with_timers((250, 900), (500, 600));
    let reply = fx
        .send(Msg::request().na(1, &[]).pd(1, &[]))
        .expect("a Reply");
    for ia in [reply.na(), reply.pd()] {
        assert_eq!((ia.t1, ia.t2), (750, 1800));
    }
    // A single IA gets its own pool's T1 and T2.
    let reply = fx.send(Msg::request().na(7, &[])).expect("a Reply");
    assert_eq!((reply.na().t1, reply.na().t2), (750, 2700));
}

#[test]
fn a_class_sets_its_own_timers_up_to_the_t1_of_the_pool() {
    for (timers, expected) in [((300, 900), (300, 900)), ((2000, 2900), (1500, 2900))] {
        let mut wire = network();
        wire.classes.push(v1::Class {
            name: "hourly".into(),
            tests: vec![v1::ClientTest {
                field: v1::ClientField::UserClass.into(),
                values: vec![b"hourly".to_vec()],
            }],
            lifetimes: Some(v1::Lifetimes {
                t1_secs: timers.0,
                t2_secs: timers.1,
                ..v1::Lifetimes::default()
            }),
            ..v1::Class::default()
        });

        let mut fx = Fixture::with("fe-a", wire);
        let reply = fx
            .send(of_class(Msg::request().na(1, &[]), b"hourly"))
            .unwrap();
        assert_eq!((reply.na().t1, reply.na().t2), expected);
    }
}

//! While leases are loading, unknown clients are fetched from the store (docs/design/safety.md#overview).

use super::fixture::{ADDRESSES, LAN, network, prefix};
use super::message::DUID;
use super::{Fixture, Msg};
use leasehold_model::session::{FromStore, ToStore};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Duid, IaKind, LogIndex};
use std::sync::Arc;

fn fetchs(fx: &Fixture) -> usize {
    fx.to_store
        .iter()
        .filter(|message| matches!(message, ToStore::FetchClient { .. }))
        .count()
}

/// A frontend that owns a range but is still loading.
fn loading() -> Fixture {
    let mut fx = Fixture::loading("fe-a", network());
    fx.commit();
    fx.grant(ADDRESSES, 0);
    fx.to_store.clear();
    fx
}

fn answer_fetch(fx: &mut Fixture, known: bool) -> Vec<super::Response> {
    let record = fx.lease_record(
        prefix("2001:db8:1::1810"),
        ADDRESSES,
        IaKind::Na,
        DUID,
        1,
        LeaseState::Active,
    );
    let leases = if known {
        vec![Arc::new(record)]
    } else {
        vec![]
    };
    let index = LogIndex(fx.index);
    fx.apply(FromStore::ClientLeases {
        link: LAN,
        duid: Duid::new(DUID).expect("a DUID"),
        leases,
        index,
    })
}

#[test]
fn a_client_that_is_not_known_is_looked_up_first() {
    let mut fx = loading();
    let renew = Msg::renew().na(1, &["2001:db8:1::1810"]);
    assert!(fx.send(renew.clone()).is_none());
    assert_eq!(fetchs(&fx), 1);
    assert!(fx.send(renew).is_none(), "the duplicate shares the fetch");
    assert_eq!(fetchs(&fx), 1);
    let answers = answer_fetch(&mut fx, true);
    assert_eq!(answers.len(), 1);
    assert_eq!(answers[0].na().one(), prefix("2001:db8:1::1810"));
    assert!(fx.wait(5000).is_empty(), "only once");
}

#[test]
fn a_client_that_the_store_does_not_know_is_served_as_new() {
    let mut fx = loading();
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    let answers = answer_fetch(&mut fx, false);
    assert_eq!(answers.len(), 1);
    answers[0].na().one();
}

#[test]
fn client_is_answered_after_fetch_timeout() {
    let mut fx = loading();
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    assert!(fx.wait(1999).is_empty());
    assert_eq!(fx.wait(1).len(), 1);
}

#[test]
fn held_messages_are_answered_when_load_completes() {
    let mut fx = loading();
    assert!(fx.send(Msg::solicit().na(1, &[])).is_none());
    assert_eq!(fx.load_done().len(), 1);
}

// Covers SV-344.
#[test]
fn unknown_lease_is_not_withdrawn_while_loading() {
    let mut fx = loading();
    assert!(fx.send(Msg::renew().na(1, &["2001:db8:1::1042"])).is_none());
    assert!(
        answer_fetch(&mut fx, false).is_empty(),
        "the lease may not be loaded yet"
    );
}

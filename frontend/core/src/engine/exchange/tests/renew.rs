//! Renew: SV-331 to SV-336, SV-344, R5, R7 (unanswered renewals) and R9.

use super::fixture::{ADDRESSES, EPOCH, PREFIXES, network, prefix};
use super::message::{DUID, OTHER_DUID};
use super::{Fixture, Msg};
use crate::codec::Discard;
use crate::codec::wire::{msg, status};
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::{Epoch, IaKind, LogIndex, PoolId};
use std::sync::Arc;

// Covers SV-331, FO-104.
#[test]
fn partners_lease_is_extended() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    let reply = fx
        .send(Msg::renew().na(1, &["2001:db8:1::1810"]))
        .expect("R5: either partner extends");
    assert_eq!(reply.na().one(), prefix("2001:db8:1::1810"));
    assert_eq!(
        reply.na().lifetimes_of("2001:db8:1::1810"),
        Some((3000, 4000))
    );
    assert_eq!((reply.na().t1, reply.na().t2), (1500, 2400));
}

// Covers SV-332.
#[test]
fn off_link_lease_gets_zero_lifetimes_without_status() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one();
    let reply = fx
        .send(Msg::renew().na(1, &["2001:db8:77::1", &leased.to_string()]))
        .expect("a Reply");
    assert_eq!(reply.na().lifetimes_of("2001:db8:77::1"), Some((0, 0)));
    assert_eq!(
        reply.na().lifetimes_of(&leased.to_string()),
        Some((3000, 4000))
    );
    assert_eq!(reply.na().status, None);
    assert_eq!(
        (reply.na().t1, reply.na().t2),
        (1500, 2400),
        "SV-336: from the extended one only"
    );
}

/// dhclient, dhcpcd and odhcp6c ignore the leases in an IA with an error status, so they would keep using this one.
// Covers SV-332.
#[test]
fn withdrawn_lease_has_no_status_even_without_replacement() {
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();
    fx.pool_exhausted(ADDRESSES);
    fx.pool_exhausted(PREFIXES);
    fx.lease("2001:db8:8000:8000::/56", OTHER_DUID, 1, LeaseState::Active);
    for message in [Msg::renew(), Msg::rebind()] {
        let message = message
            .na(1, &["2001:db8:77::1"])
            .pd(1, &["2001:db8:8000:8000::/56"]);
        let reply = fx.send(message).expect("a Reply");
        assert_eq!(reply.na().lifetimes_of("2001:db8:77::1"), Some((0, 0)));
        assert_eq!(
            reply.pd().lifetimes_of("2001:db8:8000:8000::/56"),
            Some((0, 0))
        );
        assert_eq!((reply.na().status, reply.pd().status), (None, None));
    }
}

// Covers SV-332.
#[test]
fn another_clients_lease_gets_lifetimes_0() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", OTHER_DUID, 1, LeaseState::Active);
    let reply = fx
        .send(Msg::renew().na(1, &["2001:db8:1::1810"]))
        .expect("a Reply");
    assert_eq!(reply.na().lifetimes_of("2001:db8:1::1810"), Some((0, 0)));
    let fresh: Vec<_> = reply
        .na()
        .leases
        .iter()
        .filter(|(_, _, valid)| *valid > 0)
        .collect();
    assert_eq!(fresh.len(), 1, "FO-810: and a fresh lease");
}

// Covers SV-332.
#[test]
fn a_lease_listed_in_two_ias_is_never_withdrawn_in_one_of_them() {
    let mut fx = Fixture::new();
    let [a, b] = ["2001:db8:1::1810", "2001:db8:1::1811"];
    fx.lease(a, DUID, 7, LeaseState::Active);
    fx.lease(b, DUID, 8, LeaseState::Active);
    for message in [Msg::renew(), Msg::rebind()] {
        let reply = fx
            .send(message.na(7, &[a, b]).na(8, &[b]))
            .expect("a Reply");
        let returned = reply.ias.iter().map(|ia| {
            ia.leases
                .iter()
                .map(|(p, _, valid)| (*p, *valid > 0))
                .collect()
        });
        let returned: Vec<Vec<_>> = returned.collect();
        assert_eq!(returned, [[(prefix(a), true)], [(prefix(b), true)]]);
    }
}

// Covers SV-344, R7.
#[test]
fn unrecorded_lease_in_foreign_range_is_not_withdrawn() {
    let mut fx = Fixture::new();
    for (n, address) in [(1, "2001:db8:1::1810"), (2, "2001:db8:1::1c10")] {
        assert!(
            fx.send(Msg::renew().xid([0, 0, n]).na(1, &[address]))
                .is_none(),
            "{address}"
        );
    }
    assert!(fx.wait(2000).is_empty(), "the store never adopts them");
    assert_eq!(fx.discarded(Discard::UnrecordedLease), 2);
    assert!(
        fx.send(Msg::renew().na(1, &["2001:db8:1::1810"]).pd(2, &[]))
            .is_none(),
        "all IAs at once"
    );
    let replies = fx.wait(2000);
    assert_eq!(
        (replies.len(), replies[0].ias.len()),
        (1, 1),
        "the other IA is served after the timeout"
    );
    replies[0].pd().one();
}

// Covers SV-344.
#[test]
fn disconnected_frontend_assumes_pool_may_have_grown() {
    let mut fx = Fixture::new();
    let outside = "2001:db8:1::9999";
    let reply = fx.send(Msg::renew().na(1, &[outside])).expect("a Reply");
    assert_eq!(reply.na().lifetimes_of(outside), Some((0, 0)));
    fx.engine.disconnected(fx.now);
    assert!(
        fx.send(Msg::renew().xid([0, 0, 9]).na(1, &[outside]))
            .is_none()
            && fx.wait(2000).is_empty()
    );
    assert_eq!(fx.discarded(Discard::UnrecordedLease), 1);
}

// Covers SV-332.
#[test]
fn disconnected_frontend_assumes_link_may_have_new_prefix() {
    let mut fx = Fixture::new();
    let off_link = "2001:db8:77::1";
    let reply = fx.send(Msg::renew().na(1, &[off_link])).expect("a Reply");
    assert_eq!(reply.na().lifetimes_of(off_link), Some((0, 0)));
    fx.engine.disconnected(fx.now);
    let renewed = fx
        .send(Msg::renew().xid([0, 0, 9]).na(1, &[off_link]))
        .expect("the client has a recorded lease");
    let live = reply
        .na()
        .leases
        .iter()
        .find(|lease| lease.2 > 0)
        .map(|lease| lease.0);
    assert_eq!(
        (
            Some(renewed.na().one()),
            renewed.na().lifetimes_of(off_link)
        ),
        (live, None)
    );
    let unknown = Msg::renew().xid([0, 0, 8]).na(2, &[off_link]);
    assert!(fx.send(unknown).is_none() && fx.wait(2000).is_empty());
    assert_eq!(fx.discarded(Discard::UnrecordedLease), 1);
}

// Covers R7.
#[test]
fn freed_lease_in_partners_range_is_not_withdrawn() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Free);
    assert!(fx.send(Msg::renew().na(1, &["2001:db8:1::1810"])).is_none());
    fx.lease("2001:db8:1::1811", OTHER_DUID, 1, LeaseState::Free);
    assert!(
        fx.send(Msg::renew().na(1, &["2001:db8:1::1811"])).is_none(),
        "it may have been reassigned"
    );
}

/// The partner handled a Decline of the same address, and the quarantine ended before our Decline reached the store.
/// The address may therefore already belong to another client.
// Covers R2.
#[test]
fn stale_in_flight_decline_does_not_withdraw_next_clients_lease() {
    let mut fx = Fixture::new();
    let address = "2001:db8:1::1810";
    fx.lease(address, OTHER_DUID, 1, LeaseState::Active);
    fx.send(
        Msg::to_server(msg::DECLINE)
            .client(OTHER_DUID)
            .na(1, &[address]),
    )
    .expect("a Reply");
    let renewed = fx.send(Msg::renew().na(1, &[address])).expect("a Reply");
    assert_eq!(
        renewed.na().lifetimes_of(address),
        Some((0, 0)),
        "nobody can have it yet"
    );
    fx.lease(address, OTHER_DUID, 1, LeaseState::Reset);
    let renewed = fx.send(Msg::renew().xid([0, 0, 7]).na(1, &[address]));
    assert!(renewed.is_none_or(|reply| reply.na().lifetimes_of(address).is_none()));
}

/// The store does not wait for a superseded session before reassigning a lease created after it was superseded.
// Covers R6.
#[test]
fn superseded_session_does_not_withdraw_based_on_newer_lease() {
    let mut fx = Fixture::new();
    let before = "2001:db8:1::1810";
    let after = "2001:db8:1::1811";
    fx.lease(before, OTHER_DUID, 1, LeaseState::Active);

    fx.event(StoreEvent::Superseded {
        by: Epoch(EPOCH + 1),
        at: LogIndex(fx.index),
    });
    let newer = fx.lease_record(
        prefix(after),
        ADDRESSES,
        IaKind::Na,
        OTHER_DUID,
        1,
        LeaseState::Active,
    );
    fx.event(StoreEvent::Lease(Arc::new(Lease {
        created: newer.version,
        ..newer
    })));

    let reply = fx.send(Msg::renew().na(1, &[before])).expect("a Reply");
    assert_eq!(
        reply.na().lifetimes_of(before),
        Some((0, 0)),
        "a reassignment would have been reported"
    );
    assert!(
        fx.send(Msg::renew().xid([0, 0, 7]).na(1, &[after]))
            .is_none()
    );
}

// Covers SV-334.
#[test]
fn unrecorded_lease_in_own_range_is_assigned() {
    let mut fx = Fixture::new();
    let reply = fx
        .send(Msg::renew().na(1, &["2001:db8:1::1042"]))
        .expect("a Reply");
    assert_eq!(reply.na().one(), prefix("2001:db8:1::1042"));
}

// Covers R11.
#[test]
fn renewals_for_another_server_are_counted_if_they_are_in_a_pool() {
    let mut fx = Fixture::new();
    for (address, count) in [("2001:db8:ffff::1", 0), ("2001:db8:1::1042", 1)] {
        let _ = fx.send(
            Msg::of(msg::RENEW)
                .server(&[0, 3, 0, 1, 9, 9, 9, 9, 9, 9])
                .na(1, &[address]),
        );
        assert_eq!(fx.engine.status(fx.now).leases.unknown_renewals, count);
    }
}

// Covers R11.
#[test]
fn renewals_of_unknown_leases_are_counted_for_a_while() {
    let mut fx = Fixture::new();
    for n in 1..=2 {
        fx.send(Msg::renew().xid([0, 0, n]).na(1, &["2001:db8:1::1042"]))
            .expect("a Reply");
        assert_eq!(fx.engine.status(fx.now).leases.unknown_renewals, 1);
    }
    assert_eq!(
        fx.engine
            .status(fx.now + std::time::Duration::from_secs(600))
            .leases
            .unknown_renewals,
        0
    );
}

// Covers SV-334, SV-335.
#[test]
fn an_ia_that_is_new_or_empty_gets_a_binding() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    let reply = fx
        .send(Msg::renew().na(1, &[&leased]).pd(2, &[]))
        .expect("a Reply");
    assert_eq!(reply.na().one().to_string(), leased);
    let delegated = reply.pd().one();
    let retried = fx
        .send(Msg::renew().na(1, &[&leased]).pd(2, &[]))
        .expect("the Reply was lost");
    assert_eq!(retried.pd().one(), delegated);
}

// Covers SV-334.
#[test]
fn exhaustion_status_is_inside_ia() {
    let mut fx = Fixture::loading("fe-a", network());
    fx.load_done();
    fx.pool_exhausted(ADDRESSES);
    let reply = fx.send(Msg::renew().na(1, &[])).expect("a Reply");
    assert_eq!(reply.na().status, Some(status::NO_ADDRS_AVAIL));
    assert_eq!(reply.status, None);
}

// Covers R9.
#[test]
fn delayed_renew_does_not_release_a_newer_lease() {
    let mut fx = Fixture::new();
    let newer = "2001:db8:1::1810";
    let older = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    fx.wait(60_000);

    // The partner answers a Renew with another address, while this frontend's copy is still in the network.
    fx.lease(newer, DUID, 1, LeaseState::Active);
    fx.wait(4000);
    fx.send(Msg::renew().na(1, &[&older])).expect("a Reply");
    fx.commit();

    let reply = fx.send(Msg::request().na(1, &[])).expect("a Reply");
    assert!(
        reply.na().lifetimes_of(newer).is_some(),
        "the client still uses it"
    );
}

// Covers R9.
#[test]
fn leases_of_the_binding_that_the_client_does_not_use_are_released() {
    let mut fx = Fixture::new();
    let leased = fx
        .send(Msg::request().na(1, &[]))
        .expect("a Reply")
        .na()
        .one()
        .to_string();
    fx.commit();
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    fx.wait(60_000);
    let reply = fx
        .send(Msg::renew().na(1, &["2001:db8:1::1810"]))
        .expect("a Reply");
    assert_eq!(reply.na().one(), prefix("2001:db8:1::1810"));
    fx.commit();
    let again = fx.send(Msg::request().na(1, &[])).expect("a Reply");
    assert!(
        again.na().lifetimes_of(&leased).is_none(),
        "the unused one is gone"
    );
    assert!(again.na().lifetimes_of("2001:db8:1::1810").is_some());
}

// Covers SV-210.
#[test]
fn lease_of_removed_pool_gets_remaining_lifetime() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    let mut wire = network();
    wire.version = 2;
    wire.pools[0].id = 9;
    wire.pools[0].first = super::fixture::ip("2001:db8:1::4000").octets().to_vec();
    wire.pools[0].last = super::fixture::ip("2001:db8:1::4fff").octets().to_vec();
    fx.event(StoreEvent::Network(super::fixture::validated(wire)));
    // No other lease is available.
    fx.pool_exhausted(PoolId(9));
    fx.wait(400_000);
    let reply = fx
        .send(Msg::renew().na(1, &["2001:db8:1::1810"]))
        .expect("a Reply");
    let (preferred, valid) = reply.na().lifetimes_of("2001:db8:1::1810").expect("listed");
    assert!(
        valid > 500 && valid <= 600 && preferred <= valid,
        "{preferred} {valid}"
    );
    assert_eq!((reply.na().t1, reply.na().t2), (valid, valid));
}

// Covers SV-333.
#[test]
fn unextendable_lease_is_omitted() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", DUID, 1, LeaseState::Active);
    // Autonomy and the acknowledged time have both passed, so there is no lifetime to promise or repeat.
    fx.engine.disconnected(fx.now);
    fx.wait(25 * 3_600_000);
    let renewed = fx.send(Msg::renew().na(1, &["2001:db8:1::1810"]));
    assert!(renewed.is_none_or(|reply| reply.na().lifetimes_of("2001:db8:1::1810").is_none()));
}

// Covers SV-336.
#[test]
fn withdrawn_lease_and_replacement_share_an_ia() {
    let mut fx = Fixture::new();
    fx.lease("2001:db8:1::1810", OTHER_DUID, 1, LeaseState::Active);
    let reply = fx
        .send(Msg::renew().na(1, &["2001:db8:1::1810"]))
        .expect("a Reply");
    assert_eq!(reply.na().leases.len(), 2);
    assert_eq!(reply.na().lifetimes_of("2001:db8:1::1810"), Some((0, 0)));
    assert_eq!(
        (reply.na().t1, reply.na().t2),
        (1500, 2400),
        "from the extended one only"
    );
}

#[test]
fn early_renew_gets_remaining_lifetime_from_cache() {
    let mut wire = network();
    wire.pools[0].cache_permille = Some(10);
    wire.pools[0].mclt_secs = 4000;
    let mut fx = Fixture::with("fe-a", wire);

    let leased = fx
        .send(Msg::request().na(1, &[]))
        .unwrap()
        .na()
        .one()
        .to_string();
    let lifetimes_after = |fx: &mut Fixture, after_secs: u64, message: Msg| {
        fx.commit();
        fx.wait(after_secs * 1000);
        fx.send(message.na(1, &[&leased]))
            .unwrap()
            .na()
            .lifetimes_of(&leased)
            .unwrap()
    };

    let (preferred, valid) = lifetimes_after(&mut fx, 20, Msg::renew());
    assert!(
        (3978..=3980).contains(&valid) && preferred + 1000 == valid,
        "{preferred} {valid}"
    );
    assert_eq!(
        lifetimes_after(&mut fx, 25, Msg::renew()),
        (3000, 4000),
        "45 s are more than a hundredth"
    );
    assert_eq!(
        lifetimes_after(&mut fx, 10, Msg::request()),
        (3000, 4000),
        "it may have released the lease at the partner"
    );
}

#[test]
fn cache_is_bypassed_near_end_of_preferred_lifetime() {
    let mut wire = network();
    let pool = &mut wire.pools[0];
    pool.cache_permille = Some(250);
    pool.mclt_secs = 4000;
    pool.preferred_lifetime_secs = 40;
    let mut fx = Fixture::with("fe-a", wire);

    let leased = fx
        .send(Msg::request().na(1, &[]))
        .unwrap()
        .na()
        .one()
        .to_string();
    fx.commit();

    fx.wait(35_000);
    assert_eq!(
        fx.send(Msg::renew().na(1, &[&leased]))
            .unwrap()
            .na()
            .lifetimes_of(&leased),
        Some((40, 4000))
    );
}

#[test]
fn a_renew_to_a_replaced_server_is_answered_in_its_name() {
    const FORMER: &[u8] = b"\0\x03\0\x01former";

    let mut wire = network();
    wire.relationships[0].former_server_duids = vec![FORMER.to_vec()];
    let mut fx = Fixture::with("fe-a", wire);
    let leased = fx.send(Msg::request().na(1, &[])).unwrap().na().one();

    let renew = Msg::of(msg::RENEW).server(FORMER);
    let reply = fx.send(renew.na(1, &[&leased.to_string()])).unwrap();
    assert_eq!((reply.na().one(), reply.option(2)), (leased, Some(FORMER)));
}

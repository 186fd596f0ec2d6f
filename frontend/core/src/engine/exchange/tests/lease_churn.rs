//! SEC-02 limits and legitimate clients that forget their leases or decline addresses already in use.

use super::fixture::{ADDRESSES, PREFIXES, SERVER_DUID, ip, network, prefix};
use super::message::DUID;
use super::{Fixture, Msg, Response};
use crate::codec::wire::{msg, status};
use leasehold_model::session::ToStore;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use std::collections::BTreeSet;

/// A frontend that owns all of `2001:db8:1::1000` to `::10ff`, in ranges of 16.
fn fixture_256(limits: v1::Limits, allocator: v1::Allocator) -> Fixture {
    fixture_with(limits, allocator, 16)
}

fn fixture_with(limits: v1::Limits, allocator: v1::Allocator, ranges: u64) -> Fixture {
    let mut wire = network();
    wire.pools[0].last = ip("2001:db8:1::10ff").octets().to_vec();
    wire.pools[0].range_bits = Some(4);
    wire.pools[0].allocator = allocator.into();
    wire.links[0].limits = Some(limits);
    let mut fx = Fixture::loading("fe-a", wire);
    fx.load_done();
    for range_index in 0..ranges {
        fx.grant(ADDRESSES, range_index);
    }
    for range_index in 0..4 {
        fx.grant(PREFIXES, range_index);
    }
    fx
}

/// Simulates a client booting: it obtains leases and never renews them.
fn boot(fx: &mut Fixture, duid: &[u8], ias: impl Fn(Msg) -> Msg) -> Response {
    fx.wait(2000);
    let offered = fx
        .send(ias(Msg::bare(msg::SOLICIT).client(duid)))
        .expect("an Advertise");
    let assigned = fx
        .send(ias(Msg::bare(msg::REQUEST)
            .client(duid)
            .server(SERVER_DUID)))
        .expect("a Reply");
    fx.commit();
    let leases = |answer: &Response| {
        answer
            .ias
            .iter()
            .map(|ia| ia.leases.len())
            .collect::<Vec<_>>()
    };
    assert_eq!(
        leases(&offered),
        leases(&assigned),
        "an Advertise shows what a Request gets"
    );
    assigned
}

// Covers SEC-02.
#[test]
fn client_with_new_iaid_at_each_boot_is_served() {
    let mut fx = Fixture::new();
    let mut addresses = Vec::new();
    let mut prefixes = BTreeSet::new();
    for boot_number in 0..12 {
        let iaid = boot_number * 7919;
        let reply = boot(&mut fx, DUID, |message| message.na(iaid, &[]).pd(iaid, &[]));
        addresses.push(reply.na().one().to_string());
        prefixes.insert(reply.pd().one());
    }

    // Cloned machines may be using the older leases. Each of them can renew its own.
    assert_eq!(
        (
            addresses.iter().collect::<BTreeSet<_>>().len(),
            prefixes.len()
        ),
        (12, 12)
    );
    for (iaid, address) in (0..).step_by(7919).zip(&addresses) {
        fx.wait(1000);
        let renewed = fx.send(Msg::renew().na(iaid, &[address])).expect("a Reply");
        assert_eq!(renewed.na().one().to_string(), *address);
    }
}

// Covers SEC-02.
#[test]
fn unrenewed_leases_are_limited_to_a_share_of_the_pool() {
    let mut fx = fixture_256(v1::Limits::default(), v1::Allocator::Hashed);
    for iaid in 0..32 {
        boot(&mut fx, DUID, |message| message.na(iaid, &[]))
            .na()
            .one();
    }
    assert_eq!(
        boot(&mut fx, DUID, |m| m.na(99, &[])).na().status,
        Some(status::NO_ADDRS_AVAIL)
    );
    boot(&mut fx, super::message::OTHER_DUID, |message| {
        message.na(1, &[])
    })
    .na()
    .one();
    // When one of them expires, there is room again.
    let leased = boot(&mut fx, DUID, |message| message.na(0, &[]))
        .na()
        .one()
        .to_string();
    fx.lease(&leased, DUID, 0, LeaseState::Expired);
    boot(&mut fx, DUID, |message| message.na(99, &[]))
        .na()
        .one();
}

// Covers SEC-02.
#[test]
fn renewed_leases_count_towards_limit() {
    let mut fx = Fixture::new();
    for iaid in 0..8 {
        let leased = boot(&mut fx, DUID, |message| message.na(iaid, &[]))
            .na()
            .one()
            .to_string();
        fx.send(Msg::renew().na(iaid, &[&leased]))
            .expect("a Reply")
            .na()
            .one();
    }
    assert_eq!(
        boot(&mut fx, DUID, |m| m.na(8, &[])).na().status,
        Some(status::NO_ADDRS_AVAIL)
    );
    let refused = fx.engine.take_clients_at_limit();
    assert_eq!((refused.len(), refused[0].max), (1, 8), "for the log");
    // The partner reaches the same count from the store's records alone.
    let mut fx = Fixture::new();
    fx.wait(3_600_000);
    fx.commit();
    for iaid in 0..8 {
        let mut lease = fx.lease_record(
            prefix(&format!("2001:db8:1::18{iaid:02}")),
            ADDRESSES,
            leasehold_proto::types::IaKind::Na,
            DUID,
            iaid,
            LeaseState::Active,
        );
        lease.state_since = leasehold_proto::time::ClusterTime::ZERO;
        fx.event(leasehold_model::session::StoreEvent::Lease(
            std::sync::Arc::new(lease),
        ));
    }
    assert_eq!(
        boot(&mut fx, DUID, |m| m.na(8, &[])).na().status,
        Some(status::NO_ADDRS_AVAIL)
    );
}

/// Requests addresses, declining those in use. Returns the number of attempts needed, or `None` if 30 are not enough.
fn attempts_to_bind(
    fx: &mut Fixture,
    client: u8,
    is_taken: &dyn Fn(Prefix) -> bool,
) -> Option<usize> {
    let duid = [0, 3, 0, 1, 2, 0, 0, 0, 7, client];
    for tries in 1..=30 {
        let assigned = boot(fx, &duid, |message| message.na(1, &[]))
            .na()
            .leases
            .first()?
            .0;
        if !is_taken(assigned) {
            return Some(tries);
        }
        let decline = Msg::bare(msg::DECLINE).client(&duid).server(SERVER_DUID);
        fx.send(decline.na(1, &[&assigned.to_string()]))
            .expect("a Reply");
        fx.commit();
    }
    None
}

/// Grants the requested number of ranges, lowest first.
fn grant_requested(fx: &mut Fixture, next: &mut u64) {
    for _ in 0..3 {
        fx.drain();
        let batches = fx.to_store.iter().filter_map(|m| {
            if let ToStore::Batch(b) = m {
                Some(b)
            } else {
                None
            }
        });
        let requests = batches
            .flat_map(|batch| &batch.requests)
            .filter(|request| request.pool == ADDRESSES);
        let ranges: u32 = requests.map(|request| request.ranges).sum();
        fx.commit();
        for _ in 0..ranges {
            if *next < 16 {
                fx.grant(ADDRESSES, *next);
                *next += 1;
            }
        }
        fx.wait(200);
    }
}

// Covers SV-371.
#[test]
fn first_client_binds_when_start_of_pool_is_in_use() {
    let is_taken = |address| slot(address) < 80;
    for allocator in [v1::Allocator::Hashed, v1::Allocator::InOrder] {
        let mut fx = fixture_with(v1::Limits::default(), allocator, 0);
        let mut next = 0;
        let mut declined = 0;
        let settled = (0..200).find_map(|_| {
            grant_requested(&mut fx, &mut next);
            fx.wait(1500);
            let reply = fx.send(Msg::request().na(1, &[]))?;
            let assigned = reply.na().leases.first()?.0;
            if !is_taken(assigned) {
                return Some(assigned);
            }
            declined += 1;
            fx.send(Msg::to_server(msg::DECLINE).na(1, &[&assigned.to_string()]))
                .expect("a Reply");
            None
        });
        assert!(
            settled.is_some() && declined <= 20,
            "{declined} declined, {next} ranges granted"
        );
    }
}

fn slot(address: Prefix) -> u128 {
    address.bits() - ip("2001:db8:1::1000").to_bits()
}

// Covers SV-371.
#[test]
fn clients_bind_despite_many_static_addresses() {
    let contiguous: &dyn Fn(Prefix) -> bool = &|address| slot(address) < 80;
    let scattered: &dyn Fn(Prefix) -> bool =
        &|address| slot(address) < 240 && slot(address).is_multiple_of(3);
    for is_taken in [contiguous, scattered] {
        for allocator in [v1::Allocator::Hashed, v1::Allocator::InOrder] {
            let mut fx = fixture_256(v1::Limits::default(), allocator);
            let tries: Vec<_> = (0..60)
                .map(|client| attempts_to_bind(&mut fx, client, is_taken))
                .collect();
            let all: Vec<usize> = tries.iter().copied().flatten().collect();
            assert_eq!(all.len(), 60, "{tries:?}");
            assert!(all.iter().max() <= Some(&8), "{tries:?}");
        }
    }
}

// Covers SV-371.
#[test]
fn client_over_decline_limit_gets_different_addresses() {
    let limits = v1::Limits {
        declines_per_client: Some(1),
        ..v1::Limits::default()
    };
    let mut fx = fixture_256(limits, v1::Allocator::Hashed);
    // All but 24 addresses are in use. A declined address that is not quarantined is freed immediately.
    let is_taken = |address| slot(address) >= 24;
    let mut refused = BTreeSet::new();
    for _ in 0..100 {
        let assigned = boot(&mut fx, DUID, |message| message.na(1, &[])).na().one();
        if !is_taken(assigned) {
            return;
        }
        assert!(
            refused.insert(assigned),
            "{assigned} again, after {}",
            refused.len()
        );
        fx.send(Msg::to_server(msg::DECLINE).na(1, &[&assigned.to_string()]))
            .expect("a Reply");
        fx.commit();
        if refused.len() > 1 {
            fx.lease(&assigned.to_string(), DUID, 1, LeaseState::Released);
            fx.lease(&assigned.to_string(), DUID, 1, LeaseState::Free);
        }
    }
    panic!("100 tries, and no address: {}", refused.len());
}

// Covers SEC-02.
#[test]
fn declined_addresses_do_not_count_against_other_bounds() {
    let limits = v1::Limits {
        leases_per_client: Some(1),
        ..v1::Limits::default()
    };
    let mut fx = fixture_256(limits, v1::Allocator::Hashed);
    for _ in 0..5 {
        let assigned = boot(&mut fx, DUID, |message| message.na(1, &[]))
            .na()
            .one()
            .to_string();
        fx.send(Msg::to_server(msg::DECLINE).na(1, &[&assigned]))
            .expect("a Reply");
        fx.commit();
    }
}

// Covers SEC-02.
#[test]
fn link_limit_refuses_new_clients_but_allows_renewals() {
    let limits = v1::Limits {
        leases_per_link: Some(40),
        ..v1::Limits::default()
    };
    let mut fx = fixture_256(limits, v1::Allocator::Hashed);
    let duid = |client: u8| [0, 3, 0, 1, 2, 0, 0, 0, 8, client];
    let leased: Vec<String> = (0..40)
        .map(|client| {
            boot(&mut fx, &duid(client), |message| message.na(1, &[]))
                .na()
                .one()
                .to_string()
        })
        .collect();
    let refused = boot(&mut fx, &duid(40), |message| message.na(1, &[]).pd(1, &[]));
    assert_eq!(refused.na().status, Some(status::NO_ADDRS_AVAIL));
    assert_eq!(
        refused.pd().status,
        Some(status::NO_PREFIX_AVAIL),
        "prefixes count too"
    );
    for (client, address) in (0..).zip(&leased) {
        let renew = Msg::bare(msg::RENEW)
            .client(&duid(client))
            .server(SERVER_DUID);
        fx.send(renew.na(1, &[address]))
            .expect("a Reply")
            .na()
            .one();
    }
    fx.commit();
    let crowded = fx.engine.survival_budget(fx.now).crowded;
    assert_eq!(crowded.len(), 1);
    assert!(
        crowded[0].is_full()
            && crowded[0]
                .summary()
                .contains("lan has 40 of at most 40 leases")
    );
    // Freeing a lease makes room.
    fx.lease(&leased[0], &duid(0), 1, LeaseState::Free);
    boot(&mut fx, &duid(40), |message| message.na(1, &[]))
        .na()
        .one();
}

// Covers SEC-02.
#[test]
fn request_release_churn_uses_bounded_memory() {
    let limits = v1::Limits {
        leases_per_link: Some(20),
        ..v1::Limits::default()
    };
    let mut fx = fixture_256(limits, v1::Allocator::Hashed);
    for client in 0..100 {
        let duid = [0, 3, 0, 1, 2, 0, 0, 0, 9, client];
        let assigned = boot(&mut fx, &duid, |message| message.na(1, &[]))
            .na()
            .one()
            .to_string();
        let release = Msg::bare(msg::RELEASE).client(&duid).server(SERVER_DUID);
        fx.send(release.na(1, &[&assigned])).expect("a Reply");
        fx.commit();
        fx.lease(&assigned, &duid, 1, LeaseState::Free);
    }
    assert_eq!(fx.engine.status(fx.now).leases.known_leases, 20);
}

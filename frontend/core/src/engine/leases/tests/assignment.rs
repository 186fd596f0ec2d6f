//! R1, R2, R3, R5: which leases may be assigned and extended.

use super::*;
use smallvec::SmallVec;

const T1: u64 = HOUR / 2;

// Covers R1.
#[test]
fn assigns_only_from_granted_ranges() {
    let mut fx = Fixture::ready();
    for client in 0..16 {
        let assigned = fx.create(client).unwrap();
        assert!(
            (address(0)..=address(15)).contains(&assigned.prefix),
            "{}",
            assigned.prefix
        );
    }
    assert_eq!(fx.create(16), Err(NoLease::Unavailable));
    let key = binding(17, IaKind::Na);
    let outside = fx.leases.create(
        fx.now(),
        IaRef::of(&key),
        &LeaseRequest {
            hint: Some(address(16)),
            ..LeaseRequest::of(&[POOL])
        },
        &mut ReplyEffects::default(),
    );
    assert_eq!(outside, Err(NoLease::Unavailable));
}

// Covers R1.
#[test]
fn clients_get_distinct_addresses() {
    let mut fx = Fixture::ready();
    let assigned: std::collections::BTreeSet<Prefix> =
        (0..16).map(|c| fx.create(c).unwrap().prefix).collect();
    assert_eq!(assigned.len(), 16);
}

// Covers FO-402, FO-403.
#[test]
fn lifetime_is_mclt_until_acknowledged() {
    let mut fx = Fixture::ready();
    let first = fx.create(1).unwrap();
    assert_eq!(first.valid, Lifetime::from_wire(3600));
    fx.drain();
    fx.ms += T1;
    // Not acknowledged yet, so still limited to MCLT.
    assert_eq!(
        fx.extend(1, first.prefix).unwrap().valid,
        Lifetime::from_wire(3600)
    );
    fx.drain();
    fx.answer_all();
    let full = fx.extend(1, first.prefix).unwrap();
    assert_eq!(full.valid, Lifetime::from_wire(2 * DAY_SECS));
    assert!(full.preferred <= full.valid);
}

// Covers FO-402.
#[test]
fn promise_never_exceeds_acked_until_plus_mclt() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    let mut extended = 0;
    for step in 0..40u64 {
        let acked_before = fx.known(1, prefix).acked_until;
        if let Some(assigned) = fx.extend(1, prefix) {
            // True cluster time is at most the bound used.
            let end = fx.cluster().as_millis() + u64::from(assigned.valid.to_wire()) * 1000;
            let bound = acked_before.as_millis().max(fx.cluster().as_millis()) + HOUR;
            assert!(end <= bound, "step {step}");
            extended += 1;
        }
        fx.drain();
        if step % 3 == 0 {
            fx.answer_all();
        }
        fx.ms += (step * 7919) % (5 * T1);
    }
    assert!(extended >= 20, "only {extended} extensions were checked");
}

// Covers FO-406.
#[test]
fn only_update_outcome_advances_acked_until() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    let sent = fx.drain();
    assert_eq!(fx.known(1, prefix).acked_until, ClusterTime::ZERO);
    fx.answer(&[]);
    assert_eq!(
        fx.known(1, prefix).acked_until,
        sent[0].updates[0].ack_until
    );
}

// Covers FO-409.
#[test]
fn lifetimes_shrink_toward_mclt_while_disconnected() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    fx.disconnect();
    let mut last = u32::MAX;
    // Acknowledged: 30 min and two days; autonomy: 24 h.
    for _ in 0..46 {
        fx.ms += T1;
        let valid = fx.extend(1, prefix).unwrap().valid.to_wire();
        assert!(valid <= last);
        last = valid;
    }
    assert!(last < 2 * DAY_SECS && last > 3600);
}

// Covers FO-410.
#[test]
fn infinity_only_after_infinity_was_acknowledged() {
    let mut fx = Fixture::ready();
    let infinite = network_with(|wire| {
        wire.version = 2;
        wire.pools[0].valid_lifetime_secs = u32::MAX;
        wire.pools[0].preferred_lifetime_secs = u32::MAX;
    });
    fx.entry(vec![StoreEvent::Network(infinite)]);
    let first = fx.create(1).unwrap();
    assert_eq!(first.valid, Lifetime::from_wire(3600));
    fx.settle();
    let second = fx.extend(1, first.prefix).unwrap();
    assert_eq!(
        (second.valid, second.preferred),
        (Lifetime::INFINITE, Lifetime::INFINITE)
    );
}

// Covers FO-411, SV-303.
#[test]
fn an_offer_shows_what_the_request_gets_and_records_nothing() {
    let mut fx = Fixture::ready();
    let key = binding(1, IaKind::Na);
    let before = fx.leases.status(fx.now());
    let offer = fx
        .leases
        .offer(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest::of(&[POOL]),
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_eq!(fx.leases.status(fx.now()), before);
    assert!(!fx.leases.records().knows_client(LINK, key.duid.as_bytes()));
    assert_eq!(
        fx.leases.create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest {
                hint: Some(offer.prefix),
                ..LeaseRequest::of(&[POOL])
            },
            &mut ReplyEffects::default()
        ),
        Ok(offer)
    );
    fx.settle();
    // The client holds the lease already, so the offer shows an extension.
    let again = fx
        .leases
        .offer(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest {
                hint: Some(offer.prefix),
                ..LeaseRequest::of(&[POOL])
            },
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_eq!(
        (again.prefix, again.valid),
        (offer.prefix, Lifetime::from_wire(2 * DAY_SECS))
    );
}

// Covers R5.
#[test]
fn a_lease_of_the_partner_is_extended_for_its_client_only() {
    let mut fx = Fixture::ready();
    let acked = fx.cluster().after_lifetime(Lifetime::from_wire(DAY_SECS));
    let record = fx.record(address(200), 9, LeaseState::Active, acked);
    fx.lease(&record);
    assert_eq!(fx.extend(8, address(200)), None);
    let assigned = fx.extend(9, address(200)).unwrap();
    // One acknowledged day (less a rounded-up millisecond of drift) plus one hour of MCLT.
    assert!((DAY_SECS + 3599..=DAY_SECS + 3600).contains(&assigned.valid.to_wire()));
    let batch = fx.drain().remove(0);
    assert_eq!(
        (batch.updates[0].prefix, batch.updates[0].binding.clone()),
        (address(200), binding(9, IaKind::Na))
    );
}

// Covers R2.
#[test]
fn released_address_is_reassigned_only_once_freed() {
    let mut fx = Fixture::ready();
    let assigned: Vec<Prefix> = (0..16).map(|c| fx.create(c).unwrap().prefix).collect();
    fx.settle();
    assert!(fx.release(3, assigned[3]));
    assert_eq!(fx.create(99), Err(NoLease::Unavailable));
    fx.settle();
    assert_eq!(fx.extend(3, assigned[3]), None);
    for state in [
        LeaseState::Released,
        LeaseState::Expired,
        LeaseState::Abandoned,
        LeaseState::Reset,
    ] {
        let record = fx.record(assigned[3], 3, state, ClusterTime::ZERO);
        fx.lease(&record);
        assert_eq!(fx.create(99), Err(NoLease::Unavailable), "{state:?}");
        assert_eq!(fx.extend(3, assigned[3]), None, "{state:?}");
    }
    let record = fx.record(assigned[3], 3, LeaseState::Free, ClusterTime::ZERO);
    fx.lease(&record);
    assert_eq!(fx.create(99).unwrap().prefix, assigned[3]);
}

// Covers R2.
#[test]
fn new_assignment_starts_unacknowledged() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    assert!(fx.known(1, prefix).acked_until > fx.cluster());
    let network = network_with(|wire| {
        wire.version = 2;
        wire.pools[0].affinity_secs = Some(0);
    });
    fx.entry(vec![StoreEvent::Network(network)]);
    let free = fx.record(prefix, 1, LeaseState::Free, ClusterTime::ZERO);
    fx.lease(&free);
    let key = binding(2, IaKind::Na);
    let assigned = fx
        .leases
        .create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest {
                hint: Some(prefix),
                ..LeaseRequest::of(&[POOL])
            },
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_eq!(
        (assigned.prefix, assigned.valid),
        (prefix, Lifetime::from_wire(3600))
    );
    assert_eq!(fx.known(2, prefix).acked_until, ClusterTime::ZERO);
}

#[test]
fn a_client_gets_its_last_address_again() {
    let mut fx = Fixture::ready();
    let free = fx.record(address(11), 1, LeaseState::Free, ClusterTime::ZERO);
    fx.lease(&free);
    assert_eq!(fx.create(1).unwrap().prefix, address(11));
}

// Covers FO-509.
#[test]
fn decline_quarantines_and_is_reported_after_promise() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    let key = binding(1, IaKind::Na);
    assert!(fx.leases.decline(fx.now(), IaRef::of(&key), prefix));
    assert_eq!(fx.state(prefix), Some(LeaseState::Abandoned));
    let kinds: Vec<_> = fx
        .drain()
        .iter()
        .flat_map(|batch| batch.updates.clone())
        .map(|u| u.kind)
        .collect();
    use leasehold_proto::lease::UpdateKind::{Decline, Promise};
    assert_eq!(kinds, [Promise, Decline]);
}

// Covers R9.
#[test]
fn unused_leases_are_released() {
    let mut fx = Fixture::ready();
    let mine = fx.create(1).unwrap().prefix;
    let other = fx.record(address(200), 1, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&other);
    let key = binding(1, IaKind::Na);
    let mut known = SmallVec::new();
    fx.leases.records().leases_of(IaRef::of(&key), &mut known);
    assert_eq!(known.len(), 2);
    fx.ms += 60_000;
    fx.leases
        .release_unused(fx.now(), IaRef::of(&key), &[address(200)]);
    assert_eq!(
        (fx.state(mine), fx.state(address(200))),
        (Some(LeaseState::Released), Some(LeaseState::Active))
    );
}

// Covers SEC-02.
#[test]
fn a_client_holds_a_bounded_number_of_leases() {
    let mut fx = Fixture::ready();
    let assign = |fx: &mut Fixture, iaid| {
        let key = BindingKey {
            iaid: Iaid(iaid),
            ..binding(1, IaKind::Na)
        };
        fx.leases.create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest::of(&[POOL]),
            &mut ReplyEffects::default(),
        )
    };
    for iaid in 0..8 {
        let prefix = assign(&mut fx, iaid).unwrap().prefix;
        let key = BindingKey {
            iaid: Iaid(iaid),
            ..binding(1, IaKind::Na)
        };
        fx.leases
            .release_unused(fx.now(), IaRef::of(&key), &[prefix]);
    }
    assert_eq!(
        assign(&mut fx, 8),
        Err(NoLease::TooMany),
        "all its leases are renewed"
    );
}

// Covers SEC-02.
#[test]
fn ended_leases_have_separate_higher_limit() {
    let mut fx = Fixture::ready();
    for range_index in 1..6 {
        fx.grant(POOL, range_index, true);
    }

    // The client repeatedly requests and releases, and nothing is freed.
    let mut cycles = 0;
    let mut last = None;
    while let Ok(assigned) = fx.create(1) {
        last = Some(assigned.prefix);
        assert!(fx.release(1, assigned.prefix));
        cycles += 1;
        assert!(cycles <= 64, "ended leases are bounded too");
    }
    assert_eq!((cycles, fx.create(1)), (64, Err(NoLease::TooMany)));
    assert!(fx.create(2).is_ok());

    // A freed lease does not count, whatever states came before.
    let last = last.unwrap();
    for state in [
        LeaseState::Expired,
        LeaseState::Active,
        LeaseState::Released,
        LeaseState::Free,
    ] {
        let record = fx.record(last, 1, state, ClusterTime::ZERO);
        fx.settle();
        fx.lease(&record);
    }
    assert!(fx.create(1).is_ok());
}

// Covers FO-101.
#[test]
fn other_relationships_pools_are_not_used() {
    let mut fx = Fixture::ready();
    let key = binding(1, IaKind::Na);
    assert_eq!(
        fx.leases.create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest::of(&[FOREIGN]),
            &mut ReplyEffects::default()
        ),
        Err(NoLease::NoPool)
    );
    assert_eq!(
        fx.leases.create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest::of(&[PREFIXES]),
            &mut ReplyEffects::default()
        ),
        Err(NoLease::NoPool)
    );
    assert!(
        fx.leases
            .own_network()
            .pool_of(Prefix::address(bits("2001:db8:0:2::1")))
            .is_none()
    );
}

// Covers SV-210.
#[test]
fn unextended_lease_has_remaining_lifetime() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.ms += 600_000;
    let key = binding(1, IaKind::Na);
    let left = fx
        .leases
        .remaining(fx.now(), IaRef::of(&key), prefix)
        .unwrap();
    // 1000 ppm of ten minutes and the rounding make it a second or two shorter.
    assert!((2997..=3000).contains(&left.valid.to_wire()), "{left:?}");
    assert!(left.preferred <= left.valid);
    fx.ms += 2 * HOUR;
    assert_eq!(fx.leases.remaining(fx.now(), IaRef::of(&key), prefix), None);
}

#[test]
fn extra_fields_are_sent_only_when_changed() {
    let mut fx = Fixture::ready();
    let key = binding(1, IaKind::Na);
    let extra = |n| {
        let name = v1::NameState {
            fqdn: String::new(),
            flags: n,
            dns_state: 0,
        };
        Some(leasehold_proto::lease::LeaseExtra::with_name(None, &name))
    };
    let prefix = fx
        .leases
        .create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest {
                extra: extra(1).as_ref(),
                ..LeaseRequest::of(&[POOL])
            },
            &mut ReplyEffects::default(),
        )
        .unwrap()
        .prefix;
    assert_eq!(fx.drain()[0].updates[0].extra, extra(1));
    fx.leases
        .extend(
            fx.now(),
            IaRef::of(&key),
            prefix,
            LifetimeHint::default(),
            extra(1),
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_eq!(fx.drain()[0].updates[0].extra, None);
    fx.leases
        .extend(
            fx.now(),
            IaRef::of(&key),
            prefix,
            LifetimeHint::default(),
            extra(2),
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_eq!(fx.drain()[0].updates[0].extra, extra(2));
}

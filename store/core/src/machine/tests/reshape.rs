//! Growing, shrinking, moving and replacing live pools.

use super::fixture::{Fixture, address, bits, ending_at, network};
use crate::machine::{Machine, Outcome};
use leasehold_model::session::UpdateRefusal;
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::types::{Epoch, Prefix, RangeId};
use leasehold_proto::v1;

fn grant_indexes(fx: &mut Fixture, epoch: Epoch, ranges: u32) -> Vec<u64> {
    fx.grant(epoch, ranges).iter().map(|r| r.index).collect()
}

#[test]
fn a_pool_grows_at_its_end_and_keeps_leases_and_grants() {
    let mut fx = Fixture::new();
    // 14 addresses, so the last range has two.
    fx.configure(&ending_at(0x1d));
    let pool = fx.pool();

    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(grant_indexes(&mut fx, a, 4), [0, 1, 2, 3]);
    fx.promise(a, address(0x1d), 1).unwrap();
    assert_eq!(
        fx.promise(a, address(0x1e), 2).unwrap_err(),
        UpdateRefusal::UnknownPool
    );

    fx.configure(&ending_at(0x27));
    assert_eq!(fx.pool(), pool, "the same generation");
    assert_eq!(fx.state(address(0x1d)), LeaseState::Active);

    // The owner of the clipped range gets the rest of it; the other ranges are fresh.
    fx.promise(a, address(0x1e), 2).unwrap();
    assert_eq!(
        fx.promise(b, address(0x1f), 3).unwrap_err(),
        UpdateRefusal::NotGranted
    );
    assert_eq!(grant_indexes(&mut fx, b, 8), [4, 5]);
    fx.promise(b, address(0x27), 3).unwrap();
}

#[test]
fn clipped_range_does_not_grow_into_another_pool() {
    let mut fx = Fixture::new();
    let with_other = |first_ends: u16| {
        let mut both = ending_at(first_ends);
        let mut other = both.pools[0].clone();
        other.name = "other".into();
        other.first = address(0x1e).bits().to_be_bytes().to_vec();
        other.last = address(0x21).bits().to_be_bytes().to_vec();
        both.pools.push(other);
        // In the same relationship it would become part of the pool that takes over its addresses.
        let relationship = v1::Relationship {
            name: "other".into(),
            pools: vec!["other".into()],
            ..both.relationships[0].clone()
        };
        both.relationships.push(relationship);
        both
    };

    fx.configure(&with_other(0x1d));
    let pool = fx.pool();
    let other = fx.machine.network().unwrap().pools[1].id;
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(grant_indexes(&mut fx, a, 4), [0, 1, 2, 3]);
    assert_eq!(fx.request(b, other, 1).len(), 1);
    let mut update = fx.update(UpdateKind::Promise, address(0x1e), 7);
    update.pool = other;
    fx.report(b, update).unwrap();

    // This pool takes over the other's addresses and leases. That makes it a new generation, which waits until the
    // old ranges have no owner.
    fx.configure(&ending_at(0x1f));
    assert_ne!(fx.pool(), pool);
    fx.acknowledge(a);
    assert_eq!(grant_indexes(&mut fx, a, 8), [0, 1, 2], "0x1e is `b`'s");
    fx.acknowledge(b);
    assert_eq!(grant_indexes(&mut fx, a, 8), [3]);
    assert_eq!(
        fx.promise(a, address(0x1e), 1).unwrap_err(),
        UpdateRefusal::OtherClient
    );
}

#[test]
fn truncated_range_does_not_grow_into_another_pool() {
    let mut fx = Fixture::new();
    let mut both = ending_at(0x18);
    let mut other = both.pools[0].clone();
    other.name = "other".into();
    other.first = address(0x19).bits().to_be_bytes().to_vec();
    other.last = address(0x1c).bits().to_be_bytes().to_vec();
    both.pools.push(other);
    both.relationships[0].pools.push("other".into());
    fx.configure(&both);

    let pool = fx.pool();
    let other = fx.machine.network().unwrap().pools[1].id;
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(
        grant_indexes(&mut fx, a, 4),
        [0, 1, 2],
        "the last has one address"
    );
    assert_eq!(fx.request(b, other, 1).len(), 1);

    fx.configure(&ending_at(0x14));
    assert_eq!(fx.pool(), pool);
    // The last range would gain a second address, which the other pool holds.
    fx.configure(&ending_at(0x19));
    assert_ne!(fx.pool(), pool);
}

#[test]
fn leases_past_the_end_of_a_shrunken_pool_run_out() {
    let mut fx = Fixture::new();
    let pool = fx.pool();
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(grant_indexes(&mut fx, a, 4), [0, 1, 2, 3]);
    fx.promise(a, address(0x10), 1).unwrap();
    fx.promise(a, address(0x1c), 2).unwrap();

    fx.configure(&ending_at(0x15));
    assert_eq!(fx.pool(), pool);
    let extent = |fx: &Fixture| fx.machine.pool(pool).unwrap().geometry.last_slot();
    assert_eq!(extent(&fx), 15, "the extent stays while something is there");

    // A promise made before the frontend saw the change is accepted, as is an extension by the partner.
    fx.promise(a, address(0x1d), 3).unwrap();
    fx.promise(b, address(0x1c), 2).unwrap();
    assert!(fx.machine.pool_views().any(|p| p.shrinking && p.slots == 6));

    fx.acknowledge(a);
    // Ranges entirely past the end are reclaimed. The owner keeps the one that straddles it.
    let owned: Vec<u64> = fx
        .machine
        .ranges()
        .filter(|r| r.owner.is_some())
        .map(|r| r.range.index)
        .collect();
    assert_eq!(owned, [0, 1]);
    assert_eq!(
        grant_indexes(&mut fx, b, 8),
        [0u64; 0],
        "nothing past the end is granted"
    );

    fx.acknowledge(b);
    fx.advance(100);
    assert_eq!(fx.state(address(0x1c)), LeaseState::Expired);
    fx.acknowledge(a);
    assert_eq!(extent(&fx), 15);
    fx.acknowledge(b);
    assert!(fx.machine.lease(address(0x1c)).is_none() && fx.machine.lease(address(0x1d)).is_none());
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
    assert_eq!(extent(&fx), 5, "nothing is left: the extent follows");

    // After regrowing, ranges past the old end are granted like fresh ones, but allow no adoption.
    fx.configure(&ending_at(0x1f));
    assert_eq!(fx.pool(), pool);
    assert_eq!(grant_indexes(&mut fx, b, 8), [2, 3]);
    let claim = fx.update(UpdateKind::Adopt, address(0x1d), 3);
    assert_eq!(fx.report(a, claim).unwrap_err(), UpdateRefusal::NotAdopted);
}

#[test]
fn rest_of_split_range_waits_for_owners_acknowledgement() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let pool = fx.pool();
    assert_eq!(grant_indexes(&mut fx, a, 2), [0, 1]);

    let mut moved = ending_at(0x15);
    let mut other = moved.pools[0].clone();
    other.name = "other".into();
    other.first = address(0x16).bits().to_be_bytes().to_vec();
    other.last = address(0x17).bits().to_be_bytes().to_vec();
    other.range_bits = Some(0);
    moved.pools.push(other);
    moved.relationships[0].pools.push("other".into());
    fx.configure(&moved);

    let other = fx.machine.network().unwrap().pools[1].id;
    let granted = |fx: &mut Fixture| fx.request(b, other, 8).len();
    fx.acknowledge(b);
    assert_eq!(granted(&mut fx), 1, "exhausted: both may still be promised");

    fx.promise(a, address(0x16), 1).unwrap();
    fx.acknowledge(a);
    assert_eq!(granted(&mut fx), 2, "both");
    assert_eq!(
        fx.lease(address(0x16)).pool,
        other,
        "its lease is there already"
    );
    assert_eq!(fx.machine.pool(pool).unwrap().geometry.last_slot(), 5);
}

#[test]
fn immediate_regrowth_keeps_ranges_and_leases() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(grant_indexes(&mut fx, a, 4), [0, 1, 2, 3]);
    fx.promise(a, address(0x1c), 2).unwrap();
    fx.configure(&ending_at(0x15));
    fx.configure(&ending_at(0x1f));
    fx.acknowledge(a);
    fx.acknowledge(b);
    fx.promise(a, address(0x1f), 3).unwrap();
    assert_eq!(fx.state(address(0x1c)), LeaseState::Active);
    let owned = fx.machine.ranges().filter(|r| r.owner.is_some()).count();
    assert_eq!(owned, 4);
    assert!(fx.machine.pool_views().all(|p| !p.shrinking));
}

// Covers R2, R4.
#[test]
fn a_pool_moved_to_another_relationship_waits_for_its_old_partners() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let c = fx.open("c");
    let old = fx.pool();
    fx.acknowledge(b);
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();

    let mut moved = network();
    moved.relationships[0].name = "cd".into();
    moved.relationships[0].primary = "c".into();
    moved.relationships[0].secondary = "d".into();
    assert!(matches!(
        fx.configure(&moved).outcomes[..],
        [Outcome::NetworkApplied { .. }]
    ));
    assert_ne!(fx.pool(), old);
    assert_eq!(
        grant_indexes(&mut fx, c, 8),
        [1, 2, 3],
        "the first range is the old partner's"
    );

    // An in-flight promise is accepted. The old partners must also acknowledge the end of the lease.
    let mut late = fx.update(UpdateKind::Promise, address(0x11), 2);
    late.pool = old;
    fx.report(a, late).unwrap();
    fx.acknowledge(a);
    assert!(fx.machine.pool(old).is_none());
    assert_eq!(grant_indexes(&mut fx, c, 8), [0]);

    fx.advance(100);
    fx.acknowledge(c);
    assert_eq!(fx.state(address(0x10)), LeaseState::Expired);
    fx.acknowledge(b);
    fx.promise(c, address(0x10), 9).unwrap();
}

#[test]
fn lease_ended_by_new_partner_waits_for_former_partners() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.acknowledge(b);
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();

    let mut renamed = network();
    renamed.relationships[0].name = "ac".into();
    renamed.relationships[0].secondary = "c".into();
    fx.configure(&renamed);

    let c = fx.open("c");
    let mut release = fx.update(UpdateKind::Release, address(0x10), 1);
    release.base_version = fx.lease(address(0x10)).version;
    fx.report(c, release).unwrap();
    fx.acknowledge(a);
    fx.acknowledge(c);
    assert_eq!(
        fx.state(address(0x10)),
        LeaseState::Released,
        "`b` has not acknowledged it"
    );

    fx.acknowledge(b);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

#[test]
fn changing_prefix_length_drops_free_records_before_granting() {
    let delegating = |length: u32| {
        let mut network = network();
        let pool = &mut network.pools[0];
        pool.kind = v1::IaKind::Pd.into();
        pool.first = bits("2001:db8:100::").to_be_bytes().to_vec();
        let last = if length == 56 {
            "2001:db8:100:f00::"
        } else {
            "2001:db8:100:fff0::"
        };
        pool.last = bits(last).to_be_bytes().to_vec();
        pool.length_bits = length;
        pool.range_bits = Some(0);
        network
    };

    let mut fx = Fixture::new();
    let promise = |fx: &mut Fixture, epoch: Epoch, prefix: &str, client: u8| {
        let mut update = fx.update(
            UpdateKind::Promise,
            prefix.parse::<Prefix>().unwrap(),
            client,
        );
        update.binding.kind = leasehold_proto::types::IaKind::Pd;
        fx.report(epoch, update)
    };

    let a = fx.open("a");
    let b = fx.open("b");
    let long = "2001:db8:100:100::/56";
    let short = "2001:db8:100:110::/60";
    fx.configure(&delegating(56));
    assert_eq!(fx.grant(a, 2).len(), 2);
    promise(&mut fx, a, long, 1).unwrap();

    fx.advance(100);
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(fx.state(long.parse().unwrap()), LeaseState::Free);

    let old = fx.pool();
    fx.configure(&delegating(60));
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert!(fx.machine.lease(long.parse().unwrap()).is_none() && fx.machine.pool(old).is_none());
    assert!(fx.grant(b, 64).len() > 16);
    promise(&mut fx, b, short, 2).unwrap();
}

#[test]
fn removed_partner_loses_its_ranges_on_acknowledgement() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let c = fx.open("c");
    let pool = fx.pool();
    assert_eq!(grant_indexes(&mut fx, b, 3), [0, 1, 2]);
    fx.promise(b, address(0x10), 1).unwrap();

    let mut other = network();
    other.relationships[0].secondary = "c".into();
    fx.configure(&other);
    assert_eq!(fx.pool(), pool, "the pool stays with its logical server");
    assert_eq!(grant_indexes(&mut fx, c, 8), [3]);

    // Promises made before it saw its removal are accepted.
    fx.promise(b, address(0x14), 2).unwrap();
    fx.acknowledge(b);
    assert_eq!(grant_indexes(&mut fx, c, 8), [0, 1, 2]);
    assert_eq!(
        fx.promise(b, address(0x18), 3).unwrap_err(),
        UpdateRefusal::NotGranted
    );

    // The lease stays with its client.
    fx.promise(a, address(0x10), 1).unwrap();
    assert_eq!(
        fx.promise(c, address(0x10), 4).unwrap_err(),
        UpdateRefusal::OtherClient
    );
}

// Covers R7.
#[test]
fn no_adoption_where_pool_grew_over_former_grants() {
    let mut fx = Fixture::new();
    let mut both = ending_at(0x15);
    let mut other = both.pools[0].clone();
    other.name = "other".into();
    other.first = address(0x16).bits().to_be_bytes().to_vec();
    other.last = address(0x1d).bits().to_be_bytes().to_vec();
    both.pools.push(other);
    both.relationships[0].pools.push("other".into());
    fx.configure(&both);

    let pool = fx.pool();
    let other = fx.machine.network().unwrap().pools[1].id;
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(
        grant_indexes(&mut fx, a, 2),
        [0, 1],
        "the last has two addresses"
    );
    assert_eq!(fx.request(b, other, 1).len(), 1);

    // Remove the other pool, which has no lease records.
    fx.configure(&ending_at(0x15));
    for epoch in [a, b] {
        fx.acknowledge(epoch);
    }
    assert!(
        fx.machine.pool_views().all(|p| p.name != "other"),
        "nothing is left of it"
    );

    let rows: Vec<_> = fx.machine.rows().collect();
    let restored = Machine::from_rows(&mut rows.clone().into_iter()).unwrap();
    assert_eq!(
        restored.rows().collect::<Vec<_>>(),
        rows,
        "it is remembered over a restart"
    );
    fx.machine = restored;

    fx.configure(&ending_at(0x1f));
    assert_eq!(fx.pool(), pool, "the same generation");
    assert_eq!(grant_indexes(&mut fx, a, 8), [2, 3]);

    for last in [0x16, 0x17, 0x18] {
        let claim = fx.update(UpdateKind::Adopt, address(last), 1);
        assert_eq!(
            fx.report(b, claim).unwrap_err(),
            UpdateRefusal::NotAdopted,
            "{last:x}"
        );
    }
    let claim = fx.update(UpdateKind::Adopt, address(0x1e), 1);
    fx.report(b, claim).expect("never granted before");
}

/// The range is granted while clipped and then truncated away. When the pool regrows, the range must not gain
/// addresses that another pool now holds.
// Covers R1.
#[test]
fn twice_clipped_range_does_not_grow_into_another_pool() {
    let mut fx = Fixture::new();
    let pool = fx.pool();
    let a = fx.open("a");
    let b = fx.open("b");
    assert_eq!(grant_indexes(&mut fx, a, 2), [0, 1]);
    assert_eq!(grant_indexes(&mut fx, b, 2), [2, 3]);
    fx.promise(b, address(0x1c), 1).unwrap();
    fx.return_ranges(a, &[RangeId { pool, index: 1 }]);

    let with_other = |ends: u16| {
        let mut both = ending_at(ends);
        let mut other = both.pools[0].clone();
        other.name = "other".into();
        other.first = address(0x16).bits().to_be_bytes().to_vec();
        other.last = address(0x1b).bits().to_be_bytes().to_vec();
        other.range_bits = Some(1);
        both.pools.push(other);
        let relationship = v1::Relationship {
            name: "other".into(),
            pools: vec!["other".into()],
            ..both.relationships[0].clone()
        };
        both.relationships.push(relationship);
        both
    };

    fx.configure(&with_other(0x15));
    assert_eq!(fx.pool(), pool);
    let other = fx.machine.network().unwrap().pools[1].id;
    assert_eq!(fx.request(b, other, 1).len(), 1, "0x16 and 0x17");
    assert_eq!(grant_indexes(&mut fx, a, 1), [1], "0x14 and 0x15");

    fx.configure(&with_other(0x12));
    assert_eq!(fx.pool(), pool);

    // Neither session has seen these changes.
    fx.configure(&network());
    assert_ne!(fx.pool(), pool, "range 1 would overlap the other pool");
}

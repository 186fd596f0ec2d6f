//! PD-14: clients keep their leases across pool changes as long as the address is still offered.

use super::fixture::{AUTONOMY_SECS, Fixture, address, ending_at, network, network_command};
use super::restore::restore_with;
use crate::machine::format::STEP_MAX;
use crate::machine::{Audience, RestoreOptions};
use leasehold_model::session::{Handover, StoreEvent, UpdateRefusal};
use leasehold_proto::lease::{LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::{Epoch, Iaid, PoolId, Prefix};
use leasehold_proto::v1;

fn bits_of(last: u16) -> Vec<u8> {
    address(last).bits().to_be_bytes().to_vec()
}

fn with_pool_bounds(first: u16, last: u16) -> v1::Network {
    let mut network = ending_at(last);
    network.pools[0].first = bits_of(first);
    network
}

/// The default pool split in two after 0x17.
fn divided() -> v1::Network {
    let mut two = ending_at(0x17);
    let second = v1::Pool {
        name: "second".into(),
        first: bits_of(0x18),
        last: bits_of(0x1f),
        ..two.pools[0].clone()
    };
    two.pools.push(second);
    two.relationships[0].pools.push("second".into());
    two
}

/// The default pool moved to a relationship of `c` and `d`; `a` and `b` get another pool.
fn moved() -> v1::Network {
    let mut moved = network();
    let other = v1::Pool {
        name: "other".into(),
        first: bits_of(0x50),
        last: bits_of(0x5f),
        ..moved.pools[0].clone()
    };
    moved.pools.push(other);
    moved.relationships[0].pools = vec!["other".into()];
    moved.relationships.push(v1::Relationship {
        name: "cd".into(),
        primary: "c".into(),
        secondary: "d".into(),
        pools: vec!["pool".into()],
        ..v1::Relationship::default()
    });
    moved
}

/// An update for the pool that currently has the address.
fn current_update(fx: &Fixture, kind: UpdateKind, prefix: Prefix, client: u8) -> LeaseUpdate {
    let pools = &fx.machine.network().unwrap().pools;
    let pool = pools
        .iter()
        .find(|pool| pool.geometry.slot_of(prefix).is_some())
        .unwrap()
        .id;
    LeaseUpdate {
        pool,
        ..fx.update(kind, prefix, client)
    }
}

/// Requests ranges from every active pool and returns the total granted.
fn granted(fx: &mut Fixture, epoch: Epoch) -> usize {
    let pools: Vec<PoolId> = fx
        .machine
        .network()
        .unwrap()
        .pools
        .iter()
        .map(|pool| pool.id)
        .collect();
    let is_grant = |event: &(Audience, StoreEvent)| matches!(&event.1, StoreEvent::Range(r) if r.owner == epoch);
    pools
        .into_iter()
        .map(|pool| {
            fx.request(epoch, pool, 99)
                .iter()
                .filter(|event| is_grant(event))
                .count()
        })
        .sum()
}

#[test]
fn clients_keep_offered_addresses_across_pool_changes() {
    let renamed = {
        let mut renamed = network();
        renamed.pools[0].name = "customers".into();
        renamed.relationships[0].pools = vec!["customers".into()];
        renamed
    };
    let other_ranges = {
        let mut other = network();
        other.pools[0].range_bits = Some(1);
        other
    };

    for (case, before, after, ranges) in [
        (
            "it begins earlier",
            network(),
            with_pool_bounds(0x04, 0x1f),
            7,
        ),
        (
            "it begins later",
            network(),
            with_pool_bounds(0x0c, 0x1f),
            5,
        ),
        (
            "it grows at both ends",
            network(),
            with_pool_bounds(0x04, 0x2f),
            11,
        ),
        // Same generation, so `a` still owns its ranges.
        ("it gets another name", network(), renamed, 0),
        ("it gets another range size", network(), other_ranges, 8),
        // The first part is the truncated original, so `a` still owns its ranges.
        ("it is divided", network(), divided(), 2),
        ("two become one", divided(), network(), 2),
    ] {
        let mut fx = Fixture::new();
        fx.configure(&before);
        let a = fx.open("a");
        let b = fx.open("b");
        granted(&mut fx, a);
        for (client, last) in [(1, 0x11), (2, 0x1c)] {
            fx.report(
                a,
                current_update(&fx, UpdateKind::Promise, address(last), client),
            )
            .unwrap();
        }

        fx.configure(&after);
        for (client, last) in [(1, 0x11), (2, 0x1c)] {
            // `b` has seen the change, but `a` has not.
            fx.report(a, fx.update(UpdateKind::Promise, address(last), client))
                .expect(case);
            fx.report(
                b,
                current_update(&fx, UpdateKind::Promise, address(last), client),
            )
            .expect(case);
            assert_eq!(fx.state(address(last)), LeaseState::Active, "{case}");
        }

        fx.acknowledge(a);
        fx.acknowledge(b);
        // The remaining ranges can be granted.
        assert_eq!(granted(&mut fx, b), ranges, "{case}");
        let other_client = current_update(&fx, UpdateKind::Promise, address(0x11), 9);
        assert_eq!(
            fx.report(b, other_client).unwrap_err(),
            UpdateRefusal::OtherClient,
            "{case}"
        );
        assert!(
            fx.machine.pool_views().all(|pool| !pool.retired),
            "{case}: the old pool is gone"
        );
    }
}

#[test]
fn readded_larger_pool_inherits_remaining_leases() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.promise(a, address(0x11), 1).unwrap();
    let mut without = network();
    without.pools.clear();
    without.relationships[0].pools.clear();
    fx.configure(&without);
    fx.acknowledge(a);
    fx.configure(&with_pool_bounds(0x04, 0x2f));
    fx.promise(a, address(0x11), 1).unwrap();
    assert_eq!(fx.lease(address(0x11)).pool, fx.pool());
}

// Covers R5.
#[test]
fn new_relationship_receives_migrated_leases() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.promise(a, address(0x11), 1).unwrap();
    let applied = fx.configure(&moved());
    let cd = fx.machine.network().unwrap().relationships[1].id;
    let events = applied
        .events
        .iter()
        .filter(|event| event.audience == Audience::Relationship(cd));
    let is_lease =
        |event: &StoreEvent| matches!(event, StoreEvent::Lease(l) if l.prefix == address(0x11));
    assert_eq!(events.filter(|event| is_lease(&event.event)).count(), 1);
    let c = fx.open("c");
    fx.report(
        c,
        current_update(&fx, UpdateKind::Promise, address(0x11), 1),
    )
    .unwrap();
    assert_eq!(
        granted(&mut fx, c),
        3,
        "`a` may assign from its range until it sees the change"
    );
    fx.acknowledge(a);
    assert_eq!(granted(&mut fx, c), 1);
}

/// Leases migrate in steps, so an extension can arrive before its lease has migrated.
// Covers R5.
#[test]
fn extension_migrates_its_lease_and_reaches_both_relationships() {
    let first = 0x1000;
    let last = 0x1000 + 3 * u16::try_from(STEP_MAX).unwrap() - 1;
    let enlarged = |mut network: v1::Network| {
        let pool = &mut network.pools[0];
        pool.first = bits_of(first);
        pool.last = bits_of(last);
        pool.range_bits = Some(10);
        network
    };
    let promise = |fx: &Fixture, at: u16| {
        let mut update = fx.update(UpdateKind::Promise, address(at), 1);
        update.binding.iaid = Iaid(at.into());
        update
    };
    let mut fx = Fixture::new();
    fx.configure(&enlarged(network()));
    let a = fx.open("a");
    granted(&mut fx, a);
    let mut batch = fx.batch(a);
    batch.updates = (first..=last).map(|at| promise(&fx, at)).collect();
    assert!(fx.send(batch).0.refused.is_empty());
    let extension = promise(&fx, last);

    fx.configure(&enlarged(moved()));
    assert_ne!(fx.lease(address(last)).pool, fx.pool());
    let applied = fx.report(a, extension).unwrap();
    assert_eq!(fx.lease(address(last)).pool, fx.pool());
    let mut audiences = Vec::new();
    for event in applied.events {
        if matches!(&event.event, StoreEvent::Lease(lease) if lease.prefix == address(last)) {
            audiences.push(event.audience);
        }
    }
    let [ab, cd] = [0, 1].map(|at| fx.machine.network().unwrap().relationships[at].id);
    assert_eq!(
        audiences,
        [Audience::Relationship(cd), Audience::Relationship(ab)]
    );
}

/// R2, R4: a frontend that has not seen its pool move may keep extending leases.
// Covers R2.
#[test]
fn migrated_lease_waits_for_former_partners() {
    let release = |fx: &mut Fixture, by: Epoch| {
        let released = current_update(fx, UpdateKind::Release, address(0x11), 1);
        fx.report(
            by,
            LeaseUpdate {
                base_version: fx.index(),
                ..released
            },
        )
        .unwrap();
        fx.acknowledge(by);
    };

    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x11), 1).unwrap();
    fx.acknowledge(b);

    fx.configure(&moved());
    let c = fx.open("c");
    fx.acknowledge(c);
    fx.acknowledge(b);
    release(&mut fx, c);
    assert_eq!(fx.state(address(0x11)), LeaseState::Released);

    // `a` reports its promise and then acknowledges everything.
    fx.promise(a, address(0x11), 1).unwrap();
    assert_eq!(fx.state(address(0x11)), LeaseState::Active);
    fx.acknowledge(a);
    fx.acknowledge(c);
    release(&mut fx, c);
    assert_eq!(fx.state(address(0x11)), LeaseState::Free);
    assert_eq!(
        fx.promise(a, address(0x11), 1).unwrap_err(),
        UpdateRefusal::NotGranted
    );
}

// Covers R4.
#[test]
fn silent_former_partner_blocks_leases_until_fully_expired() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x11), 1).unwrap();
    fx.acknowledge(b);

    // The new pool has a shorter autonomy, but `a` still uses the old one.
    let mut moved = moved();
    moved.pools[0].autonomy_ms = 1000;
    fx.configure(&moved);
    let c = fx.open("c");
    fx.acknowledge(b);

    let released = current_update(&fx, UpdateKind::Release, address(0x11), 1);
    fx.report(
        c,
        LeaseUpdate {
            base_version: fx.index(),
            ..released
        },
    )
    .unwrap();

    let mut waited = 0;
    while fx.state(address(0x11)) != LeaseState::Free {
        assert!(waited < 10 * AUTONOMY_SECS, "the wait must end");
        fx.advance(10);
        fx.acknowledge(b);
        fx.acknowledge(c);
        waited += 10;
    }
    assert!(waited > AUTONOMY_SECS, "{waited}");
}

/// A pool was replaced before the upgrade. The first entry in the new format migrates its leases, also on a restarted
/// node.
#[test]
fn leases_migrate_on_upgrade_identically_on_all_nodes() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x11), 1).unwrap();
    fx.apply_as(2, vec![network_command(moved())]);
    fx.acknowledge(b);
    fx.apply_as(2, Vec::new());
    let mut restarted = fx.restarted();
    for fx in [&mut fx, &mut restarted] {
        fx.catch_up(100_000);
        fx.apply(Vec::new());
        assert_eq!(fx.lease(address(0x11)).pool, fx.pool());
    }
    assert!(fx.machine.rows().eq(restarted.machine.rows()));
}

// Covers R6.
#[test]
fn closed_ranges_count_for_successor_pool() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    assert_eq!(fx.grant(a, 2).len(), 2);
    let again = fx.open("a");
    let mut other = network();
    other.pools[0].range_bits = Some(1);
    fx.configure(&other);
    // Two ranges of four addresses are closed, which is half of the pool.
    let view = fx.machine.pool_views().find(|view| !view.retired).unwrap();
    assert_eq!((view.slots, view.free), (16, 8));
    assert_eq!(
        fx.grant(again, 8).len(),
        1,
        "the rest is kept for its partner"
    );
}

// Covers R6.
#[test]
fn closed_ranges_outside_smaller_pool_do_not_count() {
    let truncated = ending_at(0x13);
    let mut replaced = truncated.clone();
    replaced.pools[0].range_bits = Some(1);

    for smaller in [truncated, replaced] {
        let mut fx = Fixture::new();
        let a = fx.open("a");
        let b = fx.open("b");
        let first = fx.grant(b, 1);
        assert_eq!(fx.grant(a, 3).len(), 3);
        fx.return_ranges(b, &first);
        let again = fx.open("a");

        fx.configure(&smaller);
        let view = fx.machine.pool_views().find(|view| !view.retired).unwrap();
        assert_eq!(
            (view.slots, view.free),
            (4, 4),
            "nothing of this pool is closed"
        );
        assert!(!fx.grant(again, 1).is_empty());
    }
}

// Covers R4.
#[test]
fn later_edits_do_not_lengthen_the_wait_for_a_session_that_knew_the_pool() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x11), 1).unwrap();

    // The lease stays in its pool until it ends.
    let mut other = with_pool_bounds(0x18, 0x1f);
    other.pools[0].range_bits = Some(1);
    other.pools[0].autonomy_ms = 10_000;
    fx.configure(&other);
    fx.acknowledge(a);
    fx.acknowledge(b);
    fx.grant(a, 1);
    fx.open("a");

    let closed_until = |fx: &Fixture| {
        fx.machine
            .pool_views()
            .find(|view| !view.retired)
            .unwrap()
            .closed_until
            .unwrap()
            .last
    };
    let before = closed_until(&fx);
    assert!(before.saturating_since(fx.now()).as_secs() < AUTONOMY_SECS);

    other.relationships[0].preference = 7;
    fx.configure(&other);
    assert_eq!(closed_until(&fx), before);
}

// Covers R6.
#[test]
fn closed_ranges_past_truncated_end_do_not_count() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    assert_eq!(fx.grant(a, 2).len(), 2);
    fx.promise(a, address(0x11), 1).unwrap();
    let again = fx.open("a");
    fx.configure(&with_pool_bounds(0x04, 0x1f));
    // The lease past the end keeps the pool's extent.
    fx.configure(&with_pool_bounds(0x04, 0x0f));
    let view = fx.machine.pool_views().find(|view| !view.retired).unwrap();
    assert_eq!((view.slots, view.free), (12, 12));
    assert!(!fx.grant(again, 1).is_empty());
}

#[test]
fn a_late_update_does_not_give_a_moved_lease_the_key_of_its_former_server() {
    let mut fx = Fixture::new();
    let session = fx.open("a");
    granted(&mut fx, session);
    let update = LeaseUpdate {
        extra: Some(LeaseExtra::new(None, true, None)),
        ..fx.update(UpdateKind::Promise, address(0x10), 1)
    };

    for has_moved in [false, true] {
        if has_moved {
            fx.configure(&moved());
        }
        let mut batch = fx.batch(session);
        batch.acked_index = Default::default();
        batch.updates.push(update.clone());
        fx.send(batch);

        let lease = fx.machine.lease(address(0x10)).unwrap();
        assert_eq!(lease.version, fx.machine.applied());
        assert_eq!(
            lease.extra.as_ref().is_some_and(LeaseExtra::reconfigure),
            !has_moved
        );
    }
}

#[test]
fn a_handover_does_not_give_a_moved_lease_the_key_of_its_former_server() {
    for has_moved in [false, true] {
        let old = Fixture::new();
        let mut fx = restore_with(&old, RestoreOptions::default());
        if has_moved {
            fx.configure(&moved());
        }

        let session = fx.open("a");
        let mut batch = fx.batch(session);
        batch.handover = Some(Box::new(Handover {
            cluster: old.machine.cluster_id(),
            index: old.index(),
            time: fx.now(),
            leases: vec![LeaseUpdate {
                extra: Some(LeaseExtra::new(None, true, None)),
                ..old.update(UpdateKind::Promise, address(0x10), 1)
            }],
            ..Handover::default()
        }));
        fx.send(batch);

        let lease = fx.machine.lease(address(0x10)).unwrap();
        assert_eq!(
            lease.extra.as_ref().is_some_and(LeaseExtra::reconfigure),
            !has_moved
        );
    }
}

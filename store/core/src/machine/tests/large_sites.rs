//! The work of one entry does not grow with the number of pools. It is counted as rows written.

use super::fixture::{Fixture, bits, frontend, network};
use crate::machine::{Applied, Command, RangeStatus, STEP_MAX};
use leasehold_model::session::{FileAuthor, HostProof, RangeRequest, StoreEvent, WorkingSet};
use leasehold_proto::types::{ClusterId, Epoch, PoolId, RangeId};
use leasehold_proto::v1;

const RANGES_PER_POOL: usize = 16;
/// Each pool has one block of ranges, so these take more than one entry.
const MANY_POOLS: usize = STEP_MAX + 512;
const HOST: HostProof = HostProof {
    boot_id: [1; 16],
    lock_id: [2; 16],
    generation: 1,
};

/// Pools of one address per range. Each `block` has other addresses.
fn with_pools(count: usize, block: u128) -> v1::Network {
    let mut wire = network();
    let template = wire.pools.remove(0);
    for n in 0..count {
        let first = bits("2001:db8:1::1:0") + (block << 32) + ((n as u128) << 8);
        wire.pools.push(v1::Pool {
            name: format!("pool-{block}-{n}"),
            first: first.to_be_bytes().to_vec(),
            last: (first + RANGES_PER_POOL as u128 - 1).to_be_bytes().to_vec(),
            range_bits: Some(0),
            ..template.clone()
        });
    }
    wire.relationships[0].pools = wire.pools.iter().map(|pool| pool.name.clone()).collect();
    wire
}

/// A site in which one session owns every range.
fn site(pools: usize) -> (Fixture, Epoch, Vec<PoolId>) {
    let mut fx = Fixture::new();
    fx.configure(&with_pools(pools, 0));
    let owner = fx.open_on("a", Some(HOST));
    let ids: Vec<PoolId> = fx
        .machine
        .network()
        .unwrap()
        .pools
        .iter()
        .map(|pool| pool.id)
        .collect();
    for some in ids.chunks(128) {
        let mut batch = fx.batch(owner);
        batch.requests = some
            .iter()
            .map(|id| RangeRequest::new(*id, RANGES_PER_POOL.try_into().unwrap()))
            .collect();
        fx.send(batch);
    }
    assert_eq!(count(&fx, RangeStatus::Granted), pools * RANGES_PER_POOL);
    (fx, owner, ids)
}

fn count(fx: &Fixture, status: RangeStatus) -> usize {
    fx.machine
        .ranges()
        .filter(|range| range.status == status)
        .count()
}

fn stop(fx: &mut Fixture, epoch: Epoch) -> Applied {
    let mut batch = fx.batch(epoch);
    batch.closing = true;
    fx.send(batch).1
}

/// Applies entries until nothing is due, also on a restarted replica. Returns the rows written by each.
fn finish(fx: &mut Fixture) -> Vec<usize> {
    let mut restarted = fx.restarted();
    let mut rows = Vec::new();
    while fx.machine.next_due().is_some_and(|due| due <= fx.now()) {
        let applied = fx.apply(Vec::new());
        assert_eq!(restarted.apply(Vec::new()).rows, applied.rows);
        rows.push(applied.rows.iter().count());
        assert!(rows.len() < 100, "due work never finishes");
    }
    rows
}

/// Runs an operation at two sizes.
fn assert_linear_in_bounded_steps(rows_per_entry: impl Fn(usize) -> Vec<usize>) {
    let small = rows_per_entry(MANY_POOLS / 2);
    let large = rows_per_entry(2 * MANY_POOLS);
    assert!(
        large.iter().filter(|rows| **rows > STEP_MAX / 2).count() > 1,
        "{large:?}"
    );
    assert!(
        large.iter().all(|rows| *rows <= 2 * STEP_MAX + 100),
        "{large:?}"
    );
    assert!(
        large.iter().sum::<usize>() <= 5 * small.iter().sum::<usize>(),
        "{small:?} {large:?}"
    );
}

#[test]
fn clean_stop_frees_ranges_in_bounded_steps() {
    assert_linear_in_bounded_steps(|pools| {
        let (mut fx, old, _) = site(pools);
        let mut rows = vec![stop(&mut fx, old).rows.iter().count()];
        let open = Command::OpenSession {
            frontend: frontend("a"),
            host: None,
            working_set: None,
        };
        rows.push(fx.apply(vec![open]).rows.iter().count());
        assert_eq!(
            count(&fx, RangeStatus::Closed),
            0,
            "the successor closes nothing"
        );
        rows.extend(finish(&mut fx));
        assert_eq!(count(&fx, RangeStatus::Free), pools * RANGES_PER_POOL);
        assert!(
            fx.machine.session(old).is_none(),
            "the session is deleted after its last range"
        );
        rows
    });
}

#[test]
fn ranges_of_a_crashed_session_close_and_later_reopen_in_bounded_steps() {
    assert_linear_in_bounded_steps(|pools| {
        let (mut fx, old, _) = site(pools);
        let open = Command::OpenSession {
            frontend: frontend("a"),
            host: None,
            working_set: None,
        };
        let mut rows = vec![fx.apply(vec![open]).rows.iter().count()];
        rows.extend(finish(&mut fx));
        assert_eq!(count(&fx, RangeStatus::Closed), pools * RANGES_PER_POOL);
        fx.wait(30 * 86_400);
        rows.push(fx.apply(Vec::new()).rows.iter().count());
        rows.extend(finish(&mut fx));
        assert_eq!(count(&fx, RangeStatus::Free), pools * RANGES_PER_POOL);
        assert!(fx.machine.session(old).is_none());
        rows
    });
}

#[test]
fn power_cut_leaves_only_the_working_set_closed_also_after_a_store_restart() {
    let (mut fx, old, ids) = site(MANY_POOLS);
    let in_use = [ids[0], ids[80], ids[MANY_POOLS - 1]].map(|pool| RangeId { pool, index: 3 });
    let author = FileAuthor {
        cluster: ClusterId(1),
        epoch: old,
        host: HOST,
    };
    let working_set = Some(Box::new(WorkingSet {
        author,
        version: 1,
        ranges: in_use.to_vec(),
    }));
    let host = Some(HostProof {
        boot_id: [3; 16],
        ..HOST
    });
    let first = fx.apply(vec![Command::OpenSession {
        frontend: frontend("a"),
        host,
        working_set,
    }]);
    assert!(first.rows.iter().count() <= 3 * STEP_MAX + 100);
    // The successor needs a range of the last pool now.
    let new = fx
        .machine
        .sessions()
        .find(|session| session.current)
        .unwrap()
        .epoch;
    fx.request(new, ids[MANY_POOLS - 1], 16);
    assert_eq!(fx.machine.range_counts(new), (15, 0));
    assert!(finish(&mut fx).iter().all(|rows| *rows <= STEP_MAX + 100));
    let closed = fx
        .machine
        .ranges()
        .filter(|range| range.status == RangeStatus::Closed);
    assert!(closed.map(|range| range.range).eq(in_use));
    assert_eq!(fx.machine.range_counts(old), (0, 3));
}

#[test]
fn superseded_session_cannot_return_a_range_that_has_yet_to_be_closed() {
    let (mut fx, old, ids) = site(MANY_POOLS);
    fx.open("a");
    fx.return_ranges(
        old,
        &[RangeId {
            pool: ids[MANY_POOLS - 1],
            index: 0,
        }],
    );
    finish(&mut fx);
    assert_eq!(
        count(&fx, RangeStatus::Closed),
        MANY_POOLS * RANGES_PER_POOL
    );
}

#[test]
fn replaced_pools_are_deleted_in_bounded_steps() {
    assert_linear_in_bounded_steps(|pools| {
        let (mut fx, owner, ids) = site(pools);
        fx.configure(&with_pools(pools, 1));
        let mut rows = vec![fx.acknowledge(owner).rows.iter().count()];
        rows.extend(finish(&mut fx));
        assert!(ids.iter().all(|id| fx.machine.pool(*id).is_none()));
        rows
    });
}

#[test]
fn pool_is_not_exhausted_while_a_stopped_session_still_has_its_ranges() {
    let (mut fx, old, ids) = site(MANY_POOLS);
    stop(&mut fx, old);
    let new = fx.open("a");
    let last = *ids.last().unwrap();
    let events = fx.request(new, last, 1);
    assert!(
        events
            .iter()
            .any(|(_, event)| matches!(event, StoreEvent::Range(range) if range.owner == new))
    );
    assert!(
        !events
            .iter()
            .any(|(_, event)| matches!(event, StoreEvent::PoolExhausted { .. }))
    );
}

#[test]
fn format_4_frees_all_ranges_with_the_closing_batch() {
    let (mut fx, old, _) = site(MANY_POOLS);
    fx.format = 4;
    stop(&mut fx, old);
    assert_eq!(count(&fx, RangeStatus::Granted), 0);
}

#[test]
fn format_4_closes_all_ranges_with_the_next_session() {
    let (mut fx, ..) = site(MANY_POOLS);
    fx.format = 4;
    fx.open("a");
    assert_eq!(
        count(&fx, RangeStatus::Closed),
        MANY_POOLS * RANGES_PER_POOL
    );
}

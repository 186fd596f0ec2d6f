//! Ranges of scarce pools: few are requested, and they are returned when idle or when the partner runs out.

use super::ranges::requests;
use super::*;
use crate::engine::leases::Owner;
use proptest::prelude::*;
use std::collections::BTreeSet;

fn request_return(fx: &mut Fixture, ranges: u32) {
    fx.entry(vec![StoreEvent::ReturnRanges { pool: POOL, ranges }]);
}

fn returned(batches: &[Arc<SessionBatch>]) -> Vec<u64> {
    batches
        .iter()
        .flat_map(|fx| &fx.returned)
        .filter(|r| r.pool == POOL)
        .map(|r| r.index)
        .collect()
}

fn free(fx: &Fixture) -> u64 {
    fx.leases.status(fx.now()).pools[0].slots_free
}

/// Applies the in-flight batches and reports the returned ranges as unowned.
fn accept_returns(fx: &mut Fixture) {
    while !fx.batches.is_empty() {
        let batch = fx.batches.remove(0);
        let mut events: Vec<StoreEvent> = Vec::new();
        for range in &batch.returned {
            events.push(StoreEvent::Range(fx.range(
                range.pool,
                range.index,
                Epoch::NONE,
                false,
            )));
        }
        events.push(fx.outcome(batch.sequence, true, &[]));
        fx.entry(events);
    }
}

// Covers FO-605.
#[test]
fn returns_half_of_free_slots_emptiest_ranges_first() {
    let mut fx = Fixture::ready();
    let held = fx.create(1).unwrap().prefix;
    for range_index in 1..4 {
        fx.grant(POOL, range_index, true);
    }
    fx.settle();
    assert_eq!(free(&fx), 63);
    request_return(&mut fx, 10);
    let handed_over = returned(&fx.drain());
    assert_eq!(handed_over.len(), 2);
    assert!(
        !handed_over.contains(&0),
        "the range with a lease in it is the last to go"
    );
    assert_eq!(free(&fx), 31);
    assert!(fx.extend(1, held).is_some());
    accept_returns(&mut fx);
    assert!(
        fx.drain().iter().all(|batch| batch.requests.is_empty()),
        "returned ranges are not requested again"
    );
}

// Covers FO-211.
#[test]
fn single_range_moves_to_partner_with_demand() {
    let mut fx = Fixture::ready();
    request_return(&mut fx, 1);
    assert_eq!(returned(&fx.drain()), [0]);
    accept_returns(&mut fx);
    for _ in 0..100 {
        fx.ms += 1000;
        assert_eq!(
            requests(&fx.drain(), POOL),
            Vec::<u32>::new(),
            "no local demand"
        );
        accept_returns(&mut fx);
    }
    // A client arrives, so the range is requested, and this time kept for that client.
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    assert_eq!(requests(&fx.drain(), POOL), [1]);
    fx.grant(POOL, 0, false);
    fx.answer_all();
    request_return(&mut fx, 1);
    fx.ms += 1000;
    assert_eq!(returned(&fx.drain()), Vec::<u64>::new());
    assert!(fx.create(1).is_ok());
}

// Covers FO-606.
#[test]
fn range_with_pending_updates_is_not_returned() {
    let mut fx = Fixture::ready();
    fx.create(1).unwrap();
    request_return(&mut fx, 1);
    // First the lease is dirty, then its update is in flight.
    assert_eq!(returned(&fx.drain()), Vec::<u64>::new());
    fx.ms += 200;
    assert_eq!(returned(&fx.drain()), Vec::<u64>::new());
    fx.answer_all();
    fx.ms += 200;
    assert_eq!(
        returned(&fx.drain()),
        [0],
        "with a lease in it, but no pending update"
    );
}

// Covers R1.
#[test]
fn range_being_returned_is_not_used() {
    let mut fx = Fixture::ready();
    request_return(&mut fx, 1);
    let sent = fx.drain();
    assert_eq!(returned(&sent), [0]);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    assert_eq!(fx.leases.owner_of(address(0)), Owner::Nobody);
    // Neither a new configuration nor a record from before the return changes that.
    fx.entry(vec![StoreEvent::Network(network_with(|wire| {
        wire.version = 2
    }))]);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    let still_mine = fx.range(POOL, 0, ME, false);
    fx.disconnect();
    fx.welcome(ME, false, sent[0].sequence.0 - 1);
    fx.load_done(&[], &[still_mine]);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    let resent = fx.drain();
    assert_eq!(*resent[0], *sent[0], "resent unchanged");
    fx.batches
        .retain(|batch| batch.sequence >= sent[0].sequence);
    fx.batches.dedup();
    accept_returns(&mut fx);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    // Once it is granted again, it can be used.
    fx.grant(POOL, 0, false);
    assert!(fx.create(1).is_ok());
}

// Covers R1.
#[test]
fn lost_response_does_not_undo_return() {
    let mut fx = Fixture::ready();
    request_return(&mut fx, 1);
    let sent = fx.drain();
    fx.disconnect();
    // The store has applied the batch, and the load has not arrived yet.
    fx.welcome(ME, false, sent[0].sequence.0);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    let partners = fx.range(POOL, 0, PARTNER, false);
    fx.load_done(&[], &[partners]);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    assert!(matches!(fx.leases.owner_of(address(0)), Owner::Partner(_)));
}

#[test]
fn range_regranted_in_same_entry_is_usable() {
    let mut fx = Fixture::ready();
    request_return(&mut fx, 1);
    let batch = fx.drain().remove(0);
    fx.batches.clear();
    let unowned = fx.range(POOL, 0, Epoch::NONE, false);
    let regranted = fx.range(POOL, 0, ME, false);
    let outcome = fx.outcome(batch.sequence, true, &[]);
    fx.entry(vec![
        StoreEvent::Range(unowned),
        StoreEvent::Range(regranted),
        outcome,
    ]);
    assert!(fx.create(1).is_ok());
}

#[test]
fn return_requests_are_ignored_while_loading_superseded_or_stopping() {
    let mut fx = Fixture::ready();
    request_return(&mut fx, 1);
    fx.entry(vec![StoreEvent::Superseded {
        by: Epoch(101),
        at: LogIndex(fx.index + 1),
    }]);
    assert_eq!(returned(&fx.drain()), Vec::<u64>::new());
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    fx.grant(POOL, 0, true);
    request_return(&mut fx, 1);
    assert_eq!(returned(&fx.drain()), Vec::<u64>::new());
    let mut fx = Fixture::ready();
    request_return(&mut fx, 1);
    fx.leases.start_shutdown(fx.now());
    let closing = fx.drain().remove(0);
    assert!(closing.closing);
    assert_eq!(returned(&[closing]), [0], "once, with everything else");
}

// Covers FO-605.
#[test]
fn range_freed_elsewhere_is_requested_immediately() {
    let mut fx = Fixture::ready();
    for client in 0..16 {
        fx.create(client).unwrap();
    }
    fx.drain();
    let batch = fx.batches.remove(0);
    let outcome = fx.outcome(batch.sequence, true, &[]);
    fx.entry(vec![
        outcome,
        StoreEvent::PoolExhausted {
            pool: POOL,
            exhausted: true,
        },
    ]);
    fx.answer_all();
    assert_eq!(requests(&fx.drain(), POOL), Vec::<u32>::new());
    let opened = fx.range(POOL, 7, Epoch::NONE, false);
    fx.entry(vec![StoreEvent::Range(opened)]);
    assert_eq!(requests(&fx.drain(), POOL), [1]);
}

// Covers FO-605.
#[test]
fn idle_ranges_above_high_water_mark_are_returned_gradually() {
    let mut fx = Fixture::ready();
    let held = fx.create(1).unwrap().prefix;
    for range_index in 1..16 {
        fx.grant(POOL, range_index, true);
    }
    fx.settle();
    fx.ms += 55_000;
    assert_eq!(
        returned(&fx.drain()),
        Vec::<u64>::new(),
        "not before a minute without a new lease"
    );
    for _ in 0..200 {
        fx.ms += 200;
        fx.drain();
        accept_returns(&mut fx);
    }
    // The high-water mark is 32: four times the low one (4), and one first request (16). Less than a range (16) may be
    // left above it.
    assert!((32..48).contains(&free(&fx)), "{}", free(&fx));
    assert!(fx.extend(1, held).is_some());
}

#[test]
fn large_pool_keeps_idle_ranges() {
    let mut fx = Fixture::ready();
    for range_index in 1..10 {
        fx.grant(LARGE, range_index, true);
    }
    fx.settle();
    fx.ms += 120_000;
    assert!(fx.drain().iter().all(|batch| batch.returned.is_empty()));
}

proptest! {
    /// A partner randomly takes and returns some of 16 ranges. Once activity stops, this frontend's requests and
    /// returns must stop too, and no request may follow a return.
    // Covers FO-605.
    #[test]
    #[ignore = "suite: system"]
fn requests_and_returns_do_not_oscillate(
        steps in proptest::collection::vec((0u8..8, 0u64..8000), 0..60)
    ) {
        let mut fx = Fixture::new();
        fx.welcome(ME, false, 0);
        fx.load_done(&[], &[]);
        let mut vacant: BTreeSet<u64> = (0..16).collect();
        let mut partners: BTreeSet<u64> = BTreeSet::new();
        let mut client = 0u8;
        for (action, ms) in steps {
            fx.ms += ms;
            match action {
                0..=3 => { client = client.wrapping_add(1); let _ = fx.create(client); }
                4 => request_return(&mut fx, 1 + u32::try_from(ms % 3).unwrap()),
                5 => partners.extend(vacant.pop_first()),
                6 => {
                    if let Some(range_index) = partners.pop_first() {
                        vacant.insert(range_index);
                        let open = fx.range(POOL, range_index, Epoch::NONE, false);
                        fx.entry(vec![StoreEvent::Range(open)]);
                    }
                }
                _ => {}
            }
            round(&mut fx, &mut vacant);
        }
        let mut has_returned = false;
        let mut quiet_rounds = 0;
        for _ in 0..4000 {
            fx.ms += 200;
            let (did_request, did_return) = round(&mut fx, &mut vacant);
            prop_assert!(!(did_request && has_returned), "request after a return without any activity");
            has_returned |= did_return;
            quiet_rounds = if did_request || did_return { 0 } else { quiet_rounds + 1 };
        }
        prop_assert!(quiet_rounds > 1000, "did not converge");
    }
}

/// Grants requested ranges while any are left. Returns whether any were requested, and whether any were returned.
fn round(fx: &mut Fixture, vacant: &mut BTreeSet<u64>) -> (bool, bool) {
    let mut did_request = false;
    let mut did_return = false;

    fx.drain();
    while !fx.batches.is_empty() {
        let batch = fx.batches.remove(0);
        let mut events = Vec::new();

        for range in batch.returned.iter().filter(|r| r.pool == POOL) {
            did_return = true;
            vacant.insert(range.index);
            events.push(StoreEvent::Range(fx.range(
                POOL,
                range.index,
                Epoch::NONE,
                false,
            )));
        }

        for request in batch.requests.iter().filter(|r| r.pool == POOL) {
            did_request = true;
            let granted: Vec<u64> = (0..request.ranges)
                .filter_map(|_| vacant.pop_first())
                .collect();
            if granted.is_empty() {
                events.push(StoreEvent::PoolExhausted {
                    pool: POOL,
                    exhausted: true,
                });
            }
            for range_index in granted {
                events.push(StoreEvent::Range(fx.range(POOL, range_index, ME, false)));
            }
        }

        events.push(fx.outcome(batch.sequence, true, &[]));
        fx.entry(events);
    }

    (did_request, did_return)
}

// Covers FO-605.
#[test]
fn requests_scale_with_grown_pool() {
    let mut fx = Fixture::ready();
    let unowned = fx.range(POOL, 0, Epoch::NONE, false);
    fx.entry(vec![StoreEvent::Range(unowned)]);
    let larger = network_with(|wire| {
        wire.version = 2;
        wire.pools[0].last = bits("2001:db8::1:ff").to_be_bytes().to_vec();
    });
    fx.entry(vec![StoreEvent::Network(larger)]);
    // It requests 64 slots, which is less than 1/32 of 4096 ranges.
    assert_eq!(requests(&fx.drain(), POOL), [4]);
}

/// Assigns an address, then shrinks the pool to exclude it while the update is in flight.
fn assign_then_shrink(fx: &mut Fixture, assigned: &str, last: &str) {
    let key = binding(1, IaKind::Na);
    let hint = Some(Prefix::address(bits(assigned)));
    let wanted = LeaseRequest {
        hint,
        ..LeaseRequest::of(&[POOL])
    };
    assert_eq!(
        fx.leases
            .create(
                fx.now(),
                IaRef::of(&key),
                &wanted,
                &mut ReplyEffects::default()
            )
            .map(|g| Some(g.prefix)),
        Ok(hint)
    );
    fx.drain();
    let shrunk = network_with(|wire| {
        wire.version = 2;
        wire.pools[0].last = bits(last).to_be_bytes().to_vec();
    });
    fx.entry(vec![StoreEvent::Network(shrunk)]);
}

fn drain_returned(fx: &mut Fixture) -> Vec<u64> {
    fx.ms += 200;
    let returned: Vec<RangeId> = fx
        .drain()
        .iter()
        .flat_map(|batch| batch.returned.clone())
        .collect();
    returned
        .iter()
        .filter(|range| range.pool == POOL)
        .map(|range| range.index)
        .collect()
}

/// An address past the end of a shrunk pool is in no configured range. If its old range were returned before the
/// lease was reported, the store could give the address to another client.
// Covers FO-606.
#[test]
fn range_beyond_shrunk_pool_is_returned_once_synced() {
    let mut fx = Fixture::ready();
    fx.grant(POOL, 5, true);
    assign_then_shrink(&mut fx, "2001:db8::155", "2001:db8::112");
    fx.entry(vec![StoreEvent::Draining { on: true }]);
    assert!(!drain_returned(&mut fx).contains(&5));
    fx.answer_all();
    assert!(drain_returned(&mut fx).contains(&5));
}

// Covers FO-211.
#[test]
fn truncated_range_is_kept_while_its_tail_has_pending_updates() {
    let mut fx = Fixture::ready();
    assign_then_shrink(&mut fx, "2001:db8::10c", "2001:db8::107");
    fx.ms += HOUR;
    fx.entry(vec![StoreEvent::ReturnRanges {
        pool: POOL,
        ranges: 1,
    }]);
    assert_eq!(drain_returned(&mut fx), [0u64; 0]);
    fx.answer_all();
    fx.entry(vec![StoreEvent::ReturnRanges {
        pool: POOL,
        ranges: 1,
    }]);
    assert_eq!(drain_returned(&mut fx), [0]);
}

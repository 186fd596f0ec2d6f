//! Nearly exhausted pools: return requests to the partner, and the limit on what a crash loop can close.

use super::fixture::{AUTONOMY_SECS, Fixture, MCLT_SECS, address, bits, ending_at, network};
use crate::machine::{Audience, ClosedUntil, Machine, PoolView};
use leasehold_model::range_block::RangeBlock;
use leasehold_model::session::StoreEvent;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Epoch, PoolId, RangeId};
use leasehold_proto::v1;

fn return_request(events: &[(Audience, StoreEvent)]) -> Option<(Epoch, u32)> {
    events.iter().find_map(|(to, event)| match (to, event) {
        (Audience::Session(to), StoreEvent::ReturnRanges { ranges, .. }) => Some((*to, *ranges)),
        _ => None,
    })
}

fn is_exhausted(events: &[(Audience, StoreEvent)], session: Epoch) -> bool {
    events.iter().any(|(to, event)| {
        *to == Audience::Session(session)
            && matches!(
                event,
                StoreEvent::PoolExhausted {
                    exhausted: true,
                    ..
                }
            )
    })
}

fn granted(events: &[(Audience, StoreEvent)], session: Epoch) -> Vec<RangeId> {
    let ranges = events
        .iter()
        .filter_map(|(_, event)| match event {
            StoreEvent::Range(r) if r.owner == session => Some(r.ranges),
            _ => None,
        })
        .flat_map(RangeBlock::iter);
    ranges.collect()
}

fn single_address() -> v1::Network {
    let mut network = network();
    network.pools[0].first = bits("2001:db8:1::10").to_be_bytes().to_vec();
    network.pools[0].last = network.pools[0].first.clone();
    network.pools[0].range_bits = Some(0);
    network
}

fn view(machine: &Machine, pool: PoolId) -> PoolView {
    machine.pool_views().find(|p| p.id == pool).unwrap()
}

#[test]
fn exhaustion_is_reported_a_second_after_return_request() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let pool = fx.pool();
    assert_eq!(fx.grant(a, 4).len(), 4);

    let events = fx.request(b, pool, 4);
    assert_eq!(
        return_request(&events),
        Some((a, 4)),
        "the partner knows what it can spare"
    );
    assert!(!is_exhausted(&events, b));
    assert_eq!(
        fx.request(b, pool, 4),
        [],
        "it is not asked twice, and nothing is known yet"
    );

    fx.advance(1);
    let events = fx.request(b, pool, 4);
    assert!(is_exhausted(&events, b) && return_request(&events).is_none());

    fx.advance(4);
    assert_eq!(
        return_request(&fx.request(b, pool, 1)),
        Some((a, 1)),
        "asked again after five seconds"
    );
}

#[test]
fn returned_ranges_go_to_the_requester() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let pool = fx.pool();
    let a_ranges = fx.grant(a, 4);

    fx.request(b, pool, 1);
    fx.return_ranges(a, &a_ranges[..1]);
    assert_eq!(
        fx.request(a, pool, 1),
        [],
        "not granted back to the returning session"
    );
    assert_eq!(granted(&fx.request(b, pool, 1), b), a_ranges[..1]);

    // Both need more ranges now, but return requests are rate-limited.
    let mut requests = 0;
    for _ in 0..40 {
        requests += usize::from(return_request(&fx.request(a, pool, 1)).is_some());
        requests += usize::from(return_request(&fx.request(b, pool, 1)).is_some());
        fx.advance(1);
    }
    assert!((1..=17).contains(&requests), "{requests} in 40 s");
}

#[test]
fn successful_return_resets_backoff() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let pool = fx.pool();
    let a_ranges = fx.grant(a, 4);

    for range in a_ranges.chunks(1) {
        assert!(
            return_request(&fx.request(b, pool, 1)).is_some(),
            "a burst of clients needs more than half of what is left"
        );
        fx.return_ranges(a, range);
        assert_eq!(granted(&fx.request(b, pool, 1), b), range);
    }

    assert!(
        is_exhausted(&fx.request(b, pool, 1), b),
        "it has nothing left"
    );
}

#[test]
fn pending_return_request_does_not_delay_partners_request() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let pool = fx.pool();
    fx.grant(a, 2);
    fx.grant(b, 2);
    assert_eq!(return_request(&fx.request(a, pool, 2)), Some((b, 2)));
    assert_eq!(
        return_request(&fx.request(b, pool, 1)),
        Some((a, 1)),
        "it needs ranges itself and returns none"
    );
    fx.advance(1);
    assert!(is_exhausted(&fx.request(a, pool, 1), a) && is_exhausted(&fx.request(b, pool, 1), b));
}

#[test]
fn ranges_are_not_kept_for_closed_requester() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let pool = fx.pool();
    let a_ranges = fx.grant(a, 4);
    fx.request(b, pool, 1);
    let mut batch = fx.batch(b);
    batch.closing = true;
    fx.send(batch);
    fx.return_ranges(a, &a_ranges[..1]);
    assert_eq!(granted(&fx.request(a, pool, 1), a), a_ranges[..1]);
}

#[test]
fn exhaustion_is_immediate_if_partner_has_terminated() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let pool = fx.pool();
    fx.grant(a, 4);
    fx.acknowledge(b);
    for _ in 0..6 {
        fx.advance(AUTONOMY_SECS / 5);
        fx.acknowledge(b);
    }
    assert!(fx.machine.session(a).unwrap().ended);
    assert!(is_exhausted(&fx.request(b, pool, 1), b));
}

/// The example from RFC 7031 §3.1.3: one address, two partitioned partners, and a client on each side.
// Covers FO-211.
#[test]
fn a_pool_of_one_address_has_one_owner_at_any_time() {
    let mut fx = Fixture::new();
    fx.configure(&single_address());
    let pool = fx.pool();
    let a = fx.open("a");
    let b = fx.open("b");
    let only = fx.grant(a, 1);
    assert_eq!(only.len(), 1);

    // The owner is silent, so the address is not granted until it has fully expired.
    assert_eq!(return_request(&fx.request(b, pool, 1)), Some((a, 1)));
    let mut waited = 0;
    let b_range = loop {
        fx.advance(10);
        waited += 10;
        let events = fx.request(b, pool, 1);
        if let [range] = granted(&events, b)[..] {
            break range;
        }
        assert!(waited < 2000, "never granted");
    };

    assert_eq!(b_range, only[0]);
    assert!(
        waited >= AUTONOMY_SECS + u64::from(MCLT_SECS),
        "after {waited} s"
    );

    // The old owner has fully expired, so its promise is refused.
    assert!(fx.promise(a, address(0x10), 1).is_err());
    fx.promise(b, address(0x10), 2).unwrap();
}

// Covers FO-211.
#[test]
fn an_idle_owner_hands_the_only_address_over() {
    let mut fx = Fixture::new();
    fx.configure(&single_address());
    let pool = fx.pool();
    let a = fx.open("a");
    let b = fx.open("b");
    let only = fx.grant(a, 1);
    assert_eq!(return_request(&fx.request(b, pool, 1)), Some((a, 1)));
    fx.return_ranges(a, &only);
    assert_eq!(granted(&fx.request(b, pool, 1), b), only);
    fx.promise(b, address(0x10), 2).unwrap();
    assert!(fx.promise(a, address(0x10), 1).is_err());
}

#[test]
fn a_crash_looping_frontend_leaves_its_partner_half_of_any_pool() {
    for last in 0..=7u32 {
        let mut fx = Fixture::new();
        let mut network = network();
        network.pools[0].last = (bits("2001:db8:1::10") + u128::from(last))
            .to_be_bytes()
            .to_vec();
        network.pools[0].range_bits = Some(0);
        fx.configure(&network);
        let ranges = last + 1;
        let mut stranded = 0;
        for _ in 0..12 {
            let a = fx.open("a");
            stranded += fx.grant(a, 1).len();
        }
        let b = fx.open("b");
        let left = fx.grant(b, ranges).len();
        let half = usize::try_from(ranges).unwrap().div_ceil(2);
        if ranges == 1 {
            assert_eq!(
                (stranded, left),
                (1, 0),
                "one address is with whoever had it first"
            );
        } else {
            assert!(left >= half, "{left} of {ranges}");
        }
        assert_eq!(stranded + left, usize::try_from(ranges).unwrap());
    }
}

#[test]
fn after_one_crash_a_frontend_that_had_most_of_a_pool_can_serve_new_clients() {
    let mut fx = Fixture::new();
    let mut network = network();
    network.pools[0].range_bits = Some(0);
    fx.configure(&network);
    let a = fx.open("a");
    assert_eq!(fx.grant(a, 12).len(), 12, "of 16");
    let mut left = Vec::new();
    for _ in 0..3 {
        let a = fx.open("a");
        left.push(fx.grant(a, 16).len());
    }
    assert_eq!(
        left,
        [1, 0, 0],
        "and most of the rest stays with the partner"
    );
}

#[test]
fn the_last_range_counts_only_the_addresses_that_it_has() {
    let mut fx = Fixture::new();
    fx.configure(&ending_at(0x1d));
    let a = fx.open("a");
    let ranges = fx.grant(a, 4);
    fx.return_ranges(a, &ranges[..3]);
    let stats = view(&fx.machine, fx.pool());
    assert_eq!((stats.slots, stats.granted, stats.free), (14, 2, 12));
}

#[test]
fn pool_view_reports_granted_and_closed_slots() {
    let mut fx = Fixture::new();
    let mut network = network();
    // The last range is clipped: 15 addresses in ranges of 4.
    network.pools[0].last = bits("2001:db8:1::1e").to_be_bytes().to_vec();
    fx.configure(&network);
    let pool = fx.pool();

    let a = fx.open("a");
    let b = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    fx.grant(b, 3);

    let stats = view(&fx.machine, pool);
    assert_eq!(
        (stats.slots, stats.granted, stats.closed, stats.free),
        (15, 15, 0, 0)
    );
    assert_eq!(stats.leases.iter().map(|(_, n)| n).sum::<u64>(), 1);
    assert!(stats.leases.contains(&(LeaseState::Active, 1)) && stats.closed_until.is_none());

    fx.open("b");
    let stats = view(&fx.machine, pool);
    assert_eq!((stats.granted, stats.closed, stats.free), (4, 11, 0));
    let ClosedUntil { first, last } = stats.closed_until.unwrap();
    assert_eq!(first, last);
    let now = fx.now();
    assert!(first.saturating_since(now).as_secs() >= AUTONOMY_SECS + u64::from(MCLT_SECS));
}

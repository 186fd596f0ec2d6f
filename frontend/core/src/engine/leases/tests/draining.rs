//! A draining frontend returns all its ranges but keeps renewing leases.

use super::ranges::requests;
use super::*;
use leasehold_proto::types::ClusterId;

fn set_draining(fx: &mut Fixture, on: bool) {
    fx.entry(vec![StoreEvent::Draining { on }]);
}

fn last_heartbeat(fx: &Fixture) -> Option<bool> {
    fx.others.iter().rev().find_map(|m| {
        if let ToStore::Heartbeat(h) = m {
            Some(h.serving)
        } else {
            None
        }
    })
}

// Covers FO-913.
#[test]
fn draining_frontend_only_renews_and_reports_not_serving() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    assert_eq!(last_heartbeat(&fx), Some(true));
    set_draining(&mut fx, true);
    fx.drain();
    assert_eq!(last_heartbeat(&fx), Some(false));
    assert!(fx.leases.status(fx.now()).is_draining);
    assert!(
        fx.notifications
            .contains(&Notification::Draining { on: true })
    );
    assert_eq!(fx.create(2), Err(NoLease::Unavailable));
    assert!(
        fx.extend(1, prefix).is_some(),
        "the partner has not taken over yet"
    );
}

// Covers FO-606.
#[test]
fn draining_frontend_returns_each_range_once_synced() {
    let mut fx = Fixture::ready();
    fx.create(1).unwrap();
    fx.drain();
    set_draining(&mut fx, true);
    let returned: Vec<RangeId> = fx
        .drain()
        .iter()
        .flat_map(|batch| batch.returned.clone())
        .collect();
    assert_eq!(
        returned.iter().map(|r| r.pool).collect::<Vec<_>>(),
        [PREFIXES, LARGE]
    );
    fx.answer_all();
    fx.ms += 200;
    let batches = fx.drain();
    assert_eq!(
        batches[0].returned,
        [RangeId {
            pool: POOL,
            index: 0
        }]
    );
    assert!(!batches[0].closing && batches.iter().all(|batch| batch.requests.is_empty()));
    fx.answer_all();
    for _ in 0..20 {
        fx.ms += 200;
        assert!(
            fx.drain()
                .iter()
                .all(|batch| batch.returned.is_empty() && batch.requests.is_empty())
        );
        fx.answer_all();
    }
    assert!(!fx.leases.is_stopped());
}

#[test]
fn range_granted_while_draining_is_returned() {
    let mut fx = Fixture::ready();
    set_draining(&mut fx, true);
    fx.drain();
    fx.answer_all();
    fx.grant(POOL, 5, true);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    fx.ms += 200;
    assert_eq!(
        fx.drain()[0].returned,
        [RangeId {
            pool: POOL,
            index: 5
        }]
    );
}

#[test]
fn undrained_frontend_requests_ranges_and_serves() {
    let mut fx = Fixture::ready();
    set_draining(&mut fx, true);
    fx.drain();
    fx.answer_all();
    for pool in [POOL, PREFIXES, LARGE] {
        let unowned = fx.range(pool, 0, Epoch::NONE, false);
        fx.entry(vec![StoreEvent::Range(unowned)]);
    }
    set_draining(&mut fx, false);
    let batches = fx.drain();
    assert_eq!(requests(&batches, POOL), [1]);
    assert_eq!(last_heartbeat(&fx), Some(true));
    fx.grant(POOL, 0, false);
    assert!(fx.create(1).is_ok());
}

#[test]
fn welcome_sets_draining_state() {
    let mut fx = Fixture::new();
    fx.connect();
    fx.apply(FromStore::Welcome(Welcome {
        cluster: ClusterId(1),
        epoch: ME,
        index: LogIndex(fx.index),
        resumed: false,
        applied_sequence: UpdateSeq(0),
        network: Some(network()),
        supersedes: Epoch::NONE,
        draining: true,
        reconfigure_secret: None,
        reconfigure_commands: 0,
        hosts_follow: false,
        applied_nonce: 0,
    }));
    fx.load_done(&[], &[]);
    assert!(fx.drain().iter().all(|batch| batch.requests.is_empty()));
    fx.answer_all();
    assert_eq!(last_heartbeat(&fx), Some(false));
}

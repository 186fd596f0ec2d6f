//! R6, FO-914: two processes share a frontend name, and the first reclaims it when the second ends.

use super::*;

/// Advances the clock and delivers a heartbeat response.
fn answer_heartbeat(fx: &mut Fixture, successor_ended: bool, after_secs: u64) {
    fx.ms += after_secs * 1000;
    fx.apply(FromStore::HeartbeatAck {
        log_index: LogIndex(fx.index),
        successor_ended,
    });
}

fn supersede(fx: &mut Fixture) {
    fx.entry(vec![StoreEvent::Superseded {
        by: Epoch(101),
        at: LogIndex(fx.index),
    }]);
    fx.notifications.clear();
}

// Covers FO-914.
#[test]
fn name_is_reclaimed_after_successor_ends_and_all_is_reported() {
    let mut fx = Fixture::ready();
    let held = fx.create(1).unwrap().prefix;
    fx.settle();
    supersede(&mut fx);
    answer_heartbeat(&mut fx, false, 3600);
    assert!(
        !fx.notifications.contains(&Notification::SessionOver),
        "the successor is running"
    );
    answer_heartbeat(&mut fx, true, 1);
    assert!(
        fx.extend(1, held).is_some(),
        "known clients are renewed meanwhile"
    );
    answer_heartbeat(&mut fx, true, 10);
    assert!(
        !fx.notifications.contains(&Notification::SessionOver),
        "that renewal is not reported yet"
    );
    assert!(
        fx.extend(1, held).is_none(),
        "no new promises while flushing"
    );
    fx.settle();
    answer_heartbeat(&mut fx, true, 0);
    assert!(fx.notifications.contains(&Notification::SessionOver));
    fx.disconnect();
    fx.welcome(Epoch(102), false, 0);
    assert_eq!(fx.hellos.last().unwrap().resume_epoch, Epoch::NONE);
    fx.load_done(&[], &[]);
    fx.settle();
    let granted = fx.range(POOL, 5, Epoch(102), true);
    fx.entry(vec![StoreEvent::Range(granted)]);
    fx.settle();
    assert!(fx.create(2).is_ok(), "new clients are served again");
}

// Covers R6.
#[test]
fn new_successor_restarts_reclaim_delay() {
    let mut fx = Fixture::ready();
    supersede(&mut fx);
    for ended in [true, false, true] {
        answer_heartbeat(&mut fx, ended, 6);
    }
    answer_heartbeat(&mut fx, true, 6);
    assert!(!fx.notifications.contains(&Notification::SessionOver));
    answer_heartbeat(&mut fx, true, 6);
    assert!(fx.notifications.contains(&Notification::SessionOver));
}

// Covers R6.
#[test]
fn disconnect_with_unreported_updates_keeps_session_superseded() {
    let mut fx = Fixture::ready();
    supersede(&mut fx);
    answer_heartbeat(&mut fx, true, 0);
    fx.create(1).unwrap_err();
    let held = {
        let record = fx.record(address(3), 9, LeaseState::Active, ClusterTime::ZERO);
        fx.lease(&Lease {
            created: LogIndex(1),
            ..record
        });
        address(3)
    };
    assert!(fx.extend(9, held).is_some());
    answer_heartbeat(&mut fx, true, 11);
    fx.disconnect();
    fx.connect();
    assert_eq!(
        fx.hellos.last().unwrap().resume_epoch,
        ME,
        "its promises must be reported first"
    );
    assert!(fx.create(1).is_err());
}

//! Frontend failure detection and liveness updates.

use super::world::{World, id, liveness_of, name, network, with_standalone};
use leasehold_proto::time::LocalTime;
use std::time::Duration;

const MS: fn(u64) -> Duration = Duration::from_millis;

fn is_live(w: &World, frontend: &str) -> bool {
    w.hub
        .liveness()
        .any(|(f, live)| f == name(frontend) && live)
}

#[test]
fn silent_frontend_is_down_after_a_second_until_next_heartbeat() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let b = w.open(id(2), "fe-b");
    w.take(id(1));
    for _ in 0..4 {
        w.advance(MS(300));
        w.heartbeat(id(1), a);
    }
    assert!(!is_live(&w, "fe-b"));
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [false]);
    assert_eq!(w.hub.next_deadline(), Some(w.now + MS(1000)));
    w.heartbeat(id(2), b);
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [true]);
    assert_eq!(w.hub.heartbeat_of(a).unwrap().dirty_leases, 3);
}

/// The leader may be the one that is partitioned. Its reports would arrive after the partition heals, and both
/// partners would assign second leases.
#[test]
fn simultaneous_silence_extends_timeout_by_a_second() {
    for is_back in [true, false] {
        let mut w = World::new();
        let a = w.open(id(1), "fe-a");
        let b = w.open(id(2), "fe-b");
        w.heartbeat(id(2), b);
        w.advance(MS(30));
        w.heartbeat(id(1), a);
        w.take(id(1));

        for _ in 0..16 {
            w.advance(MS(100));
        }
        assert!(liveness_of(&w.take(id(1)), "fe-b").is_empty());

        if is_back {
            w.heartbeat(id(1), a);
            w.advance(MS(200));
            w.heartbeat(id(2), b);
        }
        w.advance(MS(500));
        assert_eq!(
            (is_live(&w, "fe-a"), is_live(&w, "fe-b")),
            (is_back, is_back)
        );
    }
}

#[test]
fn disconnect_marks_frontend_down_immediately() {
    let mut w = World::new();
    w.open(id(1), "fe-a");
    w.open(id(2), "fe-b");
    w.take(id(1));
    w.disconnect(id(2));
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [false]);
}

/// Otherwise its partner would answer the deferred messages, and clients would get two leases.
#[test]
fn frontend_seeking_another_leader_stays_live() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let b = w.open(id(2), "fe-b");
    w.batch(id(2), b, 1, |_| {});
    for _ in 0..10 {
        w.advance(MS(500));
        w.heartbeat(id(1), a);
        w.heartbeat(id(2), b);
    }
    w.take(id(1));
    w.disconnect(id(2));
    for _ in 0..6 {
        w.advance(MS(500));
        w.heartbeat(id(1), a);
    }
    w.hello(id(3), "fe-b", Some((b, w.machine.applied())));
    w.advance(MS(400));
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [false; 0]);
    w.batch(id(3), b, 1, |_| {});
    for _ in 0..25 {
        w.heartbeat(id(1), a);
        w.heartbeat(id(3), b);
        w.advance(MS(200));
    }
    w.disconnect(id(3));
    assert!(is_live(&w, "fe-b"));
    for _ in 0..21 {
        w.advance(MS(200));
        w.heartbeat(id(1), a);
    }
    assert_eq!(
        liveness_of(&w.take(id(1)), "fe-b"),
        [false],
        "the grace period ends"
    );
}

#[test]
fn frontend_disconnecting_as_quorum_returns_stays_live() {
    // A disconnect counts as a crash unless it closely follows a commit stall.
    for (waited_ms, leaves_after_ms, is_expected) in
        [(5000, 50, true), (5000, 600, false), (1000, 50, false)]
    {
        let mut w = World::new();
        let a = w.open(id(1), "fe-a");
        let b = w.open(id(2), "fe-b");

        w.batch(id(2), b, 1, |_| {});
        for _ in 0..waited_ms / 200 {
            w.advance(MS(200));
            w.heartbeat(id(1), a);
            w.heartbeat(id(2), b);
        }

        w.commit();
        w.advance(MS(leaves_after_ms));
        w.disconnect(id(2));
        assert_eq!(
            is_live(&w, "fe-b"),
            is_expected,
            "{waited_ms} {leaves_after_ms}"
        );
    }
}

#[test]
fn new_session_receives_partner_status_immediately() {
    let mut w = World::new();
    w.advance(MS(2500));
    w.hello(id(1), "fe-a", None);
    w.commit();
    let a = w.welcome(id(1)).epoch;
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [false]);
    w.heartbeat(id(1), a);
    w.hello(id(2), "fe-b", None);
    w.commit();
    assert_eq!(liveness_of(&w.take(id(2)), "fe-a"), [true]);
}

#[test]
fn frontend_is_live_only_while_it_reports_serving() {
    let mut w = World::new();
    w.advance(MS(2500));
    let a = w.open(id(1), "fe-a");
    w.hello(id(2), "fe-b", None);
    w.commit();
    let b = w.welcome(id(2)).epoch;
    assert!(!is_live(&w, "fe-b"), "still loading");
    w.heartbeat(id(2), b);
    assert!(is_live(&w, "fe-b"));
    // For example past its autonomy deadline. The partner takes over.
    w.heartbeat_not_serving(id(1), a);
    assert!(!is_live(&w, "fe-a"));
    assert_eq!(liveness_of(&w.take(id(2)), "fe-a").last(), Some(&false));
}

#[test]
fn new_leader_presumes_sessions_live_for_twice_the_timeout() {
    let mut w = World::new();
    assert!(
        !is_live(&w, "fe-a") && !is_live(&w, "fe-b"),
        "neither has connected"
    );
    w.open(id(1), "fe-a");
    w.hub.become_follower(None);
    w.lead();
    assert!(is_live(&w, "fe-a") && !is_live(&w, "fe-b"));
    w.advance(MS(1900));
    assert!(is_live(&w, "fe-a"));
    w.advance(MS(200));
    assert!(!is_live(&w, "fe-a") && !is_live(&w, "fe-b"));
    assert_eq!(w.hub.next_deadline(), None::<LocalTime>);
}

#[test]
fn clean_stop_marks_frontend_down_permanently() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    w.open(id(2), "fe-b");
    w.take(id(2));
    w.batch(id(1), a, 1, |b| b.closing = true);
    w.commit();
    assert_eq!(liveness_of(&w.take(id(2)), "fe-a"), [false]);
    w.heartbeat(id(1), a);
    assert!(!is_live(&w, "fe-a"));
    w.hub.become_follower(None);
    w.collect();
    w.lead();
    assert!(!is_live(&w, "fe-a") && is_live(&w, "fe-b"));
}

// Covers R6.
#[test]
fn superseded_session_does_not_affect_liveness() {
    let mut w = World::new();
    let old = w.open(id(1), "fe-a");
    w.open(id(2), "fe-a");
    w.open(id(3), "fe-b");
    w.disconnect(id(1));
    assert!(is_live(&w, "fe-a"));
    w.disconnect(id(2));
    assert!(!is_live(&w, "fe-a"));
    let position = w.machine.applied();
    w.hello(id(4), "fe-a", Some((old, position)));
    w.heartbeat(id(4), old);
    assert!(
        !is_live(&w, "fe-a"),
        "the old process may still run, but serves no new clients"
    );
}

#[test]
fn new_partners_receive_each_others_status() {
    let mut w = World::new();
    w.apply_network(with_standalone(network("fe-a", "fe-b"), "fe-c"));
    w.open(id(1), "fe-a");
    w.open(id(2), "fe-b");
    w.open(id(3), "fe-c");
    w.take(id(1));
    w.apply_network(network("fe-a", "fe-c"));
    assert_eq!(liveness_of(&w.take(id(1)), "fe-c"), [true]);
}

#[test]
fn stopping_frontend_gets_grace_period_to_commit_leases() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    w.heartbeat_with(id(1), a, |h| {
        h.serving = false;
        h.dirty_leases = 1;
    });
    assert!(is_live(&w, "fe-a"));
    w.advance(MS(250));
    assert!(is_live(&w, "fe-a"), "its commit may be slow");
    w.advance(MS(50));
    assert!(!is_live(&w, "fe-a"));
}

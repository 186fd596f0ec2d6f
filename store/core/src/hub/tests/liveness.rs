//! When frontends count as live, and who is told.

use super::world::{World, and_single, id, liveness_of, name, network};
use leasehold_proto::time::LocalTime;
use std::time::Duration;

const MS: fn(u64) -> Duration = Duration::from_millis;

fn is_live(w: &World, frontend: &str) -> bool {
    w.hub.liveness().any(|(f, live)| f == name(frontend) && live)
}

#[test]
fn a_silent_frontend_is_lost_after_a_second_and_back_with_its_next_word() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let b = w.open(id(2), "fe-b");
    w.take(id(1));
    for _ in 0..4 {
        w.pass(MS(300));
        w.heartbeat(id(1), a);
    }
    assert!(!is_live(&w, "fe-b"));
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [false]);
    assert_eq!(w.hub.next_deadline(), Some(w.now + MS(1000)));
    w.heartbeat(id(2), b);
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [true]);
    assert_eq!(w.hub.heartbeat_of(a).unwrap().dirty_leases, 3);
}

/// The leader itself may be cut off. Each partner would read its word when the cut ends, and give second leases.
#[test]
fn partners_that_fall_silent_together_are_lost_a_second_later() {
    for is_back in [true, false] {
        let mut w = World::new();
        let (a, b) = (w.open(id(1), "fe-a"), w.open(id(2), "fe-b"));
        w.heartbeat(id(2), b);
        w.pass(MS(30));
        w.heartbeat(id(1), a);
        w.take(id(1));
        for _ in 0..16 {
            w.pass(MS(100));
        }
        assert!(liveness_of(&w.take(id(1)), "fe-b").is_empty());
        if is_back {
            w.heartbeat(id(1), a);
            w.pass(MS(200));
            w.heartbeat(id(2), b);
        }
        w.pass(MS(500));
        assert_eq!((is_live(&w, "fe-a"), is_live(&w, "fe-b")), (is_back, is_back));
    }
}

#[test]
fn a_broken_connection_flips_at_once() {
    let mut w = World::new();
    w.open(id(1), "fe-a");
    w.open(id(2), "fe-b");
    w.take(id(1));
    w.disconnect(id(2));
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [false]);
}

/// Its partner would answer what it left to it, and clients would have two leases.
#[test]
fn a_frontend_that_looks_for_a_leader_with_a_majority_is_expected_back() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let b = w.open(id(2), "fe-b");
    w.batch(id(2), b, 1, |_| {});
    for _ in 0..10 {
        w.pass(MS(500));
        w.heartbeat(id(1), a);
        w.heartbeat(id(2), b);
    }
    w.take(id(1));
    w.disconnect(id(2));
    for _ in 0..6 {
        w.pass(MS(500));
        w.heartbeat(id(1), a);
    }
    w.hello(id(3), "fe-b", Some((b, w.machine.applied())));
    w.pass(MS(400));
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [false; 0]);
    w.batch(id(3), b, 1, |_| {});
    for _ in 0..25 {
        w.heartbeat(id(1), a);
        w.heartbeat(id(3), b);
        w.pass(MS(200));
    }
    w.disconnect(id(3));
    assert!(is_live(&w, "fe-b"));
    for _ in 0..21 {
        w.pass(MS(200));
        w.heartbeat(id(1), a);
    }
    assert_eq!(liveness_of(&w.take(id(1)), "fe-b"), [false], "not for ever");
}

#[test]
fn a_frontend_that_gives_up_just_as_the_majority_is_back_is_expected_back_too() {
    // Without a long wait, or well after it, the end of a connection is a crash.
    for (waited_ms, leaves_after_ms, is_expected) in [(5000, 50, true), (5000, 600, false), (1000, 50, false)]
    {
        let mut w = World::new();
        let (a, b) = (w.open(id(1), "fe-a"), w.open(id(2), "fe-b"));
        w.batch(id(2), b, 1, |_| {});
        for _ in 0..waited_ms / 200 {
            w.pass(MS(200));
            w.heartbeat(id(1), a);
            w.heartbeat(id(2), b);
        }
        w.commit();
        w.pass(MS(leaves_after_ms));
        w.disconnect(id(2));
        assert_eq!(is_live(&w, "fe-b"), is_expected, "{waited_ms} {leaves_after_ms}");
    }
}

#[test]
fn a_new_session_is_told_of_its_partner_at_once() {
    let mut w = World::new();
    w.pass(MS(2500));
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
fn a_frontend_is_live_only_once_it_says_that_it_serves() {
    let mut w = World::new();
    w.pass(MS(2500));
    let a = w.open(id(1), "fe-a");
    w.hello(id(2), "fe-b", None);
    w.commit();
    let b = w.welcome(id(2)).epoch;
    assert!(!is_live(&w, "fe-b"), "it loads, and can promise nothing yet");
    w.heartbeat(id(2), b);
    assert!(is_live(&w, "fe-b"));
    // The frontend may be past its autonomy. Its partner answers for it.
    w.heartbeat_not_serving(id(1), a);
    assert!(!is_live(&w, "fe-a"));
    assert_eq!(liveness_of(&w.take(id(2)), "fe-a").last(), Some(&false));
}

#[test]
fn under_a_new_leader_everyone_with_a_session_is_presumed_live_for_twice_the_span() {
    let mut w = World::new();
    assert!(!is_live(&w, "fe-a") && !is_live(&w, "fe-b"), "neither ever came");
    w.open(id(1), "fe-a");
    w.hub.follow(None);
    w.lead();
    assert!(is_live(&w, "fe-a") && !is_live(&w, "fe-b"));
    w.pass(MS(1900));
    assert!(is_live(&w, "fe-a"));
    w.pass(MS(200));
    assert!(!is_live(&w, "fe-a") && !is_live(&w, "fe-b"));
    assert_eq!(w.hub.next_deadline(), None::<LocalTime>);
}

#[test]
fn a_clean_stop_flips_at_once_and_stays() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    w.open(id(2), "fe-b");
    w.take(id(2));
    w.batch(id(1), a, 1, |b| b.closing = true);
    w.commit();
    assert_eq!(liveness_of(&w.take(id(2)), "fe-a"), [false]);
    w.heartbeat(id(1), a);
    assert!(!is_live(&w, "fe-a"));
    w.hub.follow(None);
    w.collect();
    w.lead();
    assert!(!is_live(&w, "fe-a") && is_live(&w, "fe-b"));
}

#[test]
fn r6_a_superseded_session_says_nothing_about_its_frontend() {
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
    assert!(!is_live(&w, "fe-a"), "the old process may still run, but it serves nobody new");
}

#[test]
fn partners_of_a_new_configuration_are_told_of_each_other() {
    let mut w = World::new();
    w.apply_network(and_single(network("fe-a", "fe-b"), "fe-c"));
    w.open(id(1), "fe-a");
    w.open(id(2), "fe-b");
    w.open(id(3), "fe-c");
    w.take(id(1));
    w.apply_network(network("fe-a", "fe-c"));
    assert_eq!(liveness_of(&w.take(id(1)), "fe-c"), [true]);
}

#[test]
fn a_frontend_that_stops_serving_has_a_moment_to_get_its_last_leases_committed() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    w.heartbeat_with(id(1), a, |h| (h.serving, h.dirty_leases) = (false, 1));
    assert!(is_live(&w, "fe-a"));
    w.pass(MS(250));
    assert!(is_live(&w, "fe-a"), "its commit may be slow");
    w.pass(MS(50));
    assert!(!is_live(&w, "fe-a"));
}

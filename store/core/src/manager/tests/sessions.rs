//! Opening, resuming, superseding and refusing sessions.

use super::world::{World, acked_batches, entries, events, id, name, network, with_standalone};
use leasehold_model::session::{FromStore, Hello, RefusalReason, StoreEvent, ToStore};
use leasehold_proto::types::{Epoch, LogIndex};
use std::time::Duration;

fn refusal(messages: &[FromStore]) -> Option<RefusalReason> {
    messages.iter().find_map(|m| match m {
        FromStore::Refused(r) => Some(r.reason),
        _ => None,
    })
}

#[test]
fn a_session_is_opened_and_loads() {
    let mut w = World::new();
    w.hello(id(1), "fe-a", None);
    assert!(
        w.take(id(1)).is_empty(),
        "nothing before the opening is committed"
    );
    w.commit();
    w.tick_until_idle();
    let welcome = w.welcome(id(1));
    assert!(!welcome.resumed && welcome.applied_sequence.0 == 0);
    assert_eq!(welcome.index, w.machine.applied());
    assert_eq!(welcome.network.unwrap().version, 1);
    let messages = w.take(id(1));
    assert!(
        matches!(messages.last(), Some(FromStore::Load(c)) if c.done == Some(w.machine.applied()))
    );
}

// Covers FO-908.
#[test]
fn partners_get_the_same_server_duid() {
    let mut w = World::new();
    w.hello(id(1), "fe-a", None);
    w.hello(id(2), "fe-b", None);
    w.commit();
    let duid = |n| {
        w.welcome(id(n)).network.unwrap().relationships[0]
            .server_duid
            .clone()
    };
    assert_eq!(duid(1), duid(2));
}

// Covers FO-908.
#[test]
fn a_lease_of_one_partner_reaches_the_other_and_a_new_session() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let b = w.open(id(2), "fe-b");
    w.request_range(id(1), a, 1);
    w.take(id(2));

    let update = w.promise(3);
    w.batch(id(1), a, 2, |batch| batch.updates.push(update));
    let index = w.commit();
    let received = entries(&w.take(id(2)));
    assert_eq!(received.len(), 1);
    assert_eq!(received[0].index, index);
    assert!(
        matches!(&received[0].events[..], [StoreEvent::Lease(l)] if l.prefix == World::address(3))
    );

    // The sender gets only the outcome of its batch, since it knows the lease.
    let events = events(&w.take(id(1)));
    assert!(matches!(&events[..], [StoreEvent::Batch(b)] if b.sequence.0 == 2 && b.extended));
    assert_ne!(a, b);

    w.disconnect(id(2));
    w.hello(id(3), "fe-b", None);
    w.commit();
    w.tick_until_idle();
    let loaded = w.take(id(3));
    let leases = loaded.iter().filter_map(|m| match m {
        FromStore::Load(c) => Some(c.leases.len()),
        _ => None,
    });
    assert_eq!(leases.sum::<usize>(), 1);
}

// Covers FO-909.
#[test]
fn resent_batch_is_applied_once() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    w.request_range(id(1), a, 1);
    let position = w.machine.applied();
    let update = w.promise(3);
    w.batch(id(1), a, 2, |b| b.updates.push(update.clone()));
    // The connection breaks before the outcome, but the batch still commits.
    w.disconnect(id(1));
    w.commit();
    let version = w.machine.lease(World::address(3)).unwrap().version;
    w.hello(id(2), "fe-a", Some((a, position)));
    let welcome = w.welcome(id(2));
    assert!(
        welcome.resumed && welcome.applied_sequence.0 == 2,
        "{welcome:?}"
    );
    assert_eq!(
        acked_batches(&w.take(id(2))),
        [2],
        "the outcome comes from the history"
    );
    w.batch(id(2), a, 2, |b| b.updates.push(update));
    w.commit();
    assert!(w.take(id(2)).is_empty() && !w.is_closed(id(2)));
    assert_eq!(w.machine.lease(World::address(3)).unwrap().version, version);
}

// Covers FO-909.
#[test]
fn unknown_outcome_closes_connection_and_batch_is_resent() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    w.request_range(id(1), a, 1);
    let position = w.machine.applied();
    let update = w.promise(3);
    w.batch(id(1), a, 2, |b| b.updates.push(update.clone()));
    w.lose_proposals();
    assert!(w.is_closed(id(1)));
    w.hello(id(2), "fe-a", Some((a, position)));
    assert_eq!(w.welcome(id(2)).applied_sequence.0, 1);
    w.batch(id(2), a, 2, |b| b.updates.push(update));
    w.commit();
    assert_eq!(acked_batches(&w.take(id(2))), [2]);
}

// Covers R6.
#[test]
fn newer_session_supersedes_and_notifies_the_old_one() {
    let mut w = World::new();
    let old = w.open(id(1), "fe-a");
    let range = w.request_range(id(1), old, 1);
    let new = w.open(id(2), "fe-a");
    assert!(new > old);
    let received = events(&w.take(id(1)));
    assert!(
        received
            .iter()
            .any(|e| matches!(e, StoreEvent::Superseded { by, .. } if *by == new)),
        "{received:?}"
    );
    assert!(
        received
            .iter()
            .any(|e| matches!(e, StoreEvent::Range(r) if r.ranges == range.into() && r.closed))
    );
    assert!(!w.is_closed(id(1)), "its late updates are still accepted");
    let update = w.promise(3);
    w.batch(id(1), old, 2, |b| b.updates.push(update));
    w.commit();
    let received = events(&w.take(id(1)));
    assert!(
        matches!(&received[..], [StoreEvent::Batch(b)] if !b.extended && b.refused.is_empty()),
        "{received:?}"
    );
}

// Covers R6.
#[test]
fn superseded_session_is_notified_on_reconnect() {
    let mut w = World::new();
    let old = w.open(id(1), "fe-a");
    let position = w.machine.applied();
    w.disconnect(id(1));
    let new = w.open(id(2), "fe-a");
    w.hello(id(3), "fe-a", Some((old, position)));
    assert!(w.welcome(id(3)).resumed);
    let received = events(&w.take(id(3)));
    assert!(
        received
            .iter()
            .any(|e| matches!(e, StoreEvent::Superseded { by, .. } if *by == new))
    );
    // The event is also sent when the history is too short to resume.
    w.hub.on_restored(&w.machine);
    w.lead();
    w.hello(id(4), "fe-a", Some((old, position)));
    let welcome = w.welcome(id(4));
    let entries = entries(&w.take(id(4)));
    assert!(!welcome.resumed && entries[0].index > welcome.index);
    let at = w
        .machine
        .session(old)
        .expect("the session record exists")
        .superseded_index;
    assert_eq!(entries[0].events, [StoreEvent::Superseded { by: new, at }]);
}

#[test]
fn a_second_connection_of_a_session_replaces_the_first() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let position = w.machine.applied();
    w.hello(id(2), "fe-a", Some((a, position)));
    assert!(w.is_closed(id(1)) && !w.is_closed(id(2)));
    w.disconnect(id(1));
    w.request_range(id(2), a, 1);
    assert!(
        w.hub.liveness().any(|(f, live)| f == name("fe-a") && live),
        "closing the first does not affect liveness"
    );
}

#[test]
fn protocol_violations_are_refused() {
    let mut w = World::new();
    w.heartbeat(id(1), Epoch(5));
    assert_eq!(refusal(&w.take(id(1))), Some(RefusalReason::Protocol));
    let a = w.open(id(2), "fe-a");
    w.hello(id(2), "fe-a", None);
    assert_eq!(refusal(&w.take(id(2))), Some(RefusalReason::Protocol));
    let position = w.machine.applied();
    w.hello(id(3), "fe-a", Some((a, position)));
    w.heartbeat(id(3), Epoch(5));
    assert_eq!(refusal(&w.take(id(3))), Some(RefusalReason::Protocol));
    w.hello(id(4), "fe-a", Some((a, position)));
    w.batch(id(4), a, 7, |_| {});
    w.commit();
    assert_eq!(refusal(&w.take(id(4))), Some(RefusalReason::Protocol));
    assert!(w.is_closed(id(4)));
    w.hello(id(5), "fe-a", None);
    w.heartbeat(id(5), a);
    assert_eq!(
        refusal(&w.take(id(5))),
        Some(RefusalReason::Protocol),
        "before Welcome"
    );
}

#[test]
fn unknown_and_foreign_sessions_are_refused() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let position = w.machine.applied();
    w.hello(id(2), "fe-a", Some((Epoch(99), position)));
    assert_eq!(refusal(&w.take(id(2))), Some(RefusalReason::UnknownSession));

    // A summary of that session would instead be taken as evidence of a rollback (R11).
    let hello = Hello {
        frontend: name("fe-b"),
        resume_epoch: a,
        resume_index: LogIndex(0),
        loaded: true,
        host: None,
        previous: None,
        predecessor: Default::default(),
    };
    w.send(id(3), ToStore::Hello(hello));
    assert_eq!(refusal(&w.take(id(3))), Some(RefusalReason::Forbidden));
    assert!(!w.is_closed(id(1)));
}

// Covers FO-905.
#[test]
fn follower_redirects_to_leader() {
    let mut w = World::new();
    w.open(id(1), "fe-a");
    w.hub.become_follower(Some("s2:7000".into()));
    w.collect();
    let refused = |messages: Vec<FromStore>| match messages.into_iter().next() {
        Some(FromStore::Refused(r)) => (r.reason, r.leader_address),
        other => panic!("{other:?}"),
    };
    let not_leader = (RefusalReason::NotLeader, Some("s2:7000".to_owned()));
    assert_eq!(refused(w.take(id(1))), not_leader);
    w.hello(id(2), "fe-a", None);
    assert_eq!(refused(w.take(id(2))), not_leader);
    assert!(w.is_closed(id(1)) && w.is_closed(id(2)));
    assert_eq!(w.hub.liveness().count(), 0);
}

#[test]
fn joining_a_relationship_with_leases_forces_reload() {
    let mut w = World::new();
    w.apply_network(with_standalone(network("fe-a", ""), "fe-c"));
    let a = w.open(id(1), "fe-a");
    let c = w.open(id(2), "fe-c");
    w.request_range(id(1), a, 1);
    let update = w.promise(3);
    w.batch(id(1), a, 2, |b| b.updates.push(update));
    w.commit();
    assert!(w.take(id(2)).is_empty(), "the lease does not concern fe-c");
    let position = w.machine.applied();
    w.apply_network(with_standalone(network("fe-a", "fe-c"), "fe-c"));
    assert!(w.is_closed(id(2)) && w.take(id(2)).is_empty());
    assert!(!w.is_closed(id(1)));
    w.hello(id(3), "fe-c", Some((c, position)));
    w.tick_until_idle();
    assert!(!w.welcome(id(3)).resumed);
    let loaded = w.take(id(3));
    assert!(
        loaded
            .iter()
            .any(|m| matches!(m, FromStore::Load(l) if l.leases.len() == 1))
    );
    w.disconnect(id(3));
    w.hello(id(4), "fe-c", Some((c, w.machine.applied())));
    assert!(w.welcome(id(4)).resumed, "resumes normally after loading");
}

#[test]
fn a_session_that_never_loaded_cannot_resume_its_stream() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    w.disconnect(id(1));
    let hello = Hello {
        frontend: name("fe-a"),
        resume_epoch: a,
        resume_index: LogIndex(3),
        loaded: false,
        host: None,
        previous: None,
        predecessor: Default::default(),
    };
    w.send(id(2), ToStore::Hello(hello));
    let welcome = w.welcome(id(2));
    assert!(!welcome.resumed && welcome.epoch == a);
}

// Covers R6.
#[test]
fn evicted_session_receives_no_further_acknowledgements() {
    let mut w = World::new();
    let old = w.open(id(1), "fe-a");
    let b = w.open(id(2), "fe-b");
    w.request_range(id(2), b, 1);
    w.request_range(id(1), old, 1);
    let new = w.open(id(3), "fe-a");

    let mut last_read = 0;
    for hour in 0..62 {
        w.advance(Duration::from_secs(3600));
        let b_conn = id(10 + 2 * hour);
        let old_conn = id(11 + 2 * hour);
        w.hello(b_conn, "fe-b", Some((b, w.machine.applied())));
        w.hello(old_conn, "fe-a", Some((old, w.machine.applied())));
        let update = w.promise(3);
        w.batch(b_conn, b, hour + 2, |batch| batch.updates.push(update));
        if hour <= 60 {
            w.batch(id(3), new, hour + 1, |batch| batch.closing = hour == 60);
        }
        w.commit();

        let received = w.take(old_conn);
        if events(&received)
            .iter()
            .any(|event| matches!(event, StoreEvent::Lease(_)))
        {
            last_read = hour;
        } else {
            let reason = if hour <= 60 {
                RefusalReason::Superseded
            } else {
                RefusalReason::UnknownSession
            };
            assert_eq!(refusal(&received), Some(reason), "hour {hour}");
        }
    }

    assert!(
        (24..27).contains(&last_read),
        "autonomy and MCLT are 25 hours: {last_read}"
    );
}

// Covers R6.
#[test]
fn immediately_deleted_session_still_receives_last_entry() {
    let mut w = World::new();
    let old = w.open(id(1), "fe-a");
    w.open(id(2), "fe-a");
    w.take(id(1));
    w.batch(id(1), old, 1, |batch| batch.closing = true);
    w.commit();
    assert!(w.machine.session(old).is_none());
    assert!(
        matches!(&events(&w.take(id(1)))[..], [StoreEvent::Batch(_)]),
        "its clean stop is confirmed"
    );

    let mut w = World::unconfigured();
    w.open(id(1), "fe-a");
    w.take(id(1));
    w.open(id(2), "fe-a");
    assert!(matches!(
        &events(&w.take(id(1)))[..],
        [StoreEvent::Superseded { .. }]
    ));
}

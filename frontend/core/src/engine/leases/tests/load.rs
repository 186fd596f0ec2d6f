//! Loading, resuming, ended sessions and fetchs.

use super::*;
use leasehold_model::session::{RefusalReason, Refused};

fn refuse(fx: &mut Fixture, reason: RefusalReason) {
    fx.apply(FromStore::Refused(Refused {
        reason,
        detail: String::new(),
        leader_address: None,
    }));
}

// Covers R2.
#[test]
fn previously_owned_range_is_unusable_until_loaded() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    fx.drain();
    fx.answer_all();
    fx.grant(POOL, 0, false);
    assert!(!fx.leases.session().is_loaded());
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    fx.grant(POOL, 1, true);
    let fresh = fx.create(1).unwrap().prefix;
    assert!((address(16)..=address(31)).contains(&fresh));
    // In the load, all but one address of the old range are leased.
    let held: Vec<Lease> = (0..15)
        .map(|n| fx.record(address(n), 50, LeaseState::Active, ClusterTime::ZERO))
        .collect();
    fx.load_done(&held, &[]);
    assert!(fx.leases.session().is_loaded() && fx.notifications.contains(&Notification::Loaded));
    let free = fx.leases.status(fx.now()).pools[0].slots_free;
    assert_eq!(free, 1 + 15);
    let key = binding(2, IaKind::Na);
    let last = fx
        .leases
        .create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest {
                hint: Some(address(15)),
                ..LeaseRequest::of(&[POOL])
            },
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_eq!(last.prefix, address(15));
    let hinted = fx
        .leases
        .offer(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest {
                hint: Some(address(3)),
                ..LeaseRequest::of(&[POOL])
            },
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_ne!(hinted.prefix, address(3));
}

#[test]
fn load_chunks_and_entries_interleave_and_the_higher_version_wins() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    let old = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    let freed = fx.record(address(200), 9, LeaseState::Free, ClusterTime::ZERO);
    fx.lease(&freed);
    fx.load_done(&[old], &[]);
    assert_eq!(fx.state(address(200)), Some(LeaseState::Free));
    // Now the load is ahead of the stream.
    let ahead = Lease {
        version: LogIndex(fx.index + 5),
        ..fx.record(address(201), 9, LeaseState::Active, ClusterTime::ZERO)
    };
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    fx.load_done(&[ahead], &[]);
    let before = fx.record(address(201), 8, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&before);
    assert_eq!(
        fx.leases
            .records()
            .binding_and_state(address(201))
            .unwrap()
            .0,
        &binding(9, IaKind::Na)
    );
}

#[test]
fn order_nothing_is_acknowledged_before_the_load_is_done() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    let expired = fx.record(address(200), 9, LeaseState::Expired, ClusterTime::ZERO);
    fx.lease(&expired);
    assert!(
        fx.drain()
            .iter()
            .all(|batch| batch.acked_index == LogIndex(0))
    );
    fx.answer_all();
    fx.load_done(&[], &[]);
    fx.ms += 200;
    assert_eq!(fx.drain().last().unwrap().acked_index, LogIndex(fx.index));
}

#[test]
fn an_outdated_record_in_a_fresh_range_is_no_violation_during_a_reload() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    let released = fx.record(address(16), 9, LeaseState::Released, ClusterTime::ZERO);
    fx.load_done(&[released], &[]);

    // The store frees and forgets the lease while this frontend is disconnected.
    fx.welcome(ME, false, 0);
    fx.drain();
    fx.answer_all();
    fx.grant(POOL, 1, true);
    assert_eq!(fx.leases.check_invariants(), Ok(()));
    for client in 10..25 {
        assert_ne!(fx.create(client).unwrap().prefix, address(16));
    }
    assert_eq!(fx.create(25), Err(NoLease::Unavailable));

    fx.load_done(&[], &[]);
    assert_eq!(fx.create(25).unwrap().prefix, address(16));
}

#[test]
fn reload_drops_unconfirmed_records() {
    let mut fx = Fixture::ready();
    let reported = fx.create(1).unwrap().prefix;
    fx.settle();
    let stale = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&stale);
    let unreported = fx.create(2).unwrap().prefix;
    let sent = fx.create(3).unwrap().prefix;
    let in_flight = fx.drain().remove(0);
    fx.batches.clear();
    let unreported_too = fx.create(4).unwrap().prefix;
    fx.disconnect();
    // The store applied the in-flight batch, but its response was lost.
    fx.welcome(ME, false, in_flight.sequence.0);
    assert!(!fx.leases.session().is_loaded());
    let reported_record = fx.record(reported, 1, LeaseState::Active, fx.cluster());
    let sent_record = fx.record(sent, 3, LeaseState::Active, fx.cluster());
    fx.load_done(&[reported_record, sent_record.clone()], &[]);
    fx.drain();
    assert_eq!(
        (fx.state(reported), fx.state(sent)),
        (Some(LeaseState::Active), Some(LeaseState::Active))
    );
    assert_eq!(fx.known(3, sent).acked_until, sent_record.acked_until);
    assert_eq!((fx.state(address(200)), fx.state(unreported)), (None, None));
    assert_eq!(fx.state(unreported_too), Some(LeaseState::Active));
    let batch = fx
        .batches
        .iter()
        .find(|batch| !batch.updates.is_empty())
        .unwrap();
    assert_eq!(
        (batch.sequence, batch.updates[0].prefix),
        (in_flight.sequence.next(), unreported_too)
    );
}

/// The load arrives in address order, so the client may have more leases.
#[test]
fn partially_loaded_client_is_looked_up() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    let held = Arc::new(fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO));
    let chunk = LoadChunk {
        leases: vec![held],
        ranges: Vec::new(),
        registrations: Vec::new(),
        done: None,
        ..Default::default()
    };
    fx.apply(FromStore::Load(chunk));
    fx.disconnect();
    fx.welcome(ME, false, 0);
    assert!(fx.leases.awaits_fetch(LINK, duid(9).as_bytes()));
}

/// The addresses may have been reassigned while this frontend was not a partner.
// Covers R2.
#[test]
fn rejoined_relationships_leases_are_unknown_until_loaded() {
    let mut fx = Fixture::ready();
    let held = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&held);
    let elsewhere = network_with(|wire| {
        wire.version = 2;
        wire.relationships[0].primary = "fe-d".into();
        wire.relationships[1].secondary = "fe-a".into();
    });
    fx.entry(vec![StoreEvent::Network(elsewhere)]);
    fx.settle();
    fx.disconnect();
    fx.welcome_with(ME, false, 0, &network_with(|wire| wire.version = 3));
    assert_eq!(fx.state(address(200)), None);
    assert!(
        fx.leases.awaits_fetch(LINK, duid(9).as_bytes()),
        "its client is fetched"
    );
    fx.load_done(&[held], &[]);
    assert_eq!(fx.state(address(200)), Some(LeaseState::Active));
}

// Covers R1.
#[test]
fn ranges_are_suspended_until_reload_confirms_them() {
    let mut fx = Fixture::ready();
    assert!(fx.create(1).is_ok());
    fx.grant(POOL, 1, true);
    fx.settle();
    fx.disconnect();
    fx.welcome(ME, false, 0);
    assert_eq!(
        fx.create(2),
        Err(NoLease::Unavailable),
        "neither range is confirmed yet"
    );
    // This session still owns one range; the other is unowned.
    let kept = fx.range(POOL, 1, ME, true);
    fx.load_done(&[], &[kept]);
    let assigned: Vec<Prefix> = (10..26).map(|n| fx.create(n).unwrap().prefix).collect();
    assert!(
        assigned
            .iter()
            .all(|p| (address(16)..=address(31)).contains(p)),
        "{assigned:?}"
    );
    assert_eq!(fx.create(30).ok().map(|assigned| assigned.prefix), None);
    assert_eq!(fx.leases.status(fx.now()).pools[0].ranges_owned, 1);
}

// Covers R4.
#[test]
fn an_unknown_session_is_fenced_and_another_opened() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.drain();
    fx.create(2).unwrap();
    fx.batches.clear();
    fx.disconnect();
    fx.connect();
    refuse(&mut fx, RefusalReason::UnknownSession);
    assert_eq!(fx.extend(1, prefix), None);
    assert_eq!(fx.create(3), Err(NoLease::Unavailable));
    assert!(!fx.leases.session().is_loaded());
    fx.disconnect();
    let epoch = Epoch(300);
    fx.welcome(epoch, false, 0);
    assert_eq!(fx.hellos.last().unwrap().resume_epoch, Epoch::NONE);
    let batch = fx.drain().remove(0);
    assert_eq!(
        (batch.epoch, batch.sequence, batch.updates.len()),
        (epoch, UpdateSeq(1), 0)
    );
    assert_eq!(fx.leases.status(fx.now()).pools[0].ranges_owned, 0);
}

// Covers R11.
#[test]
fn hello_describes_the_latest_session_even_after_it_was_dropped() {
    let mut fx = Fixture::ready();
    assert_eq!(fx.hellos[0].previous, None);
    let prefix = fx.create(1).unwrap().prefix;
    let unanswered = fx.drain().remove(0).sequence;
    for reason in [RefusalReason::Forbidden, RefusalReason::UnknownSession] {
        assert!(fx.extend(1, prefix).is_some());
        refuse(&mut fx, reason);
        fx.disconnect();
        fx.connect();
        let previous = fx.hellos.last().unwrap().previous.clone().unwrap();
        assert_eq!(
            (previous.cluster.0, previous.epoch, previous.answered.next()),
            (1, ME, unanswered)
        );
        assert!(previous.is_autonomous && previous.leases == 1);
        assert!(
            previous
                .spans
                .iter()
                .any(|(first, last)| (*first..=*last).contains(&prefix.bits()))
        );
    }
}

// Covers R6.
#[test]
fn a_superseded_session_is_not_opened_again() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    fx.disconnect();
    fx.connect();
    refuse(&mut fx, RefusalReason::Superseded);
    assert!(fx.notifications.contains(&Notification::Superseded));
    assert!(fx.extend(1, prefix).is_some());
    assert_eq!(fx.create(2), Err(NoLease::Unavailable));
    refuse(&mut fx, RefusalReason::UnknownSession);
    fx.disconnect();
    fx.connect();
    assert_eq!(fx.hellos.last().unwrap().resume_epoch, ME);
}

#[test]
fn newer_loaded_record_wins_over_outcome() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    let batch = fx.drain().remove(0);
    fx.batches.clear();
    fx.disconnect();
    fx.welcome(ME, false, batch.sequence.0 - 1);
    fx.drain();
    // The store applied the update at the next index, and the lease expired at the one after. The load shows the
    // result.
    let expired = Lease {
        version: LogIndex(fx.index + 2),
        ..fx.record(prefix, 1, LeaseState::Expired, ClusterTime::ZERO)
    };
    let chunk = LoadChunk {
        leases: vec![Arc::new(expired)],
        ranges: vec![],
        registrations: vec![],
        done: None,
        ..Default::default()
    };
    fx.apply(FromStore::Load(chunk));
    assert_eq!(fx.state(prefix), Some(LeaseState::Active));
    let outcome = fx.outcome(batch.sequence, true, &[]);
    fx.entry(vec![outcome]);
    assert_eq!(fx.state(prefix), Some(LeaseState::Expired));
    assert_eq!(fx.extend(1, prefix), None);
}

#[test]
fn unknown_client_is_looked_up_once_during_load() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    fx.drain();
    fx.others.clear();
    let client = duid(9);
    let awaits_fetch = |fx: &mut Fixture| fx.leases.awaits_fetch(LINK, client.as_bytes());
    assert!(awaits_fetch(&mut fx));
    assert!(awaits_fetch(&mut fx));
    fx.drain();
    let fetchs = fx
        .others
        .iter()
        .filter(|m| matches!(m, ToStore::FetchClient { .. }))
        .count();
    assert_eq!(fetchs, 1);
    let record = Arc::new(fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO));
    fx.apply(FromStore::ClientLeases {
        link: LINK,
        duid: client.clone(),
        leases: vec![record],
        index: LogIndex(fx.index),
    });
    assert!(fx.notifications.contains(&Notification::Fetched {
        link: LINK,
        duid: client.clone()
    }));
    assert!(!awaits_fetch(&mut fx));
    assert!(fx.leases.records().knows_client(LINK, client.as_bytes()));
    fx.load_done(&[], &[]);
    assert!(!fx.leases.awaits_fetch(LINK, duid(8).as_bytes()));
}

#[test]
fn resuming_reads_no_entry_twice() {
    let mut fx = Fixture::ready();
    let active = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&active);
    let duplicate = StreamEntry {
        index: LogIndex(fx.index),
        events: vec![StoreEvent::Superseded {
            by: Epoch(101),
            at: LogIndex(fx.index),
        }],
    };
    fx.apply(FromStore::Entry(duplicate));
    assert!(!fx.notifications.contains(&Notification::Superseded));
}

//! R4: the autonomy deadline, the check before sending, and clock jumps.

use super::*;

/// Delegates a prefix to client 1, from a pool with one hour of autonomy.
fn delegate(fx: &mut Fixture) -> Prefix {
    let key = binding(1, IaKind::Pd);
    fx.leases
        .create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest::of(&[PREFIXES]),
            &mut ReplyEffects::default(),
        )
        .unwrap()
        .prefix
}

fn autonomy_left(fx: &Fixture) -> std::time::Duration {
    fx.leases
        .status(fx.now())
        .pools
        .iter()
        .find(|p| p.pool == PREFIXES)
        .unwrap()
        .autonomy_left
}

// Covers R4.
#[test]
fn deadline_counts_from_before_the_request() {
    let mut fx = Fixture::ready();
    fx.ms += 60_000;
    let sent_at = fx.ms;
    assert_eq!(fx.drain().len(), 1);
    fx.ms += 30_000;
    fx.answer_all();
    fx.ms = sent_at;
    assert_eq!(autonomy_left(&fx).as_millis(), u128::from(HOUR));
}

// Covers R4.
#[test]
fn resend_keeps_first_send_time() {
    let mut fx = Fixture::ready();
    fx.ms += 60_000;
    let first = fx.drain().remove(0);
    let sent_at = fx.ms;
    fx.disconnect();
    fx.ms += 120_000;
    fx.batches.clear();
    fx.welcome(ME, true, first.sequence.0 - 1);
    let resent = fx.drain();
    assert_eq!(*resent[0], *first);
    fx.batches.truncate(1);
    fx.answer(&[]);
    fx.ms = sent_at;
    assert_eq!(autonomy_left(&fx).as_millis(), u128::from(HOUR));
}

// Covers R4.
#[test]
fn past_deadline_only_acknowledged_time_is_promised() {
    let mut fx = Fixture::ready();
    let prefix = delegate(&mut fx);
    fx.settle();
    fx.disconnect();
    fx.ms += HOUR - 2000;
    let key = binding(2, IaKind::Pd);
    assert!(
        fx.leases
            .create(
                fx.now(),
                IaRef::of(&key),
                &LeaseRequest::of(&[PREFIXES]),
                &mut ReplyEffects::default()
            )
            .is_ok()
    );
    let before = fx.extend(1, prefix).unwrap();
    fx.ms += 3000;
    let key = binding(3, IaKind::Pd);
    assert_eq!(
        fx.leases.create(
            fx.now(),
            IaRef::of(&key),
            &LeaseRequest::of(&[PREFIXES]),
            &mut ReplyEffects::default()
        ),
        Err(NoLease::Unavailable)
    );
    // Address pools have a day of autonomy.
    assert!(fx.create(3).is_ok());
    let acked = fx.known(1, prefix).acked_until;
    let after = fx.extend(1, prefix).unwrap();
    let acknowledged = acked.saturating_since(fx.cluster()).as_secs();
    assert!(before.valid > after.valid);
    assert!(u64::from(after.valid.to_wire()) <= acknowledged);
    assert!(u64::from(after.valid.to_wire()) + 60 > acknowledged);
    // A lease that was never acknowledged cannot be extended at all.
    assert_eq!(fx.extend(2, fx.known_prefix(2)), None);
    fx.ms += 3 * 24 * HOUR;
    assert_eq!(fx.extend(1, prefix), None);
}

impl Fixture {
    fn known_prefix(&self, client: u8) -> Prefix {
        let key = binding(client, IaKind::Pd);
        let mut out = smallvec::SmallVec::new();
        self.leases.records().leases_of(IaRef::of(&key), &mut out);
        out[0].prefix
    }
}

// Covers R4.
#[test]
fn nothing_is_promised_before_the_store_extended_the_session() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    fx.load_done(&[], &[]);
    fx.grant(POOL, 0, true);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
    fx.drain();
    let batch = fx.batches.remove(0);
    let not_extended = fx.outcome(batch.sequence, false, &[]);
    fx.entry(vec![not_extended]);
    assert_eq!(fx.create(1), Err(NoLease::Unavailable));
}

// Covers R4.
#[test]
fn replies_computed_too_long_ago_or_past_the_deadline_are_not_sent() {
    let mut fx = Fixture::ready();
    assert!(fx.now() >= fx.leases.session().send_before());
    fx.leases.start_batch(fx.now());
    delegate(&mut fx);
    assert!(fx.now() < fx.leases.session().send_before());
    fx.ms += 1001;
    assert!(fx.now() >= fx.leases.session().send_before());

    let mut fx = Fixture::ready();
    let left = u64::try_from(autonomy_left(&fx).as_millis()).unwrap();
    fx.ms += left - 100;
    fx.leases.start_batch(fx.now());
    delegate(&mut fx);
    assert!(fx.now() < fx.leases.session().send_before());
    fx.ms += 100;
    assert!(fx.now() >= fx.leases.session().send_before());
    fx.leases.start_batch(fx.now());
    assert!(fx.now() < fx.leases.session().send_before());
}

// Covers R4.
#[test]
fn the_session_is_extended_by_empty_batches() {
    let mut fx = Fixture::ready();
    fx.ms += 9_000;
    assert!(fx.drain().is_empty());
    fx.ms += 1_001;
    let batches = fx.drain();
    assert_eq!(batches.len(), 1);
    assert!(batches[0].updates.is_empty());
    assert!(fx.drain().is_empty());
}

#[test]
fn after_a_clock_jump_nothing_is_promised_until_the_store_answers_a_later_batch() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.leases.start_batch(fx.now());
    let before = fx.drain();
    assert_eq!(before.len(), 1);
    fx.leases.clock_jumped(fx.now(), std::time::Duration::MAX);
    assert!(fx.now() >= fx.leases.session().send_before());
    fx.answer(&[]);
    assert_eq!(fx.extend(1, prefix), None);
    assert_eq!(fx.create(2), Err(NoLease::Unavailable));
    assert_eq!(fx.drain().len(), 1);
    fx.answer(&[]);
    assert!(fx.extend(1, prefix).is_some());
    assert!(fx.create(2).is_ok());
}

/// A hypervisor suspends the machine, and none of its clocks advances.
#[test]
fn store_timestamp_reveals_undetected_pause() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    let batch = fx.drain().remove(0);
    fx.batches.clear();
    let StoreEvent::Batch(outcome) = fx.outcome(batch.sequence, true, &[]) else {
        panic!("a batch's outcome")
    };
    let stamp = outcome.stamp + std::time::Duration::from_secs(600);
    fx.entry(vec![StoreEvent::Batch(BatchOutcome { stamp, ..outcome })]);
    assert_eq!(
        fx.extend(1, prefix),
        None,
        "the store's time is not known here"
    );
    assert_eq!(fx.drain().len(), 1);
    fx.answer(&[]);
    assert!(fx.extend(1, prefix).is_some());
}

// Covers R6.
#[test]
fn superseded_session_only_extends() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    fx.entry(vec![StoreEvent::Superseded {
        by: Epoch(101),
        at: LogIndex(fx.index),
    }]);
    assert!(fx.notifications.contains(&Notification::Superseded));
    assert_eq!(fx.create(2), Err(NoLease::Unavailable));
    assert!(fx.extend(1, prefix).is_some());
    let batches = fx.drain();
    assert!(batches.iter().all(|batch| batch.requests.is_empty()));
    assert_eq!(batches[0].updates.len(), 1);
}

// Covers R6.
#[test]
fn superseded_session_sends_keepalives() {
    let mut fx = Fixture::ready();
    fx.entry(vec![StoreEvent::Superseded {
        by: Epoch(101),
        at: LogIndex(fx.index),
    }]);
    fx.settle();
    fx.ms += 121_000;
    assert_eq!(fx.drain().len(), 1);
}

// Covers FO-914.
#[test]
fn lapsed_session_is_flushed_then_replaced() {
    let mut fx = Fixture::ready();
    fx.create(1).unwrap();
    fx.drain();
    fx.create(2).unwrap();
    let batch = fx.batches.remove(0);
    let late = fx.outcome(batch.sequence, false, &[]);
    fx.entry(vec![late]);
    assert!(!fx.notifications.contains(&Notification::SessionOver));
    fx.drain();
    let batch = fx.batches.remove(0);
    assert_eq!(batch.updates.len(), 1);
    let late = fx.outcome(batch.sequence, false, &[]);
    fx.entry(vec![late]);
    assert!(fx.notifications.contains(&Notification::SessionOver));
    fx.disconnect();
    fx.connect();
    assert_eq!(fx.hellos.last().unwrap().resume_epoch, Epoch::NONE);
}

// Covers R4.
#[test]
fn raising_autonomy_does_not_revive_expired_deadline() {
    let mut fx = Fixture::ready();
    let prefix = delegate(&mut fx);
    fx.settle();
    fx.disconnect();
    fx.ms += 2 * HOUR;
    let key = binding(1, IaKind::Pd);
    let before = fx
        .leases
        .offer_extension(fx.now(), IaRef::of(&key), prefix, LifetimeHint::default())
        .expect("acknowledged time remains");
    let raised = network_with(|n| {
        n.version += 1;
        for p in &mut n.pools {
            p.autonomy_ms = u64::MAX;
        }
    });
    fx.welcome_with(ME, false, 0, &raised);
    assert!(
        autonomy_left(&fx).is_zero(),
        "the store may have acted on the old autonomy"
    );
    let after =
        fx.leases
            .offer_extension(fx.now(), IaRef::of(&key), prefix, LifetimeHint::default());
    assert!(after.is_none_or(|after| after.valid <= before.valid));
    fx.load_done(&[], &[]);
    fx.drain();
    fx.answer_all();
    assert!(!autonomy_left(&fx).is_zero());
}

/// A lapsed, disconnected session that has reported everything and has one lease.
fn lapsed_session() -> (Fixture, Prefix) {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    fx.ms += HOUR;
    fx.drain();
    let batch = fx.batches.remove(0);
    let late = fx.outcome(batch.sequence, false, &[]);
    fx.entry(vec![late]);
    assert!(fx.notifications.contains(&Notification::SessionOver));
    fx.disconnect();
    (fx, prefix)
}

// Covers FO-914.
#[test]
fn lapsed_session_promises_nothing_while_reopening() {
    let (mut fx, prefix) = lapsed_session();
    fx.ms += 600;
    assert!(
        fx.extend(1, prefix).is_none() && fx.remaining(1, prefix).is_none(),
        "a promise would have to be reported first"
    );
    fx.connect();
    assert_eq!(fx.hellos.last().unwrap().resume_epoch, Epoch::NONE);
}

// Covers FO-914.
#[test]
fn lapsed_session_extends_if_store_is_unreachable() {
    let (mut fx, prefix) = lapsed_session();
    fx.ms += 2001;
    assert!(fx.extend(1, prefix).is_some());
}

// Covers SV-210.
#[test]
fn stopping_session_does_not_answer_renewals() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    assert!(fx.remaining(1, prefix).is_some());
    fx.leases.start_shutdown(fx.now());
    assert_eq!(
        fx.remaining(1, prefix),
        None,
        "T1 and T2 would equal the remaining lifetime"
    );
}

// Covers R4.
#[test]
fn imported_lease_is_not_confirmed_beyond_full_expiry() {
    let mut fx = Fixture::ready();
    let mut imported = fx.record(address(200), 1, LeaseState::Active, fx.cluster());
    imported.preferred = Lifetime::from_wire(180 * 86_400);
    imported.valid = Lifetime::from_wire(365 * 86_400);
    imported.valid_until = fx.cluster().after_lifetime(imported.valid);
    fx.lease(&imported);

    fx.disconnect();
    let autonomy = fx.leases.own_network().pool(POOL).unwrap().autonomy;
    fx.ms += u64::try_from(autonomy.as_millis()).unwrap();
    let left = fx.remaining(1, address(200)).unwrap();
    assert!(left.valid.to_wire() <= 3600, "at most the MCLT");
    assert_eq!(left.preferred, left.valid, "not deprecated");

    fx.ms += HOUR;
    assert_eq!(
        fx.remaining(1, address(200)),
        None,
        "the store may have freed it"
    );
}

// Covers R4.
#[test]
fn imported_lease_of_a_removed_pool_is_not_confirmed_without_the_store() {
    let mut fx = Fixture::ready();
    let mut imported = fx.record(address(200), 1, LeaseState::Active, fx.cluster());
    imported.valid_until = fx
        .cluster()
        .after_lifetime(Lifetime::from_wire(365 * 86_400));
    fx.lease(&imported);
    fx.entry(vec![StoreEvent::Network(network_with(|wire| {
        wire.version = 2;
        let removed = wire.pools.remove(0);
        wire.relationships[0]
            .pools
            .retain(|name| *name != removed.name);
    }))]);
    assert!(fx.remaining(1, address(200)).is_some());
    fx.disconnect();
    fx.ms += 30 * 24 * HOUR;
    assert_eq!(
        fx.remaining(1, address(200)),
        None,
        "the store may have freed it"
    );
}

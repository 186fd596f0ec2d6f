//! Merging the store's records with this session's pending promises and releases.

use super::*;
use leasehold_proto::lease::LeaseExtra;

// Covers R2.
#[test]
fn dirty_promise_survives_expiry_event() {
    let mut fx = Fixture::ready();
    let record = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&record);
    fx.extend(9, address(200)).unwrap();
    let promised = fx.known(9, address(200)).valid_until;
    let expired = fx.record(address(200), 9, LeaseState::Expired, ClusterTime::ZERO);
    fx.lease(&expired);
    assert_eq!(fx.state(address(200)), Some(LeaseState::Active));
    assert!(fx.known(9, address(200)).valid_until >= promised);
    // A further promise is sent with the reviving one, no later than the acknowledgement of the expiry.
    assert!(fx.extend(9, address(200)).is_some());
    let batch = fx.drain().remove(0);
    assert_eq!(
        (batch.updates.len(), batch.acked_index),
        (1, LogIndex(fx.index))
    );
    fx.answer(&[]);
    assert_eq!(fx.state(address(200)), Some(LeaseState::Active));
    assert!(fx.extend(9, address(200)).is_some());
}

// Covers R2, FO-904.
#[test]
fn lease_revived_by_in_flight_promise_extends_through_outage() {
    let mut fx = Fixture::ready();
    let record = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&record);
    fx.extend(9, address(200)).unwrap();
    let first = fx.drain().remove(0);
    let expired = fx.record(address(200), 9, LeaseState::Expired, ClusterTime::ZERO);
    fx.lease(&expired);
    let expiry = LogIndex(fx.index);
    fx.ms += 200;
    let acknowledging = fx.drain().remove(0);
    assert!(acknowledging.acked_index >= expiry);
    // The connection drops, so it is unknown whether either batch arrived.
    fx.disconnect();
    for _ in 0..20 {
        fx.ms += HOUR / 2;
        assert!(fx.extend(9, address(200)).is_some());
    }
    // The reviving promise is resent first, and later promises follow everything already sent.
    fx.batches.clear();
    fx.welcome(ME, true, first.sequence.0 - 1);
    let resent = fx.drain();
    assert_eq!((&resent[0], &resent[1]), (&first, &acknowledging));
    assert_eq!(resent[2].updates.len(), 1);
    assert!(resent[2].updates[0].valid_until > first.updates[0].valid_until);
    fx.answer_all();
    // Its next end is acknowledged after everything that was promised meanwhile.
    assert_eq!(fx.state(address(200)), Some(LeaseState::Active));
    fx.extend(9, address(200)).unwrap();
    fx.lease(&expired);
    let end = LogIndex(fx.index);
    for batch in fx.drain() {
        assert!(batch.acked_index < end || batch.updates.len() == 1);
    }
}

// Covers R2.
#[test]
fn released_lease_is_not_extended_despite_pending_promise() {
    let mut fx = Fixture::ready();
    let record = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&record);
    fx.extend(9, address(200)).unwrap();
    let released = fx.record(address(200), 9, LeaseState::Released, ClusterTime::ZERO);
    fx.lease(&released);
    assert_eq!(fx.extend(9, address(200)), None);
    let key = binding(9, IaKind::Na);
    assert!(
        fx.leases
            .remaining(fx.now(), IaRef::of(&key), address(200))
            .is_some()
    );
}

// Covers R2.
#[test]
fn refused_extension_reverts_to_store_record() {
    let mut fx = Fixture::ready();
    let record = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&record);
    fx.extend(9, address(200)).unwrap();
    let expired = fx.record(address(200), 9, LeaseState::Expired, ClusterTime::ZERO);
    fx.lease(&expired);
    fx.drain();
    fx.answer(&[(address(200), UpdateRefusal::UnknownPool)]);
    assert_eq!(fx.state(address(200)), Some(LeaseState::Expired));
    assert_eq!(fx.extend(9, address(200)), None);
}

// Covers R8.
#[test]
fn other_clients_committed_lease_wins() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    let theirs = fx.record(prefix, 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&theirs);
    assert_eq!(fx.leases.status(fx.now()).conflicts, 1);
    assert_eq!(
        fx.leases.records().binding_and_state(prefix).unwrap().0,
        &binding(9, IaKind::Na)
    );
    assert_eq!(fx.extend(1, prefix), None);
    fx.drain();
    assert!(fx.batches.iter().all(|batch| batch.updates.is_empty()));
    let status = fx.leases.status(fx.now());
    assert_eq!((status.dirty_leases, status.pools[0].slots_free), (0, 15));
}

// Covers R1.
#[test]
fn a_refused_creation_is_forgotten_and_counted() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.drain();
    fx.answer(&[(prefix, UpdateRefusal::NotGranted)]);
    assert_eq!(fx.state(prefix), None);
    assert_eq!(
        fx.leases.status(fx.now()).refused,
        [(UpdateRefusal::NotGranted, 1)]
    );
    assert!(!fx.leases.records().knows_client(LINK, duid(1).as_bytes()));
}

// Covers R8.
#[test]
fn conflicting_address_is_blocked_until_record_arrives() {
    let mut fx = Fixture::ready();
    let assigned: Vec<Prefix> = (0..16).map(|c| fx.create(c).unwrap().prefix).collect();
    fx.drain();
    fx.answer(&[(assigned[5], UpdateRefusal::OtherClient)]);
    assert_eq!(fx.extend(5, assigned[5]), None);
    assert_eq!(fx.create(77), Err(NoLease::Unavailable));
    let theirs = fx.record(assigned[5], 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&theirs);
    assert!(fx.extend(9, assigned[5]).is_some());
}

// Covers R2.
#[test]
fn a_release_refused_because_the_partner_extended_keeps_the_stores_record() {
    let mut fx = Fixture::ready();
    let record = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&record);
    fx.release(9, address(200));
    fx.drain();
    fx.lease(&record);
    assert_eq!(fx.state(address(200)), Some(LeaseState::Active));
    fx.answer(&[(address(200), UpdateRefusal::ChangedSince)]);
    assert_eq!(fx.state(address(200)), Some(LeaseState::Active));
    // If the Release was not sent yet, it is dropped.
    fx.release(9, address(200));
    fx.lease(&record);
    fx.ms += 200;
    assert!(fx.drain().iter().all(|batch| batch.updates.is_empty()));
}

/// The partner extends and then releases the lease, both before seeing this frontend's Release.
// Covers R2.
#[test]
fn overtaken_release_does_not_keep_lease_active() {
    let mut fx = Fixture::ready();
    let record = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&record);
    fx.release(9, address(200));
    fx.drain();
    fx.lease(&record);
    assert_eq!(fx.state(address(200)), Some(LeaseState::Active));
    let released = fx.record(address(200), 9, LeaseState::Released, ClusterTime::ZERO);
    fx.lease(&released);
    assert_eq!(fx.state(address(200)), Some(LeaseState::Released));
    let key = binding(9, IaKind::Na);
    assert_eq!(
        fx.leases.remaining(fx.now(), IaRef::of(&key), address(200)),
        None
    );
}

// Covers R2.
#[test]
fn accepted_release_waits_for_free_event() {
    let mut fx = Fixture::ready();
    let prefix = fx.create(1).unwrap().prefix;
    fx.settle();
    fx.release(1, prefix);
    let batch = fx.drain().remove(0);
    fx.batches.clear();
    let outcome = fx.outcome(batch.sequence, true, &[]);
    let released = Lease {
        epoch: ME,
        version: LogIndex(fx.index + 1),
        ..fx.record(prefix, 1, LeaseState::Released, ClusterTime::ZERO)
    };
    fx.entry(vec![outcome, StoreEvent::Lease(Arc::new(released))]);
    assert_eq!(fx.state(prefix), Some(LeaseState::Released));
    assert_eq!(fx.leases.status(fx.now()).pools[0].slots_free, 15);
    let free = fx.record(prefix, 1, LeaseState::Free, ClusterTime::ZERO);
    fx.lease(&free);
    assert_eq!(fx.leases.status(fx.now()).pools[0].slots_free, 16);
}

#[test]
fn older_version_is_ignored() {
    let mut fx = Fixture::ready();
    let active = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&active);
    let stale = Lease {
        version: LogIndex(3),
        ..fx.record(address(200), 8, LeaseState::Free, ClusterTime::ZERO)
    };
    fx.entry(vec![StoreEvent::Lease(Arc::new(stale))]);
    assert_eq!(
        fx.leases.records().binding_and_state(address(200)).unwrap(),
        (&binding(9, IaKind::Na), LeaseState::Active)
    );
}

/// A disconnected frontend sends a client its key, then learns that the partner adopted the lease earlier. That
/// record's extra fields must not be mistaken for the latest (soak seed 1795452413311).
#[test]
fn reported_extra_fields_survive_older_store_record() {
    let mut fx = Fixture::ready();
    let extra = |reconfigure| Some(LeaseExtra::new(None, reconfigure, None));
    let key = binding(9, IaKind::Na);
    fx.lease(&fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO));
    fx.leases
        .extend(
            fx.now(),
            IaRef::of(&key),
            address(200),
            LifetimeHint::default(),
            extra(true),
            &mut ReplyEffects::default(),
        )
        .unwrap();
    assert_eq!(fx.drain()[0].updates[0].extra, extra(true));
    let mut before = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    before.extra = extra(false);
    fx.lease(&before);
    fx.answer(&[]);
    assert!(
        fx.leases.extra_of(address(200)).unwrap().reconfigure(),
        "the store has the key flag now"
    );
}

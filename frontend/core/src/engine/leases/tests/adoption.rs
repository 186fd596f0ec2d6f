//! R7: adoptions are requested in the session's batches, and are not promises.

use super::*;
use leasehold_proto::lease::UpdateKind;

/// A frontend whose partner owns the second range.
fn fixture() -> Fixture {
    let mut fx = Fixture::ready();
    let theirs = fx.range(POOL, 1, PARTNER, false);
    fx.entry(vec![StoreEvent::Range(theirs)]);
    fx.settle();
    fx
}

fn adopt(fx: &mut Fixture, client: u8, prefix: Prefix) -> bool {
    let key = binding(client, IaKind::Na);
    fx.leases.adopt(
        fx.now(),
        IaRef::of(&key),
        prefix,
        LifetimeHint::default(),
        None,
    )
}

// Covers R7.
#[test]
fn adopts_only_unrecorded_leases_in_other_sessions_ranges() {
    let mut fx = fixture();
    let older_self = fx.range(POOL, 2, Epoch(99), false);
    fx.entry(vec![StoreEvent::Range(older_self)]);
    assert!(adopt(&mut fx, 1, address(16)));
    assert!(adopt(&mut fx, 2, address(32)));
    assert!(!adopt(&mut fx, 3, address(0)), "own range");
    assert!(!adopt(&mut fx, 3, address(64)), "unowned range");
    let lapsed = fx.record(address(17), 3, LeaseState::Free, ClusterTime::ZERO);
    fx.lease(&lapsed);
    assert!(!adopt(&mut fx, 3, address(17)), "it had a record");
    let prefix: Prefix = "2001:db8:1:1000::/56".parse().unwrap();
    assert!(!adopt(&mut fx, 3, prefix), "another kind");
}

// Covers R7.
#[test]
fn pending_adoption_requests_mclt_and_has_no_record() {
    let mut fx = fixture();
    assert!(adopt(&mut fx, 1, address(16)));
    assert!(adopt(&mut fx, 1, address(16)), "already pending");
    let batch = fx.drain().remove(0);
    assert_eq!(batch.updates.len(), 1);
    let update = &batch.updates[0];
    assert_eq!(
        (update.kind, update.valid),
        (UpdateKind::Adopt, Lifetime::from_wire(3600))
    );
    assert_eq!(fx.state(address(16)), None);
    assert_eq!(fx.leases.status(fx.now()).dirty_leases, 0);
    fx.answer(&[]);
    // The batch outcome alone is enough to record the adoption.
    assert_eq!(fx.known(1, address(16)).acked_until, update.ack_until);
    assert_eq!(
        fx.extend(1, address(16)).unwrap().valid,
        Lifetime::from_wire(2 * DAY_SECS)
    );
    assert!(fx.notifications.contains(&Notification::Decided {
        link: LINK,
        duid: duid(1)
    }));
}

// Covers R7.
#[test]
fn refused_adoption_leaves_no_state() {
    let mut fx = fixture();
    assert!(adopt(&mut fx, 1, address(16)));
    fx.drain();
    fx.answer(&[(address(16), UpdateRefusal::NotAdopted)]);
    assert_eq!(fx.state(address(16)), None);
    assert!(!fx.leases.records().knows_client(LINK, duid(1).as_bytes()));
    let status = fx.leases.status(fx.now());
    assert_eq!(status.refused, [(UpdateRefusal::NotAdopted, 1)]);
    assert_eq!((status.adopted, status.adoptions_in_flight), (0, 0));
}

// Covers R7.
#[test]
fn queued_adoption_is_dropped_if_record_arrives() {
    let mut fx = fixture();
    assert!(adopt(&mut fx, 1, address(16)));
    let partners = fx.record(address(16), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&partners);
    assert!(fx.drain().iter().all(|batch| batch.updates.is_empty()));
    assert_eq!(fx.leases.status(fx.now()).adoptions_in_flight, 0);
}

// Covers R7.
#[test]
fn adoption_does_not_overwrite_streamed_record() {
    let mut fx = fixture();
    assert!(adopt(&mut fx, 1, address(16)));
    fx.drain();
    let another = fx.record(address(16), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&another);
    fx.answer(&[(address(16), UpdateRefusal::NotAdopted)]);
    assert_eq!(
        fx.leases
            .records()
            .binding_and_state(address(16))
            .unwrap()
            .0,
        &binding(9, IaKind::Na)
    );
    assert_eq!(fx.extend(1, address(16)), None);
}

// Covers R7.
#[test]
fn session_end_and_shutdown_drop_adoptions() {
    let mut fx = fixture();
    assert!(adopt(&mut fx, 1, address(16)));
    fx.drain();
    fx.disconnect();
    fx.batches.clear();
    fx.welcome(Epoch(101), false, 0);
    assert_eq!(fx.leases.status(fx.now()).adoptions_in_flight, 0);
    assert!(fx.drain().iter().all(|batch| batch.updates.is_empty()));
    let mut fx = fixture();
    assert!(adopt(&mut fx, 1, address(16)));
    fx.leases.start_shutdown(fx.now());
    assert!(!adopt(&mut fx, 2, address(18)));
    assert!(fx.drain().iter().all(|batch| batch.updates.is_empty()));
}

// Covers R7.
#[test]
fn resent_adoption_is_identical_and_settles_once() {
    let mut fx = fixture();
    assert!(adopt(&mut fx, 1, address(16)));
    let sent = fx.drain().remove(0);
    fx.disconnect();
    assert!(!adopt(&mut fx, 2, address(18)), "not while disconnected");
    fx.batches.clear();
    fx.welcome(ME, true, sent.sequence.0 - 1);
    assert_eq!(fx.drain()[0], sent);
    fx.answer_all();
    assert_eq!(fx.leases.status(fx.now()).adopted, 1);
    assert!(fx.extend(1, address(16)).is_some());
}

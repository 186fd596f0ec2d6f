//! R2 and R6: which leases a superseded session may still extend. The store frees the others without waiting for it.

use super::*;
use leasehold_model::session::{RefusalReason, Refused};

/// Streams a lease that the partner has just committed.
fn partner_lease(fx: &mut Fixture, n: u128, client: u8) -> Prefix {
    let record = fx.record(address(n), client, LeaseState::Active, ClusterTime::ZERO);
    let created = LogIndex(fx.index + 1);
    fx.lease(&Lease { created, ..record });
    address(n)
}

fn supersede(fx: &mut Fixture) {
    let at = LogIndex(fx.index + 1);
    fx.entry(vec![StoreEvent::Superseded { by: Epoch(101), at }]);
}

fn remaining(fx: &Fixture, client: u8, prefix: Prefix) -> Option<LeaseTerms> {
    let key = binding(client, IaKind::Na);
    fx.leases.remaining(fx.now(), IaRef::of(&key), prefix)
}

// Covers R2.
#[test]
fn superseded_session_does_not_extend_newer_leases() {
    let mut fx = Fixture::ready();
    let before = partner_lease(&mut fx, 200, 9);
    supersede(&mut fx);
    let after = partner_lease(&mut fx, 201, 10);
    assert!(fx.extend(9, before).is_some());
    assert_eq!(fx.extend(10, after), None);
    // The remaining lifetime is withheld too, because the address may be reassigned before it runs out.
    assert_eq!(remaining(&fx, 10, after), None);
    // A new assignment of a previously known address also counts as a new lease.
    let free = fx.record(before, 9, LeaseState::Free, ClusterTime::ZERO);
    fx.drain();
    fx.answer_all();
    fx.lease(&free);
    partner_lease(&mut fx, 200, 9);
    assert_eq!(fx.extend(9, before), None);
}

// Covers R2.
#[test]
fn superseded_session_extends_its_own_earlier_leases() {
    let mut fx = Fixture::ready();
    let reported = fx.create(1).unwrap().prefix;
    fx.settle();
    let unreported = fx.create(2).unwrap().prefix;
    supersede(&mut fx);
    for client_and_prefix in [(1, reported), (2, unreported)] {
        assert!(
            fx.extend(client_and_prefix.0, client_and_prefix.1)
                .is_some()
        );
    }
    // Although committed later, the lease counts as created when the session was superseded.
    fx.settle();
    assert!(fx.extend(2, unreported).is_some());
}

// Covers R2.
#[test]
fn looked_up_lease_is_not_extended_until_stream_catches_up() {
    let mut fx = Fixture::new();
    fx.welcome(ME, false, 0);
    fx.drain();
    fx.answer_all();

    let duid = duid(9);
    let index = LogIndex(fx.index + 5);
    let ahead = Lease {
        created: index,
        version: index,
        ..fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO)
    };
    let leases = vec![Arc::new(ahead)];
    fx.apply(FromStore::ClientLeases {
        link: LINK,
        duid,
        leases,
        index,
    });
    assert_eq!(fx.extend(9, address(200)), None);

    fx.index += 4;
    fx.entry(vec![]);
    assert!(fx.extend(9, address(200)).is_some());
}

// Covers R2.
#[test]
fn session_refused_as_superseded_extends_streamed_leases() {
    let mut fx = Fixture::ready();
    let before = partner_lease(&mut fx, 200, 9);
    fx.disconnect();
    fx.connect();
    let detail = String::new();
    fx.apply(FromStore::Refused(Refused {
        reason: RefusalReason::Superseded,
        detail,
        leader_address: None,
    }));
    assert!(fx.extend(9, before).is_some());
    assert_eq!(fx.create(3), Err(NoLease::Unavailable));
}

// Covers R2.
#[test]
fn a_refused_release_does_not_drop_a_later_promise() {
    let mut fx = Fixture::ready();
    let record = fx.record(address(200), 9, LeaseState::Active, ClusterTime::ZERO);
    fx.lease(&record);
    fx.release(9, address(200));
    fx.drain();

    // The partner's extension overtakes the Release, and the client then renews here.
    fx.lease(&record);
    fx.extend(9, address(200)).unwrap();
    fx.answer(&[(address(200), UpdateRefusal::ChangedSince)]);

    fx.ms += 200;
    let reported: usize = fx.drain().iter().map(|batch| batch.updates.len()).sum();
    assert_eq!(reported, 1);
}

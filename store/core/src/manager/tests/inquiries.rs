//! R7: routing of inquiries about unrecorded leases.

use super::world::{World, id};
use leasehold_model::session::{FromStore, Inquiry, ToStore};
use leasehold_proto::types::Epoch;

/// Sends an inquiry from `fe-b` without committing anything.
fn inquire(w: &mut World, address: u8) -> Inquiry {
    let claimed = w.promise(address);
    let binding = claimed.binding;
    let prefix = claimed.prefix;
    let pool = claimed.pool;
    let inquiry = Inquiry {
        extra: None,
        binding,
        prefix,
        pool,
        may_assign: true,
        is_returning: false,
        requester: Epoch::NONE,
    };
    w.send(id(2), ToStore::Inquire(inquiry.clone()));
    inquiry
}

/// Takes the inquiries and denials sent to a connection.
fn received(w: &mut World, n: u64) -> Vec<FromStore> {
    let mut all = w.take(id(n));
    all.retain(|message| matches!(message, FromStore::Inquire(_) | FromStore::Denied(_)));
    all
}

/// Two serving partners; `fe-a` owns the first sixteen addresses.
fn pair() -> (World, Epoch, Epoch) {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let b = w.open(id(2), "fe-b");
    w.request_range(id(1), a, 1);
    w.take(id(2));
    (w, a, b)
}

// Covers R7.
#[test]
fn inquiry_goes_to_range_owner_and_denial_is_forwarded() {
    let (mut w, _, b) = pair();
    let inquiry = inquire(&mut w, 5);
    assert_eq!(received(&mut w, 1), [], "a later batch must commit first");
    w.batch(id(2), b, 1, |_| {});
    assert_eq!(received(&mut w, 1), []);
    w.commit();
    let forwarded = Inquiry {
        requester: b,
        ..inquiry
    };
    assert_eq!(received(&mut w, 1), [FromStore::Inquire(forwarded.clone())]);
    assert_eq!(received(&mut w, 2), []);
    w.send(id(1), ToStore::Denied(forwarded.clone()));
    assert_eq!(received(&mut w, 2), [FromStore::Denied(forwarded)]);
}

// Covers R7, FO-905.
#[test]
fn store_denies_only_after_confirming_leadership() {
    let (mut w, a, b) = pair();
    let earlier = w.promise(3);
    w.batch(id(2), b, 1, |_| {});
    let inquiry = inquire(&mut w, 200);
    w.commit();
    assert_eq!(received(&mut w, 2), [], "the batch predates the inquiry");
    w.batch(id(2), b, 2, |_| {});
    w.commit();
    assert_eq!(
        received(&mut w, 2),
        [FromStore::Denied(Inquiry {
            requester: b,
            ..inquiry
        })]
    );
    // If the address is recorded for another client, the store denies it without consulting the range owner.
    w.batch(id(1), a, 2, |batch| batch.updates.push(earlier));
    w.commit();
    let mut another = inquire(&mut w, 3);
    another.binding.iaid = leasehold_proto::types::Iaid(99);
    w.send(id(2), ToStore::Inquire(another.clone()));
    w.batch(id(2), b, 3, |_| {});
    w.commit();
    assert_eq!(
        received(&mut w, 2),
        [FromStore::Denied(Inquiry {
            requester: b,
            ..another
        })],
        "the recorded binding is not denied"
    );
}

// Covers R7.
#[test]
fn no_response_if_range_owner_is_unreachable() {
    let (mut w, _, b) = pair();
    w.disconnect(id(1));
    inquire(&mut w, 5);
    w.batch(id(2), b, 1, |_| {});
    w.commit();
    assert_eq!(received(&mut w, 2), [], "the range owner is disconnected");
    // A new session gets different ranges, and this one is closed.
    w.open(id(3), "fe-a");
    inquire(&mut w, 5);
    w.batch(id(2), b, 2, |_| {});
    w.commit();
    assert_eq!((received(&mut w, 2), received(&mut w, 3)), (vec![], vec![]));
}

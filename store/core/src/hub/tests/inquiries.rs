//! Leases of which there is no record: who is asked, and when the store answers itself (R7).

use super::world::{World, id};
use leasehold_proto::session::{FromStore, Inquiry, ToStore};
use leasehold_proto::words::Epoch;

/// `fe-b` asks about an address; the store has committed nothing since.
fn asks(w: &mut World, address: u8) -> Inquiry {
    let claimed = w.promise(address);
    let (binding, prefix, pool) = (claimed.binding, claimed.prefix, claimed.pool);
    let inquiry = Inquiry { binding, prefix, pool, may_give: true, asker: Epoch::NONE };
    w.say(id(2), ToStore::Inquire(inquiry.clone()));
    inquiry
}

/// Inquiries and denials among what a connection was sent.
fn heard(w: &mut World, n: u64) -> Vec<FromStore> {
    let mut all = w.take(id(n));
    all.retain(|message| matches!(message, FromStore::Inquire(_) | FromStore::Denied(_)));
    all
}

/// Both serve, and `fe-a` owns the first sixteen addresses.
fn pair() -> (World, Epoch, Epoch) {
    let mut w = World::new();
    let (a, b) = (w.open(id(1), "fe-a"), w.open(id(2), "fe-b"));
    w.request_range(id(1), a, 1);
    w.take(id(2));
    (w, a, b)
}

#[test]
fn r7_the_owner_of_the_range_is_asked_and_its_answer_passed_on() {
    let (mut w, _, b) = pair();
    let inquiry = asks(&mut w, 5);
    assert_eq!(heard(&mut w, 1), [], "a batch that follows is to be committed first");
    w.batch(id(2), b, 1, |_| {});
    assert_eq!(heard(&mut w, 1), []);
    w.commit();
    let asked = Inquiry { asker: b, ..inquiry };
    assert_eq!(heard(&mut w, 1), [FromStore::Inquire(asked.clone())]);
    assert_eq!(heard(&mut w, 2), []);
    w.say(id(1), ToStore::Denied(asked.clone()));
    assert_eq!(heard(&mut w, 2), [FromStore::Denied(asked)]);
}

#[test]
fn r7_fo_905_where_nobody_can_have_promised_it_the_store_says_so_once_it_is_sure_to_lead() {
    let (mut w, a, b) = pair();
    let earlier = w.promise(3);
    w.batch(id(2), b, 1, |_| {});
    let inquiry = asks(&mut w, 200);
    w.commit();
    assert_eq!(heard(&mut w, 2), [], "that batch was on its way before");
    w.batch(id(2), b, 2, |_| {});
    w.commit();
    assert_eq!(heard(&mut w, 2), [FromStore::Denied(Inquiry { asker: b, ..inquiry })]);
    // If the record gives the address to another client, the store answers by itself and asks no owner of the range.
    w.batch(id(1), a, 2, |batch| batch.updates.push(earlier));
    w.commit();
    let mut another = asks(&mut w, 3);
    another.binding.iaid = leasehold_proto::words::Iaid(99);
    w.say(id(2), ToStore::Inquire(another.clone()));
    w.batch(id(2), b, 3, |_| {});
    w.commit();
    assert_eq!(
        heard(&mut w, 2),
        [FromStore::Denied(Inquiry { asker: b, ..another })],
        "its own it has read of"
    );
}

#[test]
fn r7_who_cannot_be_asked_is_not_answered_for() {
    let (mut w, _, b) = pair();
    w.disconnect(id(1));
    asks(&mut w, 5);
    w.batch(id(2), b, 1, |_| {});
    w.commit();
    assert_eq!(heard(&mut w, 2), [], "its owner is not heard");
    // Its next session has other ranges: this one is closed.
    w.open(id(3), "fe-a");
    asks(&mut w, 5);
    w.batch(id(2), b, 2, |_| {});
    w.commit();
    assert_eq!((heard(&mut w, 2), heard(&mut w, 3)), (vec![], vec![]));
}

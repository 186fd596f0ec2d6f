//! When reservations begin and end.

use super::{INSIDE, OUTSIDE, duid, host, serving};
use crate::machine::Command;
use crate::machine::tests::lab::{Lab, address, ending_at};
use leasehold_proto::host::Access::{Nobody, Only, Open};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::lease::UpdateKind::{Adopt, Decline, Promise, Release};
use leasehold_proto::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, Prefix};

fn with_owner() -> (Lab, Epoch) {
    let mut lab = Lab::new();
    let a = lab.open("a");
    lab.grant(a, 1);
    (lab, a)
}

#[test]
fn r10_a_reservation_waits_only_for_the_owner_of_its_range() {
    let (mut lab, a) = with_owner();
    for (name, client, at) in [("owned", 1, INSIDE), ("unowned", 2, 0x1f), ("outside", 3, OUTSIDE)] {
        lab.put(host(name, client, at)).unwrap();
    }
    assert_eq!([INSIDE, 0x1f, OUTSIDE].map(|at| lab.access(at)), [Nobody, Open, Open].map(Some));
    lab.acknowledge(a);
    assert_eq!(lab.access(INSIDE), Some(Open));
    assert_eq!(lab.reserved(INSIDE).bounds.to_wire(), (300_000, 600));
    assert_eq!(lab.promise(a, address(INSIDE), 4).err(), Some(UpdateRefusal::NotGranted));
}

#[test]
fn r10_a_silent_owner_is_waited_for_until_it_is_dead_even_if_its_pool_has_shrunk() {
    for last in [0x1f, 0x11] {
        let (mut lab, _) = with_owner();
        lab.configure(&ending_at(last));
        lab.put(host("printer", 1, 0x13)).unwrap();
        assert_eq!(lab.waits(address(0x13)), ["a 367360"]);
        assert_eq!(lab.changes_at(0x13, 367_360), Some(Open));
    }
}

#[test]
fn r10_a_lease_that_was_untold_keeps_the_reservation_from_everybody_else_until_it_is_free() {
    let (mut lab, a) = with_owner();
    lab.put(host("printer", 1, INSIDE)).unwrap();
    lab.promise(a, address(INSIDE), 2).unwrap();
    lab.acknowledge(a);
    assert_eq!(lab.waits(address(INSIDE)), ["lease 67060"]);
    lab.pass(67);
    assert_eq!((lab.state(address(INSIDE)), lab.access(INSIDE)), (LeaseState::Expired, Some(Only(duid(2)))));
    lab.acknowledge(a);
    assert_eq!(lab.access(INSIDE), Some(Open));
}

#[test]
fn r10_a_client_does_not_wait_for_itself() {
    let (mut lab, a) = with_owner();
    lab.promise(a, address(INSIDE), 1).unwrap();
    lab.put(host("printer", 1, INSIDE)).unwrap();
    assert_eq!(lab.access(INSIDE), Some(Only(duid(1))));
    lab.tell_now(a, Promise, INSIDE, 1);
    lab.pass_with(a, 120);
    assert_eq!((lab.access(INSIDE), lab.fixed_state(INSIDE)), (Some(Open), LeaseState::Active));
    lab.put(v1::Host { interface_id: "p".into(), ..host("printer", 1, INSIDE) }).unwrap();
    assert_eq!(lab.access(INSIDE), Some(Only(duid(1))));
    lab.tell_now(a, Promise, INSIDE, 1);
    lab.acknowledge(a);
    assert_eq!(lab.access(INSIDE), Some(Open));
}

#[test]
fn r10_another_host_waits_for_the_longest_promise() {
    let (mut lab, a, b) = serving(host("printer", 1, OUTSIDE));
    let early = lab.fixed(Promise, OUTSIDE, 1);
    lab.wait(10);
    lab.tell_now(a, Promise, OUTSIDE, 1);
    lab.put(host("printer", 2, OUTSIDE)).unwrap();
    lab.tell_fixed(b, early.clone());
    lab.all_read([a, b]);
    assert_eq!(lab.waits(address(OUTSIDE)), ["lease 617600"]);
    assert_eq!(lab.changes_at(OUTSIDE, 617_600), Some(Open));
    lab.tell_fixed(b, early);
    assert_eq!(lab.reserved(OUTSIDE).lease, None, "a promise from before the wait changes nothing");
}

#[test]
fn r10_the_end_waits_for_autonomy_and_lifetime_of_a_session_that_does_not_acknowledge() {
    let (mut lab, a, b) = serving(host("printer", 1, OUTSIDE));
    lab.remove_host("printer").unwrap();
    lab.acknowledge(a);
    // It cannot hear of this extension without hearing of the end. And it is not forgotten once it is superseded.
    lab.wait(100);
    lab.grant(b, 0);
    lab.open("b");
    assert_eq!(lab.waits(address(OUTSIDE)), ["b 907900"]);
    assert_eq!(lab.changes_at(OUTSIDE, 907_900), None);
}

#[test]
fn r10_a_session_that_was_superseded_before_the_beginning_is_not_waited_for() {
    let (mut lab, _) = with_owner();
    lab.open("a");
    lab.put(host("printer", 1, OUTSIDE)).unwrap();
    lab.remove_host("printer").unwrap();
    assert_eq!(lab.access(OUTSIDE), None);
}

#[test]
fn r10_a_prefix_waits_for_an_overlapping_one_that_ends() {
    let [wide, narrow] = ["2001:db9::/56", "2001:db9:0:10::/60"].map(|text| text.parse::<Prefix>().unwrap());
    let router =
        |client, prefix: Prefix| v1::Host { fixed: vec![prefix.into()], ..host("router", client, 0) };
    for (old, new) in [(wide, narrow), (narrow, wide)] {
        let (mut lab, a, b) = serving(router(1, old));
        lab.put(router(2, new)).unwrap();
        // The link has no pool of prefixes, so the default autonomy and lifetime count: 52 hours together.
        assert_eq!(lab.waits(new), [format!("{old} 187394200")]);
        lab.all_read([a, b]);
        lab.pass(0);
        let left: Vec<_> = lab.machine.reservations_above(None).map(|r| (r.prefix, &r.access)).collect();
        assert_eq!(left, [(new, &Open)]);
    }
}

#[test]
fn r10_a_release_counts_only_for_its_client_and_if_no_partner_has_promised_since() {
    let (mut lab, a, b) = serving(host("printer", 1, OUTSIDE));
    let (promise, release) = (lab.fixed(Promise, OUTSIDE, 1), lab.fixed(Release, OUTSIDE, 1));
    lab.tell_now(b, Promise, OUTSIDE, 1);
    let renewed = lab.tell_fixed(a, promise.clone());
    assert!(!renewed.events.iter().any(|e| matches!(e.event, StoreEvent::Host(_))));
    lab.tell_fixed(a, release);
    lab.tell_now(a, Release, OUTSIDE, 2);
    assert_eq!(lab.fixed_state(OUTSIDE), LeaseState::Active);
    lab.tell_now(a, Release, OUTSIDE, 1);
    assert_eq!(lab.fixed_state(OUTSIDE), LeaseState::Released);
    // A promise that was untold undoes the release, and a Decline does not shorten the wait.
    lab.remove_host("printer").unwrap();
    lab.tell_fixed(b, promise);
    lab.all_read([a, b]);
    lab.tell_now(a, Decline, OUTSIDE, 1);
    assert_eq!(lab.waits(address(OUTSIDE)), ["lease 607600"]);
    lab.tell_now(a, Release, OUTSIDE, 1);
    assert_eq!(lab.access(OUTSIDE), None);
}

#[test]
fn r10_an_operator_overrides_the_lease_and_sessions_that_are_gone_but_no_present_one() {
    let (mut lab, a, b) = serving(host("printer", 1, OUTSIDE));
    lab.tell_now(b, Promise, OUTSIDE, 1);
    lab.open("b");
    lab.remove_host("printer").unwrap();
    assert_eq!(lab.waits(address(OUTSIDE)), ["lease 607600", "a 907900", "b 907900"]);
    lab.apply(vec![Command::FreeLease(address(OUTSIDE))]);
    assert_eq!(lab.waits(address(OUTSIDE)), ["a 907900"]);
    lab.acknowledge(a);
    assert_eq!(lab.access(OUTSIDE), None);
}

/// The owner of the range may have given it to another client since, and not told the store.
#[test]
fn r10_a_former_fixed_lease_is_not_adopted() {
    for (ranges_before, ranges_after) in [(2, 0), (0, 2)] {
        let (mut lab, a, b) = serving(host("printer", 1, INSIDE));
        (0..ranges_before).for_each(|_| drop(lab.grant(a, 1)));
        lab.tell_now(a, Promise, INSIDE, 1);
        lab.tell_now(a, Release, INSIDE, 1);
        lab.remove_host("printer").unwrap();
        lab.all_read([a, b]);
        (0..ranges_after).for_each(|_| drop(lab.grant(a, 1)));
        assert_eq!(lab.access(INSIDE), None);
        assert_eq!(lab.tell(b, lab.update(Adopt, address(INSIDE), 1)).err(), Some(UpdateRefusal::NotAdopted));
        assert_eq!(lab.tell(b, lab.update(Adopt, address(INSIDE + 4), 2)).err(), None, "another range");
    }
}

#[test]
fn r10_a_reservation_that_is_taken_back_waits_only_for_a_lease_that_was_replaced() {
    let (mut lab, a) = with_owner();
    lab.promise(a, address(INSIDE), 2).unwrap();
    for (next_client, access) in [(3, None), (2, Some(Nobody))] {
        lab.put(host("printer", 1, INSIDE)).unwrap();
        lab.promise(a, address(INSIDE + u16::from(next_client)), next_client).unwrap();
        lab.remove_host("printer").unwrap();
        lab.acknowledge(a);
        assert_eq!(lab.access(INSIDE), access);
    }
    assert_eq!(lab.changes_at(INSIDE, 67_060), None);
}

#[test]
fn r10_a_release_does_not_end_what_another_duid_of_the_host_was_promised() {
    let (mut lab, a, _) = serving(host("printer", 1, OUTSIDE));
    lab.tell_now(a, Promise, OUTSIDE, 1);
    for (secs, state) in [(0, LeaseState::Active), (700, LeaseState::Released)] {
        for _ in 0..secs / 100 {
            lab.pass(100);
            lab.acknowledge(a);
        }
        lab.tell_now(a, Promise, OUTSIDE, 2);
        lab.tell_now(a, Release, OUTSIDE, 2);
        assert_eq!(lab.fixed_state(OUTSIDE), state);
    }
}

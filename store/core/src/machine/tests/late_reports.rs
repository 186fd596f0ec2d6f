//! R2 and R4: updates that arrive after their session's deadline, or after their lease has ended.

use super::fixture::{AUTONOMY_SECS, Fixture, MCLT_SECS, VALID_SECS, address, ending_at, network};
use crate::machine::Audience;
use crate::machine::format::{FORMAT_VERSION, STEP_MAX};
use leasehold_model::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::lease::{LeaseExtra, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::types::Iaid;

/// A session has then fully expired for new leases, but not for acknowledged ones.
const PAST_MCLT_SECS: u64 = AUTONOMY_SECS + 2 * MCLT_SECS as u64;

// Covers R4.
#[test]
fn a_late_extension_is_accepted_until_the_acknowledged_time() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    fx.advance(PAST_MCLT_SECS);
    assert_eq!(
        fx.promise(a, address(0x11), 2).unwrap_err(),
        UpdateRefusal::Fenced
    );
    assert_eq!(fx.state(address(0x10)), LeaseState::Expired);

    let applied = fx.promise(a, address(0x10), 1).unwrap();
    assert_eq!(
        (fx.state(address(0x10)), fx.machine.counters().reactivated),
        (LeaseState::Active, 1)
    );
    let event = applied
        .events
        .iter()
        .find(|e| matches!(e.event, StoreEvent::Lease(_)))
        .unwrap();
    assert!(
        matches!(event.audience, Audience::Relationship(_)),
        "the sender has seen it expire"
    );
}

// Covers R4, R6.
#[test]
fn a_newer_lease_does_not_delay_the_fencing_of_a_superseded_session() {
    for (format, refusal) in [
        (2, None),
        (3, Some(UpdateRefusal::Fenced)),
        (5, Some(UpdateRefusal::Fenced)),
    ] {
        let mut fx = Fixture::new();
        fx.format = format;
        let old = fx.open("a");
        fx.acknowledge(old);
        let new = fx.open("a");
        fx.grant(new, 1);
        fx.promise(new, address(0x10), 1).unwrap();
        fx.advance(PAST_MCLT_SECS);
        assert_eq!(
            fx.promise(old, address(0x10), 1).err(),
            refusal,
            "format {format}"
        );
    }
}

// Covers R2.
#[test]
fn ended_lease_waits_for_a_superseded_session_whose_first_batch_is_late() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let b = fx.open("b");
    fx.grant(b, 1);
    fx.promise(b, address(0x10), 1).unwrap();
    fx.open("a");
    fx.report(b, fx.update(UpdateKind::Release, address(0x10), 1))
        .unwrap();
    let first = fx.batch(old);
    fx.send(first);

    for mut replica in [fx.restarted(), fx] {
        replica.acknowledge(b);
        assert_eq!(replica.state(address(0x10)), LeaseState::Released);
        replica.advance_with(b, PAST_MCLT_SECS + u64::from(VALID_SECS));
        assert_eq!(replica.state(address(0x10)), LeaseState::Free);
    }
}

/// A restarted replica defers all blocked leases at once. One that did so in steps would free others later.
// Covers R2.
#[test]
fn leases_being_freed_are_deferred_at_once_if_a_first_batch_is_late() {
    let first = 0x1000;
    let last = 0x1000 + 3 * u16::try_from(STEP_MAX).unwrap() - 1;
    let mut network = ending_at(last);
    network.pools[0].first = address(first).bits().to_be_bytes().to_vec();
    network.pools[0].range_bits = Some(10);
    let mut fx = Fixture::new();
    fx.configure(&network);
    let old = fx.open("a");
    let b = fx.open("b");
    fx.grant(b, 6);
    for kind in [UpdateKind::Promise, UpdateKind::Release] {
        let mut batch = fx.batch(b);
        for at in first..=last {
            let mut update = fx.update(kind, address(at), 1);
            update.binding.iaid = Iaid(at.into());
            batch.updates.push(update);
        }
        assert!(fx.send(batch).0.refused.is_empty());
    }
    fx.open("a");
    fx.acknowledge(b);
    assert_eq!(fx.state(address(first)), LeaseState::Free);

    let late = fx.batch(old);
    fx.send(late);
    assert_eq!(fx.state(address(last)), LeaseState::Released);
    assert!(fx.machine.next_due().unwrap() > fx.now(), "no step remains");
}

// Covers R12.
#[test]
fn the_nonce_of_the_last_batch_is_recorded() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let mut batch = fx.batch(a);
    batch.nonce = 77;
    fx.send(batch);
    assert_eq!(fx.restarted().machine.session(a).unwrap().applied_nonce, 77);
}

#[test]
fn longer_durations_do_not_turn_an_ended_promise_into_a_conflict() {
    for (format, refusal) in [(5, UpdateRefusal::OtherClient), (6, UpdateRefusal::Fenced)] {
        let mut fx = Fixture::new();
        fx.format = format;
        let old = fx.open("a");
        fx.grant(old, 1);
        let late = fx.update(UpdateKind::Promise, address(0x10), 1);
        fx.advance(PAST_MCLT_SECS);

        let new = fx.open("b");
        fx.grant(new, 1);
        fx.promise(new, address(0x10), 2).unwrap();
        let mut longer = network();
        longer.pools[0].mclt_secs = 10 * MCLT_SECS;
        fx.configure(&longer);

        assert_eq!(fx.report(old, late).err(), Some(refusal));
    }
}

#[test]
fn the_time_of_a_contact_stays_with_its_interface() {
    // What is reported, and what the lease then has. An update omits an unchanged interface.
    let steps = [
        (("ppp1", 5000), ("ppp1", 5000)),
        (("", 6000), ("ppp1", 6000)),
        (("", 5500), ("ppp1", 6000)),
        (("ppp1", 0), ("ppp1", 6000)),
        (("ppp0", 4000), ("ppp0", 4000)),
        (("ppp2", u64::MAX), ("ppp2", 9000)),
    ];

    for format in [6, FORMAT_VERSION] {
        let mut fx = Fixture::in_format(format);
        fx.unix_ms = 9000;
        let a = fx.open("a");
        fx.grant(a, 1);

        for ((interface, contact_unix_ms), expected) in steps {
            let update = LeaseUpdate {
                contact_unix_ms,
                extra: LeaseExtra::with_server_interface(None, interface),
                ..fx.update(UpdateKind::Promise, address(0x10), 1)
            };
            fx.report(a, update).unwrap();

            let lease = fx.restarted().lease(address(0x10));
            let expected_ms = if format == 6 { 0 } else { expected.1 };
            assert_eq!(
                LeaseExtra::server_interface(lease.extra.as_ref()),
                expected.0
            );
            assert_eq!(lease.contact_unix_ms, expected_ms);
        }

        // A later contact at an unknown time outdates the recorded one.
        fx.advance_with(a, 1);
        fx.promise(a, address(0x10), 1).unwrap();
        assert_eq!(fx.lease(address(0x10)).contact_unix_ms, 0);
    }
}

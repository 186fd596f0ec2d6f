//! When reservations start and end.

use super::{INSIDE, OUTSIDE, duid, host, serving};
use crate::machine::Command;
use crate::machine::tests::fixture::{Fixture, address, ending_at, network};
use leasehold_model::host::Access::{Nobody, Only, Open};
use leasehold_model::session::{StoreEvent, UpdateRefusal};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::lease::UpdateKind::{Adopt, Decline, Promise, Release};
use leasehold_proto::types::{Epoch, Prefix};
use leasehold_proto::v1;

fn with_owner() -> (Fixture, Epoch) {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    (fx, a)
}

// Covers R10.
#[test]
fn a_reservation_waits_only_for_the_owner_of_its_range() {
    let (mut fx, a) = with_owner();
    for (name, client, at) in [
        ("owned", 1, INSIDE),
        ("unowned", 2, 0x1f),
        ("outside", 3, OUTSIDE),
    ] {
        fx.put(host(name, client, at)).unwrap();
    }
    assert_eq!(
        [INSIDE, 0x1f, OUTSIDE].map(|at| fx.access(at)),
        [Nobody, Open, Open].map(Some)
    );
    fx.acknowledge(a);
    assert_eq!(fx.access(INSIDE), Some(Open));
    assert_eq!(fx.reserved(INSIDE).bounds.to_wire(), (300_000, 600));
    assert_eq!(
        fx.promise(a, address(INSIDE), 4).err(),
        Some(UpdateRefusal::NotGranted)
    );
}

// Covers R10.
#[test]
fn reservation_waits_for_silent_owners_full_expiry_even_after_shrink() {
    for last in [0x1f, 0x11] {
        let (mut fx, _) = with_owner();
        fx.configure(&ending_at(last));
        fx.put(host("printer", 1, 0x13)).unwrap();
        assert_eq!(fx.obstacles(address(0x13)), ["a 367360"]);
        assert_eq!(fx.changes_at(0x13, 367_360), Some(Open));
    }
}

// Covers R10.
#[test]
fn late_reported_lease_blocks_reservation_until_freed() {
    let (mut fx, a) = with_owner();
    fx.put(host("printer", 1, INSIDE)).unwrap();
    fx.promise(a, address(INSIDE), 2).unwrap();
    fx.acknowledge(a);
    assert_eq!(fx.obstacles(address(INSIDE)), ["lease 67060"]);
    fx.advance(67);
    assert_eq!(
        (fx.state(address(INSIDE)), fx.access(INSIDE)),
        (LeaseState::Expired, Some(Only(duid(2))))
    );
    fx.acknowledge(a);
    assert_eq!(fx.access(INSIDE), Some(Open));
}

// Covers R10.
#[test]
fn a_client_does_not_wait_for_itself() {
    let (mut fx, a) = with_owner();
    fx.promise(a, address(INSIDE), 1).unwrap();
    fx.put(host("printer", 1, INSIDE)).unwrap();
    assert_eq!(fx.access(INSIDE), Some(Only(duid(1))));
    fx.report_now(a, Promise, INSIDE, 1);
    fx.advance_with(a, 120);
    assert_eq!(
        (fx.access(INSIDE), fx.fixed_state(INSIDE)),
        (Some(Open), LeaseState::Active)
    );
    fx.put(v1::Host {
        interface_id: "p".into(),
        ..host("printer", 1, INSIDE)
    })
    .unwrap();
    assert_eq!(fx.access(INSIDE), Some(Only(duid(1))));
    fx.report_now(a, Promise, INSIDE, 1);
    fx.acknowledge(a);
    assert_eq!(fx.access(INSIDE), Some(Open));
}

// Covers R10.
#[test]
fn another_host_waits_for_the_longest_promise() {
    let (mut fx, a, b) = serving(host("printer", 1, OUTSIDE));
    let early = fx.fixed(Promise, OUTSIDE, 1);
    fx.wait(10);
    fx.report_now(a, Promise, OUTSIDE, 1);
    fx.put(host("printer", 2, OUTSIDE)).unwrap();
    fx.report_fixed(b, early.clone());
    fx.acknowledge_all([a, b]);
    assert_eq!(fx.obstacles(address(OUTSIDE)), ["lease 617600"]);
    assert_eq!(fx.changes_at(OUTSIDE, 617_600), Some(Open));
    fx.report_fixed(b, early);
    assert_eq!(
        fx.reserved(OUTSIDE).lease,
        None,
        "a promise from before the wait changes nothing"
    );
}

// Covers R10.
#[test]
fn the_end_waits_for_autonomy_and_lifetime_of_a_session_that_does_not_acknowledge() {
    let (mut fx, a, b) = serving(host("printer", 1, OUTSIDE));
    fx.remove_host("printer").unwrap();
    fx.acknowledge(a);
    // The session cannot see this extension without first seeing the removal. Being superseded does not end the wait
    // for it.
    fx.wait(100);
    fx.grant(b, 0);
    fx.open("b");
    assert_eq!(fx.obstacles(address(OUTSIDE)), ["b 907900"]);
    assert_eq!(fx.changes_at(OUTSIDE, 907_900), None);
}

// Covers R10.
#[test]
fn session_superseded_before_reservation_does_not_block_it() {
    let (mut fx, _) = with_owner();
    fx.open("a");
    fx.put(host("printer", 1, OUTSIDE)).unwrap();
    fx.remove_host("printer").unwrap();
    assert_eq!(fx.access(OUTSIDE), None);
}

// Covers R10.
#[test]
fn a_prefix_waits_for_an_overlapping_one_that_ends() {
    let [wide, narrow] =
        ["2001:db9::/56", "2001:db9:0:10::/60"].map(|text| text.parse::<Prefix>().unwrap());
    let router = |client, prefix: Prefix| v1::Host {
        fixed: vec![prefix.into()],
        ..host("router", client, 0)
    };
    for (old, new) in [(wide, narrow), (narrow, wide)] {
        let (mut fx, a, b) = serving(router(1, old));
        fx.put(router(2, new)).unwrap();
        // The link has no prefix pool, so the default autonomy and lifetime apply: 52 hours in total.
        assert_eq!(fx.obstacles(new), [format!("{old} 187394200")]);
        fx.acknowledge_all([a, b]);
        fx.advance(0);
        let left: Vec<_> = fx
            .machine
            .reservations_above(None)
            .map(|r| (r.prefix, &r.access))
            .collect();
        assert_eq!(left, [(new, &Open)]);
    }
}

// Covers R10.
#[test]
fn a_release_counts_only_for_its_client_and_if_no_partner_has_promised_since() {
    let (mut fx, a, b) = serving(host("printer", 1, OUTSIDE));
    let promise = fx.fixed(Promise, OUTSIDE, 1);
    let release = fx.fixed(Release, OUTSIDE, 1);

    fx.report_now(b, Promise, OUTSIDE, 1);
    let renewed = fx.report_fixed(a, promise.clone());
    assert!(
        !renewed
            .events
            .iter()
            .any(|e| matches!(e.event, StoreEvent::Host(_)))
    );

    fx.report_fixed(a, release);
    fx.report_now(a, Release, OUTSIDE, 2);
    assert_eq!(fx.fixed_state(OUTSIDE), LeaseState::Active);
    fx.report_now(a, Release, OUTSIDE, 1);
    assert_eq!(fx.fixed_state(OUTSIDE), LeaseState::Released);

    // A late promise undoes the release, and a Decline does not shorten the wait.
    fx.remove_host("printer").unwrap();
    fx.report_fixed(b, promise);
    fx.acknowledge_all([a, b]);
    fx.report_now(a, Decline, OUTSIDE, 1);
    assert_eq!(fx.obstacles(address(OUTSIDE)), ["lease 607600"]);
    fx.report_now(a, Release, OUTSIDE, 1);
    assert_eq!(fx.access(OUTSIDE), None);
}

// Covers R10.
#[test]
fn override_skips_lease_and_terminated_sessions_but_not_active_ones() {
    let (mut fx, a, b) = serving(host("printer", 1, OUTSIDE));
    fx.report_now(b, Promise, OUTSIDE, 1);
    fx.open("b");
    fx.remove_host("printer").unwrap();
    assert_eq!(
        fx.obstacles(address(OUTSIDE)),
        ["lease 607600", "a 907900", "b 907900"]
    );
    fx.apply(vec![Command::FreeLease(address(OUTSIDE))]);
    assert_eq!(fx.obstacles(address(OUTSIDE)), ["a 907900"]);
    fx.acknowledge(a);
    assert_eq!(fx.access(OUTSIDE), None);
}

/// The range owner may have reassigned the address without reporting it.
// Covers R10.
#[test]
fn a_former_fixed_lease_is_not_adopted() {
    for (ranges_before, ranges_after) in [(2, 0), (0, 2)] {
        let (mut fx, a, b) = serving(host("printer", 1, INSIDE));
        (0..ranges_before).for_each(|_| drop(fx.grant(a, 1)));
        fx.report_now(a, Promise, INSIDE, 1);
        fx.report_now(a, Release, INSIDE, 1);
        fx.remove_host("printer").unwrap();
        fx.acknowledge_all([a, b]);
        (0..ranges_after).for_each(|_| drop(fx.grant(a, 1)));
        assert_eq!(fx.access(INSIDE), None);
        assert_eq!(
            fx.report(b, fx.update(Adopt, address(INSIDE), 1)).err(),
            Some(UpdateRefusal::NotAdopted)
        );
        assert_eq!(
            fx.report(b, fx.update(Adopt, address(INSIDE + 4), 2)).err(),
            None,
            "another range"
        );
    }
}

// Covers R10.
#[test]
fn cancelled_reservation_waits_only_for_replaced_lease() {
    let (mut fx, a) = with_owner();
    fx.promise(a, address(INSIDE), 2).unwrap();
    for (next_client, access) in [(3, None), (2, Some(Nobody))] {
        fx.put(host("printer", 1, INSIDE)).unwrap();
        fx.promise(a, address(INSIDE + u16::from(next_client)), next_client)
            .unwrap();
        fx.remove_host("printer").unwrap();
        fx.acknowledge(a);
        assert_eq!(fx.access(INSIDE), access);
    }
    assert_eq!(fx.changes_at(INSIDE, 67_060), None);
}

// Covers R10.
#[test]
fn release_does_not_end_promise_to_hosts_other_duid() {
    let (mut fx, a, _) = serving(host("printer", 1, OUTSIDE));
    fx.report_now(a, Promise, OUTSIDE, 1);
    for (secs, state) in [(0, LeaseState::Active), (700, LeaseState::Released)] {
        for _ in 0..secs / 100 {
            fx.advance(100);
            fx.acknowledge(a);
        }
        fx.report_now(a, Promise, OUTSIDE, 2);
        fx.report_now(a, Release, OUTSIDE, 2);
        assert_eq!(fx.fixed_state(OUTSIDE), state);
    }
}

// Covers R10.
#[test]
fn the_end_waits_for_a_session_that_was_superseded_during_an_earlier_wait() {
    let (mut fx, a, b) = serving(host("printer", 1, OUTSIDE));
    fx.report_now(a, Promise, OUTSIDE, 1);
    let on_port = v1::Host {
        interface_id: "p".into(),
        ..host("printer", 1, OUTSIDE)
    };
    fx.put(on_port).unwrap();

    // The session may serve the current client during the wait, and never report it.
    fx.acknowledge(b);
    fx.open("b");
    fx.report_now(a, Release, OUTSIDE, 1);
    fx.acknowledge(a);
    assert_eq!(fx.access(OUTSIDE), Some(Open));

    fx.remove_host("printer").unwrap();
    fx.acknowledge(a);
    assert_eq!(fx.obstacles(address(OUTSIDE)), ["b 907900"]);
}

// Covers R10.
#[test]
fn the_end_waits_for_a_frontend_until_it_knows_that_it_has_left_the_link() {
    for (has_acknowledged, expected) in [(false, &["b 907900"][..]), (true, &[])] {
        let (mut fx, a, b) = serving(host("printer", 1, OUTSIDE));
        let mut without_b = network();
        without_b.relationships[0].secondary.clear();
        fx.configure(&without_b);
        if has_acknowledged {
            fx.acknowledge(b);
        }

        fx.remove_host("printer").unwrap();
        fx.acknowledge(a);

        assert_eq!(fx.obstacles(address(OUTSIDE)), expected);
    }
}

#[test]
fn the_history_gets_the_first_renewal_of_a_pool_lease_after_its_reservation() {
    let (mut fx, session) = with_owner();
    fx.promise(session, address(INSIDE), 1).unwrap();
    fx.put(host("printer", 1, INSIDE)).unwrap();
    fx.acknowledge(session);
    fx.report_now(session, Promise, INSIDE, 1);
    fx.remove_host("printer").unwrap();
    fx.report_now(session, Release, INSIDE, 1);
    fx.acknowledge(session);
    fx.take_changes();

    for _ in 0..2 {
        fx.tick();
        fx.promise(session, address(INSIDE), 1).unwrap();
    }
    assert_eq!(fx.take_changes(), [v1::ChangeKind::Renewed]);
}

#[test]
fn moving_a_reserved_lease_to_another_pool_is_no_renewal() {
    let (mut fx, session) = with_owner();
    fx.promise(session, address(INSIDE), 1).unwrap();
    fx.put(host("printer", 1, INSIDE)).unwrap();
    fx.acknowledge(session);
    fx.report_now(session, Promise, INSIDE, 1);
    fx.take_changes();
    let former_pool = fx.lease(address(INSIDE)).pool;

    let mut changed = network();
    changed.pools[0].range_bits = Some(1);
    fx.configure(&changed);
    fx.acknowledge(session);
    fx.advance(1);

    assert_ne!(fx.lease(address(INSIDE)).pool, former_pool);
    assert_eq!(fx.take_changes(), []);
}

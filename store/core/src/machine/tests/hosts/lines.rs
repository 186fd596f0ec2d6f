//! Reservations on a link with `identify_by`: which line has them (R10), and which promises are conflicts (R8).

use super::{INSIDE, OUTSIDE, duid, host, port};
use crate::machine::Command;
use crate::machine::tests::fixture::{Fixture, address, network};
use leasehold_model::host::Access::{Nobody, Only, Open};
use leasehold_proto::lease::UpdateKind::{Adopt, Promise, Release};
use leasehold_proto::lease::{LeaseExtra, LeaseState, LeaseUpdate, RelayData, UpdateKind};
use leasehold_proto::types::{Duid, Epoch};
use leasehold_proto::v1::{self, ChangeKind};

#[derive(Clone, Copy)]
struct Router {
    client: u8,
    relay: u8,
    port: [u8; 2],
}

const FIRST: Router = Router {
    client: 1,
    relay: 1,
    port: *b"p1",
};
const REPLACEMENT: Router = Router { client: 2, ..FIRST };
/// Its port has the same name, but is behind another relay.
const STRANGER: Router = Router {
    client: 3,
    relay: 2,
    ..FIRST
};

impl Router {
    fn extra(self) -> LeaseExtra {
        let peer = [self.client; 16];
        let header = [&[12, 0][..], &[self.relay; 16], &peer].concat();
        let interface_id = [&[0, 18, 0, 2][..], &self.port].concat();
        let relay = RelayData {
            peer_address: peer.into(),
            relay_chain: &[header, interface_id].concat(),
            relay_source: Some((std::net::Ipv6Addr::LOCALHOST, 547)),
        };
        LeaseExtra::new(Some(relay), false, None)
    }

    /// An update of the fixed lease at [`OUTSIDE`].
    fn update(self, fx: &Fixture, kind: UpdateKind) -> LeaseUpdate {
        LeaseUpdate {
            extra: Some(self.extra()),
            ..fx.fixed(kind, OUTSIDE, self.client)
        }
    }

    fn report(self, fx: &mut Fixture, epoch: Epoch, kind: UpdateKind) {
        fx.report_fixed(epoch, self.update(fx, kind));
    }
}

fn identify_by_port(fx: &mut Fixture) {
    let mut network = network();
    network.links[0].identify_by = "interface_id".into();
    fx.configure(&network);
}

/// The first session has reported a fixed lease for [`FIRST`], which the second has not seen.
fn leased(host: v1::Host) -> (Fixture, Epoch, Epoch) {
    let mut fx = Fixture::new();
    identify_by_port(&mut fx);
    let a = fx.open("a");
    let b = fx.open("b");
    fx.put(host).unwrap();
    fx.acknowledge_all([a, b]);

    FIRST.report(&mut fx, a, Promise);
    (fx, a, b)
}

/// [`FIRST`] has the pool lease at [`INSIDE`], on a link without `identify_by`.
fn with_pool_lease() -> (Fixture, Epoch) {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);

    let mut promise = fx.update(Promise, address(INSIDE), FIRST.client);
    promise.extra = Some(FIRST.extra());
    fx.report(a, promise).unwrap();
    (fx, a)
}

/// The router whose line has a reservation, unless the lease shows that.
fn holder(fx: &Fixture, at: u16) -> Option<Duid> {
    let holder = fx.reserved(at).holder.as_ref()?;
    Some(holder.binding.duid.clone())
}

// Covers R10.
#[test]
fn another_lines_claim_does_not_interrupt_a_valid_lease() {
    let (mut fx, _, b) = leased(port("p1", OUTSIDE));

    STRANGER.report(&mut fx, b, Adopt);

    assert_eq!(fx.access(OUTSIDE), Some(Open));
    assert_eq!(
        fx.machine.contender_for(address(OUTSIDE)),
        Some(&duid(STRANGER.client))
    );
}

// Covers R10.
#[test]
fn a_released_reservation_opens_only_to_the_line_that_claimed_it() {
    let (mut fx, a, b) = leased(port("p1", OUTSIDE));
    FIRST.report(&mut fx, a, Release);

    STRANGER.report(&mut fx, b, Adopt);
    fx.acknowledge_all([a, b]);
    assert_eq!(fx.access(OUTSIDE), Some(Open));
    assert_eq!(holder(&fx, OUTSIDE), Some(duid(STRANGER.client)));

    STRANGER.report(&mut fx, b, Promise);
    assert_eq!(holder(&fx, OUTSIDE), None, "the lease shows the line");
}

/// That line may have an unreported fixed lease.
// Covers R10.
#[test]
fn a_reservation_stays_with_the_line_that_could_use_it_during_its_wait() {
    let by_pseudo_duid = |duid: &[u8]| v1::Host {
        duid: duid.to_vec(),
        ..host("line", 0, INSIDE)
    };

    for (host, expected) in [
        (port("p1", INSIDE), Some(duid(FIRST.client))),
        (port("p2", INSIDE), None),
        (by_pseudo_duid(b"\0\0p1"), Some(duid(FIRST.client))),
        (by_pseudo_duid(b"\0\0p2"), None),
        (by_pseudo_duid(b"\0\0p10"), None),
        (
            by_pseudo_duid(b"\0\0p1-hash-of-a-relay"),
            Some(duid(FIRST.client)),
        ),
        (by_pseudo_duid(b"\0\0p10-hash-of-a-relay"), None),
    ] {
        let (mut fx, a) = with_pool_lease();
        identify_by_port(&mut fx);

        fx.put(host.clone()).unwrap();
        fx.advance_with(a, 120);

        assert_eq!(fx.access(INSIDE), Some(Open));
        assert_eq!(holder(&fx, INSIDE), expected, "{host:?}");
    }
}

// Covers R10.
#[test]
fn a_reservation_stays_with_its_client_if_lines_are_introduced_during_its_wait() {
    for is_reported in [false, true] {
        let (mut fx, a) = with_pool_lease();
        fx.put(port("p1", INSIDE)).unwrap();
        assert_eq!(holder(&fx, INSIDE), None);
        if is_reported {
            fx.report_now(a, Promise, INSIDE, FIRST.client);
        }

        identify_by_port(&mut fx);
        fx.advance_with(a, 120);

        let expected = (!is_reported).then(|| duid(FIRST.client));
        assert_eq!(fx.access(INSIDE), Some(Open));
        assert_eq!(holder(&fx, INSIDE), expected);
        assert_eq!(fx.reserved(INSIDE).lease.is_some(), is_reported);
    }
}

// Covers R10.
#[test]
fn a_waiting_reservation_follows_the_newest_router_on_its_line() {
    let (mut fx, _, b) = leased(port("p1", OUTSIDE));
    let unreported = REPLACEMENT.update(&fx, Promise);
    fx.put(host("p1", FIRST.client, OUTSIDE)).unwrap();

    fx.report_fixed(b, unreported);

    assert_eq!(fx.access(OUTSIDE), Some(Only(duid(REPLACEMENT.client))));
    assert_eq!(holder(&fx, OUTSIDE), Some(duid(REPLACEMENT.client)));
}

// Covers R10.
#[test]
fn a_release_does_not_end_a_late_reported_promise_to_an_earlier_router() {
    let (mut fx, a, b) = leased(port("p1", OUTSIDE));
    FIRST.report(&mut fx, a, Release);
    let unreported = FIRST.update(&fx, Promise);
    fx.wait(10);
    REPLACEMENT.report(&mut fx, a, Promise);

    fx.report_fixed(b, unreported);
    REPLACEMENT.report(&mut fx, a, Release);

    assert_eq!(fx.fixed_state(OUTSIDE), LeaseState::Active);
}

#[test]
fn a_new_duid_ends_the_previous_assignment_of_a_line_but_not_of_a_machine() {
    let by_pseudo_duid = v1::Host {
        duid: b"\0\0p1".to_vec(),
        ..host("line", 0, OUTSIDE)
    };
    let replaced = [ChangeKind::Ended, ChangeKind::Leased];

    for (host, expected) in [
        (port("p1", OUTSIDE), &replaced[..]),
        (by_pseudo_duid, &replaced[..]),
        (host("laptop", 1, OUTSIDE), &[ChangeKind::Leased][..]),
    ] {
        let (mut fx, a, _) = leased(host);
        fx.take_changes();

        REPLACEMENT.report(&mut fx, a, Promise);

        assert_eq!(fx.take_changes(), expected);
    }
}

#[test]
fn only_a_timely_renewal_by_the_same_router_continues_an_assignment() {
    for (router, secs, continues) in [
        (FIRST, 60, true),
        (FIRST, 600, false),
        (REPLACEMENT, 60, false),
    ] {
        let (mut fx, a, _) = leased(port("p1", OUTSIDE));
        let start = fx.now();

        fx.advance_with(a, secs);
        router.report(&mut fx, a, Promise);

        let lease = fx.reserved(OUTSIDE).lease.as_ref().unwrap();
        assert_eq!(lease.state_since, if continues { start } else { fx.now() });
    }
}

#[test]
fn freeing_a_fixed_lease_ends_its_assignment_in_the_history() {
    let (mut fx, _, _) = leased(port("p1", OUTSIDE));

    fx.apply(vec![Command::FreeLease(address(OUTSIDE))]);

    assert_eq!(fx.take_changes(), [ChangeKind::Leased, ChangeKind::Ended]);
}

// Covers R8.
#[test]
fn a_promise_to_another_line_conflicts_only_with_an_unseen_active_lease() {
    let conflicts_after = |prepare: fn(&mut Fixture, Epoch, Epoch)| {
        let (mut fx, a, b) = leased(port("p1", OUTSIDE));
        prepare(&mut fx, a, b);
        STRANGER.report(&mut fx, b, Promise);
        fx.machine.conflicts().count()
    };

    assert_eq!(conflicts_after(|_, _, _| {}), 1);
    assert_eq!(conflicts_after(|fx, _, b| drop(fx.acknowledge(b))), 0);
    assert_eq!(conflicts_after(|fx, _, b| FIRST.report(fx, b, Promise)), 0);
    assert_eq!(conflicts_after(|fx, a, _| FIRST.report(fx, a, Release)), 0);
    assert_eq!(conflicts_after(|fx, _, _| fx.format = 5), 0);
}

// Covers R8.
#[test]
fn two_duids_of_one_machine_are_not_a_conflict() {
    let (mut fx, _, b) = leased(host("laptop", 1, OUTSIDE));

    STRANGER.report(&mut fx, b, Promise);

    assert_eq!(fx.machine.conflicts().count(), 0);
}

// Covers R8.
#[test]
fn a_late_promise_to_a_former_host_is_a_conflict_after_a_wrong_override() {
    let (mut fx, a, b) = leased(host("printer", FIRST.client, OUTSIDE));
    let unreported = FIRST.update(&fx, Promise);
    fx.open("b");

    fx.put(host("printer", STRANGER.client, OUTSIDE)).unwrap();
    fx.apply(vec![Command::FreeLease(address(OUTSIDE))]);
    fx.acknowledge(a);
    STRANGER.report(&mut fx, a, Promise);

    fx.report_fixed(b, unreported);
    assert_eq!(fx.machine.counters().conflicts_two_clients, 1);
}

// Covers R10.
#[test]
fn a_released_pool_lease_opens_its_reservation_only_if_an_earlier_router_may_use_it() {
    for (last, expected) in [
        (FIRST, Nobody),
        (REPLACEMENT, Only(duid(REPLACEMENT.client))),
    ] {
        let (mut fx, a) = with_pool_lease();
        identify_by_port(&mut fx);
        fx.wait(10);

        for kind in [Promise, Release] {
            let mut update = fx.update(kind, address(INSIDE), last.client);
            update.extra = Some(last.extra());
            update.base_version = fx.index();
            fx.report(a, update).unwrap();
        }
        fx.put(port("p1", INSIDE)).unwrap();

        assert_eq!(fx.access(INSIDE), Some(expected));
    }
}

/// Routers on different lines may have the same DUID and IAID.
// Covers R10.
#[test]
fn a_claim_by_the_same_binding_removes_an_expired_lease_since_format_6() {
    for (format, is_removed) in [(5, false), (6, true)] {
        let (mut fx, a, _) = leased(host("router", FIRST.client, OUTSIDE));
        fx.advance_with(a, 660);

        fx.format = format;
        fx.report_now(a, Adopt, OUTSIDE, FIRST.client);

        assert_eq!(fx.reserved(OUTSIDE).lease.is_none(), is_removed);
    }
}

//! A client that solicits without a hint gets its previous lease, in whichever range that lies.

use super::{BOTH, LONG, TIMEOUT, boot, frontend, release, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::sabotage::{Mechanism, switch_off};
use leasehold_proto::types::Prefix;
use leasehold_sim::pair::{Client, Pair, STEP, network};
use leasehold_store_core::machine::Command;

const A: &str = "fe-a";
const B: &str = "fe-b";

fn site(prefixes: u32) -> Pair {
    let mut network = network(0, prefixes);
    network.links[0].rapid_commit = true;
    Pair::serving(network, &BOTH)
}

fn drain(pair: &mut Pair, name: &str, on: bool) {
    pair.command(Command::Drain {
        frontend: frontend(name),
        on,
    });
    pair.advance(secs(3));
}

/// A router that has its prefix from a range of the secondary.
fn served_by_secondary(pair: &mut Pair) -> (Client, Prefix) {
    let mut router = Client::with_prefix(1);
    let prefix = router
        .obtain_at(pair, Some(B), TIMEOUT)
        .expect("a Reply")
        .lease()
        .expect("a lease");
    pair.advance(secs(10));
    (router, prefix)
}

// Covers SV-363.
#[test]
#[ignore = "suite: system"]
fn released_or_expired_prefix_is_returned_from_every_range() {
    // Every pause up to the one after which the lease is free, and an expiry.
    for pause in (0..12).map(|steps| STEP * steps).chain([secs(60), LONG]) {
        for (is_drained, only, rapid_commit) in [
            (false, None, false),
            (false, None, true),
            (false, Some(A), false),
            (false, Some(A), true),
            (true, None, false),
            (true, None, true),
        ] {
            let mut pair = site(4096);
            let (mut router, prefix) = served_by_secondary(&mut pair);
            drain(&mut pair, B, is_drained);
            if pause < LONG {
                release(&mut pair, &mut router);
            }
            pair.idle(pause);
            router.forget();
            router.rapid_commit = rapid_commit;
            let reply = router.obtain_at(&mut pair, only, TIMEOUT).unwrap();
            assert_eq!(
                reply.lease(),
                Some(prefix),
                "{pause:?} {is_drained} {only:?} {rapid_commit}"
            );
            pair.advance(secs(3));
            assert_eq!(pair.state(prefix), Some(LeaseState::Active));
        }
    }
}

#[test]
fn reconnects_during_an_outage_use_no_new_prefix() {
    let mut pair = site(4096);
    let (mut router, prefix) = served_by_secondary(&mut pair);
    pair.set_store_up(false);
    for _ in 0..5 {
        release(&mut pair, &mut router);
        pair.advance(secs(5));
        assert_eq!(boot(&mut pair, &mut router), prefix);
    }
    pair.set_store_up(true);
    pair.advance(secs(3));
    assert_eq!(pair.state(prefix), Some(LeaseState::Active));
}

#[test]
fn the_owner_of_the_range_returns_a_free_prefix_without_the_store() {
    for cut in [&[A][..], &[B], &BOTH] {
        let mut pair = site(4096);
        let (mut router, prefix) = served_by_secondary(&mut pair);
        release(&mut pair, &mut router);
        pair.advance(secs(1));
        for name in cut {
            pair.cut(name);
        }
        pair.advance(secs(5));
        assert_eq!(boot(&mut pair, &mut router), prefix, "{cut:?}");
    }
}

#[test]
fn a_hint_for_another_free_prefix_still_counts() {
    let mut pair = site(4096);
    let (mut router, prefix) = served_by_secondary(&mut pair);
    let mut other = Client::with_prefix(2);
    other.exchange(&mut pair, msg::SOLICIT, TIMEOUT).unwrap();
    release(&mut pair, &mut router);
    pair.advance(secs(1));
    router.leases.clone_from(&other.leases);
    let reply = router.obtain(&mut pair, TIMEOUT).unwrap();
    assert!(reply.lease() == other.lease() && reply.lease() != Some(prefix));
}

/// In a pool of one, the secondary gives a router's free prefix to another client before the router returns at the
/// primary. The safeguard alone must prevent the duplicate.
fn assert_prevents_duplicate(
    safeguard: Mechanism,
    scenario: impl Fn(&mut Pair, &mut Client, &mut Client),
) {
    for off in [&[][..], &[safeguard]] {
        switch_off(off);
        let mut pair = site(1);
        let (mut router, prefix) = served_by_secondary(&mut pair);
        let mut other = Client::with_prefix(2);
        scenario(&mut pair, &mut router, &mut other);
        assert_eq!(other.lease(), Some(prefix));
        let regained = router.obtain_at(&mut pair, Some(A), secs(8));
        switch_off(&[]);
        assert_eq!(regained.is_some(), !off.is_empty(), "{off:?}");
    }
}

// Covers R7.
#[test]
fn the_store_does_not_return_a_prefix_that_its_owner_may_have_reassigned() {
    assert_prevents_duplicate(Mechanism::ReturnNeedsOwner, |pair, router, other| {
        release(pair, router);
        pair.advance(secs(1));
        pair.cut(B);
        other.obtain_at(pair, Some(B), TIMEOUT);
    });
}

// Covers R2.
#[test]
fn a_frontend_does_not_revive_a_lease_whose_end_it_has_acknowledged() {
    assert_prevents_duplicate(Mechanism::ReturnBeforeEnd, |pair, router, other| {
        pair.set_paused(B, true);
        release(pair, router);
        pair.advance(STEP * 30);
        pair.cut(A);
        pair.set_paused(B, false);
        other.obtain_at(pair, Some(B), TIMEOUT);
    });
}

/// The secondary loses the leader, and the next one reports the primary down, although that still serves clients.
#[test]
fn only_the_owner_answers_a_request_just_after_a_partition() {
    let mut pair = site(4096);
    let mut client = Client::with_prefix(1);
    client.exchange(&mut pair, msg::SOLICIT, TIMEOUT).unwrap();
    for name in BOTH {
        pair.cut(name);
    }
    pair.heal(B);
    pair.advance(secs(1));
    pair.take_replies();
    client.send(&mut pair, msg::REQUEST);
    pair.advance(secs(3));
    assert_eq!(
        Vec::from_iter(pair.take_replies().into_iter().map(|reply| reply.by)),
        [A]
    );
}

/// A superseded process may have given the lease back to its client, and hands nothing over.
#[test]
fn a_lease_whose_release_was_lost_with_the_store_is_not_withdrawn() {
    let mut pair = Pair::serving(network(0, 16), &BOTH);
    let mut router = Client::with_prefix(1);
    let prefix = boot(&mut pair, &mut router);

    let backup = pair.backup();
    pair.set_store_up(false);
    router.send(&mut pair, msg::RELEASE);
    pair.advance(secs(3));
    pair.restore(
        backup,
        leasehold_store_core::machine::RestoreOptions::default(),
    );
    pair.set_store_up(true);
    pair.advance(secs(10));

    router.leases = vec![(leasehold_proto::types::IaKind::Pd, prefix)];
    super::assert_renews(&mut pair, &mut router);
}

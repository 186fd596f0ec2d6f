//! Ending autonomy early by same-host proof (R6) or `declare-down` (R4), and which sessions block the freeing of a
//! lease.

use super::fixture::{AUTONOMY_SECS, Fixture, MCLT_SECS, VALID_SECS, address, frontend, network};
use crate::machine::{Applied, Command, DeclareRefusal, Outcome, RangeStatus};
use leasehold_model::session::{HostProof, StoreEvent, UpdateRefusal};
use leasehold_proto::lease::{LeaseState, UpdateKind};
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::types::{Epoch, RangeId};
use std::time::Duration;

const HOST: HostProof = HostProof {
    boot_id: [1; 16],
    lock_id: [2; 16],
    generation: 7,
};
/// The next process that holds the same lock.
const HOST_AGAIN: HostProof = HostProof {
    generation: 8,
    ..HOST
};
const OTHER_LOCK: HostProof = HostProof {
    lock_id: [3; 16],
    ..HOST_AGAIN
};

/// How long a session's last promise may remain valid, including the margin.
fn promise_secs() -> u64 {
    let mclt = u64::from(MCLT_SECS);
    mclt + Timing::default()
        .margin(Duration::from_secs(mclt))
        .as_secs()
}

fn status(fx: &Fixture, range: RangeId) -> RangeStatus {
    fx.machine
        .ranges()
        .find(|r| r.range == range)
        .map(|r| r.status)
        .unwrap()
}

fn declare(fx: &mut Fixture, name: &str) -> Applied {
    let newest = fx.machine.newest_epoch();
    fx.apply(vec![Command::DeclareDown {
        frontend: frontend(name),
        newest,
    }])
}

fn withdraw(fx: &mut Fixture, name: &str) -> Outcome {
    fx.apply(vec![Command::WithdrawDown {
        frontend: frontend(name),
    }])
    .outcomes
    .remove(0)
}

// Covers R6.
#[test]
fn restart_with_same_lock_proves_predecessor_terminated() {
    let mut fx = Fixture::new();
    let old = fx.open_on("a", Some(HOST));
    let range = fx.grant(old, 1)[0];
    fx.open_on("a", Some(HOST_AGAIN));
    assert_eq!(
        status(&fx, range),
        RangeStatus::Closed,
        "its last promises are still valid"
    );
    fx.advance(promise_secs() - 1);
    assert_eq!(status(&fx, range), RangeStatus::Closed);
    fx.advance(2);
    assert_eq!(
        status(&fx, range),
        RangeStatus::Free,
        "long before its autonomy would have ended"
    );
    assert!(promise_secs() < AUTONOMY_SECS);
}

// Covers R6.
#[test]
fn another_lock_or_none_proves_nothing() {
    // A proof with the same count comes from the same process: a late message, or a second session.
    let other_boot = HostProof {
        boot_id: [9; 16],
        ..HOST_AGAIN
    };
    let earlier = HostProof {
        generation: HOST.generation - 1,
        ..HOST
    };
    for host in [
        None,
        Some(OTHER_LOCK),
        Some(other_boot),
        Some(HOST),
        Some(earlier),
    ] {
        let mut fx = Fixture::new();
        let old = fx.open_on("a", Some(HOST));
        let range = fx.grant(old, 1)[0];
        fx.open_on("a", host);
        fx.advance(promise_secs() + 2);
        assert_eq!(status(&fx, range), RangeStatus::Closed, "{host:?}");
    }
    // Sessions without a proof show nothing about each other. Nor does the proof of another frontend.
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let range = fx.grant(old, 1)[0];
    fx.open("a");
    fx.open_on("b", Some(HOST));
    fx.advance(promise_secs() + 2);
    assert_eq!(status(&fx, range), RangeStatus::Closed);
}

// Covers R6.
#[test]
fn reported_leases_of_terminated_session_are_kept() {
    let mut fx = Fixture::new();
    let old = fx.open_on("a", Some(HOST));
    fx.grant(old, 1);
    fx.promise(old, address(0x10), 1).unwrap();
    let new = fx.open_on("a", Some(HOST_AGAIN));
    // A batch in flight when the process died is accepted until the session fully expires.
    fx.promise(old, address(0x11), 2).unwrap();
    fx.promise(new, address(0x10), 1).unwrap();
    assert_eq!(fx.state(address(0x10)), LeaseState::Active);
    fx.advance(promise_secs() + 2);
    assert_eq!(
        fx.promise(old, address(0x12), 3).unwrap_err(),
        UpdateRefusal::Fenced
    );
}

/// A released lease from a crashed session of `a`. All active sessions have acknowledged the release.
fn ended_lease_of_a_crashed_session(host: Option<HostProof>) -> (Fixture, Epoch) {
    let mut fx = Fixture::new();
    let old = fx.open_on("a", host);
    let b = fx.open("b");
    fx.grant(old, 1);
    fx.promise(old, address(0x10), 1).unwrap();

    let a = fx.open_on(
        "a",
        host.map(|held| HostProof {
            generation: held.generation + 1,
            ..held
        }),
    );
    fx.acknowledge(a);

    let mut release = fx.update(UpdateKind::Release, address(0x10), 1);
    release.base_version = fx.index();
    fx.report(b, release).unwrap();
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(
        fx.state(address(0x10)),
        LeaseState::Released,
        "the crashed session may have extended it"
    );
    (fx, b)
}

// Covers R2.
#[test]
fn host_proof_unblocks_leases_once_promises_run_out() {
    let acked = u64::from(VALID_SECS + MCLT_SECS);
    let margin = Timing::default()
        .margin(Duration::from_secs(acked + AUTONOMY_SECS))
        .as_secs();
    let (mut fx, b) = ended_lease_of_a_crashed_session(Some(HOST));
    fx.advance_with(b, acked + margin + 60);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

// Covers R2.
#[test]
fn superseded_session_does_not_block_later_assignments() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let b = fx.open("b");
    fx.grant(old, 1);
    let a = fx.open("a");

    let range = fx.grant(b, 1);
    assert_eq!(range.len(), 1);
    fx.promise(b, address(0x14), 1).unwrap();
    assert_eq!(fx.lease(address(0x14)).created, fx.index());

    let mut release = fx.update(UpdateKind::Release, address(0x14), 1);
    release.base_version = fx.index();
    fx.report(b, release).unwrap();
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(
        fx.state(address(0x14)),
        LeaseState::Free,
        "the old session never saw it"
    );
}

// Covers R2.
#[test]
fn superseded_session_blocks_its_own_assignments() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    let b = fx.open("b");
    fx.grant(old, 1);
    let a = fx.open("a");
    let superseded = fx.index();

    fx.promise(old, address(0x10), 1).unwrap();
    assert_eq!(fx.lease(address(0x10)).created, superseded);

    let mut release = fx.update(UpdateKind::Release, address(0x10), 1);
    release.base_version = fx.index();
    fx.report(b, release).unwrap();
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(fx.state(address(0x10)), LeaseState::Released);

    // The old session is still running and acknowledges the release.
    fx.acknowledge(old);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

// Covers R2.
#[test]
fn lease_stays_blocked_when_another_session_is_deleted() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let old = fx.open("b");
    fx.grant(a, 1);
    fx.promise(a, address(0x10), 1).unwrap();
    fx.acknowledge(old);
    let b = fx.open("b");

    let mut release = fx.update(UpdateKind::Release, address(0x10), 1);
    release.base_version = fx.index();
    fx.report(a, release).unwrap();
    fx.acknowledge(a);
    fx.acknowledge(b);
    assert_eq!(
        fx.state(address(0x10)),
        LeaseState::Released,
        "the old session may have extended it"
    );

    // A clean restart triggers a rescan of blocked leases.
    let mut last = fx.batch(a);
    last.closing = true;
    last.acked_index = fx.index();
    fx.send(last);
    let a = fx.open("a");
    for _ in 0..5 {
        fx.advance(1);
        fx.acknowledge(a);
        fx.acknowledge(b);
        assert_eq!(fx.state(address(0x10)), LeaseState::Released);
    }

    fx.acknowledge(old);
    assert_eq!(fx.state(address(0x10)), LeaseState::Free);
}

// Covers FO-704.
#[test]
fn declaring_a_frontend_down_ends_its_autonomy_now() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let range = fx.grant(a, 4)[0];
    assert_eq!(fx.grant(b, 1), []);

    assert_eq!(declare(&mut fx, "a").outcomes, [Outcome::Declared(vec![a])]);
    assert_eq!(status(&fx, range), RangeStatus::Closed);

    // The session is not extended, but its earlier promises are accepted while they may be valid.
    let batch = fx.batch(a);
    assert!(!fx.send(batch).0.extended);
    fx.promise(a, address(0x10), 1).unwrap();

    fx.advance(promise_secs() + 2);
    assert_eq!(fx.grant(b, 4).len(), 4);
    assert_eq!(
        fx.promise(a, address(0x11), 2).unwrap_err(),
        UpdateRefusal::Fenced
    );
    assert_eq!(
        declare(&mut fx, "a").outcomes,
        [Outcome::DeclareRefused(DeclareRefusal::NothingLeft)],
        "once is enough"
    );
}

// Covers FO-704.
#[test]
fn declare_down_spares_newer_sessions() {
    let mut fx = Fixture::new();
    let old = fx.open("a");
    fx.grant(old, 1);
    let newest = fx.machine.newest_epoch();
    let new = fx.open("a");
    let applied = fx.apply(vec![Command::DeclareDown {
        frontend: frontend("a"),
        newest,
    }]);
    assert_eq!(applied.outcomes, [Outcome::Declared(vec![old])]);
    assert!(!fx.grant(new, 1).is_empty());
}

// Covers FO-914.
#[test]
fn frontend_declared_down_returns_without_operator() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 1);
    declare(&mut fx, "a");
    let again = fx.open("a");
    assert_eq!(fx.grant(again, 1).len(), 1);
    let batch = fx.batch(again);
    assert!(fx.send(batch).0.extended);
}

// Covers FO-704.
#[test]
fn declaration_can_be_withdrawn_before_full_expiry() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let range = fx.grant(a, 1)[0];
    declare(&mut fx, "a");
    fx.advance(promise_secs() - 2);
    let applied = fx.apply(vec![Command::WithdrawDown {
        frontend: frontend("a"),
    }]);
    assert_eq!(applied.outcomes, [Outcome::Declared(vec![a])]);
    assert!(
        applied
            .events
            .iter()
            .any(|e| matches!(&e.event, StoreEvent::Range(r) if !r.closed))
    );
    assert_eq!(status(&fx, range), RangeStatus::Granted);
    fx.promise(a, address(0x10), 1).unwrap();
    let batch = fx.batch(a);
    assert!(
        fx.send(batch).0.extended,
        "still within its original deadline"
    );
    // Its autonomy ends as if there had been no declaration.
    fx.advance(promise_secs() + 2);
    assert_eq!(status(&fx, range), RangeStatus::Granted);
}

// Covers FO-704.
#[test]
fn declaration_cannot_be_withdrawn_after_full_expiry() {
    let mut fx = Fixture::new();
    assert_eq!(
        withdraw(&mut fx, "a"),
        Outcome::DeclareRefused(DeclareRefusal::NotDeclared)
    );
    assert_eq!(
        declare(&mut fx, "a").outcomes,
        [Outcome::DeclareRefused(DeclareRefusal::NoSession)],
        "nobody waits for it"
    );
    let a = fx.open("a");
    fx.grant(a, 1);
    declare(&mut fx, "a");
    fx.advance(promise_secs() + 2);
    assert_eq!(
        withdraw(&mut fx, "a"),
        Outcome::DeclareRefused(DeclareRefusal::TooLate)
    );
}

// Covers FO-704.
#[test]
fn unlimited_autonomy_waits_for_an_operator() {
    let mut fx = Fixture::new();
    let mut network = network();
    network.pools[0].autonomy_ms = u64::MAX;
    fx.configure(&network);
    let a = fx.open("a");
    let range = fx.grant(a, 1)[0];
    fx.open("a");
    for _ in 0..20 {
        fx.advance(86_400);
    }
    assert_eq!(status(&fx, range), RangeStatus::Closed);
    declare(&mut fx, "a");
    // The margin grows with the time since the session's last batch.
    fx.advance(promise_secs() + 20 * 86_400 / 1000 + 2);
    assert_eq!(status(&fx, range), RangeStatus::Free);
}

// Covers FO-704.
#[test]
fn old_expired_sessions_do_not_prevent_withdrawal() {
    let mut fx = Fixture::new();
    let b = fx.open("b");
    let old = fx.open("a");
    fx.grant(b, 1);
    let new = fx.open("a");

    for _ in 0..(AUTONOMY_SECS + 2 * promise_secs()) / 60 {
        fx.advance(60);
        fx.acknowledge(new);
        // Each renewal raises the highest `acked_until`, and session rows are kept until it has passed.
        fx.promise(b, address(0x10), 1).unwrap();
    }
    assert!(fx.machine.session(old).is_some(), "its row is kept");

    assert_eq!(
        declare(&mut fx, "a").outcomes,
        [Outcome::Declared(vec![new])]
    );
    assert_eq!(withdraw(&mut fx, "a"), Outcome::Declared(vec![new]));
}

/// Autonomy and MCLT were mistakenly set far too high. Only partner `a` has acknowledged the correction.
// Covers R4.
#[test]
fn old_limits_apply_only_until_session_acknowledges_change() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    let b = fx.open("b");
    let a_range = fx.grant(a, 1)[0];
    let b_range = fx.grant(b, 1)[0];

    let mut mistaken = network();
    mistaken.pools[0].autonomy_ms = 100 * AUTONOMY_SECS * 1000;
    mistaken.pools[0].mclt_secs = 10 * MCLT_SECS;
    fx.configure(&mistaken);
    fx.acknowledge(a);
    fx.acknowledge(b);

    fx.configure(&network());
    fx.acknowledge(a);
    let no_ack = fx.batch(b);
    fx.send(no_ack);

    let mut restarted = fx.restarted();
    for fx in [&mut fx, &mut restarted] {
        fx.advance(AUTONOMY_SECS + promise_secs() + 2);
        assert_eq!(
            status(fx, a_range),
            RangeStatus::Free,
            "it uses the current values"
        );
        assert_eq!(
            status(fx, b_range),
            RangeStatus::Granted,
            "it may use the mistaken values"
        );

        // `b` acknowledges the correction and then goes silent.
        fx.acknowledge(b);
        assert_eq!(status(fx, b_range), RangeStatus::Granted);
        fx.advance(AUTONOMY_SECS + promise_secs() + 2);
        assert_eq!(status(fx, b_range), RangeStatus::Free);
    }
    assert!(fx.machine.rows().eq(restarted.machine.rows()));

    // Once all sessions have acknowledged it, a further change does not revive the mistaken values.
    let c = fx.open("a");
    let c_range = fx.grant(c, 1)[0];
    fx.acknowledge(c);
    let mut other = network();
    other.pools[0].mclt_secs = MCLT_SECS / 2;
    fx.configure(&other);
    fx.advance(AUTONOMY_SECS + promise_secs() + 2);
    assert_eq!(status(&fx, c_range), RangeStatus::Free);
}

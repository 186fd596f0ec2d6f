//! Tests for R11: sessions that the store cannot account for.

use super::world::{World, events, id, name, network};
use crate::machine::{Bootstrap, Command, Machine, OldRows};
use crate::manager::ManagerSettings;
use leasehold_model::host::Access;
use leasehold_model::session::{
    FromStore, Hello, PreviousSession, RangeRequest, RefusalReason, StoreEvent, ToStore,
};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{ClusterId, Epoch, LogIndex, UpdateSeq};
use leasehold_proto::v1;
use std::time::Duration;

/// A session of another cluster, whose only pool overlaps the world's.
fn foreign() -> PreviousSession {
    PreviousSession {
        cluster: ClusterId(77),
        epoch: Epoch::new(1, 1),
        network_version: 1,
        frontends: vec![name("fe-a")],
        spans: vec![(World::address(0).bits(), World::address(99).bits())],
        ..PreviousSession::default()
    }
}

fn own(epoch: Epoch) -> PreviousSession {
    PreviousSession {
        cluster: ClusterId(1),
        epoch,
        ..foreign()
    }
}

/// Tries to resume a session, and returns the reason if it is refused.
fn resume(
    w: &mut World,
    n: u64,
    frontend: &str,
    session: &PreviousSession,
) -> Option<RefusalReason> {
    let hello = Hello {
        frontend: name(frontend),
        resume_epoch: session.epoch,
        resume_index: session.index,
        loaded: true,
        host: None,
        previous: Some(Box::new(session.clone())),
        predecessor: Default::default(),
    };
    w.send(id(n), ToStore::Hello(hello));
    w.commit();
    w.machine = {
        let rows: Vec<_> = w.machine.rows().collect();
        Machine::from_rows(&mut rows.into_iter()).unwrap()
    };
    refusal(w, n)
}

fn refusal(w: &mut World, n: u64) -> Option<RefusalReason> {
    w.take(id(n)).into_iter().find_map(|message| match message {
        FromStore::Refused(refused) => Some(refused.reason),
        _ => None,
    })
}

/// Whether each range sent to a connection is closed.
fn closed(w: &mut World, n: u64) -> Vec<bool> {
    let closed = |event| {
        if let StoreEvent::Range(range) = event {
            Some(range.closed)
        } else {
            None
        }
    };
    events(&w.take(id(n)))
        .into_iter()
        .filter_map(closed)
        .collect()
}

fn is_granted(w: &mut World, n: u64, epoch: Epoch, sequence: u64) -> bool {
    let pool = w.pool();
    w.batch(id(n), epoch, sequence, |batch| {
        batch.requests.push(RangeRequest::new(pool, 1))
    });
    w.commit();
    closed(w, n) == [false]
}

// Covers R11.
#[test]
fn pools_of_another_cluster_are_held_until_the_override() {
    for session in [
        foreign(),
        PreviousSession {
            cluster: ClusterId::NONE,
            ..foreign()
        },
    ] {
        let mut w = World::unconfigured();
        assert_eq!(
            resume(&mut w, 1, "fe-a", &session),
            Some(RefusalReason::Forbidden)
        );
        w.apply_network(network("fe-a", "fe-b"));
        let restarted = w.open(id(2), "fe-a");
        assert_ne!(restarted, session.epoch);
        assert!(!is_granted(&mut w, 2, restarted, 1));
        assert_eq!(
            resume(&mut w, 3, "fe-a", &session),
            Some(RefusalReason::Forbidden)
        );
        assert_eq!(w.machine.data_loss().len(), 1);

        w.apply(vec![Command::SkipRecovery]);
        assert_eq!(
            resume(&mut w, 4, "fe-a", &session),
            Some(RefusalReason::UnknownSession)
        );
        assert!(is_granted(&mut w, 2, restarted, 2));
    }
}

// Covers R11.
#[test]
fn other_pools_keep_working() {
    let mut w = World::new();
    let unconfigured = PreviousSession {
        network_version: 0,
        spans: Vec::new(),
        ..foreign()
    };
    assert_eq!(
        resume(&mut w, 1, "fe-a", &unconfigured),
        Some(RefusalReason::UnknownSession)
    );
    resume(
        &mut w,
        2,
        "fe-b",
        &PreviousSession {
            spans: vec![(1, 9)],
            ..foreign()
        },
    );
    assert_eq!(w.machine.data_loss().len(), 1);
    let a = w.open(id(3), "fe-a");
    assert!(is_granted(&mut w, 3, a, 1));
}

// Covers R11.
#[test]
fn frontend_of_another_cluster_counts_only_once_it_is_listed() {
    for is_network_first in [false, true] {
        let mut w = World::unconfigured();
        if !is_network_first {
            resume(&mut w, 1, "fe-x", &foreign());
        }
        w.apply_network(network("fe-a", "fe-b"));

        assert_eq!(
            resume(&mut w, 2, "fe-x", &foreign()),
            Some(RefusalReason::Forbidden)
        );
        let a = w.open(id(3), "fe-a");
        assert!(w.machine.data_loss().is_empty() && is_granted(&mut w, 3, a, 1));

        w.apply_network(network("fe-a", "fe-x"));
        resume(&mut w, 4, "fe-x", &foreign());
        assert_eq!(w.machine.data_loss().len(), 1);

        // Removing the frontend does not end its clients' leases.
        w.apply_network(network("fe-a", "fe-b"));
        assert_eq!(w.machine.data_loss().len(), 1);
    }
}

// Covers R11.
#[test]
fn withdrawing_a_declaration_reopens_no_range_on_hold() {
    let mut w = World::new();
    let b = w.open(id(1), "fe-b");
    assert!(is_granted(&mut w, 1, b, 1));
    resume(&mut w, 2, "fe-a", &foreign());
    w.apply(vec![Command::DeclareDown {
        frontend: name("fe-b"),
        newest: b,
    }]);
    w.apply(vec![Command::WithdrawDown {
        frontend: name("fe-b"),
    }]);
    assert!(!closed(&mut w, 1).contains(&false));
}

// Covers R11.
#[test]
fn late_evidence_takes_back_ranges_and_reservations() {
    let mut w = World::new();
    let reserve = |w: &mut World, n: u8| {
        let host = v1::Host {
            name: format!("host-{n}"),
            link: "lan".into(),
            duid: vec![0, 3, 0, 1, n],
            fixed: vec![World::address(n).into()],
            ..Default::default()
        };
        w.apply(vec![Command::PutHosts {
            hosts: vec![host],
            replace: false,
        }]);
    };
    let open = |w: &World| {
        [50, 51, 200]
            .map(|n| w.machine.reservation(World::address(n)).unwrap().access == Access::Open)
    };
    reserve(&mut w, 50);
    let b = w.open(id(1), "fe-b");
    assert!(is_granted(&mut w, 1, b, 1));
    resume(&mut w, 2, "fe-a", &foreign());
    assert_eq!(closed(&mut w, 1), [true]);
    reserve(&mut w, 51);
    reserve(&mut w, 200);
    let seen = w.machine.applied();
    w.batch(id(1), b, 2, |batch| batch.acked_index = seen);
    w.commit();
    assert_eq!(open(&w), [false, false, true]);

    w.apply(vec![Command::SkipRecovery]);
    assert_eq!((closed(&mut w, 1), open(&w)), (vec![false], [true; 3]));
}

// Covers R11.
#[test]
fn rollback_is_detected_after_the_log_has_grown_again() {
    let a = Epoch::new(1, 1);
    let b = Epoch::new(1, 2);
    for (session, is_lost) in [
        (
            PreviousSession {
                index: LogIndex(4),
                ..own(a)
            },
            false,
        ),
        (
            PreviousSession {
                index: LogIndex(5),
                ..own(a)
            },
            true,
        ),
        (
            PreviousSession {
                index: LogIndex(5),
                cluster: ClusterId::NONE,
                ..own(a)
            },
            true,
        ),
        (
            PreviousSession {
                answered: UpdateSeq(1),
                ..own(a)
            },
            true,
        ),
        (own(b), true),
        (
            PreviousSession {
                epoch: Epoch::new(2, 1),
                ..foreign()
            },
            true,
        ),
        (own(Epoch::new(1, 3)), true),
    ] {
        let mut w = World::new();
        assert_eq!((w.open(id(1), "fe-a"), w.open(id(2), "fe-b")), (a, b));
        w.hub.become_follower(None);
        w.lead();
        for _ in 0..10 {
            w.apply(Vec::new());
        }

        let is_refused = resume(&mut w, 3, "fe-a", &session).is_some();
        assert_eq!(
            (is_refused, w.machine.is_rolled_back()),
            (is_lost, is_lost),
            "{session:?}"
        );
    }
}

// Covers R11.
#[test]
fn rolled_back_store_serves_nobody_and_expires_nothing() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    let b = w.open(id(2), "fe-b");
    w.request_range(id(2), b, 1);
    let update = w.promise(3);
    w.batch(id(2), b, 2, |batch| batch.updates.push(update));
    let ahead = PreviousSession {
        answered: UpdateSeq(9),
        ..own(a)
    };
    resume(&mut w, 3, "fe-a", &ahead);
    assert_eq!(closed(&mut w, 2), [true]);
    w.heartbeat(id(2), b);
    w.hello(id(4), "fe-b", None);
    assert_eq!(
        [refusal(&mut w, 2), refusal(&mut w, 4)],
        [Some(RefusalReason::Forbidden); 2]
    );
    w.advance(Duration::from_secs(4 * 3600));
    w.commit();
    assert_eq!(
        w.machine.lease(World::address(3)).unwrap().state,
        LeaseState::Active
    );
    assert_eq!(w.machine.next_due(), None);

    w.apply(vec![Command::SkipRecovery]);
    assert_eq!(
        resume(&mut w, 5, "fe-a", &ahead),
        Some(RefusalReason::UnknownSession)
    );
    assert_eq!(resume(&mut w, 6, "fe-b", &own(b)), None);
    assert_ne!(
        w.machine.lease(World::address(3)).unwrap().state,
        LeaseState::Active
    );
}

// Covers R11.
#[test]
fn new_process_waits_briefly_for_its_partner() {
    let wait = ManagerSettings::default().survivor_wait;
    let waiting = || {
        let mut w = World::new();
        w.hub.settings.survivor_wait = wait;
        w.lead();
        w.hello(id(1), "fe-b", None);
        assert!(w.pending.is_empty());
        w
    };
    let mut w = waiting();
    assert_eq!(w.hub.next_deadline(), Some(w.now + wait));
    w.advance(wait);
    assert_eq!(w.pending.len(), 1);

    let mut w = waiting();
    w.hello(id(2), "fe-a", None);
    assert_eq!(w.pending.len(), 2);

    let mut w = waiting();
    resume(&mut w, 2, "fe-a", &own(Epoch::new(1, 1)));
    assert_eq!(
        (refusal(&mut w, 1), w.machine.sessions().count()),
        (Some(RefusalReason::Forbidden), 0)
    );
}

// Covers R11.
#[test]
fn a_frontend_of_the_replaced_cluster_waits_only_at_a_later_leader() {
    let wait = ManagerSettings::default().survivor_wait;
    for is_first_leader in [true, false] {
        let mut w = World::new();
        let rows = OldRows(w.machine.rows().collect());
        w.machine = Machine::default();
        w.apply(vec![
            Command::RestoreRows { first: true, rows },
            Command::Bootstrap(Bootstrap {
                id: ClusterId(2),
                cluster: "berlin".into(),
                incarnation: 2,
                server_duid_seed: [7; 16],
                restored: Some(Default::default()),
            }),
        ]);
        if !is_first_leader {
            w.hello(id(1), "fe-a", None);
            w.commit();
        }
        w.hub.settings.survivor_wait = wait;
        w.lead();

        let hello = Hello {
            frontend: name("fe-b"),
            resume_epoch: Epoch::default(),
            resume_index: LogIndex(0),
            loaded: false,
            host: None,
            previous: Some(Box::new(own(Epoch::new(1, 1)))),
            predecessor: Default::default(),
        };
        w.send(id(2), ToStore::Hello(hello));
        assert_eq!(w.pending.len(), usize::from(is_first_leader));

        w.advance(wait);
        assert_eq!(w.pending.len(), 1);
    }
}

// Covers R11.
#[test]
fn records_of_one_frontend_are_bounded() {
    let mut w = World::new();
    for n in 10..30 {
        let session = PreviousSession {
            cluster: ClusterId(n),
            ..foreign()
        };
        assert_eq!(
            resume(&mut w, n, "fe-a", &session),
            Some(RefusalReason::Forbidden)
        );
    }
    assert_eq!(w.machine.data_loss().len(), 4);
}

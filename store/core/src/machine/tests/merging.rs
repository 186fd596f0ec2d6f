//! R11: which evidence wins when handovers disagree with each other, the restored rows or the restored cluster.

use super::fixture::{Fixture, address, ending_at, frontend};
use super::restore::restore_with;
use super::unconfirmed::aged;
use crate::machine::{Command, RestoreOptions};
use leasehold_model::host::{Access, Reservation};
use leasehold_model::session::{Handover, HandoverHeader, PreviousSession, RangeRecord};
use leasehold_proto::lease::Confirmation::{self, Confirmed, HandedOver, Outdated};
use leasehold_proto::lease::UpdateKind::{self, Decline, Promise, Release};
use leasehold_proto::lease::{Lease, LeaseState, LeaseUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, LogIndex, RangeId};
use leasehold_proto::v1;
use std::sync::Arc;
use std::time::Duration;

/// Client 1 has this address in the rows.
const SAVED: u16 = 0x10;
const UNSAVED: u16 = 0x11;
const A: usize = 0;
const B: usize = 1;

struct Restore {
    /// The lost cluster, which may run on after the rows were saved.
    old: Fixture,
    new: Fixture,
    old_sessions: [Epoch; 2],
    sessions: [Epoch; 2],
}

/// What a frontend says about an address: the client, the lease's state, how certain that is, and seconds to add to it.
#[derive(Debug, Clone, Copy)]
struct Claim(u8, UpdateKind, Confirmation, u64);

impl Restore {
    fn new() -> Self {
        Self::after(|_, _| {})
    }

    /// `change` gets the lost cluster and its sessions before the rows are saved.
    fn after(change: impl Fn(&mut Fixture, [Epoch; 2])) -> Self {
        let mut old = Fixture::new();
        let old_sessions = [old.open("a"), old.open("b")];
        old.grant(old_sessions[A], 1);
        old.promise(old_sessions[A], address(SAVED), 1).unwrap();

        change(&mut old, old_sessions);

        let predecessors = vec![old.machine.cluster_id()];
        let mut new = restore_with(
            &old,
            RestoreOptions {
                predecessors,
                ..aged(1)
            },
        );
        let sessions = [new.open("a"), new.open("b")];
        Self {
            old,
            new,
            old_sessions,
            sessions,
        }
    }

    /// An empty part with the lost cluster's latest state.
    fn part(&self, sender: usize) -> Handover {
        Handover {
            cluster: self.old.machine.cluster_id(),
            epoch: self.old_sessions[sender],
            index: self.old.index(),
            network_version: self.old.machine.network().unwrap().version,
            time: self.old.now(),
            ..Handover::default()
        }
    }

    /// Also restarts the node, so that only its rows carry the state to the next part.
    fn send(&mut self, sender: usize, part: Handover) {
        let mut batch = self.new.batch(self.sessions[sender]);
        batch.handover = Some(Box::new(part));
        self.new.send(batch);
        self.new = self.new.restarted();
    }

    fn begin(&mut self, sender: usize) {
        let header = Some(HandoverHeader {
            network: self.old.machine.network().unwrap().clone(),
            secret: None,
            is_draining: false,
            is_whole: true,
            lead: Duration::ZERO,
            promises_until: self.old.now(),
        });
        self.send(
            sender,
            Handover {
                header,
                ..self.part(sender)
            },
        );
    }

    fn finish(&mut self, sender: usize) {
        self.send(
            sender,
            Handover {
                is_last: true,
                ..self.part(sender)
            },
        );
    }

    fn claim(
        &mut self,
        sender: usize,
        last: u16,
        Claim(client, kind, confirmation, secs): Claim,
    ) -> LeaseUpdate {
        let mut update = self.old.update(kind, address(last), client);
        update.valid_until = update.valid_until + Duration::from_secs(secs);
        self.send(
            sender,
            Handover {
                leases: vec![update.clone()],
                confirmation,
                ..self.part(sender)
            },
        );
        update
    }

    fn has_recorded(&self, update: &LeaseUpdate) -> bool {
        let lease = self.new.lease(update.prefix);
        let has_state = match update.kind {
            Promise => lease.state == LeaseState::Active && lease.valid_until == update.valid_until,
            Decline => lease.state == LeaseState::Abandoned,
            _ => lease.state == LeaseState::Released,
        };
        lease.binding == update.binding && has_state
    }

    fn is_waiting(&self) -> bool {
        self.new.machine.grants_held_until() > self.new.now()
    }
}

fn reserve(fx: &mut Fixture, client: u8, last: u16) {
    let host = v1::Host {
        name: "printer".into(),
        duid: vec![0, 3, 0, 1, client],
        fixed: vec![address(last).into()],
        ..Default::default()
    };
    fx.apply(vec![Command::PutHosts {
        hosts: vec![host],
        replace: true,
    }]);
}

#[test]
fn of_two_handovers_the_more_certain_wins_and_then_the_longer() {
    let proven = Claim(1, Promise, Confirmed, 0);
    let likely = Claim(1, Promise, HandedOver, 0);
    let ended = Claim(1, Release, Outdated, 0);

    for (first, second, second_wins, conflicts) in [
        (proven, Claim(2, Promise, Confirmed, 9), false, 1),
        (proven, Claim(2, Promise, HandedOver, 9), false, 0),
        (proven, Claim(1, Promise, Confirmed, 9), true, 0),
        (proven, Claim(1, Promise, HandedOver, 9), false, 0),
        (proven, Claim(1, Decline, Confirmed, 0), true, 0),
        (proven, Claim(1, Release, Confirmed, 0), false, 0),
        (likely, Claim(2, Promise, Confirmed, 0), true, 0),
        (likely, Claim(2, Promise, HandedOver, 9), true, 0),
        (likely, Claim(2, Promise, HandedOver, 1), false, 0),
        (likely, Claim(2, Release, Outdated, 9), false, 0),
        (ended, Claim(2, Promise, HandedOver, 0), true, 0),
    ] {
        let mut restore = Restore::new();
        restore.old.apply(Vec::new());
        let updates = [
            restore.claim(A, UNSAVED, first),
            restore.claim(B, UNSAVED, second),
        ];

        assert!(
            restore.has_recorded(&updates[usize::from(second_wins)]),
            "{first:?}, {second:?}"
        );
        assert_eq!(
            restore.new.machine.conflicts().count(),
            conflicts,
            "{first:?}, {second:?}"
        );
    }
}

#[test]
fn a_handover_contradicts_the_rows_only_if_it_is_newer_or_proven() {
    for claim in [
        Claim(2, Promise, HandedOver, 0),
        Claim(1, Release, Outdated, 0),
        Claim(2, Promise, Confirmed, 0),
    ] {
        for is_newer in [false, true] {
            let mut restore = Restore::new();
            if is_newer {
                restore.old.apply(Vec::new());
            }

            let update = restore.claim(A, SAVED, claim);
            assert_eq!(
                restore.has_recorded(&update),
                is_newer || claim.2 == Confirmed,
                "{claim:?}, {is_newer}"
            );
        }
    }
}

#[test]
fn a_release_by_the_restored_client_does_not_end_its_successors_lease() {
    for (client, is_recorded) in [(2, true), (1, false)] {
        let mut restore = Restore::new();
        restore.old.apply(Vec::new());
        let mut release = restore.new.update(Release, address(SAVED), 1);
        release.base_version = restore.new.index();
        restore.new.report(restore.sessions[B], release).unwrap();

        let update = restore.claim(A, SAVED, Claim(client, Promise, Confirmed, 9));
        assert_eq!(restore.has_recorded(&update), is_recorded, "{client}");
    }
}

#[test]
fn no_handover_replaces_a_lease_that_the_restored_cluster_has_renewed() {
    for claim in [
        Claim(2, Promise, Confirmed, 9),
        Claim(1, Decline, Confirmed, 0),
    ] {
        let mut restore = Restore::new();
        restore.old.apply(Vec::new());
        restore
            .new
            .promise(restore.sessions[B], address(SAVED), 1)
            .unwrap();
        let renewed = restore.new.lease(address(SAVED));

        restore.claim(A, SAVED, claim);
        assert_eq!(restore.new.lease(address(SAVED)), renewed);
    }
}

#[test]
fn the_wait_ends_only_with_the_last_part_from_each_newest_session() {
    for has_newer_session in [false, true] {
        let mut restore = Restore::new();
        let owner = if has_newer_session {
            restore.old.open("b")
        } else {
            restore.old_sessions[B]
        };
        let range = RangeRecord {
            ranges: RangeId {
                pool: restore.old.pool(),
                index: 1,
            }
            .into(),
            owner,
            frontend: Some(frontend("b")),
            closed: false,
            fresh: false,
            replaced: Default::default(),
        };

        restore.begin(B);
        restore.finish(B);
        restore.begin(A);
        restore.send(
            A,
            Handover {
                ranges: vec![range],
                ..restore.part(A)
            },
        );
        assert!(restore.is_waiting());

        // A repeated header does not undo a finished handover.
        restore.begin(B);
        restore.finish(A);
        assert_eq!(restore.is_waiting(), has_newer_session);
        assert_eq!(restore.new.machine.frontends_handed_over().count(), 2);
    }
}

#[test]
fn an_operators_changes_outlast_a_later_handover() {
    for is_edited in [false, true] {
        let mut restore = Restore::new();
        restore.old.configure(&ending_at(0x2f));
        reserve(&mut restore.old, 5, 0x100);
        if is_edited {
            restore.new.configure(&ending_at(0x3f));
            reserve(&mut restore.new, 5, 0x200);
        }

        restore.begin(A);
        let hosts = restore.old.machine.hosts_after("").cloned().collect();
        restore.send(
            A,
            Handover {
                hosts,
                ..restore.part(A)
            },
        );

        let machine = &restore.new.machine;
        let pool_end = machine.network().unwrap().pools[0].geometry.last_bits();
        assert_eq!(
            pool_end,
            address(if is_edited { 0x3f } else { 0x2f }).bits()
        );
        assert_eq!(
            machine.host_named("printer").unwrap().fixed[0],
            address(if is_edited { 0x200 } else { 0x100 })
        );
    }
}

#[test]
fn a_handed_over_reservation_displaces_a_restored_lease_unless_that_was_renewed() {
    for is_renewed in [false, true] {
        let mut restore = Restore::new();
        if is_renewed {
            restore
                .new
                .promise(restore.sessions[B], address(SAVED), 1)
                .unwrap();
        }

        // The lost cluster's clock is ahead.
        restore.old.wait(1000);
        reserve(&mut restore.old, 5, SAVED);
        let update = restore.old.update(Promise, address(SAVED), 5);
        let lease = Lease {
            binding: update.binding,
            state: LeaseState::Active,
            valid_until: update.valid_until,
            acked_until: ClusterTime::ZERO,
            version: LogIndex(1000),
            ..Lease::clone(&restore.new.lease(address(SAVED)))
        };
        let reservation = Reservation {
            access: Access::Open,
            lease: Some(Arc::new(lease)),
            ..restore
                .old
                .machine
                .reservation(address(SAVED))
                .unwrap()
                .clone()
        };

        restore.begin(A);
        let hosts = restore.old.machine.hosts_after("").cloned().collect();
        restore.send(
            A,
            Handover {
                hosts,
                ..restore.part(A)
            },
        );
        restore.send(
            A,
            Handover {
                reservations: vec![reservation],
                ..restore.part(A)
            },
        );

        let merged = restore.new.machine.reservation(address(SAVED)).unwrap();
        assert_eq!(merged.access == Access::Open, !is_renewed);
        assert_eq!(
            restore.new.state(address(SAVED)) == LeaseState::Active,
            is_renewed
        );
        if !is_renewed {
            let fixed = merged.lease.as_ref().unwrap();
            assert_eq!(
                fixed.valid_until + Duration::from_secs(1000),
                update.valid_until
            );
            assert_eq!(fixed.version, restore.new.index());
        }
    }
}

#[test]
fn after_a_rollback_only_the_reported_sessions_end_the_wait() {
    // The frontends that were ahead of the store, and whether a third has served another cluster.
    for (ahead, has_stranger, ends_wait) in [
        (&[A, B][..], false, true),
        (&[A], false, false),
        (&[A, B], true, false),
    ] {
        let mut restore = Restore::after(|old, sessions| {
            let own = old.machine.cluster_id();
            let mut reports: Vec<_> = ahead
                .iter()
                .map(|at| (["a", "b"][*at], own, sessions[*at]))
                .collect();
            if has_stranger {
                reports.push(("c", ClusterId(9), sessions[A]));
            }

            for (name, cluster, epoch) in reports {
                let session = Box::new(PreviousSession {
                    cluster,
                    epoch,
                    index: LogIndex(1000),
                    network_version: 1,
                    ..PreviousSession::default()
                });
                old.apply(vec![Command::ReportSession {
                    frontend: frontend(name),
                    session,
                    sent: old.index(),
                }]);
            }
        });
        assert_eq!(
            restore.new.restarted().machine.restored_index(),
            LogIndex(1)
        );

        for sender in [A, B] {
            restore.begin(sender);
            restore.finish(sender);
        }
        assert_eq!(
            restore.is_waiting(),
            !ends_wait,
            "{ahead:?}, {has_stranger}"
        );
    }
}

#[test]
fn a_complete_handover_confirms_only_the_unexpired_leases_in_it() {
    let mut restore = Restore::new();
    restore.old.apply(Vec::new());
    restore.begin(A);
    restore.claim(A, UNSAVED, Claim(2, Promise, HandedOver, 0));
    restore.claim(A, UNSAVED + 1, Claim(3, Promise, Outdated, 0));
    restore.finish(A);
    assert_eq!(restore.new.lease(address(UNSAVED)).confirmation, HandedOver);

    restore.begin(B);
    restore.finish(B);
    for session in restore.sessions {
        restore.new.acknowledge(session);
    }

    assert_eq!(restore.new.lease(address(UNSAVED)).confirmation, Confirmed);
    let states = [SAVED, UNSAVED, UNSAVED + 1].map(|last| restore.new.state(address(last)));
    assert_eq!(
        states,
        [LeaseState::Free, LeaseState::Active, LeaseState::Reset]
    );
}

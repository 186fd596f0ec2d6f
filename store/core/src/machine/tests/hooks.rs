//! The events that are queued for hooks.

use super::fixture::{Fixture, VALID_SECS, address};
use super::restore::restore_with;
use crate::machine::{Command, Outcome, RestoreOptions};
use leasehold_model::session::SessionBatch;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, Prefix};
use leasehold_proto::v1::ChangeKind::{self, Declined, Ended, Expired, Leased, Released, Renewed};
use leasehold_proto::v1::{self, HookEventType, HookSettings};

fn settings(name: &str) -> HookSettings {
    HookSettings {
        name: name.into(),
        events: (1..=5).collect(),
        queue_limit_bytes: 4000,
        ..Default::default()
    }
}

fn serving() -> (Fixture, Epoch) {
    let mut fx = Fixture::new();
    fx.apply(vec![Command::PutHook(settings("all"))]);
    let a = fx.open("a");
    fx.grant(a, 2);
    (fx, a)
}

/// Acknowledges and returns the first hook's events.
fn deliver(fx: &mut Fixture) -> Vec<ChangeKind> {
    let (delivered, kinds) = fx
        .machine
        .hooks()
        .events_from(1, 0)
        .map(|e| (e.number, e.row.kind()))
        .unzip();
    fx.apply(vec![Command::HookResults(v1::HookResults {
        hook: 1,
        delivered,
        dropped: Vec::new(),
    })]);
    kinds
}

#[test]
fn each_assignment_has_one_end() {
    let (mut fx, a) = serving();
    for client in 0..4 {
        fx.promise(a, address(0x10 + u16::from(client)), client)
            .unwrap();
    }
    assert_eq!(deliver(&mut fx), [Leased; 4]);
    fx.wait(1);
    fx.promise(a, address(0x10), 0).unwrap();
    fx.report(a, fx.update(UpdateKind::Release, address(0x10), 0))
        .unwrap();
    fx.report(a, fx.update(UpdateKind::Decline, address(0x11), 1))
        .unwrap();
    fx.apply(vec![Command::FreeLease(address(0x12))]);
    fx.advance_with(a, 3000);
    assert_eq!(
        deliver(&mut fx),
        [Renewed, Released, Declined, Ended, Expired]
    );
}

#[test]
fn a_request_for_an_unchanged_lease_reaches_a_kea_script() {
    let (mut fx, a) = serving();
    for (name, kea) in [("script", true), ("webhook", false)] {
        let events = vec![HookEventType::Assigned.into()];
        fx.apply(vec![Command::PutHook(HookSettings {
            events,
            kea,
            ..settings(name)
        })]);
    }
    let update = fx.update(UpdateKind::Promise, address(0x10), 1);
    for requested in [true, false, true] {
        fx.report(
            a,
            LeaseUpdate {
                requested,
                ..update.clone()
            },
        )
        .unwrap();
    }
    let events = |id| {
        Vec::from_iter(
            fx.machine
                .hooks()
                .events_from(id, 0)
                .map(|e| (e.row.kind(), e.row.requested)),
        )
    };
    assert_eq!(events(2), [(Leased, false), (Renewed, true)]);
    assert_eq!((events(1), events(3)), (events(2), vec![(Leased, false)]));
}

#[test]
fn an_accounting_session_lasts_from_the_first_event_to_the_end_of_the_lease() {
    let mut fx = Fixture::new();
    let a = fx.open("a");
    fx.grant(a, 2);
    for client in [1, 2] {
        fx.promise(a, address(0x10 + u16::from(client)), client)
            .unwrap();
    }
    fx.apply(vec![Command::PutHook(HookSettings {
        accounting: true,
        ..settings("radius")
    })]);
    // The hook has heard nothing of this lease, so its end is not reported.
    fx.report(a, fx.update(UpdateKind::Release, address(0x12), 2))
        .unwrap();
    for kind in [
        UpdateKind::Promise,
        UpdateKind::Promise,
        UpdateKind::Release,
        UpdateKind::Promise,
    ] {
        fx.wait(1);
        fx.report(a, fx.update(kind, address(0x11), 1)).unwrap();
    }
    let rows = Vec::from_iter(fx.machine.hooks().events_from(1, 0).map(|event| event.row));
    assert_eq!(
        Vec::from_iter(rows.iter().map(v1::HookEventRow::kind)),
        [Renewed, Renewed, Released, Leased]
    );
    let sessions = Vec::from_iter(rows.iter().map(|row| row.session.as_ref().unwrap().index));
    assert_eq!(
        sessions,
        [rows[0].index, rows[0].index, rows[0].index, rows[3].index]
    );
}

#[test]
fn a_late_report_has_the_times_of_its_frontend() {
    let mut fx = Fixture::new();
    fx.apply(vec![Command::PutHook(HookSettings {
        accounting: true,
        ..settings("radius")
    })]);
    let a = fx.open("a");
    fx.grant(a, 2);

    // The time of the update's first change, and of its last contact. The last report is prompt.
    fx.unix_ms = 100_000;
    for (kind, unix_secs, contact_unix_ms) in [
        (UpdateKind::Promise, 10, 15_000),
        (UpdateKind::Promise, 20, 25_000),
        (UpdateKind::Release, 30, 0),
        (UpdateKind::Promise, 99, 99_500),
    ] {
        fx.wait(1);
        let update = LeaseUpdate {
            unix_secs,
            contact_unix_ms,
            ..fx.update(kind, address(0x10), 1)
        };
        fx.report(a, update).unwrap();
    }

    let times = fx.machine.hooks().events_from(1, 0).map(|event| {
        let session = event.row.session.as_ref().unwrap();
        (
            event.row.kind(),
            event.row.made_unix_ms,
            session.start_unix_ms,
        )
    });
    assert_eq!(
        Vec::from_iter(times),
        [
            (Leased, 10_000, 10_000),
            (Renewed, 25_000, 10_000),
            (Released, 30_000, 10_000),
            (Leased, 0, 100_000)
        ]
    );
}

#[test]
fn renewals_do_not_displace_a_start_or_a_stop() {
    let mut fx = Fixture::new();
    fx.apply(vec![Command::PutHook(HookSettings {
        accounting: true,
        ..settings("radius")
    })]);
    let a = fx.open("a");
    fx.grant(a, 2);

    for expected in [&[Leased, Renewed][..], &[Renewed]] {
        for _ in 0..30 {
            fx.wait(1);
            fx.promise(a, address(0x10), 1).unwrap();
        }
        assert_eq!(deliver(&mut fx), expected);
    }
}

#[test]
fn changes_within_one_entry_are_all_reported() {
    use UpdateKind::{Decline, Promise, Release};
    let (mut fx, a) = serving();
    let mut batch = fx.batch(a);
    batch.updates = [Promise, Release, Promise, Decline]
        .map(|kind| fx.update(kind, address(0x10), 1))
        .into();
    fx.send(batch);
    assert_eq!(deliver(&mut fx), [Leased, Released, Leased, Declined]);
}

#[test]
fn a_lease_that_an_unreachable_frontend_renewed_does_not_expire() {
    let (mut fx, a) = serving();
    fx.promise(a, address(0x10), 1).unwrap();
    fx.advance(120);
    assert_eq!(fx.state(address(0x10)), LeaseState::Expired);
    fx.promise(a, address(0x10), 1).unwrap();
    assert_eq!(deliver(&mut fx), [Leased, Renewed]);
}

#[test]
fn adopted_and_imported_leases_are_assigned() {
    let (mut fx, _) = serving();
    let b = fx.open("b");
    fx.report(b, fx.update(UpdateKind::Adopt, address(0x10), 1))
        .unwrap();
    let leases = vec![v1::ImportedLease {
        prefix: Some(address(0x1f).into()),
        kind: v1::IaKind::Na.into(),
        duid: vec![0, 3, 0, 1, 2],
        valid_lifetime_secs: VALID_SECS,
        left_secs: VALID_SECS,
        ..Default::default()
    }];
    for _ in 0..2 {
        fx.apply(vec![Command::ImportLeases(v1::ImportLeases {
            leases: leases.clone(),
            replace: false,
        })]);
    }
    assert_eq!(deliver(&mut fx), [Leased; 2]);
}

/// Reserves the address for client 1, and returns the batch that reports its fixed lease.
fn reserve_and_renew(fx: &mut Fixture, a: Epoch, at: Prefix) -> SessionBatch {
    let host = v1::Host {
        name: "h".into(),
        duid: vec![0, 3, 0, 1, 1],
        fixed: vec![at.into()],
        ..Default::default()
    };
    fx.apply(vec![Command::PutHosts {
        hosts: vec![host],
        replace: false,
    }]);
    fx.acknowledge(a);

    let mut batch = fx.batch(a);
    let base_version = fx.machine.reservation(at).unwrap().since;
    batch.fixed.push(LeaseUpdate {
        base_version,
        ack_until: ClusterTime::ZERO,
        ..fx.update(UpdateKind::Promise, at, 1)
    });
    batch
}

#[test]
fn a_reserved_pool_lease_ends_once_and_in_its_pool() {
    for end in [Released, Expired] {
        let (mut fx, a) = serving();
        let at = address(0x10);
        let pools = vec!["pool".into()];
        fx.apply(vec![Command::PutHook(HookSettings {
            pools,
            ..settings("all")
        })]);

        fx.promise(a, at, 1).unwrap();
        fx.wait(1);
        let mut batch = reserve_and_renew(&mut fx, a, at);
        if end == Released {
            batch.updates.push(fx.update(UpdateKind::Release, at, 1));
            batch.fixed.push(fx.update(UpdateKind::Release, at, 1));
        }

        fx.send(batch);
        fx.advance_with(a, 3000);
        let events = deliver(&mut fx).into_iter().filter(|kind| *kind != Renewed);
        assert_eq!(Vec::from_iter(events), [Leased, end]);
    }
}

#[test]
fn a_fixed_lease_expires_once() {
    let (mut fx, a) = serving();
    let at = address(0x100);
    let batch = reserve_and_renew(&mut fx, a, at);
    fx.send(batch);
    fx.advance_with(a, 180);
    fx.open("b");
    fx.apply(vec![Command::FreeLease(at)]);
    assert_eq!(deliver(&mut fx), [Leased, Expired]);
}

#[test]
fn filters_select_events_and_removal_affects_one_hook() {
    let (mut fx, a) = serving();
    let hooks = [
        HookSettings {
            links: vec!["lan".into()],
            pools: vec!["pool".into()],
            ..settings("both")
        },
        HookSettings {
            links: vec!["other".into()],
            ..settings("link")
        },
        HookSettings {
            pools: vec!["other".into()],
            ..settings("pool")
        },
        HookSettings {
            events: vec![HookEventType::Released.into()],
            ..settings("ends")
        },
    ];
    fx.apply(hooks.map(Command::PutHook).into());
    fx.promise(a, address(0x10), 1).unwrap();
    fx.apply(vec![Command::FreeLease(address(0x10))]);
    let removed = fx
        .apply(vec![Command::RemoveHook("all".into()); 2])
        .outcomes;
    assert_eq!(removed, [Some(2), None].map(Outcome::HookRemoved));
    let restarted = fx.restarted().machine;
    assert_eq!(
        Vec::from_iter(restarted.hooks().iter().map(|(_, hook)| hook.pending)),
        [2, 0, 0, 1]
    );
}

#[test]
fn a_full_queue_drops_the_same_events_after_a_restart() {
    let (mut fx, a) = serving();
    for _ in 0..100 {
        fx.wait(1);
        let rows = fx.restarted().promise(a, address(0x10), 1).unwrap().rows;
        assert_eq!(fx.promise(a, address(0x10), 1).unwrap().rows, rows);
    }
    let (id, hook) = fx.machine.hooks().named("all").unwrap();
    assert!((3500..=4000).contains(&hook.queue_bytes), "{hook:?}");
    assert_eq!(
        (hook.pending + hook.dropped, fx.machine.hooks().oldest(id)),
        (100, Some(hook.dropped + 1))
    );
}

#[test]
fn a_restore_keeps_pending_events_and_adds_none() {
    let (mut fx, a) = serving();
    fx.promise(a, address(0x10), 1).unwrap();
    deliver(&mut fx);
    fx.promise(a, address(0x11), 2).unwrap();
    let mut restored = restore_with(&fx, RestoreOptions::default());
    restored.advance(1);
    let rows =
        |fx: &Fixture| Vec::from_iter(fx.machine.hooks().events_from(1, 0).map(|event| event.row));
    assert_eq!(rows(&restored), rows(&fx));
}

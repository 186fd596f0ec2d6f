//! R10: loading hosts and reservations, and refusing frontends without host support.

use super::world::{World, id, name};
use crate::machine::{Bootstrap, Command, Machine, OldRows};
use leasehold_model::host::{HostEvent, HostKey};
use leasehold_model::session::{
    FromStore, Handover, Hello, LoadChunk, RefusalReason, StoreEvent, ToStore,
};
use leasehold_proto::frontend_level::FrontendLevel;
use leasehold_proto::types::{ClusterId, Epoch, LogIndex};
use leasehold_proto::v1;
use std::collections::BTreeMap;

fn put(w: &mut World, numbers: impl IntoIterator<Item = u8>) {
    let host = |n| v1::Host {
        name: format!("h{n}"),
        duid: vec![0, 3, 0, 1, n],
        fixed: vec![World::address(n).into()],
        ..Default::default()
    };
    w.apply(vec![Command::PutHosts {
        hosts: numbers.into_iter().map(host).collect(),
        replace: false,
    }]);
}

fn remove(w: &mut World, n: u8) {
    w.apply(vec![Command::RemoveHosts(vec![format!("h{n}")])]);
}

fn legacy_hello(w: &mut World, connection: u64, resume: Option<(Epoch, LogIndex)>) {
    hello_at(FrontendLevel::FIRST, w, connection, resume);
}

fn hello_at(
    level: FrontendLevel,
    w: &mut World,
    connection: u64,
    resume: Option<(Epoch, LogIndex)>,
) {
    let (resume_epoch, resume_index) = resume.unwrap_or_default();
    let frontend = name("fe-a");
    let loaded = resume.is_some();
    let hello = Hello {
        frontend,
        resume_epoch,
        resume_index,
        loaded,
        host: None,
        level,
        previous: None,
        predecessor: Default::default(),
    };
    w.send(id(connection), ToStore::Hello(hello));
}

fn is_refused(w: &mut World, connection: u64) -> bool {
    matches!(&w.take(id(connection))[..], [FromStore::Refused(r)] if r.reason == RefusalReason::Forbidden)
        && w.is_closed(id(connection))
}

// Covers R10.
#[test]
fn load_sends_hosts_and_reservations_before_ranges() {
    let mut w = World::new();
    let a = w.open(id(1), "fe-a");
    w.request_range(id(1), a, 1);
    put(&mut w, 1..=6);
    w.hello(id(2), "fe-b", None);
    w.commit();
    w.tick_until_idle();
    assert!(w.welcome(id(2)).hosts_follow);
    let chunks = w
        .take(id(2))
        .into_iter()
        .filter_map(|message| match message {
            FromStore::Load(chunk) => {
                Some((chunk.hosts.len(), chunk.hosts_done, chunk.ranges.len()))
            }
            _ => None,
        });
    let expected = [
        (4, false, 0),
        (2, false, 0),
        (4, false, 0),
        (2, true, 0),
        (0, false, 1),
    ];
    assert_eq!(chunks.take(5).collect::<Vec<_>>(), expected);
}

// Covers R10.
#[test]
fn host_and_its_reservation_are_sent_on_request_during_a_load() {
    let mut w = World::new();
    put(&mut w, 1..=20);
    w.hello(id(1), "fe-a", None);
    w.commit();
    let last = w.machine.host_named("h20").unwrap().clone();
    let has_shape = |message: &FromStore| matches!(message, FromStore::Load(chunk) if chunk.host_shapes == Some(vec![last.key.shape()]));
    assert!(w.take(id(1)).iter().any(has_shape));
    let tag = v1::QueryTag {
        client: 1,
        message: 2,
    };
    let keys = vec![
        HostKey::from_bytes(&[1, 1, b'x']).unwrap(),
        last.key.clone(),
    ];
    w.send(id(1), ToStore::HostRequest { tag, keys });
    let reservation = w.machine.reservation(World::address(20)).unwrap().clone();
    let hosts = vec![
        HostEvent::Host(last),
        HostEvent::Reservation(reservation.into()),
    ];
    let expected = FromStore::Load(LoadChunk {
        hosts,
        host_request: Some(tag),
        ..Default::default()
    });
    assert!(w.take(id(1)).contains(&expected));
}

// Covers R10.
#[test]
fn edits_between_load_chunks_are_not_missed() {
    let mut w = World::new();
    put(&mut w, 11..=26);
    w.hello(id(1), "fe-a", None);
    w.commit();

    for n in 1..=6 {
        remove(&mut w, 10 + n);
        remove(&mut w, 27 - n);
        put(&mut w, [n, 30 + n]);
        w.tick();
    }
    w.tick_until_idle();

    let host_event = |event| {
        if let StoreEvent::Host(event) = event {
            Some(event)
        } else {
            None
        }
    };
    let events = w.take(id(1)).into_iter().flat_map(|message| match message {
        FromStore::Load(chunk) => chunk.hosts,
        FromStore::Entry(entry) => entry.events.into_iter().filter_map(host_event).collect(),
        _ => Vec::new(),
    });

    let mut hosts = BTreeMap::new();
    let mut reservations = BTreeMap::new();
    for event in events {
        match event {
            HostEvent::Host(host) => drop(hosts.insert(host.key.clone(), host)),
            HostEvent::HostRemoved(key) => drop(hosts.remove(&key)),
            HostEvent::Reservation(new) => drop(reservations.insert(new.prefix, new)),
            HostEvent::ReservationEnded(prefix) => drop(reservations.remove(&prefix)),
        }
    }

    assert_eq!((hosts.len(), reservations.len()), (16, 16));
    assert!(
        hosts
            .iter()
            .all(|(key, host)| w.machine.host_with(key) == Some(host))
    );
    assert!(
        reservations
            .values()
            .map(AsRef::as_ref)
            .eq(w.machine.reservations_above(None))
    );
}

// Covers R10.
#[test]
fn older_frontend_is_refused_while_hosts_exist_then_reloads() {
    let mut w = World::new();
    legacy_hello(&mut w, 1, None);
    w.commit();
    w.tick_until_idle();
    let position = Some((w.welcome(id(1)).epoch, w.machine.applied()));
    w.take(id(1));
    assert_eq!(
        w.hub
            .frontends_below(FrontendLevel::SECOND)
            .collect::<Vec<_>>(),
        [&name("fe-a")]
    );
    put(&mut w, [1]);
    legacy_hello(&mut w, 2, position);
    legacy_hello(&mut w, 3, None);
    assert_eq!(
        [1, 2, 3].map(|connection| is_refused(&mut w, connection)),
        [true; 3]
    );
    remove(&mut w, 1);
    legacy_hello(&mut w, 4, position);
    let welcome = w.welcome(id(4));
    assert!(!welcome.resumed && !welcome.hosts_follow);
}

// Covers R10.
#[test]
fn older_frontend_is_refused_if_first_host_races_with_open() {
    let mut w = World::new();
    legacy_hello(&mut w, 1, None);
    put(&mut w, [1]);
    assert!(is_refused(&mut w, 1));
}

// Covers R11.
#[test]
fn an_older_frontend_serves_unconfirmed_records_only_if_it_hands_over() {
    for (version, expected) in [(None, true), (Some(1), false), (Some(2), true)] {
        let mut w = World::new();
        put(&mut w, [1]);
        let rows = OldRows(w.machine.rows().collect());
        w.machine = Machine::default();
        let bootstrap = Bootstrap {
            id: ClusterId(2),
            cluster: "berlin".into(),
            incarnation: 2,
            server_duid_seed: [7; 16],
            restored: Some(Default::default()),
        };
        w.apply(vec![
            Command::RestoreRows { first: true, rows },
            Command::Bootstrap(bootstrap),
        ]);
        hello_at(FrontendLevel::SECOND, &mut w, 1, None);
        w.commit();
        w.tick_until_idle();
        let epoch = w.welcome(id(1)).epoch;
        w.take(id(1));
        let part = version.map(|network_version| Handover {
            network_version,
            ..Handover::default()
        });
        w.batch(id(1), epoch, 1, |batch| batch.handover = part.map(Box::new));
        assert_eq!(is_refused(&mut w, 1), expected);
    }
}

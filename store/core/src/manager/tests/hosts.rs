//! R10: loading hosts and reservations.

use super::world::{World, id};
use crate::machine::Command;
use leasehold_model::host::{HostEvent, HostKey};
use leasehold_model::session::{FromStore, LoadChunk, StoreEvent, ToStore};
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

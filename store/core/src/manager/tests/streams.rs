//! Ordering of streamed entries, load chunks and catch-up from the history.

use super::world::{World, acked_batches, entries, id, network};
use crate::manager::ManagerSettings;
use leasehold_model::session::{FromStore, StoreEvent, ToStore};
use leasehold_proto::lease::{Lease, LeaseState, UpdateKind};
use leasehold_proto::types::{Epoch, LogIndex, Prefix};
use std::collections::BTreeMap;
use std::sync::Arc;

/// Applies messages as a frontend would, asserting that no record replaces a newer one.
fn replay(messages: &[FromStore], known: &mut BTreeMap<Prefix, Arc<Lease>>) -> Option<LogIndex> {
    let mut done = None;
    let mut last = LogIndex(0);
    for message in messages {
        match message {
            FromStore::Entry(entry) => {
                assert!(entry.index > last, "entries come in order");
                last = entry.index;
                for event in &entry.events {
                    if let StoreEvent::Lease(lease) = event {
                        known.insert(lease.prefix, Arc::clone(lease));
                    }
                }
            }
            FromStore::Load(chunk) => {
                for lease in &chunk.leases {
                    let older = known.insert(lease.prefix, Arc::clone(lease));
                    assert!(
                        older.is_none_or(|o| o.version <= lease.version),
                        "a load never sends an older version"
                    );
                }
                done = done.or(chunk.done);
            }
            _ => {}
        }
    }
    done
}

fn with_leases(w: &mut World, count: u8) -> Epoch {
    let a = w.open(id(1), "fe-a");
    w.request_range(id(1), a, 1);
    w.request_range(id(1), a, 2);
    let updates: Vec<_> = (0..count).map(|n| w.promise(n)).collect();
    w.batch(id(1), a, 3, |b| b.updates = updates);
    w.commit();
    a
}

#[test]
fn load_interleaved_with_entries_converges() {
    let mut w = World::new();
    let a = with_leases(&mut w, 20);
    w.hello(id(2), "fe-b", None);
    w.commit();
    let mut known = BTreeMap::new();
    let mut done = replay(&w.take(id(2)), &mut known);
    // Between chunks, change leases on both sides of the load position and create a new one.
    for (sequence, n) in [(4, 19), (5, 0), (6, 1), (7, 25)] {
        let mut update = w.promise(n);
        if n == 19 {
            update.kind = UpdateKind::Release;
            update.base_version = w.machine.applied();
        }
        w.batch(id(1), a, sequence, |b| b.updates.push(update));
        w.commit();
        w.tick();
        done = done.or(replay(&w.take(id(2)), &mut known));
    }
    w.tick_until_idle();
    done = done.or(replay(&w.take(id(2)), &mut known));
    assert_eq!(done, Some(w.machine.applied()));
    assert_eq!(known.len(), 21);
    for lease in known.values() {
        assert_eq!(Some(lease), w.machine.lease(lease.prefix).as_ref());
    }
    assert_eq!(known[&World::address(19)].state, LeaseState::Released);
}

#[test]
fn history_is_kept_until_every_session_has_acknowledged_it() {
    let mut w = World::new();
    let b = w.open(id(2), "fe-b");
    let before = w.machine.applied();
    let a = with_leases(&mut w, 20);
    let after = w.machine.applied();
    w.batch(id(1), a, 4, |batch| batch.acked_index = after);
    w.commit();
    w.hello(id(3), "fe-b", Some((b, before)));
    assert!(w.welcome(id(3)).resumed);
    w.tick_until_idle();
    w.batch(id(3), b, 1, |batch| batch.acked_index = after);
    w.commit();
    assert!(!w.hub.history.reaches_back_to(before));
    w.hello(id(4), "fe-b", Some((b, after)));
    assert!(w.welcome(id(4)).resumed);
}

#[test]
fn pausing_stops_load_but_not_entries() {
    let mut w = World::new();
    let a = with_leases(&mut w, 20);
    w.hello(id(2), "fe-b", None);
    w.commit();
    w.take(id(2));
    w.hub.pause(id(2), true);
    w.tick_until_idle();
    assert!(w.take(id(2)).is_empty());
    let update = w.promise(30);
    w.batch(id(1), a, 4, |b| b.updates.push(update));
    w.commit();
    assert_eq!(entries(&w.take(id(2))).len(), 1);
    w.hub.pause(id(2), false);
    w.tick_until_idle();
    assert!(
        w.take(id(2))
            .iter()
            .any(|m| matches!(m, FromStore::Load(c) if c.done.is_some()))
    );
}

#[test]
fn a_load_with_many_ranges_waits_for_its_reader() {
    let settings = ManagerSettings {
        load_chunk_len: 1,
        ..ManagerSettings::default()
    };
    let mut w = World::with(settings);
    let a = w.open(id(1), "fe-a");
    let mut single_addresses = network("fe-a", "fe-b");
    single_addresses.pools[0].range_bits = Some(0);
    w.apply_network(single_addresses);
    for sequence in 1..=100 {
        w.request_range(id(1), a, sequence);
    }
    let ranges = |messages: &[FromStore]| -> u64 {
        let chunks = messages.iter().filter_map(|message| match message {
            FromStore::Load(chunk) => Some(&chunk.ranges),
            _ => None,
        });
        chunks.flatten().map(|record| record.ranges.count()).sum()
    };
    w.hello(id(2), "fe-b", None);
    w.commit();
    assert_eq!(ranges(&w.take(id(2))), 64, "the first chunk");
    w.hub.pause(id(2), true);
    w.tick_until_idle();
    assert!(w.take(id(2)).is_empty());
    w.hub.pause(id(2), false);
    w.tick_until_idle();
    let rest = w.take(id(2));
    assert_eq!(ranges(&rest), 36);
    assert!(
        rest.iter()
            .any(|m| matches!(m, FromStore::Load(c) if c.done.is_some()))
    );
}

// Covers FO-909.
#[test]
fn a_session_resumes_from_the_history_chunk_by_chunk() {
    let mut w = World::new();
    let a = with_leases(&mut w, 1);
    let b = w.open(id(2), "fe-b");
    let position = w.machine.applied();
    w.disconnect(id(2));
    for n in 0..11 {
        let update = w.promise(n);
        w.batch(id(1), a, 4 + u64::from(n), |batch| {
            batch.updates.push(update)
        });
        w.commit();
    }
    w.hello(id(3), "fe-b", Some((b, position)));
    let welcome = w.welcome(id(3));
    assert!(welcome.resumed && welcome.index == position);
    assert_eq!(entries(&w.take(id(3))).len(), 4, "the first chunk");
    w.heartbeat(id(3), b);
    let messages = w.take(id(3));
    assert!(
        matches!(messages[..], [FromStore::HeartbeatAck { log_index, .. }] if log_index < w.machine.applied()),
        "the heartbeat response must not run ahead of the catch-up: {messages:?}"
    );
    // An entry committed during the catch-up is delivered in order.
    let update = w.promise(12);
    w.batch(id(1), a, 15, |batch| batch.updates.push(update));
    let last = w.commit();
    assert!(w.take(id(3)).is_empty());
    w.tick_until_idle();
    let rest = entries(&w.take(id(3)));
    assert_eq!(rest.len(), 8);
    assert!(rest.windows(2).all(|w| w[0].index < w[1].index));
    assert_eq!(rest.last().unwrap().index, last);
    w.heartbeat(id(3), b);
    assert_eq!(
        w.take(id(3)),
        [FromStore::HeartbeatAck {
            log_index: last,
            successor_ended: false
        }]
    );
}

#[test]
fn session_behind_the_history_reloads() {
    let settings = ManagerSettings {
        history_entries_max: 5,
        ..ManagerSettings::default()
    };
    let mut w = World::with(settings);
    let a = with_leases(&mut w, 1);
    let b = w.open(id(2), "fe-b");
    let position = w.machine.applied();
    w.disconnect(id(2));
    for n in 0..6 {
        let update = w.promise(n);
        w.batch(id(1), a, 4 + u64::from(n), |batch| {
            batch.updates.push(update)
        });
        w.commit();
    }
    w.hello(id(3), "fe-b", Some((b, position)));
    let welcome = w.welcome(id(3));
    assert!(
        !welcome.resumed && welcome.epoch == b,
        "the session stays, the load is new"
    );
}

#[test]
fn resume_starts_from_old_configuration_and_streams_the_new_one() {
    let mut w = World::new();
    let b = w.open(id(2), "fe-b");
    let position = w.machine.applied();
    w.disconnect(id(2));
    w.apply_network(network("fe-a", "fe-b"));
    w.hello(id(3), "fe-b", Some((b, position)));
    assert_eq!(w.welcome(id(3)).network.unwrap().version, 1);
    let entries = entries(&w.take(id(3)));
    assert!(matches!(&entries[0].events[..], [StoreEvent::Network(n)] if n.version == 2));
}

// Covers FO-909.
#[test]
fn session_resumes_after_leader_change() {
    let mut w = World::new();
    let a = with_leases(&mut w, 3);
    let position = w.machine.applied();
    let update = w.promise(4);
    w.batch(id(1), a, 4, |b| b.updates.push(update));
    w.hub.become_follower(None);
    w.collect();
    // The batch commits after this node is re-elected. It kept its history as a follower.
    let batches = std::mem::take(&mut w.pending);
    w.apply(batches.into_iter().map(|(_, c)| c).collect());
    w.lead();
    w.hello(id(2), "fe-a", Some((a, position)));
    let welcome = w.welcome(id(2));
    assert!(welcome.resumed && welcome.applied_sequence.0 == 4);
    assert_eq!(acked_batches(&w.take(id(2))), [4]);
}

#[test]
fn a_lookup_is_answered_from_the_machine() {
    let mut w = World::new();
    with_leases(&mut w, 3);
    let b = w.open(id(2), "fe-b");
    let binding = w.promise(2).binding;
    w.send(
        id(2),
        ToStore::FetchClient {
            link: binding.link,
            duid: binding.duid.clone(),
        },
    );
    let messages = w.take(id(2));
    let [FromStore::ClientLeases { leases, index, .. }] = &messages[..] else {
        panic!("{messages:?}")
    };
    assert!(leases.len() == 1 && leases[0].prefix == World::address(2));
    assert_eq!(*index, w.machine.applied());
    assert!(!b.is_none());
}

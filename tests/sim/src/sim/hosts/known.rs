//! The reservations that a frontend has read of, by the messages that it was sent. Its answers are judged by these.

use crate::sim::clock::Nanos;
use crate::sim::odd::UNDER_WAY_MAX;
use crate::sim::world::World;
use leasehold_proto::host::{HostEvent, Reservation};
use leasehold_proto::session::{FromStore, StoreEvent};
use leasehold_proto::words::Prefix;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Known {
    present: BTreeMap<Prefix, Arc<Reservation>>,
    /// Those that the present load has not named yet.
    unconfirmed: BTreeSet<Prefix>,
    /// What was known of a prefix before, and until when an answer that rests on it may arrive.
    past: Vec<(Nanos, Prefix, Option<Arc<Reservation>>)>,
}

impl Known {
    fn take(&mut self, now: Nanos, event: &HostEvent) {
        let (prefix, old) = match event {
            HostEvent::Reservation(new) => (new.prefix, self.present.insert(new.prefix, Arc::clone(new))),
            HostEvent::ReservationEnded(prefix) => (*prefix, self.present.remove(prefix)),
            HostEvent::Host(_) | HostEvent::HostRemoved(_) => return,
        };
        self.unconfirmed.remove(&prefix);
        self.past.retain(|(until, ..)| now < *until);
        self.past.push((now + UNDER_WAY_MAX, prefix, old));
    }

    fn loaded(&mut self, now: Nanos) {
        for prefix in std::mem::take(&mut self.unconfirmed) {
            self.take(now, &HostEvent::ReservationEnded(prefix));
        }
    }
}

impl World {
    /// Notes what a process reads.
    pub(in crate::sim) fn note_reservations(&mut self, slot: usize, message: &FromStore) {
        let (now, known) = (self.now, self.hosts.known.entry(slot).or_default());
        match message {
            FromStore::Welcome(welcome) if !welcome.resumed => {
                known.unconfirmed = known.present.keys().copied().collect();
                if !welcome.hosts_follow {
                    known.loaded(now);
                }
            }
            FromStore::Load(chunk) => {
                chunk.hosts.iter().for_each(|event| known.take(now, event));
                if chunk.hosts_done {
                    known.loaded(now);
                }
            }
            FromStore::Entry(entry) => {
                for event in &entry.events {
                    if let StoreEvent::Host(event) = event {
                        known.take(now, event);
                    }
                }
            }
            _ => {}
        }
    }

    /// The reservations on which an answer of this frontend may rest that arrives now.
    pub(super) fn known_to(&self, slot: usize) -> impl Iterator<Item = &Arc<Reservation>> {
        self.hosts.known.get(&slot).into_iter().flat_map(|known| {
            let past = known.past.iter().filter(|(until, ..)| self.now < *until);
            known.present.values().chain(past.filter_map(|(.., old)| old.as_ref()))
        })
    }

    /// Whether one of them has a lease of this client.
    pub(in crate::sim) fn knows_fixed_lease(&self, slot: usize, duid: &[u8]) -> bool {
        self.known_to(slot)
            .filter_map(|r| r.lease.as_ref())
            .any(|lease| lease.binding.duid.as_bytes() == duid)
    }

    /// Whether an answer that arrives now may be from before the frontend read of any reservation of this prefix.
    pub(super) fn was_unknown_to(&self, slot: usize, prefix: Prefix) -> bool {
        self.hosts.known.get(&slot).is_none_or(|known| {
            !known.present.contains_key(&prefix)
                || known
                    .past
                    .iter()
                    .any(|(until, of, old)| self.now < *until && *of == prefix && old.is_none())
        })
    }
}

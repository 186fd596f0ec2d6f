//! Tracks the reservations that each frontend has received, so that its responses can be checked against them.

use crate::sim::clock::Nanos;
use crate::sim::quirks::IN_FLIGHT_MAX;
use crate::sim::world::World;
use leasehold_model::host::{HostEvent, Reservation};
use leasehold_model::session::{FromStore, StoreEvent};
use leasehold_proto::types::Prefix;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct KnownReservations {
    current: BTreeMap<Prefix, Arc<Reservation>>,
    /// Reservations that the current load has not listed yet.
    unconfirmed: BTreeSet<Prefix>,
    /// Superseded state of a prefix, with the latest time at which a response based on it can arrive.
    past: Vec<(Nanos, Prefix, Option<Arc<Reservation>>)>,
}

impl KnownReservations {
    fn apply(&mut self, now: Nanos, event: &HostEvent) {
        let (prefix, old) = match event {
            HostEvent::Reservation(new) => {
                (new.prefix, self.current.insert(new.prefix, Arc::clone(new)))
            }
            HostEvent::ReservationEnded(prefix) => (*prefix, self.current.remove(prefix)),
            HostEvent::Host(_) | HostEvent::HostRemoved(_) => return,
        };
        self.unconfirmed.remove(&prefix);
        self.past.retain(|(until, ..)| now < *until);
        self.past.push((now + IN_FLIGHT_MAX, prefix, old));
    }

    fn finish_load(&mut self, now: Nanos) {
        for prefix in std::mem::take(&mut self.unconfirmed) {
            self.apply(now, &HostEvent::ReservationEnded(prefix));
        }
    }
}

impl World {
    /// Records the reservation events in a message that a frontend has read.
    pub(in crate::sim) fn record_reservations(&mut self, slot: usize, message: &FromStore) {
        let now = self.now;
        let known = self.hosts.known.entry(slot).or_default();
        match message {
            FromStore::Welcome(welcome) if !welcome.resumed => {
                known.unconfirmed = known.current.keys().copied().collect();
                if !welcome.hosts_follow {
                    known.finish_load(now);
                }
            }
            FromStore::Load(chunk) => {
                for event in &chunk.hosts {
                    known.apply(now, event);
                }
                if chunk.hosts_done {
                    known.finish_load(now);
                }
            }
            FromStore::Entry(entry) => {
                for event in &entry.events {
                    if let StoreEvent::Host(event) = event {
                        known.apply(now, event);
                    }
                }
            }
            _ => {}
        }
    }

    /// The reservations that a response arriving now from this frontend could be based on.
    pub(super) fn known_to(&self, slot: usize) -> impl Iterator<Item = &Arc<Reservation>> {
        self.hosts.known.get(&slot).into_iter().flat_map(|known| {
            let past = known.past.iter().filter(|(until, ..)| self.now < *until);
            known
                .current
                .values()
                .chain(past.filter_map(|(.., old)| old.as_ref()))
        })
    }

    /// Whether any reservation in `known_to` has a lease for this client.
    pub(in crate::sim) fn knows_fixed_lease(&self, slot: usize, duid: &[u8]) -> bool {
        self.known_to(slot)
            .filter_map(|r| r.lease.as_ref())
            .any(|lease| lease.binding.duid.as_bytes() == duid)
    }

    /// Whether a response arriving now could predate the frontend's knowledge of any reservation for this prefix.
    pub(super) fn was_unknown_to(&self, slot: usize, prefix: Prefix) -> bool {
        self.hosts.known.get(&slot).is_none_or(|known| {
            !known.current.contains_key(&prefix)
                || known.past.iter().any(|(until, past_prefix, old)| {
                    self.now < *until && *past_prefix == prefix && old.is_none()
                })
        })
    }
}

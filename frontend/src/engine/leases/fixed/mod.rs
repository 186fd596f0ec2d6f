//! Fixed leases (R10, docs/design/safety.md). This file reads what the store says of hosts and reservations.

mod claims;
mod giving;
mod hosts;
mod untold;

pub use giving::NoFixed;

use super::records::Reservations;
use super::{Leases, News};
use hosts::Hosts;
use leasehold_proto::host::{Access, HostEvent};
use leasehold_proto::lease::LeaseUpdate;
use leasehold_proto::network::Network;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::Prefix;
use smallvec::SmallVec;
use std::sync::Arc;

/// One reservation marks at most this many slots as taken in the ranges. Further slots are checked when picked.
const MARKED_MAX: usize = 1 << 16;

/// How well this session knows hosts and reservations.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Knowledge {
    /// The stream of events keeps them up to date, like everything else.
    #[default]
    Current,
    /// The session has missed events and reloads. It uses what it knew, and ignores extensions after `extended_from`.
    Outdated { extended_from: Option<LocalTime> },
    /// A new session is loading them. It cannot tell a host from any other client yet.
    None,
}

#[derive(Debug, Default)]
pub(super) struct Fixed {
    hosts: Hosts,
    knowledge: Knowledge,
    /// The number of the present load.
    load: u32,
    untold: untold::Untold,
    claims: claims::Claims,
}

impl Fixed {
    pub(super) fn configure(&mut self, network: &Network) {
        self.hosts.set_of_file(&network.hosts);
    }

    /// Drops the queued updates and the claims, because the session is over.
    pub(super) fn forget(&mut self) {
        (self.untold, self.claims) = Default::default();
    }

    /// The machine may have been paused, so no earlier extension of the session counts.
    pub(super) fn clock_jumped(&mut self) {
        if let Knowledge::Outdated { extended_from } = &mut self.knowledge {
            *extended_from = None;
        }
    }

    pub(super) fn has_untold(&self) -> bool {
        !self.untold.is_empty()
    }

    pub(super) fn untold(&self) -> usize {
        self.untold.len()
    }

    pub(super) fn next_updates(&mut self, room: usize) -> Vec<LeaseUpdate> {
        self.untold.take(room)
    }
}

impl Leases {
    /// All hosts; `None` while a new session loads them.
    #[inline]
    pub(in crate::engine) fn hosts(&self) -> Option<&Hosts> {
        (self.fixed.knowledge != Knowledge::None).then_some(&self.fixed.hosts)
    }

    /// Whether no reservation is missing that the stream should have brought. Only then may pools lease anything.
    #[must_use]
    pub fn knows_reservations(&self) -> bool {
        self.fixed.knowledge == Knowledge::Current
    }

    /// Whether any address of a lease is reserved.
    #[must_use]
    #[inline]
    pub fn is_reserved(&self, prefix: Prefix) -> bool {
        self.records.reservations.overlap(prefix)
    }

    pub(super) fn begin_load_of_hosts(&mut self, is_new_session: bool) {
        self.fixed.load = self.fixed.load.wrapping_add(1);
        self.fixed.knowledge = match self.fixed.knowledge {
            _ if is_new_session => Knowledge::None,
            Knowledge::Current => Knowledge::Outdated { extended_from: self.time.extended_from() },
            unfinished => unfinished,
        };
    }

    pub(super) fn hosts_loaded(&mut self) {
        self.fixed.hosts.drop_unconfirmed(self.fixed.load);
        for prefix in self.records.reservations.unconfirmed(self.fixed.load) {
            self.change_reservations(prefix, |reservations| reservations.remove(prefix));
        }
        self.fixed.knowledge = Knowledge::Current;
    }

    /// Takes an event of the stream or of a load. Both come in the order of the log, so the later one counts.
    pub(super) fn take_host_event(&mut self, event: &HostEvent, news: &mut Vec<News>) {
        let load = self.fixed.load;
        match event {
            HostEvent::Host(host) => self.fixed.hosts.put(host, load),
            HostEvent::HostRemoved(key) => self.fixed.hosts.remove(key),
            HostEvent::Reservation(new) => {
                self.change_reservations(new.prefix, |reservations| reservations.put(Arc::clone(new), load));
                if let Access::Only(duid) = &new.access {
                    news.extend(self.fixed.claims.decided(duid, new.prefix));
                }
            }
            HostEvent::ReservationEnded(prefix) => {
                self.change_reservations(*prefix, |reservations| reservations.remove(*prefix))
            }
        }
    }

    /// Changes the reservation of a prefix, and tells the ranges which of their slots became free or taken.
    fn change_reservations(&mut self, prefix: Prefix, change: impl FnOnce(&mut Reservations)) {
        let pools = self.network().into_iter().flat_map(|network| network.pools_at(prefix));
        let slots = pools.flat_map(|pool| {
            let slots = pool.geometry.slots_between(prefix.bits(), prefix.last_bits());
            slots.into_iter().flat_map(|(first, last)| first..=last).map(|slot| pool.geometry.prefix_at(slot))
        });
        let before: SmallVec<[_; 1]> =
            slots.take(MARKED_MAX).map(|slot| (slot, self.records.vacancy(slot))).collect();
        change(&mut self.records.reservations);
        for (slot, vacancy) in before {
            self.note_vacancy(slot, vacancy);
        }
    }
}

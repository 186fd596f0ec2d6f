//! Fixed leases (R10, docs/design/safety.md). This file applies the store's host and reservation events.

mod assignment;
mod claims;
mod hosts;
mod unreported;

pub use assignment::NoFixed;

use super::records::Reservations;
use super::{Leases, Notification};
use hosts::Hosts;
use leasehold_proto::host::{Access, HostEvent};
use leasehold_proto::lease::LeaseUpdate;
use leasehold_proto::network::Network;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use smallvec::SmallVec;
use std::sync::Arc;

/// One reservation marks at most this many slots as taken in the ranges. Further slots are checked when picked.
const MARKED_MAX: usize = 1 << 16;

/// How current this session's hosts and reservations are.
#[derive(Debug, Default, Clone, Copy, PartialEq, Eq)]
enum Freshness {
    /// Kept up to date by the event stream.
    #[default]
    Current,
    /// Reloading after missed events. The session uses its old data and ignores extensions after `extended_from`.
    Outdated { extended_from: Option<LocalTime> },
    /// A new session is loading them and cannot recognise hosts yet.
    None,
}

#[derive(Debug, Default)]
pub(super) struct Fixed {
    hosts: Hosts,
    freshness: Freshness,
    /// Generation of the current load.
    load: u32,
    unreported: unreported::UpdateQueue,
    claims: claims::Claims,
}

impl Fixed {
    pub(super) fn configure(&mut self, network: &Network) {
        self.hosts.set_file_hosts(&network.hosts);
    }

    /// Drops queued updates and claims at the end of a session.
    pub(super) fn reset(&mut self) {
        (self.unreported, self.claims) = Default::default();
    }

    /// Invalidates earlier session extensions, because the machine may have been paused.
    pub(super) fn clock_jumped(&mut self) {
        if let Freshness::Outdated { extended_from } = &mut self.freshness {
            *extended_from = None;
        }
    }

    pub(super) fn has_unreported(&self) -> bool {
        !self.unreported.is_empty()
    }

    pub(super) fn unreported(&self) -> usize {
        self.unreported.len()
    }

    pub(super) fn next_updates(&mut self, room: usize) -> Vec<LeaseUpdate> {
        self.unreported.take(room)
    }
}

impl Leases {
    /// All hosts; `None` while a new session loads them.
    #[inline]
    pub(in crate::engine) fn hosts(&self) -> Option<&Hosts> {
        (self.fixed.freshness != Freshness::None).then_some(&self.fixed.hosts)
    }

    /// Whether the reservations are up to date. Pools may assign leases only if they are.
    #[must_use]
    pub fn knows_reservations(&self) -> bool {
        self.fixed.freshness == Freshness::Current
    }

    /// Whether any address of a lease is reserved.
    #[must_use]
    #[inline]
    pub fn is_reserved(&self, prefix: Prefix) -> bool {
        self.records.reservations.overlap(prefix)
    }

    pub(super) fn start_host_load(&mut self, is_new_session: bool) {
        self.fixed.load = self.fixed.load.wrapping_add(1);
        self.fixed.freshness = match self.fixed.freshness {
            _ if is_new_session => Freshness::None,
            Freshness::Current => Freshness::Outdated { extended_from: self.time.extended_from() },
            unfinished => unfinished,
        };
    }

    pub(super) fn finish_host_load(&mut self) {
        self.fixed.hosts.drop_unconfirmed(self.fixed.load);
        for prefix in self.records.reservations.unconfirmed(self.fixed.load) {
            self.change_reservations(prefix, |reservations| reservations.remove(prefix));
        }
        self.fixed.freshness = Freshness::Current;
    }

    /// Applies an event from the stream or a load. Both arrive in log order, so the later one wins.
    pub(super) fn apply_host_event(&mut self, event: &HostEvent, notifications: &mut Vec<Notification>) {
        let load = self.fixed.load;
        match event {
            HostEvent::Host(host) => self.fixed.hosts.put(host, load),
            HostEvent::HostRemoved(key) => self.fixed.hosts.remove(key),
            HostEvent::Reservation(new) => {
                self.change_reservations(new.prefix, |reservations| reservations.put(Arc::clone(new), load));
                if let Access::Only(duid) = &new.access {
                    notifications.extend(self.fixed.claims.resolve(duid, new.prefix));
                }
            }
            HostEvent::ReservationEnded(prefix) => {
                self.change_reservations(*prefix, |reservations| reservations.remove(*prefix))
            }
        }
    }

    /// Changes a prefix's reservation and updates the vacancy of the affected slots.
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
            self.sync_vacancy(slot, vacancy);
        }
    }
}

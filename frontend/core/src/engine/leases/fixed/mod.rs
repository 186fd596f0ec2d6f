//! Fixed leases (R10, docs/design/safety.md). This file applies the store's host and reservation events.

mod assignment;
mod claims;
mod handover;
mod hosts;
mod requests;
mod unreported;
mod withdrawn;

use super::api::Notification;
use super::records::Records;
use super::session::Session;
use super::table::LeaseTable;
use hosts::Hosts;
use leasehold_model::host::{Access, HostEvent, Reservation};
use leasehold_model::network::Network;
use leasehold_model::session::LoadChunk;
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;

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
    /// Like `None`, but the store sends single hosts on request. Ranges that never had a record can be used.
    OnRequest,
}

#[derive(Debug, Default)]
pub(crate) struct Fixed {
    hosts: Hosts,
    freshness: Freshness,
    pub(super) requests: requests::HostRequests,
    /// The current load may leave hosts and reservations of an earlier one behind.
    is_reload: bool,
    /// Generation of the current load.
    load: u32,
    unreported: unreported::UpdateQueue,
    claims: claims::PortClaims,
    withdrawn: withdrawn::Withdrawn,
    /// The latest promise of each fixed lease whose client or route this session has changed, until the store has applied it.
    new_holders: BTreeMap<Prefix, LeaseUpdate>,
}

impl Fixed {
    pub(super) fn configure(&mut self, network: &Network) {
        self.hosts.set_file_hosts(&network.hosts);
    }

    /// Drops queued updates and claims at the end of a session.
    pub(super) fn reset(&mut self) {
        self.unreported = Default::default();
        self.claims = Default::default();
        self.withdrawn = Default::default();
        self.new_holders.clear();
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

    pub(super) fn queue(&self) -> &unreported::UpdateQueue {
        &self.unreported
    }

    /// See `Changed::restart`.
    pub(super) fn restart_changes(&mut self, collects: bool) {
        self.unreported.changed.restart(collects);
    }

    pub(super) fn next_updates(&mut self, room: usize) -> Vec<LeaseUpdate> {
        self.unreported.take(room)
    }

    /// The hosts, unless a new session cannot recognise any yet. See also [`Fixed::requests_while_loading`].
    #[inline]
    pub(crate) fn hosts(&self) -> Option<&Hosts> {
        (self.freshness != Freshness::None).then_some(&self.hosts)
    }

    /// Set while [`Fixed::hosts`] is complete only for the keys that the store has been asked about.
    #[inline]
    pub(crate) fn requests_while_loading(&self) -> Option<&requests::HostRequests> {
        (self.freshness == Freshness::OnRequest).then_some(&self.requests)
    }

    /// Whether a new session has yet to load all hosts and reservations.
    fn is_partial(&self) -> bool {
        matches!(self.freshness, Freshness::None | Freshness::OnRequest)
    }

    pub(super) fn host_count(&self) -> usize {
        if self.is_partial() {
            0
        } else {
            self.hosts.len()
        }
    }

    /// R10: whether every reservation in a usable range is known. During a load, only ranges without records are
    /// usable, and the stream brings the reservations that are added to them later.
    pub(super) fn allows_new_leases(&self) -> bool {
        matches!(self.freshness, Freshness::Current | Freshness::OnRequest)
    }

    /// Whether all reservations are known and up to date.
    pub(crate) fn knows_reservations(&self) -> bool {
        self.freshness == Freshness::Current
    }

    pub(super) fn start_host_load(&mut self, session: &Session, is_new_session: bool) {
        self.is_reload = self.load != 0;
        self.load = self.load.wrapping_add(1);
        self.requests = Default::default();
        self.hosts.only_from = None;

        self.freshness = match self.freshness {
            _ if is_new_session => Freshness::None,
            Freshness::Current => Freshness::Outdated {
                extended_from: session.time().extended_from(),
            },
            // The next store node may be too old for requests.
            Freshness::OnRequest => Freshness::None,
            unfinished => unfinished,
        };
    }

    pub(super) fn finish_host_load(&mut self, table: &mut LeaseTable) {
        if self.is_reload {
            self.hosts.drop_unconfirmed(self.load);
            for prefix in table.records().reservations.unconfirmed(self.load) {
                table.change_reservations(prefix, |reservations| reservations.remove(prefix));
            }
        }

        self.freshness = Freshness::Current;
        self.requests = Default::default();
        self.hosts.only_from = None;
    }

    /// Applies the hosts and reservations of a chunk.
    pub(super) fn apply_chunk(
        &mut self,
        table: &mut LeaseTable,
        chunk: &LoadChunk,
        notifications: &mut Vec<Notification>,
    ) {
        if let Some(shapes) = &chunk.host_shapes
            && self.freshness == Freshness::None
        {
            self.hosts.add_shapes(shapes.iter().copied());
            self.freshness = Freshness::OnRequest;
            self.hosts.only_from = Some(self.load);
        }

        for event in &chunk.hosts {
            self.apply_host_event(table, event, notifications);
        }

        if let Some(tag) = chunk.host_request {
            self.requests.mark_answered(tag);
            notifications.push(Notification::MayAdmit {
                message: tag.message,
            });
        }

        if chunk.hosts_done {
            self.finish_host_load(table);
        }
    }

    /// Applies an event from the stream or a load. Both arrive in log order, so the later one wins.
    pub(super) fn apply_host_event(
        &mut self,
        table: &mut LeaseTable,
        event: &HostEvent,
        notifications: &mut Vec<Notification>,
    ) {
        let load = self.load;
        match event {
            HostEvent::Host(host) => self.hosts.put(host, load),
            HostEvent::HostRemoved(key) => self.hosts.remove(key),
            HostEvent::Reservation(new) => {
                table.change_reservations(new.prefix, |reservations| {
                    reservations.put(Reservation::clone(new), load)
                });

                // If the store has chosen a client, that client's claim is decided.
                let chosen = match (&new.access, &new.holder) {
                    (Access::Only(duid), None) => duid,
                    (Access::Open, Some(holder)) => &holder.binding.duid,
                    _ => return,
                };
                notifications.extend(self.claims.resolve(chosen, new.prefix));
            }
            HostEvent::ReservationEnded(prefix) => {
                table.change_reservations(*prefix, |reservations| reservations.remove(*prefix))
            }
        }
    }

    /// Notes that the store has applied these updates.
    pub(super) fn finish_batch(&mut self, updates: &[LeaseUpdate]) {
        for update in updates
            .iter()
            .filter(|update| update.kind == UpdateKind::Promise)
        {
            if self.new_holders.get(&update.prefix).is_some_and(|latest| {
                latest.binding == update.binding
                    && latest.client_last_contact == update.client_last_contact
            }) {
                self.new_holders.remove(&update.prefix);
            }
        }
    }

    /// Resolves the claims among these answered updates, unless sessions must acknowledge the change first.
    pub(super) fn resolve_claims(
        &mut self,
        records: &Records,
        updates: &[LeaseUpdate],
        notifications: &mut Vec<Notification>,
    ) {
        for claim in updates
            .iter()
            .filter(|update| update.kind == UpdateKind::Adopt)
        {
            let access = records
                .reservations
                .get(claim.prefix)
                .map(|reservation| &reservation.access);
            if !matches!(access, Some(Access::Paused(_))) {
                notifications.extend(self.claims.resolve(&claim.binding.duid, claim.prefix));
            }
        }
    }
}

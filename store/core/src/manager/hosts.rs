//! Sends hosts and reservations during a load, and refuses frontends that do not support them.
//!
//! A first-release frontend would assign reserved addresses to any client. It is refused before it can acknowledge a
//! reservation, so the state machine waits for it like any unreachable session.

use super::connection::{ConnectionId, Load};
use super::state::SessionManager;
use crate::machine::{Event, Machine};
use leasehold_proto::host::HostEvent;
use leasehold_proto::session::{LoadChunk, RefusalReason, StoreEvent};
use leasehold_proto::types::{FrontendId, Prefix};
use std::sync::Arc;

impl Load {
    /// Reservations precede ranges, because a frontend assigns from a range as soon as it receives it.
    pub(super) fn first(machine: &Machine) -> Self {
        if machine.has_hosts() { Self::Hosts { from: 0 } } else { Self::Ranges { after: None } }
    }
}

/// Adds the next hosts to `chunk` and returns the new load position.
pub(super) fn fill_hosts(machine: &Machine, from: u64, len: usize, chunk: &mut LoadChunk) -> Load {
    let mut hosts = machine.hosts_from(from);
    chunk.hosts.extend(hosts.by_ref().take(len).map(|(_, host)| HostEvent::Host(Arc::clone(host))));
    hosts.next().map_or(Load::Reservations { after: None }, |(from, _)| Load::Hosts { from: *from })
}

/// Adds the next reservations to `chunk` and returns the new load position.
pub(super) fn fill_reservations(
    machine: &Machine,
    after: Option<Prefix>,
    len: usize,
    chunk: &mut LoadChunk,
) -> Load {
    let reservations: Vec<_> = machine.reservations_above(after).take(len).cloned().collect();
    let after = reservations.last().map(|last| last.prefix);
    chunk.hosts_done = reservations.len() < len;
    chunk.hosts.extend(reservations.into_iter().map(HostEvent::Reservation));
    if chunk.hosts_done { Load::Ranges { after: None } } else { Load::Reservations { after } }
}

/// Whether a frontend of the first release would misread one of these events.
pub(super) fn needs_hosts(events: &[Event]) -> bool {
    events.iter().any(|event| match &event.event {
        StoreEvent::Host(_) => true,
        StoreEvent::Network(network) => network.needs_host_support(),
        _ => false,
    })
}

impl SessionManager {
    /// Connected frontends without host support. They are refused as soon as a host exists.
    pub fn frontends_without_hosts(&self) -> impl Iterator<Item = &FrontendId> {
        self.connections
            .values()
            .filter(|connection| !connection.supports_hosts)
            .map(|connection| &connection.frontend)
    }

    /// Refuses the connection if the cluster needs host support and the frontend has none. Returns whether it did.
    pub(super) fn refuse_if_outdated(&mut self, id: ConnectionId, machine: &Machine) -> bool {
        let is_older = self.connections.get(&id).is_some_and(|connection| !connection.supports_hosts);
        let refuses = is_older
            && (machine.has_hosts() || machine.network().is_some_and(|network| network.needs_host_support()));
        if refuses {
            self.refuse_outdated(id);
        }
        refuses
    }

    pub(super) fn refuse_outdated(&mut self, id: ConnectionId) {
        let detail = "the cluster has host reservations that this frontend's release does not support: upgrade the \
             frontend";
        self.refuse(id, RefusalReason::Forbidden, detail);
    }
}

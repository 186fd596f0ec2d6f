//! Sends hosts and reservations as part of a load, and refuses frontends that cannot read them.
//!
//! A frontend of the first release would lease reserved addresses to anybody. The hub refuses it before it can
//! acknowledge a reservation, so the machine waits for it as for any silent session.

use super::connection::Load;
use super::{ConnectionId, Hub};
use crate::machine::{Event, Machine};
use leasehold_proto::host::HostEvent;
use leasehold_proto::session::{LoadChunk, RefusalReason, StoreEvent};
use leasehold_proto::words::{FrontendId, Prefix};
use std::sync::Arc;

impl Load {
    /// Reservations come before ranges, since a frontend leases from a range as soon as it hears of it.
    pub(super) fn first(machine: &Machine) -> Self {
        if machine.has_hosts() { Self::Hosts { from: 0 } } else { Self::Ranges { after: None } }
    }
}

/// Puts the next hosts into a piece. Returns where the load goes on.
pub(super) fn piece_of_hosts(machine: &Machine, from: u64, len: usize, chunk: &mut LoadChunk) -> Load {
    let mut hosts = machine.hosts_from(from);
    chunk.hosts.extend(hosts.by_ref().take(len).map(|(_, host)| HostEvent::Host(Arc::clone(host))));
    hosts.next().map_or(Load::Reservations { after: None }, |(from, _)| Load::Hosts { from: *from })
}

/// Puts the next reservations into a piece. Returns where the load goes on.
pub(super) fn piece_of_reservations(
    machine: &Machine,
    after: Option<Prefix>,
    len: usize,
    chunk: &mut LoadChunk,
) -> Load {
    let piece: Vec<_> = machine.reservations_above(after).take(len).cloned().collect();
    let after = piece.last().map(|last| last.prefix);
    chunk.hosts_done = piece.len() < len;
    chunk.hosts.extend(piece.into_iter().map(HostEvent::Reservation));
    if chunk.hosts_done { Load::Ranges { after: None } } else { Load::Reservations { after } }
}

/// Whether a frontend of the first release would misread one of these events.
pub(super) fn needs_hosts(events: &[Event]) -> bool {
    events.iter().any(|event| match &event.event {
        StoreEvent::Host(_) => true,
        StoreEvent::Network(network) => network.needs_hosts(),
        _ => false,
    })
}

impl Hub {
    /// The connected frontends that do not know hosts. The hub refuses them as soon as there is a host.
    pub fn frontends_without_hosts(&self) -> impl Iterator<Item = &FrontendId> {
        self.connections
            .values()
            .filter(|connection| !connection.knows_hosts)
            .map(|connection| &connection.frontend)
    }

    /// Refuses a connection if its frontend cannot read what the cluster has. Returns whether it did.
    pub(super) fn refuses_older_release(&mut self, id: ConnectionId, machine: &Machine) -> bool {
        let is_older = self.connections.get(&id).is_some_and(|connection| !connection.knows_hosts);
        let refuses = is_older
            && (machine.has_hosts() || machine.network().is_some_and(|network| network.needs_hosts()));
        if refuses {
            self.send_older_release_away(id);
        }
        refuses
    }

    pub(super) fn send_older_release_away(&mut self, id: ConnectionId) {
        let detail = "the cluster has host reservations that this frontend's release does not support: upgrade the \
             frontend";
        self.refuse(id, RefusalReason::Forbidden, detail);
    }
}

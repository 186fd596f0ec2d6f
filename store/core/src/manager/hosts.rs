//! Sends hosts and reservations during a load, and refuses frontends that do not support them.
//!
//! A first-release frontend would assign reserved addresses to any client. It is refused before it can acknowledge a
//! reservation, so the state machine waits for it like any unreachable session.

use super::connection::{ConnectionId, Load};
use super::state::SessionManager;
use crate::machine::{Event, Machine};
use leasehold_model::host::{HostEvent, HostKey};
use leasehold_model::session::{LoadChunk, RefusalReason, SessionBatch, StoreEvent};
use leasehold_proto::frontend_level::FrontendLevel;
use leasehold_proto::types::{FrontendId, Prefix, UpdateSeq};
use leasehold_proto::v1;
use std::sync::Arc;

impl Load {
    /// Reservations precede ranges, because a frontend assigns from an owned range as soon as the load confirms it.
    pub(super) fn first(machine: &Machine) -> Self {
        if machine.has_hosts() {
            Self::Hosts { from: 0 }
        } else {
            Self::Ranges { after: None }
        }
    }
}

/// Adds the next hosts to `chunk` and returns the new load position.
pub(super) fn fill_hosts(machine: &Machine, from: u64, len: usize, chunk: &mut LoadChunk) -> Load {
    if from == 0 {
        chunk.host_shapes = Some(machine.host_shapes());
    }

    let mut hosts = machine.hosts_from(from);
    chunk.hosts.extend(
        hosts
            .by_ref()
            .take(len)
            .map(|(_, host)| HostEvent::Host(Arc::clone(host))),
    );

    match hosts.next() {
        Some((from, _)) => Load::Hosts { from },
        None => Load::Reservations { after: None },
    }
}

/// Adds the next reservations to `chunk` and returns the new load position.
pub(super) fn fill_reservations(
    machine: &Machine,
    after: Option<Prefix>,
    len: usize,
    chunk: &mut LoadChunk,
) -> Load {
    let reservations: Vec<_> = machine
        .reservations_above(after)
        .take(len)
        .cloned()
        .map(Arc::new)
        .collect();

    let after = reservations.last().map(|last| last.prefix);
    chunk.hosts_done = reservations.len() < len;
    chunk
        .hosts
        .extend(reservations.into_iter().map(HostEvent::Reservation));

    if chunk.hosts_done {
        Load::Ranges { after: None }
    } else {
        Load::Reservations { after }
    }
}

/// The hosts that have one of these keys or aliases, and their reservations.
pub(super) fn requested(machine: &Machine, tag: v1::QueryTag, keys: &[HostKey]) -> LoadChunk {
    let mut chunk = LoadChunk {
        host_request: Some(tag),
        ..LoadChunk::default()
    };
    for host in keys
        .iter()
        .flat_map(|key| [machine.host_with(key), machine.answer_with_alias(key)])
        .flatten()
    {
        // The frontend has the hosts of the network file, but not their reservations.
        if machine
            .network()
            .is_none_or(|network| network.host_named(&host.name).is_none())
        {
            chunk.hosts.push(HostEvent::Host(Arc::clone(host)));
        }

        for reservation in host
            .fixed
            .iter()
            .filter_map(|prefix| machine.reservation(*prefix))
        {
            chunk
                .hosts
                .push(HostEvent::Reservation(Arc::new(reservation.clone())));
        }
    }
    chunk
}

/// Whether a frontend of this level would misread one of the events.
pub(super) fn would_misread(level: FrontendLevel, events: &[Event]) -> bool {
    let needed = |event: &Event| match &event.event {
        StoreEvent::Host(HostEvent::Host(host)) => host.frontend_level(),
        StoreEvent::Host(_) => FrontendLevel::SECOND,
        StoreEvent::Network(network) => network.frontend_level(),
        _ => FrontendLevel::FIRST,
    };
    level < FrontendLevel::CURRENT && events.iter().any(|event| level < needed(event))
}

impl SessionManager {
    /// Connected frontends that would be refused if the configuration needed this level.
    pub fn frontends_below(&self, level: FrontendLevel) -> impl Iterator<Item = &FrontendId> {
        self.connections
            .values()
            .filter(move |connection| connection.level < level)
            .map(|connection| &connection.frontend)
    }

    /// Refuses the connection if the frontend would misread the configuration. Returns whether it did.
    pub(super) fn refuse_if_outdated(&mut self, id: ConnectionId, machine: &Machine) -> bool {
        let refuses = self.connections.get(&id).is_some_and(|connection| {
            connection.level < FrontendLevel::CURRENT && connection.level < machine.frontend_level()
        });
        if refuses {
            self.refuse_outdated(id);
        }
        refuses
    }

    /// Refuses the first batch of an older frontend that would give out unconfirmed records (R11). Without that batch,
    /// it cannot serve. Returns whether it was refused.
    ///
    /// A frontend that stayed up is accepted, because the handover in its first batch corrects those records, unless
    /// its network is newer than the restored one.
    pub(super) fn refuse_if_unconfirmed(
        &mut self,
        id: ConnectionId,
        batch: &SessionBatch,
        machine: &Machine,
    ) -> bool {
        let refuses = batch.sequence == UpdateSeq(1)
            && batch
                .handover
                .as_ref()
                .is_none_or(|part| part.network_version > machine.restored_network_version())
            && machine.unconfirmed() != (0, 0)
            && self
                .connections
                .get(&id)
                .is_some_and(|connection| connection.level < FrontendLevel::THIRD);

        if refuses {
            let detail = "the cluster was restored and has unconfirmed leases or reservations, which this frontend's \
                 release could assign twice: upgrade the frontend";
            self.refuse(id, RefusalReason::Forbidden, detail);
        }
        refuses
    }

    pub(super) fn refuse_outdated(&mut self, id: ConnectionId) {
        let detail = "the cluster uses host reservations or settings that this frontend's release does not support: \
             upgrade the frontend";
        self.refuse(id, RefusalReason::Forbidden, detail);
    }
}

//! Sends hosts and reservations during a load.

use super::connection::Load;
use crate::machine::Machine;
use leasehold_model::host::{HostEvent, HostKey};
use leasehold_model::session::LoadChunk;
use leasehold_proto::types::Prefix;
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

//! What the store sends to a welcomed session from the log: entries, the catch-up, the load.

use super::connection::Load;
use super::{ConnectionId, Hub, HubOutput, hosts};
use crate::machine::{Audience, Event, Machine};
use leasehold_proto::session::{FromStore, LoadChunk, StreamEntry};
use leasehold_proto::words::{Epoch, FrontendId, LogIndex};
use std::ops::Bound;

/// A piece of a load may have this many ranges for each lease that it could have, because ranges are small.
const RANGES_FOR_A_LEASE: usize = 8;
/// While it makes one piece, a load skips at most this many pieces' worth of leases that belong to other relationships.
const LOOK_PAST: usize = 16;

impl Hub {
    /// Sends a session the part of an entry that concerns it. A session that is catching up will get the entry later.
    pub(super) fn send_entry(
        &mut self,
        id: ConnectionId,
        index: LogIndex,
        events: &[Event],
        machine: &Machine,
    ) {
        let Some(connection) = self.connections.get(&id) else { return };
        let Some(stream) = &connection.stream else { return };
        if stream.catching_up.is_some() {
            return;
        }
        if let Some(entry) = entry_for(index, events, stream.epoch, &connection.frontend, machine) {
            self.out.push(HubOutput::Send(id, FromStore::Entry(entry)));
        }
    }

    /// Sends the next piece of a catch-up or, if there is none, of a load.
    pub(super) fn next_piece(&mut self, id: ConnectionId, machine: &Machine) {
        let Some(stream) = self.connections.get(&id).and_then(|c| c.stream.as_ref()) else { return };
        match (stream.catching_up, stream.load) {
            (Some(sent), _) => self.catch_up(id, sent, machine),
            (None, Some(load)) => self.load_piece(id, load, machine),
            (None, None) => {}
        }
    }

    fn catch_up(&mut self, id: ConnectionId, sent: LogIndex, machine: &Machine) {
        if !self.history.reaches_back_to(sent) {
            // The session was too slow, and the history no longer has its next entry. It reconnects and loads.
            self.close(id);
            return;
        }
        let Some(connection) = self.connections.get(&id) else { return };
        let Some(stream) = &connection.stream else { return };
        let (mut looked_at, mut last) = (0, None);
        for entry in self.history.above(sent).take(self.settings.replay_piece_len) {
            looked_at += 1;
            last = Some(entry.index);
            let (epoch, frontend) = (stream.epoch, &connection.frontend);
            if let Some(entry) = entry_for(entry.index, &entry.events, epoch, frontend, machine) {
                self.out.push(HubOutput::Send(id, FromStore::Entry(entry)));
            }
        }
        let more = looked_at == self.settings.replay_piece_len;
        if let Some(stream) = self.connections.get_mut(&id).and_then(|c| c.stream.as_mut()) {
            stream.catching_up = if more { last } else { None };
        }
    }

    fn load_piece(&mut self, id: ConnectionId, load: Load, machine: &Machine) {
        let Some(connection) = self.connections.get_mut(&id) else { return };
        let Some(stream) = connection.stream.as_mut() else { return };
        let (frontend, len) = (&connection.frontend, self.settings.load_piece_len);
        let mut chunk = LoadChunk::default();
        stream.load = match load {
            Load::Hosts { from } => Some(hosts::piece_of_hosts(machine, from, len, &mut chunk)),
            Load::Reservations { after } => {
                Some(hosts::piece_of_reservations(machine, after, len, &mut chunk))
            }
            Load::Ranges { after } => {
                let ranges = machine.owned_ranges_above(after);
                let concerns = |pool| machine.pool_concerns(pool, frontend);
                let (ranges, last) = piece(ranges, len * RANGES_FOR_A_LEASE, |r| r.range.pool, concerns);
                chunk.ranges = ranges;
                Some(match last {
                    Some(last) => Load::Ranges { after: Some(last.range) },
                    None => Load::Leases { after: None },
                })
            }
            Load::Leases { after } => {
                let leases = machine.leases_from(after.map_or(Bound::Unbounded, Bound::Excluded));
                let concerns = |pool| machine.pool_concerns(pool, frontend);
                let (leases, last) = piece(leases, len, |lease| lease.pool, concerns);
                chunk.leases = leases.into_iter().cloned().collect();
                let has_registrations = machine.registrations_above(None).next().is_some();
                match last {
                    Some(last) => Some(Load::Leases { after: Some(last.prefix) }),
                    None => has_registrations.then_some(Load::Registrations { after: None }),
                }
            }
            Load::Registrations { after } => {
                let registrations = machine.registrations_above(after);
                let concerns = |link| machine.link_concerns(link, frontend);
                let (registrations, last) = piece(registrations, len, |r| r.link, concerns);
                chunk.registrations = registrations.into_iter().cloned().collect();
                last.map(|last| Load::Registrations { after: Some(last.address) })
            }
        };
        chunk.done = stream.load.is_none().then_some(machine.applied());
        let next = stream.load;
        if chunk != LoadChunk::default() {
            self.out.push(HubOutput::Send(id, FromStore::Load(chunk)));
        }
        // Up to the leases, each part begins as soon as the one before ends: most sessions get their whole load at
        // once.
        if let (Load::Hosts { .. }, Some(next @ Load::Reservations { .. }))
        | (Load::Reservations { .. }, Some(next @ Load::Ranges { .. }))
        | (Load::Ranges { .. }, Some(next @ Load::Leases { .. })) = (load, next)
        {
            self.load_piece(id, next, machine);
        }
    }
}

/// The part of an entry that concerns a session. None if no event of it does.
fn entry_for(
    index: LogIndex,
    events: &[Event],
    epoch: Epoch,
    frontend: &FrontendId,
    machine: &Machine,
) -> Option<StreamEntry> {
    // Successive events often have the same audience.
    let mut last: Option<(Audience, bool)> = None;
    let mut is_for = |audience: Audience| match last {
        Some((same, answer)) if same == audience => answer,
        _ => {
            let answer = machine.concerns(audience, epoch, frontend);
            last = Some((audience, answer));
            answer
        }
    };
    let events: Vec<_> = events.iter().filter(|e| is_for(e.audience)).map(|e| e.event.clone()).collect();
    (!events.is_empty()).then_some(StreamEntry { index, events })
}

/// The next records of a load, and the last one looked at if there may be more. `place` is the pool or the link of a
/// record, and `concerns` says whether the session must know its records.
fn piece<T: Clone, P: Copy + PartialEq>(
    records: impl Iterator<Item = T>,
    len: usize,
    place: impl Fn(&T) -> P,
    concerns: impl Fn(P) -> bool,
) -> (Vec<T>, Option<T>) {
    let mut piece = Vec::new();
    // Successive records are often of the same place.
    let mut known: Option<(P, bool)> = None;
    let mut last = None;
    for (looked_at, record) in records.enumerate() {
        if piece.len() >= len || looked_at >= len.saturating_mul(LOOK_PAST) {
            return (piece, last);
        }
        let place = place(&record);
        let concerned = match known {
            Some((same, answer)) if same == place => answer,
            _ => concerns(place),
        };
        known = Some((place, concerned));
        if concerned {
            piece.push(record.clone());
        }
        last = Some(record);
    }
    (piece, None)
}

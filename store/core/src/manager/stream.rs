//! Streams state to a session: live log entries, catch-up from the history, and full loads.

use super::connection::{ConnectionId, Load};
use super::hosts;
use super::state::{ManagerOutput, SessionManager};
use crate::machine::{Audience, Event, Machine};
use leasehold_model::session::{FromStore, LoadChunk, StreamEntry};
use leasehold_proto::types::{Epoch, FrontendId, LogIndex};
use std::ops::Bound;

/// A block of ranges costs a frontend as much as this many leases.
const LEASES_PER_BLOCK: usize = 4;
/// Building one chunk scans at most this many chunks' worth of records, including those of other relationships.
const SCAN_FACTOR: usize = 16;

impl SessionManager {
    /// Sends a session the part of an entry that concerns it. A session that is catching up will get the entry later.
    pub(super) fn send_entry(
        &mut self,
        id: ConnectionId,
        index: LogIndex,
        events: &[Event],
        machine: &Machine,
    ) {
        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        let Some(stream) = &connection.stream else {
            return;
        };
        if stream.catching_up.is_some() {
            return;
        }
        if let Some(entry) = entry_for(index, events, stream.epoch, &connection.frontend, machine) {
            self.out
                .push(ManagerOutput::Send(id, FromStore::Entry(entry)));
        }
    }

    /// Sends the next chunk of a catch-up, or else of a load.
    pub(super) fn send_next_chunk(&mut self, id: ConnectionId, machine: &Machine) {
        let Some(stream) = self.stream(id) else {
            return;
        };
        match (stream.catching_up, stream.load) {
            (Some(sent), _) => self.catch_up(id, sent, machine),
            (None, Some(load)) => self.send_load_chunk(id, load, machine),
            (None, None) => {}
        }
    }

    fn catch_up(&mut self, id: ConnectionId, sent: LogIndex, machine: &Machine) {
        if !self.history.reaches_back_to(sent) {
            // The session's next entry has been dropped from the history. It must reconnect and reload.
            self.close(id);
            return;
        }

        let Some(connection) = self.connections.get(&id) else {
            return;
        };
        let Some(stream) = &connection.stream else {
            return;
        };

        let epoch = stream.epoch;
        let frontend = &connection.frontend;
        let mut scanned = 0;
        let mut last = None;
        for entry in self
            .history
            .above(sent)
            .take(self.settings.replay_chunk_len)
        {
            scanned += 1;
            last = Some(entry.index);
            if let Some(entry) = entry_for(entry.index, &entry.events, epoch, frontend, machine) {
                self.out
                    .push(ManagerOutput::Send(id, FromStore::Entry(entry)));
            }
        }

        let more = scanned == self.settings.replay_chunk_len;
        if let Some(stream) = self.stream_mut(id) {
            stream.catching_up = if more { last } else { None };
        }
    }

    fn send_load_chunk(&mut self, id: ConnectionId, load: Load, machine: &Machine) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let Some(stream) = connection.stream.as_mut() else {
            return;
        };

        let len = self.settings.load_chunk_len;
        let mut chunk = LoadChunk::default();
        stream.load = fill_chunk(machine, &connection.frontend, load, len, &mut chunk);
        chunk.done = stream.load.is_none().then_some(machine.applied());

        let next = stream.load;
        if chunk != LoadChunk::default() {
            self.out
                .push(ManagerOutput::Send(id, FromStore::Load(chunk)));
        }

        // Up to the leases, each phase starts immediately after the previous one, so most loads finish in one call.
        if let (Load::Hosts { .. }, Some(next @ Load::Reservations { .. }))
        | (Load::Reservations { .. }, Some(next @ Load::Ranges { .. }))
        | (Load::Ranges { .. }, Some(next @ Load::Leases { .. })) = (load, next)
        {
            self.send_load_chunk(id, next, machine);
        }
    }
}

/// Adds the next records of a load to `chunk`. Returns the new load position, or `None` at the end.
fn fill_chunk(
    machine: &Machine,
    frontend: &FrontendId,
    load: Load,
    len: usize,
    chunk: &mut LoadChunk,
) -> Option<Load> {
    match load {
        Load::Hosts { from } => Some(hosts::fill_hosts(machine, from, len, chunk)),
        Load::Reservations { after } => Some(hosts::fill_reservations(machine, after, len, chunk)),
        Load::Ranges { after } => {
            let blocks = machine.owned_ranges_above(after);
            let concerns = |pool| machine.pool_concerns(pool, frontend);
            let len = len.div_ceil(LEASES_PER_BLOCK);
            let (blocks, last) = next_page(blocks, len, |(block, _)| block.pool(), concerns);
            chunk.ranges = blocks
                .into_iter()
                .flat_map(|(_, records)| records)
                .collect();

            Some(match last {
                Some((block, _)) => Load::Ranges {
                    after: Some(block.last()),
                },
                None => Load::Leases { after: None },
            })
        }
        Load::Leases { after } => {
            let leases = machine.leases_from(after.map_or(Bound::Unbounded, Bound::Excluded));
            let concerns = |pool| machine.pool_concerns(pool, frontend);
            let (leases, last) = next_page(leases, len, |lease| lease.pool, concerns);
            chunk.leases = leases;

            let has_registrations = machine.registrations_above(None).next().is_some();
            match last {
                Some(last) => Some(Load::Leases {
                    after: Some(last.prefix),
                }),
                None => has_registrations.then_some(Load::Registrations { after: None }),
            }
        }
        Load::Registrations { after } => {
            let registrations = machine.registrations_above(after);
            let concerns = |link| machine.link_concerns(link, frontend);
            let (registrations, last) = next_page(registrations, len, |r| r.link, concerns);
            chunk.registrations = registrations.into_iter().cloned().collect();

            last.map(|last| Load::Registrations {
                after: Some(last.address),
            })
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
        Some((same, relevant)) if same == audience => relevant,
        _ => {
            let relevant = machine.concerns(audience, epoch, frontend);
            last = Some((audience, relevant));
            relevant
        }
    };

    let events: Vec<_> = events
        .iter()
        .filter(|e| is_for(e.audience))
        .map(|e| e.event.clone())
        .collect();
    (!events.is_empty()).then_some(StreamEntry { index, events })
}

/// Returns the next records of a load, and the last one scanned if there may be more. `scope` gives a record's pool
/// or link, and `concerns` whether the session needs that scope.
fn next_page<T: Clone, P: Copy + PartialEq>(
    records: impl Iterator<Item = T>,
    len: usize,
    scope: impl Fn(&T) -> P,
    concerns: impl Fn(P) -> bool,
) -> (Vec<T>, Option<T>) {
    let mut page = Vec::new();
    // Successive records often have the same scope.
    let mut cached: Option<(P, bool)> = None;
    let mut last = None;
    for (scanned, record) in records.enumerate() {
        if page.len() >= len || scanned >= len.saturating_mul(SCAN_FACTOR) {
            return (page, last);
        }

        let scope = scope(&record);
        let concerned = match cached {
            Some((same, relevant)) if same == scope => relevant,
            _ => concerns(scope),
        };
        cached = Some((scope, concerned));
        if concerned {
            page.push(record.clone());
        }
        last = Some(record);
    }
    (page, None)
}

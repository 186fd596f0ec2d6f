//! Lease hooks and their queues of undelivered events.
//!
//! Each hook has its own queue, so a dead receiver cannot displace another's events.

use super::records::Records;
use crate::machine::error::InvalidRow;
use crate::machine::outcome::Outcome;
use leasehold_model::lookup::login_name;
use leasehold_proto::lease::Lease;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use prost::Message;
use std::collections::BTreeSet;
use std::ops::Bound;

/// The memory that an event needs besides its row. Part of the log format, because it determines what is dropped.
const EVENT_OVERHEAD: u64 = 80;

#[derive(Debug, Default)]
pub struct Hook {
    pub settings: v1::HookSettings,
    last_number: u64,
    pub delivered: u64,
    pub dropped: u64,
    /// When an event was last dropped.
    pub dropped_at: ClusterTime,
    /// The number of queued events.
    pub pending: u64,
    pub queue_bytes: u64,
}

impl Hook {
    pub(crate) fn to_row(&self) -> v1::HookRow {
        v1::HookRow {
            settings: Some(self.settings.clone()),
            last_number: self.last_number,
            delivered: self.delivered,
            dropped: self.dropped,
            dropped_at_ms: self.dropped_at.as_millis(),
        }
    }

    fn count_queued(&mut self, row: &[u8]) {
        self.pending += 1;
        self.queue_bytes += row.len() as u64 + EVENT_OVERHEAD;
    }
}

/// A queued event.
#[derive(Debug)]
pub struct HookEvent {
    /// The position in its hook's queue.
    pub number: u64,
    pub lease: Lease,
    pub row: v1::HookEventRow,
}

impl HookEvent {
    fn decode(number: u64, row: &[u8]) -> Option<Self> {
        let row = v1::HookEventRow::decode(row).ok()?;
        Some(Self {
            number,
            lease: Lease::decode(&row.lease).ok()?,
            row,
        })
    }
}

#[derive(Debug, Default)]
pub struct HookTable {
    pub(crate) by_id: Records<u64, Hook>,
    /// Encoded rows, by hook ID and event number.
    pub(crate) events: Records<(u64, u64), Box<[u8]>>,
    /// The leases that have been reported to accounting hooks, by hook ID.
    pub(crate) sessions: Records<(u64, Prefix), v1::AccountingSession>,
    /// The sessions of looked-up clients, by the name with which the client logged in, hook ID and lease.
    by_login: BTreeSet<(Box<[u8]>, u64, Prefix)>,
}

impl HookTable {
    /// The hooks and their IDs.
    pub fn iter(&self) -> impl Iterator<Item = (u64, &Hook)> {
        self.by_id.iter().map(|(id, hook)| (*id, hook))
    }

    #[must_use]
    pub fn named(&self, name: &str) -> Option<(u64, &Hook)> {
        self.iter().find(|(_, hook)| hook.settings.name == name)
    }

    /// A hook's events from this number on, oldest first.
    pub fn events_from(&self, id: u64, first: u64) -> impl Iterator<Item = HookEvent> {
        let rows = self.events.range((id, first)..=(id, u64::MAX));
        rows.filter_map(|((_, number), row)| HookEvent::decode(*number, row))
    }

    /// The number of a hook's oldest event.
    #[must_use]
    pub fn oldest(&self, id: u64) -> Option<u64> {
        self.events
            .range((id, 0)..=(id, u64::MAX))
            .next()
            .map(|((_, number), _)| *number)
    }

    #[must_use]
    pub fn is_queued(&self, id: u64, number: u64) -> bool {
        self.events.contains_key(&(id, number))
    }

    pub(crate) fn next_number(&self, id: u64) -> u64 {
        self.by_id.get(&id).map_or(0, |hook| hook.last_number + 1)
    }

    #[must_use]
    pub fn session(&self, id: u64, prefix: Prefix) -> Option<&v1::AccountingSession> {
        self.sessions.get(&(id, prefix))
    }

    /// A hook's accounting sessions above this address, in order.
    pub fn sessions_after(
        &self,
        id: u64,
        after: Prefix,
    ) -> impl Iterator<Item = (Prefix, &v1::AccountingSession)> {
        self.sessions
            .range((Bound::Excluded((id, after)), Bound::Unbounded))
            .take_while(move |((hook, _), _)| *hook == id)
            .map(|((_, prefix), session)| (*prefix, session))
    }

    /// The leases that have a session of this RADIUS user.
    pub(crate) fn sessions_with_login(&self, name: &[u8]) -> impl Iterator<Item = Prefix> {
        let first = (Box::from(name), 0, Prefix::address(0));
        let found = self
            .by_login
            .range(first..)
            .take_while(move |(login, ..)| **login == *name);
        found.map(|(.., prefix)| *prefix)
    }

    pub(crate) fn put_session(&mut self, id: u64, prefix: Prefix, session: v1::AccountingSession) {
        self.remove_session(id, prefix);
        self.by_login.extend(login_key(id, prefix, &session));
        self.sessions.insert((id, prefix), session);
    }

    pub(crate) fn load_session(&mut self, id: u64, prefix: Prefix, session: v1::AccountingSession) {
        self.by_login.extend(login_key(id, prefix, &session));
        self.sessions.load((id, prefix), session);
    }

    pub(crate) fn remove_session(
        &mut self,
        id: u64,
        prefix: Prefix,
    ) -> Option<v1::AccountingSession> {
        let session = self.sessions.remove(&(id, prefix))?;
        if let Some(key) = login_key(id, prefix, &session) {
            self.by_login.remove(&key);
        }
        Some(session)
    }

    /// Adds a hook, or changes its settings and keeps its queue.
    pub(crate) fn put(&mut self, settings: &v1::HookSettings) -> Outcome {
        let unused = self.by_id.last_key_value().map_or(1, |(id, _)| id + 1);
        let id = self.named(&settings.name).map_or(unused, |(id, _)| id);

        let old = self.by_id.remove(&id).unwrap_or_default();
        self.by_id.insert(
            id,
            Hook {
                settings: settings.clone(),
                ..old
            },
        );

        if !settings.accounting {
            self.end_sessions(id);
        }
        Outcome::Recorded
    }

    fn end_sessions(&mut self, id: u64) {
        for (_, prefix) in Vec::from_iter(
            self.sessions
                .keys()
                .copied()
                .filter(|(hook, _)| *hook == id),
        ) {
            self.remove_session(id, prefix);
        }
    }

    pub(crate) fn remove(&mut self, name: &str) -> Outcome {
        let Some((id, _)) = self.named(name) else {
            return Outcome::HookRemoved(None);
        };

        while let Some(number) = self.oldest(id) {
            self.events.remove(&(id, number));
        }
        self.end_sessions(id);
        Outcome::HookRemoved(self.by_id.remove(&id).map(|hook| hook.pending))
    }

    /// Queues an encoded event. A full queue drops its oldest events, since the newest describe the current leases.
    pub(crate) fn push(&mut self, id: u64, row: &[u8], now: ClusterTime) {
        let Some(hook) = self.by_id.get_mut(&id) else {
            return;
        };

        hook.last_number += 1;
        hook.count_queued(row);
        self.events.insert((id, hook.last_number), row.into());

        while self
            .by_id
            .get(&id)
            .is_some_and(|hook| hook.queue_bytes > hook.settings.queue_limit_bytes)
            && let Some(oldest) = self.oldest(id)
        {
            self.drop_event(id, oldest, now);
        }
    }

    /// Ignores events that have already left the queue.
    pub(crate) fn apply_results(&mut self, results: &v1::HookResults, now: ClusterTime) -> Outcome {
        for number in &results.delivered {
            if let Some(hook) = self.dequeue(results.hook, *number) {
                hook.delivered += 1;
            }
        }
        for number in &results.dropped {
            self.drop_event(results.hook, *number, now);
        }
        Outcome::Recorded
    }

    fn drop_event(&mut self, id: u64, number: u64, now: ClusterTime) {
        if let Some(hook) = self.dequeue(id, number) {
            hook.dropped += 1;
            hook.dropped_at = now;
        }
    }

    fn dequeue(&mut self, id: u64, number: u64) -> Option<&mut Hook> {
        let row = self.events.remove(&(id, number))?;
        let hook = self.by_id.get_mut(&id)?;
        hook.pending -= 1;
        hook.queue_bytes -= row.len() as u64 + EVENT_OVERHEAD;
        Some(hook)
    }

    pub(crate) fn load(&mut self, id: u64, row: v1::HookRow) {
        let hook = Hook {
            settings: row.settings.unwrap_or_default(),
            last_number: row.last_number,
            delivered: row.delivered,
            dropped: row.dropped,
            dropped_at: ClusterTime::from_millis(row.dropped_at_ms),
            ..Hook::default()
        };
        self.by_id.load(id, hook);
    }

    /// The hook must have been loaded first.
    pub(crate) fn load_event(
        &mut self,
        id: u64,
        number: u64,
        row: &[u8],
    ) -> Result<(), InvalidRow> {
        HookEvent::decode(number, row).ok_or(InvalidRow::HookEvent)?;
        self.by_id
            .loaded_mut(&id)
            .ok_or(InvalidRow::MissingHook)?
            .count_queued(row);
        self.events.load((id, number), row.into());
        Ok(())
    }
}

fn login_key(
    id: u64,
    prefix: Prefix,
    session: &v1::AccountingSession,
) -> Option<(Box<[u8]>, u64, Prefix)> {
    Some((login_name(session.user.as_ref()?).into(), id, prefix))
}

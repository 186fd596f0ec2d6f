//! The rules of a frontend process: making promises, building batches and merging events.
//!
//! Mirrors the real engine (`engine/leases`: clients, send, merge, outcome). A process sees only its own records
//! and the events it has read.

use super::config::{Config, Sabotage};
use super::state::{
    ADDRESSES, Batch, Dirty, Event, Kind, Lease, LeaseState, Process, Record, Refusal, Tick, Update,
};
use super::store::number;

/// What R3 allows a process to promise.
#[derive(Clone, Copy)]
pub(super) struct Promise {
    pub(super) valid: u8,
    pub(super) valid_until: Tick,
    pub(super) ack_until: Tick,
}

impl Process {
    /// Applies R3 with the MCLT that R4 currently allows. `None` if the lifetime would be zero or cluster time is
    /// unknown.
    pub(super) fn promise(&self, config: &Config, now: Tick, acked_until: Tick) -> Option<Promise> {
        let now_at_most = now.checked_add_signed(self.skew?)?;
        let within = now < self.deadline || config.has(Sabotage::LeadPastDeadline);
        let lead = if within { config.mclt } else { 0 };
        let valid = config
            .lifetime
            .min(acked_until.saturating_sub(now_at_most) + lead);
        // T1 is half of the lifetime that is granted.
        let ack_until = now_at_most + valid / 2 + config.lifetime;
        (valid > 0).then_some(Promise {
            valid,
            valid_until: now_at_most + valid,
            ack_until,
        })
    }

    /// R1: a new assignment requires an owned range and an address that is free in this process's records.
    pub(super) fn may_create(&self, config: &Config, address: usize, client: u8) -> bool {
        let is_free = |r: &Record| r.state == LeaseState::Free;
        let has_other = self
            .records
            .iter()
            .flatten()
            .any(|r| r.client == client && r.state == LeaseState::Active);
        !self.closing
            && (!self.superseded || config.has(Sabotage::SupersededServed))
            && self.owns[address]
            && self.records[address].as_ref().is_none_or(is_free)
            && !has_other
    }

    /// R5: a lease can be extended for the same client, whoever owns the range. Refused while the store's record has
    /// ended, even if a promise that revives it is in flight.
    pub(super) fn may_extend(&self, address: usize, client: u8) -> bool {
        self.records[address].as_ref().is_some_and(|r| {
            r.client == client
                && r.state == LeaseState::Active
                && !r.store_state.is_some_and(LeaseState::awaits_freeing)
                && !self.closing
        })
    }

    pub(super) fn has_dirty(&self) -> bool {
        self.records.iter().flatten().any(|r| r.dirty.is_some())
    }

    pub(super) fn mark_dirty(&mut self, address: usize, kind: Kind, ack_until: Tick, skips: u8) {
        let Some(record) = self.records[address].as_mut() else {
            return;
        };

        record.release_due = None;
        let base = if kind == Kind::Promise {
            0
        } else {
            record.version
        };

        match record.dirty.as_mut() {
            Some(pending) if pending.kind == Kind::Promise && kind == Kind::Release => {
                pending.then_release = true;
                pending.base = base;
                pending.skips = skips;
            }
            Some(pending) => {
                pending.ack_until = pending.ack_until.max(ack_until);
                pending.kind = kind;
                pending.then_release = false;
                pending.base = base;
                pending.skips = skips;
            }
            None => {
                record.dirty = Some(Dirty {
                    kind,
                    then_release: false,
                    ack_until,
                    base,
                    skips,
                })
            }
        }
    }

    /// Builds the next batch. `only_acks` omits the updates, to sabotage message ordering.
    pub(super) fn make_batch(
        &mut self,
        config: &Config,
        now: Tick,
        wants: Option<u8>,
        only_acks: bool,
    ) -> Batch {
        let mut updates = [None; ADDRESSES];
        if !only_acks {
            for (address, update) in updates.iter_mut().enumerate() {
                *update = self.records[address].as_mut().and_then(Record::next_update);
                if update.is_some() {
                    continue;
                }
                let claim = self.claims[address].take();
                *update = claim
                    .zip(self.promise(config, now, 0))
                    .map(|(client, promise)| Update {
                        kind: Kind::Adopt,
                        client,
                        valid_until: promise.valid_until,
                        ack_until: promise.ack_until,
                        base: 0,
                        skips: 0,
                    });
            }
        }
        self.owes_ack = false;
        self.sent_this_tick = true;
        Batch {
            sent_at: now,
            updates,
            acked: self.read,
            wants,
            closing: self.closing,
            ..Batch::default()
        }
    }

    pub(super) fn apply_event(&mut self, config: &Config, now: Tick, s: usize, event: &Event) {
        match *event {
            Event::Lease { address, lease } => {
                self.owes_ack |= lease.state.awaits_freeing();
                self.claims[usize::from(address)] = None;
                self.merge_lease(s, usize::from(address), &lease);
            }
            Event::Range { address, owns } => self.owns[usize::from(address)] = owns,
            Event::Superseded => self.superseded = true,
            Event::Death { session } => self.on_death(config, now, session),
            // Batch responses are handled by `World`.
            Event::Outcome { .. } => {}
        }
    }

    /// Merges the store's record of one address (the engine's `merge`).
    fn merge_lease(&mut self, s: usize, address: usize, lease: &Lease) {
        let Some(record) = self.records[address].as_mut() else {
            self.records[address] = Some(Record::from_lease(lease));
            return;
        };
        record.release_due = None;
        if record.version > lease.version {
            return;
        }
        let is_same_client = record.client == lease.client;
        if record.has_own_promise() {
            if is_same_client || lease.state == LeaseState::Free {
                record.version = lease.version;
                record.store_state = Some(lease.state);
                record.acked_until = lease.acked_until;
                if lease.state != LeaseState::Free {
                    record.valid_until = record.valid_until.max(lease.valid_until);
                }
                return;
            }
        } else if is_same_client && record.has_own_end() {
            let is_extended_by_other = lease.version > record.version
                && lease.state == LeaseState::Active
                && lease.by != Some(number(s));
            if !is_extended_by_other && lease.state != LeaseState::Free {
                record.version = lease.version;
                record.store_state = Some(lease.state);
                record.acked_until = lease.acked_until;
                record.valid_until = record.valid_until.max(lease.valid_until);
                return;
            }
        }
        let promises_in_flight = if is_same_client {
            record.promises_in_flight
        } else {
            0
        };
        *record = Record {
            in_flight: record.in_flight,
            promises_in_flight,
            ..Record::from_lease(lease)
        };
    }

    pub(super) fn settle(
        &mut self,
        address: usize,
        update: &Update,
        refused: Option<Refusal>,
        index: u8,
    ) {
        let Some(record) = self.records[address].as_mut() else {
            return;
        };
        if update.kind == Kind::Adopt {
            // The result arrives as a lease event.
            return;
        }
        record.in_flight = record.in_flight.saturating_sub(1);
        if record.client != update.client {
            return;
        }
        if update.kind == Kind::Promise {
            record.promises_in_flight = record.promises_in_flight.saturating_sub(1);
        }
        match refused {
            None => record.on_accepted(update, index),
            Some(reason) => {
                let drops = record.on_refused(update.kind, reason);
                if drops {
                    self.records[address] = None;
                }
            }
        }
    }
}

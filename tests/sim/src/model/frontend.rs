//! Frontend transitions: clients request, renew and release leases, and processes send batches and read events.
//!
//! A promise is recorded and marked dirty before its Reply exists. A batch carries all dirty records and acknowledges
//! all events read, so an acknowledgement never precedes earlier promises. Processes see the store only through
//! batches and events; their state and rules are in `process` and `record`.

use super::config::{Config, Sabotage};
use super::milestone::Milestone;
use super::process::Promise;
use super::state::{ADDRESSES, Event, Kind, LeaseState, Process, Record, Refusal, Tick, World};
use super::store::Rules;
use smallvec::SmallVec;

/// Ticks by which a Reply is delayed when the check before sending is disabled.
const LATE_SEND: Tick = 2;

impl World {
    /// Assigns an address to a client: records the promise, marks it dirty and sends the Reply.
    pub(super) fn assign(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        address: usize,
        client: u8,
    ) -> Option<()> {
        let config = rules.config;
        let now = self.now;
        if self.sessions[s]
            .working_set
            .is_some_and(|set| set.added_for[address] > Some(set.synced.version))
        {
            rules.milestones.record(Milestone::AssignedByVoiding);
        }
        let process = self.sessions[s].process.as_mut()?;
        let promise = process.promise(config, now, 0)?;
        let old = process.records[address];
        let carried = match old {
            Some(old) if config.has(Sabotage::AckCarriedOver) => old.acked_until,
            _ => 0,
        };
        let promise = if carried > 0 {
            process.promise(config, now, carried)?
        } else {
            promise
        };
        process.records[address] = Some(Record {
            client,
            state: LeaseState::Active,
            store_state: old.and_then(|r| r.store_state),
            valid_until: promise.valid_until,
            acked_until: carried,
            version: old.map_or(0, |r| r.version),
            in_flight: old.map_or(0, |r| r.in_flight),
            promises_in_flight: 0,
            dirty: None,
            release_due: None,
        });
        process.mark_dirty(address, Kind::Promise, promise.ack_until, 0);
        self.write_journal_before_reply(rules, s);
        self.reply(rules.config, client, address, promise);
        Some(())
    }

    /// Extends a client's lease: records the promise, marks it dirty and sends the Reply.
    pub(super) fn renew(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        address: usize,
        client: u8,
    ) -> Option<()> {
        let now = self.now;
        let process = self.sessions[s].process.as_mut()?;
        let acked_until = process.records[address]?.acked_until;
        let promise = process.promise(rules.config, now, acked_until)?;
        if now >= process.deadline {
            rules.milestones.record(Milestone::PromisedPastDeadline);
        }
        let record = process.records[address].as_mut()?;
        record.valid_until = record.valid_until.max(promise.valid_until);
        process.mark_dirty(address, Kind::Promise, promise.ack_until, 0);
        self.write_journal_before_reply(rules, s);
        self.reply(rules.config, client, address, promise);
        Some(())
    }

    /// Releases a client's lease. The client ignores any Reply still in flight.
    pub(super) fn client_release(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        address: usize,
        client: u8,
    ) -> Option<()> {
        self.held_until[usize::from(client)][address] = 0;
        self.receive_release(rules, s, address)
    }

    pub(super) fn receive_release(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        address: usize,
    ) -> Option<()> {
        let process = self.sessions[s].process.as_mut()?;
        process.records[address].as_mut()?.state = LeaseState::Released;
        process.mark_dirty(address, Kind::Release, 0, process.skips(self.now));
        self.write_journal(rules, s);
        Some(())
    }

    /// Sends a process's next batch.
    pub(super) fn send(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        wants: Option<u8>,
        only_acks: bool,
    ) -> Option<()> {
        let now = self.now;
        let session = &mut self.sessions[s];
        let mut batch = session
            .process
            .as_mut()?
            .make_batch(rules.config, now, wants, only_acks);
        batch.version = session.working_set.map_or(0, |set| set.synced.version);
        session.sent.push(batch);
        self.write_journal(rules, s);
        Some(())
    }

    /// Sends a batch that voids the versions of the working set that lack a range, instead of waiting for the disk.
    pub(super) fn send_voiding(&mut self, rules: Rules<'_>, s: usize) -> Option<()> {
        self.send(rules, s, None, false)?;
        let session = &mut self.sessions[s];
        session.sent.last_mut()?.version = session.working_set?.needed_version();
        Some(())
    }

    /// Whether a process has updates or claims, owes an acknowledgement, or needs a session extension (from the last
    /// tick before its deadline).
    pub(super) fn needs_to_send(config: &Config, process: &Process, now: Tick) -> bool {
        let is_due = now + 1 + config.drift >= process.deadline;
        let may_be_extended = !process.superseded && !process.ended && is_due;
        let claims = process.claims.iter().any(Option::is_some);
        process.has_dirty()
            || claims
            || process.owes_ack
            || (may_be_extended && !process.sent_this_tick)
    }

    /// Applies all events of the next log entry in a process's stream.
    pub(super) fn read(&mut self, rules: Rules<'_>, s: usize) -> Option<()> {
        let bit = 1_u8 << s;
        let index = self
            .log
            .iter()
            .filter(|e| e.unread_by & bit != 0)
            .map(|e| e.index)
            .min()?;
        let mut events: SmallVec<Event, 4> = SmallVec::new();
        for entry in self
            .log
            .iter_mut()
            .filter(|e| e.index == index && e.unread_by & bit != 0)
        {
            entry.unread_by &= !bit;
            events.push(entry.event);
        }
        for event in events {
            match event {
                Event::Outcome {
                    stamp,
                    extended,
                    refused,
                } => {
                    self.apply_outcome(rules, s, index, stamp, extended, refused)?;
                }
                // The response to a closing batch ends the process.
                event => {
                    if let Some(process) = self.sessions[s].process.as_mut() {
                        process.apply_event(rules.config, self.now, s, &event);
                    }
                }
            }
        }
        self.log.retain(|e| e.unread_by != 0);
        if let Some(process) = self.sessions[s].process.as_mut() {
            process.read = index;
        }
        Some(())
    }

    fn apply_outcome(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        index: u8,
        stamp: Tick,
        extended: bool,
        refused: [Option<Refusal>; ADDRESSES],
    ) -> Option<()> {
        let now = self.now;
        let session = &mut self.sessions[s];
        let batch = session.sent.remove(0);
        if let Some(journal) = session.journal.as_mut() {
            journal.on_response();
        }
        if let Some(set) = session.working_set.as_mut() {
            set.answered = set.answered.max(batch.version);
        }
        let process = session.process.as_mut()?;
        // When the batch was sent, cluster time was at most the timestamp in the response.
        let skew = stamp.checked_signed_diff(batch.sent_at)?;
        process.skew = Some(process.skew.map_or(skew, |known| known.min(skew)));
        if extended {
            let from = if rules.config.has(Sabotage::DeadlineFromResponse) {
                now
            } else {
                batch.sent_at
            };
            let deadline = from + rules.config.autonomy + rules.config.drift;
            process.deadline = process.deadline.max(deadline);
        }
        process.ended |= !extended && !process.superseded && !process.closing;
        for (address, update) in batch.updates.iter().enumerate() {
            if let Some(update) = update {
                process.settle(address, update, refused[address], index);
            }
        }
        if batch.closing {
            rules.milestones.record(Milestone::Closed);
            self.stop_process(s);
        }
        Some(())
    }

    /// Ends a process and discards its state. Batches already sent may still arrive.
    pub(super) fn stop_process(&mut self, s: usize) {
        let session = &mut self.sessions[s];
        session.process = None;
        session.sent.retain(|b| !b.applied);
        for entry in &mut self.log {
            entry.unread_by &= !(1 << s);
        }
        self.log.retain(|e| e.unread_by != 0);
    }

    /// Sends a Reply. The client measures the lifetime from its arrival, so it may use the address from now until the
    /// maximum packet delay plus the lifetime. Lost Replies need no modelling, because an unused address cannot
    /// conflict.
    fn reply(&mut self, config: &Config, client: u8, address: usize, promise: Promise) {
        self.promises += 1;
        let late = if config.has(Sabotage::LateSend) {
            LATE_SEND
        } else {
            0
        };
        let until = &mut self.held_until[usize::from(client)][address];
        // The client may still rely on an earlier, longer promise.
        *until = (*until).max(self.now + late + config.packet_delay + promise.valid);
        self.ever_held[usize::from(client)][address] = config.adoption;
    }
}

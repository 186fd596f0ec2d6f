//! What happens at the frontends: clients ask, renew and release; processes make batches and read the stream.
//!
//! A promise is recorded and dirty before the Reply exists. A batch carries everything that is dirty and acknowledges
//! everything that was read, so nothing is acknowledged before the store was told of earlier promises. What each
//! process knows and may do is in `process` and `record`. Processes know the store only through batches and events.

use super::config::{Config, Sabotage};
use super::milestone::Milestone;
use super::process::Promise;
use super::state::{ADDRESSES, Event, Kind, LeaseState, Process, Record, Refusal, Tick, World};
use super::store::Rules;
use smallvec::SmallVec;

/// How many ticks late a Reply is sent if the check before sending is removed.
const LATE_SEND: Tick = 2;

impl World {
    /// A client asks a process for an address. The promise is recorded and dirty, and a Reply is on its way.
    pub(super) fn ask(&mut self, rules: Rules<'_>, s: usize, address: usize, client: u8) -> Option<()> {
        let config = rules.config;
        let now = self.now;
        let process = self.sessions[s].process.as_mut()?;
        let promise = process.promise(config, now, 0)?;
        let old = process.records[address];
        let carried = old.filter(|_| config.has(Sabotage::AckCarriedOver)).map_or(0, |r| r.acked_until);
        let promise = if carried > 0 { process.promise(config, now, carried)? } else { promise };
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
        });
        process.make_dirty(address, Kind::Promise, promise.ack_until);
        self.reply(rules.config, client, address, promise);
        Some(())
    }

    /// A client renews with a process. The promise is recorded and dirty, and a Reply is on its way.
    pub(super) fn renew(&mut self, rules: Rules<'_>, s: usize, address: usize, client: u8) -> Option<()> {
        let now = self.now;
        let process = self.sessions[s].process.as_mut()?;
        let acked_until = process.records[address]?.acked_until;
        let promise = process.promise(rules.config, now, acked_until)?;
        if now >= process.deadline {
            rules.milestones.note(Milestone::PromisedPastDeadline);
        }
        let record = process.records[address].as_mut()?;
        record.valid_until = record.valid_until.max(promise.valid_until);
        process.make_dirty(address, Kind::Promise, promise.ack_until);
        self.reply(rules.config, client, address, promise);
        Some(())
    }

    /// A client releases its lease. It ignores a Reply that is still on its way.
    pub(super) fn give_back(&mut self, s: usize, address: usize, client: u8) -> Option<()> {
        let process = self.sessions[s].process.as_mut()?;
        process.records[address].as_mut()?.state = LeaseState::Released;
        process.make_dirty(address, Kind::Release, 0);
        self.held_until[usize::from(client)][address] = 0;
        Some(())
    }

    /// A process makes its next batch.
    pub(super) fn send(
        &mut self,
        rules: Rules<'_>,
        s: usize,
        wants: Option<u8>,
        only_acks: bool,
    ) -> Option<()> {
        let now = self.now;
        let session = &mut self.sessions[s];
        let batch = session.process.as_mut()?.make_batch(rules.config, now, wants, only_acks);
        session.sent.push(batch);
        Some(())
    }

    /// Whether a process has a reason to send a batch. It has updates or claims, or the store waits for an
    /// acknowledgement, or the session needs an extension: in the last tick before its deadline, and after it.
    pub(super) fn has_to_say(config: &Config, process: &Process, now: Tick) -> bool {
        let is_time = now + 1 + config.drift >= process.deadline;
        let may_be_extended = !process.superseded && !process.over && is_time;
        let claims = process.claims.iter().any(Option::is_some);
        process.has_dirty() || claims || process.owes || (may_be_extended && !process.spoke)
    }

    /// A process reads all events of the next entry of its stream.
    pub(super) fn read(&mut self, rules: Rules<'_>, s: usize) -> Option<()> {
        let bit = 1_u8 << s;
        let index = self.log.iter().filter(|e| e.unread_by & bit != 0).map(|e| e.index).min()?;
        let mut events: SmallVec<[Event; 4]> = SmallVec::new();
        for entry in self.log.iter_mut().filter(|e| e.index == index && e.unread_by & bit != 0) {
            entry.unread_by &= !bit;
            events.push(entry.event);
        }
        for event in events {
            match event {
                Event::Outcome { stamp, extended, refused } => {
                    self.take_outcome(rules, s, index, stamp, extended, refused)?;
                }
                // The answer to a closing batch ends the process.
                event => {
                    if let Some(process) = self.sessions[s].process.as_mut() {
                        process.take_event(s, &event);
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

    fn take_outcome(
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
        let process = session.process.as_mut()?;
        // When the batch was sent, cluster time was at most the time in the store's answer.
        let skew = stamp.checked_signed_diff(batch.sent_at)?;
        process.skew = Some(process.skew.map_or(skew, |known| known.min(skew)));
        if extended {
            let from = if rules.config.has(Sabotage::DeadlineFromAnswer) { now } else { batch.sent_at };
            let deadline = from + rules.config.autonomy + rules.config.drift;
            process.deadline = process.deadline.max(deadline);
        }
        process.over |= !extended && !process.superseded && !process.closing;
        for (address, update) in batch.updates.iter().enumerate() {
            if let Some(update) = update {
                process.settle(address, update, refused[address], index);
            }
        }
        if batch.closing {
            rules.milestones.note(Milestone::Closed);
            self.stop_process(s);
        }
        Some(())
    }

    /// The process ends and loses all that it knew. Batches that it had sent may still arrive.
    pub(super) fn stop_process(&mut self, s: usize) {
        let session = &mut self.sessions[s];
        session.process = None;
        session.sent.retain(|b| !b.taken);
        for entry in &mut self.log {
            entry.unread_by &= !(1 << s);
        }
        self.log.retain(|e| e.unread_by != 0);
    }

    /// Sends a Reply. It may arrive at any time within its flight, and the client counts the lifetime from then. So
    /// the client may use the address from now until the latest arrival plus the lifetime. The loss of a Reply needs
    /// no step of its own, since an address that nobody uses harms nobody.
    fn reply(&mut self, config: &Config, client: u8, address: usize, promise: Promise) {
        self.promises += 1;
        let late = if config.has(Sabotage::LateSend) { LATE_SEND } else { 0 };
        let until = &mut self.held_until[usize::from(client)][address];
        // The client may still go by an earlier promise, which may be longer.
        *until = (*until).max(self.now + late + config.flight + promise.valid);
        self.ever_held[usize::from(client)][address] = config.adoption;
    }
}

//! The store's rules: the effect of a committed entry on sessions, ranges and records.
//!
//! The order matches the real machine: updates, acknowledgement, extension, closing, grants and response, then
//! timers, then freeing of acknowledged leases. An entry's events share its index and are read atomically. Processes
//! are visible here only as event recipients.

use super::config::{Config, Sabotage};
use super::milestone::{Milestone, Milestones};
use super::state::{
    ADDRESSES, Batch, Event, Kind, Lease, LeaseState, Process, Range, Record, Refusal, Session,
    Tick, World,
};
use smallvec::SmallVec;

/// The settings under which an entry is applied.
#[derive(Clone, Copy)]
pub(super) struct Rules<'a> {
    pub(super) config: &'a Config,
    pub(super) milestones: &'a Milestones,
}

impl Rules<'_> {
    pub(super) fn has(&self, sabotage: Sabotage) -> bool {
        self.config.has(sabotage)
    }

    fn expiry_margin(&self) -> Tick {
        if self.has(Sabotage::ExpiryWithoutMargin) {
            0
        } else {
            self.config.packet_delay
        }
    }

    fn full_expiry_margin(&self) -> Tick {
        if self.has(Sabotage::FullExpiryWithoutMargin) {
            0
        } else {
            self.config.packet_delay + self.config.drift
        }
    }

    /// When a session's autonomy ends.
    fn deadline_of(&self, session: &Session) -> Tick {
        let deadline = session.extended_at + self.config.autonomy;
        session
            .autonomy_ended_at
            .map_or(deadline, |at| deadline.min(at))
    }

    /// R4: the time by which everything that a session may have promised for a lease has ended.
    fn full_expiry(&self, session: &Session, acked_until: Tick) -> Tick {
        if session.closed {
            return 0;
        }
        let deadline = self.deadline_of(session);
        let promised = if self.has(Sabotage::FullExpiryIgnoresAck) {
            deadline
        } else {
            deadline.max(acked_until)
        };
        promised + self.config.mclt + self.full_expiry_margin()
    }

    pub(super) fn is_fully_expired(
        &self,
        time: Tick,
        session: &Session,
        acked_until: Tick,
    ) -> bool {
        (session.closed || session.is_terminated())
            && time >= self.full_expiry(session, acked_until)
    }

    /// R4 and R6: only the current session is extended, and only before its deadline.
    fn may_extend(&self, time: Tick, session: &Session) -> bool {
        let in_time = !session.ended && time < self.deadline_of(session);
        !session.closed
            && (in_time || self.has(Sabotage::ExtendedPastDeadline))
            && (!session.superseded || self.has(Sabotage::SupersededServed))
    }
}

impl World {
    /// R6: a new session supersedes the frontend's older one, whose ranges stay closed. R12: a working set that
    /// the store accepts is also a proof, and only the ranges that it lists stay closed.
    pub(super) fn open_session(
        &mut self,
        rules: Rules<'_>,
        frontend: u8,
        proved: bool,
        presents: bool,
    ) {
        self.index += 1;
        let time = self.time;
        let older = (0..self.sessions.len())
            .rev()
            .find(|s| self.sessions[*s].frontend == frontend);
        self.open(frontend);
        if let Some(old) = older {
            let listed = if presents {
                self.check_working_set(rules, old)
            } else {
                None
            };
            let is_dead = proved || listed.is_some();
            let session = &mut self.sessions[old];
            session.superseded = true;
            if is_dead {
                session.autonomy_ended_at = Some(time);
            }
            if proved {
                rules.milestones.record(Milestone::Proved);
            }
            let reader = u8::from(session.process.is_some()) << old;
            self.emit(reader, Event::Superseded);
            if rules.has(Sabotage::ReopenedImmediately) {
                self.free_ranges_of(old, false);
            } else {
                self.close_ranges_of(old);
            }
            if let Some(listed) = listed {
                self.free_unlisted(rules, old, listed);
            }
            if is_dead && rules.config.skips {
                self.publish_death(rules, old);
            }
        }
        self.settle(rules);
    }

    /// Applies a session's batch. The caller is responsible for deduplication.
    pub(super) fn apply_batch(&mut self, rules: Rules<'_>, s: usize, batch: &Batch, is_copy: bool) {
        self.index += 1;
        let mut refused = [None; ADDRESSES];
        for (address, update) in batch.updates.iter().enumerate() {
            let Some(update) = update else { continue };
            refused[address] = self.apply_update(rules, s, address, update).err();
            match refused[address] {
                Some(Refusal::Fenced) => rules.milestones.record(Milestone::Fenced),
                Some(Refusal::ChangedSince) => {
                    rules.milestones.record(Milestone::StaleReleaseRefused)
                }
                Some(_)
                    if update.kind == Kind::Promise
                        && !self.is_fenced(rules, s, address, update) =>
                {
                    self.promise_refused = true;
                }
                _ => {}
            }
        }
        let time = self.time;
        let session = &mut self.sessions[s];
        session.participated = true;
        session.acked = session.acked.max(batch.acked);
        if let Some(journal) = session.journal.as_mut() {
            journal.on_applied();
        }
        if let Some(set) = session.working_set.as_mut() {
            set.required = set.required.max(batch.version);
        }
        let extended = rules.may_extend(time, session);
        if extended {
            session.extended_at = time;
            session.ended = false;
        }
        if batch.closing {
            session.closed = true;
            self.free_ranges_of(s, true);
        }
        if let Some(address) = batch.wants {
            self.grant(rules, s, usize::from(address));
        }
        if self.sessions[s].process.is_some() && !is_copy {
            self.emit(
                1 << s,
                Event::Outcome {
                    stamp: time,
                    extended,
                    refused,
                },
            );
        }
        self.settle(rules);
    }

    /// Advances cluster time by one tick.
    pub(super) fn advance_time(&mut self, rules: Rules<'_>) {
        self.index += 1;
        self.time += 1;
        self.settle(rules);
    }

    /// Adds a session whose process has loaded the store's current records.
    pub(super) fn open(&mut self, frontend: u8) {
        let records = self.leases.map(|l| l.as_ref().map(Record::from_lease));
        let process = Process {
            read: self.index,
            records,
            ..Default::default()
        };
        self.sessions.push(Session {
            frontend,
            participated: false,
            extended_at: self.time,
            acked: 0,
            superseded: false,
            closed: false,
            ended: false,
            autonomy_ended_at: None,
            process: Some(process),
            sent: SmallVec::new(),
            journal: None,
            working_set: None,
        });
    }

    fn grant(&mut self, rules: Rules<'_>, s: usize, address: usize) {
        let range = &mut self.ranges[address];
        if range.owner.is_some() || !rules.may_extend(self.time, &self.sessions[s]) {
            return;
        }
        range.owner = Some(number(s));
        // A working set makes ranges unclean without a full expiry.
        if range.unclean && !rules.config.working_set {
            rules.milestones.record(Milestone::GrantedAfterFullExpiry);
        }
        self.emit_range(s, address);
    }

    /// Applies the effects of time and acknowledgements, at the end of each entry.
    fn settle(&mut self, rules: Rules<'_>) {
        let time = self.time;
        for s in 0..self.sessions.len() {
            let session = &mut self.sessions[s];
            if !session.is_terminated() && !session.closed && time >= rules.deadline_of(session) {
                session.ended = true;
                self.close_ranges_of(s);
            }
            if rules.is_fully_expired(time, &self.sessions[s], 0) {
                self.free_ranges_of(s, false);
            }
        }
        for address in 0..ADDRESSES {
            let Some(mut lease) = self.leases[address] else {
                continue;
            };
            if lease.state == LeaseState::Active
                && time >= lease.valid_until + rules.expiry_margin()
            {
                lease.state = LeaseState::Expired;
                self.stamp(&mut lease, None);
                self.leases[address] = Some(lease);
                self.emit_lease(address, self.readers());
            }
            if lease.state.awaits_freeing() && self.may_free(rules, &lease) {
                self.free(rules, address, lease);
            }
        }
    }

    /// A bit mask of the sessions that could have extended the lease, and have neither acknowledged its end nor fully
    /// expired.
    fn awaited_for(&self, rules: Rules<'_>, lease: &Lease) -> u8 {
        let mut mask = 0;
        for (s, session) in self.sessions.iter().enumerate() {
            let is_silent =
                session.participated && !session.closed && session.acked < lease.version;
            if is_silent && !rules.is_fully_expired(self.time, session, lease.acked_until) {
                mask |= 1 << s;
            }
        }
        mask
    }

    /// R2 and R12: no session is awaited, except those that the Release skips.
    fn may_free(&self, rules: Rules<'_>, lease: &Lease) -> bool {
        rules.has(Sabotage::FreedUnacknowledged)
            || self.awaited_for(rules, lease) & !lease.skips == 0
    }

    fn free(&mut self, rules: Rules<'_>, address: usize, lease: Lease) {
        let by_full_expiry = self
            .sessions
            .iter()
            .any(|s| s.participated && !s.closed && s.acked < lease.version);
        rules
            .milestones
            .record(if self.awaited_for(rules, &lease) & lease.skips != 0 {
                Milestone::FreedBySkipping
            } else if by_full_expiry {
                Milestone::FreedByFullExpiry
            } else {
                Milestone::FreedByWatermark
            });
        let mut freed = Lease {
            state: LeaseState::Free,
            valid_until: 0,
            skips: 0,
            ..lease
        };
        if !rules.has(Sabotage::AckCarriedOver) {
            freed.acked_until = 0;
        }
        self.stamp(&mut freed, None);
        self.leases[address] = Some(freed);
        self.emit_lease(address, self.readers());
        let now = self.now;
        self.freed_while_held |= self.held_until.iter().any(|held| held[address] > now);
    }

    pub(super) fn stamp(&self, lease: &mut Lease, by: Option<u8>) {
        if lease.by != by {
            lease.others_version = lease.version;
        }
        lease.by = by;
        lease.version = self.index;
    }

    fn close_ranges_of(&mut self, s: usize) {
        for address in self.owned_by(s) {
            self.ranges[address].closed = true;
            self.emit_range(s, address);
        }
    }

    fn free_ranges_of(&mut self, s: usize, clean: bool) {
        for address in self.owned_by(s) {
            self.free_range(s, address, clean);
        }
    }

    pub(super) fn free_range(&mut self, s: usize, address: usize, clean: bool) {
        let unclean = self.ranges[address].unclean || !clean;
        self.ranges[address] = Range {
            owner: None,
            closed: false,
            unclean,
        };
        self.emit_range(s, address);
    }

    fn owned_by(&self, s: usize) -> SmallVec<usize, ADDRESSES> {
        (0..ADDRESSES)
            .filter(|a| self.ranges[*a].owner == Some(number(s)))
            .collect()
    }

    pub(super) fn emit_lease(&mut self, address: usize, readers: u8) {
        if let Some(lease) = self.leases[address] {
            self.emit(
                readers,
                Event::Lease {
                    address: number(address),
                    lease,
                },
            );
        }
    }

    /// Notifies only session `s`. The real store also notifies the others, which ignore the event.
    fn emit_range(&mut self, s: usize, address: usize) {
        let Range { owner, closed, .. } = self.ranges[address];
        let owns = owner == Some(number(s)) && !closed;
        self.emit(
            self.readers() & 1 << s,
            Event::Range {
                address: number(address),
                owns,
            },
        );
    }
}

/// Converts an index to a small number; there are few sessions and addresses.
pub(super) fn number(at: usize) -> u8 {
    u8::try_from(at).unwrap_or(u8::MAX)
}

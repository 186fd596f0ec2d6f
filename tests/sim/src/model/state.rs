//! The model state: the store's committed data, the views of processes and clients, and messages in flight.
//!
//! Times are ticks since the start. Only the order of log indexes and record versions matters, and 0 precedes all
//! others. Sessions are identified by their index in [`World::sessions`], and frontends by 0 or 1.

use super::config::Config;
use super::journal::Journal;
use super::working_set::WorkingSet;
use smallvec::SmallVec;

pub(super) const ADDRESSES: usize = 2;
pub(super) const CLIENTS: usize = 2;
pub(super) const SESSIONS: usize = 4;

pub(super) type Tick = u8;
pub(super) type Index = u8;

/// The session that changed a record last.
pub(super) type LastWriter = Option<u8>;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum LeaseState {
    Active,
    Expired,
    Released,
    Free,
}

impl LeaseState {
    pub(super) fn awaits_freeing(self) -> bool {
        matches!(self, Self::Expired | Self::Released)
    }
}

/// The store's record of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Lease {
    pub(super) client: u8,
    pub(super) state: LeaseState,
    pub(super) valid_until: Tick,
    pub(super) acked_until: Tick,
    pub(super) by: LastWriter,
    pub(super) version: Index,
    pub(super) others_version: Index,
    /// The dead sessions that a released lease does not wait for: one bit for each.
    pub(super) skips: u8,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(super) struct Range {
    pub(super) owner: Option<u8>,
    pub(super) closed: bool,
    pub(super) unclean: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Kind {
    Promise,
    Release,
    Adopt,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Update {
    pub(super) kind: Kind,
    pub(super) client: u8,
    pub(super) valid_until: Tick,
    pub(super) ack_until: Tick,
    pub(super) base: Index,
    /// The dead sessions that a Release may skip: one bit for each.
    pub(super) skips: u8,
}

/// One numbered batch of a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(super) struct Batch {
    /// The store has applied the batch, but the process has not read the response.
    pub(super) applied: bool,
    pub(super) sent_at: Tick,
    pub(super) updates: [Option<Update>; ADDRESSES],
    pub(super) acked: Index,
    pub(super) wants: Option<u8>,
    /// Versions of the working set below this one are void.
    pub(super) version: u8,
    pub(super) closing: bool,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Refusal {
    Fenced,
    NotGranted,
    OtherClient,
    ChangedSince,
    UnknownLease,
    NotAdopted,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) enum Event {
    Lease {
        address: u8,
        lease: Lease,
    },
    Range {
        address: u8,
        owns: bool,
    },
    Superseded,
    Death {
        session: u8,
    },
    Outcome {
        stamp: Tick,
        extended: bool,
        refused: [Option<Refusal>; ADDRESSES],
    },
}

/// An event that some process still has to read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Entry {
    pub(super) index: Index,
    /// The sessions that have not read it: one bit for each.
    pub(super) unread_by: u8,
    pub(super) event: Event,
}

/// An update not yet sent to the store.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Dirty {
    pub(super) kind: Kind,
    pub(super) then_release: bool,
    pub(super) ack_until: Tick,
    pub(super) base: Index,
    pub(super) skips: u8,
}

/// A process's view of an address.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Record {
    pub(super) client: u8,
    pub(super) state: LeaseState,
    /// The state in the store's record as last read; `None` if this process never read such a record.
    pub(super) store_state: Option<LeaseState>,
    pub(super) valid_until: Tick,
    pub(super) acked_until: Tick,
    pub(super) version: Index,
    pub(super) in_flight: u8,
    pub(super) promises_in_flight: u8,
    pub(super) dirty: Option<Dirty>,
    /// The client's Release is in the network, and can arrive before this time.
    pub(super) release_due: Option<Tick>,
}

/// A frontend's process. Everything in it is lost when it stops.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(super) struct Process {
    /// The index up to which events have been applied.
    pub(super) read: Index,
    pub(super) owns: [bool; ADDRESSES],
    pub(super) records: [Option<Record>; ADDRESSES],
    /// How far this process's upper bound of cluster time is above true time; `None` without a proof.
    pub(super) skew: Option<i8>,
    /// The true time until which it may assign and extend leases, or 0.
    pub(super) deadline: Tick,
    /// Clients that claimed an unknown address, to be reported to the store.
    pub(super) claims: [Option<u8>; ADDRESSES],
    /// For each session whose death it has read, the true time from which a Release may skip that session.
    pub(super) skips_from: [Option<Tick>; SESSIONS],
    /// The store is waiting for this process to acknowledge an event that it has read.
    pub(super) owes_ack: bool,
    pub(super) sent_this_tick: bool,
    pub(super) superseded: bool,
    /// The store will never extend the session again.
    pub(super) ended: bool,
    /// The closing batch has been sent.
    pub(super) closing: bool,
}

/// One incarnation of a frontend.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub(super) struct Session {
    // The store's part.
    pub(super) frontend: u8,
    pub(super) participated: bool,
    pub(super) extended_at: Tick,
    pub(super) acked: Index,
    pub(super) superseded: bool,
    pub(super) closed: bool,
    pub(super) ended: bool,
    /// When a proof ended its autonomy.
    pub(super) autonomy_ended_at: Option<Tick>,
    // The frontend's part.
    pub(super) process: Option<Process>,
    pub(super) sent: SmallVec<Batch, 2>,
    // The files that outlast the process, with what the store knows of them.
    pub(super) journal: Option<Journal>,
    pub(super) working_set: Option<WorkingSet>,
}

impl Session {
    pub(super) fn is_terminated(&self) -> bool {
        self.superseded || self.ended
    }

    /// The batches in flight and those in the journal.
    pub(super) fn batches_mut(&mut self) -> impl Iterator<Item = &mut Batch> {
        self.sent
            .iter_mut()
            .chain(self.journal.iter_mut().flat_map(|j| &mut j.batches))
    }
}

/// The whole state.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct World {
    /// The true time.
    pub(super) now: Tick,
    /// Cluster time.
    pub(super) time: Tick,
    /// The last index of the log.
    pub(super) index: Index,
    pub(super) sessions: SmallVec<Session, 3>,
    pub(super) ranges: [Range; ADDRESSES],
    pub(super) leases: [Option<Lease>; ADDRESSES],
    pub(super) log: SmallVec<Entry, 6>,
    /// A batch that the network may deliver once more, with its session.
    pub(super) copy: Option<(u8, Batch)>,
    /// Until when each client may use each address, counting Replies in flight. 0 if it may not.
    pub(super) held_until: [[Tick; ADDRESSES]; CLIENTS],
    /// Whether the client ever held the address, and so may still claim it by a delayed message.
    pub(super) ever_held: [[bool; ADDRESSES]; CLIENTS],
    pub(super) promises: u8,
    /// An address was freed while a client held it.
    pub(super) freed_while_held: bool,
    /// The store refused a promise from a session that had not fully expired.
    pub(super) promise_refused: bool,
}

impl World {
    /// The initial state: two frontends with freshly extended sessions. If `config.granted`, the first owns all
    /// ranges.
    pub(super) fn start(config: &Config) -> Self {
        let mut world = Self {
            now: 0,
            time: 0,
            index: 0,
            sessions: SmallVec::new(),
            ranges: Default::default(),
            leases: Default::default(),
            log: SmallVec::new(),
            copy: None,
            held_until: Default::default(),
            ever_held: Default::default(),
            promises: 0,
            freed_while_held: false,
            promise_refused: false,
        };
        for frontend in 0..2 {
            world.open(frontend);
        }
        for session in &mut world.sessions {
            session.participated = true;
            if session.frontend < config.restarting {
                session.journal = config.journal.then(Journal::of_idle_process);
                session.working_set = config.working_set.then(WorkingSet::default);
            }
            if let Some(process) = session.process.as_mut() {
                process.skew = Some(0);
                process.deadline = config.autonomy + config.drift;
                process.owns = [config.granted && session.frontend == 0; ADDRESSES];
            }
        }
        if config.granted {
            for r in &mut world.ranges {
                r.owner = Some(0);
            }
        }
        world
    }

    pub(super) fn emit(&mut self, unread_by: u8, event: Event) {
        if unread_by != 0 {
            self.log.push(Entry {
                index: self.index,
                unread_by,
                event,
            });
        }
    }

    /// Whether no client holds an address and no promise or duplicate has yet to reach the store. Only a new promise
    /// can then cause a violation.
    pub(super) fn is_settled(&self) -> bool {
        let is_held = self
            .held_until
            .iter()
            .flatten()
            .any(|held| *held > self.now);
        let has_promise = |s: &Session| {
            let batches = s
                .sent
                .iter()
                .chain(s.journal.iter().flat_map(|j| &j.batches));
            let updates = batches
                .filter(|b| !b.applied)
                .flat_map(|b| b.updates.iter().flatten());
            let dirty = s
                .process
                .iter()
                .flat_map(|p| p.records.iter().flatten())
                .filter_map(|r| r.dirty);
            updates
                .map(|u| u.kind)
                .chain(dirty.map(|d| d.kind))
                .any(|kind| kind == Kind::Promise)
        };
        !is_held && self.copy.is_none() && !self.sessions.iter().any(has_promise)
    }

    pub(super) fn has_unread(&self, s: usize) -> bool {
        self.log.iter().any(|e| e.unread_by & (1 << s) != 0)
    }

    /// A bit mask of the sessions that have a running process.
    pub(super) fn readers(&self) -> u8 {
        self.sessions
            .iter()
            .enumerate()
            .filter(|(_, s)| s.process.is_some())
            .fold(0, |mask, (at, _)| mask | 1 << at)
    }
}

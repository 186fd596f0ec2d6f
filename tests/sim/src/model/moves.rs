//! Enumerates the actions enabled in a state.
//!
//! No action is forced to happen, which is how the model represents silence, loss and delay.

use super::check::Leases;
use super::config::Sabotage;
use super::state::{Batch, CLIENTS, LeaseState, World};
use super::store::number;

/// One step. Tuple fields are the session, address and client, in that order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Action {
    /// Advances true time by one tick, and cluster time unless it is stalled.
    Tick {
        /// Cluster time does not advance, because there is no leader.
        stalled: bool,
    },
    /// A frontend opens a new session, with or without a same-host proof.
    Open {
        frontend: u8,
        /// Whether it proves that its predecessor has terminated.
        proved: bool,
        /// Whether it presents its predecessor's working set.
        presents: bool,
    },
    /// A process stops permanently.
    Crash(usize),
    /// A process shuts down cleanly by sending its closing batch.
    Close(usize),
    /// A process sends a batch, optionally requesting the range of an address.
    Send(usize, Option<u8>),
    /// Sabotage: a batch with acknowledgements and no updates.
    SendAcks(usize),
    /// The store commits a session's next batch.
    Commit(usize),
    /// Like `Commit`, but the network keeps a duplicate of the batch.
    CommitAndKeepCopy(usize),
    /// The duplicate arrives.
    DeliverCopy,
    /// Sabotage: a session's second batch overtakes its first.
    CommitSecond(usize),
    /// A process reads the next entry of its stream.
    Read(usize),
    /// A client requests a new lease.
    Request(usize, usize, u8),
    /// A client renews its lease.
    Renew(usize, usize, u8),
    /// A client releases its lease.
    Release(usize, usize, u8),
    /// A client sends a Release that does not arrive at once.
    PostRelease(usize, usize),
    /// That Release arrives.
    ReceiveRelease(usize, usize),
    /// A client claims an address that the process has no record of, possibly in a long-delayed message.
    Claim(usize, usize, u8),
    /// Writes to the journal of a process start to fail.
    FailJournal {
        session: usize,
        /// Whether it can still erase the journal.
        erased: bool,
    },
    /// A process rewrites its journal completely after a failure.
    RewriteJournal(usize),
    /// A process stops permanently and its machine reboots.
    Reboot {
        session: usize,
        /// Whether the process seals its journal first.
        sealed: bool,
    },
    /// The store receives the next batch of a dead process's journal from a successor.
    Replay(usize),
    /// A process adds the range of an address to its working set.
    AddRange(usize, usize),
    /// A process removes the range of an address from its working set.
    RemoveRange(usize, usize),
    /// A process starts to write the next version of its working set.
    WriteWorkingSet(usize),
    /// That version is synced.
    SyncWorkingSet(usize),
    /// A process sends a batch that voids the synced version of its working set.
    SendVoiding(usize),
}

impl Leases {
    pub(super) fn all_actions(&self, world: &World, actions: &mut Vec<Action>) {
        for s in 0..world.sessions.len() {
            self.store_actions(world, s, actions);
            self.process_actions(world, s, actions);
            self.client_actions(world, s, actions);
            self.journal_actions(world, s, actions);
            self.working_set_actions(world, s, actions);
        }
        if world
            .copy
            .as_ref()
            .is_some_and(|(_, batch)| batch.has_update())
        {
            actions.push(Action::DeliverCopy);
        }
        if world.sessions.len() < self.config.sessions {
            for frontend in 0..self.config.restarting {
                let mut older = world.sessions.iter().filter(|s| s.frontend == frontend);
                let all_stopped = older.all(|s| s.process.is_none());
                if all_stopped || self.config.zombies {
                    actions.push(Action::Open {
                        frontend,
                        proved: false,
                        presents: false,
                    });
                }
                if self.config.proofs && (all_stopped || self.config.has(Sabotage::FalseProof)) {
                    actions.push(Action::Open {
                        frontend,
                        proved: true,
                        presents: false,
                    });
                }
                // An accepted working set is a proof in itself, and a refused one changes nothing.
                if self.config.working_set && all_stopped {
                    actions.push(Action::Open {
                        frontend,
                        proved: false,
                        presents: true,
                    });
                }
            }
        }
        if world.now < self.config.ticks {
            actions.push(Action::Tick { stalled: false });
            if world.now - world.time < self.config.stalls {
                actions.push(Action::Tick { stalled: true });
            }
        }
    }

    fn store_actions(&self, world: &World, s: usize, actions: &mut Vec<Action>) {
        let session = &world.sessions[s];
        let mut waiting = session.sent.iter().filter(|b| !b.applied);
        if waiting.next().is_some() {
            actions.push(Action::Commit(s));
            if self.config.duplicates && world.copy.is_none() && session.sent[0].has_update() {
                actions.push(Action::CommitAndKeepCopy(s));
            }
            if waiting.next().is_some() && self.config.has(Sabotage::BatchesReordered) {
                actions.push(Action::CommitSecond(s));
            }
        }
    }

    fn process_actions(&self, world: &World, s: usize, actions: &mut Vec<Action>) {
        let session = &world.sessions[s];
        let Some(process) = &session.process else {
            return;
        };
        if world.has_unread(s) {
            actions.push(Action::Read(s));
        }
        if self.config.crashes
            && (self.config.partner_crashes || session.frontend < self.config.restarting)
        {
            actions.push(Action::Crash(s));
        }
        if process.closing || session.sent.len() >= self.config.window {
            return;
        }
        let needs_to_send = World::needs_to_send(&self.config, process, world.now);
        if needs_to_send || session.awaited_responses() > session.sent.len() {
            actions.push(Action::Send(s, None));
        }
        if session
            .working_set
            .is_some_and(|set| set.needed_version() > set.safe_version())
        {
            actions.push(Action::SendVoiding(s));
        }
        if self.config.has(Sabotage::AckOvertakesUpdates) && process.owes_ack {
            actions.push(Action::SendAcks(s));
        }
        let has_requested = session.sent.iter().any(|b| b.wants.is_some());
        let is_serving =
            !process.ended && (!process.superseded || self.config.has(Sabotage::SupersededServed));
        for (address, range) in world.ranges[..self.config.addresses].iter().enumerate() {
            // Requesting a range that has an owner would have no effect.
            if is_serving && !has_requested && range.owner.is_none() {
                actions.push(Action::Send(s, Some(number(address))));
            }
        }
        let is_flushed =
            !process.records.iter().flatten().any(|r| r.dirty.is_some()) && session.sent.is_empty();
        if self.config.stops && is_flushed && session.participated {
            actions.push(Action::Close(s));
        }
    }

    fn journal_actions(&self, world: &World, s: usize, actions: &mut Vec<Action>) {
        let session = &world.sessions[s];
        let Some(journal) = &session.journal else {
            return;
        };
        if session.process.is_none() {
            if journal.is_usable(self.config.sabotage) {
                actions.push(Action::Replay(s));
            }
            return;
        }
        if journal.failed.is_some() {
            actions.push(Action::RewriteJournal(s));
        } else if self.config.journal_failures {
            actions.push(Action::FailJournal {
                session: s,
                erased: true,
            });
            actions.push(Action::FailJournal {
                session: s,
                erased: false,
            });
        }
        if self.config.reboots {
            actions.push(Action::Reboot {
                session: s,
                sealed: true,
            });
            actions.push(Action::Reboot {
                session: s,
                sealed: false,
            });
        }
    }

    fn working_set_actions(&self, world: &World, s: usize, actions: &mut Vec<Action>) {
        let session = &world.sessions[s];
        let (Some(process), Some(set)) = (&session.process, &session.working_set) else {
            return;
        };
        for address in 0..self.config.addresses {
            let is_unreported = process.records[address].is_some_and(|r| r.is_unreported());
            if set.added_for[address].is_none() {
                if process.owns[address] {
                    actions.push(Action::AddRange(s, address));
                }
            } else if !is_unreported || self.config.has(Sabotage::RemovedWhileUnreported) {
                actions.push(Action::RemoveRange(s, address));
            }
        }
        if set.needs_write() {
            actions.push(Action::WriteWorkingSet(s));
        }
        if set.writing.is_some() {
            actions.push(Action::SyncWorkingSet(s));
        }
    }

    fn client_actions(&self, world: &World, s: usize, actions: &mut Vec<Action>) {
        let session = &world.sessions[s];
        let Some(process) = &session.process else {
            return;
        };
        let may_reply =
            session.awaited_responses() == 0 || self.config.has(Sabotage::ReplyWithStaleJournal);
        let may_promise =
            may_reply && world.promises < self.config.promises && process.skew.is_some();
        for address in 0..self.config.addresses {
            let is_usable = session
                .working_set
                .is_none_or(|set| set.is_usable(&self.config, address));
            if process.records[address]
                .is_some_and(|r| r.release_due.is_some_and(|due| world.now < due))
            {
                actions.push(Action::ReceiveRelease(s, address));
            }
            for client in 0..number(CLIENTS) {
                let at = usize::from(client);
                if may_promise && is_usable && process.may_create(&self.config, address, client) {
                    actions.push(Action::Request(s, address, client));
                }
                if may_promise && process.may_extend(address, client) {
                    actions.push(Action::Renew(s, address, client));
                }
                let is_held_here = process.records[address]
                    .as_ref()
                    .is_some_and(|r| r.client == client && r.state == LeaseState::Active);
                if self.config.releases
                    && is_held_here
                    && world.held_until[at][address] > world.now
                    && !process.closing
                {
                    actions.push(Action::Release(s, address, client));
                    if self.config.skips {
                        actions.push(Action::PostRelease(s, address));
                    }
                }
                let is_unknown = process.records[address]
                    .as_ref()
                    .is_none_or(|r| r.state == LeaseState::Free);
                if self.config.adoption
                    && is_unknown
                    && process.skew.is_some()
                    && !process.owns[address]
                    && !process.closing
                    && process.claims[address].is_none()
                    && world.ever_held[at][address]
                {
                    actions.push(Action::Claim(s, address, client));
                }
            }
        }
    }
}

impl Batch {
    pub(super) fn has_update(&self) -> bool {
        self.updates.iter().any(Option::is_some)
    }
}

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
    /// A client claims an address that the process has no record of, possibly in a long-delayed message.
    Claim(usize, usize, u8),
}

impl Leases {
    pub(super) fn all_actions(&self, world: &World, actions: &mut Vec<Action>) {
        for s in 0..world.sessions.len() {
            self.store_actions(world, s, actions);
            self.process_actions(world, s, actions);
            self.client_actions(world, s, actions);
        }
        if world.copy.as_ref().is_some_and(|(_, batch)| batch.has_update()) {
            actions.push(Action::DeliverCopy);
        }
        if world.sessions.len() < self.config.sessions {
            for frontend in 0..self.config.restarting {
                let mut older = world.sessions.iter().filter(|s| s.frontend == frontend);
                let all_stopped = older.all(|s| s.process.is_none());
                if all_stopped || self.config.zombies {
                    actions.push(Action::Open { frontend, proved: false });
                }
                if self.config.proofs && (all_stopped || self.config.has(Sabotage::FalseProof)) {
                    actions.push(Action::Open { frontend, proved: true });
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
        let Some(process) = &session.process else { return };
        if world.has_unread(s) {
            actions.push(Action::Read(s));
        }
        if self.config.crashes {
            actions.push(Action::Crash(s));
        }
        if process.closing || session.sent.len() >= self.config.window {
            return;
        }
        let needs_to_send = World::needs_to_send(&self.config, process, world.now);
        if needs_to_send {
            actions.push(Action::Send(s, None));
        }
        if self.config.has(Sabotage::AckOvertakesUpdates) && process.owes_ack {
            actions.push(Action::SendAcks(s));
        }
        let has_requested = session.sent.iter().any(|b| b.wants.is_some());
        let is_serving =
            !process.ended && (!process.superseded || self.config.has(Sabotage::SupersededServed));
        for address in 0..self.config.addresses {
            // Requesting a range that has an owner would have no effect.
            if is_serving && !has_requested && world.ranges[address].owner.is_none() {
                actions.push(Action::Send(s, Some(number(address))));
            }
        }
        let is_flushed =
            !process.records.iter().flatten().any(|r| r.dirty.is_some()) && session.sent.is_empty();
        if self.config.stops && is_flushed && session.participated {
            actions.push(Action::Close(s));
        }
    }

    fn client_actions(&self, world: &World, s: usize, actions: &mut Vec<Action>) {
        let Some(process) = &world.sessions[s].process else { return };
        let may_promise = world.promises < self.config.promises && process.skew.is_some();
        for address in 0..self.config.addresses {
            for client in 0..number(CLIENTS) {
                let at = usize::from(client);
                if may_promise && process.may_create(&self.config, address, client) {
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
                }
                let is_unknown =
                    process.records[address].as_ref().is_none_or(|r| r.state == LeaseState::Free);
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

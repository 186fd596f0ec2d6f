//! Opens a session, after closing its predecessor with the batches from that one's journal (R12).
//!
//! The new process answers no client until its Welcome, so it never assigns a second lease to one in the journal.

use super::connection::{ConnectionId, Proposal};
use super::state::{ManagerOutput, SessionManager};
use crate::machine::{Command, JournalOffer, Machine};
use leasehold_model::session::{FromStore, Hello, RefusalReason, SessionBatch};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Epoch;
use std::sync::Arc;

impl SessionManager {
    /// Requests the journal's next batch, or proposes the new session if there is none.
    pub(super) fn continue_opening(&mut self, now: LocalTime, id: ConnectionId, machine: &Machine) {
        let opening = self
            .connections
            .get(&id)
            .and_then(|connection| connection.opening.as_deref());
        // Like a working set, a partial journal may be on a copy of a running machine's disk.
        let offer = opening.and_then(journal_offer).filter(|offer| {
            offer.journal.partial_until.is_none() || !self.hears(now, offer.journal.author.epoch)
        });
        if let Some(sequence) = offer.and_then(|offer| machine.next_journal_batch(&offer)) {
            self.out
                .push(ManagerOutput::Send(id, FromStore::JournalRequest(sequence)));
            return;
        }

        let Some(hello) = self
            .connections
            .get_mut(&id)
            .and_then(|connection| connection.opening.take())
        else {
            return;
        };
        let Hello {
            frontend,
            host,
            predecessor,
            ..
        } = *hello;

        // If its author is still running, the file is on a copy of that machine's disk.
        let working_set = predecessor
            .working_set
            .filter(|set| !self.hears(now, set.author.epoch));

        self.propose(
            now,
            id,
            Proposal::Open,
            Command::OpenSession {
                frontend,
                host,
                working_set,
            },
        );
    }

    pub(super) fn handle_journal_batch(
        &mut self,
        now: LocalTime,
        id: ConnectionId,
        batch: Arc<SessionBatch>,
    ) {
        let connection = self
            .connections
            .get(&id)
            .filter(|connection| connection.in_flight == 0);
        match connection.and_then(|connection| journal_offer(connection.opening.as_deref()?)) {
            Some(offer) => self.propose(
                now,
                id,
                Proposal::Journal,
                Command::JournalBatch {
                    offer: Box::new(offer),
                    batch,
                },
            ),
            None => self.refuse(
                id,
                RefusalReason::Protocol,
                "no batch of a journal was requested",
            ),
        }
    }

    /// Whether a session is connected, and its heartbeats have not timed out.
    fn hears(&self, now: LocalTime, epoch: Epoch) -> bool {
        let Some(stream) = self.by_epoch.get(&epoch).and_then(|id| self.stream(*id)) else {
            return false;
        };

        let last = stream
            .heartbeat
            .as_ref()
            .map_or(stream.welcomed_at, |heartbeat| heartbeat.arrived_at);
        now < last + self.settings.heartbeat_timeout
    }
}

fn journal_offer(hello: &Hello) -> Option<JournalOffer> {
    let journal = hello.predecessor.journal.as_deref()?.clone();
    Some(JournalOffer {
        frontend: hello.frontend.clone(),
        host: hello.host?,
        journal,
    })
}

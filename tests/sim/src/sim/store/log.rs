//! The log of the Raft model: proposing, appending, committing and applying entries.
//!
//! A committed entry never changes. Entries use the real encoding, and each node decodes them itself.

use super::Pending;
use crate::sim::clock::{START_UNIX_MS, ms};
use crate::sim::world::{Event, World, trace};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::LogIndex;
use leasehold_store_core::machine::{Command, CommandBatch, Outcome};
use leasehold_store_core::manager::Token;
use rand::RngExt;
use std::hash::Hash;
use std::sync::Arc;

/// Maximum number of applied entries not yet written to disk.
const UNFLUSHED_MAX: usize = 40;
/// Entries between two checks of the reference machine's invariants.
const CHECK_EVERY: u64 = 64;

impl World {
    /// An entry in the format that the leader writes now.
    pub(super) fn new_entry(&self, stamp: ClusterTime, commands: Vec<Command>) -> CommandBatch {
        let mut batch = CommandBatch::new(stamp, commands);
        batch.unix_ms = START_UNIX_MS + self.now / ms(1);
        if self.now < self.plan.upgrade_at {
            batch.format = self.plan.old_format;
        }
        batch
    }

    /// The stamp that an entry would get now.
    pub(in crate::sim) fn leader_time(&self) -> Option<ClusterTime> {
        let leader = &self.store.nodes[self.store.leader?];
        Some(leader.leader_clock?.stamp(leader.clock.local(self.now)))
    }

    /// Appends the leader's queued proposals as one entry.
    pub(in crate::sim) fn flush(&mut self, node: usize, generation: u64) {
        let state = &mut self.store.nodes[node];
        if state.generation != generation {
            return;
        }
        state.flush_due = false;
        let Some(clock) = state.leader_clock else {
            return;
        };
        if state.proposed.is_empty() || self.store.leader != Some(node) {
            // The proposals of a deposed leader are lost.
            return;
        }
        let stamp = clock.stamp(state.clock.local(self.now));
        let (tokens, commands) = std::mem::take(&mut state.proposed).into_iter().unzip();
        let entropy = Some(self.entropy());
        let payload = CommandBatch {
            entropy,
            ..self.new_entry(stamp, commands)
        }
        .encode()
        .into();
        let number = self.store.next_number;
        self.store.next_number += 1;
        self.store.tail.push_back(Pending {
            number,
            payload,
            tokens,
        });
        let delay = self.rng.random_range(ms(1)..ms(8));
        let term = self.store.term;
        self.after(delay, Event::Commit { term, upto: number });
    }

    /// Commits the entries that a majority has.
    pub(in crate::sim) fn commit(&mut self, term: u64, upto: u64) {
        if self.now < self.store.stalled_until {
            return self.at(self.store.stalled_until, Event::Commit { term, upto });
        }
        if term != self.store.term || !self.store.has_quorum() {
            return;
        }
        let Some(leader) = self.store.leader else {
            return;
        };
        while self.store.tail.front().is_some_and(|p| p.number <= upto) {
            let Some(pending) = self.store.tail.pop_front() else {
                break;
            };
            self.append_committed(pending.payload, Some((leader, pending.tokens)));
        }
    }

    /// Commits an entry that no connection proposed. Returns false if the leader is absent or busy.
    pub(in crate::sim) fn commit_now(&mut self, commands: Vec<Command>) -> bool {
        let is_idle = |leader: &usize| {
            self.store.tail.is_empty() && self.store.nodes[*leader].proposed.is_empty()
        };
        let Some(leader) = self.store.leader.filter(is_idle) else {
            return false;
        };
        let payload = self
            .new_entry(self.store.reference.time(), commands)
            .encode()
            .into();
        self.append_committed(payload, Some((leader, Vec::new())));
        true
    }

    /// Commits entries that waited for a majority.
    pub(in crate::sim) fn retry_commit(&mut self) {
        if let Some(last) = self.store.tail.back().map(|p| p.number) {
            let term = self.store.term;
            self.after(ms(2), Event::Commit { term, upto: last });
        }
    }

    pub(super) fn append_committed(
        &mut self,
        payload: Arc<[u8]>,
        proposer: Option<(usize, Vec<Option<Token>>)>,
    ) {
        self.store.log.push((self.now, Arc::clone(&payload)));
        self.store.empty_entries = 0;
        for node in self
            .store
            .nodes
            .iter_mut()
            .filter(|node| node.up && node.cut == 0)
        {
            node.log_len = self.store.log.len();
            // A learner that has caught up is promoted.
            node.is_voter = true;
            node.is_changing_members = false;
        }
        self.counts.entries += 1;
        (self.now, &payload).hash(&mut self.digest);
        let index = LogIndex(self.store.log.len() as u64);
        let batch = match CommandBatch::decode(&payload) {
            Ok(batch) => batch,
            Err(error) => {
                self.fail(format!("entry {index} cannot be read: {error}"));
                return;
            }
        };
        if batch.encode() != payload[..] {
            self.fail(format!(
                "entry {index} does not re-encode to the same bytes"
            ));
        }
        let before = self.store.reference.time();
        let outside = self.ungranted_updates(&batch);
        self.counts.format_upgrades += u64::from(self.store.reference.format() < batch.format);
        let (applied, changes) = self.store.reference.apply_with_changes(index, &batch);
        if self.plan.has_lines() {
            self.record_history(&changes);
            self.check_routes(&applied);
        }
        if self.store.reference.time() < before {
            self.fail("cluster time went back".to_owned());
        }
        self.check_ungranted(&outside, index);
        self.check_entry(&batch, &applied, index);
        if index.0.is_multiple_of(CHECK_EVERY) && !self.store.reference.is_restoring() {
            self.check_reference();
        }
        trace!(
            self,
            "entry {index} at {} ms: {}",
            self.store.reference.time().as_millis(),
            summarize(&batch)
        );
        let leader = proposer.as_ref().map(|(leader, _)| *leader);
        if let Some((leader, tokens)) = proposer {
            let outcomes = self.apply_up_to(leader, index);
            let now = self.store.nodes[leader].clock.local(self.now);
            let node = &mut self.store.nodes[leader];
            for (token, outcome) in tokens.into_iter().zip(outcomes) {
                if let Some(token) = token {
                    node.manager
                        .on_proposal_outcome(now, token, Ok(outcome), &node.machine);
                }
            }
            self.pump_manager(leader);
        }
        for node in 0..self.store.nodes.len() {
            if Some(node) != leader {
                let delay = self.rng.random_range(ms(1)..ms(40));
                let generation = self.store.nodes[node].generation;
                self.after(delay, Event::Apply { node, generation });
            }
        }
    }

    /// Applies committed entries on a follower.
    pub(in crate::sim) fn apply_committed(&mut self, node: usize, generation: u64) {
        let state = &self.store.nodes[node];
        if state.generation != generation || !state.up || state.cut > 0 {
            return;
        }
        let last = LogIndex(self.store.log.len() as u64);
        self.apply_up_to(node, last);
        self.pump_manager(node);
    }

    /// Applies entries on one node; returns the outcomes of the last entry.
    pub(super) fn apply_up_to(&mut self, node: usize, upto: LogIndex) -> Vec<Outcome> {
        let mut outcomes = Vec::new();
        let now = self.store.nodes[node].clock.local(self.now);
        while self.store.nodes[node].machine.applied() < upto {
            let index = LogIndex(self.store.nodes[node].machine.applied().0 + 1);
            let at = usize::try_from(index.0 - 1)
                .expect("a log that was built in memory has such an index");
            let Ok(batch) = CommandBatch::decode(&self.store.log[at].1) else {
                self.fail(format!("entry {index} cannot be read again"));
                return outcomes;
            };
            let state = &mut self.store.nodes[node];
            let applied = state.machine.apply(index, &batch);
            state.applied_at = now;
            state
                .manager
                .on_applied(now, index, &applied, &state.machine);
            state.unflushed.push_back(applied.rows);
            if state.unflushed.len() > UNFLUSHED_MAX {
                let keep = self.rng.random_range(0..UNFLUSHED_MAX);
                self.flush_disk(node, keep);
            }
            outcomes = applied.outcomes;
        }
        outcomes
    }

    pub(super) fn flush_disk(&mut self, node: usize, keep: usize) {
        let state = &mut self.store.nodes[node];
        while state.unflushed.len() > keep {
            let Some(rows) = state.unflushed.pop_front() else {
                break;
            };
            for (key, value) in rows.iter() {
                match value {
                    Some(value) => state.disk.insert(key.to_vec(), value.to_vec()),
                    None => state.disk.remove(key),
                };
            }
        }
    }
}

fn summarize(batch: &CommandBatch) -> String {
    let commands = batch.commands.iter().map(|command| match command {
        Command::Session(b) => {
            let updates: Vec<String> = b
                .updates
                .iter()
                .chain(&b.fixed)
                .map(|u| {
                    format!(
                        "{:?} {} client {}",
                        u.kind,
                        u.prefix,
                        u.binding.duid.as_bytes().last().copied().unwrap_or(0)
                    )
                })
                .collect();
            format!(
                "[{} #{} acks {}{}{}{}{}: {}]",
                b.epoch.0 & 0xffff,
                b.sequence,
                b.acked_index,
                if b.requests.is_empty() {
                    ""
                } else {
                    " requests"
                },
                if b.returned.is_empty() {
                    ""
                } else {
                    " returns"
                },
                if b.handover.is_some() {
                    " hands over"
                } else {
                    ""
                },
                if b.closing { " closes" } else { "" },
                updates.join(", ")
            )
        }
        Command::OpenSession { frontend, .. } => format!("[open {frontend}]"),
        other => format!("[{other:?}]").chars().take(40).collect(),
    });
    commands.collect::<Vec<_>>().join(" ")
}

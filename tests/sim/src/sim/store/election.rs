//! Leader election in the Raft model.
//!
//! Each term commits entries from only one node. A deposed leader may take a while to notice, and meanwhile serves
//! frontends from stale state.

use super::node_name;
use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::world::{Event, World, trace};
use leasehold_proto::types::LogIndex;
use leasehold_store_core::election::{Evidence, LogEnd, Phase, may_lead};
use leasehold_store_core::machine::{CommandBatch, Machine};
use leasehold_store_core::manager::{ElectionTimes, LeaderClock};
use rand::RngExt;
use std::sync::Arc;
use std::time::Duration;

/// How long a node listens for frontends after it starts.
const LISTENING: Nanos = ms(4200);

impl World {
    pub(in crate::sim) fn request_election(&mut self, delay: Nanos) {
        if !self.store.electing {
            self.store.electing = true;
            self.after(delay, Event::Elect);
        }
    }

    /// Elects a leader if a quorum is connected.
    pub(in crate::sim) fn elect(&mut self) {
        self.store.electing = false;
        if self.store.leader.is_some() || self.store.log.is_empty() {
            return;
        }
        if !self.store.has_quorum() {
            self.request_election(ms(500));
            return;
        }
        let nodes = self.store.nodes.len();
        let candidates: Vec<usize> = (0..nodes)
            .filter(|n| self.store.nodes[*n].up && self.store.nodes[*n].cut == 0)
            .filter(|n| self.store.nodes[*n].is_voter)
            .collect();
        let longest = candidates
            .iter()
            .map(|n| self.store.nodes[*n].log_len)
            .max()
            .unwrap_or(0);
        if longest < self.store.log.len() {
            return self.elect_without_entries(&candidates, longest);
        }
        let leader = candidates[self.rng.random_range(0..candidates.len())];
        self.store.term += 1;
        self.counts.elections += 1;
        self.record_election();
        self.reset_lookups();
        // Uncommitted entries survive only if the new leader has them.
        let kept = self.rng.random_range(0..=self.store.tail.len());
        let tail = std::mem::take(&mut self.store.tail);
        self.counts.entries_lost += (tail.len() - kept) as u64;
        for pending in tail.into_iter().take(kept) {
            self.append_committed(pending.payload, None);
        }
        let last = LogIndex(self.store.log.len() as u64);
        self.apply_up_to(leader, last);
        self.store.leader = Some(leader);
        trace!(
            self,
            "store node {leader} leads in term {} from index {last}", self.store.term
        );
        let heard_ago = Some(Duration::from_nanos(self.now - self.store.deposed_at));
        // The model's log has no empty entries, so they are only counted.
        self.store.empty_entries += 1;
        let first_index = LogIndex(last.0 + self.store.empty_entries);
        for node in 0..nodes {
            let now = self.store.nodes[node].clock.local(self.now);
            let state = &mut self.store.nodes[node];
            if node == leader {
                state.proposed.clear();
                let election = ElectionTimes {
                    applied_at: state.applied_at,
                    heard_ago,
                    first_index,
                };
                state.leader_clock = Some(LeaderClock::resume(&state.machine, election, now));
                state.manager.become_leader(now, &state.machine);
            } else if state.up && state.cut == 0 {
                state.leader_clock = None;
                state.manager.become_follower(Some(node_name(leader)));
            }
            self.pump_manager(node);
        }
        self.start_ticking(leader);
    }

    /// A reverted node has left the connected nodes with only `longest` entries. If they elect a leader, the rest are
    /// lost.
    fn elect_without_entries(&mut self, connected: &[usize], longest: usize) {
        let nodes = || connected.iter().map(|node| &self.store.nodes[*node]);
        let best_log = LogEnd {
            term: self.store.term,
            index: longest as u64,
        };
        let is_listening = nodes().any(|node| self.now < node.started_at + LISTENING);
        let evidence = Evidence {
            committed: nodes().map(|node| node.reported).max().unwrap_or(0),
            best_log,
            all_present: connected.len() == self.store.nodes.len(),
            phase: if is_listening {
                Phase::Listening
            } else {
                Phase::Running
            },
        };
        if may_lead(best_log, &evidence) && !self.has_unnoticed_session() {
            self.counts.elections_losing_entries += 1;
            self.revert_store(&self.image_of(&replay(&self.store.log[..longest])));
            if evidence.committed > best_log.index {
                self.record_witness();
            }
        } else {
            self.counts.elections_blocked += u64::from(!is_listening);
            self.request_election(ms(500));
        }
    }

    /// Deposes a crashed or partitioned leader. Unless `aware`, it steps down only after a delay.
    pub(in crate::sim) fn depose(&mut self, aware: bool) {
        let Some(leader) = self.store.leader.take() else {
            return;
        };
        trace!(self, "store node {leader} is deposed");
        self.store.deposed_at = self.now;
        // Advance the term now, so that none of the old leader's entries commit.
        self.store.term += 1;
        let generation = self.store.nodes[leader].generation;
        if aware {
            self.step_down(leader, generation);
        } else {
            let delay = self.rng.random_range(0..secs(10));
            self.after(
                delay,
                Event::StepDown {
                    node: leader,
                    generation,
                },
            );
        }
        let delay = self.rng.random_range(ms(150)..ms(1500));
        self.request_election(delay);
    }

    /// Makes a deposed leader step down.
    pub(in crate::sim) fn step_down(&mut self, node: usize, generation: u64) {
        if self.store.nodes[node].generation != generation || self.store.leader == Some(node) {
            return;
        }
        let leader = self.store.leader.map(node_name);
        let now = self.store.nodes[node].clock.local(self.now);
        let state = &mut self.store.nodes[node];
        state.leader_clock = None;
        for (token, _) in std::mem::take(&mut state.proposed) {
            if let Some(token) = token {
                state
                    .manager
                    .on_proposal_outcome(now, token, Err(()), &state.machine);
            }
        }
        state.manager.become_follower(leader);
        self.pump_manager(node);
    }
}

fn replay(log: &[(Nanos, Arc<[u8]>)]) -> Machine {
    let mut machine = Machine::default();
    for ((_, payload), index) in log.iter().zip(1..) {
        let batch = CommandBatch::decode(payload).expect("the entry was decoded before");
        machine.apply(LogIndex(index), &batch);
    }
    machine
}

//! Store nodes: ticks, session manager output, crashes, restarts and disk loss.
//!
//! A node that is far behind or has lost its disk copies another node's rows, as if installing a snapshot. Otherwise
//! it starts from its own rows and replays the log.

use super::{Image, Pending, manager_settings, node_name};
use crate::sim::clock::{Nanos, ms};
use crate::sim::world::{Event, World, trace};
use leasehold_model::session::ToStore;
use leasehold_store_core::evidence::{Context, Verdict, weigh};
use leasehold_store_core::machine::{Command, Machine};
use leasehold_store_core::manager::{ConnectionId, ManagerOutput, SessionManager, Token};
use rand::RngExt;

/// Time between two ticks of a node.
const TICK: Nanos = ms(50);
/// A node this many entries behind installs a snapshot. Lower than in real Raft, to exercise snapshots.
const SNAPSHOT_BEHIND: u64 = 50;

impl World {
    pub(super) fn start_ticking(&mut self, node: usize) {
        let state = &mut self.store.nodes[node];
        if !state.tick_pending {
            state.tick_pending = true;
            let generation = state.generation;
            self.after(TICK, Event::StoreTick { node, generation });
        }
    }

    /// The leader's periodic tick, which drives liveness checks, loads and timers.
    pub(in crate::sim) fn store_tick(&mut self, node: usize, generation: u64) {
        let state = &mut self.store.nodes[node];
        if state.generation != generation || !state.up {
            return;
        }
        state.tick_pending = false;
        let Some(clock) = state.leader_clock else {
            return;
        };
        let now = state.clock.local(self.now);
        state.manager.tick(now, &state.machine);
        self.propose_pending(node);
        let state = &mut self.store.nodes[node];
        let is_due = state
            .machine
            .next_due()
            .is_some_and(|due| due <= clock.stamp(now));
        if is_due
            && !state.flush_due
            && self.store.leader == Some(node)
            && self.store.tail.is_empty()
        {
            // Without commands, an empty entry is needed to advance cluster time.
            let stamp = clock.stamp(now);
            if state.proposed.is_empty() {
                let payload = self.new_entry(stamp, Vec::new()).encode().into();
                let number = self.store.next_number;
                self.store.next_number += 1;
                self.store.tail.push_back(Pending {
                    number,
                    payload,
                    tokens: Vec::new(),
                });
                let term = self.store.term;
                self.after(ms(3), Event::Commit { term, upto: number });
            }
        }
        self.pump_manager(node);
        self.start_ticking(node);
    }

    /// Delivers a frontend's message to the node's session manager.
    pub(in crate::sim) fn store_receive(
        &mut self,
        node: usize,
        slot: usize,
        connection: u64,
        message: ToStore,
    ) {
        if let ToStore::HostQueries(queries) = message {
            if self.store.leader == Some(node)
                && self.store.nodes[node]
                    .manager
                    .has_session(ConnectionId(connection))
            {
                for query in queries {
                    self.receive_query(node, connection, query);
                }
            }
            return;
        }

        if let ToStore::Hello(hello) = &message {
            self.record_hello(node, slot, hello);
            let machine = &self.store.reference;
            let session = hello.last_session().filter(|session| {
                let context = Context {
                    cluster: Some(machine.cluster_id()),
                    ..machine.context_of(&hello.frontend, session)
                };
                weigh(session, &context) == Verdict::Own
            });
            let reported = &mut self.store.nodes[node].reported;
            *reported = session.map_or(0, |session| session.index.0).max(*reported);
        }
        let state = &mut self.store.nodes[node];
        let now = state.clock.local(self.now);
        state
            .manager
            .receive(now, ConnectionId(connection), message, &state.machine);
        self.pump_manager(node);
    }

    /// Notifies a node that a connection has closed.
    pub(in crate::sim) fn store_disconnect(&mut self, node: usize, connection: u64) {
        let state = &mut self.store.nodes[node];
        let now = state.clock.local(self.now);
        state.manager.on_disconnected(now, ConnectionId(connection));
        self.pump_manager(node);
    }

    /// Processes the session manager's output.
    pub(in crate::sim) fn pump_manager(&mut self, node: usize) {
        let mut out = Vec::new();
        self.store.nodes[node].manager.drain(&mut out);
        for output in out {
            match output {
                ManagerOutput::Send(connection, message) => self.send_down(connection.0, &message),
                ManagerOutput::Close(connection) => self.close_from_store(connection.0),
                ManagerOutput::Propose { token, command } => {
                    self.propose(node, Some(token), command)
                }
            }
        }
    }

    /// Queues a command for the leader's next entry. Commands of operators have no token.
    pub(in crate::sim) fn propose(&mut self, node: usize, token: Option<Token>, command: Command) {
        let state = &mut self.store.nodes[node];
        state.proposed.push((token, command));
        if !state.flush_due {
            state.flush_due = true;
            let generation = state.generation;
            let delay = self.rng.random_range(0..ms(3));
            self.after(delay, Event::Flush { node, generation });
        }
    }

    /// Kills a node's process, losing its memory and unflushed rows.
    pub(in crate::sim) fn crash_node(&mut self, node: usize) {
        if !self.store.nodes[node].up {
            return;
        }
        self.counts.store_crashes += 1;
        trace!(self, "store node {node} crashes");
        let behind = self.store.nodes[node].unflushed.len();
        let keep = self.rng.random_range(0..=behind);
        self.flush_disk(node, keep);
        self.kill_node(node);
    }

    pub(super) fn kill_node(&mut self, node: usize) {
        let state = &mut self.store.nodes[node];
        state.up = false;
        state.reported = 0;
        state.generation += 1;
        state.unflushed.clear();
        state.proposed.clear();
        state.leader_clock = None;
        state.flush_due = false;
        state.tick_pending = false;
        state.manager = SessionManager::new(manager_settings(self.plan.load_chunk_len));
        self.break_connections_of_node(node);
        if self.store.leader == Some(node) {
            self.depose(true);
        }
    }

    /// Crashes a node and erases its disk, after which it must not vote on its old state. A majority always keeps its
    /// disks, since committed entries would otherwise be irrecoverably lost.
    pub(in crate::sim) fn lose_disk(&mut self, node: usize) {
        self.crash_node(node);
        let nodes = &self.store.nodes;
        let keep = (0..nodes.len())
            .filter(|n| *n != node && !nodes[*n].disk_lost)
            .count();
        if keep * 2 <= nodes.len() {
            return;
        }
        let state = &mut self.store.nodes[node];
        state.disk.clear();
        state.disk_lost = true;
        self.counts.store_disks_lost += 1;
        trace!(self, "store node {node} lost its disk");
    }

    /// Restarts a node from an older copy of its disk.
    pub(in crate::sim) fn revert_node(&mut self, node: usize, image: &Image) {
        self.crash_node(node);
        let state = &mut self.store.nodes[node];
        state.disk = image.rows.iter().cloned().collect();
        state.log_len = image.log.len();
        self.restart_node(node);
    }

    /// Starts a node from its disk. If the disk was lost, it starts from a peer's rows, as soon as there is a peer.
    pub(in crate::sim) fn restart_node(&mut self, node: usize) {
        if self.store.nodes[node].up {
            return;
        }
        let rows: Vec<(Vec<u8>, Vec<u8>)> = if self.store.nodes[node].disk_lost {
            let Some(donor) = self.donor_for(node) else {
                self.after(ms(500), Event::NodeStart { node });
                return;
            };
            self.store.nodes[donor].machine.rows().collect()
        } else {
            self.store.nodes[node]
                .disk
                .iter()
                .map(|(k, v)| (k.clone(), v.clone()))
                .collect()
        };
        if !self.install_rows(node, &rows) {
            return;
        }
        let state = &mut self.store.nodes[node];
        state.disk_lost = false;
        state.up = true;
        state.started_at = self.now;
        state.generation += 1;
        self.counts.rebuilt_from_disk += 1;
        trace!(
            self,
            "store node {node} starts at index {}",
            self.store.nodes[node].machine.applied()
        );
        self.install_if_behind(node);
        self.rejoin_node(node);
    }

    /// The most up-to-date connected peer.
    fn donor_for(&self, node: usize) -> Option<usize> {
        let nodes = &self.store.nodes;
        let candidates =
            (0..nodes.len()).filter(|n| *n != node && nodes[*n].up && nodes[*n].cut == 0);
        candidates.max_by_key(|n| nodes[*n].machine.applied())
    }

    /// Replaces the whole state of a node by these rows.
    pub(super) fn install_rows(&mut self, node: usize, rows: &[(Vec<u8>, Vec<u8>)]) -> bool {
        match Machine::from_rows(&mut rows.iter().cloned()) {
            Ok(machine) => {
                let state = &mut self.store.nodes[node];
                state.machine = machine;
                state.applied_at = state.clock.local(self.now);
                state.disk = rows.iter().cloned().collect();
                state.unflushed.clear();
                state.manager.on_restored(&state.machine);
                true
            }
            Err(error) => {
                self.fail(format!(
                    "store node {node} cannot start from these rows: {error}"
                ));
                false
            }
        }
    }

    /// Installs a peer's snapshot on a node that is far behind.
    fn install_if_behind(&mut self, node: usize) {
        let behind = self.store.log.len() as u64 - self.store.nodes[node].machine.applied().0;
        if behind < SNAPSHOT_BEHIND || self.store.nodes[node].cut > 0 {
            return;
        }
        let Some(donor) = self.donor_for(node) else {
            return;
        };
        if self.store.nodes[donor].machine.applied() > self.store.nodes[node].machine.applied() {
            let rows: Vec<(Vec<u8>, Vec<u8>)> = self.store.nodes[donor].machine.rows().collect();
            self.install_rows(node, &rows);
            self.counts.snapshots_installed += 1;
            trace!(
                self,
                "store node {node} installs the snapshot of node {donor}"
            );
        }
    }

    /// Reconnects a node to its peers.
    pub(in crate::sim) fn rejoin_node(&mut self, node: usize) {
        let state = &self.store.nodes[node];
        if !state.up || state.cut > 0 {
            return;
        }
        let generation = state.generation;
        if self.store.leader != Some(node) && state.leader_clock.is_some() {
            self.step_down(node, generation);
        }
        if self.store.leader != Some(node) {
            self.install_if_behind(node);
        }
        self.after(ms(20), Event::Apply { node, generation });
        self.retry_commit();
        if self.store.leader.is_none() {
            self.request_election(ms(200));
        } else if self.store.leader != Some(node) {
            let leader = self.store.leader.map(node_name);
            self.store.nodes[node].manager.become_follower(leader);
            self.pump_manager(node);
        }
    }

    /// Partitions a node from its peers. A leader may take a while to notice.
    pub(in crate::sim) fn partition_node(&mut self, node: usize) {
        self.counts.store_partitions += 1;
        trace!(self, "store node {node} is partitioned from its peers");
        self.store.nodes[node].cut += 1;
        if self.store.leader == Some(node) {
            self.depose(false);
        }
    }
}

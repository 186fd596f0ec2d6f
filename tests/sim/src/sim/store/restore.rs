//! Permanent loss of quorum, after which an operator restores the cluster from one node's export
//! (docs/guides/recovery.md).
//!
//! The export contains every committed entry. A stale one could cause duplicate assignments
//! (docs/reference/limitations.md#exceptions-to-address-uniqueness), so operators choose the one with the highest log
//! index.

use super::manager_settings;
use crate::sim::clock::secs;
use crate::sim::world::{World, trace};
use leasehold_proto::time::ClusterTime;
use leasehold_store_core::machine::{Bootstrap, Command, CommandBatch, Machine, OldRows, RestoreOptions};
use leasehold_store_core::manager::SessionManager;
use rand::Rng;
use std::num::NonZeroU64;

const ROWS_PER_ENTRY: usize = 50;

impl World {
    /// Restores the cluster without notifying frontends or clients.
    pub(in crate::sim) fn restore_cluster(&mut self) {
        let old = std::mem::take(&mut self.store.reference);
        let Some((cluster, incarnation)) = old.cluster().map(|(name, n)| (name.to_owned(), n + 1)) else {
            self.store.reference = old;
            return;
        };
        self.counts.clusters_restored += 1;
        self.counts.reservations_restored += old.reservations_above(None).count() as u64;
        trace!(self, "the store is lost at index {} and restored", old.applied());
        for node in 0..self.store.nodes.len() {
            self.break_connections_of_node(node);
            let state = &mut self.store.nodes[node];
            state.generation += 1;
            state.up = true;
            state.machine = Machine::default();
            state.manager = SessionManager::new(manager_settings(self.plan.load_chunk_len));
            state.disk_lost = false;
            state.leader_clock = None;
            state.disk.clear();
            state.unflushed.clear();
            state.proposed.clear();
            state.flush_due = false;
            state.tick_pending = false;
        }
        self.forgotten_at.clear();
        self.store.log.clear();
        self.store.tail.clear();
        self.store.leader = None;
        self.store.term += 1;
        let rows: Vec<_> = old.rows().collect();
        for (i, rows) in rows.chunks(ROWS_PER_ENTRY).enumerate() {
            self.append_without_leader(Command::RestoreRows { first: i == 0, rows: OldRows(rows.to_vec()) });
        }
        let ahead_seed = NonZeroU64::new(self.rng.random());
        self.append_without_leader(Command::Bootstrap(Bootstrap {
            id: leasehold_proto::types::ClusterId(incarnation.into()),
            cluster,
            incarnation,
            server_duid_seed: old.server_duid_seed().unwrap_or_default(),
            restored: Some(RestoreOptions { ahead_seed, ..RestoreOptions::default() }),
        }));
        let delay = self.rng.random_range(secs(1)..secs(60));
        self.request_election(delay);
    }

    /// Commits an entry before there is a leader.
    pub(in crate::sim) fn append_without_leader(&mut self, command: Command) {
        let payload = CommandBatch::new(ClusterTime::ZERO, vec![command]).encode().into();
        self.append_committed(payload, None);
    }
}

//! The majority of the store is lost for good, and an operator founds the cluster anew from the export of one node
//! (docs/guides/recovery.md).
//!
//! The export has everything that was committed. One that is behind may give an address to two clients
//! (docs/reference/limitations.md#exceptions-to-address-uniqueness), so operators take the one with the highest log index.

use super::hub_settings;
use crate::sim::clock::secs;
use crate::sim::world::{World, note};
use leasehold_proto::time::ClusterTime;
use leasehold_store_core::hub::Hub;
use leasehold_store_core::machine::{Command, CommandBatch, Found, Machine, OldRows, Restored};
use rand::Rng;
use std::num::NonZeroU64;

/// How many rows are in one entry.
const ROWS_PER_ENTRY: usize = 50;

impl World {
    /// Founds the cluster anew. Frontends and clients know nothing of it.
    pub(in crate::sim) fn found_anew(&mut self) {
        let old = std::mem::take(&mut self.store.reference);
        let Some((cluster, incarnation)) = old.cluster().map(|(name, n)| (name.to_owned(), n + 1)) else {
            self.store.reference = old;
            return;
        };
        self.counts.clusters_founded_anew += 1;
        self.counts.reservations_restored += old.reservations_above(None).count() as u64;
        note!(self, "the store is lost at index {}, and founded anew", old.applied());
        for node in 0..self.store.nodes.len() {
            self.break_connections_of_node(node);
            let state = &mut self.store.nodes[node];
            state.life += 1;
            state.up = true;
            state.machine = Machine::default();
            state.hub = Hub::new(hub_settings(self.plan.load_piece_len));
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
        for (place, rows) in rows.chunks(ROWS_PER_ENTRY).enumerate() {
            self.append_alone(Command::RestoreRows { first: place == 0, rows: OldRows(rows.to_vec()) });
        }
        let ahead_seed = NonZeroU64::new(self.rng.random());
        self.append_alone(Command::Found(Found {
            cluster,
            incarnation,
            server_duid_seed: old.server_duid_seed().unwrap_or_default(),
            restored: Some(Restored { without_waiting: false, ahead_seed }),
        }));
        let delay = self.rng.random_range(secs(1)..secs(60));
        self.request_election(delay);
    }

    /// Commits an entry before there is a leader.
    pub(in crate::sim) fn append_alone(&mut self, command: Command) {
        let payload = CommandBatch::new(ClusterTime::ZERO, vec![command]).encode().into();
        self.append_committed(payload, None);
    }
}

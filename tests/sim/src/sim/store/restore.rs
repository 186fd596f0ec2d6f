//! Copies of the store's data, and the ways to replace that data (docs/guides/recovery.md).

use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::world::{World, trace};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, LogIndex};
use leasehold_store_core::machine::{Bootstrap, Command, Machine, OldRows, RestoreOptions};
use rand::RngExt;
use std::sync::Arc;

const ROWS_PER_ENTRY: usize = 50;

/// Orders the entries of all clusters of a run.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::sim) struct Position {
    /// How often the store's data had been replaced.
    pub(in crate::sim) history: usize,
    pub(in crate::sim) index: LogIndex,
}

/// A backup or a disk snapshot. The default is an empty disk.
#[derive(Clone, Default)]
pub(in crate::sim) struct Image {
    pub(in crate::sim) position: Position,
    pub(super) rows: Vec<(Vec<u8>, Vec<u8>)>,
    pub(super) log: Vec<(Nanos, Arc<[u8]>)>,
}

impl Image {
    pub(in crate::sim) fn machine(&self) -> Machine {
        Machine::from_rows(&mut self.rows.iter().cloned()).expect("a machine wrote these rows")
    }

    /// When its last entry was committed.
    pub(in crate::sim) fn saved_at(&self) -> Nanos {
        self.log.last().map_or(0, |(at, _)| *at)
    }
}

impl World {
    /// Copies a machine that has applied some or all of the current log.
    pub(in crate::sim) fn image_of(&self, machine: &Machine) -> Image {
        let index = machine.applied();
        Image {
            position: Position {
                history: self.store.history,
                index,
            },
            rows: machine.rows().collect(),
            log: self
                .store
                .log
                .iter()
                .zip(0..index.0)
                .map(|(entry, _)| entry.clone())
                .collect(),
        }
    }

    /// Restarts all nodes from an image, without notifying frontends or clients.
    pub(in crate::sim) fn replace_store(&mut self, image: &Image) {
        self.store.leader = None;
        self.store.term += 1;
        self.store.history += 1;
        self.store.tail.clear();
        self.store.log.clone_from(&image.log);
        self.store.reference = image.machine();
        for node in 0..self.store.nodes.len() {
            self.kill_node(node);
            self.install_rows(node, &image.rows);
            let state = &mut self.store.nodes[node];
            state.up = true;
            state.disk_lost = false;
            state.log_len = image.log.len();
            state.is_voter = true;
        }
        self.forgotten_at.clear();
        self.record_restored_network();
        let delay = self.rng.random_range(ms(100)..secs(3));
        self.request_election(delay);
    }

    /// Creates a new cluster from the rows of an image.
    pub(in crate::sim) fn restore_cluster(
        &mut self,
        image: &Image,
        incarnation: u16,
        options: RestoreOptions,
    ) {
        let old = image.machine();
        let id = ClusterId::from_random(self.rng.random());
        trace!(
            self,
            "cluster {id} ({incarnation}) is restored from {:?} with {options:?}", image.position
        );
        self.counts.clusters_restored += 1;
        self.counts.reservations_restored += old.reservations_above(None).count() as u64;
        self.replace_store(&Image::default());
        for (i, rows) in image.rows.chunks(ROWS_PER_ENTRY).enumerate() {
            self.append_without_leader(Command::RestoreRows {
                first: i == 0,
                rows: OldRows(rows.to_vec()),
            });
        }
        let server_duid_seed = old.server_duid_seed().unwrap_or_else(|| self.rng.random());
        self.append_without_leader(Command::Bootstrap(Bootstrap {
            id,
            cluster: "sim".to_owned(),
            incarnation,
            server_duid_seed,
            restored: Some(options),
        }));
        self.record_restored_network();
    }

    /// The entropy of the next entry. No entry of any cluster or run has the same.
    pub(super) fn entropy(&self) -> [u8; 16] {
        let entry = (self.store.history as u64) << 48 | self.store.next_number;
        (u128::from(self.plan.seed) << 64 | u128::from(entry)).to_be_bytes()
    }

    /// Whether a process got its session from the store's current data, so that the two can be compared.
    pub(in crate::sim) fn shares_history(&self, slot: usize) -> bool {
        self.fronts[slot].answered.history == self.store.history
    }

    /// Commits an entry before there is a leader.
    pub(in crate::sim) fn append_without_leader(&mut self, command: Command) {
        let payload = self
            .new_entry(ClusterTime::ZERO, vec![command])
            .encode()
            .into();
        self.append_committed(payload, None);
        for node in &mut self.store.nodes {
            node.log_len = self.store.log.len();
        }
    }
}

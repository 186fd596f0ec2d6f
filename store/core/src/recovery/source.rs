//! The data that a restore could start from: a backup, or the export of a surviving node.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::time::Duration;

use leasehold_proto::lease::{Confirmation, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, LogIndex, Prefix};
use leasehold_proto::v1;

use super::survey::Node;
use crate::machine::{Bootstrap, Command, CommandBatch, Machine, OldRows, RestoreOptions};
use crate::row::RowError;

const ROWS_PER_COMMAND: usize = 4096;

/// One cluster's data at some point in time.
#[derive(Default)]
pub struct Source {
    /// A path or a node name.
    pub name: String,
    pub is_backup: bool,
    pub header: v1::ExportHeader,
    /// Unknown in files of log formats 2 and 3.
    pub age: Option<Duration>,
    pub rows: Vec<(Vec<u8>, Vec<u8>)>,
    pub predecessors: Vec<u64>,
    /// Sessions that the cluster could not account for.
    pub data_loss: Vec<v1::DataLoss>,
    pub network_version: u64,
    pub frontends: Vec<String>,
    /// The first and last address of each pool.
    pub pools: Vec<(u128, u128)>,
    pub leases: u64,
    /// The cluster was itself waiting after a restore.
    pub was_waiting: bool,
    /// The full wait after restoring this data. `u64::MAX` means indefinitely.
    pub wait_ms: u64,
    /// The wait of each pool that has one.
    pub pool_waits_ms: BTreeMap<String, u64>,
    /// Whether any pool serves new clients immediately.
    pub has_open_pools: bool,
    /// The number of reservations that a restore leaves unconfirmed.
    pub unconfirmed_reservations: u64,
    /// The number of active leases that may have expired since the data was saved.
    pub outdated_leases: u64,
    /// The leases that [`Self::merge_fork`] had to leave out.
    pub clashes: Vec<Prefix>,
}

impl Source {
    /// # Errors
    /// If a row is invalid.
    pub fn new(
        name: String,
        is_backup: bool,
        header: v1::ExportHeader,
        age: Option<Duration>,
        rows: Vec<(Vec<u8>, Vec<u8>)>,
    ) -> Result<Self, RowError> {
        let machine = Machine::from_rows(&mut rows.iter().cloned())?;
        let relationships = machine
            .network()
            .into_iter()
            .flat_map(|network| &network.relationships);
        let frontends = relationships
            .flat_map(|r| [Some(&r.primary), r.secondary.as_ref()])
            .flatten();
        let pools = machine
            .network()
            .into_iter()
            .flat_map(|network| &network.pools);

        let mut source = Self {
            name,
            is_backup,
            age,
            header,
            rows,
            predecessors: machine.predecessors().iter().map(|id| id.0).collect(),
            data_loss: machine.data_loss().iter().map(Into::into).collect(),
            network_version: machine.network().map_or(0, |network| network.version),
            frontends: frontends.map(ToString::to_string).collect(),
            pools: pools
                .map(|pool| (pool.geometry.first_bits(), pool.geometry.last_bits()))
                .collect(),
            leases: machine.lease_count() as u64,
            was_waiting: machine.grants_held_until() > machine.time(),
            ..Self::default()
        };

        drop(machine);
        source.rehearse();
        Ok(source)
    }

    /// Adds the leases of another node that has taken over the same cluster.
    ///
    /// # Errors
    /// If a row is invalid.
    pub fn merge_fork(self, other: Self) -> Result<Self, RowError> {
        let own = Machine::from_rows(&mut self.rows.into_iter())?;
        let merged = own.merge_fork(&Machine::from_rows(&mut other.rows.into_iter())?);
        drop(own);

        let source = Self::new(
            self.name,
            self.is_backup,
            self.header,
            self.age,
            merged.rows.into_iter().collect(),
        )?;
        Ok(Self {
            clashes: merged.clashes,
            ..source
        })
    }

    /// Restores the data in memory, so that the forecast follows the store's own rules.
    fn rehearse(&mut self) {
        let options = RestoreOptions {
            age: self.age,
            ..RestoreOptions::default()
        };
        let bootstrap = Bootstrap {
            cluster: self.header.cluster.clone(),
            id: ClusterId(1),
            incarnation: u16::MAX,
            server_duid_seed: [0; 16],
            restored: Some(options),
        };

        let chunks = self.rows.chunks(ROWS_PER_COMMAND);
        let rows = chunks.map(|rows| Command::RestoreRows {
            first: false,
            rows: OldRows(rows.to_vec()),
        });
        let mut machine = Machine::default();
        for (index, command) in (1..).zip(rows.chain([Command::Bootstrap(bootstrap)])) {
            machine.apply(
                LogIndex(index),
                &CommandBatch::new(ClusterTime::ZERO, vec![command]),
            );
        }

        let wait_ms = |until: ClusterTime| remaining(until.as_millis(), machine.time().as_millis());
        self.wait_ms = wait_ms(machine.grants_held_until());
        let held = machine.held_pools().into_iter();
        self.pool_waits_ms = held
            .map(|(name, until)| (name.to_owned(), wait_ms(until)))
            .collect();
        self.has_open_pools = machine.pools_not_held().next().is_some();
        self.unconfirmed_reservations = machine.unconfirmed().1;

        let active = machine
            .leases_from(Bound::Unbounded)
            .filter(|lease| lease.state == LeaseState::Active);
        self.outdated_leases = active
            .filter(|lease| lease.confirmation == Confirmation::Outdated)
            .count() as u64;
    }

    /// Whether this is a backup from before an empty cluster was bootstrapped, and its leases may still be in use.
    pub fn predates(&self, incarnation: u32, cluster_time_ms: u64) -> bool {
        let ages = Duration::from_millis(cluster_time_ms)..Duration::from_millis(self.wait_ms);
        self.is_backup
            && self.network_version > 0
            && incarnation == 1
            && self.age.is_some_and(|age| ages.contains(&age))
    }

    /// Whether the running cluster was restored from less than this backup, and no frontend has made up for it.
    pub fn was_overlooked(&self, leader: &Node) -> bool {
        let Node { info, status, .. } = leader;

        // Index 0 means that the running cluster was restored without data, and 1 that its data was
        // unrelated.
        let is_newer = match info.restored_index {
            0 => self.predates(1, status.cluster_time_ms),
            1 => false,
            index => {
                info.predecessors.first() == Some(&self.id()) && self.header.applied_index > index
            }
        };

        self.is_backup
            && is_newer
            && self.id() != status.cluster_id
            && status.network_version > 0
            && leader.is_waiting()
            && status.frontends_handed_over.is_empty()
    }

    pub fn id(&self) -> u64 {
        self.header.id().0
    }
}

/// The milliseconds from `now` to `until`, where `u64::MAX` means never.
pub fn remaining(until: u64, now: u64) -> u64 {
    if until == u64::MAX {
        until
    } else {
        until.saturating_sub(now)
    }
}

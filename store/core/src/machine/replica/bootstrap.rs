//! Bootstraps an empty cluster, or restores one from the rows of a cluster that has permanently lost its quorum
//! (FO-907, FO-914).
//!
//! A restore keeps leases, the configuration with its server DUIDs, conflicts and drained frontends, but not sessions
//! or grants. Old sessions may have made promises that the rows do not show, so a pool grants only random ranges
//! until those have run out, unless the old frontends hand over their state (`handover`) or an operator overrides the
//! wait. New epochs are above all old ones, and old log indexes are replaced with new ones.
//!
//! Rows are staged in chunks and take effect with the final bootstrap command. The first chunk of a new attempt
//! discards what an interrupted restore left behind.

use super::Machine;
use crate::machine::command::{Bootstrap, RestoreOptions};
use crate::machine::error::InvalidRow;
use crate::machine::outcome::Outcome;
use crate::machine::rules::network::versions;
use crate::machine::rules::ranges::ahead;
use crate::machine::rules::recovery::unconfirmed::{self, Evidence};
use crate::machine::rules::recovery::{holds, old_promises, succession};
use crate::machine::tables::{Activity, Cluster, DataLoss, Identity, RowKey};
use leasehold_model::range_block::RangeBlock;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LogIndex};
use std::sync::Arc;
use std::time::Duration;

impl Machine {
    pub(super) fn bootstrap(&mut self, params: &Bootstrap) -> Outcome {
        if self.cluster.identity.is_some() {
            return Outcome::AlreadyBootstrapped;
        }

        // Running frontends can rebuild a cluster without any rows.
        let needs_no_rows = params.restored.is_some() && self.cluster.format.uses_survivors();
        if self.cluster.restoring != params.restored.is_some() && !needs_no_rows {
            return Outcome::RestoreIncomplete;
        }

        self.cluster.identity = Some(Identity {
            id: params.id,
            name: params.cluster.clone(),
            incarnation: params.incarnation,
            server_duid_seed: params.server_duid_seed,
        });
        if let Some(restored) = &params.restored {
            self.finish_restore(restored);
        }

        Outcome::Bootstrapped
    }

    /// Stages a chunk of the old cluster's rows.
    pub(super) fn restore_rows(&mut self, first: bool, rows: &[(Vec<u8>, Vec<u8>)]) -> Outcome {
        if self.cluster.identity.is_some() {
            return Outcome::AlreadyBootstrapped;
        }

        if first {
            self.discard_staged_rows();
        }
        self.cluster.restoring = true;

        for (key, value) in rows {
            if let Err(detail) = self.restore_row(key, value) {
                return Outcome::RowRefused(format!("row {key:02x?}: {detail}"));
            }
        }

        Outcome::RowsStaged
    }

    /// Drops the rows of an earlier attempt, which may be from another export.
    fn discard_staged_rows(&mut self) {
        let keys: Vec<RowKey> = self
            .rows()
            .filter_map(|(key, _)| RowKey::decode(&key).ok())
            .collect();

        let counters = std::mem::take(&mut self.activity.counters);
        let cluster = Cluster {
            applied: self.cluster.applied,
            time: self.cluster.time,
            format: self.cluster.format,
            changed: std::mem::take(&mut self.cluster.changed),
            ..Cluster::default()
        };
        *self = Self {
            cluster,
            activity: Activity {
                counters,
                ..Activity::default()
            },
            ..Self::default()
        };

        // The records are gone, so marking their rows as changed deletes them from disk.
        for key in keys {
            self.cluster.touch(key);
        }
    }

    fn restore_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), InvalidRow> {
        let kind = RowKey::decode(key)?;
        let applied = self.cluster.applied;

        match kind {
            RowKey::Cluster => {
                let time = self.cluster.time;
                let format = self.cluster.format;
                self.load_row(kind, value)?;
                self.cluster.time = self.cluster.time.max(time);
                self.cluster.format = format;
                succession::record_old_cluster(&mut self.cluster);

                // The bootstrap command sets the cluster's identity, and the new cluster has its own log.
                self.cluster.identity = None;
                self.cluster.applied = applied;
                self.cluster.restoring = true;
            }
            RowKey::Session(epoch) => {
                return succession::record_old_session(&mut self.cluster, epoch, value);
            }
            RowKey::Handover => {
                return succession::record_old_predecessors(&mut self.cluster, value);
            }
            _ => self.load_row(kind, value)?,
        }

        self.detach_record(kind);
        self.cluster.touch(kind);
        Ok(())
    }

    /// Removes the old cluster's sessions, log indexes and tokens from a record that was just restored.
    fn detach_record(&mut self, kind: RowKey) {
        let applied = self.cluster.applied;
        match kind {
            RowKey::Lease(prefix) => self.leases.detach(prefix, applied),
            RowKey::Host(_) => self.hosts.finish_loading(),
            RowKey::Reservation(prefix) => {
                self.reservations.detach(prefix, applied);
            }
            RowKey::Credentials => self.drop_tokens(),
            RowKey::Name(address) => self.name_writer().requeue_restored(address),
            RowKey::Range(key) => {
                // Rows arrive in order, so any later ranges of the block are from this row.
                let loaded = self.ranges.states(RangeBlock::starting_at(key));
                for range in loaded.into_iter().flat_map(|(ranges, _)| ranges.iter()) {
                    succession::record_old_range(
                        &mut self.cluster,
                        &self.pools,
                        &self.ranges,
                        range,
                    );
                    self.ranges.detach(range);
                }
            }
            RowKey::Relationship(id) => {
                if let Some(members) = self.sessions.relationships.get_mut(&id) {
                    // Former partners have no sessions in the new cluster.
                    members.frontends.retain(|_, left| left.is_none());
                    for joined in members.joined.values_mut() {
                        *joined = applied;
                    }
                    members.settled.clear();
                }
            }
            RowKey::Pool(id) => {
                self.pools.detach(id, applied);
                if self.cluster.format.restores_waits_and_limits() {
                    self.pools.mark_limits_acked(id);
                }
            }
            RowKey::Registration(address) => {
                if let Some(registration) = self.registrations.get_mut(&address).map(Arc::make_mut)
                {
                    registration.epoch = Epoch::NONE;
                    registration.version = applied;
                }
            }
            _ => {}
        }
    }

    /// Completes a restore: builds the indexes and sets the time from which ranges may be granted.
    fn finish_restore(&mut self, options: &RestoreOptions) {
        self.cluster.restoring = false;
        self.cluster.margins.detach();

        // The lost cluster may itself have been restored, and still have been waiting for its predecessor's promises.
        let inherited_wait = if self.cluster.format.restores_waits_and_limits() {
            self.cluster.old_promises_until
        } else {
            ClusterTime::ZERO
        };

        let lost = std::mem::take(&mut self.cluster.data_loss);
        let mut until =
            old_promises::expiry(&self.cluster, &self.pools, &self.leases, &self.reservations)
                .max(inherited_wait);
        for record in lost.records() {
            until = until.max(self.cluster.time + record.session.wait);
        }
        self.cluster.old_promises_until = match self.cluster.network {
            _ if options.without_waiting => ClusterTime::ZERO,
            // The first network determines the wait.
            None if self.cluster.format.uses_survivors() => ClusterTime::NEVER,
            _ => until,
        };

        let same_network = options.same_network || options.ahead_seed.is_some();
        let is_same_network = same_network && inherited_wait <= self.cluster.time;
        succession::await_old_frontends(&mut self.cluster, &self.sessions, is_same_network);
        if self.cluster.format.uses_survivors() {
            self.cluster.successor_since_unix_ms = Some(0);
            self.cluster.touch(RowKey::DataLoss);
            succession::identify_lost_cluster(
                &mut self.cluster,
                &options.predecessors,
                lost.records(),
                until,
            );
        }

        if self.cluster.format.has_pool_waits() {
            self.start_pool_waits(inherited_wait, lost.records());
        }

        ahead::prepare_ahead(&mut self.pools, options.ahead_seed);
        let evidence = Evidence {
            age: age_of_leases(self.cluster.time, options.age, lost.records()),
            trust_renewals: options.trust_renewals,
            same_hosts: same_network,
        };
        unconfirmed::mark_restored(
            &mut self.cluster,
            &mut self.leases,
            &mut self.reservations,
            evidence,
        );

        versions::save_initial_version(&mut self.cluster);
        self.rebuild_indexes();

        // The old cluster may have run on after the export, and added or extended pools that these rows do not show
        // (R7).
        self.ranges.granted_before.add(0, u128::MAX);
    }

    /// Sets how long each address waits, from the restored rows and the frontends' reports of data loss.
    fn start_pool_waits(&mut self, inherited_wait: ClusterTime, lost: &[DataLoss]) {
        self.cluster
            .holds
            .inherit(self.cluster.time, inherited_wait);
        holds::cover_rows(
            &mut self.cluster,
            &self.pools,
            &self.leases,
            &self.reservations,
        );
        for record in lost {
            holds::cover_report(&mut self.cluster, record);
        }
    }

    /// The overall wait after a restore, which no pool's exceeds. Zero if there was none or the handover ended it.
    #[must_use]
    pub fn grants_held_until(&self) -> ClusterTime {
        if self.cluster.lost_cluster.is_complete() {
            ClusterTime::ZERO
        } else {
            self.cluster.old_promises_until
        }
    }

    /// When all leases of the lost cluster have run out. Zero if there was no restore or the wait was overridden.
    #[must_use]
    pub fn old_promises_until(&self) -> ClusterTime {
        self.cluster.old_promises_until
    }

    /// The clusters that this one replaces, starting with the lost one.
    #[must_use]
    pub fn predecessors(&self) -> &[ClusterId] {
        &self.cluster.lost_cluster.succession.predecessors
    }

    /// The lost cluster's log index in the restored rows: 0 without rows, and 1 for those of another cluster.
    #[must_use]
    pub fn restored_index(&self) -> LogIndex {
        self.cluster.lost_cluster.succession.rows.into()
    }

    /// Whether a frontend that the configuration does not list may connect, because it may have a newer one.
    #[must_use]
    pub(crate) fn expects_handover(&self, frontend: &FrontendId) -> bool {
        self.cluster.accepts_handover()
            && !self.frontends_handed_over().any(|name| name == frontend)
    }

    /// The frontends that have finished their handover, whether or not it proved anything.
    pub fn frontends_handed_over(&self) -> impl Iterator<Item = &FrontendId> {
        self.cluster
            .lost_cluster
            .frontends
            .iter()
            .filter(|(_, old)| old.is_finished())
            .map(|(name, _)| name)
    }

    /// Whether rows have been staged for a restore that is not yet complete.
    #[must_use]
    pub fn is_restoring(&self) -> bool {
        self.cluster.restoring
    }
}

/// The rows of a rolled-back cluster were saved recently, but their leases are older by the time that it lost.
fn age_of_leases(
    time: ClusterTime,
    saved: Option<Duration>,
    lost: &[DataLoss],
) -> Option<Duration> {
    let reported = lost
        .iter()
        .filter(|record| record.is_rollback)
        .map(|record| record.session.time);
    let missing = reported.map(|at| {
        if at == ClusterTime::ZERO {
            Duration::MAX
        } else {
            at.saturating_since(time)
        }
    });

    match missing.max() {
        Some(missing) => Some(missing.saturating_add(saved.unwrap_or_default())),
        None => saved,
    }
}

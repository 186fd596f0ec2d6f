//! Bootstraps an empty cluster, or restores one from the rows of a cluster that has permanently lost its quorum
//! (FO-907, FO-914).
//!
//! A restore keeps leases, the configuration with its server DUIDs, conflicts and drained frontends, but not sessions
//! or grants. Old sessions may have made promises that the rows do not show, so nothing is granted until those have
//! run out, unless the old frontends hand over their state (`handover`) or an operator overrides the wait. New epochs
//! are above all old ones, and old log indexes are replaced with new ones.
//!
//! Rows are staged in chunks and take effect with the final bootstrap command. The first chunk of a new attempt
//! discards what an interrupted restore left behind.

use super::Machine;
use crate::machine::command::{Bootstrap, RestoreOptions};
use crate::machine::format::FORMAT_LEASES_FOLLOW;
use crate::machine::outcome::{Applied, Outcome};
use crate::machine::rules::handover;
use crate::machine::rules::leases::handed_over;
use crate::machine::rules::network::versions;
use crate::machine::rules::ranges::ahead;
use crate::machine::tables::{Activity, Cluster, Identity, RowKey};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::session::Handover;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Epoch, FrontendId};
use std::sync::Arc;

impl Machine {
    pub(super) fn bootstrap(&mut self, params: &Bootstrap) -> Outcome {
        if self.cluster.identity.is_some() {
            return Outcome::AlreadyBootstrapped;
        }
        if self.cluster.restoring != params.restored.is_some() {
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
        let keys: Vec<RowKey> = self.rows().filter_map(|(key, _)| RowKey::decode(&key).ok()).collect();
        let (applied, time, format) = (self.cluster.applied, self.cluster.time, self.cluster.format);
        let (counters, changed) =
            (std::mem::take(&mut self.activity.counters), std::mem::take(&mut self.cluster.changed));
        let cluster = Cluster { applied, time, format, changed, ..Cluster::default() };
        *self = Self { cluster, activity: Activity { counters, changes: None }, ..Self::default() };
        keys.into_iter().for_each(|key| self.cluster.touch(key));
    }

    fn restore_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let kind = RowKey::decode(key)?;
        let applied = self.cluster.applied;
        match kind {
            RowKey::Cluster => {
                let (time, format) = (self.cluster.time, self.cluster.format);
                self.load_row(kind, value)?;
                self.cluster.time = self.cluster.time.max(time);
                self.cluster.format = format;
                // The bootstrap command sets the cluster's identity, and the new cluster has its own log.
                self.cluster.identity = None;
                self.cluster.applied = applied;
                self.cluster.restoring = true;
            }
            RowKey::Session(epoch) => return handover::record_old_session(&mut self.cluster, epoch, value),
            RowKey::Handover => return Ok(()),
            _ => self.load_row(kind, value)?,
        }
        match kind {
            RowKey::Lease(prefix) => self.leases.detach(prefix, applied),
            RowKey::Reservation(prefix) => self.reservations.detach(prefix, applied),
            RowKey::Name(address) => self.dns.detach(address, applied),
            RowKey::Range(range) => {
                handover::record_old_range(&mut self.cluster, &self.pools, &self.ranges, range);
                self.ranges.detach(range);
            }
            RowKey::Relationship(id) => {
                if let Some(members) = self.sessions.relationships.get_mut(&id) {
                    // Former partners have no sessions in the new cluster.
                    members.frontends.retain(|_, left| left.is_none());
                    members.joined.values_mut().for_each(|joined| *joined = applied);
                    members.settled.clear();
                }
            }
            RowKey::Pool(id) => {
                self.pools.detach(id, applied);
                if self.cluster.format >= FORMAT_LEASES_FOLLOW {
                    self.pools.mark_limits_acked(id);
                }
            }
            RowKey::Registration(address) => {
                if let Some(registration) = self.registrations.get_mut(&address).map(Arc::make_mut) {
                    (registration.epoch, registration.version) = (Epoch::NONE, applied);
                }
            }
            _ => {}
        }
        self.cluster.touch(kind);
        Ok(())
    }

    /// Completes a restore: builds the indexes and sets the time from which ranges may be granted.
    ///
    /// Limitation: two clusters restored from one export share an incarnation. A frontend that used the first may
    /// mistake the second for a lagging node, and must be restarted.
    fn finish_restore(&mut self, options: &RestoreOptions) {
        self.cluster.restoring = false;
        self.cluster.margins.detach();
        // The lost cluster may itself have been restored, and still have been waiting for its predecessor's promises.
        let inherited_wait = if self.cluster.format >= FORMAT_LEASES_FOLLOW {
            self.cluster.old_promises_until
        } else {
            ClusterTime::ZERO
        };
        self.cluster.old_promises_until = if options.without_waiting {
            ClusterTime::ZERO
        } else {
            handover::old_promises_expiry(&self.cluster, &self.pools, &self.leases, &self.reservations)
                .max(inherited_wait)
        };
        ahead::prepare_ahead(&mut self.pools, options.ahead_seed);
        let may_end_wait = options.ahead_seed.is_some() && inherited_wait <= self.cluster.time;
        handover::await_old_frontends(&mut self.cluster, &self.sessions, may_end_wait);
        versions::save_initial_version(&mut self.cluster);
        self.leases.compact();
        self.rebuild_indexes();
        // The old cluster may have run on after the export, and added or extended pools that these rows do not show
        // (R7).
        self.ranges.granted_before.add(0, u128::MAX);
    }

    /// When grants resume after a restore. Zero if they were never suspended or the handover ended the wait.
    #[must_use]
    pub fn grants_held_until(&self) -> ClusterTime {
        if self.cluster.old_frontends.is_complete() {
            ClusterTime::ZERO
        } else {
            self.cluster.old_promises_until
        }
    }

    /// The clusters that this one replaces, starting with the lost one.
    #[must_use]
    pub fn predecessors(&self) -> &[ClusterId] {
        &self.cluster.old_frontends.succession.predecessors
    }

    /// The frontends that have finished their handover, whether or not it proved anything.
    pub fn frontends_handed_over(&self) -> impl Iterator<Item = &FrontendId> {
        self.cluster.old_frontends.by_name.iter().filter(|(_, old)| old.is_finished).map(|(name, _)| name)
    }

    /// Whether rows have been staged for a restore that is not yet complete.
    #[must_use]
    pub fn is_restoring(&self) -> bool {
        self.cluster.restoring
    }

    /// Applies one part of a frontend's handover. `epoch` is its session in the new cluster.
    pub(super) fn apply_handover(&mut self, epoch: Epoch, part: &Handover, out: &mut Applied) {
        let Some(frontend) = self.sessions.get(&epoch).map(|session| session.frontend.clone()) else {
            return;
        };
        let from_previous_cluster = part.epoch.incarnation().checked_add(1) == Some(epoch.incarnation());
        let old = self.cluster.old_frontends.by_name.get(&frontend);
        if !self.cluster.old_promises_may_hold()
            || !from_previous_cluster
            || old.is_some_and(|old| part.epoch < old.newest)
        {
            return;
        }
        // If the frontend saw a newer network than the export has, pool ids may differ and frontends may have joined.
        let is_known = old.is_some() && part.network_version <= self.cluster.old_frontends.network_version;
        // If it saw an older one, its session may belong to an empty cluster bootstrapped by mistake.
        let mut consistent = is_known && part.network_version == self.cluster.old_frontends.network_version;
        if is_known {
            for lease in part.leases.iter().filter(|_| !is_off(Mechanism::HandedOverLeases)) {
                consistent &= handed_over::apply_handover_lease(&mut self.lease_writer(), lease, out);
            }
            for range in &part.ranges {
                consistent &= handover::apply_handover_range(&mut self.cluster, &self.pools, range);
            }
        }
        self.cluster.old_frontends.may_end_wait &= consistent;
        if let Some(old) = self.cluster.old_frontends.by_name.get_mut(&frontend).filter(|_| part.is_last) {
            old.handed_over = old.handed_over.max(part.epoch);
        }
        if part.is_last || !consistent {
            self.cluster.touch(RowKey::Handover);
        }
    }
}

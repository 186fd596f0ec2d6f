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

use super::command::FORMAT_LEASES_FOLLOW;
use super::outcome::Outcome;
use super::row_key::RowKey;
use super::state::Cluster;
use super::{Bootstrap, Machine, RestoreOptions};
use leasehold_proto::lease::Lease;
use leasehold_proto::lifetimes::t1_t2;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, LogIndex};
use std::sync::Arc;
use std::time::Duration;

impl Machine {
    pub(super) fn bootstrap(&mut self, params: &Bootstrap) -> Outcome {
        if self.cluster.is_some() {
            return Outcome::AlreadyBootstrapped;
        }
        if self.restoring != params.restored.is_some() {
            return Outcome::RestoreIncomplete;
        }
        self.cluster = Some(Cluster {
            name: params.cluster.clone(),
            incarnation: params.incarnation,
            server_duid_seed: params.server_duid_seed,
        });
        if let Some(restored) = params.restored {
            self.finish_restore(restored);
        }
        Outcome::Bootstrapped
    }

    /// Stages a chunk of the old cluster's rows.
    pub(super) fn restore_rows(&mut self, first: bool, rows: &[(Vec<u8>, Vec<u8>)]) -> Outcome {
        if self.cluster.is_some() {
            return Outcome::AlreadyBootstrapped;
        }
        if first {
            self.discard_staged_rows();
        }
        self.restoring = true;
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
        let (applied, time, format) = (self.applied, self.time, self.format);
        let (counters, changed) = (std::mem::take(&mut self.counters), std::mem::take(&mut self.changed));
        *self = Self { applied, time, format, counters, changed, ..Self::default() };
        keys.into_iter().for_each(|key| self.touch(key));
    }

    fn restore_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let kind = RowKey::decode(key)?;
        let applied = self.applied;
        match kind {
            RowKey::Cluster => {
                let (time, format) = (self.time, self.format);
                self.load_row(kind, value)?;
                self.time = self.time.max(time);
                self.format = format;
                // The bootstrap command sets the cluster's identity, and the new cluster has its own log.
                self.cluster = None;
                self.applied = applied;
                self.restoring = true;
            }
            RowKey::Session(epoch) => return self.record_old_session(epoch, value),
            RowKey::Handover => return Ok(()),
            _ => self.load_row(kind, value)?,
        }
        match kind {
            RowKey::Lease(prefix) => self.leases.detach(prefix, applied),
            RowKey::Reservation(prefix) => self.reservations.detach(prefix, applied),
            RowKey::Name(address) => self.dns.detach(address, applied),
            RowKey::Range(range) => {
                self.record_old_range(range);
                self.ranges.detach(range);
            }
            RowKey::Relationship(id) => {
                if let Some(members) = self.relationships.get_mut(&id) {
                    // Former partners have no sessions in the new cluster.
                    members.frontends.retain(|_, left| left.is_none());
                    members.joined.values_mut().for_each(|joined| *joined = applied);
                    members.settled.clear();
                }
            }
            RowKey::Pool(id) => {
                self.pools.detach(id, applied);
                if self.format >= FORMAT_LEASES_FOLLOW {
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
        self.touch(kind);
        Ok(())
    }

    /// Completes a restore: builds the indexes and sets the time from which ranges may be granted.
    ///
    /// Limitation: two clusters restored from one export share an incarnation. A frontend that used the first may
    /// mistake the second for a lagging node, and must be restarted.
    fn finish_restore(&mut self, options: RestoreOptions) {
        self.restoring = false;
        self.margins.detach();
        // The lost cluster may itself have been restored, and still have been waiting for its predecessor's promises.
        let inherited_wait =
            if self.format >= FORMAT_LEASES_FOLLOW { self.old_promises_until } else { ClusterTime::ZERO };
        self.old_promises_until = if options.without_waiting {
            ClusterTime::ZERO
        } else {
            self.old_promises_expiry().max(inherited_wait)
        };
        self.prepare_ahead(options.ahead_seed);
        self.await_old_frontends(options.ahead_seed.is_some() && inherited_wait <= self.time);
        self.save_initial_version();
        self.leases.compact();
        self.rebuild_indexes();
        // The old cluster may have run on after the export, and added or extended pools that these rows do not show
        // (R7).
        self.granted_before.add(0, u128::MAX);
    }

    /// When every promise of an old session, reported or not, has run out (docs/design/safety.md#after-a-restore).
    fn old_promises_expiry(&self) -> ClusterTime {
        let expiries = self.pools.values().map(|state| {
            let valid = state.pool.valid_bounds.1.as_duration();
            let t1 = t1_t2(state.pool.preferred_bounds.1, state.pool.timers).0.as_duration();
            let limits = state.worst_case_limits();
            if [limits.autonomy, valid, t1].contains(&Duration::MAX) {
                return ClusterTime::NEVER;
            }
            let duration =
                limits.autonomy.saturating_add(t1).saturating_add(valid).saturating_add(limits.mclt);
            self.time + duration + self.timing().margin(duration)
        });
        // A disconnected frontend may keep renewing a lease until `acked_until`, which may stem from a longer
        // lifetime than is configured now (R4).
        let mclt = self.pools.values().map(|state| state.worst_case_limits().mclt).max().unwrap_or_default();
        let acknowledged =
            self.leases.values().map(|lease| lease.acked_until).filter(|a| *a < ClusterTime::NEVER);
        let acknowledged = acknowledged.max().map(|until| {
            let until = until + mclt;
            until + self.timing().margin(until.saturating_since(self.time))
        });
        expiries.chain(acknowledged).max().unwrap_or(self.time).max(self.max_fixed_expiry_from_now())
    }

    /// Whether grants are suspended because the old cluster's promises are unknown.
    pub(super) fn grants_are_held(&self) -> bool {
        self.old_promises_may_hold() && !self.old_frontends.is_complete()
    }

    /// Whether promises of the old cluster may still be valid.
    pub(super) fn old_promises_may_hold(&self) -> bool {
        self.time < self.old_promises_until && !is_off(Mechanism::WaitAfterRestore)
    }

    /// The time before which a lease must not expire or be freed, because the old cluster's sessions may have
    /// extended it. Does not apply to leases created after the restore.
    pub(super) fn held_for_old_promises(&self, lease: &Lease) -> ClusterTime {
        let is_new = lease.created > LogIndex(0) && self.format >= FORMAT_LEASES_FOLLOW;
        if is_new || is_off(Mechanism::WaitAfterRestore) {
            ClusterTime::ZERO
        } else {
            self.old_promises_until
        }
    }

    /// When grants resume after a restore. Zero if they were never suspended or the handover ended the wait.
    #[must_use]
    pub fn grants_held_until(&self) -> ClusterTime {
        if self.old_frontends.is_complete() { ClusterTime::ZERO } else { self.old_promises_until }
    }

    /// Whether rows have been staged for a restore that is not yet complete.
    #[must_use]
    pub fn is_restoring(&self) -> bool {
        self.restoring
    }
}

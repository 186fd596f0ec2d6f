//! Founding a cluster: a blank one, or one from the rows of an old cluster whose quorum is lost for good (FO-907,
//! FO-914).
//!
//! Owns which parts of the old state are kept: leases, the configuration with its server DUIDs, conflicts, and the
//! drained frontends. Sessions and grants are not kept. The old sessions may have made promises that these rows do not
//! show. So nothing is granted until all of these are over, unless the old frontends hand over what they
//! know (`handover`) or an operator overrides this.
//! Epochs of the new incarnation are above all old ones. Indexes of the old log are replaced by indexes of the new one.
//!
//! Does not know where old rows come from. They come in pieces, and each piece is stored as it is. Only the founding at
//! the end makes a cluster of them. If a restore breaks off, the first piece of the next attempt deletes what is left
//! of it.

use super::command::FORMAT_LEASES_FOLLOW;
use super::outcome::Outcome;
use super::row_key::RowKey;
use super::state::Cluster;
use super::{Found, Machine, Restored};
use leasehold_proto::lease::Lease;
use leasehold_proto::lifetimes::t1_t2;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{Epoch, LogIndex};
use std::sync::Arc;
use std::time::Duration;

impl Machine {
    pub(super) fn found(&mut self, found: &Found) -> Outcome {
        if self.cluster.is_some() {
            return Outcome::AlreadyFounded;
        }
        if self.restoring != found.restored.is_some() {
            return Outcome::RestoringUnfinished;
        }
        self.cluster = Some(Cluster {
            name: found.cluster.clone(),
            incarnation: found.incarnation,
            server_duid_seed: found.server_duid_seed,
        });
        if let Some(restored) = found.restored {
            self.end_restoring(restored);
        }
        Outcome::Founded
    }

    /// Takes some of the old cluster's rows.
    pub(super) fn take_old_rows(&mut self, first: bool, rows: &[(Vec<u8>, Vec<u8>)]) -> Outcome {
        if self.cluster.is_some() {
            return Outcome::AlreadyFounded;
        }
        if first {
            self.forget_old_rows();
        }
        self.restoring = true;
        for (key, value) in rows {
            if let Err(detail) = self.take_old_row(key, value) {
                return Outcome::RowRefused(format!("row {key:02x?}: {detail}"));
            }
        }
        Outcome::RowsTaken
    }

    /// Drops the rows of an earlier attempt, which may be from another export.
    fn forget_old_rows(&mut self) {
        let keys: Vec<RowKey> = self.rows().filter_map(|(key, _)| RowKey::decode(&key).ok()).collect();
        let (applied, time, format) = (self.applied, self.time, self.format);
        let (counters, changed) = (std::mem::take(&mut self.counters), std::mem::take(&mut self.changed));
        *self = Self { applied, time, format, counters, changed, ..Self::default() };
        keys.into_iter().for_each(|key| self.touch(key));
    }

    fn take_old_row(&mut self, key: &[u8], value: &[u8]) -> Result<(), String> {
        let kind = RowKey::decode(key)?;
        let applied = self.applied;
        match kind {
            RowKey::Cluster => {
                let (time, format) = (self.time, self.format);
                self.read_row(kind, value)?;
                self.time = self.time.max(time);
                self.format = format;
                // The founding sets the cluster's name, and the new cluster has a new log.
                self.cluster = None;
                self.applied = applied;
                self.restoring = true;
            }
            RowKey::Session(epoch) => return self.note_old_session(epoch, value),
            RowKey::Handover => return Ok(()),
            _ => self.read_row(kind, value)?,
        }
        match kind {
            RowKey::Lease(prefix) => self.leases.detach(prefix, applied),
            RowKey::Reservation(prefix) => self.reservations.detach(prefix, applied),
            RowKey::Name(address) => self.dns.detach(address, applied),
            RowKey::Range(range) => {
                self.note_old_range(range);
                self.ranges.detach(range);
            }
            RowKey::Relationship(id) => {
                if let Some(members) = self.relationships.change(&id) {
                    // Frontends that left have no session any more.
                    members.frontends.retain(|_, left| left.is_none());
                    members.joined.values_mut().for_each(|joined| *joined = applied);
                    members.settled.clear();
                }
            }
            RowKey::Pool(id) => {
                self.pools.detach(id, applied);
                if self.format >= FORMAT_LEASES_FOLLOW {
                    self.pools.all_know_spans(id);
                }
            }
            RowKey::Registration(address) => {
                if let Some(registration) = self.registrations.change(&address).map(Arc::make_mut) {
                    (registration.epoch, registration.version) = (Epoch::NONE, applied);
                }
            }
            _ => {}
        }
        self.touch(kind);
        Ok(())
    }

    /// Founds the cluster from the rows taken. Builds the indexes, and sets the time from which ranges are granted.
    ///
    /// Limitation: two clusters restored from one export share an incarnation. A frontend that used the first may
    /// mistake the second for a lagging node, and must be restarted.
    fn end_restoring(&mut self, how: Restored) {
        self.restoring = false;
        self.allowances.detach();
        // The lost cluster may itself have been restored, and still have been waiting for its predecessor's promises.
        let waited =
            if self.format >= FORMAT_LEASES_FOLLOW { self.old_promises_until } else { ClusterTime::ZERO };
        self.old_promises_until =
            if how.without_waiting { ClusterTime::ZERO } else { self.old_promises_over().max(waited) };
        self.prepare_ahead(how.ahead_seed);
        self.await_old_frontends(how.ahead_seed.is_some() && waited <= self.time);
        self.keep_unknown_version();
        self.leases.compact();
        self.index_anew();
        // The old cluster may have run on after the export, and added or extended pools that these rows do not show
        // (R7).
        self.granted_before.add(0, u128::MAX);
    }

    /// When everything that an old session may have promised is over, whether it told the store or not
    /// (docs/design/safety.md#after-a-restore).
    fn old_promises_over(&self) -> ClusterTime {
        let over = self.pools.values().map(|state| {
            let valid = state.pool.valid_bounds.1.span();
            let t1 = t1_t2(state.pool.preferred_bounds.1, state.pool.timers).0.span();
            let spans = state.spans_unread();
            if [spans.autonomy, valid, t1].contains(&Duration::MAX) {
                return ClusterTime::NEVER;
            }
            let span = spans.autonomy.saturating_add(t1).saturating_add(valid).saturating_add(spans.mclt);
            self.time + span + self.timing().guard(span)
        });
        // A frontend that is cut off may promise a lease again until `acked_until`. That may have been acknowledged
        // under a longer lifetime than today's (R4).
        let mclt = self.pools.values().map(|state| state.spans_unread().mclt).max().unwrap_or_default();
        let acknowledged =
            self.leases.values().map(|lease| lease.acked_until).filter(|a| *a < ClusterTime::NEVER);
        let acknowledged = acknowledged.max().map(|until| {
            let until = until + mclt;
            until + self.timing().guard(until.saturating_since(self.time))
        });
        over.chain(acknowledged).max().unwrap_or(self.time).max(self.all_fixed_over_from_now())
    }

    /// Whether no ranges are granted yet, because nobody knows what the old cluster's frontends have promised.
    pub(super) fn grants_are_held(&self) -> bool {
        self.old_promises_may_hold() && !self.old_frontends.end_the_wait()
    }

    /// Whether promises of the old cluster may be in force.
    pub(super) fn old_promises_may_hold(&self) -> bool {
        self.time < self.old_promises_until && !is_off(Mechanism::WaitAfterRestore)
    }

    /// Until when a lease neither expires nor becomes free, because sessions of an old cluster may have promised more
    /// than its record says. They know nothing of leases that began after the restore.
    pub(super) fn held_for_old_promises(&self, lease: &Lease) -> ClusterTime {
        let is_new = lease.born > LogIndex(0) && self.format >= FORMAT_LEASES_FOLLOW;
        if is_new || is_off(Mechanism::WaitAfterRestore) {
            ClusterTime::ZERO
        } else {
            self.old_promises_until
        }
    }

    /// Until when nothing is granted because the cluster was founded from an old one's rows. Zero: nothing was held,
    /// or the frontends have ended the wait.
    #[must_use]
    pub fn grants_held_until(&self) -> ClusterTime {
        if self.old_frontends.end_the_wait() { ClusterTime::ZERO } else { self.old_promises_until }
    }

    /// Whether rows of an old cluster were taken and no cluster was founded from them yet.
    #[must_use]
    pub fn is_restoring(&self) -> bool {
        self.restoring
    }
}

//! The working set: the ranges in which this session may have unreported new leases. Its file is synced, so after a
//! power cut all other ranges can be reopened.
//!
//! A range joins the next version of the set when a lease in it is offered or requested. It may be used once every
//! earlier version is outdated: either that version is synced or, if the disk is slow, the store has recorded its
//! number. A range leaves when it is idle and its new leases are reported.
//!
//! An unchanged set is rewritten periodically too, so that the store refuses the one on a reverted disk. The store
//! learns of that version only after the sync, so it still accepts the file after a power cut.

use super::format::{Tag, Tail, push_message};
use super::hardware::stamp;
use leasehold_model::pool::Pool;
use leasehold_model::session::{FileAuthor, WorkingSet};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{PoolId, RangeId};
use leasehold_proto::v1;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// How long an idle range stays. Clients collect offers for a second before they request one (RFC 9915 §18.2.1).
const IDLE_TIMEOUT: Duration = Duration::from_secs(2);
/// Closing a range of a large pool costs nothing, so it stays much longer.
const IDLE_TIMEOUT_LARGE: Duration = Duration::from_secs(24 * 3600);
const PRUNE_INTERVAL: Duration = Duration::from_secs(1);
/// Just under the interval of an idle session's empty batches, so that the batch with the new version replaces one.
const REFRESH_INTERVAL: Duration = Duration::from_secs(9);
/// A sync that takes longer is replaced by a commit.
const SYNC_TIMEOUT: Duration = Duration::from_millis(50);
/// How long after a range was added messages may start to wait for it.
const WAIT_MAX: Duration = Duration::from_millis(300);

/// A new version of the working set file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct WorkingSetWrite {
    pub version: u64,
    /// The bytes that replace the start of the file. The shell may empty the file instead, which proves nothing.
    pub bytes: Vec<u8>,
}

/// Whether a new lease may be assigned in a range.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(in crate::engine::leases) enum RangeUse {
    Now,
    Soon,
    /// Neither the disk nor the store responds.
    Blocked,
}

#[derive(Debug)]
struct Member {
    /// The first version that lists the range.
    version: u64,
    added_at: LocalTime,
    idle_at: LocalTime,
    /// Its new leases are below this position in the queue of updates.
    queued_before: u64,
    /// Offers that have not become leases.
    offers: u64,
}

impl Member {
    /// R12: whether the range has new leases that the store has not decided yet. A power cut would lose them, so the
    /// range must stay in the set.
    fn has_unreported_leases(&self, decided_before: u64) -> bool {
        self.queued_before > decided_before && !is_off(Mechanism::WorkingSetKept)
    }

    /// R12: whether every version that the store could still accept lists the range.
    fn is_in_all_valid_versions(&self, lowest_valid: u64) -> bool {
        self.version <= lowest_valid || is_off(Mechanism::WorkingSetSynced)
    }
}

/// Versions are never reused, even in another session, so a late confirmation cannot be misread.
#[derive(Debug, Default)]
pub(in crate::engine::leases) struct WorkingRanges {
    is_enabled: bool,
    members: BTreeMap<RangeId, Member>,
    /// The range of each scarce pool that was used last.
    last_used: BTreeMap<PoolId, u64>,
    is_changed: bool,
    /// The last version handed to the shell, and the last one that it synced.
    written: u64,
    synced: u64,
    /// The highest version in a batch.
    reported: u64,
    /// All lower versions are outdated.
    lowest_valid: u64,
    /// The version of the newest member.
    needed: u64,
    /// Since when members have waited for a version that is neither synced nor reported.
    waiting_since: Option<LocalTime>,
    waiting_pools: BTreeSet<PoolId>,
    prune_at: LocalTime,
    refresh_at: LocalTime,
    /// The version of the last refresh, until a batch has named it.
    refreshed: Option<u64>,
}

impl WorkingRanges {
    pub(in crate::engine::leases) fn enable(&mut self) {
        self.is_enabled = true;
    }

    /// Empties the set for a new session.
    pub(in crate::engine::leases) fn reset(&mut self) {
        self.members.clear();
        self.last_used.clear();
        self.waiting_pools.clear();
        self.is_changed = true;
        self.waiting_since = None;
        self.needed = 0;
        self.reported = 0;
    }

    /// The index of the range that was used last, with the number of its open offers. Using it again keeps the set
    /// small.
    pub(in crate::engine::leases) fn preferred(&self, pool: PoolId) -> Option<(u64, u64)> {
        let index = *self.last_used.get(&pool)?;
        Some((index, self.members.get(&RangeId { pool, index })?.offers))
    }

    /// Adds the range of a slot that was picked for a client.
    pub(in crate::engine::leases) fn add(
        &mut self,
        now: LocalTime,
        pool: &Pool,
        index: u64,
    ) -> RangeUse {
        let range_use = self.include(now, pool, index);
        if let Some(member) = self.members.get_mut(&RangeId {
            pool: pool.id,
            index,
        }) {
            member.offers += 1;
        }
        range_use
    }

    /// Like [`Self::add`], without counting an offer.
    pub(in crate::engine::leases) fn include(
        &mut self,
        now: LocalTime,
        pool: &Pool,
        index: u64,
    ) -> RangeUse {
        if !self.is_enabled {
            return RangeUse::Now;
        }

        let member = self
            .members
            .entry(RangeId {
                pool: pool.id,
                index,
            })
            .or_insert_with(|| {
                self.is_changed = true;
                self.needed = self.written + 1;
                Member {
                    version: self.needed,
                    added_at: now,
                    idle_at: now,
                    queued_before: 0,
                    offers: 0,
                }
            });
        if pool.is_large() {
            member.idle_at = now + IDLE_TIMEOUT_LARGE;
        } else {
            member.idle_at = now + IDLE_TIMEOUT;
            self.last_used.insert(pool.id, index);
        }

        if member.is_in_all_valid_versions(self.lowest_valid) {
            return RangeUse::Now;
        }

        if member.version > self.reported {
            self.waiting_since.get_or_insert(now);
        }
        self.waiting_pools.insert(pool.id);
        if now < member.added_at + WAIT_MAX {
            RangeUse::Soon
        } else {
            RangeUse::Blocked
        }
    }

    /// Keeps a range until the updates below `queued_before` are reported.
    pub(in crate::engine::leases) fn record_lease(&mut self, range: RangeId, queued_before: u64) {
        if let Some(member) = self.members.get_mut(&range) {
            member.queued_before = queued_before;
            // The client was counted for its Solicit and for its Request.
            member.offers = member.offers.saturating_sub(2);
        }
    }

    /// Requests a new version if one is due, which outdates every copy of the file.
    pub(in crate::engine::leases) fn refresh(&mut self, now: LocalTime) {
        // A version that is still being synced must be reported first, or a slow disk would postpone that forever.
        let is_due = now >= self.refresh_at && self.refreshed.is_none();
        if !is_due || is_off(Mechanism::WorkingSetRefreshed) {
            return;
        }

        self.refresh_at = now + REFRESH_INTERVAL;
        self.refreshed = Some(self.written + 1);
        self.is_changed = true;
    }

    /// Whether a batch is due because the refreshed version is on disk.
    pub(in crate::engine::leases) fn is_refresh_synced(&self) -> bool {
        self.refreshed.is_some_and(|version| version <= self.synced)
    }

    /// The next version to write, if the set has changed and the last one is synced. The store has decided all updates
    /// below `decided_before`.
    pub(in crate::engine::leases) fn next_write(
        &mut self,
        now: LocalTime,
        author: FileAuthor,
        hardware: &v1::Hardware,
        decided_before: u64,
    ) -> Option<WorkingSetWrite> {
        if !self.is_enabled || self.synced < self.written {
            return None;
        }

        if now >= self.prune_at {
            self.prune_at = now + PRUNE_INTERVAL;
            let before = self.members.len();
            self.members.retain(|_, member| {
                now < member.idle_at || member.has_unreported_leases(decided_before)
            });
            self.is_changed |= self.members.len() < before;
        }
        if !std::mem::take(&mut self.is_changed) {
            return None;
        }

        self.written += 1;
        let mut bytes = Vec::new();
        // A set with too many ranges is written as a file without a record, which proves nothing.
        if self.members.len() <= WorkingSet::RANGES_MAX {
            let set = WorkingSet {
                author,
                version: self.written,
                ranges: self.members.keys().copied().collect(),
            };
            let mut record = v1::WorkingSet::from(&set);
            stamp(&mut record.author, hardware);
            push_message(&mut bytes, Tag::WorkingSet, &record);
        }
        Tail::default().finish(&mut bytes, false);

        Some(WorkingSetWrite {
            version: self.written,
            bytes,
        })
    }

    /// Returns the pools whose messages may continue.
    pub(in crate::engine::leases) fn on_synced(
        &mut self,
        now: LocalTime,
        version: u64,
    ) -> Vec<PoolId> {
        self.synced = self.synced.max(version);
        if self.waiting_since.is_some() {
            self.waiting_since = (self.needed > self.synced).then_some(now);
        }
        self.outdate_below(version)
    }

    /// When a batch is due because the disk is slow.
    pub(in crate::engine::leases) fn batch_at(&self) -> Option<LocalTime> {
        self.waiting_since.map(|since| since + SYNC_TIMEOUT)
    }

    /// The version for the next batch. Once the store has recorded a version that is not synced yet, it refuses the
    /// file on disk until that version is.
    pub(in crate::engine::leases) fn version_to_report(&mut self, now: LocalTime) -> u64 {
        if self.batch_at().is_some_and(|at| at <= now) {
            self.reported = self.needed;
            self.waiting_since = None;
        }
        if self.is_refresh_synced() {
            self.refreshed = None;
        }

        self.reported.max(self.synced)
    }

    /// Records that no version below this one can be accepted. Returns the pools whose messages may continue.
    pub(in crate::engine::leases) fn outdate_below(&mut self, version: u64) -> Vec<PoolId> {
        if version <= self.lowest_valid {
            return Vec::new();
        }

        self.lowest_valid = version;
        let pools = self.waiting_pools.iter().copied().collect();
        if self.needed <= version {
            self.waiting_pools.clear();
        }
        pools
    }
}

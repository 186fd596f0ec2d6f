//! R12: the working set, a synced list of the ranges in which a session may have unreported new leases.
//!
//! A power cut may leave the version that was being written. That is modelled as a completed sync followed by a crash.

use super::config::{Config, Sabotage};
use super::milestone::Milestone;
use super::state::{ADDRESSES, LeaseState, Record, World};
use super::store::{Rules, number};

/// One version of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(super) struct Listing {
    pub(super) version: u8,
    pub(super) ranges: [bool; ADDRESSES],
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(super) struct WorkingSet {
    // The store's part.
    /// Versions below this one are void.
    pub(super) required: u8,
    // The disk's part.
    pub(super) synced: Listing,
    pub(super) writing: Option<Listing>,
    // The process's part.
    /// For each range in the set, the version for which it was added.
    pub(super) added_for: [Option<u8>; ADDRESSES],
    /// The highest version in a batch that the store has answered.
    pub(super) answered: u8,
}

impl WorkingSet {
    fn next_version(&self) -> u8 {
        self.writing.unwrap_or(self.synced).version + 1
    }

    /// The first version in which every range of the set is listed.
    pub(super) fn needed_version(&self) -> u8 {
        self.added_for
            .iter()
            .flatten()
            .copied()
            .fold(self.synced.version, u8::max)
    }

    /// The store is known to accept no file that is older than this version.
    pub(super) fn safe_version(&self) -> u8 {
        self.synced.version.max(self.answered)
    }

    /// Whether new leases may be assigned in a range.
    pub(super) fn is_usable(&self, config: &Config, address: usize) -> bool {
        let Some(version) = self.added_for[address] else {
            return false;
        };
        version <= self.safe_version() || config.has(Sabotage::AssignedBeforeSync)
    }

    pub(super) fn add(&mut self, address: usize) {
        self.added_for[address] = Some(self.next_version());
    }

    pub(super) fn needs_write(&self) -> bool {
        let has_changed = self.added_for.map(|v| v.is_some()) != self.synced.ranges;
        self.writing.is_none() && (has_changed || self.needed_version() > self.synced.version)
    }

    pub(super) fn start_write(&mut self) {
        let ranges = self.added_for.map(|v| v.is_some());
        self.writing = Some(Listing {
            version: self.next_version(),
            ranges,
        });
    }
}

impl Record {
    /// Whether this is a new lease that the store has not answered.
    pub(super) fn is_unreported(&self) -> bool {
        self.has_own_promise()
            && self
                .store_state
                .is_none_or(|state| state == LeaseState::Free)
    }
}

impl World {
    /// A successor presents the working set of session `s`. Returns the listed ranges if the store accepts it.
    pub(super) fn check_working_set(
        &self,
        rules: Rules<'_>,
        s: usize,
    ) -> Option<[bool; ADDRESSES]> {
        let set = self.sessions[s].working_set?;
        if set.synced.version < set.required && !rules.has(Sabotage::VersionNotChecked) {
            rules.milestones.record(Milestone::VoidVersionRefused);
            return None;
        }
        Some(set.synced.ranges)
    }

    /// Frees the ranges of a dead session in which it cannot have unreported new leases.
    pub(super) fn free_unlisted(&mut self, rules: Rules<'_>, s: usize, listed: [bool; ADDRESSES]) {
        for (address, is_listed) in listed.into_iter().enumerate().take(rules.config.addresses) {
            if self.ranges[address].owner != Some(number(s)) {
                continue;
            }
            if is_listed {
                rules.milestones.record(Milestone::ListedRangeKept);
            } else {
                rules.milestones.record(Milestone::UnlistedRangeFreed);
                self.free_range(s, address, false);
            }
        }
    }
}

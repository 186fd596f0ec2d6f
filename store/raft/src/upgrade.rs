//! Keeps a node whose data has an old format apart from the nodes that still write that format.
//!
//! This binary does not write old formats, so such a cluster must be stopped to be upgraded. Refusing its first upgraded
//! node leaves the others running, and the operator can still go back.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use leasehold_proto::process::PREVIOUS_RELEASE;
use tonic::Status;

/// Whether the replica's format is old, readable without the replica's lock.
#[derive(Debug, Default)]
pub(crate) struct Upgrade {
    is_pending: AtomicBool,
    /// The index of the entry that changed the format, or 0 if this process has not applied one.
    completed_at: AtomicU64,
}

impl Upgrade {
    /// Records the format of a state that was loaded from rows.
    pub(crate) fn record_loaded(&self, has_old_format: bool) {
        self.is_pending.store(has_old_format, Ordering::Relaxed);
    }

    /// Records the format of the state after an entry.
    pub(crate) fn record_applied(&self, log_index: u64, has_old_format: bool) {
        let was_pending = self.is_pending.swap(has_old_format, Ordering::Relaxed);
        if was_pending && !has_old_format {
            self.completed_at.store(log_index, Ordering::Relaxed);
        }
    }

    /// The log is purged through this index, so that no new member has to replay entries in an old format.
    pub(crate) fn completed_at(&self) -> Option<u64> {
        let index = self.completed_at.load(Ordering::Relaxed);
        (index > 0).then_some(index)
    }

    /// Checks the release that a peer has sent. The previous release sends none, like those before it, so only this
    /// node's data shows which of them the peer may run.
    pub(crate) fn check_peer(&self, name: &str, release: &str) -> Result<(), Status> {
        if release.is_empty() && self.is_pending.load(Ordering::Relaxed) {
            return Err(Status::failed_precondition(format!(
                "`{name}` is not upgraded, and a cluster of a release before {PREVIOUS_RELEASE} cannot be upgraded while it runs: \
                 stop all frontends and store nodes, then upgrade and start them; see \"Upgrade an older release\" in \
                 docs/guides/maintenance.md"
            )));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peers_must_be_upgraded_until_the_format_changes() {
        let upgrade = Upgrade::default();
        upgrade.record_loaded(true);
        upgrade.record_applied(7, true);
        assert!(upgrade.check_peer("b", "").is_err());
        assert!(upgrade.check_peer("b", "0.6.0").is_ok());
        assert_eq!(upgrade.completed_at(), None);

        upgrade.record_applied(8, false);
        upgrade.record_applied(9, false);
        assert!(upgrade.check_peer("b", "").is_ok());
        assert_eq!(upgrade.completed_at(), Some(8));
    }
}

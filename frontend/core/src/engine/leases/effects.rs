//! What the lease operations for one message mean for its response.
//!
//! In pools with `commit_wait` (FO-903), a [`CommitWait`] holds the queue position of a Reply's last update, to be
//! compared with the position that the store has answered. Call `Session::may_release` before sending such a Reply.

use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, IaKind, PoolId};
use std::time::Duration;

/// The updates and the time limits of one Reply.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct CommitWait {
    /// The session that made the promises.
    pub(super) epoch: Epoch,
    /// Position of the Reply's last update in the queue of updates.
    pub(super) position: u64,
    /// How long the Reply may wait for the commit.
    wait: Duration,
    /// The earliest autonomy deadline among the promised leases.
    pub(super) deadline: LocalTime,
}

impl CommitWait {
    /// How long the Reply may wait for the commit: the longest `commit_wait` among the pools of its leases.
    #[must_use]
    pub fn wait(&self) -> Duration {
        self.wait
    }
}

/// Collected while one response is planned. The caller creates it and passes it to each offer, assignment and
/// extension.
#[derive(Debug, Default)]
pub(crate) struct ReplyEffects {
    commit_wait: Option<CommitWait>,
    /// The earliest autonomy deadline that the Reply depends on.
    deadline: Option<LocalTime>,
    /// The address pool and the prefix pool from which a range is awaited.
    awaited: [Option<PoolId>; 2],
    skipped_pool: bool,
    grant_pending: bool,
}

impl ReplyEffects {
    /// The commit, if any, that the Reply must wait for.
    pub(crate) fn commit_wait(&self) -> Option<CommitWait> {
        let deadline = self.deadline.unwrap_or(LocalTime::NEVER);
        Some(CommitWait {
            deadline,
            ..self.commit_wait?
        })
    }

    /// The address pool and prefix pool from which the message awaits a range; `None` if it awaits neither.
    pub(crate) fn awaited_ranges(&self) -> Option<[Option<PoolId>; 2]> {
        if self.awaited == [None; 2] {
            None
        } else {
            Some(self.awaited)
        }
    }

    /// Whether a pool had no free slot locally while the store was unreachable. The partner may have a reserve in it.
    pub(crate) fn has_skipped_pool(&self) -> bool {
        self.skipped_pool
    }

    /// Whether an IA got no lease only because the store has yet to grant a range, or to record the working set.
    pub(crate) fn is_grant_pending(&self) -> bool {
        self.grant_pending
    }

    pub(super) fn set_grant_pending(&mut self) {
        self.grant_pending = true;
    }

    pub(super) fn skip_pool(&mut self) {
        self.skipped_pool = true;
    }

    pub(super) fn await_range(&mut self, kind: IaKind, pool: PoolId) {
        self.awaited[usize::from(kind == IaKind::Pd)] = Some(pool);
    }

    pub(super) fn awaits_range(&self, kind: IaKind) -> bool {
        self.awaited[usize::from(kind == IaKind::Pd)].is_some()
    }

    pub(super) fn add_deadline(&mut self, deadline: LocalTime) {
        self.deadline = Some(self.deadline.map_or(deadline, |known| known.min(deadline)));
    }

    /// Makes the Reply wait up to `wait` for the commit of the update at `position`.
    pub(super) fn await_commit(&mut self, epoch: Epoch, position: u64, wait: Duration) {
        let (position, wait) = match self.commit_wait {
            Some(earlier) => (position.max(earlier.position), wait.max(earlier.wait)),
            None => (position, wait),
        };

        self.commit_wait = Some(CommitWait {
            epoch,
            position,
            wait,
            deadline: LocalTime::NEVER,
        });
    }
}

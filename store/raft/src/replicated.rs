//! [`Replicated`], the interface between Raft and the state machine.
//!
//! The same payloads in the same order must produce the same outcomes and rows on every node and in every run.

use std::sync::Arc;

use leasehold_proto::v1::RaftLineage;
use leasehold_store_core::row::{RowError, Rows};

use crate::timed_lock::TimedLock;

/// The result of applying one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedEntry<O> {
    /// The outcome for the proposer of the entry, if it was proposed on this node.
    pub outcome: O,
    /// The rows that the entry changed. For duplicate keys, the last row wins. Keys start with a non-zero byte.
    pub rows: Rows,
}

/// Data that a replica derives from applied entries and persists separately. A restart replays only the entries that
/// the state database lacks, so this data must be saved before the state database advances.
pub trait SideRecord: Send + Sync {
    /// Durably saves everything applied so far. Blocks.
    fn save(&self);

    /// Whether the unsaved backlog is so large that the next entry must wait.
    fn is_behind(&self) -> bool;
}

/// A state machine replicated by Raft. It is shared with readers as `Arc<TimedLock<R>>`, which is never locked
/// across an await.
pub trait Replicated: Sized + Send + 'static {
    /// The result returned to an entry's proposer.
    type Outcome: Send + 'static;

    /// The newest payload format that this binary supports. Every member reports it to the leader.
    const FORMAT: u32;

    /// A decoded payload.
    type Entry;

    /// Does the part of applying an entry that need not hold the lock. All earlier entries have been applied.
    fn prepare(payload: &[u8], replica: &TimedLock<Self>) -> Self::Entry;

    /// Applies one committed entry deterministically. An invalid payload must produce an outcome rather than a panic.
    /// The caller drops what is left of the entry after it has released the lock.
    fn apply(
        &mut self,
        log_index: u64,
        term: u64,
        entry: &mut Self::Entry,
    ) -> AppliedEntry<Self::Outcome>;

    /// The whole state of the state machine.
    type State: Default + Send + 'static;

    /// Adds a row to a new state, after a restart or from a received snapshot. Rows arrive in key order. Loading blocks
    /// neither readers nor `apply`.
    ///
    /// # Errors
    /// The row is invalid.
    fn load(state: &mut Self::State, key: &[u8], value: &[u8]) -> Result<(), RowError>;

    /// Called after the last row.
    fn finish_loading(_state: &mut Self::State) {}

    /// Gives up most of the state to make room for a snapshot, or declines. No entry is then applied before
    /// [`Self::replace`], and the replica must keep its readers from seeing that data is missing.
    fn unload(&mut self) -> Option<Self::State> {
        None
    }

    /// Replaces the state and returns the old one, which the caller drops in the background.
    fn replace(&mut self, state: Self::State) -> Self::State;

    /// Whether the last entry had a format that this binary applies but does not write.
    fn has_old_format(&self) -> bool {
        false
    }

    /// Identifies the cluster that the state belongs to.
    fn lineage(&self) -> RaftLineage {
        RaftLineage::default()
    }

    /// Whether this node may become a voter without being listed in the leader's node file.
    fn invites(&self, _name: &str) -> bool {
        false
    }

    fn side_record(&self) -> Option<Arc<dyn SideRecord>> {
        None
    }
}

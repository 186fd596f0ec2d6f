//! The boundary between Raft and the pure state machine.
//!
//! Owns: the trait [`Replicated`], which the holder of the state machine implements. Does not know: what it does.
//! Inputs: committed payloads in log order. Outputs: for each, an outcome and the changed rows. Invariant: the same
//! payloads in the same order give the same outcomes and rows on every node, in every run.

use leasehold_store_core::row::{Row, RowError, Rows};
use std::sync::Arc;

/// The result of applying one entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AppliedEntry<O> {
    /// The outcome for the proposer of the entry, if it was proposed on this node.
    pub outcome: O,
    /// The rows that the entry changed. If a key is there more than once, the last row counts.
    pub rows: Rows,
}

/// What a holder keeps on disk by itself of the entries that it applied. After a restart, entries are applied again only
/// from the state copy on. So this must be on disk before the state copy gets there.
pub trait SideRecord: Send + Sync {
    /// Puts on disk for good all that was applied so far. Blocks.
    fn save(&self);

    /// Whether so much is unsaved that the next entry has to wait.
    fn is_behind(&self) -> bool;
}

/// What Raft replicates. The holder of the pure state machine implements it, and shares it with readers as
/// `Arc<std::sync::Mutex<R>>`, which is never locked across an await.
pub trait Replicated: Send + 'static {
    /// What the proposer of an entry gets.
    type Outcome: Send + 'static;

    /// The newest format of payloads that this program applies. The leader learns it from every member.
    const FORMAT: u32;

    /// Applies one committed entry, deterministically. A payload that makes no sense is an outcome, not a panic.
    fn apply(&mut self, log_index: u64, term: u64, payload: &[u8]) -> AppliedEntry<Self::Outcome>;

    /// The whole state of the state machine.
    type State: Send + 'static;

    /// Makes a state from rows, after a restart or from a received snapshot. Rows come in the order of their keys, and
    /// every row has a value. The call does not hold up readers or the applying of entries.
    ///
    /// # Errors
    /// [`RowError`] naming the row that makes no sense.
    fn load(rows: &mut dyn Iterator<Item = Row>) -> Result<Self::State, RowError>;

    /// Replaces the present state, and returns the old one. The caller drops that where nobody has to wait for it.
    fn replace(&mut self, state: Self::State) -> Self::State;

    /// The holder's own record, if it keeps one.
    fn side_record(&self) -> Option<Arc<dyn SideRecord>> {
        None
    }
}

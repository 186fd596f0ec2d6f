//! The state machine behind a trait object. With a type parameter instead, openraft would be compiled again in every
//! crate and test binary that starts a node.

use std::any::Any;
use std::io;
use std::sync::Arc;

use leasehold_proto::v1::RaftLineage;
use leasehold_store_core::row::RowError;

use crate::replicated::{AppliedEntry, Replicated, SideRecord};
use crate::rocks::{DiskError, StateDb};
use crate::timed_lock::TimedLock;
use crate::types::ApplyResponse;
use crate::upgrade::Upgrade;

/// A [`Replicated::State`].
pub(crate) type AnyState = Box<dyn Any + Send>;

/// A [`Replicated`] and its lock.
pub(crate) trait AnyReplica: Send + Sync {
    fn format(&self) -> u32;

    fn apply(
        &self,
        log_index: u64,
        term: u64,
        payload: &[u8],
        upgrade: &Upgrade,
    ) -> io::Result<AppliedEntry<ApplyResponse>>;

    /// Builds a state from the rows of `db`, without the lock. Blocks.
    fn load(&self, db: &StateDb) -> Result<AnyState, LoadError>;

    /// Replaces the state with one from [`Self::load`], so a poisoned lock does not matter.
    fn install(&self, state: AnyState);

    fn unload(&self) -> Option<AnyState>;

    fn has_old_format(&self) -> bool;

    fn lineage(&self) -> RaftLineage;

    fn invites(&self, name: &str) -> bool;

    fn side_record(&self) -> Option<Arc<dyn SideRecord>>;
}

impl<R: Replicated> AnyReplica for TimedLock<R> {
    fn format(&self) -> u32 {
        R::FORMAT
    }

    fn apply(
        &self,
        log_index: u64,
        term: u64,
        payload: &[u8],
        upgrade: &Upgrade,
    ) -> io::Result<AppliedEntry<ApplyResponse>> {
        let mut entry = R::prepare(payload, self);

        let mut replica = self.lock();
        if replica.is_poisoned() {
            return Err(io::Error::other(
                "the state machine panicked while it was locked; its state cannot be trusted",
            ));
        }

        let AppliedEntry { outcome, rows } = replica.apply(log_index, term, &mut entry);
        upgrade.record_applied(log_index, replica.has_old_format());
        Ok(AppliedEntry {
            outcome: ApplyResponse::of(outcome),
            rows,
        })
    }

    fn load(&self, db: &StateDb) -> Result<AnyState, LoadError> {
        let mut state = R::State::default();
        let mut rows = db.rows()?;
        while let Some((key, value)) = rows.read()? {
            R::load(&mut state, key, value)?;
        }
        R::finish_loading(&mut state);
        Ok(Box::new(state))
    }

    fn install(&self, state: AnyState) {
        let state = state
            .downcast()
            .expect("a node has one replica, whose `load` built this state");
        let old = self.lock().replace(*state);
        // Dropping a large state is slow and would block openraft.
        drop(tokio::task::spawn_blocking(move || drop(old)));
    }

    fn unload(&self) -> Option<AnyState> {
        Some(Box::new(self.lock().unload()?))
    }

    fn has_old_format(&self) -> bool {
        self.lock().has_old_format()
    }

    fn lineage(&self) -> RaftLineage {
        self.lock().lineage()
    }

    fn invites(&self, name: &str) -> bool {
        self.lock().invites(name)
    }

    fn side_record(&self) -> Option<Arc<dyn SideRecord>> {
        self.lock().side_record()
    }
}

#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("cannot rebuild the state machine from the stored rows: {0}")]
    Restore(#[from] RowError),
}

impl From<LoadError> for io::Error {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Disk(error) => error.into(),
            LoadError::Restore(_) => Self::new(io::ErrorKind::InvalidData, error),
        }
    }
}

//! Snapshots: state databases in folders of their own.
//!
//! Owns: a checkpoint, which is kept as long as it may be needed; a state database that is being filled from another
//! node; and loading the state machine from a state database. Does not know: gRPC, and when snapshots are made. Inputs:
//! rows. Outputs: a [`StateDb`] that is complete before it is put into use. Invariant: a folder is removed when nothing
//! refers to it any more, unless it was put into use.

use std::any::Any;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use super::codec::StateMark;
use super::copier::mark_of;
use super::replicated::Replicated;
use super::types::SnapshotMeta;
use crate::rocks::{DiskError, DiskLimits, StateDb};
use leasehold_store_core::row::{Row, RowError};

/// What openraft passes between the state machine and the network.
pub(crate) enum SnapshotData {
    /// Made here.
    Checkpoint(Arc<Checkpoint>),
    /// Received from the leader.
    Received(Received),
}

/// A received snapshot that is ready to be put into use. All slow work is done before openraft gets it, since openraft
/// answers no vote while it installs a snapshot.
pub(crate) struct Received {
    /// The rows with their mark, on disk for good.
    pub(crate) filling: Filling,
    /// The state made of these rows: a [`Replicated::State`].
    pub(crate) state: Box<dyn Any + Send>,
}

impl Received {
    /// Adds the mark to the rows, and makes the state of them. Blocks.
    pub(crate) fn prepare<R: Replicated>(filling: Filling, mark: &StateMark) -> Result<Self, LoadError> {
        filling.finish(mark)?;
        let state = Box::new(load::<R>(&filling.db)?);
        Ok(Self { filling, state })
    }
}

impl std::fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Checkpoint(checkpoint) => write!(f, "checkpoint in {}", checkpoint.db.path().display()),
            Self::Received(received) => write!(f, "received into {}", received.filling.db.path().display()),
        }
    }
}

/// A checkpoint of the state database.
pub(crate) struct Checkpoint {
    /// The database with its rows. It is declared before its folder, so it is closed before the folder is removed.
    pub(crate) db: StateDb,
    _folder: Folder,
    /// Which part of the log the checkpoint covers.
    pub(crate) meta: SnapshotMeta,
}

impl Checkpoint {
    /// Opens the checkpoint that was made in `path`. Blocks.
    pub(crate) fn open(path: PathBuf, limits: &DiskLimits) -> Result<Self, DiskError> {
        let db = StateDb::open(&path, limits)?;
        let mark = mark_of(&db)?;
        let meta = SnapshotMeta { last_log_id: mark.applied, last_membership: mark.membership };
        Ok(Self { db, _folder: Folder(path), meta })
    }
}

/// A state database being filled.
pub(crate) struct Filling {
    /// Declared before its folder, so it is closed before the folder is removed.
    db: StateDb,
    folder: Folder,
}

impl Filling {
    /// Makes an empty state database in the new folder `path`. Blocks.
    pub(crate) fn create(path: PathBuf, limits: &DiskLimits) -> Result<Self, DiskError> {
        Ok(Self { db: StateDb::open(&path, limits)?, folder: Folder(path) })
    }

    /// A copy of the rows of another. Blocks.
    pub(crate) fn copy_of(source: &StateDb, path: PathBuf, limits: &DiskLimits) -> Result<Self, DiskError> {
        const ROWS_AT_ONCE: usize = 1_000;
        let filling = Self::create(path, limits)?;
        let mut rows = source.rows()?;
        loop {
            let some: Vec<(Vec<u8>, Vec<u8>)> = rows
                .by_ref()
                .take(ROWS_AT_ONCE)
                .map(|row| row.map(|(key, value)| (key.into_vec(), value.into_vec())))
                .collect::<Result<_, _>>()?;
            if some.is_empty() {
                return Ok(filling);
            }
            filling.add(some)?;
        }
    }

    /// Adds rows. Blocks.
    pub(crate) fn add(&self, rows: Vec<(Vec<u8>, Vec<u8>)>) -> Result<(), DiskError> {
        self.db.fill(rows)
    }

    /// Writes the mark and syncs everything. Blocks.
    pub(crate) fn finish(&self, mark: &StateMark) -> Result<(), DiskError> {
        self.db.flush()?;
        self.db.write([], &mark.encode())?;
        self.db.flush()
    }

    /// Returns the database, to be put into use. From now on its folder is not removed.
    pub(crate) fn keep(self) -> StateDb {
        let Self { db, mut folder } = self;
        folder.0.clear();
        db
    }
}

/// A folder that is removed when this is dropped, unless the path was cleared.
struct Folder(PathBuf);

impl Drop for Folder {
    fn drop(&mut self) {
        if !self.0.as_os_str().is_empty() {
            remove(&self.0);
        }
    }
}

/// Removes a folder that is not in use. If that fails, the next start removes it.
pub(crate) fn remove(path: &Path) {
    if let Err(error) = fs::remove_dir_all(path) {
        // Log reference: An unused subdirectory of the data directory could not be removed. The node retries
        // at the next start. If this recurs, check the subdirectory's owner and the disk.
        tracing::warn!(
            event = "folder_not_removed",
            path = %path.display(),
            %error,
            "cannot remove an unused directory; will retry at the next start"
        );
    }
}

/// Why a state machine cannot be loaded.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoadError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error("cannot rebuild the state machine from the stored rows: {0}")]
    Restore(#[from] RowError),
}

impl From<LoadError> for std::io::Error {
    fn from(error: LoadError) -> Self {
        match error {
            LoadError::Disk(error) => error.into(),
            LoadError::Restore(_) => Self::new(std::io::ErrorKind::InvalidData, error),
        }
    }
}

/// Makes the state machine's state of the rows of `db`. Blocks.
pub(crate) fn load<R: Replicated>(db: &StateDb) -> Result<R::State, LoadError> {
    let mut failed = None;
    let mut rows = db.rows()?.map_while(|row| match row {
        Ok((key, value)) => Some(Row { key: key.into_vec(), value: Some(value.into_vec()) }),
        Err(error) => {
            failed = Some(error);
            None
        }
    });
    let loaded = R::load(&mut rows);
    drop(rows);
    // If a row could not be read, that is the reason for whatever the state machine found missing.
    match failed {
        Some(error) => Err(error.into()),
        None => Ok(loaded?),
    }
}

/// Puts a state into use. It replaces the old one completely, even if that had panicked.
pub(crate) fn put<R: Replicated>(holder: &Mutex<R>, state: R::State) {
    let old = holder.lock().unwrap_or_else(PoisonError::into_inner).replace(state);
    // Dropping a large state takes a moment, and openraft would have to wait for it.
    drop(tokio::task::spawn_blocking(move || drop(old)));
}

//! Snapshots, each a [`StateDb`] in its own directory, and loading the state machine from them.
//!
//! A received snapshot is installed only when complete. A directory is removed when its last reference is dropped,
//! unless it was installed.

use std::any::Any;
use std::fs;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, PoisonError};

use leasehold_store_core::row::{Row, RowError};

use super::writer::mark_of;
use crate::codec::StateMark;
use crate::replicated::Replicated;
use crate::rocks::{DiskError, DiskLimits, StateDb};
use crate::types::SnapshotMeta;

/// What openraft passes between the state machine and the network.
pub(crate) enum SnapshotData {
    /// Created locally.
    Checkpoint(Arc<Checkpoint>),
    /// Received from the leader.
    Received(Received),
}

/// A received snapshot that is ready to install. All slow work is done beforehand, since openraft answers no vote
/// requests while installing a snapshot.
pub(crate) struct Received {
    /// The rows and their mark, already synced.
    pub(crate) staging: StagingDb,
    /// The [`Replicated::State`] loaded from these rows.
    pub(crate) state: Box<dyn Any + Send>,
}

impl Received {
    /// Writes the mark and loads the state. Blocks.
    pub(crate) fn prepare<R: Replicated>(staging: StagingDb, mark: &StateMark) -> Result<Self, LoadError> {
        staging.finish(mark)?;
        let state = Box::new(load::<R>(&staging.db)?);
        Ok(Self { staging, state })
    }
}

impl std::fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Checkpoint(checkpoint) => write!(f, "checkpoint in {}", checkpoint.db.path().display()),
            Self::Received(received) => write!(f, "received into {}", received.staging.db.path().display()),
        }
    }
}

/// A checkpoint of the state database.
pub(crate) struct Checkpoint {
    /// Declared before the directory guard, so that it is closed before the directory is removed.
    pub(crate) db: StateDb,
    _dir: DirGuard,
    /// Which part of the log the checkpoint covers.
    pub(crate) meta: SnapshotMeta,
}

impl Checkpoint {
    /// Opens the checkpoint that was made in `path`. Blocks.
    pub(crate) fn open(path: PathBuf, limits: &DiskLimits) -> Result<Self, DiskError> {
        let db = StateDb::open(&path, limits)?;
        let mark = mark_of(&db)?;
        let meta = SnapshotMeta { last_log_id: mark.applied, last_membership: mark.membership };
        Ok(Self { db, _dir: DirGuard(path), meta })
    }
}

/// A state database being filled.
pub(crate) struct StagingDb {
    /// Declared before the directory guard, so that it is closed before the directory is removed.
    db: StateDb,
    dir: DirGuard,
}

impl StagingDb {
    /// Creates an empty state database in the new directory `path`. Blocks.
    pub(crate) fn create(path: PathBuf, limits: &DiskLimits) -> Result<Self, DiskError> {
        Ok(Self { db: StateDb::open(&path, limits)?, dir: DirGuard(path) })
    }

    /// Creates a database with a copy of the rows of `source`. Blocks.
    pub(crate) fn copy_of(source: &StateDb, path: PathBuf, limits: &DiskLimits) -> Result<Self, DiskError> {
        const BATCH_ROWS: usize = 1_000;
        let staging = Self::create(path, limits)?;
        let mut rows = source.rows()?;
        loop {
            let batch: Vec<(Vec<u8>, Vec<u8>)> = rows
                .by_ref()
                .take(BATCH_ROWS)
                .map(|row| row.map(|(key, value)| (key.into_vec(), value.into_vec())))
                .collect::<Result<_, _>>()?;
            if batch.is_empty() {
                return Ok(staging);
            }
            staging.add(batch)?;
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

    /// Returns the database for installation and disarms the directory guard.
    pub(crate) fn keep(self) -> StateDb {
        let Self { db, mut dir } = self;
        dir.0.clear();
        db
    }
}

/// Removes a directory on drop, unless the path was cleared.
struct DirGuard(PathBuf);

impl Drop for DirGuard {
    fn drop(&mut self) {
        if !self.0.as_os_str().is_empty() {
            remove(&self.0);
        }
    }
}

/// Removes an unused directory. A failed removal is retried at the next start.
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

/// Loads the state from the rows of `db`. Blocks.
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
    // A read error takes precedence, since it explains any rows that the state machine found missing.
    match failed {
        Some(error) => Err(error.into()),
        None => Ok(loaded?),
    }
}

/// Replaces the state completely, so a poisoned lock does not matter.
pub(crate) fn install_state<R: Replicated>(replica: &Mutex<R>, state: R::State) {
    let old = replica.lock().unwrap_or_else(PoisonError::into_inner).replace(state);
    // Dropping a large state is slow and would block openraft.
    drop(tokio::task::spawn_blocking(move || drop(old)));
}

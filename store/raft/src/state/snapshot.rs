//! Snapshots, each a [`StateDb`] in its own directory.
//!
//! A received snapshot is installed only when complete. A directory is removed when its last reference is dropped,
//! unless it was installed.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use leasehold_proto::v1::RaftSnapshotRow;

use crate::codec::StateMark;
use crate::replica::{AnyReplica, AnyState, LoadError};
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
    /// The state loaded from these rows.
    pub(crate) state: AnyState,
}

impl Received {
    /// Writes the mark and loads the state. Blocks.
    pub(crate) fn prepare(
        replica: &dyn AnyReplica,
        mut staging: StagingDb,
        mark: &StateMark,
    ) -> Result<Self, LoadError> {
        staging.finish(mark)?;
        let state = replica.load(&staging.db)?;
        Ok(Self { staging, state })
    }
}

impl std::fmt::Debug for SnapshotData {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Self::Checkpoint(checkpoint) => {
                write!(f, "checkpoint in {}", checkpoint.dir.0.display())
            }
            Self::Received(received) => {
                write!(f, "received into {}", received.staging.db.path().display())
            }
        }
    }
}

/// A checkpoint of the state database. It is opened only to be sent, which most never are.
pub(crate) struct Checkpoint {
    dir: DirGuard,
    limits: DiskLimits,
    /// Which part of the log the checkpoint covers.
    pub(crate) meta: SnapshotMeta,
}

impl Checkpoint {
    /// Takes ownership of the checkpoint that was made in `path`.
    pub(crate) fn new(path: PathBuf, mark: StateMark, limits: DiskLimits) -> Self {
        let meta = SnapshotMeta {
            last_log_id: mark.applied,
            last_membership: mark.membership,
        };
        Self {
            dir: DirGuard(path),
            limits,
            meta,
        }
    }

    /// Blocks.
    pub(crate) fn open(&self) -> Result<StateDb, DiskError> {
        StateDb::open_read_only(&self.dir.0, &self.limits)
    }
}

/// A state database being filled.
pub(crate) struct StagingDb {
    /// Declared before the directory guard, so that it is closed before the directory is removed.
    db: StateDb,
    dir: DirGuard,
    pending: Vec<RaftSnapshotRow>,
    pending_bytes: usize,
}

impl StagingDb {
    /// Creates an empty state database in the new directory `path`. Blocks.
    pub(crate) fn create(path: PathBuf, limits: &DiskLimits) -> Result<Self, DiskError> {
        Ok(Self {
            db: StateDb::open(&path, limits)?,
            dir: DirGuard(path),
            pending: Vec::new(),
            pending_bytes: 0,
        })
    }

    /// Creates a database with a copy of the rows of `source`. Blocks.
    pub(crate) fn copy_of(
        source: &StateDb,
        path: PathBuf,
        limits: &DiskLimits,
    ) -> Result<Self, DiskError> {
        let mut staging = Self::create(path, limits)?;
        let mut rows = source.rows()?;
        while let Some((key, value)) = rows.read()? {
            staging.add(vec![RaftSnapshotRow {
                key: key.to_vec(),
                value: value.to_vec(),
            }])?;
        }
        Ok(staging)
    }

    /// Adds the next rows in key order. Blocks.
    pub(crate) fn add(&mut self, rows: Vec<RaftSnapshotRow>) -> Result<(), DiskError> {
        self.pending_bytes += rows
            .iter()
            .map(|row| size_of_val(row) + row.key.len() + row.value.len())
            .sum::<usize>();
        self.pending.extend(rows);
        if self.pending_bytes < self.db.batch_bytes() {
            Ok(())
        } else {
            self.write_pending()
        }
    }

    fn write_pending(&mut self) -> Result<(), DiskError> {
        if std::mem::take(&mut self.pending_bytes) == 0 {
            return Ok(());
        }
        let rows = std::mem::take(&mut self.pending);
        self.db
            .ingest(rows.iter().map(|row| (&row.key[..], Some(&row.value[..]))))
    }

    /// Writes the mark and syncs everything. Blocks.
    fn finish(&mut self, mark: &StateMark) -> Result<(), DiskError> {
        self.write_pending()?;
        self.db.write([], &mark.encode())?;
        self.db.flush()
    }

    /// Returns the database for installation and disarms the directory guard.
    pub(crate) fn keep(self) -> StateDb {
        let Self { db, mut dir, .. } = self;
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

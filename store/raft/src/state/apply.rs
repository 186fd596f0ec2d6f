//! Implements openraft's state machine: applies committed entries to the replica, and builds and installs
//! snapshots.
//!
//! Each entry is applied once, and only after it is durable in this node's log. Snapshots are installed atomically,
//! so the in-memory state, the state database and its mark stay consistent.
//!
//! To avoid holding two states, the old one is unloaded before a received snapshot is loaded. If Raft then does not
//! install that snapshot, the old state is reloaded from the state database.

use std::io;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Instant;

use bytes::Bytes;
use futures::{Stream, TryStreamExt};
use leasehold_store_core::row::Rows;
use openraft::OptionalSend;
use openraft::storage::{EntryResponder, RaftSnapshotBuilder, RaftStateMachine, Snapshot};
use parking_lot::Mutex;

use super::fetches::Fetches;
use super::snapshot::{self, Checkpoint, Received, SnapshotData, StagingDb};
use super::writer::StateWriter;
use crate::codec::StateMark;
use crate::log::synced::Synced;
use crate::replica::{AnyReplica, LoadError};
use crate::replicated::AppliedEntry;
use crate::rocks::{DataDir, DiskError, DiskLimits};
use crate::types::{
    ApplyResponse, CommittedLeaderId, EntryPayload, LogId, Membership, SnapshotMeta,
    StoredMembership, Types,
};
use crate::upgrade::Upgrade;

/// An entry of this size, such as a network with a thousand links, would hold up the other tasks of its thread.
const LARGE_ENTRY_BYTES: usize = 256 << 10;

type OurSnapshot = Snapshot<CommittedLeaderId, Membership, SnapshotData>;

/// The part that the state machine shares with its snapshot builders.
#[derive(Clone)]
pub(crate) struct Disk {
    writer: StateWriter,
    dir: Arc<DataDir>,
    limits: DiskLimits,
    current: Arc<Mutex<Option<Arc<Checkpoint>>>>,
}

impl Disk {
    pub(crate) fn new(writer: StateWriter, dir: Arc<DataDir>, limits: DiskLimits) -> Self {
        Self {
            writer,
            dir,
            limits,
            current: Arc::default(),
        }
    }

    /// Checkpoints the applied state and makes the result the current snapshot. Blocks.
    fn make_checkpoint(&self) -> Result<Arc<Checkpoint>, DiskError> {
        let path = self.dir.new_snapshot();
        let mark = self.writer.checkpoint(&path)?;
        let checkpoint = Arc::new(Checkpoint::new(path, mark, self.limits));

        let mut current = self.current.lock();
        let newer = current
            .as_ref()
            .is_none_or(|old| old.meta.last_log_id <= checkpoint.meta.last_log_id);
        let old = if newer {
            current.replace(Arc::clone(&checkpoint))
        } else {
            None
        };
        drop(current);
        // Removes the old directory outside the lock, unless a transfer is still using it.
        drop(old);
        Ok(checkpoint)
    }
}

/// Adapts the replica to openraft's state machine trait.
pub(crate) struct ReplicatedStateMachine {
    replica: Arc<dyn AnyReplica>,
    mark: StateMark,
    is_unloaded: bool,
    disk: Disk,
    synced: Synced,
    fetches: Arc<Fetches>,
    upgrade: Arc<Upgrade>,
}

impl ReplicatedStateMachine {
    /// `replica` must already be loaded with the state at `mark`.
    pub(crate) fn new(
        replica: Arc<dyn AnyReplica>,
        mark: StateMark,
        disk: Disk,
        synced: Synced,
        fetches: Arc<Fetches>,
        upgrade: Arc<Upgrade>,
    ) -> Self {
        upgrade.record_loaded(replica.has_old_format());

        Self {
            replica,
            mark,
            is_unloaded: false,
            disk,
            synced,
            fetches,
            upgrade,
        }
    }

    /// Frees the state if a snapshot that ends with `last` is newer.
    pub(crate) async fn unload(&mut self, last: Option<LogId>) {
        if self.is_unloaded || last <= self.mark.applied {
            return;
        }
        let old = self.replica.unload();
        self.is_unloaded = old.is_some();
        drop(tokio::task::spawn_blocking(move || drop(old)).await);
    }

    /// Undoes [`Self::unload`], unless a snapshot has been installed since.
    pub(crate) async fn ensure_loaded(&mut self) -> Result<(), io::Error> {
        if self.is_unloaded {
            let replica = Arc::clone(&self.replica);
            let writer = self.disk.writer.clone();
            let load = move || -> Result<_, io::Error> {
                let db = writer
                    .current_db()?
                    .ok_or_else(|| io::Error::other("the state database is closed"))?;
                Ok(replica.load(&db)?)
            };
            let state = blocking(load).await?;
            self.replica.install(state);
            self.is_unloaded = false;
        }
        Ok(())
    }

    async fn apply_payload(
        &mut self,
        id: LogId,
        payload: Bytes,
    ) -> io::Result<AppliedEntry<ApplyResponse>> {
        let is_large = payload.len() >= LARGE_ENTRY_BYTES;
        let replica = Arc::clone(&self.replica);
        let upgrade = Arc::clone(&self.upgrade);
        let apply = move || {
            // openraft reports an error of this task, but not a panic. The node would stay up and apply nothing.
            let apply =
                AssertUnwindSafe(|| replica.apply(id.index, id.leader_id.term, &payload, &upgrade));
            catch_unwind(apply).map_err(|_| {
                io::Error::other(format!("applying log entry {} panicked", id.index))
            })?
        };

        if is_large {
            blocking(apply).await
        } else {
            apply()
        }
    }

    /// Replaces the whole state with a snapshot. Blocks.
    fn install(
        replica: &dyn AnyReplica,
        disk: &Disk,
        mark: &StateMark,
        data: SnapshotData,
    ) -> Result<(), LoadError> {
        let received = match data {
            SnapshotData::Received(received) => received,
            SnapshotData::Checkpoint(checkpoint) => {
                let copy =
                    StagingDb::copy_of(&checkpoint.open()?, disk.dir.new_state(), &disk.limits)?;
                Received::prepare(replica, copy, mark)?
            }
        };

        let db = received.staging.keep();
        disk.dir.switch_to(db.path())?;
        replica.install(received.state);

        let old = disk.writer.replace(db, mark);
        if let Some(old) = old {
            let old_path = old.path().to_owned();
            drop(old);
            snapshot::remove(&old_path);
        }

        disk.make_checkpoint()?;
        Ok(())
    }
}

impl RaftStateMachine<Types> for ReplicatedStateMachine {
    type SnapshotData = SnapshotData;
    type SnapshotBuilder = SnapshotBuilder;

    async fn applied_state(&mut self) -> Result<(Option<LogId>, StoredMembership), io::Error> {
        Ok((self.mark.applied, self.mark.membership.clone()))
    }

    async fn apply<Strm>(&mut self, mut entries: Strm) -> Result<(), io::Error>
    where
        Strm: Stream<Item = Result<EntryResponder<Types>, io::Error>> + Unpin + OptionalSend,
    {
        self.ensure_loaded().await?;
        while let Some((entry, responder)) = entries.try_next().await? {
            let id = entry.log_id;
            // Otherwise the state database could get ahead of the log, which looks like a loss of entries at startup.
            self.synced.wait_for(id.index).await?;

            let (response, rows) = match entry.payload {
                EntryPayload::Blank => (ApplyResponse::default(), Rows::default()),
                EntryPayload::Membership(membership) => {
                    self.mark.membership = StoredMembership::new(Some(id), membership);
                    (ApplyResponse::default(), Rows::default())
                }
                EntryPayload::Normal(payload) => {
                    let applied = self.apply_payload(id, payload.0).await?;
                    (applied.outcome, applied.rows)
                }
            };

            self.mark.applied = Some(id);
            self.disk.writer.push(rows, self.mark.clone()).await?;
            if let Some(responder) = responder {
                responder.send(response);
            }
        }
        Ok(())
    }

    async fn try_create_snapshot_builder(&mut self, force: bool) -> Option<SnapshotBuilder> {
        let is_allowed = force || self.fetches.allow_new(Instant::now());
        if is_allowed {
            Some(self.get_snapshot_builder().await)
        } else {
            None
        }
    }

    async fn get_snapshot_builder(&mut self) -> SnapshotBuilder {
        SnapshotBuilder {
            disk: self.disk.clone(),
        }
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMeta,
        snapshot: SnapshotData,
    ) -> Result<(), io::Error> {
        let mark = StateMark::installed(meta);
        let replica = Arc::clone(&self.replica);
        let disk = self.disk.clone();
        let new = mark.clone();
        blocking(move || Self::install(&*replica, &disk, &new, snapshot)).await?;
        self.mark = mark;
        self.is_unloaded = false;
        self.upgrade.record_loaded(self.replica.has_old_format());

        // Log reference: The leader's log no longer had the entries that this node lacked, so it has sent its whole state.
        tracing::info!(
            event = "snapshot_installed",
            "installed a snapshot from the leader"
        );
        Ok(())
    }

    async fn get_current_snapshot(&mut self) -> Result<Option<OurSnapshot>, io::Error> {
        let current = self.disk.current.lock();
        Ok(current.as_ref().map(snapshot_of))
    }
}

pub(crate) struct SnapshotBuilder {
    disk: Disk,
}

impl RaftSnapshotBuilder<Types> for SnapshotBuilder {
    type SnapshotData = SnapshotData;

    async fn build_snapshot(&mut self) -> Result<OurSnapshot, io::Error> {
        let disk = self.disk.clone();
        let checkpoint = blocking(move || disk.make_checkpoint()).await?;
        Ok(snapshot_of(&checkpoint))
    }
}

fn snapshot_of(checkpoint: &Arc<Checkpoint>) -> OurSnapshot {
    Snapshot {
        meta: checkpoint.meta.clone(),
        snapshot: SnapshotData::Checkpoint(Arc::clone(checkpoint)),
    }
}

async fn blocking<T, E>(
    work: impl FnOnce() -> Result<T, E> + Send + 'static,
) -> Result<T, io::Error>
where
    T: Send + 'static,
    E: Into<io::Error> + Send + 'static,
{
    match tokio::task::spawn_blocking(work).await {
        Ok(result) => result.map_err(Into::into),
        Err(error) => Err(io::Error::other(error)),
    }
}

//! The background thread that writes changed rows to the state database.
//!
//! An entry's rows and mark are never split across batches, so the database always reflects a prefix of the log.
//! Applying entries does not wait for the disk unless a full batch is pending. Nothing is written
//! after a failure.
//!
//! Each batch costs a sync of the [`SideRecord`], so a small one is postponed. The writer then notes only how far the
//! log was applied, and a restart applies those entries again without waiting for a leader.

use std::path::Path;
use std::sync::Arc;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use leasehold_proto::v1;
use leasehold_store_core::row::Rows;
use parking_lot::{Condvar, Mutex};
use prost::Message;
use tokio::sync::Notify;

use crate::codec::{self, StateMark};
use crate::log::store::Flushed;
use crate::replicated::SideRecord;
use crate::rocks::{DiskError, StateDb};
use crate::stop::Stop;
use crate::types::LogId;

/// Pause between writes unless a batch is full. After a crash, a node shows the state as of its last write until there
/// is a leader.
const PAUSE: Duration = Duration::from_secs(1);
/// A smaller batch waits until [`SMALL_BATCH_PAUSE`] after the previous one.
const SMALL_BATCH_BYTES: usize = 256 << 10;
const SMALL_BATCH_PAUSE: Duration = Duration::from_secs(30);

#[derive(Default)]
struct Pending {
    /// One element per entry.
    rows: Vec<Rows>,
    bytes: usize,
    mark: Option<StateMark>,
    closing: bool,
    failed: Option<DiskError>,
}

struct Shared {
    /// Held for a whole write and always locked before `pending`, so that rows taken from `pending` cannot be written
    /// to a replacement database.
    db: Mutex<Option<Arc<StateDb>>>,
    pending: Mutex<Pending>,
    batch_bytes: usize,
    wake: Condvar,
    drained: Notify,
    flushed: Flushed,
    stop: Stop,
    side: Option<Arc<dyn SideRecord>>,
}

/// A cloneable handle to the writer thread.
#[derive(Clone)]
pub(crate) struct StateWriter {
    shared: Arc<Shared>,
    thread: Arc<Mutex<Option<JoinHandle<()>>>>,
}

impl StateWriter {
    pub(crate) fn start(
        db: StateDb,
        flushed: Flushed,
        stop: Stop,
        side: Option<Arc<dyn SideRecord>>,
    ) -> std::io::Result<Self> {
        let shared = Arc::new(Shared {
            batch_bytes: db.batch_bytes(),
            db: Mutex::new(Some(Arc::new(db))),
            pending: Mutex::default(),
            wake: Condvar::new(),
            drained: Notify::new(),
            flushed,
            stop,
            side,
        });

        let worker = Arc::clone(&shared);
        let thread = thread::Builder::new()
            .name("state-copier".into())
            .spawn(move || worker.run())?;
        Ok(Self {
            shared,
            thread: Arc::new(Mutex::new(Some(thread))),
        })
    }

    /// Queues the rows that one entry changed. Waits while the backlog is full.
    pub(crate) async fn push(&self, rows: Rows, mark: StateMark) -> Result<(), DiskError> {
        // Call `notified` before the check so that no wake-up is missed. Each iteration waits for the writer.
        loop {
            let drained = self.shared.drained.notified();
            {
                let mut pending = self.shared.pending.lock();
                if let Some(error) = &pending.failed {
                    return Err(error.clone());
                }

                // With nothing pending, no write would end the wait.
                if pending.mark.is_none() || !self.shared.is_urgent(&pending) {
                    pending.bytes += rows.size();
                    pending.rows.push(rows);
                    // Interrupt the thread's pause only if the write is urgent.
                    if pending.mark.replace(mark).is_none() || self.shared.is_urgent(&pending) {
                        self.shared.wake.notify_one();
                    }
                    return Ok(());
                }
                self.shared.wake.notify_one();
            }
            drained.await;
        }
    }

    /// Writes and syncs pending rows, then creates a checkpoint in `target` and returns its mark. Blocks.
    pub(crate) fn checkpoint(&self, target: &Path) -> Result<StateMark, DiskError> {
        let guard = self.shared.db.lock();
        let Some(db) = guard.as_ref() else {
            let detail = "the state database is closed".to_owned();
            return Err(DiskError::Other {
                operation: "creating a checkpoint",
                path: target.to_owned(),
                detail,
            });
        };

        self.shared.write_pending(db)?;
        self.shared.flush(db)?;
        db.checkpoint(target)?;
        mark_of(db)
    }

    /// Writes pending rows and returns the database. Blocks.
    pub(crate) fn current_db(&self) -> Result<Option<Arc<StateDb>>, DiskError> {
        let guard = self.shared.db.lock();
        let Some(db) = guard.as_ref() else {
            return Ok(None);
        };
        self.shared.write_pending(db)?;
        Ok(Some(Arc::clone(db)))
    }

    /// Replaces the database, discards pending rows and returns the old database. Blocks.
    pub(crate) fn replace(&self, db: StateDb, mark: &StateMark) -> Option<Arc<StateDb>> {
        let mut current = self.shared.db.lock();
        let mut pending = self.shared.pending.lock();
        pending.rows = Vec::new();
        pending.bytes = 0;
        pending.mark = None;
        drop(pending);

        self.shared.flushed.raise(mark.applied.as_ref());
        self.shared.drained.notify_waiters();
        current.replace(Arc::new(db))
    }

    /// Writes and syncs pending rows, and stops the thread. Blocks.
    pub(crate) fn close(&self) {
        self.shared.pending.lock().closing = true;
        self.shared.wake.notify_one();

        let thread = self.thread.lock().take();
        let Some(thread) = thread else { return };
        if thread.join().is_err() {
            self.shared
                .stop
                .trigger("the state database writer thread panicked");
            return;
        }

        let Some(db) = self.shared.db.lock().take() else {
            return;
        };
        if let Err(error) = self
            .shared
            .write_pending(&db)
            .and_then(|()| self.shared.flush(&db))
        {
            // Log reference: The state database was not fully written at shutdown. The missing updates are in
            // the Raft log. Check the disk and its free space.
            tracing::warn!(
                event = "state_not_flushed",
                %error,
                "failed to flush the state database at shutdown; the missing updates are in the Raft log"
            );
        }
    }
}

impl Shared {
    /// Whether the next entry has to wait for the writer.
    fn is_urgent(&self, pending: &Pending) -> bool {
        pending.bytes >= self.batch_bytes || self.side.as_ref().is_some_and(|side| side.is_behind())
    }

    fn run(&self) {
        let mut next_batch = Instant::now();
        let mut noted = None;

        // Ends when closing, or after a failure.
        loop {
            {
                let mut pending = self.pending.lock();
                while pending.mark.is_none() && !pending.closing {
                    self.wake.wait(&mut pending);
                }
                if pending.closing {
                    return;
                }
            }

            {
                let guard = self.db.lock();
                let Some(db) = guard.as_ref() else { return };
                let result = match self.postponable(next_batch) {
                    Some(applied) if noted.replace(applied) == Some(applied) => Ok(()),
                    Some(applied) => self.note_applied(db, applied),
                    None => {
                        next_batch = Instant::now() + SMALL_BATCH_PAUSE;
                        self.write_pending(db)
                    }
                };
                if result.is_err() {
                    return;
                }
            }

            let mut pending = self.pending.lock();
            if !pending.closing {
                // Closing or more rows may end the wait early. No row is lost in either case.
                self.wake.wait_while_for(
                    &mut pending,
                    |pending| !pending.closing && !self.is_urgent(pending),
                    PAUSE,
                );
            }
        }
    }

    /// The last entry of the pending batch, if that is small and may wait until `next_batch`.
    fn postponable(&self, next_batch: Instant) -> Option<LogId> {
        let pending = self.pending.lock();
        let is_large = pending.bytes >= SMALL_BATCH_BYTES;
        if is_large || self.is_urgent(&pending) || Instant::now() >= next_batch {
            return None;
        }
        pending.mark.as_ref()?.applied
    }

    fn note_applied(&self, db: &StateDb, applied: LogId) -> Result<(), DiskError> {
        let position = codec::log_id_to(&applied).encode_to_vec();
        db.note_applied(&position)
            .inspect_err(|error| self.fail(error))
    }

    /// Stops the node, and refuses further rows.
    fn fail(&self, error: &DiskError) {
        self.stop.trigger(error.to_string());
        self.pending.lock().failed = Some(error.clone());
        self.drained.notify_waiters();
    }

    /// Writes pending rows in one batch. The caller holds `db`.
    fn write_pending(&self, db: &StateDb) -> Result<(), DiskError> {
        let (rows, mark) = {
            let mut pending = self.pending.lock();
            if let Some(error) = &pending.failed {
                return Err(error.clone());
            }
            pending.bytes = 0;
            (std::mem::take(&mut pending.rows), pending.mark.take())
        };
        self.drained.notify_waiters();

        // A restart does not replay the entries that the state database has, so what was derived
        // from them is saved first.
        if let Some(side) = &self.side {
            side.save();
        }
        let result = match mark {
            Some(mark) => db.write(rows.iter().flat_map(Rows::iter), &mark.encode()),
            None => Ok(()),
        };

        self.drained.notify_waiters();
        result.inspect_err(|error| self.fail(error))
    }

    /// Syncs the database. The caller holds `db`.
    fn flush(&self, db: &StateDb) -> Result<(), DiskError> {
        let flushed = db.flush().and_then(|()| mark_of(db));
        let mark = flushed.inspect_err(|error| self.fail(error))?;
        self.flushed.raise(mark.applied.as_ref());
        Ok(())
    }
}

/// The last entry that the previous process is known to have applied, if a state database does not reflect it yet.
pub(crate) fn applied_after(db: &StateDb, mark: &StateMark) -> Result<Option<LogId>, DiskError> {
    let Some(bytes) = db.noted_applied()? else {
        return Ok(None);
    };
    let applied = v1::RaftLogId::decode(bytes.as_slice())
        .map_err(|error| DiskError::damaged(db.path(), "meta/applied", error.to_string()))?;
    Ok(Some(codec::log_id_from(&applied)).filter(|applied| Some(*applied) > mark.applied))
}

/// Reads a state database's mark. A new database has the default mark, with no entries applied.
pub(crate) fn mark_of(db: &StateDb) -> Result<StateMark, DiskError> {
    let Some(bytes) = db.mark()? else {
        return Ok(StateMark::default());
    };
    StateMark::decode(&bytes)
        .map_err(|error| DiskError::damaged(db.path(), "meta/mark", error.to_string()))
}

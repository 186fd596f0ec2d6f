//! The state copy, which a thread of its own writes behind the log.
//!
//! Owns: rows that changed and are not written yet; the thread that writes them; and
//! checkpoints. Does not know: what a row means; Raft. Inputs: the changed rows of each applied entry, with the mark
//! after it. Outputs: a state database that always holds exactly one prefix of the log, and the index up to which it is
//! on disk for good. Invariants: the rows and the mark of one entry are never split between two batches. Applying
//! entries does not wait for the disk, unless more than [`PENDING_BYTES`] are pending. After a failure nothing more is
//! written.

use std::path::Path;
use std::sync::{Arc, Condvar, Mutex, MutexGuard, PoisonError};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use tokio::sync::Notify;

use super::codec::StateMark;
use super::log::Flushed;
use super::replicated::SideRecord;
use super::stop::Stop;
use crate::rocks::{DiskError, StateDb};
use leasehold_store_core::row::Rows;

/// When this many bytes are pending, applying entries has to wait.
const PENDING_BYTES: usize = 32 << 20;
/// The pause between two batches. A side record is synced before each batch, and must leave the disk to the log.
const PAUSE: Duration = Duration::from_millis(200);

#[derive(Default)]
struct Pending {
    /// Those of each entry.
    rows: Vec<Rows>,
    bytes: usize,
    mark: Option<StateMark>,
    closing: bool,
    failed: Option<DiskError>,
}

struct Shared {
    /// Locked during a whole write, and always before `pending`. So rows that were taken from `pending` are never
    /// written into a database that replaced the old one meanwhile.
    db: Mutex<Option<Arc<StateDb>>>,
    pending: Mutex<Pending>,
    wake: Condvar,
    room: Notify,
    flushed: Flushed,
    stop: Stop,
    side: Option<Arc<dyn SideRecord>>,
}

/// A handle of the copier; clones share it.
#[derive(Clone)]
pub(crate) struct Copier {
    shared: Arc<Shared>,
    thread: Arc<Mutex<Option<JoinHandle<()>>>>,
}

impl Copier {
    /// Starts the thread, which writes into `db`.
    pub(crate) fn start(
        db: StateDb,
        flushed: Flushed,
        stop: Stop,
        side: Option<Arc<dyn SideRecord>>,
    ) -> std::io::Result<Self> {
        let shared = Arc::new(Shared {
            db: Mutex::new(Some(Arc::new(db))),
            pending: Mutex::default(),
            wake: Condvar::new(),
            room: Notify::new(),
            flushed,
            stop,
            side,
        });
        let worker = Arc::clone(&shared);
        let thread = thread::Builder::new().name("state-copier".into()).spawn(move || worker.run())?;
        Ok(Self { shared, thread: Arc::new(Mutex::new(Some(thread))) })
    }

    /// Adds the rows that one entry changed. Waits while too much is pending.
    pub(crate) async fn push(&self, rows: Rows, mark: StateMark) -> Result<(), DiskError> {
        // `notified` comes before the check, so that no wake-up is missed. Each turn of the loop waits for a write.
        loop {
            let room = self.shared.room.notified();
            {
                let mut pending = self.shared.pending();
                if let Some(error) = &pending.failed {
                    return Err(error.clone());
                }
                // With nothing pending, no write would come to end the wait.
                if pending.mark.is_none() || pending.bytes < PENDING_BYTES && !self.shared.is_side_behind() {
                    pending.bytes += rows.size();
                    pending.rows.push(rows);
                    // In its pause, the thread is woken only if it has to end that early.
                    if pending.mark.replace(mark).is_none() || self.shared.is_pressed(&pending) {
                        self.shared.wake.notify_one();
                    }
                    return Ok(());
                }
                self.shared.wake.notify_one();
            }
            room.await;
        }
    }

    /// Writes what is pending, syncs it, and makes a checkpoint of it in `target`. Blocks.
    pub(crate) fn checkpoint(&self, target: &Path) -> Result<(), DiskError> {
        let guard = self.shared.db();
        let Some(db) = guard.as_ref() else {
            let detail = "the state database is closed".to_owned();
            return Err(DiskError::Other { doing: "creating a checkpoint", path: target.to_owned(), detail });
        };
        self.shared.write_pending(db)?;
        self.shared.flush(db)?;
        db.checkpoint(target)
    }

    /// Writes what is pending, and returns the database. Blocks.
    pub(crate) fn written(&self) -> Result<Option<Arc<StateDb>>, DiskError> {
        let guard = self.shared.db();
        guard.as_ref().map(|db| self.shared.write_pending(db).map(|()| Arc::clone(db))).transpose()
    }

    /// Replaces the database, and drops what is pending for the old one. Returns the old one. Blocks.
    pub(crate) fn replace(&self, db: StateDb, mark: &StateMark) -> Option<Arc<StateDb>> {
        let mut current = self.shared.db();
        let mut pending = self.shared.pending();
        (pending.rows, pending.bytes) = (Vec::new(), 0);
        pending.mark = None;
        drop(pending);
        self.shared.flushed.raise(mark.applied.as_ref());
        self.shared.room.notify_waiters();
        current.replace(Arc::new(db))
    }

    /// Writes what is pending, syncs it and ends the thread. Blocks.
    pub(crate) fn close(&self) {
        self.shared.pending().closing = true;
        self.shared.wake.notify_one();
        let thread = self.thread.lock().unwrap_or_else(PoisonError::into_inner).take();
        let Some(thread) = thread else { return };
        if thread.join().is_err() {
            self.shared.stop.because("the state database writer thread panicked");
            return;
        }
        let Some(db) = self.shared.db().take() else { return };
        if let Err(error) = self.shared.write_pending(&db).and_then(|()| self.shared.flush(&db)) {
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
    fn db(&self) -> MutexGuard<'_, Option<Arc<StateDb>>> {
        self.db.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn pending(&self) -> MutexGuard<'_, Pending> {
        self.pending.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn is_side_behind(&self) -> bool {
        self.side.as_ref().is_some_and(|side| side.is_behind())
    }

    /// Whether entries will soon have to wait, unless what is pending is written.
    fn is_pressed(&self, pending: &Pending) -> bool {
        pending.bytes >= PENDING_BYTES / 2 || self.is_side_behind()
    }

    fn run(&self) {
        // Ends when closing, or after a failure.
        loop {
            {
                let mut pending = self.pending();
                while pending.mark.is_none() && !pending.closing {
                    pending = self.wake.wait(pending).unwrap_or_else(PoisonError::into_inner);
                }
                if pending.closing {
                    return;
                }
            }
            {
                let guard = self.db();
                let Some(db) = guard.as_ref() else { return };
                if self.write_pending(db).is_err() {
                    return;
                }
            }
            let pending = self.pending();
            if !pending.closing {
                // Closing or more rows may end the wait early. No row is lost in either case.
                drop(self.wake.wait_timeout_while(pending, PAUSE, |pending| {
                    !pending.closing && !self.is_pressed(pending)
                }));
            }
        }
    }

    /// Writes what is pending in one batch. The caller holds `db`.
    fn write_pending(&self, db: &StateDb) -> Result<(), DiskError> {
        let (rows, mark) = {
            let mut pending = self.pending();
            if let Some(error) = &pending.failed {
                return Err(error.clone());
            }
            pending.bytes = 0;
            (std::mem::take(&mut pending.rows), pending.mark.take())
        };
        if let Some(side) = &self.side {
            side.save();
        }
        let result = match mark {
            Some(mark) => db.write(rows.iter().flat_map(Rows::iter), &mark.encode()),
            None => Ok(()),
        };
        if let Err(error) = &result {
            self.stop.because(error.to_string());
            self.pending().failed = Some(error.clone());
        }
        self.room.notify_waiters();
        result
    }

    /// Syncs what was written. The caller holds `db`.
    fn flush(&self, db: &StateDb) -> Result<(), DiskError> {
        let result = db.flush().and_then(|()| mark_of(db));
        match result {
            Ok(mark) => {
                self.flushed.raise(mark.applied.as_ref());
                Ok(())
            }
            Err(error) => {
                self.stop.because(error.to_string());
                self.pending().failed = Some(error.clone());
                Err(error)
            }
        }
    }
}

/// The mark of a state database. A new database has the mark of a log of which nothing was applied.
pub(crate) fn mark_of(db: &StateDb) -> Result<StateMark, DiskError> {
    let Some(bytes) = db.mark()? else { return Ok(StateMark::default()) };
    StateMark::decode(&bytes).map_err(|error| DiskError::damaged(db.path(), "meta/mark", error.to_string()))
}

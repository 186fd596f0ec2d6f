//! The log writer thread, which combines queued writes into synced batches.
//!
//! Writes are acknowledged in order, and only after their batch is synced. After one failure, all further writes fail
//! and the node shuts down.

use std::io;
use std::sync::Arc;
use std::sync::mpsc::{Receiver, Sender, channel};
use std::thread::{self, JoinHandle};

use openraft::storage::IOFlushed;
use parking_lot::Mutex;
use tokio::sync::oneshot;

use super::disk_speed::DiskSpeed;
use crate::rocks::{DiskError, LogBatch, LogDb, SyncedMark, SyncedMarkFile};
use crate::stop::Stop;
use crate::types::Types;

/// Size at which a batch is closed. A single write may be larger. Large batches would take so long on a slow or busy
/// machine that its disk would count as hung.
const BATCH_BYTES: usize = 1 << 20;
/// Maximum number of writes per batch.
const BATCH_WRITES: usize = 4_096;

pub(crate) enum Write {
    /// Entries, in index order.
    Entries(Vec<(u64, Vec<u8>)>),
    /// The vote, and its term.
    Vote(Vec<u8>, u64),
    /// Removes the entries from this index on.
    RemoveFrom(u64),
    /// Removes the entries up to an index and stores the new purge mark.
    Purge {
        /// The last index to remove.
        upto: u64,
        mark: Vec<u8>,
    },
}

/// Whom to notify once a write is durable.
pub(crate) enum Completion {
    /// openraft's callback for appended entries.
    Raft(IOFlushed<Types>),
    /// A waiting task.
    Task(oneshot::Sender<Result<(), DiskError>>),
    /// No notification. Writes are ordered, so the completion of a later write confirms this one.
    Detached,
}

impl Completion {
    fn notify(self, result: Result<(), DiskError>) {
        match self {
            Self::Raft(callback) => callback.io_completed(result.map_err(io::Error::from)),
            // The task may have stopped waiting.
            Self::Task(sender) => drop(sender.send(result)),
            Self::Detached => {}
        }
    }
}

struct Job {
    write: Write,
    completion: Completion,
}

/// Handle to the thread. When it is dropped, the thread drains the queue and exits.
pub(crate) struct Flusher {
    queue: Mutex<Option<Sender<Job>>>,
    thread: Mutex<Option<JoinHandle<()>>>,
    path: std::path::PathBuf,
}

impl Flusher {
    /// Starts the thread. `synced` is called with the highest index of each synced batch.
    pub(crate) fn start(
        db: Arc<LogDb>,
        mark_file: SyncedMarkFile,
        mark: SyncedMark,
        stop: Stop,
        disk_speed: DiskSpeed,
        synced: impl Fn(u64) + Send + 'static,
    ) -> io::Result<Self> {
        let (sender, receiver) = channel();
        let path = db.path().to_owned();
        let worker = Worker {
            db,
            mark_file,
            mark,
            stop,
            disk_speed,
            synced,
            failed: None,
        };

        let thread = thread::Builder::new()
            .name("log-flusher".into())
            .spawn(move || worker.run(&receiver))?;
        Ok(Self {
            queue: Mutex::new(Some(sender)),
            thread: Mutex::new(Some(thread)),
            path,
        })
    }

    /// Queues a write.
    pub(crate) fn submit(&self, write: Write, completion: Completion) {
        let job = Job { write, completion };
        let queue = self.queue.lock();
        let rejected = match queue.as_ref() {
            Some(sender) => sender.send(job).err().map(|error| error.0),
            None => Some(job),
        };
        drop(queue);

        if let Some(job) = rejected {
            job.completion.notify(Err(self.closed()));
        }
    }

    /// Queues a write and waits until it is on disk.
    pub(crate) async fn write(&self, write: Write) -> Result<(), DiskError> {
        let (sender, receiver) = oneshot::channel();
        self.submit(write, Completion::Task(sender));
        receiver.await.unwrap_or_else(|_| Err(self.closed()))
    }

    /// Drains the queue and stops the thread. Blocks.
    pub(crate) fn close(&self) {
        drop(self.queue.lock().take());
        if let Some(thread) = self.thread.lock().take() {
            // If the thread panicked, waiters have already seen their senders dropped.
            drop(thread.join());
        }
    }

    fn closed(&self) -> DiskError {
        let detail = "the log is closed".to_owned();
        DiskError::Other {
            operation: "writing log entries",
            path: self.path.clone(),
            detail,
        }
    }
}

struct Worker<F> {
    db: Arc<LogDb>,
    mark_file: SyncedMarkFile,
    mark: SyncedMark,
    stop: Stop,
    disk_speed: DiskSpeed,
    synced: F,
    failed: Option<DiskError>,
}

impl<F: Fn(u64)> Worker<F> {
    fn run(mut self, queue: &Receiver<Job>) {
        // Ends once the sender is dropped and the queue is drained.
        while let Ok(first) = queue.recv() {
            let mut batch = LogBatch::default();
            let mut waiting = Vec::new();
            let before = self.mark;
            // The lowest that the mark gets within this batch, which may remove entries and then append others.
            let mut lowest = before;
            self.add(first, &mut batch, &mut waiting, &mut lowest);
            while batch.bytes() < BATCH_BYTES && waiting.len() < BATCH_WRITES {
                let Ok(next) = queue.try_recv() else { break };
                self.add(next, &mut batch, &mut waiting, &mut lowest);
            }

            let result = match &self.failed {
                Some(error) => Err(error.clone()),
                None => self.disk_speed.time(|| self.flush(batch, before, lowest)),
            };
            if let Err(error) = &result
                && self.failed.is_none()
            {
                self.stop.trigger(error.to_string());
                self.failed = Some(error.clone());
            }

            for completion in waiting {
                completion.notify(result.clone());
            }
        }
    }

    fn add(
        &mut self,
        job: Job,
        batch: &mut LogBatch,
        waiting: &mut Vec<Completion>,
        lowest: &mut SyncedMark,
    ) {
        match job.write {
            Write::Entries(entries) => {
                for (index, bytes) in entries {
                    self.mark.next_index = index.saturating_add(1);
                    batch.put(index, bytes);
                }
            }
            Write::Vote(bytes, term) => {
                self.mark.vote_term = term;
                batch.vote(bytes);
            }
            Write::RemoveFrom(index) => {
                self.mark.next_index = self.mark.next_index.min(index);
                batch.remove_from(index);
            }
            Write::Purge { upto, mark } => {
                self.mark.next_index = self.mark.next_index.max(upto.saturating_add(1));
                batch.purge(upto, mark);
            }
        }

        lowest.next_index = lowest.next_index.min(self.mark.next_index);
        waiting.push(job.completion);
    }

    fn flush(
        &self,
        batch: LogBatch,
        before: SyncedMark,
        lowest: SyncedMark,
    ) -> Result<(), DiskError> {
        // The mark must never be ahead of the log, or a crash would look like a loss of acknowledged entries. It is
        // therefore lowered before the write and raised after it.
        if lowest.next_index < before.next_index {
            self.mark_file.lower(lowest)?;
        }
        self.db.write(batch)?;
        self.mark_file.raise(self.mark)?;

        if let Some(last) = self.mark.next_index.checked_sub(1) {
            (self.synced)(last);
        }
        Ok(())
    }
}

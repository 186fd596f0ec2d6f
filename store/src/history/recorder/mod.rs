//! Records the changes of applied entries in a node's lease history, and tracks which periods the history covers.

mod maintenance;
mod queries;

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::sync::Arc;

use leasehold_model::network::Network;
use leasehold_proto::v1::{self, HistoryMark};
use leasehold_store_core::machine::Change;
use leasehold_store_formats::history_record::{self, Clocks};
use leasehold_store_formats::wall_clock::WallClock;
use leasehold_store_raft::SideRecord;
use leasehold_store_raft::rocks::{DiskError, Space};
use parking_lot::Mutex;

use super::churn::{self, Effects, Limiter};
use super::config::{HistoryConfig, HistoryError};
use super::disk::{Block, Database};
use super::lines::LineWriter;
use super::spans::{self, span};

/// Size of the queue at which applying entries blocks.
const UNSAVED_BYTES_MAX: usize = 8 << 20;
/// A pause in cluster time of at least this length counts as an outage. Elections are shorter.
const OUTAGE_MIN_MS: u64 = 5_000;

/// The changes of one entry.
#[derive(Debug)]
pub struct AppliedChanges {
    /// The cluster's incarnation, and the entry's log index.
    pub position: (u32, u64),
    /// When the entry was created. Entries of log format 2 have no wall-clock time and are not recorded.
    pub clocks: Clocks,
    pub wall_clock: WallClock,
    /// Used to resolve link names.
    pub network: Option<Arc<Network>>,
    pub changes: Vec<Change>,
}

enum Unsaved {
    Applied {
        position: (u32, u64),
        clocks: Clocks,
        blocks: Vec<Block>,
        effects: Effects,
    },
    /// The machine was loaded with the state of this incarnation and log index.
    Loaded((u32, u64)),
}

#[derive(Default)]
struct Queue {
    items: Vec<Unsaved>,
    bytes: usize,
}

/// In-memory summary of the database.
#[derive(Clone, Default)]
struct Summary {
    mark: HistoryMark,
    /// The next entry follows the last recorded one without a gap.
    is_contiguous: bool,
    written: u64,
    write_error: Option<String>,
}

/// How far the line output has got.
#[derive(Default)]
struct LinesCursor {
    /// The number of the next outgoing batch.
    batch: u64,
    /// How many of its lines have been written.
    lines_written: usize,
}

/// A node's lease history.
pub struct History {
    config: HistoryConfig,
    /// `None` once closed.
    db: Mutex<Option<Arc<Database>>>,
    limiter: Mutex<Limiter>,
    queue: Mutex<Queue>,
    /// Held during each write. Readers lock only `summary`, so a hung disk does not block them.
    write_lock: Mutex<()>,
    summary: Mutex<Summary>,
    lines: Option<LineWriter>,
    lines_cursor: Mutex<LinesCursor>,
    lines_error: Mutex<Option<String>>,
}

impl History {
    /// Opens or creates the history in a directory that only its owner can read. Blocks.
    pub fn open(config: HistoryConfig) -> Result<Self, HistoryError> {
        let lines = config.lines.as_ref().map(LineWriter::new).transpose()?;
        let (mark, db) = open_database(&config).map_err(|error| match error {
            DiskError::Damaged { .. } => HistoryError::Damaged(error),
            error => HistoryError::Disk(error),
        })?;

        Ok(Self {
            config,
            db: Mutex::new(Some(Arc::new(db))),
            limiter: Mutex::default(),
            queue: Mutex::default(),
            write_lock: Mutex::default(),
            summary: Mutex::new(Summary {
                mark,
                ..Summary::default()
            }),
            lines,
            lines_cursor: Mutex::default(),
            lines_error: Mutex::default(),
        })
    }

    /// Closes the database once current readers have finished.
    pub fn close(&self) {
        let db = self.db.lock().take();
        drop(db);
    }

    /// Queues the changes of the next entry. Encoding them is cheapest here, while they are in the processor's cache.
    pub fn applied(&self, entry: AppliedChanges) {
        let AppliedChanges {
            position,
            clocks,
            wall_clock,
            network,
            changes,
        } = entry;
        let mut limiter = self.limiter.lock();
        let blocks = Block::encode((0..).zip(&changes), |(place, change), into| {
            history_record::fill(change, network.as_deref(), clocks, &wall_clock, into);
            into.index = position.1;
            into.place = place;
            if !limiter.admit(into) {
                into.holder = None;
            }
        });
        let effects = limiter.finish_entry(clocks.unix_ms);

        let mut queue = self.queue.lock();
        queue.bytes += size_of::<Unsaved>() + blocks.iter().map(Block::size).sum::<usize>();
        queue.items.push(Unsaved::Applied {
            position,
            clocks,
            blocks,
            effects,
        });
    }

    /// Records that the machine resumes from the state at this incarnation and log index.
    pub fn loaded(&self, position: (u32, u64)) {
        self.queue.lock().items.push(Unsaved::Loaded(position));
    }

    /// Stores a page of history from another node or a backup. Idempotent. Blocks.
    pub(crate) fn backfill(&self, page: v1::HistoryPage) -> Result<(), String> {
        let _guard = self.write_lock.lock();
        let mut summary = self.summary.lock().clone();

        let db = self.db().map_err(|error| error.to_string())?;
        let mut changes = page.changes;
        let blocks = db
            .blocks_to_add(&mut changes)
            .map_err(|error| error.to_string())?;
        summary.written += changes.len() as u64;

        // A new node writes no lines for changes that predate it.
        let lines_from = self
            .lines
            .as_ref()
            .map_or(0, |_| summary.mark.lines_from_unix_ms);
        changes.retain(|change| lines_from > 0 && change.at_unix_ms >= lines_from);

        for span in page.complete {
            spans::add(&mut summary.mark.recorded, span);
        }
        for span in page.outages {
            spans::add(&mut summary.mark.outages, span);
        }
        for port in page.limited {
            churn::list(&mut summary.mark.limited, port);
        }

        self.write(&blocks, changes, &mut summary.mark)?;
        *self.summary.lock() = summary;
        Ok(())
    }

    /// Notes that a recorded period has gained changes.
    pub(crate) fn amend(&self, period: v1::TimeSpan) {
        let _guard = self.write_lock.lock();
        let mark = &mut self.summary.lock().mark;
        mark.amended = Some(spans::extend(mark.amended, period));
    }

    /// Returns the amended period, and forgets the part of it that has passed.
    pub(crate) fn take_amended(&self) -> Option<v1::TimeSpan> {
        let _guard = self.write_lock.lock();
        let mark = &mut self.summary.lock().mark;
        let amended = mark.amended?;
        mark.amended = spans::without(amended, &[span(0, mark.at_unix_ms)]).pop();
        Some(amended)
    }

    /// Writes the queued entries, and returns the starts that they have released.
    fn write_queue(&self) -> Vec<v1::Change> {
        let _guard = self.write_lock.lock();
        let items = std::mem::take(&mut *self.queue.lock()).items;
        if items.is_empty() {
            return Vec::new();
        }

        let mut summary = self.summary.lock().clone();
        let mut all = Vec::new();
        let mut outgoing = Vec::new();
        let mut late = Vec::new();
        for item in items {
            match item {
                Unsaved::Loaded((incarnation, index)) => {
                    summary.is_contiguous =
                        incarnation == summary.mark.incarnation && index <= summary.mark.index;
                }
                Unsaved::Applied { clocks, .. } if clocks.unix_ms == 0 => {
                    summary.is_contiguous = false
                }
                Unsaved::Applied {
                    position,
                    clocks,
                    blocks,
                    effects,
                } => {
                    let is_replay = summary.advance(position, clocks);
                    if self.lines.is_some() && !is_replay {
                        outgoing.extend(blocks.iter().flat_map(Block::changes));
                    }
                    summary.written += blocks.iter().map(|block| block.len).sum::<u64>();
                    all.extend(blocks);
                    late.extend(effects.late);
                    summary.add_limited(effects.limited);
                }
            }
        }

        match self.write(&all, outgoing, &mut summary.mark) {
            Ok(()) => {
                *self.summary.lock() = Summary {
                    write_error: None,
                    ..summary
                }
            }
            Err(why) => {
                let problem = format!("cannot write the lease history: {why}");
                let mut summary = self.summary.lock();
                summary.is_contiguous = false;
                if summary.write_error.replace(problem.clone()).is_none() {
                    // Log reference: The node cannot write the lease history, usually because the disk is
                    // nearly full. Free up space or lower `keep`. The node then fetches the missing records
                    // from the other nodes.
                    tracing::error!(event = "history_not_written", "{problem}");
                }
            }
        }
        late
    }

    fn write(
        &self,
        blocks: &[Block],
        outgoing: Vec<v1::Change>,
        mark: &mut HistoryMark,
    ) -> Result<(), String> {
        let dir = self.config.dir.display();
        if Space::of(&self.config.dir).is_some_and(Space::is_nearly_full) {
            return Err(format!(
                "the disk containing {dir} is nearly full; free up space or lower `keep`"
            ));
        }
        self.db()
            .and_then(|db| db.write(blocks, outgoing, mark))
            .map_err(|error| error.to_string())
    }

    fn db(&self) -> Result<Arc<Database>, DiskError> {
        self.db.lock().clone().ok_or_else(|| DiskError::Other {
            operation: "accessing the lease history",
            path: self.config.dir.clone(),
            detail: "the node is shutting down".to_owned(),
        })
    }
}

fn open_database(config: &HistoryConfig) -> Result<(HistoryMark, Database), DiskError> {
    DirBuilder::new()
        .recursive(true)
        .mode(0o700)
        .create(&config.dir)
        .map_err(|error| {
            DiskError::system("creating the lease history directory", &config.dir, &error)
        })?;

    let db = Database::open(&config.dir)?;
    Ok((db.mark()?, db))
}

impl Summary {
    /// Advances the mark past an entry. Returns true if the entry is already recorded and is being replayed after a
    /// restart.
    fn advance(&mut self, (incarnation, index): (u32, u64), clocks: Clocks) -> bool {
        let at_unix_ms = clocks.unix_ms;
        let time_ms = clocks.time.as_millis();
        let mark = &mut self.mark;
        let is_same_log = incarnation == mark.incarnation;
        let is_replay = is_same_log && index <= mark.index && at_unix_ms <= mark.at_unix_ms;

        if mark.lines_from_unix_ms == 0 {
            mark.lines_from_unix_ms = at_unix_ms;
        }

        if !is_replay {
            // A clock was ahead. Times after this entry are still in the future, so they must not count as covered.
            if at_unix_ms < mark.at_unix_ms {
                mark.lines_from_unix_ms = mark.lines_from_unix_ms.min(at_unix_ms);
                mark.amended = Some(spans::extend(
                    mark.amended,
                    span(at_unix_ms, mark.at_unix_ms),
                ));
                for spans in [&mut mark.recorded, &mut mark.outages] {
                    spans.retain(|span| span.from_unix_ms <= at_unix_ms);
                    for span in spans {
                        span.until_unix_ms = span.until_unix_ms.min(at_unix_ms);
                    }
                }
            }

            let elapsed_ms = time_ms.saturating_sub(mark.cluster_time_ms);
            mark.cluster_time_ms = time_ms;

            // Only other nodes can locate an outage among entries that this node missed.
            let is_next = mark.at_unix_ms > 0 && (self.is_contiguous || !is_same_log);
            if is_next && at_unix_ms.saturating_sub(mark.at_unix_ms) >= elapsed_ms + OUTAGE_MIN_MS {
                spans::add(&mut mark.outages, span(mark.at_unix_ms, at_unix_ms));
            }

            // Clusters can share an incarnation, but within one log the index always increases.
            let last = if self.is_contiguous && is_same_log && index > mark.index {
                mark.at_unix_ms
            } else {
                at_unix_ms
            };
            spans::add(&mut mark.recorded, span(last.min(at_unix_ms), at_unix_ms));
            mark.incarnation = incarnation;
            mark.index = index;
            mark.at_unix_ms = at_unix_ms;
        }

        self.is_contiguous = true;
        is_replay
    }

    fn add_limited(&mut self, ports: Vec<v1::LimitedPort>) {
        for limited in ports {
            if churn::list(&mut self.mark.limited, limited) {
                // Log reference: A port acquires and releases leases so often that the lease history omits some of its
                // short leases. `leasehold history` names the port. Repair or disconnect the device on that port.
                tracing::warn!(
                    event = "history_limited",
                    "a port has too many short leases to record them all; `leasehold history` names it"
                );
            }
        }
    }
}

impl SideRecord for History {
    fn save(&self) {
        let changes = self.write_queue();
        let times = changes
            .iter()
            .map(|change| span(change.at_unix_ms, change.at_unix_ms + 1));
        let Some(period) = times.reduce(|all, next| spans::extend(Some(all), next)) else {
            return;
        };

        // The next write reports a failing disk. The renewal or end of each lease also says when it started.
        let _ = self.backfill(v1::HistoryPage {
            changes,
            ..Default::default()
        });
        self.amend(period);
    }

    fn is_behind(&self) -> bool {
        self.queue.lock().bytes >= UNSAVED_BYTES_MAX
    }
}

#[derive(Debug, Clone)]
pub struct HistoryMetrics {
    /// Changes written by this process.
    pub written: u64,
    /// The size on disk.
    pub bytes: u64,
    /// Errors that currently prevent writing changes or lines, one sentence each.
    pub problems: Vec<String>,
}

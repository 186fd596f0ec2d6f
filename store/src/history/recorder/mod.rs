//! A node's history while it runs: takes the changes of applied entries, saves them, and knows which spans of time it has.

mod reading;
mod upkeep;

pub use upkeep::HistoryFigures;

use std::fs::DirBuilder;
use std::os::unix::fs::DirBuilderExt;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use leasehold_proto::network::Network;
use leasehold_proto::v1::{self, HistoryMark, OutgoingChanges, TimeSpan};

use super::lines::LineWriter;
use super::spans::{self, span};
use super::{Clocks, HistoryConfig, record};
use crate::raft::SideRecord;
use crate::rocks::{DiskError, HistoryDb, Space};
use leasehold_store_core::machine::Change;

/// When this many changes are unsaved, the next entry waits.
const UNSAVED_MAX: usize = 50_000;
/// Cluster time that stands still for this long is an outage. An election takes less.
const OUTAGE_MIN_MS: u64 = 5_000;

/// Why a history cannot be opened.
#[derive(Debug, thiserror::Error)]
pub enum HistoryError {
    /// The database.
    #[error(transparent)]
    Disk(DiskError),
    /// The database is damaged.
    #[error("{0}; move that directory aside so that the node fetches the lease history from the other nodes")]
    Damaged(DiskError),
    /// The secret for hashes.
    #[error(
        "cannot use {} as `hash_key` under [history]: {detail}; generate a key with `openssl rand -hex 32`",
        path.display()
    )]
    Key {
        /// Its file.
        path: PathBuf,
        /// What is wrong.
        detail: String,
    },
}

/// The changes of one entry.
#[derive(Debug)]
pub struct AppliedChanges {
    /// The cluster's incarnation, and the entry's log index.
    pub position: (u32, u64),
    /// When the entry was made. An entry of the first release has no time of day, and is not recorded.
    pub clocks: Clocks,
    /// For the names of links.
    pub network: Option<Arc<Network>>,
    /// In their order.
    pub changes: Vec<Change>,
}

enum Unsaved {
    Applied(AppliedChanges),
    /// The machine was loaded with the state of this incarnation and log index.
    Loaded((u32, u64)),
}

#[derive(Default)]
struct Queue {
    items: Vec<Unsaved>,
    changes: usize,
}

/// What is known of the database without reading it.
#[derive(Clone, Default)]
struct Known {
    mark: HistoryMark,
    /// The next entry follows the last recorded one without a gap.
    is_whole: bool,
    written: u64,
    unwritten_why: Option<String>,
}

/// The open history.
pub struct History {
    config: HistoryConfig,
    /// None once it is closed.
    db: Mutex<Option<Arc<HistoryDb>>>,
    queue: Mutex<Queue>,
    /// Held during each write. Readers take only `known`, so a disk that hangs does not hold them up.
    writing: Mutex<()>,
    known: Mutex<Known>,
    lines: Option<LineWriter>,
    /// The number of the next outgoing changes, and how many of their lines are written.
    lines_at: Mutex<(u64, usize)>,
    lines_problem: Mutex<Option<String>>,
}

fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl History {
    /// Opens the history, or makes it. Only its owner may read the folder. Blocks.
    ///
    /// # Errors
    /// [`HistoryError`].
    pub fn open(config: HistoryConfig) -> Result<Self, HistoryError> {
        let lines = config.lines.as_ref().map(LineWriter::new).transpose()?;
        let open = || {
            let made = DirBuilder::new().recursive(true).mode(0o700).create(&config.folder);
            made.map_err(|error| {
                DiskError::system("creating the lease history directory", &config.folder, &error)
            })?;
            let db = HistoryDb::open(&config.folder)?;
            Ok((db.mark()?, db))
        };
        let (mark, db) = open().map_err(|error| match error {
            DiskError::Damaged { .. } => HistoryError::Damaged(error),
            error => HistoryError::Disk(error),
        })?;
        Ok(Self {
            config,
            db: Mutex::new(Some(Arc::new(db))),
            queue: Mutex::default(),
            writing: Mutex::default(),
            known: Mutex::new(Known { mark, ..Known::default() }),
            lines,
            lines_at: Mutex::default(),
            lines_problem: Mutex::default(),
        })
    }

    /// Closes the database, once those who read it are done.
    pub fn close(&self) {
        let db = locked(&self.db).take();
        drop(db);
    }

    /// Takes the changes of the next entry.
    pub fn applied(&self, applied: AppliedChanges) {
        let mut queue = locked(&self.queue);
        queue.changes += 1 + applied.changes.len();
        queue.items.push(Unsaved::Applied(applied));
    }

    /// Notes that the machine goes on from the state of this incarnation and log index.
    pub fn loaded(&self, position: (u32, u64)) {
        locked(&self.queue).items.push(Unsaved::Loaded(position));
    }

    /// Takes changes of another node's history, which has all of the spans `complete`. Blocks.
    ///
    /// # Errors
    /// Why they were not written.
    pub fn fill(&self, changes: Vec<v1::Change>, complete: &[TimeSpan]) -> Result<(), String> {
        let _writing = locked(&self.writing);
        let mut known = locked(&self.known).clone();
        let db = self.db().map_err(|error| error.to_string())?;
        let mut outgoing = Vec::new();
        // A node that is new writes no lines for the time before it.
        let lines_from = self.lines.as_ref().map_or(u64::MAX, |_| known.mark.lines_from_unix_ms);
        for change in changes.iter().filter(|change| change.at_unix_ms >= lines_from) {
            if !db.has(change).map_err(|error| error.to_string())? {
                outgoing.push(change.clone());
            }
        }
        complete.iter().for_each(|span| spans::add(&mut known.mark.recorded, *span));
        self.write(changes, outgoing, &mut known)?;
        *locked(&self.known) = known;
        Ok(())
    }

    /// Takes the outages that another node knows of. They are saved with the next write. Blocks.
    pub fn learn_outages(&self, outages: &[TimeSpan]) {
        let _writing = locked(&self.writing);
        let known = &mut locked(&self.known).mark.outages;
        outages.iter().for_each(|outage| spans::add(known, *outage));
    }

    fn write(
        &self,
        changes: Vec<v1::Change>,
        outgoing: Vec<v1::Change>,
        known: &mut Known,
    ) -> Result<(), String> {
        let folder = self.config.folder.display();
        if Space::of(&self.config.folder).is_some_and(Space::is_nearly_full) {
            return Err(format!(
                "the disk containing {folder} is nearly full; free up space or lower `keep`"
            ));
        }
        let mark = &mut known.mark;
        for prefix in changes.iter().filter_map(|change| change.holder.as_ref()?.prefix.as_ref()) {
            if !mark.lengths_bits.contains(&prefix.length_bits) {
                mark.lengths_bits.push(prefix.length_bits);
            }
        }
        let outgoing = (!outgoing.is_empty()).then(|| {
            mark.next_outgoing += 1;
            (mark.next_outgoing - 1, OutgoingChanges { changes: outgoing })
        });
        known.written += changes.len() as u64;
        self.db().and_then(|db| db.write(changes, outgoing, mark)).map_err(|error| error.to_string())
    }

    fn db(&self) -> Result<Arc<HistoryDb>, DiskError> {
        let (path, detail) = (self.config.folder.clone(), "the node is shutting down".to_owned());
        locked(&self.db).clone().ok_or(DiskError::Other {
            doing: "accessing the lease history",
            path,
            detail,
        })
    }
}

impl Known {
    /// Moves the mark over an entry. Returns whether the entry was recorded before, and is applied again after a restart.
    fn pass(&mut self, (incarnation, index): (u32, u64), clocks: Clocks) -> bool {
        let (at_unix_ms, time_ms) = (clocks.unix_ms, clocks.time.as_millis());
        let mark = &mut self.mark;
        let is_same_log = incarnation == mark.incarnation;
        let is_again = is_same_log && index <= mark.index && at_unix_ms <= mark.at_unix_ms;
        if mark.lines_from_unix_ms == 0 {
            mark.lines_from_unix_ms = at_unix_ms;
        }
        if !is_again {
            // A clock was ahead: what lies beyond this entry is yet to come, and may be missed.
            if at_unix_ms < mark.at_unix_ms {
                for spans in [&mut mark.recorded, &mut mark.outages] {
                    spans.retain(|span| span.from_unix_ms <= at_unix_ms);
                    spans.iter_mut().for_each(|span| span.until_unix_ms = span.until_unix_ms.min(at_unix_ms));
                }
            }
            let ran_ms = time_ms.saturating_sub(std::mem::replace(&mut mark.cluster_time_ms, time_ms));
            // Where an outage lies among entries that this node has missed, only the other nodes know.
            let is_next = mark.at_unix_ms > 0 && (self.is_whole || !is_same_log);
            if is_next && at_unix_ms.saturating_sub(mark.at_unix_ms) >= ran_ms + OUTAGE_MIN_MS {
                spans::add(&mut mark.outages, span(mark.at_unix_ms, at_unix_ms));
            }
            let last = if self.is_whole && is_same_log { mark.at_unix_ms } else { at_unix_ms };
            spans::add(&mut mark.recorded, span(last.min(at_unix_ms), at_unix_ms));
            (mark.incarnation, mark.index, mark.at_unix_ms) = (incarnation, index, at_unix_ms);
        }
        self.is_whole = true;
        is_again
    }
}

impl SideRecord for History {
    fn save(&self) {
        let _writing = locked(&self.writing);
        let items = std::mem::take(&mut *locked(&self.queue)).items;
        if items.is_empty() {
            return;
        }
        let mut known = locked(&self.known).clone();
        let (mut changes, mut outgoing) = (Vec::new(), Vec::new());
        for item in items {
            match item {
                Unsaved::Loaded((incarnation, index)) => {
                    known.is_whole = incarnation == known.mark.incarnation && index <= known.mark.index;
                }
                Unsaved::Applied(entry) if entry.clocks.unix_ms == 0 => known.is_whole = false,
                Unsaved::Applied(entry) => {
                    let is_again = known.pass(entry.position, entry.clocks);
                    for (place, change) in (0..).zip(&entry.changes) {
                        let change = record::change(change, entry.network.as_deref(), entry.clocks);
                        let change = v1::Change { index: entry.position.1, place, ..change };
                        outgoing.extend((self.lines.is_some() && !is_again).then(|| change.clone()));
                        changes.push(change);
                    }
                }
            }
        }
        match self.write(changes, outgoing, &mut known) {
            Ok(()) => *locked(&self.known) = Known { unwritten_why: None, ..known },
            Err(why) => {
                let problem = format!("cannot write the lease history: {why}");
                let mut known = locked(&self.known);
                known.is_whole = false;
                if known.unwritten_why.replace(problem.clone()).is_none() {
                    // Log reference: The node cannot write the lease history, usually because the disk is
                    // nearly full. Free up space or lower `keep`. The node then fetches the missing records
                    // from the other nodes.
                    tracing::error!(event = "history_not_written", "{problem}");
                }
            }
        }
    }

    fn is_behind(&self) -> bool {
        locked(&self.queue).changes >= UNSAVED_MAX
    }
}

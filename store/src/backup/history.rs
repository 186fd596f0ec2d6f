//! Keeps a copy of the lease history beside the scheduled backups.
//!
//! Each backup adds the periods that the node's files do not cover yet. A file never spans two days, so it expires
//! together with its day in the history.

use std::path::Path;

use leasehold_proto::v1::{ExportHeader, HistoryPage, TimeSpan};
use leasehold_store_formats::export::{HISTORY_DIR, HistoryDraft, HistoryFile, HistoryPages};
use leasehold_store_raft::SideRecord;
use tokio_util::sync::CancellationToken;

use super::directory::{Directory, remove, size_of_file};
use super::{BackupError, space};
use crate::history::spans::{self, span};
use crate::history::{DAY_MS, History};

/// A file that does not fill a disk block is merged into the next one, so that a quiet site gets one file a day.
const SMALL_FILE_BYTES: u64 = 4096;

pub(crate) struct HistoryBackup<'a> {
    pub(crate) history: &'a History,
    /// The directory of the backups.
    pub(crate) dir: &'a Path,
    pub(crate) node: &'a str,
    /// The header of the backup that is being taken.
    pub(crate) header: &'a ExportHeader,
    pub(crate) stop: &'a CancellationToken,
}

impl HistoryBackup<'_> {
    /// Deletes the expired files and adds the missing ones. Blocks.
    pub(crate) fn update(&self, now_unix_ms: u64) -> Result<(), BackupError> {
        self.history.save();
        let dir = Directory {
            path: &self.dir.join(HISTORY_DIR),
            node: self.node,
        };
        dir.prepare()?;

        // Other nodes may keep their history for longer.
        let mut files = HistoryFile::list(self.dir, self.header)?;
        files.retain(|file| file.node.as_deref() == Some(self.node));
        let first_day = self.history.first_kept_day(now_unix_ms);
        for expired in files.extract_if(.., |file| file.span.until_unix_ms <= first_day) {
            remove(&expired.path)?;
        }

        let amended = self.history.take_amended();
        let recorded = self.history.recorded(now_unix_ms);
        let missing = missing(&recorded, &files, amended);
        let added = self.add(&dir, &missing, &files, now_unix_ms);
        if let (Err(_), Some(amended)) = (&added, amended) {
            self.history.amend(amended);
        }
        added
    }

    fn add(
        &self,
        dir: &Directory<'_>,
        periods: &[TimeSpan],
        files: &[HistoryFile],
        now_unix_ms: u64,
    ) -> Result<(), BackupError> {
        let mut total_bytes: u64 = files.iter().map(|file| size_of_file(&file.path)).sum();
        for &period in periods {
            let small = files.iter().find(|file| is_mergeable(file, period));
            let earlier = small.and_then(|file| Some((file, read_pages(file)?)));
            let from = earlier
                .as_ref()
                .map_or(period, |(file, _)| file.span)
                .from_unix_ms;

            let whole = span(from, period.until_unix_ms);
            let mut draft = HistoryDraft::create(dir.path, self.node, self.header, whole)?;
            for page in earlier.iter().flat_map(|(_, pages)| pages) {
                draft.push(page)?;
            }
            for page in self.history.pages_during(period, now_unix_ms) {
                if self.stop.is_cancelled() {
                    return Err(BackupError::Stopped);
                }
                draft.push(&page.map_err(BackupError::unreadable)?)?;
                space::require_room(dir.path, total_bytes + draft.written())?;
            }
            total_bytes += draft.persist()?;

            if let Some((file, _)) = earlier {
                remove(&file.path)?;
            }
        }
        Ok(())
    }
}

/// The recorded periods that no file covers, or that were amended since, split into days.
fn missing(
    recorded: &[TimeSpan],
    files: &[HistoryFile],
    amended: Option<TimeSpan>,
) -> Vec<TimeSpan> {
    let mut saved = Vec::new();
    for file in files {
        for part in spans::without(file.span, amended.as_slice()) {
            spans::add(&mut saved, part);
        }
    }

    let mut days = Vec::new();
    for mut rest in recorded
        .iter()
        .flat_map(|span| spans::without(*span, &saved))
    {
        while rest.from_unix_ms < rest.until_unix_ms {
            let midnight = (rest.from_unix_ms / DAY_MS + 1) * DAY_MS;
            days.push(span(rest.from_unix_ms, midnight.min(rest.until_unix_ms)));
            rest.from_unix_ms = midnight;
        }
    }
    days
}

fn is_mergeable(file: &HistoryFile, next: TimeSpan) -> bool {
    file.span.until_unix_ms == next.from_unix_ms
        && !next.from_unix_ms.is_multiple_of(DAY_MS)
        && size_of_file(&file.path) < SMALL_FILE_BYTES
}

/// The pages come from the file itself, because it may have changes that this node has lost.
fn read_pages(file: &HistoryFile) -> Option<Vec<HistoryPage>> {
    let pages = HistoryPages::new(vec![file.clone()]);
    pages.collect::<Result<_, _>>().ok()
}

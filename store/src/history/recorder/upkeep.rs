//! What a history does beside recording: it drops old days, writes lines, and shows its figures.

use super::{History, Known, locked};
use crate::rocks::{DAY_MS, DiskError};

/// A history, for metrics and warnings.
#[derive(Debug, Clone)]
pub struct HistoryFigures {
    /// Changes that this process has written.
    pub written: u64,
    /// The size on disk.
    pub bytes: u64,
    /// What keeps changes or their lines from being written, a sentence each.
    pub problems: Vec<String>,
}

impl History {
    /// Removes the days from the disk that are older than `keep`. Blocks.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn drop_old(&self, now_unix_ms: u64) -> Result<(), DiskError> {
        let kept_from = self.kept_from(now_unix_ms);
        let writing = locked(&self.writing);
        // If `keep` is raised later, what was dropped must count as missing.
        let first_day = kept_from - kept_from % DAY_MS;
        let mut known = locked(&self.known);
        known.mark.recorded.retain(|span| span.until_unix_ms >= first_day);
        known.mark.recorded.iter_mut().for_each(|span| span.from_unix_ms = span.from_unix_ms.max(first_day));
        known.mark.outages.retain(|outage| outage.until_unix_ms >= first_day);
        drop((known, writing));
        self.db()?.drop_before(kept_from)
    }

    /// Writes the oldest lines that wait. False if there are none, or they cannot be written now. Blocks.
    pub fn write_lines(&self) -> bool {
        let (Some(lines), Ok(db)) = (&self.lines, self.db()) else { return false };
        let mut at = locked(&self.lines_at);
        let mut write = || -> Result<bool, Box<dyn std::error::Error>> {
            let Some((number, changes)) = db.outgoing(at.0)? else { return Ok(false) };
            lines.write(&changes, &mut at.1)?;
            db.sent(number)?;
            *at = (number + 1, 0);
            Ok(true)
        };
        let written = write().map_err(|error| {
            format!(
                "cannot write lease history lines to {}: {error}; they are queued on disk",
                lines.path().display()
            )
        });
        let before = std::mem::replace(&mut *locked(&self.lines_problem), written.clone().err());
        if let (Err(problem), None) = (&written, before) {
            // Log reference: Lease history lines cannot be written to `file` or `syslog` and are queued on
            // disk. Check the path, its permissions and the syslog service.
            tracing::error!(event = "history_lines_wait", "{problem}");
        }
        written.unwrap_or(false)
    }

    /// The figures of now.
    #[must_use]
    pub fn figures(&self) -> HistoryFigures {
        let Known { written, unwritten_why, .. } = locked(&self.known).clone();
        let problems = unwritten_why.into_iter().chain(locked(&self.lines_problem).clone()).collect();
        HistoryFigures { written, bytes: self.db().map_or(0, |db| db.bytes()), problems }
    }
}

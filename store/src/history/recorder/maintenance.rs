//! Lease history maintenance: retention, line output and metrics.

use leasehold_store_raft::rocks::DiskError;

use super::{History, HistoryMetrics, LinesCursor, Summary};
use crate::history::churn;
use crate::history::disk::DAY_MS;
use crate::history::spans::span;

/// How long an operator has to correct a wrong clock or `keep` before it costs any history.
const GRACE_MS: u64 = 7 * DAY_MS;

impl History {
    /// The start of the first day that must not be deleted, here or in the backups.
    ///
    /// A clock that jumps ahead looks like an outage, so a recent outage does not count towards the age of records. A
    /// new node deletes nothing at first, because it cannot tell whether its clock and `keep` suit a restored history.
    pub(crate) fn first_kept_day(&self, now_unix_ms: u64) -> u64 {
        let retained_from = self.retained_from(now_unix_ms);
        let mark = &self.summary.lock().mark;
        let recent_from =
            retained_from.max(now_unix_ms.min(mark.at_unix_ms).saturating_sub(GRACE_MS));
        if mark.lines_from_unix_ms > recent_from {
            return 0;
        }

        let recent = mark
            .outages
            .iter()
            .filter(|outage| outage.until_unix_ms > recent_from);
        let doubtful_ms: u64 = recent
            .map(|outage| outage.until_unix_ms.saturating_sub(outage.from_unix_ms))
            .sum();
        retained_from.saturating_sub(doubtful_ms) / DAY_MS * DAY_MS
    }

    /// Deletes the days older than `keep`. Blocks.
    pub fn drop_old(&self, now_unix_ms: u64) -> Result<(), DiskError> {
        let first_day = self.first_kept_day(now_unix_ms);
        let guard = self.write_lock.lock();

        // Deleted days must count as missing if `keep` is raised later.
        let mut summary = self.summary.lock();
        summary
            .mark
            .recorded
            .retain(|span| span.until_unix_ms >= first_day);
        for span in &mut summary.mark.recorded {
            span.from_unix_ms = span.from_unix_ms.max(first_day);
        }
        summary
            .mark
            .outages
            .retain(|outage| outage.until_unix_ms >= first_day);
        let kept = span(first_day, u64::MAX);
        summary
            .mark
            .limited
            .retain(|port| churn::overlaps(port, kept));
        drop((summary, guard));

        self.db()?.drop_before(first_day)
    }

    pub(crate) fn has_line_output(&self) -> bool {
        self.lines.is_some()
    }

    /// Writes the oldest queued lines. Returns false if there are none or the write fails. Blocks.
    pub(crate) fn write_lines(&self) -> bool {
        let (Some(lines), Ok(db)) = (&self.lines, self.db()) else {
            return false;
        };

        let mut cursor = self.lines_cursor.lock();
        let mut write = || -> Result<bool, Box<dyn std::error::Error>> {
            let Some((number, changes)) = db.outgoing(cursor.batch)? else {
                return Ok(false);
            };
            lines.write(&changes, &mut cursor.lines_written)?;
            db.remove_outgoing(number)?;
            *cursor = LinesCursor {
                batch: number + 1,
                lines_written: 0,
            };
            Ok(true)
        };
        let written = write().map_err(|error| {
            format!(
                "cannot write lease history lines to {}: {error}; they are queued on disk",
                lines.path().display()
            )
        });

        let before = std::mem::replace(&mut *self.lines_error.lock(), written.clone().err());
        if let (Err(problem), None) = (&written, before) {
            // Log reference: Lease history lines cannot be written to `file` or `syslog` and are queued on
            // disk. Check the path, its permissions and the syslog service.
            tracing::error!(event = "history_lines_wait", "{problem}");
        }
        written.unwrap_or(false)
    }

    #[must_use]
    pub fn metrics(&self) -> HistoryMetrics {
        let Summary {
            written,
            write_error,
            ..
        } = self.summary.lock().clone();
        let problems = write_error
            .into_iter()
            .chain(self.lines_error.lock().clone())
            .collect();
        HistoryMetrics {
            written,
            bytes: self.db().map_or(0, |db| db.bytes()),
            problems,
        }
    }
}

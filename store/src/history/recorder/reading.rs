//! Answers from a node's history: holdings, changes, and what is missing.

use leasehold_proto::v1::{self, TimeSpan};
use leasehold_proto::words::Prefix;

use super::{History, Known, locked};
use crate::history::holdings::{Holdings, Question};
use crate::history::spans::{self, span};
use crate::rocks::{DiskError, Subject, change_key};

/// The most changes in one piece of a list.
const PIECE_LEN: usize = 2_000;

impl History {
    /// Since when changes are kept. The earlier of this machine's clock and the leader's counts, so that one clock that is
    /// far ahead does not empty the history of all nodes.
    pub(super) fn kept_from(&self, now_unix_ms: u64) -> u64 {
        let keep_ms = u64::try_from(self.config.keep.as_millis()).unwrap_or(u64::MAX);
        now_unix_ms.min(locked(&self.known).mark.at_unix_ms).saturating_sub(keep_ms)
    }

    /// The parts of a span, up to now, of which there is no record. Without a span: those since the first record.
    /// `is_current`: this node has applied all that is committed.
    #[must_use]
    pub fn missing(&self, during: Option<TimeSpan>, now_unix_ms: u64, is_current: bool) -> Vec<TimeSpan> {
        let kept_from = self.kept_from(now_unix_ms);
        let Known { mark, is_whole, .. } = locked(&self.known).clone();
        let mut recorded = mark.recorded;
        recorded.retain(|span| span.until_unix_ms >= kept_from);
        recorded.iter_mut().for_each(|span| span.from_unix_ms = span.from_unix_ms.max(kept_from));
        if is_current && is_whole {
            spans::add(&mut recorded, span(mark.at_unix_ms, u64::MAX));
        }
        let during = during.unwrap_or(span(recorded.first().map_or(0, |s| s.from_unix_ms), u64::MAX));
        // The asker's clock may be ahead of this one. A node that may be behind vouches for nothing after its last record.
        let is_cut = is_current || during.until_unix_ms == u64::MAX;
        let until = if is_cut { during.until_unix_ms.min(now_unix_ms) } else { during.until_unix_ms };
        spans::without(span(during.from_unix_ms, until), &recorded)
    }

    /// When the history begins.
    #[must_use]
    pub fn recorded_from(&self, now_unix_ms: u64) -> u64 {
        let first = locked(&self.known).mark.recorded.first().map(|span| span.from_unix_ms);
        first.unwrap_or(now_unix_ms).max(self.kept_from(now_unix_ms))
    }

    /// The outages of the store that touch one of these spans.
    #[must_use]
    pub fn outages(&self, during: &[TimeSpan]) -> Vec<TimeSpan> {
        let mut outages = locked(&self.known).mark.outages.clone();
        outages.retain(|outage| during.iter().any(|span| spans::touch(*span, *outage)));
        outages
    }

    /// The spans before the last record that this node would keep, and lacks.
    #[must_use]
    pub fn wanted(&self, now_unix_ms: u64) -> Vec<TimeSpan> {
        let last = locked(&self.known).mark.at_unix_ms;
        self.missing(Some(span(self.kept_from(now_unix_ms), last)), last, false)
    }

    /// Who had what. `present` has the time and the index of a log entry, and the leases and registrations in force
    /// after it, as renewals: they may be older than the history. Returns whether later holdings are left out, too. Blocks.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn holdings(
        &self,
        question: &Question,
        during: TimeSpan,
        (as_of, mut present): ((u64, u64), Vec<v1::Change>),
        now_unix_ms: u64,
    ) -> Result<(Vec<v1::Holding>, bool), DiskError> {
        let subjects = match question {
            Question::Client(duid) => vec![Subject::client(duid.as_bytes())],
            Question::Address(address) => {
                let lengths = locked(&self.known).mark.lengths_bits.clone();
                let prefixes = lengths.into_iter().filter_map(|bits| Prefix::containing(*address, bits).ok());
                prefixes.map(|prefix| Subject::prefix(&prefix.into())).collect()
            }
        };
        let from = during.from_unix_ms.max(self.kept_from(now_unix_ms));
        if from > during.until_unix_ms {
            return Ok((Vec::new(), false));
        }
        let mut holdings = Holdings::new(span(from, during.until_unix_ms));
        let db = self.db()?;
        for subject in &subjects {
            db.scan_of(subject, |change| {
                let is_newer = (change.at_unix_ms, change.index) > as_of;
                // A lease that has run out adds nothing to a record of it, and its times have drifted with each outage.
                present.retain(|old| {
                    prefix(old) != prefix(&change) || !is_newer && old.kind() != v1::ChangeKind::Expired
                });
                holdings.take(change);
            })?;
        }
        present.into_iter().for_each(|change| holdings.take(change));
        Ok(holdings.finish(now_unix_ms))
    }

    /// A piece of the changes of a span, from a key on, and the key of the next piece if there is one. Blocks.
    ///
    /// # Errors
    /// [`DiskError`].
    pub fn changes(
        &self,
        during: TimeSpan,
        from: &[u8],
        now_unix_ms: u64,
    ) -> Result<(Vec<v1::Change>, Vec<u8>), DiskError> {
        let first = change_key(during.from_unix_ms.max(self.kept_from(now_unix_ms)), 0, 0);
        let (mut changes, mut next) = (Vec::new(), Vec::new());
        self.db()?.scan(from.max(&first), |change| {
            let is_wanted = change.at_unix_ms <= during.until_unix_ms;
            if is_wanted && changes.len() == PIECE_LEN {
                next = change_key(change.at_unix_ms, change.index, change.place);
            } else if is_wanted {
                changes.push(change);
            }
            is_wanted && next.is_empty()
        })?;
        Ok((changes, next))
    }
}

fn prefix(change: &v1::Change) -> Option<&v1::Prefix> {
    change.holder.as_ref()?.prefix.as_ref()
}

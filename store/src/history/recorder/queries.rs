//! Queries on a node's lease history: assignments, changes and gaps.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::convert;
use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1::{self, TimeSpan};
use leasehold_store_formats::assignments::{Assignments, HistoryQuery};
use leasehold_store_raft::rocks::DiskError;

use super::{History, Summary};
use crate::history::churn;
use crate::history::disk::{ChangeId, Subject};
use crate::history::spans::{self, span};

/// Maximum number of changes per page.
const PAGE_LEN: usize = 2_000;

impl History {
    /// Start of the retention period. Uses the earlier of the local clock and the leader's, so that one clock running
    /// far ahead cannot erase the history on all nodes.
    pub(super) fn retained_from(&self, now_unix_ms: u64) -> u64 {
        let keep_ms = u64::try_from(self.config.keep.as_millis()).unwrap_or(u64::MAX);
        now_unix_ms
            .min(self.summary.lock().mark.at_unix_ms)
            .saturating_sub(keep_ms)
    }

    /// Returns the gaps in the history within `during` (by default, since the first record), up to now. `is_current`
    /// means that this node has applied all committed entries.
    #[must_use]
    pub fn missing(
        &self,
        during: Option<TimeSpan>,
        now_unix_ms: u64,
        is_current: bool,
    ) -> Vec<TimeSpan> {
        let retained_from = self.retained_from(now_unix_ms);
        let Summary {
            mark,
            is_contiguous,
            ..
        } = self.summary.lock().clone();

        let mut recorded = since(mark.recorded, retained_from);
        if is_current && is_contiguous {
            spans::add(&mut recorded, span(mark.at_unix_ms, u64::MAX));
        }

        let during = during.unwrap_or(span(
            recorded.first().map_or(0, |s| s.from_unix_ms),
            u64::MAX,
        ));
        // The caller's clock may be ahead of ours. A node that may be lagging reports everything after its last
        // record as missing.
        let ends_now = is_current || during.until_unix_ms == u64::MAX;
        let until = if ends_now {
            during.until_unix_ms.min(now_unix_ms)
        } else {
            during.until_unix_ms
        };
        spans::without(span(during.from_unix_ms, until), &recorded)
    }

    /// The periods that the history covers.
    pub(crate) fn recorded(&self, now_unix_ms: u64) -> Vec<TimeSpan> {
        let retained_from = self.retained_from(now_unix_ms);
        since(self.summary.lock().mark.recorded.clone(), retained_from)
    }

    /// The ports whose short leases were not all recorded in this period.
    pub(crate) fn limited(&self, during: TimeSpan) -> Vec<v1::LimitedPort> {
        let mut limited = self.summary.lock().mark.limited.clone();
        limited.retain(|port| churn::overlaps(port, during));
        limited
    }

    /// Start time of the history.
    #[must_use]
    pub fn recorded_from(&self, now_unix_ms: u64) -> u64 {
        let first = self
            .summary
            .lock()
            .mark
            .recorded
            .first()
            .map(|span| span.from_unix_ms);
        first
            .unwrap_or(now_unix_ms)
            .max(self.retained_from(now_unix_ms))
    }

    /// Returns the store outages that overlap or adjoin any of these periods.
    #[must_use]
    pub fn outages(&self, during: &[TimeSpan]) -> Vec<TimeSpan> {
        let mut outages = self.summary.lock().mark.outages.clone();
        outages.retain(|outage| during.iter().any(|span| spans::overlap(*span, *outage)));
        outages
    }

    /// Returns the gaps between the start of the retention period and the last record.
    #[must_use]
    pub(crate) fn gaps_to_backfill(&self, now_unix_ms: u64) -> Vec<TimeSpan> {
        let last = self.summary.lock().mark.at_unix_ms;
        self.missing(
            Some(span(self.retained_from(now_unix_ms), last)),
            last,
            false,
        )
    }

    /// Returns the matching assignments, and whether later ones were omitted. Blocks.
    ///
    /// `as_of` is the time and index of a log entry. `current` lists, as renewals, the leases and registrations
    /// active after that entry, since they may predate the history.
    pub fn assignments(
        &self,
        query: &HistoryQuery,
        during: TimeSpan,
        (as_of, current): ((u64, u64), Vec<v1::Change>),
        now_unix_ms: u64,
    ) -> Result<(Vec<v1::Holding>, bool), DiskError> {
        let from = during.from_unix_ms.max(self.retained_from(now_unix_ms));
        if from > during.until_unix_ms {
            return Ok((Vec::new(), false));
        }

        let mut by_prefix = BTreeMap::<_, Vec<_>>::new();
        for change in current {
            by_prefix.entry(prefix(&change)).or_default().push(change);
        }

        let mut assignments = Assignments::new(span(from, during.until_unix_ms));
        self.for_each_change(query, |change| {
            if let Some(current) = by_prefix.get_mut(&prefix(&change)) {
                let is_newer = (change.at_unix_ms, change.index) > as_of;
                // An expired lease adds nothing to its history record, and its times have drifted with each outage.
                current.retain(|old| !is_newer && old.kind() != v1::ChangeKind::Expired);
            }
            assignments.push(change);
        })?;

        for change in by_prefix.into_values().flatten() {
            assignments.push(change);
        }
        Ok(assignments.finish(now_unix_ms))
    }

    /// Visits the changes that match a query. Those of one address are in order.
    fn for_each_change(
        &self,
        query: &HistoryQuery,
        mut visit: impl FnMut(v1::Change),
    ) -> Result<(), DiskError> {
        let db = self.db()?;
        let mut visit = |change| {
            visit(change);
            true
        };

        match query {
            HistoryQuery::Client(duid) => {
                db.scan_subject(Subject::Client(duid.as_bytes()), 0, visit)
            }
            HistoryQuery::Address(address) => {
                let lengths = self.summary.lock().mark.lengths_bits.clone();
                lengths
                    .into_iter()
                    .filter_map(|bits| Prefix::containing(*address, bits).ok())
                    .try_for_each(|containing| {
                        db.scan_subject(Subject::Prefix(&containing.into()), 0, &mut visit)
                    })
            }
            // The index is hashed, so it cannot tell what lies inside a prefix.
            HistoryQuery::Overlapping(wanted) => db.scan(ChangeId::default(), |change| {
                !prefix(&change).is_some_and(|own| own.overlaps(*wanted)) || visit(change)
            }),
        }
    }

    /// Whether the history has delegated prefixes that are longer than this one.
    pub(crate) fn has_longer_prefixes(&self, prefix: Prefix) -> bool {
        let longer = u32::from(prefix.len_bits()) + 1..128;
        self.summary
            .lock()
            .mark
            .lengths_bits
            .iter()
            .any(|bits| longer.contains(bits))
    }

    /// Returns up to `limit` clients that may have had this MAC address or port since a given time. Blocks.
    pub(crate) fn clients_with(
        &self,
        alias: &[u8],
        from_unix_ms: u64,
        limit: usize,
    ) -> Result<BTreeSet<Duid>, DiskError> {
        let mut clients = BTreeSet::new();
        self.db()?
            .scan_subject(Subject::Alias(alias), from_unix_ms, |change| {
                clients.extend(
                    change
                        .holder
                        .and_then(|holder| Duid::new(&holder.duid).ok()),
                );
                clients.len() < limit
            })?;
        Ok(clients)
    }

    /// Returns one page of the changes in `during`, starting at token `from`, and the token of the next page, if any.
    /// Blocks.
    pub fn changes(
        &self,
        during: TimeSpan,
        from: &[u8],
        now_unix_ms: u64,
    ) -> Result<(Vec<v1::Change>, Vec<u8>), DiskError> {
        let first = ChangeId {
            at_unix_ms: during.from_unix_ms.max(self.retained_from(now_unix_ms)),
            index: 0,
            place: 0,
        };

        // An empty or malformed token starts at the beginning of the period.
        let start = ChangeId::parse(from).unwrap_or_default().max(first);

        let mut changes = Vec::new();
        let mut next = Vec::new();
        self.db()?.scan(start, |change| {
            if change.at_unix_ms > during.until_unix_ms {
                return false;
            }
            if changes.len() == PAGE_LEN {
                next = ChangeId::of(&change).page_token();
                return false;
            }
            changes.push(change);
            true
        })?;
        Ok((changes, next))
    }

    /// The whole saved history, for a backup. Reading a page blocks.
    pub(crate) fn pages(
        &self,
        now_unix_ms: u64,
    ) -> impl Iterator<Item = Result<v1::HistoryPage, DiskError>> {
        let last = self.summary.lock().mark.at_unix_ms;
        self.pages_during(span(self.retained_from(now_unix_ms), last), now_unix_ms)
    }

    /// The saved history of a period. Reading a page blocks.
    pub(crate) fn pages_during(
        &self,
        mut rest: TimeSpan,
        now_unix_ms: u64,
    ) -> impl Iterator<Item = Result<v1::HistoryPage, DiskError>> {
        let last = self.summary.lock().mark.at_unix_ms;
        // Compute the gaps first, so that no period counts as covered unless its changes are included.
        let gaps = self.missing(Some(rest), last, false);
        let mut outages = self.outages(&[rest]);
        let mut limited = self.limited(rest);

        let mut from = Some(Vec::new());
        std::iter::from_fn(move || {
            let token = from.take()?;
            let (changes, next) = match self.changes(rest, &token, last.min(now_unix_ms)) {
                Ok(page) => page,
                Err(error) => return Some(Err(error)),
            };

            let completed = spans::take_completed(&mut rest, &changes, next.is_empty());
            if !next.is_empty() {
                from = Some(next);
            }
            Some(Ok(v1::HistoryPage {
                changes,
                complete: spans::without(completed, &gaps),
                outages: std::mem::take(&mut outages),
                limited: std::mem::take(&mut limited),
            }))
        })
    }
}

fn since(mut periods: Vec<TimeSpan>, from_unix_ms: u64) -> Vec<TimeSpan> {
    periods.retain(|span| span.until_unix_ms >= from_unix_ms);
    for span in &mut periods {
        span.from_unix_ms = span.from_unix_ms.max(from_unix_ms);
    }
    periods
}

fn prefix(change: &v1::Change) -> Option<Prefix> {
    convert::prefix(change.holder.as_ref()?.prefix.as_ref()?).ok()
}

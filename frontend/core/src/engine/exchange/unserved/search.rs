//! Searches the records of unserved clients, in steps that are short enough for the packet thread.

use super::table::{Position, Table};
use leasehold_model::search::Needle;
use leasehold_model::unserved::best_match;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1;
use prost::Message;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

const RECORDS_PER_STEP: usize = 512;
/// A client that has been silent for longer is gone. Its record is not reported.
const AGE_MAX: Duration = Duration::from_secs(7 * 24 * 3600);
/// The report shares a connection with lease updates.
const REPORT_BYTES_MAX: usize = 256 << 10;

#[derive(Debug)]
pub(super) struct Search {
    request: v1::UnservedSearch,
    needle: Needle,
    position: Position,
    /// The keys of the best matches: exact ones first, and then the latest.
    best: BTreeSet<(bool, Reverse<LocalTime>, u64)>,
    more: bool,
}

impl Search {
    pub(super) fn new(request: &v1::UnservedSearch) -> Self {
        Self {
            request: request.clone(),
            needle: Needle::new(&request.text),
            position: Position::default(),
            best: BTreeSet::new(),
            more: false,
        }
    }

    /// Tests some more records. Returns the report after the last one.
    pub(super) fn step(&mut self, now: LocalTime, table: &Table) -> Option<v1::UnservedReport> {
        let mut remaining = table.after(self.position);
        for (position, key) in remaining.by_ref().take(RECORDS_PER_STEP) {
            self.position = *position;
            if let Some(record) = table.get(*key)
                && now.saturating_since(record.last_asked) <= AGE_MAX
                && let Some(hit) = best_match(&self.needle, &record.client)
                && (self.request.partial || !hit.is_partial)
            {
                self.best
                    .insert((hit.is_partial, Reverse(record.last_asked), *key));
            }

            if self.best.len() > self.request.limit as usize {
                self.best.pop_last();
                self.more = true;
            }
        }

        remaining.next().is_none().then(|| self.report(now, table))
    }

    fn report(&self, now: LocalTime, table: &Table) -> v1::UnservedReport {
        let ago_ms = |at| u64::try_from(now.saturating_since(at).as_millis()).unwrap_or(u64::MAX);
        let mut report = v1::UnservedReport {
            id: self.request.id,
            more: self.more,
            ..Default::default()
        };

        let mut bytes = 0;
        for record in self.best.iter().filter_map(|(.., key)| table.get(*key)) {
            bytes += record.client.encoded_len();
            if bytes > REPORT_BYTES_MAX {
                report.more = true;
                break;
            }
            report.clients.push(v1::UnservedClient {
                first_asked_ago_ms: ago_ms(record.first_asked),
                last_asked_ago_ms: ago_ms(record.last_asked),
                ..record.client.clone()
            });
        }
        report
    }
}

//! Reads the files of an earlier process, and turns its journal into that session's last batches.

use super::format::{self, File, Tag, Tail};
use crate::engine::leases::session::IN_FLIGHT_MAX;
use leasehold_model::session::{JournalSummary, SessionBatch, WorkingSet};
use leasehold_proto::lease::{LeaseUpdate, UpdateKind};
use leasehold_proto::registration::RegistrationUpdate;
use leasehold_proto::types::{LogIndex, UpdateSeq};
use leasehold_proto::v1;
use prost::Message;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// Queued updates per batch. A process may continue where another stopped, so all must divide a journal into the same
/// batches.
const UPDATES_PER_BATCH: usize = 1024;

/// The journal of an earlier session.
#[derive(Debug)]
pub(super) struct Recovered {
    pub(super) summary: JournalSummary,
    /// The last log entry that its batches acknowledged.
    pub(super) acked_index: LogIndex,
    /// Consecutive batches: the last ones built, then the queued updates. The last one closes the session, unless
    /// the journal is partial.
    batches: Vec<Arc<SessionBatch>>,
}

impl Recovered {
    /// Returns `None` if the file is incomplete or damaged.
    pub(super) fn read(bytes: &[u8]) -> Option<(Self, Tail)> {
        let File {
            records,
            tail,
            is_sealed,
        } = format::parse(bytes)?;
        let Some((&(Tag::Journal, header), records)) = records.split_first() else {
            return None;
        };
        let mut summary =
            JournalSummary::try_from(&v1::JournalSummary::decode(header).ok()?).ok()?;

        let mut built = VecDeque::new();
        let mut queued = Queued::default();
        for &(tag, body) in records {
            match tag {
                Tag::Batch => {
                    // The store has applied any batch before those that could be in flight.
                    if built.len() > IN_FLIGHT_MAX {
                        built.pop_front();
                    }
                    built.push_back(body);
                    summary.last_batch = summary.last_batch.next();
                }
                Tag::LeaseChanged | Tag::FixedChanged | Tag::RegistrationChanged => {
                    queued.replace(tag, body)
                }
                Tag::Lease | Tag::Fixed | Tag::Registration => {
                    queued.changes.last_mut()?.push((tag, body))
                }
                Tag::Journal | Tag::WorkingSet | Tag::Position | Tag::Network => return None,
            }
        }

        let mut batches = Vec::new();
        let mut acked_index = LogIndex(0);
        for body in built {
            let mut batch = SessionBatch::try_from(&v1::SessionBatch::decode(body).ok()?).ok()?;
            // The store needs only the updates of a session that has terminated.
            acked_index = acked_index.max(std::mem::take(&mut batch.acked_index));
            summary.nonces.push(batch.nonce);
            batches.push(batch);
        }

        queued.append_batches(&summary, &mut batches)?;

        summary.is_sealed = is_sealed;
        Some((
            Self {
                summary,
                acked_index,
                batches: batches.into_iter().map(Arc::new).collect(),
            },
            tail,
        ))
    }

    /// Keeps only what still holds if later writes are missing. A released lease may have been promised again.
    pub(super) fn into_partial(mut self) -> Self {
        let blocks_address =
            |update: &LeaseUpdate| matches!(update.kind, UpdateKind::Promise | UpdateKind::Decline);
        for batch in &mut self.batches {
            let batch = Arc::make_mut(batch);
            batch.updates.retain(blocks_address);
            batch.fixed.retain(blocks_address);
            batch.closing = false;
            // No lease relies on a version that the store had not recorded, and reporting one would make the store
            // refuse the synced working set.
            batch.working_set_version = 0;
            self.summary.partial_until = Some(batch.sequence);
        }
        self
    }

    pub(super) fn batch(&self, sequence: UpdateSeq) -> Option<&Arc<SessionBatch>> {
        let at = self
            .batches
            .binary_search_by_key(&sequence, |batch| batch.sequence)
            .ok()?;
        self.batches.get(at)
    }
}

/// The updates that were queued, in the order of their last change.
#[derive(Default)]
struct Queued<'b> {
    changes: Vec<Vec<(Tag, &'b [u8])>>,
    /// The position in `changes` of each queue's last change to each prefix.
    last: BTreeMap<(u8, &'b [u8]), usize>,
}

impl<'b> Queued<'b> {
    /// Drops the updates of a prefix in one queue, and starts a new list for those that follow.
    fn replace(&mut self, queue: Tag, prefix: &'b [u8]) {
        if let Some(earlier) = self.last.insert((queue as u8, prefix), self.changes.len()) {
            self.changes[earlier] = Vec::new();
        }
        self.changes.push(Vec::new());
    }

    /// Divides the updates into the batches that follow the journal's last one, and closes the session with the last
    /// of them. Returns `None` if an update is damaged.
    fn append_batches(
        self,
        summary: &JournalSummary,
        batches: &mut Vec<SessionBatch>,
    ) -> Option<()> {
        let mut batch = SessionBatch {
            epoch: summary.author.epoch,
            sequence: summary.last_batch.next(),
            ..SessionBatch::default()
        };

        for (tag, body) in self.changes.into_iter().flatten() {
            let len = batch.updates.len() + batch.fixed.len() + batch.registrations.len();
            if len == UPDATES_PER_BATCH {
                let next = SessionBatch {
                    epoch: batch.epoch,
                    sequence: batch.sequence.next(),
                    ..SessionBatch::default()
                };
                batches.push(std::mem::replace(&mut batch, next));
            }

            match tag {
                Tag::Lease => batch.updates.push(LeaseUpdate::decode(body).ok()?),
                Tag::Fixed => batch.fixed.push(LeaseUpdate::decode(body).ok()?),
                _ => batch.registrations.push(
                    RegistrationUpdate::try_from(&v1::Registration::decode(body).ok()?).ok()?,
                ),
            }
        }

        batches.push(SessionBatch {
            closing: true,
            ..batch
        });
        Some(())
    }
}

/// Returns `None` if the file is incomplete or damaged.
pub(super) fn read_working_set(bytes: &[u8]) -> Option<WorkingSet> {
    let [(Tag::WorkingSet, body)] = format::parse(bytes)?.records[..] else {
        return None;
    };
    WorkingSet::try_from(&v1::WorkingSet::decode(body).ok()?).ok()
}

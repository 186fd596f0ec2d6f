//! R12: the local files with which a later process limits the cost of this one's crash
//! (docs/design/safety.md#r12-the-journal).
//!
//! The journal mirrors the batches in flight and the queues of updates, and is not synced. `working_set` lists the
//! ranges that may have unreported new leases, and is synced. This module decides what is written; the shell writes it.

mod format;
mod hardware;
mod records;
mod recovered;
mod saved;
mod working_set;

pub(super) use records::Unreported;
pub use saved::{POSITION_BLOCK_LEN, decode_network, encode_network};
pub use working_set::WorkingSetWrite;
pub(super) use working_set::{RangeUse, WorkingRanges};

use super::session::Session;
use format::Tail;
use leasehold_model::session::{
    FileAuthor, HostProof, JournalSummary, Predecessor, SavedPosition, SessionBatch,
};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::UpdateSeq;
use leasehold_proto::v1::Hardware;
use recovered::{Recovered, read_working_set};
use std::sync::Arc;
use std::time::Duration;

/// A journal that would grow past this length is erased until most updates are reported.
pub const JOURNAL_LEN_MAX: u64 = 256 << 20;
/// A journal is rewritten once it has this length, and at least `LEN_PER_UPDATE` for each unreported update.
const REWRITE_LEN: u64 = 256 << 10;
const LEN_PER_UPDATE: u64 = 1024;
/// Encoding more updates than this at once would delay packets.
const REWRITE_UPDATES_MAX: usize = 16_384;
/// How long the journal stays erased after its disk was slow or full.
const RETRY_WRITE: Duration = Duration::from_secs(60);
const RETRY_ERASE: Duration = Duration::from_secs(1);

/// The contents of the files when the process starts. A missing file is empty.
#[derive(Debug, Clone, Copy)]
pub struct JournalFiles<'b> {
    pub journal: &'b [u8],
    /// The last [`JournalWrite::marker`] in this boot, if it was kept.
    pub marker: &'b [u8],
    /// `None` if no working set is kept.
    pub working_set: Option<&'b [u8]>,
    /// The machine that reads them.
    pub hardware: &'b Hardware,
}

impl JournalFiles<'_> {
    /// Whether a file is ignored because it comes from other hardware.
    #[must_use]
    pub fn has_foreign(&self, host: &HostProof) -> bool {
        self.is_foreign(self.journal, host)
            || self.is_foreign(self.working_set.unwrap_or_default(), host)
    }

    /// R12: whether the journal includes the last write in this boot, as far as the marker shows.
    fn has_last_write(&self) -> bool {
        self.marker.is_empty()
            || format::includes(self.journal, self.marker)
            || is_off(Mechanism::JournalMarker)
    }

    fn is_foreign(&self, file: &[u8], host: &HostProof) -> bool {
        hardware::is_foreign(file, host, self.hardware)
    }
}

/// A change to the journal file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum JournalWrite<'b> {
    /// Bytes for this offset. Whatever follows them may be dropped.
    At(u64, &'b [u8]),
    Erase,
}

impl JournalWrite<'_> {
    /// What the shell keeps in memory after this write, where it outlasts the process but not the boot. It reveals a
    /// disk that has since lost the write, for example because it was mounted again.
    #[must_use]
    pub fn marker(self) -> [u8; 12] {
        match self {
            Self::At(offset, bytes) => format::marker(offset, bytes),
            Self::Erase => format::ERASED,
        }
    }
}

/// What the journal file holds.
#[derive(Debug, Default)]
enum Contents {
    #[default]
    Disabled,
    /// Nothing that a store accepts. It is written again from this time.
    Nothing(LocalTime),
    /// Every unreported update of a session, which may be an earlier one.
    Complete {
        author: FileAuthor,
        last_batch: UpdateSeq,
        tail: Tail,
    },
    /// It may lack updates, and could not be erased.
    Outdated {
        author: FileAuthor,
        last_batch: UpdateSeq,
        retry_at: LocalTime,
    },
}

#[derive(Debug, Default)]
pub(super) struct Journal {
    contents: Contents,
    /// The author and last batch of the write that was last handed to the shell. If that write fails, and erasing
    /// fails too, they describe the outdated file.
    if_failed: Option<(FileAuthor, UpdateSeq)>,
    recovered: Option<Recovered>,
    buffer: Vec<u8>,
    pub(super) hardware: Hardware,
    pub(super) position: saved::PositionFile,
}

impl Journal {
    /// Reads the files of earlier processes, and returns what Hello reports about them.
    pub(super) fn open(&mut self, host: &HostProof, files: JournalFiles<'_>) -> Predecessor {
        self.contents = Contents::Nothing(LocalTime::ZERO);
        self.hardware.clone_from(files.hardware);

        let working_set = files
            .working_set
            .filter(|file| !files.is_foreign(file, host))
            .and_then(read_working_set);

        if !files.is_foreign(files.journal, host)
            && let Some((recovered, tail)) = Recovered::read(files.journal)
        {
            let JournalSummary {
                author,
                last_batch,
                is_sealed,
                ..
            } = recovered.summary;
            let has_last_write = is_sealed || files.has_last_write();

            // The store ignores the author once it accepts a journal. Only a disk that is trusted with a working set
            // proves that a reboot has terminated it.
            let has_rebooted = author.host.boot_id != host.boot_id
                && working_set.as_ref().is_some_and(|set| set.author == author);

            if recovered.summary.is_final(host) && has_last_write {
                self.contents = Contents::Complete {
                    author,
                    last_batch,
                    tail,
                };
                self.recovered = Some(recovered);
            } else if has_rebooted {
                self.recovered = Some(recovered.into_partial());
            }
        }

        Predecessor {
            journal: self
                .recovered
                .as_ref()
                .map(|recovered| Box::new(recovered.summary.clone())),
            working_set: working_set.map(Box::new),
            position: None,
        }
    }

    /// R11: how far an earlier process had read the log. The saved position lags, for long if the disk is slow.
    pub(super) fn last_position(&self, now: LocalTime) -> Option<SavedPosition> {
        let mut position = self.position.report(now)?;
        if let Some(recovered) = &self.recovered
            && recovered.summary.author.cluster == position.cluster
            && recovered.summary.author.epoch == position.epoch
        {
            position.index = position.index.max(recovered.acked_index);
        }
        Some(position)
    }

    /// A batch from the journal of an earlier process.
    pub(super) fn recovered_batch(&self, sequence: UpdateSeq) -> Option<Arc<SessionBatch>> {
        self.recovered.as_ref()?.batch(sequence).cloned()
    }

    /// Drops the journal of an earlier process, which the store has applied or refused.
    pub(super) fn drop_recovered(&mut self) {
        self.recovered = None;
    }

    /// Whether changes to the queues must be collected for the next write.
    pub(super) fn follows(&self, session: &Session) -> bool {
        matches!(self.contents, Contents::Complete { author, .. } if Some(author) == session.author())
    }

    /// Whether the store could accept a journal that lacks this session's updates. No Reply may be sent then. The store
    /// refuses it once it has applied a later batch.
    pub(super) fn is_misleading(&self, session: &Session) -> bool {
        let Contents::Outdated {
            author, last_batch, ..
        } = self.contents
        else {
            return false;
        };

        Some(author) == session.author()
            && session.last_answered() <= last_batch
            && !is_off(Mechanism::JournalInvalidated)
    }

    /// Brings the journal up to date. Returns the argument for [`Journal::pending`], if there is anything to write.
    pub(super) fn update(&mut self, now: LocalTime, unreported: Unreported<'_>) -> Option<Pending> {
        let author = unreported.session.author()?;
        let count = unreported.count();
        let may_rewrite = count <= REWRITE_UPDATES_MAX;
        self.buffer.clear();

        match &self.contents {
            Contents::Disabled => None,
            Contents::Nothing(from) if now < *from || !may_rewrite => None,
            Contents::Outdated { retry_at, .. } if now < *retry_at => None,
            Contents::Outdated {
                author, last_batch, ..
            } => {
                self.if_failed = Some((*author, *last_batch));
                Some(self.erase(now))
            }
            Contents::Complete {
                author: known,
                last_batch,
                tail,
            } if *known == author => {
                if tail.offset > REWRITE_LEN.max(LEN_PER_UPDATE * count as u64) && may_rewrite {
                    unreported.encode_all(author, &self.hardware, &mut self.buffer);
                    return Some(self.finish(author, unreported.session, Tail::default(), false));
                }

                unreported.encode_changes(*last_batch, &mut self.buffer);
                if self.buffer.is_empty() {
                    return None;
                }
                Some(self.finish(author, unreported.session, tail.clone(), false))
            }
            Contents::Nothing(_) | Contents::Complete { .. } => {
                unreported.encode_all(author, &self.hardware, &mut self.buffer);
                Some(self.finish(author, unreported.session, Tail::default(), false))
            }
        }
    }

    /// Returns the last write of this process, after which it must send nothing.
    pub(super) fn seal(&mut self, unreported: Unreported<'_>, is_closed: bool) -> Option<Pending> {
        self.buffer.clear();
        match (&self.contents, unreported.session.author()) {
            (Contents::Disabled, _) => None,
            _ if is_closed => Some(self.erase(LocalTime::NEVER)),
            (_, Some(author)) => {
                unreported.encode_all(author, &self.hardware, &mut self.buffer);
                Some(self.finish(author, unreported.session, Tail::default(), true))
            }
            // This process never reached the store, so the journal of an earlier one must outlast a reboot.
            (Contents::Complete { tail, .. }, None) if self.recovered.is_some() => {
                tail.clone().finish(&mut self.buffer, true);
                Some(Pending::At(tail.offset))
            }
            (_, None) => None,
        }
    }

    /// Completes the records in the buffer as a write that continues from `tail`.
    fn finish(
        &mut self,
        author: FileAuthor,
        session: &Session,
        mut tail: Tail,
        is_sealed: bool,
    ) -> Pending {
        // A write that fails may still have taken effect.
        let last_batch = session.last_built();
        self.if_failed = Some((author, last_batch));

        let offset = tail.offset;
        tail.finish(&mut self.buffer, is_sealed);

        if tail.offset > JOURNAL_LEN_MAX {
            return self.erase(LocalTime::ZERO);
        }

        self.contents = Contents::Complete {
            author,
            last_batch,
            tail,
        };
        Pending::At(offset)
    }

    fn erase(&mut self, until: LocalTime) -> Pending {
        self.contents = Contents::Nothing(until);
        Pending::Erase
    }

    pub(super) fn pending(&self, pending: Pending) -> JournalWrite<'_> {
        match pending {
            Pending::At(offset) => JournalWrite::At(offset, &self.buffer),
            Pending::Erase => JournalWrite::Erase,
        }
    }

    /// Records that the last write failed or was too slow, and whether the shell could erase the file instead.
    pub(super) fn on_failure(&mut self, now: LocalTime, is_erased: bool) {
        self.contents = match self.if_failed {
            Some((author, last_batch)) if !is_erased => Contents::Outdated {
                author,
                last_batch,
                retry_at: now + RETRY_ERASE,
            },
            _ => Contents::Nothing(now + RETRY_WRITE),
        };
    }
}

/// A [`JournalWrite`] whose bytes are in the journal's buffer.
#[derive(Debug, Clone, Copy)]
pub(super) enum Pending {
    At(u64),
    Erase,
}

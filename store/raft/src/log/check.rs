//! Verifies the whole log at startup.
//!
//! As far as its disk can show, a node that passes still has every entry and vote that it acknowledged and did not
//! purge or truncate. The check covers gaps, checksums, indexes, the synced mark, decreasing terms and a state
//! database that is ahead of the log.

use std::fmt::Debug;
use std::path::PathBuf;

use leasehold_proto::v1;
use prost::Message;

use crate::codec::{self, StateMark};
use crate::rocks::{DiskError, LogDb, SyncedMark};
use crate::types::{Entry, LogId, Vote};

#[derive(Debug, thiserror::Error)]
pub(crate) enum OpenLogError {
    #[error(transparent)]
    Disk(#[from] DiskError),
    #[error(transparent)]
    Damage(#[from] LogDamage),
}

/// What is wrong with a log, or with the state database that it continues.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the data in {} is damaged: {what}", path.display())]
pub struct LogDamage {
    /// The damaged directory or file.
    pub path: PathBuf,
    /// Description, including the affected key.
    pub what: String,
}

/// Summary of a valid log.
pub(crate) struct LogSummary {
    pub(crate) vote: Option<Vote>,
    pub(crate) purged: Option<LogId>,
    pub(crate) last: Option<LogId>,
}

/// Reads and checks the whole log, calling `visit` with the index and size of each entry.
pub(crate) fn verify(
    db: &LogDb,
    mark: SyncedMark,
    mut visit: impl FnMut(u64, usize),
) -> Result<LogSummary, OpenLogError> {
    let damage = |what: String| LogDamage {
        path: db.path().to_owned(),
        what,
    };

    let vote = match db.vote()? {
        None => None,
        Some(bytes) => Some(
            v1::RaftBallot::decode(bytes.as_slice())
                .map_err(codec::CodecError::from)
                .and_then(|ballot| codec::vote_from(Some(&ballot)))
                .map_err(|error| damage(format!("meta/vote: {error}")))?,
        ),
    };
    let purged = match db.purged()? {
        None => None,
        Some(bytes) => Some(
            v1::RaftLogId::decode(bytes.as_slice())
                .map(|id| codec::log_id_from(&id))
                .map_err(|error| damage(format!("meta/purged: {error}")))?,
        ),
    };

    let mut last = purged;
    let mut problem = None;
    let scanned = db.scan(0, u64::MAX, |index, value| {
        let expected = last.map_or(0, |id| id.index.saturating_add(1));
        problem = match codec::entry_from_bytes(value) {
            _ if index != expected => Some(format!(
                "entry {expected} is missing (the next entry is {index})"
            )),
            Err(error) => Some(format!("entries/{index}: {error}")),
            Ok(entry) if entry.log_id.index != index => Some(format!(
                "entries/{index} contains entry {}",
                entry.log_id.index
            )),
            Ok(entry) if last.is_some_and(|last| entry.log_id.leader_id < last.leader_id) => Some(
                format!("entries/{index} has an older term than the previous entry"),
            ),
            Ok(entry) => {
                last = Some(entry.log_id);
                visit(index, value.len());
                None
            }
        };
        Ok(problem.is_none())
    });

    match scanned {
        Ok(()) => {}
        Err(DiskError::Damaged { key, detail, .. }) => {
            return Err(damage(format!("{key}: {detail}")).into());
        }
        Err(error) => return Err(error.into()),
    }
    if let Some(what) = problem {
        return Err(damage(what).into());
    }

    // RocksDB silently drops whatever follows a damaged record. Only the mark shows that it was
    // acknowledged.
    let next = last.map_or(0, |id| id.index.saturating_add(1));
    if next < mark.next_index {
        let lost = mark.next_index - next;
        return Err(damage(format!(
            "it ends before entry {next}, but entries up to {} were acknowledged: {lost} are lost",
            mark.next_index - 1,
        ))
        .into());
    }

    let term = vote.map_or(0, |vote| vote.leader_id.term);
    if term < mark.vote_term {
        return Err(damage(format!(
            "the stored vote is for term {term}, but this node voted in term {}",
            mark.vote_term
        ))
        .into());
    }

    Ok(LogSummary { vote, purged, last })
}

/// Checks that the log continues from the state database without a gap, and that the database is not ahead of the log
/// unless it came from a snapshot. `applied_later` is an entry that was applied, but whose rows were not written.
pub(crate) fn verify_against_state(
    db: &LogDb,
    purged: Option<LogId>,
    last: Option<LogId>,
    state: &StateMark,
    applied_later: Option<LogId>,
) -> Result<(), LogDamage> {
    let index = |id: Option<LogId>| id.map(|id| id.index);
    let show = |id: Option<LogId>| id.map_or_else(|| "nothing".to_owned(), |id| id.to_string());

    if index(purged) > index(state.applied) {
        return Err(LogDamage {
            path: db.path().to_owned(),
            what: format!(
                "it starts after {}, but the state database has applied {}; the entries in between are lost",
                show(purged),
                show(state.applied)
            ),
        });
    }

    let applied = applied_later.or(state.applied);
    let covered = index(applied) <= index(last) && applied <= last;
    if covered || applied == state.installed {
        return Ok(());
    }
    Err(LogDamage {
        path: db.path().to_owned(),
        what: format!(
            "it ends at {}, but the state database has applied {}; acknowledged entries are lost",
            show(last),
            show(applied)
        ),
    })
}

/// Decodes an entry read at run time. An error includes the key of the damaged row.
pub(crate) fn decode(db: &LogDb, index: u64, value: &[u8]) -> Result<Entry, DiskError> {
    let fail = |detail: String| DiskError::damaged(db.path(), format!("entries/{index}"), detail);
    let entry = codec::entry_from_bytes(value).map_err(|error| fail(error.to_string()))?;
    if entry.log_id.index != index {
        return Err(fail(format!("found entry {} instead", entry.log_id.index)));
    }
    Ok(entry)
}

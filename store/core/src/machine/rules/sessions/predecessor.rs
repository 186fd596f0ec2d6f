//! R12: what the files of a terminated frontend process prove (docs/design/safety.md#r12-the-journal).

use super::lifecycle::SessionWriter;
use crate::machine::command::JournalOffer;
use crate::machine::outcome::Applied;
use crate::machine::tables::{Cluster, Session, SessionTable};
use leasehold_model::session::{FileAuthor, HostProof, JournalSummary, WorkingSet};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{FrontendId, UpdateSeq};

/// The session that wrote a file, unless it belongs to another frontend or is closed. The host is compared because a
/// store that was rolled back reuses epochs.
fn session_of<'a>(
    cluster: &Cluster,
    sessions: &'a SessionTable,
    frontend: &FrontendId,
    author: &FileAuthor,
) -> Option<&'a Session> {
    let session = sessions.get(&author.epoch)?;
    let is_author = author.cluster == cluster.id()
        && session.frontend == *frontend
        && session.host == Some(author.host);
    (is_author && !session.closed && cluster.format.has_journals()).then_some(session)
}

/// The batch to apply next from a journal. `None` if the journal is refused, or its session is closed.
pub(crate) fn next_journal_batch(
    cluster: &Cluster,
    sessions: &SessionTable,
    offer: &JournalOffer,
) -> Option<UpdateSeq> {
    let journal = &offer.journal;
    let session = session_of(cluster, sessions, &offer.frontend, &journal.author)?;

    let next = session.applied_sequence.next();
    let has_next = match journal.partial_until {
        Some(last) => cluster.format.accepts_partial_journals() && next <= last,
        None => journal.is_final(&offer.host),
    };
    (continues_session(journal, session) && has_next).then_some(next)
}

/// Whether a journal continues from the last batch that the store applied. Otherwise it may be an old
/// copy, which does not show everything that the session left unreported.
fn continues_session(journal: &JournalSummary, session: &Session) -> bool {
    session.journal_accepted
        || journal.continues(session.applied_sequence, session.applied_nonce)
        || is_off(Mechanism::JournalPosition)
}

/// Whether a working set is new enough. An outdated one may omit a range with unreported leases.
fn is_current(set: &WorkingSet, session: &Session) -> bool {
    session
        .working_set_version
        .is_some_and(|lowest| lowest <= set.version)
        || is_off(Mechanism::WorkingSetVersion)
}

/// Frees a session's ranges outside its working set, and returns whether the set proves that its process has
/// terminated. Existing leases in those ranges still wait for the session (R2).
pub(super) fn apply_working_set(
    writer: &mut SessionWriter<'_>,
    frontend: &FrontendId,
    host: &HostProof,
    set: &WorkingSet,
    out: &mut Applied,
) -> bool {
    let Some(session) = session_of(writer.cluster, writer.sessions, frontend, &set.author) else {
        return false;
    };

    // A process that is still running could go on to use any of its ranges.
    let has_rebooted = host.boot_id != set.author.host.boot_id;
    let has_terminated = has_rebooted || host.proves_termination_of(&set.author.host);
    if !is_current(set, session) || !has_terminated {
        return false;
    }

    if let Some(session) = writer.sessions.get_mut(set.author.epoch) {
        session.working_set = Some(set.ranges.iter().copied().collect());
    }
    writer.withdraw_ranges(set.author.epoch, writer.range_step(), out);
    true
}

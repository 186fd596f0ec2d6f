//! R12: what the files of a terminated frontend process prove (docs/design/safety.md#r12-the-journal).

use super::lifecycle::SessionWriter;
use crate::machine::command::JournalOffer;
use crate::machine::format::{FORMAT_JOURNAL, FORMAT_PARTIAL_JOURNALS};
use crate::machine::outcome::Applied;
use crate::machine::tables::{Cluster, Session, SessionTable};
use leasehold_model::session::{FileAuthor, HostProof, WorkingSet};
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
    (is_author && !session.closed && cluster.format >= FORMAT_JOURNAL).then_some(session)
}

/// The batch to apply next from a journal. `None` if the journal is refused, or its session is closed.
pub(crate) fn next_journal_batch(
    cluster: &Cluster,
    sessions: &SessionTable,
    JournalOffer {
        frontend,
        host,
        journal,
    }: &JournalOffer,
) -> Option<UpdateSeq> {
    let session = session_of(cluster, sessions, frontend, &journal.author)?;
    let continues = session.journal_accepted
        || journal.continues(session.applied_sequence, session.applied_nonce)
        || is_off(Mechanism::JournalPosition);

    let next = session.applied_sequence.next();
    let has_next = match journal.partial_until {
        Some(last) => cluster.format >= FORMAT_PARTIAL_JOURNALS && next <= last,
        None => journal.is_final(host),
    };
    (continues && has_next).then_some(next)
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
    let is_current = session
        .working_set_version
        .is_some_and(|lowest| lowest <= set.version)
        || is_off(Mechanism::WorkingSetVersion);
    let has_rebooted = host.boot_id != set.author.host.boot_id;
    if !is_current || !(has_rebooted || host.proves_termination_of(&set.author.host)) {
        return false;
    }
    if let Some(session) = writer.sessions.get_mut(set.author.epoch) {
        session.working_set = Some(set.ranges.iter().copied().collect());
    }
    writer.withdraw_ranges(set.author.epoch, writer.range_step(), out);
    true
}

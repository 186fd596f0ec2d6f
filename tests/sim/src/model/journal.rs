//! R12: the journal, which lets a successor report a dead process's updates and close its session.
//!
//! Batch numbers are relative to the last batch that the store applied. The journal's batches may reach the store at
//! any time after the writer's death, or never, which covers successors that crash midway, continue or give up.

use super::config::Sabotage;
use super::milestone::Milestone;
use super::state::{Batch, Session, World};
use super::store::{Rules, number};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Default)]
pub(super) struct Journal {
    /// What a successor would submit, from the number that the store expects next: the unanswered batches, the
    /// queued updates and a closing batch.
    pub(super) batches: Vec<Batch>,
    /// How many of these the process had built itself. `None` once the store has applied a later batch.
    pub(super) built: Option<u8>,
    /// After a failed write, how many responses the process must read before it sends another Reply.
    pub(super) failed: Option<u8>,
    pub(super) sealed: bool,
    pub(super) rebooted: bool,
    /// The store has accepted one of its batches.
    pub(super) accepted: bool,
}

impl Journal {
    pub(super) fn of_idle_process() -> Self {
        Self {
            batches: vec![closing_batch()],
            built: Some(0),
            ..Self::default()
        }
    }

    /// A complete journal of a running process.
    fn mirror(rules: Rules<'_>, session: &Session) -> Option<Self> {
        let mut process = session.process?;
        let mut batches: Vec<Batch> = session
            .sent
            .iter()
            .filter(|b| !b.applied)
            .copied()
            .collect();
        let built = Some(number(batches.len()));
        while process.has_dirty() {
            batches.push(process.make_batch(rules.config, 0, None, false));
        }
        batches.push(closing_batch());
        for batch in &mut batches {
            *batch = Batch {
                updates: batch.updates,
                closing: batch.closing,
                ..Batch::default()
            };
        }
        Some(Self {
            batches,
            built,
            ..Self::default()
        })
    }

    /// Whether a successor would submit it.
    pub(super) fn is_usable(&self, sabotage: Sabotage) -> bool {
        let is_trusted =
            !self.rebooted || self.sealed || sabotage == Sabotage::UnsealedJournalTrusted;
        is_trusted && !self.batches.is_empty()
    }

    /// The store has applied the next batch number, so it would ignore that batch of the journal as a duplicate.
    pub(super) fn on_applied(&mut self) {
        if !self.batches.is_empty() {
            self.batches.remove(0);
        }
        self.built = self.built.and_then(|built| built.checked_sub(1));
    }

    pub(super) fn on_response(&mut self) {
        self.failed = self.failed.map(|awaited| awaited.saturating_sub(1));
    }
}

fn closing_batch() -> Batch {
    Batch {
        closing: true,
        ..Batch::default()
    }
}

impl Session {
    /// How many responses must be read before the store is known to refuse a stale journal.
    pub(super) fn awaited_responses(&self) -> usize {
        usize::from(self.journal.as_ref().and_then(|j| j.failed).unwrap_or(0))
    }
}

impl World {
    /// Updates the journal, if the session has one that can be written.
    pub(super) fn write_journal(&mut self, rules: Rules<'_>, s: usize) {
        if self.sessions[s]
            .journal
            .as_ref()
            .is_some_and(|j| j.failed.is_none())
        {
            self.rewrite_journal(rules, s);
        }
    }

    pub(super) fn write_journal_before_reply(&mut self, rules: Rules<'_>, s: usize) {
        if self.sessions[s]
            .journal
            .as_ref()
            .is_some_and(|j| j.failed.is_some() && !j.batches.is_empty())
        {
            rules
                .milestones
                .record(Milestone::RepliedDespiteStaleJournal);
        }
        if !rules.has(Sabotage::ReplyBeforeJournal) {
            self.write_journal(rules, s);
        }
    }

    pub(super) fn rewrite_journal(&mut self, rules: Rules<'_>, s: usize) {
        self.sessions[s].journal = Journal::mirror(rules, &self.sessions[s]);
    }

    /// Writes fail from now on. A write that reports failure may still have taken effect, so the process waits for
    /// the response to a batch that it has yet to build.
    pub(super) fn fail_journal(&mut self, s: usize, erased: bool) -> Option<()> {
        let session = &mut self.sessions[s];
        let journal = session.journal.as_mut()?;
        if erased {
            *journal = Journal {
                failed: Some(0),
                ..Journal::default()
            };
        } else {
            journal.failed = Some(number(session.sent.len() + 1));
        }
        Some(())
    }

    /// Stops a process and reboots its machine. With `sealed`, the process first writes and syncs its journal.
    pub(super) fn reboot(&mut self, rules: Rules<'_>, s: usize, sealed: bool) -> Option<()> {
        if sealed {
            self.rewrite_journal(rules, s);
        }
        self.stop_process(s);
        let journal = self.sessions[s].journal.as_mut()?;
        journal.sealed = sealed;
        journal.rebooted = true;
        if !sealed {
            // Any earlier state could remain. Only a sabotage reads it, so one is enough: the one without the queue.
            journal
                .batches
                .truncate(usize::from(journal.built.unwrap_or(0)));
            journal.batches.push(closing_batch());
        }
        Some(())
    }

    /// The store receives the next batch of a dead process's journal. `None` if it refuses the batch.
    pub(super) fn replay(&mut self, rules: Rules<'_>, s: usize) -> Option<()> {
        let session = &mut self.sessions[s];
        let journal = session.journal.as_mut()?;
        let batch = *journal.batches.first()?;
        if !journal.accepted
            && journal.built.is_none()
            && !rules.has(Sabotage::BatchNumberNotChecked)
        {
            rules.milestones.record(Milestone::StaleJournalRefused);
            return None;
        }
        journal.accepted = true;
        // From now on the store ignores delayed batches of the dead process.
        session.sent.clear();
        if batch.has_update() && journal.built.unwrap_or(0) == 0 {
            rules.milestones.record(Milestone::QueueReplayed);
        }
        if batch.closing {
            rules.milestones.record(if journal.rebooted {
                Milestone::ClosedBySealedJournal
            } else {
                Milestone::ClosedByJournal
            });
        }
        self.apply_batch(rules, s, &batch, false);
        Some(())
    }
}

//! R12: produces the writes to the journal and the working set, and applies their results.

use super::Leases;
use crate::engine::leases::journal::{JournalFiles, JournalWrite, Unreported, WorkingSetWrite};
use leasehold_model::session::HostProof;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::PoolId;
use std::time::Duration;

impl Leases {
    pub(crate) fn open_journal(&mut self, host: &HostProof, files: JournalFiles<'_>) {
        self.session.predecessor = self.journal.open(host, files);
        if files.working_set.is_some() {
            self.working_ranges.get_mut().enable();
        }
    }

    pub(crate) fn open_position(
        &mut self,
        now: LocalTime,
        file: &[u8],
        age: Option<Duration>,
        installation: &str,
    ) {
        self.journal
            .position
            .open(now, file, age, self.session.frontend(), installation);
    }

    pub(crate) fn position_write(&mut self, now: LocalTime, is_last: bool) -> Option<Vec<u8>> {
        self.journal
            .position
            .next_write(now, &self.session, &self.table, is_last)
    }

    pub(crate) fn journal_write(&mut self, now: LocalTime) -> Option<JournalWrite<'_>> {
        let unreported = Unreported {
            session: &self.session,
            table: &self.table,
            fixed: &self.fixed,
        };
        let pending = self.journal.update(now, unreported);

        let collects = self.journal.follows(&self.session);
        self.table.restart_changes(collects);
        self.fixed.restart_changes(collects);

        Some(self.journal.pending(pending?))
    }

    pub(crate) fn journal_failed(&mut self, now: LocalTime, is_erased: bool) {
        self.journal.on_failure(now, is_erased);
    }

    pub(crate) fn seal_journal(&mut self) -> Option<JournalWrite<'_>> {
        let is_closed = !self.session.epoch().is_none() && self.is_stopped();
        let unreported = Unreported {
            session: &self.session,
            table: &self.table,
            fixed: &self.fixed,
        };
        let pending = self.journal.seal(unreported, is_closed)?;
        Some(self.journal.pending(pending))
    }

    /// The deadline for sending the current batch of Replies (R4), unless the journal forbids sending them.
    pub(crate) fn send_before(&self) -> LocalTime {
        if self.journal.is_misleading(&self.session) {
            LocalTime::ZERO
        } else {
            self.session.send_before()
        }
    }

    pub(crate) fn working_set_write(&mut self, now: LocalTime) -> Option<WorkingSetWrite> {
        let working_ranges = self.working_ranges.get_mut();
        if self.session.is_connected() && self.session.is_in_service() {
            working_ranges.refresh(now);
        }

        working_ranges.next_write(
            now,
            self.session.author()?,
            &self.journal.hardware,
            self.session.decided_before(),
        )
    }

    /// Returns the pools whose waiting messages may continue.
    pub(crate) fn working_set_synced(&mut self, now: LocalTime, version: u64) -> Vec<PoolId> {
        let pools = self.working_ranges.get_mut().on_synced(now, version);
        self.answer_postponed_inquiries(now);
        self.answer_postponed_referrals(now);
        pools
    }

    /// When a batch is due that makes the store refuse an outdated file.
    pub(super) fn batch_for_journal_at(&self) -> Option<LocalTime> {
        if !self.session.is_connected() || !self.session.may_build_batch() {
            return None;
        }

        if self.journal.is_misleading(&self.session) && self.session.in_flight().next().is_none() {
            return Some(LocalTime::ZERO);
        }

        let working_ranges = self.working_ranges.borrow();
        if working_ranges.is_refresh_synced() {
            return Some(LocalTime::ZERO);
        }
        working_ranges.batch_at()
    }
}

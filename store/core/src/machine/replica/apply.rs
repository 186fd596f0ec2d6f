//! Applies a log entry: dispatches its commands, then does the work that has become due.
//!
//! The order of the steps is part of the log format. Changing it requires a new version in `format`.

use super::Machine;
use crate::machine::command::QuarantineAction;
use crate::machine::command::{Command, CommandBatch, JournalOffer};
use crate::machine::format::Format;
use crate::machine::outcome::{Applied, Audience, Change, Outcome};
use crate::machine::prepared::{self, NetworkPlans};
use crate::machine::rules::hosts::fixed_leases::lift_decline;
use crate::machine::rules::hosts::{edit, fixed_leases, replace};
use crate::machine::rules::import::{self, Import, import_result};
use crate::machine::rules::leases::{conflicts, quarantine, update};
use crate::machine::rules::network::{cleanup, margins, reshape, successors, versions};
use crate::machine::rules::ranges::{grants, ownership};
use crate::machine::rules::recovery::{handover, holds, old_promises, unconfirmed};
use crate::machine::rules::sessions::{opening, predecessor, termination};
use crate::machine::rules::{changes, held, reconfigure};
use crate::machine::tables::RowKey;
use leasehold_model::network::Network;
use leasehold_model::session::{BatchOutcome, SessionBatch, StoreEvent};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::{Epoch, FrontendId, LogIndex, Prefix, UpdateSeq};
use leasehold_proto::{convert, v1};
use std::sync::Arc;

impl Machine {
    /// Applies one committed batch of commands.
    ///
    /// Cluster time advances to the batch's timestamp but never moves backwards (FO-906).
    ///
    /// # Panics
    /// If `index` is not above the last applied index.
    pub fn apply(&mut self, index: LogIndex, batch: &CommandBatch) -> Applied {
        self.apply_planned(index, batch, &mut NetworkPlans::default(), false)
            .0
    }

    /// Like [`Machine::apply`], but also returns the changes for the lease history, in order.
    pub fn apply_with_changes(
        &mut self,
        index: LogIndex,
        batch: &CommandBatch,
    ) -> (Applied, Vec<Change>) {
        self.apply_planned(index, batch, &mut NetworkPlans::default(), true)
    }

    /// Like [`Machine::apply`], for a batch whose networks were planned beforehand. The changes for the lease history
    /// are complete only `with_changes`.
    pub fn apply_planned(
        &mut self,
        index: LogIndex,
        batch: &CommandBatch,
        networks: &mut NetworkPlans,
        with_changes: bool,
    ) -> (Applied, Vec<Change>) {
        assert!(
            index > self.cluster.applied,
            "log index {index} applied after {}",
            self.cluster.applied
        );

        // Restored leases are not new, so they cause no events.
        let has_hooks = !self.hooks.by_id.is_empty() && self.cluster.identity.is_some();
        let has_request_events = has_hooks && Format(batch.format).has_request_events();
        self.activity.changes = (with_changes || has_hooks).then(Vec::new);
        self.activity.requested = has_request_events.then(Default::default);
        let reported_before = held::all_reported_until(&self.cluster, &self.sessions);
        let network_before = self.cluster.network.clone();

        // 1. Time and format come first, because every rule reads them.
        self.start_entry(index, batch);

        // 2. Commands precede timers, so that a renewal saves a lease that would expire in the same entry.
        let mut out = Applied::default();
        for command in &batch.commands {
            let outcome = self.dispatch(command, networks, &mut out);
            handover::record_edit(&mut self.cluster, &outcome);
            out.outcomes.push(outcome);
        }

        // 3. Ending precedes releasing, so that whatever waits for a lease or session sees that it has ended.
        self.end_what_is_due(&mut out);
        self.release_what_has_ended(!batch.commands.is_empty(), &mut out);

        // 4. The leases are final now. DNS and hooks see only each lease's net change.
        let leases = self.leases.take_changed();
        held::collect_held_changes(
            &self.cluster,
            &self.sessions,
            &self.leases,
            &mut self.reservations,
            &leases,
            reported_before,
            &mut out,
        );
        self.queue_name_updates(network_before.as_ref(), &out);

        let changes = self.activity.changes.take().unwrap_or_default();
        if has_hooks {
            let requested = self.activity.requested.take().unwrap_or_default();
            self.queue_hook_events(&out.held, &changes, &requested);
        }

        // 5. Rows come last, because the queues of step 4 are rows too.
        self.take_changed_rows(&leases, &mut out);
        self.activity.count_violations(&out.violations);
        (out, changes)
    }

    fn start_entry(&mut self, index: LogIndex, batch: &CommandBatch) {
        let format = Format(batch.format);
        self.cluster.applied = index;
        self.cluster.entropy = batch.entropy;

        // R11: nothing may expire in a store that is known to lack renewals.
        if !self.is_rolled_back() {
            self.cluster.time = self.cluster.time.max(batch.stamp);
        }
        if format.records_wall_clock() {
            self.cluster.unix_ms = batch.unix_ms;
        }
        if self.cluster.format != format {
            self.change_format(format);
        }
        if self.cluster.successor_since_unix_ms == Some(0) {
            self.cluster.successor_since_unix_ms = Some(batch.unix_ms);
        }
    }

    /// Migrates the state. Every replica does so at the first entry in the new format.
    fn change_format(&mut self, format: Format) {
        let gains_pool_waits = !self.cluster.format.has_pool_waits() && format.has_pool_waits();
        if gains_pool_waits && self.old_promises_may_hold() {
            // The wait stays as long as it was, but random ranges must know where prefixes were delegated.
            holds::cover_pools(
                &mut self.cluster,
                &self.pools,
                &self.reservations,
                holds::Origin::Known,
            );
        }

        if self.cluster.format.has_range_blocks() != format.has_range_blocks() {
            // This deletes the rows of the old layout, and writes those of the new one.
            for layout in [self.cluster.format, format] {
                for key in self.ranges.row_keys(layout) {
                    self.cluster.touch(RowKey::Range(key));
                }
            }
        }

        self.cluster.format = format;
        if format.tracks_acked_limits() {
            reshape::init_unacked_limits(&self.cluster, &mut self.pools);
        }
        cleanup::find_unsettled(&mut self.sessions, &mut self.pools);
        versions::save_initial_version(&mut self.cluster);
        // Lease migration between pools depends on the format, so successor pools are prepared when it changes.
        successors::prepare_successors(&self.cluster, &mut self.sessions, &mut self.pools);
        // The format also determines which sessions block the freeing of an ended lease.
        self.leases.rescan_all();
        self.session_writer().schedule_sessions();
    }

    /// Ends the sessions, leases and waits whose time has come.
    fn end_what_is_due(&mut self, out: &mut Applied) {
        // Deadlines include the margins, so those are lowered first.
        if margins::lower_margins(
            &mut self.cluster,
            &self.sessions,
            &self.pools,
            &self.leases,
            &self.reservations,
        ) {
            self.rebuild_timers();
        }

        // A replica that was rebuilt from rows has no timers for blocked leases yet. It must fire the same ones below as
        // a replica that never restarted.
        self.session_writer().defer_blocked_leases();
        self.run_due(out);

        unconfirmed::settle_leases(&mut self.lease_writer(), out);
        unconfirmed::settle_reservations(&self.cluster, &mut self.reservations, out);
    }

    /// Frees the leases that no session can extend any more, then the pools, ranges and reservations that waited for them.
    fn release_what_has_ended(&mut self, has_commands: bool, out: &mut Applied) {
        // The timers may have ended more leases, or deleted a session that blocked some.
        self.session_writer().defer_blocked_leases();
        self.reclaimer().free_acknowledged(out);
        self.settle(out);

        let may_end_wait = has_commands || !out.events.is_empty();
        self.host_writer().settle_reservations(may_end_wait, out);
    }

    fn queue_name_updates(&mut self, network_before: Option<&Arc<Network>>, out: &Applied) {
        for change in &out.held {
            self.name_writer().sync(change);
        }

        let released = std::mem::take(&mut self.hosts.released_hostnames);
        self.name_writer()
            .sync_hosts(released, network_before, &out.events);
    }

    fn dispatch(
        &mut self,
        command: &Command,
        networks: &mut NetworkPlans,
        out: &mut Applied,
    ) -> Outcome {
        match command {
            Command::Bootstrap(params) => self.bootstrap(params),
            Command::ReportSession {
                frontend,
                session,
                sent,
            } => self.report_session(frontend, session, *sent, out),
            Command::SkipRecovery => self.skip_recovery(out),
            Command::OpenPools(request) => self.open_pools(request),
            Command::Vouch(vouch) => self.vouch(*vouch, out),
            Command::OpenSession { .. } | Command::Session(_) | Command::JournalBatch { .. }
                if self.is_rolled_back() =>
            {
                Outcome::DataLost
            }
            Command::OpenSession {
                frontend,
                host,
                working_set,
            } => opening::open(
                &mut self.session_writer(),
                frontend,
                *host,
                working_set.as_deref(),
                out,
            ),
            Command::Session(batch) => self.apply_session_batch(batch, out),
            Command::JournalBatch { offer, batch } => self.apply_journal_batch(offer, batch, out),
            Command::ApplyNetwork {
                expected_version,
                network,
                about,
            } => {
                let plan = networks.take(prepared::Change::Whole(network), &self.network_view());
                self.apply_network(*expected_version, plan, about, out)
            }
            Command::ChangeNetwork { difference, about } => {
                let change = prepared::Change::Difference(difference);
                let plan = networks.take(change, &self.network_view());
                self.apply_network(difference.base_version, plan, about, out)
            }
            Command::SaveSource(source) => versions::save_source(&mut self.cluster, source),
            Command::AdoptVersion(version) => versions::adopt(&mut self.cluster, *version),
            Command::RestoreRows { first, rows } => self.restore_rows(*first, &rows.0),
            Command::DeclareDown { frontend, newest } => {
                termination::declare_down(&mut self.session_writer(), frontend, *newest, out)
            }
            Command::WithdrawDown { frontend } => {
                termination::withdraw_down(&mut self.session_writer(), frontend, out)
            }
            Command::RemoveFrontend { frontend, newest } => {
                self.remove_frontend(frontend, *newest, out)
            }
            Command::FreeLease(prefix) => self.force_free(*prefix, out),
            Command::PutHosts { hosts, replace } => {
                edit::put_hosts(&mut self.host_writer(), hosts, *replace, out)
            }
            Command::RemoveHosts(names) => edit::remove_hosts(&mut self.host_writer(), names, out),
            Command::ChangeAnswers(change) => self.change_answers(change, out),
            Command::ReplaceHosts(change) => {
                replace::replace_hosts(&mut self.host_writer(), change, out)
            }
            Command::SwapHost(swap) => edit::swap_host(&mut self.host_writer(), swap, out),
            Command::ImportLeases(import) => self.import_leases(import, out),
            Command::NameResults(results) => self.name_writer().apply_results(results),
            Command::RetryNames(request) => self.name_writer().retry(request),
            Command::PutHook(settings) => self.hooks.put(settings),
            Command::RemoveHook(name) => self.hooks.remove(name),
            Command::HookResults(results) => self.hooks.apply_results(results, self.cluster.time),
            Command::RecordEvents(events) => self
                .event_log
                .record(events, self.cluster.successor_since_unix_ms),
            Command::RecordSample(sample) => self.samples.record(sample),
            Command::RecordCalls(records) => self
                .audit
                .record(records, self.cluster.successor_since_unix_ms),
            Command::Quarantine(request)
                if request.action == QuarantineAction::Lift
                    && self.cluster.format.declines_end_promises()
                    && lift_decline(&mut self.host_writer(), request.prefix, out) =>
            {
                Outcome::Quarantined(true)
            }
            Command::Quarantine(request) => {
                quarantine::apply_request(&mut self.lease_writer(), request, out)
            }
            Command::Credentials(change) => self.change_credentials(change),
            Command::Rebalance => self.rebalance(out),
            Command::Drain { frontend, on } => self.drain(frontend, *on, out),
            Command::InitSecret(secret) => reconfigure::init_secret(&mut self.cluster, secret, out),
            Command::Reconfigure { target, message } => reconfigure::request_reconfigure(
                &mut self.cluster,
                &self.pools,
                target,
                *message,
                out,
            ),
        }
    }

    fn force_free(&mut self, prefix: Prefix, out: &mut Applied) -> Outcome {
        let was_fixed = fixed_leases::force_free_fixed(&mut self.host_writer(), prefix, out);
        let was_in_pool = self.lease_writer().force_free(prefix, out);
        Outcome::LeaseFreed(was_in_pool || was_fixed)
    }

    fn change_answers(&mut self, change: &v1::ChangeAnswers, out: &mut Applied) -> Outcome {
        for prefix in change.stop_sessions.iter().flat_map(convert::prefix) {
            self.stop_sessions(prefix);
        }
        edit::change_answers(&mut self.host_writer(), change, out)
    }

    /// R12: once a session's journal is being applied, its own delayed batches are not.
    fn apply_session_batch(&mut self, batch: &SessionBatch, out: &mut Applied) -> Outcome {
        match self.sessions.get(&batch.epoch) {
            Some(session) if session.journal_accepted => Outcome::BatchRepeated {
                applied: session.applied_sequence,
            },
            _ => self.apply_batch(batch, out),
        }
    }

    /// R12: the batch to apply next from a journal. `None` if the journal is refused, or its session is closed.
    pub(crate) fn next_journal_batch(&self, offer: &JournalOffer) -> Option<UpdateSeq> {
        predecessor::next_journal_batch(&self.cluster, &self.sessions, offer)
    }

    fn apply_journal_batch(
        &mut self,
        offer: &JournalOffer,
        batch: &SessionBatch,
        out: &mut Applied,
    ) -> Outcome {
        // Closing the session would reopen ranges that may hold leases which a partial journal lacks.
        let closes_too_early = batch.closing && offer.journal.partial_until.is_some();
        if closes_too_early
            || batch.epoch != offer.journal.author.epoch
            || self.next_journal_batch(offer) != Some(batch.sequence)
        {
            return Outcome::JournalRefused;
        }

        if let Some(session) = self.sessions.get_mut(batch.epoch) {
            session.journal_accepted = true;
        }
        self.apply_batch(batch, out)
    }

    /// Applies each batch exactly once, in sequence order (docs/design/safety.md#message-ordering).
    fn apply_batch(&mut self, batch: &SessionBatch, out: &mut Applied) -> Outcome {
        let epoch = batch.epoch;
        let Some(session) = self.sessions.get(&epoch) else {
            return Outcome::UnknownSession;
        };

        let applied = session.applied_sequence;
        let is_terminated = session.is_terminated();
        if is_repeated(batch, applied) {
            return Outcome::BatchRepeated { applied };
        }
        if batch.sequence > applied.next() {
            return Outcome::BatchOutOfOrder { applied };
        }

        if let Some(session) = self.sessions.get_mut(epoch) {
            session.applied_sequence = applied.max(batch.sequence);
            if self.cluster.format.has_journals() {
                session.applied_nonce = batch.nonce;
                if let Some(version) = &mut session.working_set_version {
                    *version = batch.working_set_version.max(*version);
                }
            }
            if session.superseded_by.is_some() && self.cluster.format.evicts_sessions() {
                session.last_batch_at = self.cluster.time;
            }
        }

        let joins_late = applied == UpdateSeq(0) && is_terminated;
        if is_terminated {
            // A fully expired session's updates are refused (R4). Reclaim its ranges first, so that it cannot return
            // them as if it had closed cleanly.
            self.session_writer()
                .reopen_expired_ranges(epoch, usize::MAX, out);
        }
        if joins_late {
            // From now on it counts as a session that may have extended leases that ended.
            self.session_writer().rescan_for_session(epoch);
        }

        let refused = update::apply_updates(&mut self.lease_writer(), epoch, batch, out);
        if let Some(part) = &batch.handover {
            self.apply_handover(epoch, part, out);
        }
        unconfirmed::record_fixed_disputes(&mut self.lease_writer(), epoch, &batch.fixed, out);
        conflicts::record_fixed_duplicates(&mut self.lease_writer(), epoch, &batch.fixed, out);
        fixed_leases::apply_fixed(&mut self.host_writer(), epoch, &batch.fixed, out);
        self.registrar()
            .apply_updates(epoch, &batch.registrations, out);

        // R6: a terminated session's ranges are closed, or about to be.
        if !is_terminated {
            ownership::free_returned(&self.pools, &mut self.ranges, epoch, &batch.returned, out);
        }

        // Extend using the autonomy from before this batch, which may acknowledge a shorter one.
        let extended = self.session_writer().extend(epoch);
        self.session_writer().acknowledge_events(epoch, batch);
        if batch.closing {
            self.session_writer().close(epoch, out);
        }
        grants::grant_requested(&mut self.range_allocator(), epoch, &batch.requests, out);

        let outcome = BatchOutcome {
            unix_ms: self.cluster.unix_ms,
            sequence: batch.sequence,
            unseen: old_promises::unseen(&self.cluster, &self.pools, &self.reservations),
            stamp: self.cluster.time,
            extended,
            refused,
        };
        out.emit(Audience::Session(epoch), StoreEvent::Batch(outcome));
        Outcome::BatchApplied(batch.sequence)
    }

    fn import_leases(&mut self, import: &v1::ImportLeases, out: &mut Applied) -> Outcome {
        let results = import.leases.iter().map(|raw| {
            let action = self.import_checker().check(raw, import.replace);
            let result = import_result(&action);
            if let Ok(action) = action {
                self.apply_import(action, out);
            }
            result
        });
        Outcome::Imported(results.collect())
    }

    fn apply_import(&mut self, action: Import, out: &mut Applied) {
        match action {
            Import::Record(lease) => self.put_imported(lease, out),
            Import::Fixed { lease, .. } => {
                let displaced = self
                    .leases
                    .get(&lease.prefix)
                    .filter(|old| old.binding.duid != lease.binding.duid);
                if let Some(ended) =
                    displaced.and_then(|old| import::expired_record(&self.cluster, &old))
                {
                    self.put_imported(ended, out);
                }
                fixed_leases::import_fixed(&mut self.host_writer(), lease, out);
            }
            Import::WithoutHost { lease, is_by_line } => {
                fixed_leases::import_without_host(&mut self.host_writer(), lease, is_by_line, out);
            }
            Import::EndOfFixed(prefix) => {
                fixed_leases::end_imported_fixed(&mut self.host_writer(), prefix, out);
            }
            Import::Nothing(_) => {}
        }
    }

    fn put_imported(&mut self, lease: Lease, out: &mut Applied) {
        if let Some(state) = self.pools.get(&lease.pool) {
            out.emit(
                Audience::Relationship(state.pool.relationship),
                StoreEvent::Lease(Arc::new(lease.clone())),
            );
        }

        let is_displaced = |old: &Arc<Lease>| old.binding != lease.binding;
        if let Some(old) = self.leases.get(&lease.prefix).filter(is_displaced) {
            let ended = Lease {
                state: LeaseState::PendingFree,
                epoch: Epoch::NONE,
                ..Lease::clone(&old)
            };
            changes::record_lease_change(
                &self.sessions,
                &self.pools,
                &self.leases,
                &mut self.activity,
                Some(old),
                &Arc::new(ended),
            );
        }

        if lease.state != LeaseState::Expired {
            fixed_leases::wait_for_imported(&mut self.host_writer(), &lease, out);
        }
        self.registrar().end_registrations_in(&lease, out);
        self.lease_writer().put(lease);
    }

    fn remove_frontend(
        &mut self,
        frontend: &FrontendId,
        newest: Epoch,
        out: &mut Applied,
    ) -> Outcome {
        let outcome =
            termination::remove_frontend(&mut self.session_writer(), frontend, newest, out);
        if matches!(outcome, Outcome::Declared(_)) && self.cluster.draining.remove(frontend) {
            self.cluster.touch(RowKey::Draining);
        }
        outcome
    }
}

/// Whether a session's batch was applied before. `applied` is the last one that was.
fn is_repeated(batch: &SessionBatch, applied: UpdateSeq) -> bool {
    batch.sequence <= applied && !is_off(Mechanism::Idempotence)
}

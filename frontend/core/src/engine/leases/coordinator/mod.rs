//! [`Leases`] owns the parts of the lease state, and lends each operation the parts that it needs.
//!
//! Its fields are visible only in this module. Clients' messages use `pool_leases`, `fixed_leases`, `extras`,
//! `registrations`, `adoption`, `referrals` and `fetches`. `receive` handles messages from the store, `send` those to
//! it, and `journal` the local files.

mod adoption;
mod extras;
mod fetches;
mod fixed_leases;
mod journal;
mod pool_leases;
mod receive;
mod referrals;
mod registrations;
mod send;

use super::api::{IaRef, Owner};
use super::claims::Claims;
use super::fetch::Fetches;
use super::fixed::Fixed;
use super::handover::PendingHandover;
use super::invariants::{self, Checker, Violation, Violations};
use super::journal::{Journal, WorkingRanges};
use super::limits::ClientAtLimit;
use super::own_network::OwnNetwork;
use super::records::{HashKey, Records};
use super::relays::KnownRelays;
use super::scan::{LeaseRate, LeaseTotals, Scanner};
use super::session::Session;
use super::shared_lines::SharedLines;
use super::status::{LeasesStatus, PoolStatus, pool_statuses, status_of};
use super::table::{LeaseTable, RegistrationLog};
use super::usage::{PoolUsage, usage_of};
use crate::engine::settings::Limits;
use leasehold_model::network::Network;
use leasehold_model::session::Inquiry;
use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::types::{FrontendId, LinkId, PoolId, Prefix, UpdateSeq};
use std::cell::RefCell;
use std::collections::BTreeMap;
use std::sync::Arc;

/// The leases, ranges and promises of one frontend.
pub(crate) struct Leases {
    limits: Limits,
    session: Session,
    table: LeaseTable,
    fixed: Fixed,
    claims: Claims,
    fetches: Fetches,
    handover: PendingHandover,
    journal: Journal,
    /// The batch of an earlier journal that the store has requested.
    journal_request: Option<UpdateSeq>,
    working_ranges: RefCell<WorkingRanges>,
    /// The partner's inquiries that wait for the working set.
    postponed_inquiries: Vec<Inquiry>,
    scanner: Scanner,
    checker: Checker,
    known_relays: KnownRelays,
    shared_lines: SharedLines,
    clients_at_limit: BTreeMap<LinkId, ClientAtLimit>,
}

impl Leases {
    /// `hash_key` keys the hashes for address selection (SV-214) and for the tables.
    pub(crate) fn new(frontend: FrontendId, hash_key: [u8; 16], limits: Limits) -> Self {
        Self {
            limits,
            session: Session::new(frontend),
            table: LeaseTable::new(HashKey::new(hash_key)),
            fixed: Fixed::default(),
            claims: Claims::default(),
            fetches: Fetches::default(),
            handover: PendingHandover::default(),
            journal: Journal::default(),
            journal_request: None,
            working_ranges: RefCell::default(),
            postponed_inquiries: Vec::new(),
            scanner: Scanner::default(),
            checker: Checker::default(),
            known_relays: KnownRelays::default(),
            shared_lines: SharedLines::default(),
            clients_at_limit: BTreeMap::new(),
        }
    }

    pub(crate) fn session(&self) -> &Session {
        &self.session
    }

    pub(crate) fn session_mut(&mut self) -> &mut Session {
        &mut self.session
    }

    pub(crate) fn table(&self) -> &LeaseTable {
        &self.table
    }

    #[cfg(test)]
    pub(super) fn table_mut(&mut self) -> &mut LeaseTable {
        &mut self.table
    }

    pub(crate) fn records(&self) -> &Records {
        self.table.records()
    }

    pub(crate) fn fixed(&self) -> &Fixed {
        &self.fixed
    }

    pub(crate) fn claims(&self) -> &Claims {
        &self.claims
    }

    pub(crate) fn known_relays(&self) -> &KnownRelays {
        &self.known_relays
    }

    pub(crate) fn own_network(&self) -> &OwnNetwork {
        self.table.network()
    }

    pub(crate) fn registration_log(&mut self) -> &mut RegistrationLog {
        &mut self.table.registration_log
    }

    /// The configuration in use; `None` before the store has sent one.
    pub(crate) fn network(&self) -> Option<&Arc<Network>> {
        self.table.network().network()
    }

    /// See `LeaseTable::owner_of`.
    pub(crate) fn owner_of(&self, prefix: Prefix) -> Owner<'_> {
        self.table.owner_of(&self.session, prefix)
    }

    /// See `Session::is_autonomous`.
    pub(crate) fn is_autonomous(&self, now: LocalTime, pool: PoolId) -> bool {
        self.session.is_autonomous(self.table.network(), now, pool)
    }

    /// Whether the state of a lost cluster is on its way to the store.
    #[inline]
    pub(crate) fn is_handing_over(&self) -> bool {
        self.handover.is_pending()
    }

    /// Whether every update has been sent and answered.
    fn is_fully_synced(&self) -> bool {
        let has_queued = !self.table.dirty().is_empty()
            || self.fixed.has_unreported()
            || self.handover.has_more();
        self.session.in_flight().next().is_none() && (!has_queued || self.session.is_reverted())
    }

    #[cfg(test)]
    pub(crate) fn status(&self, now: LocalTime) -> LeasesStatus {
        self.status_with(now, self.pool_statuses(now))
    }

    /// The status, with these figures for the pools.
    pub(crate) fn status_with(&self, now: LocalTime, pools: Arc<[PoolStatus]>) -> LeasesStatus {
        status_of(
            &self.session,
            &self.table,
            &self.claims,
            &self.shared_lines,
            pools,
            now,
        )
    }

    pub(crate) fn pool_statuses(&self, now: LocalTime) -> Arc<[PoolStatus]> {
        self.pool_statuses_from(now, PoolId(0)).collect()
    }

    pub(crate) fn pool_statuses_from(
        &self,
        now: LocalTime,
        first: PoolId,
    ) -> impl Iterator<Item = PoolStatus> {
        pool_statuses(&self.session, &self.table, now, first)
    }

    /// Returns `None` if the pool is outside this frontend's relationships.
    pub(crate) fn pool_usage(&self, now: LocalTime, pool: PoolId) -> Option<PoolUsage> {
        usage_of(&self.session, &self.table, &self.scanner, now, pool)
    }

    /// Advances the scans for lease totals and known relays by a bounded number of records. Returns true if it should
    /// be called again soon; otherwise once a second is enough.
    pub(crate) fn scan(&mut self, now: LocalTime) -> bool {
        let (read, more) = self.scanner.advance(&self.session, &self.table, now);
        self.table.drop_foreign_leases(&self.session, now, read);
        self.checker.step(&self.table);
        // Not `||`: both scans must advance.
        more | self.known_relays.scan(&self.session, self.table.records())
    }

    pub(crate) fn violations(&self) -> Violations {
        self.checker.found
    }

    pub(crate) fn check_invariants(&self) -> Result<(), Violation> {
        invariants::check_all(&self.table, self.session.epoch())
    }

    /// Makes [`Leases::scan`] start another pass as soon as the current one is complete.
    pub(crate) fn rescan(&mut self) {
        self.scanner.rescan();
    }

    /// See `Scanner::lease_totals`.
    pub(crate) fn lease_totals(&self, now: LocalTime, pool: PoolId) -> Option<LeaseTotals> {
        self.scanner.lease_totals(&self.session, now, pool)
    }

    /// See `Scanner::lease_rate`.
    pub(crate) fn lease_rate(&self, now: LocalTime, pool: PoolId) -> LeaseRate {
        self.scanner.lease_rate(self.table.ranges(), now, pool)
    }

    /// The number of leases on an IA's link, and the number of its client's active ones.
    pub(crate) fn counts_for_limits(&self, ia: IaRef<'_>) -> (u32, u32) {
        let records = self.table.records();
        let of_link = records.counts_of_link(ia.link).leases;
        match records.counts_of_client(ia) {
            Some(client) => (of_link, client.active()),
            None => (of_link, 0),
        }
    }

    /// Records a refusal for the log if the client's own limit may be the cause. Keeps one client per link.
    #[cold]
    pub(crate) fn record_refusal(&mut self, ia: IaRef<'_>) {
        let max = self.table.network().limits_of(ia).leases_per_client;
        let is_at_limit = self
            .table
            .records()
            .counts_of_client(ia)
            .is_some_and(|client| client.active() >= max);

        if is_at_limit {
            self.clients_at_limit
                .entry(ia.link)
                .or_insert(ClientAtLimit { link: ia.link, max });
        }
    }

    /// Records the renewal of an address in this frontend's pools, unless it is known to have been in use.
    #[cold]
    pub(crate) fn record_unclaimed(&mut self, now: LocalTime, prefix: Prefix) {
        if self.table.network().pool_of(prefix).is_some()
            && self.table.records().find(prefix).is_none()
        {
            self.claims.unknown.record(now);
        }
    }

    /// See `SharedLines::record`.
    #[cold]
    pub(crate) fn record_shared_line(&mut self, now: LocalTime, prefix: Prefix, valid: Lifetime) {
        self.shared_lines.record(now, prefix, valid);
    }

    /// Takes the clients refused because of their limit since the last call.
    pub(crate) fn take_clients_at_limit(&mut self) -> Vec<ClientAtLimit> {
        std::mem::take(&mut self.clients_at_limit)
            .into_values()
            .collect()
    }
}

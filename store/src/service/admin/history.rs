//! The calls that read this node's history.

use std::sync::{Arc, Mutex};

use leasehold_proto::convert;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::v1::find_holdings_request::Of;
use leasehold_proto::v1::{self, ChangeKind, TimeSpan};
use leasehold_proto::words::{Duid, Prefix};
use tonic::Status;

use super::super::clock;
use super::super::replica::{Replica, lock};
use super::AdminService;
use crate::history::spans::{self, span};
use crate::history::{self, Clocks, History, Question};
use crate::raft::SideRecord;
use crate::rocks::DiskError;
use leasehold_store_core::machine::{Change, Held};

/// A lease that was given in an outage is recorded this soon after it.
const TOLD_WITHIN_MS: u64 = 60_000;
/// How many records are gone through under one hold of the lock.
const SEARCHED_AT_ONCE: usize = 4096;

impl AdminService {
    pub(super) async fn holdings(
        &self,
        request: v1::FindHoldingsRequest,
    ) -> Result<v1::FindHoldingsAnswer, Status> {
        let invalid = |error: &dyn std::error::Error| Status::invalid_argument(error.to_string());
        let question = match &request.of {
            Some(Of::Address(octets)) => {
                Question::Address(convert::address(octets, "address").map_err(|e| invalid(&e))?)
            }
            Some(Of::Duid(octets)) => Question::Client(Duid::new(octets).map_err(|e| invalid(&e))?),
            None => return Err(Status::invalid_argument("specify an address or a DUID")),
        };
        let (during, node, replica) = (during(request.during)?, self.name.clone(), Arc::clone(&self.replica));
        self.with_history(request.stale, move |history| {
            let unindexed = unindexed(&replica, &question);
            // What has ended since is in the history by the time that it is read, and is left out then.
            let (applied, present) = present(&lock(&replica), &question, &unindexed);
            history.save();
            let now = clock::unix_ms();
            let [mut missing, mut gaps] =
                [request.during, None].map(|during| history.missing(during, now, !request.stale));
            let (holdings, more) = history.holdings(&question, during, (applied, present), now)?;
            let held = holdings.iter().map(|holding| span(holding.from_unix_ms, holding.until_unix_ms));
            // A gap outside the span asked about may hide the end of a holding.
            gaps.retain(|gap| held.clone().any(|held| spans::touch(held, *gap)));
            gaps.into_iter().for_each(|gap| spans::add(&mut missing, gap));
            let near =
                held.map(|held| span(held.from_unix_ms.saturating_sub(TOLD_WITHIN_MS), held.until_unix_ms));
            let outages = history.outages(&near.chain(request.during).collect::<Vec<_>>());
            let recorded_from_unix_ms = history.recorded_from(now);
            Ok(v1::FindHoldingsAnswer { holdings, more, missing, node, outages, recorded_from_unix_ms })
        })
        .await
    }

    pub(super) async fn changes(
        &self,
        request: v1::ListChangesRequest,
    ) -> Result<v1::ListChangesAnswer, Status> {
        let (during, node) = (during(request.during)?, self.name.clone());
        self.with_history(request.stale, move |history| {
            if request.after.is_empty() {
                history.save();
            }
            let now = clock::unix_ms();
            // Before the changes are read, so that nothing counts as recorded that they lack.
            let missing = history.missing(request.during, now, !request.stale);
            let (changes, next) = history.changes(during, &request.after, now)?;
            Ok(v1::ListChangesAnswer { changes, next, missing, node, outages: history.outages(&[during]) })
        })
        .await
    }

    async fn with_history<T: Send + 'static>(
        &self,
        stale: bool,
        read: impl FnOnce(&History) -> Result<T, DiskError> + Send + 'static,
    ) -> Result<T, Status> {
        let Some(history) = lock(&self.replica).history.clone() else {
            // The console recognises "keeps no history", also from released nodes.
            let message = format!(
                "{} keeps no history: set `keep` under [history] in each store node's file and restart \
                 the nodes",
                self.name
            );
            // Another node may answer a stale read.
            return Err(if stale {
                Status::unavailable(message)
            } else {
                Status::failed_precondition(message)
            });
        };
        let place = Arc::clone(&self.history_reads).acquire_owned().await;
        let reading = tokio::task::spawn_blocking(move || {
            let _place = place;
            read(&history)
        });
        let read = reading.await.map_err(|error| Status::internal(error.to_string()))?;
        read.map_err(|error| Status::unavailable(error.to_string()))
    }
}

fn during(asked: Option<TimeSpan>) -> Result<TimeSpan, Status> {
    match asked.unwrap_or(span(0, u64::MAX)) {
        during if during.from_unix_ms <= during.until_unix_ms => Ok(during),
        _ => Err(Status::invalid_argument("the end time is before the start time")),
    }
}

/// The addresses of a client's fixed leases and registrations. The machine has no index of these by client.
fn unindexed(replica: &Mutex<Replica>, question: &Question) -> Vec<u128> {
    let Question::Client(duid) = question else { return Vec::new() };
    let (mut found, mut reserved, mut registered) = (Vec::new(), None, None);
    loop {
        let (machine, before) = (&lock(replica).machine, (reserved, registered));
        for reservation in machine.reservations_above(reserved).take(SEARCHED_AT_ONCE) {
            reserved = Some(reservation.prefix);
            let lease = reservation.lease.as_ref().filter(|lease| lease.binding.duid == *duid);
            found.extend(lease.map(|lease| lease.prefix.bits()));
        }
        for registration in machine.registrations_above(registered).take(SEARCHED_AT_ONCE) {
            registered = Some(registration.address);
            found.extend(registered.filter(|_| registration.duid == *duid));
        }
        if (reserved, registered) == before {
            return found;
        }
    }
}

/// The leases and registrations in force that a question is about, the fixed leases that have run out, and the moment of
/// the machine's last entry.
fn present(replica: &Replica, question: &Question, unindexed: &[u128]) -> ((u64, u64), Vec<v1::Change>) {
    let machine = &replica.machine;
    let network = machine.network().map(AsRef::as_ref);
    let (leases, addresses): (Vec<Arc<Lease>>, _) = match question {
        Question::Address(address) => {
            (machine.lease_covering(*address).into_iter().cloned().collect(), std::slice::from_ref(address))
        }
        Question::Client(duid) => {
            let links = network.iter().flat_map(|network| &network.links);
            (links.flat_map(|link| machine.leases_of_client(link.id, duid)).cloned().collect(), unindexed)
        }
    };
    let is_asked = |duid: &Duid| !matches!(question, Question::Client(asked) if asked != duid);
    let reserved = addresses.iter().flat_map(|address| machine.reservations_at(Prefix::address(*address)));
    let fixed = reserved.filter_map(|reservation| {
        let has_run_out = machine.fixed_lease(reservation)?.state == LeaseState::Expired;
        Some((
            if has_run_out { ChangeKind::Expired } else { ChangeKind::Renewed },
            reservation.lease.clone()?,
        ))
    });
    let leases = fixed.chain(leases.into_iter().map(|lease| (ChangeKind::Renewed, lease)));
    let active =
        leases.filter(|(_, lease)| lease.state == LeaseState::Active && is_asked(&lease.binding.duid));
    let registered = addresses.iter().filter_map(|address| machine.registration(*address));
    let registered = registered.filter(|registration| is_asked(&registration.duid));
    let held = active
        .map(|(kind, lease)| (kind, Held::Lease(Arc::clone(&lease), machine.pool(lease.pool).cloned())));
    let registered =
        registered.map(|registration| (ChangeKind::Renewed, Held::Registration(Arc::clone(registration))));
    let clocks = replica.last_clocks().unwrap_or(Clocks { time: replica.time(), unix_ms: clock::unix_ms() });
    let change = |(kind, held)| history::change(&Change { kind, held, frontend: None }, network, clocks);
    let present = held.chain(registered).map(change);
    ((clocks.unix_ms, machine.applied().0), present.collect())
}

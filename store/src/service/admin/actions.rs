//! Operator actions (drain, declare down, remove, free a lease), and the lists of conflicts and events.
//!
//! Only the leader can check that a frontend has stopped sending heartbeats, so that happens here before it is
//! declared down. The machine determines the consequences.

use std::collections::BTreeSet;

use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{Epoch, FrontendId, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, ConflictKind, Outcome};
use tokio::sync::oneshot;
use tonic::Status;

use super::{AdminService, RemovedFrontend, errors, view};
use crate::replica::Replica;

/// Returns the newest epoch of any frontend. Fails if `frontend` is still sending heartbeats.
fn newest_epoch_if_down(replica: &Replica, frontend: &FrontendId) -> Result<Epoch, Status> {
    if replica.manager.is_connected(frontend) {
        return Err(Status::failed_precondition(format!(
            "`{frontend}` is not down: it is still sending heartbeats. Stop it first. If you cannot, \
             disconnect it from its clients and then from the store. Revoking its certificate is not \
             enough, because it would keep serving until its autonomy ends"
        )));
    }
    Ok(replica.machine.newest_epoch())
}

/// If a replacement is running under this name, the newest earlier session whose autonomy an operator can end.
fn replaced_session(replica: &Replica, frontend: &FrontendId) -> Option<Epoch> {
    let (current, earlier): (Vec<_>, Vec<_>) = replica
        .machine
        .sessions()
        .filter(|session| session.frontend == *frontend)
        .partition(|session| session.current);

    // The heartbeat shows that the running process has left any earlier session of its own.
    replica.manager.heartbeat_of(current.first()?.epoch)?;
    if earlier
        .iter()
        .any(|session| replica.manager.is_session_connected(session.epoch))
    {
        return None;
    }

    earlier
        .iter()
        .filter(|s| !s.closed && s.proven_terminated.is_none() && s.declared_down.is_none())
        .map(|session| session.epoch)
        .max()
}

impl AdminService {
    pub(super) async fn declare_down(
        &self,
        request: &v1::DeclareFrontendDownRequest,
        by: &str,
    ) -> Result<v1::DeclareFrontendDownAnswer, Status> {
        let frontend = parse_frontend(&request.frontend)?;
        self.prepare_declaration(&frontend).await?;

        let command = if request.withdraw {
            Command::WithdrawDown {
                frontend: frontend.clone(),
            }
        } else {
            let replica = self.replica.lock();
            let newest = match replaced_session(&replica, &frontend) {
                Some(epoch) => epoch,
                None => newest_epoch_if_down(&replica, &frontend)?,
            };
            Command::DeclareDown {
                frontend: frontend.clone(),
                newest,
            }
        };

        match self.propose(command).await? {
            Outcome::Declared(epochs) => {
                let what = if request.withdraw {
                    "not down after all"
                } else {
                    "declared down"
                };
                let mut replica = self.replica.lock();
                replica.record_event(frontend.as_str(), what, by, !request.withdraw);
                replica.refresh_states();
                Ok(v1::DeclareFrontendDownAnswer {
                    epochs: epochs.iter().map(|e| e.0).collect(),
                })
            }
            Outcome::DeclareRefused(refusal) => {
                Err(Status::failed_precondition(refusal.to_string()))
            }
            other => Err(errors::unexpected(&other)),
        }
    }

    async fn prepare_declaration(&self, frontend: &FrontendId) -> Result<(), Status> {
        // Only the leader receives heartbeats.
        self.require_leader(errors::no_quorum).await?;
        require_known(&self.replica.lock(), frontend)
    }

    pub(super) async fn remove(
        &self,
        request: &v1::RemoveFrontendRequest,
        by: &str,
    ) -> Result<v1::RemoveFrontendAnswer, Status> {
        let frontend = parse_frontend(&request.frontend)?;
        self.prepare_declaration(&frontend).await?;
        let newest = newest_epoch_if_down(&self.replica.lock(), &frontend)?;

        let command = Command::RemoveFrontend {
            frontend: frontend.clone(),
            newest,
        };
        match self.propose(command).await? {
            Outcome::Declared(epochs) => {
                self.replica
                    .lock()
                    .record_event(frontend.as_str(), "removed", by, true);
                self.replica.lock().refresh_states();
                self.revoke_frontend(&frontend).await?;
                Ok(v1::RemoveFrontendAnswer {
                    epochs: epochs.iter().map(|e| e.0).collect(),
                })
            }
            Outcome::DeclareRefused(refusal) => {
                Err(Status::failed_precondition(refusal.to_string()))
            }
            other => Err(errors::unexpected(&other)),
        }
    }

    async fn revoke_frontend(&self, frontend: &FrontendId) -> Result<(), Status> {
        let (reply, result) = oneshot::channel();
        let name = frontend.to_string();
        // A failure drops `reply`.
        drop(
            self.removed_frontends
                .send(RemovedFrontend { name, reply })
                .await,
        );
        result
            .await
            .map_err(|_| errors::stopped("shutdown requested"))?
    }

    pub(super) async fn free(
        &self,
        request: &v1::FreeLeaseRequest,
        by: &str,
    ) -> Result<v1::LeaseInfo, Status> {
        let address = leasehold_proto::convert::address(&request.address, "address")
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.require_leader(errors::no_quorum).await?;

        let covering = to_free(&self.replica.lock(), address, request.prefix_length)?;
        let not_leased = || {
            let address = std::net::Ipv6Addr::from_bits(address);
            Status::not_found(format!("{address} is not leased: there is nothing to free"))
        };
        let (prefix, mut ended) = covering.ok_or_else(not_leased)?;

        match self.propose(Command::FreeLease(prefix)).await? {
            Outcome::LeaseFreed(true) => {
                let mut replica = self.replica.lock();
                replica.record_event(&prefix.to_string(), "lease ended", by, true);
                if ended.fixed {
                    // The reservation may have ended with its lease, and left no record.
                    let lease = ended.lease.get_or_insert_default();
                    lease.prefix = Some(prefix.into());
                    lease.set_state(v1::LeaseState::Released);
                    lease.state_since_ms = ended.cluster_time_ms;
                    return Ok(ended);
                }
                let lease = replica.machine.lease(prefix).ok_or_else(not_leased)?;
                Ok(view::lease(&replica, &lease))
            }
            Outcome::LeaseFreed(false) => Err(not_leased()),
            other => Err(errors::unexpected(&other)),
        }
    }

    pub(super) async fn drain(
        &self,
        request: &v1::DrainFrontendRequest,
        by: &str,
    ) -> Result<v1::DrainFrontendAnswer, Status> {
        let frontend = parse_frontend(&request.frontend)?;
        self.prepare_write().await?;
        require_known(&self.replica.lock(), &frontend)?;

        let command = Command::Drain {
            frontend: frontend.clone(),
            on: request.on,
        };
        match self.propose(command).await? {
            Outcome::Drained { changed } => {
                let warnings = if request.on {
                    super::warnings::for_drain(&self.replica.lock(), &frontend)
                } else {
                    super::warnings::for_undrain(&self.replica.lock(), &frontend)
                };
                if changed {
                    let what = if request.on {
                        "draining"
                    } else {
                        "serves again"
                    };
                    let mut replica = self.replica.lock();
                    replica.record_event(frontend.as_str(), what, by, false);
                    replica.refresh_states();
                }
                Ok(v1::DrainFrontendAnswer { changed, warnings })
            }
            other => Err(errors::unexpected(&other)),
        }
    }

    pub(super) fn conflicts(&self, after: u64) -> v1::ListConflictsAnswer {
        let replica = self.replica.lock();
        let conflicts = replica
            .machine
            .conflicts()
            .filter(|(number, _)| *number > after);
        let conflicts = conflicts.map(|(number, conflict)| {
            let (kind, other_prefix, lost_duid, until) = match &conflict.kind {
                ConflictKind::TwoClients { lost, valid_until } => (
                    "two-clients",
                    None,
                    lost.duid.as_bytes().to_vec(),
                    valid_until.as_millis(),
                ),
                // The claimant's lifetime is unknown.
                ConflictKind::Disputed { claimant } => (
                    "disputed",
                    None,
                    claimant.duid.as_bytes().to_vec(),
                    u64::MAX,
                ),
                ConflictKind::TwoAddresses { earlier } => {
                    ("two-addresses", Some((*earlier).into()), Vec::new(), 0)
                }
            };
            v1::ConflictInfo {
                number,
                at_ms: conflict.at.as_millis(),
                kind: kind.to_owned(),
                prefix: Some(conflict.prefix.into()),
                other_prefix,
                kept_duid: conflict.kept.duid.as_bytes().to_vec(),
                lost_duid,
                frontend: conflict.frontend.to_string(),
                lost_valid_until_ms: until,
            }
        });

        v1::ListConflictsAnswer {
            conflicts: conflicts.collect(),
            clock: replica.wall_clock.readings().to_vec(),
            cluster_time_ms: replica.time().as_millis(),
        }
    }

    /// Lists the event log. Unless stale data is acceptable, it includes all events that this leader has recorded.
    pub(super) async fn events(
        &self,
        request: v1::ListEventsRequest,
    ) -> Result<v1::ListEventsAnswer, Status> {
        if !request.stale && self.replica.lock().has_events_in_flight() {
            // An empty command flushes the pending events, which precede it in the log.
            self.propose(Command::RecordEvents(Vec::new())).await?;
        }
        Ok(self.replica.lock().events(request.after))
    }
}

/// Finds the lease or reservation that `lease free` frees for an address. A reservation counts even without a known
/// lease, since a frontend that is down may have assigned one.
fn to_free(
    replica: &Replica,
    address: u128,
    length: u32,
) -> Result<Option<(Prefix, v1::LeaseInfo)>, Status> {
    let machine = &replica.machine;
    let pool_lease = machine
        .lease_covering(address)
        .filter(|lease| lease.state != LeaseState::Free);
    let mut all: BTreeSet<Prefix> = machine
        .reservations_at(Prefix::address(address))
        .map(|r| r.prefix)
        .collect();
    if all.is_empty() {
        return Ok(pool_lease.map(|lease| (lease.prefix, view::lease(replica, &lease))));
    }

    // After a reserved prefix is resized, the address is in two prefixes, only one of which is in use.
    all.extend(pool_lease.as_ref().map(|lease| lease.prefix));
    let mut matching = all
        .iter()
        .filter(|prefix| length == 0 || u32::from(prefix.len_bits()) == length);
    let (Some(&prefix), None) = (matching.next(), matching.next()) else {
        let all = all
            .iter()
            .map(ToString::to_string)
            .collect::<Vec<_>>()
            .join(" and ");
        return Err(Status::invalid_argument(format!(
            "this address is part of {all}: specify the prefix to free, with its length"
        )));
    };

    let fixed = machine
        .reservation(prefix)
        .and_then(|reservation| machine.fixed_lease(reservation));
    let info = match &fixed.or(pool_lease.filter(|lease| lease.prefix == prefix)) {
        Some(lease) => view::lease(replica, lease),
        None => v1::LeaseInfo {
            fixed: true,
            cluster_time_ms: replica.time().as_millis(),
            ..Default::default()
        },
    };
    Ok(Some((prefix, info)))
}

/// Checks that a frontend is configured, or had a session.
fn require_known(replica: &Replica, frontend: &FrontendId) -> Result<(), Status> {
    let partners = replica
        .machine
        .network()
        .into_iter()
        .flat_map(|n| n.relationships.iter());
    let partners = partners
        .flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary))
        .cloned();
    let known: BTreeSet<FrontendId> = replica
        .machine
        .sessions()
        .map(|s| s.frontend)
        .chain(partners)
        .collect();

    let is_named = replica.machine.network().is_some() && replica.machine.is_configured(frontend);
    if is_named || known.contains(frontend) {
        return Ok(());
    }
    Err(errors::unknown(
        "frontend",
        frontend.as_str(),
        known.iter().map(FrontendId::as_str),
    ))
}

fn parse_frontend(text: &str) -> Result<FrontendId, Status> {
    FrontendId::new(text).map_err(|error| Status::invalid_argument(error.to_string()))
}

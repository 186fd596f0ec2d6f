//! What operators do to frontends and leases, and can read about it: draining, declaring down, removing, freeing,
//! conflicts, events.
//!
//! Owns the check that a frontend is not heard before it is declared down. Only the leader can make this check. The
//! machine decides what follows from a declaration.

use super::super::replica::{Replica, lock};
use super::{AdminService, view, words};
use leasehold_proto::lease::LeaseState;
use leasehold_proto::v1;
use leasehold_proto::words::{Epoch, FrontendId, Prefix};
use leasehold_store_core::machine::{Command, ConflictKind, Outcome};
use std::collections::BTreeSet;
use tonic::Status;

impl AdminService {
    pub(super) async fn declare(
        &self,
        request: &v1::DeclareFrontendDownRequest,
        by: &str,
    ) -> Result<v1::DeclareFrontendDownAnswer, Status> {
        let frontend = name(&request.frontend)?;
        let newest = self.newest_unless_heard(&frontend, !request.withdraw).await?;
        let command = if request.withdraw {
            Command::WithdrawDown { frontend: frontend.clone() }
        } else {
            Command::DeclareDown { frontend: frontend.clone(), newest }
        };
        match self.propose(command).await? {
            Outcome::Declared(epochs) => {
                let what = if request.withdraw { "not down after all" } else { "declared down" };
                let mut replica = lock(&self.replica);
                replica.note_event(frontend.as_str(), what, by, !request.withdraw);
                replica.look_at_states();
                Ok(v1::DeclareFrontendDownAnswer { epochs: epochs.iter().map(|e| e.0).collect() })
            }
            Outcome::DeclareRefused(refusal) => Err(Status::failed_precondition(refusal.to_string())),
            other => Err(words::unexpected(&other)),
        }
    }

    /// The newest session of any frontend. `must_be_silent`: refuses if this frontend is heard.
    async fn newest_unless_heard(
        &self,
        frontend: &FrontendId,
        must_be_silent: bool,
    ) -> Result<Epoch, Status> {
        // Only the leader can answer, because no other node hears frontends.
        self.lead(words::no_quorum).await?;
        let replica = lock(&self.replica);
        is_known(&replica, frontend)?;
        if must_be_silent && replica.hub.is_heard(frontend) {
            return Err(Status::failed_precondition(format!(
                "`{frontend}` is not down: it is still sending heartbeats. Stop it first. If you cannot, \
                 disconnect it from its clients and then from the store. Revoking its certificate is not \
                 enough, because it would keep serving until its autonomy ends"
            )));
        }
        Ok(replica.machine.newest_epoch())
    }

    pub(super) async fn remove(
        &self,
        request: &v1::RemoveFrontendRequest,
        by: &str,
    ) -> Result<v1::RemoveFrontendAnswer, Status> {
        let frontend = name(&request.frontend)?;
        let newest = self.newest_unless_heard(&frontend, true).await?;
        self.need_present_release()?;
        match self.propose(Command::RemoveFrontend { frontend: frontend.clone(), newest }).await? {
            Outcome::Declared(epochs) => {
                let mut replica = lock(&self.replica);
                replica.note_event(frontend.as_str(), "removed", by, true);
                replica.look_at_states();
                Ok(v1::RemoveFrontendAnswer { epochs: epochs.iter().map(|e| e.0).collect() })
            }
            Outcome::DeclareRefused(refusal) => Err(Status::failed_precondition(refusal.to_string())),
            other => Err(words::unexpected(&other)),
        }
    }

    pub(super) async fn free(
        &self,
        request: &v1::FreeLeaseRequest,
        by: &str,
    ) -> Result<v1::LeaseInfo, Status> {
        let address = leasehold_proto::convert::address(&request.address, "address")
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.lead(words::no_quorum).await?;
        self.need_present_release()?;
        let covering = to_free(&lock(&self.replica), address, request.prefix_length)?;
        let nothing = || {
            let address = std::net::Ipv6Addr::from_bits(address);
            Status::not_found(format!("{address} is not leased: there is nothing to free"))
        };
        let (prefix, mut ended) = covering.ok_or_else(nothing)?;
        match self.propose(Command::FreeLease(prefix)).await? {
            Outcome::LeaseFreed(true) => {
                let mut replica = lock(&self.replica);
                replica.note_event(&prefix.to_string(), "lease ended", by, true);
                if ended.fixed {
                    // The reservation may have ended with its lease, and left no record.
                    let lease = ended.lease.get_or_insert_default();
                    lease.prefix = Some(prefix.into());
                    lease.set_state(v1::LeaseState::Released);
                    lease.state_since_ms = ended.cluster_time_ms;
                    return Ok(ended);
                }
                Ok(view::lease(&replica, replica.machine.lease(prefix).ok_or_else(nothing)?))
            }
            Outcome::LeaseFreed(false) => Err(nothing()),
            other => Err(words::unexpected(&other)),
        }
    }

    pub(super) async fn drain(
        &self,
        request: &v1::DrainFrontendRequest,
        by: &str,
    ) -> Result<v1::DrainFrontendAnswer, Status> {
        let frontend = name(&request.frontend)?;
        self.lead_to_change().await?;
        is_known(&lock(&self.replica), &frontend)?;
        match self.propose(Command::Drain { frontend: frontend.clone(), on: request.on }).await? {
            Outcome::Drained { changed } => {
                let warnings = if request.on {
                    super::warnings::of_draining(&lock(&self.replica), &frontend)
                } else {
                    super::warnings::of_stranger(&lock(&self.replica), &frontend)
                };
                if changed {
                    let what = if request.on { "draining" } else { "serves again" };
                    let mut replica = lock(&self.replica);
                    replica.note_event(frontend.as_str(), what, by, false);
                    replica.look_at_states();
                }
                Ok(v1::DrainFrontendAnswer { changed, warnings })
            }
            other => Err(words::unexpected(&other)),
        }
    }

    pub(super) fn conflicts(&self, after: u64) -> v1::ListConflictsAnswer {
        let replica = lock(&self.replica);
        let conflicts = replica.machine.conflicts().filter(|(number, _)| *number > after);
        let conflicts = conflicts.map(|(number, conflict)| {
            let (kind, other_prefix, lost_duid, until) = match &conflict.kind {
                ConflictKind::TwoClients { lost, valid_until } => {
                    ("two-clients", None, lost.duid.as_bytes().to_vec(), valid_until.as_millis())
                }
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
            cluster_time_ms: replica.time().as_millis(),
        }
    }

    /// The journal. Unless stale data will do, it has all that this leader has noted.
    pub(super) async fn events(
        &self,
        request: v1::ListEventsRequest,
    ) -> Result<v1::ListEventsAnswer, Status> {
        if !request.stale && lock(&self.replica).has_events_under_way() {
            // Events go into the log before a command that comes after them.
            self.propose(Command::NoteEvents(Vec::new())).await?;
        }
        Ok(lock(&self.replica).events(request.after))
    }
}

/// What `lease free` frees for an address: a lease, or a reservation. A reservation counts even without a lease on
/// record, since a lost frontend may have given one.
fn to_free(replica: &Replica, address: u128, length: u32) -> Result<Option<(Prefix, v1::LeaseInfo)>, Status> {
    let machine = &replica.machine;
    let of_pool = machine.lease_covering(address).filter(|lease| lease.state != LeaseState::Free);
    let mut all: BTreeSet<Prefix> =
        machine.reservations_at(Prefix::address(address)).map(|r| r.prefix).collect();
    if all.is_empty() {
        return Ok(of_pool.map(|lease| (lease.prefix, view::lease(replica, lease))));
    }
    // After a reserved prefix was made longer or shorter, the address lies in two prefixes. Only one of them is in use.
    all.extend(of_pool.map(|lease| lease.prefix));
    let mut meant = all.iter().filter(|prefix| length == 0 || u32::from(prefix.len_bits()) == length);
    let (Some(&prefix), None) = (meant.next(), meant.next()) else {
        let all = all.iter().map(ToString::to_string).collect::<Vec<_>>().join(" and ");
        return Err(Status::invalid_argument(format!(
            "this address is part of {all}: specify the prefix to free, with its length"
        )));
    };
    let fixed = machine.reservation(prefix).and_then(|reservation| machine.fixed_lease(reservation));
    let info = match fixed.as_ref().or(of_pool.filter(|lease| lease.prefix == prefix)) {
        Some(lease) => view::lease(replica, lease),
        None => {
            v1::LeaseInfo { fixed: true, cluster_time_ms: replica.time().as_millis(), ..Default::default() }
        }
    };
    Ok(Some((prefix, info)))
}

/// Checks that a frontend is configured, or had a session.
fn is_known(replica: &Replica, frontend: &FrontendId) -> Result<(), Status> {
    let partners = replica.machine.network().into_iter().flat_map(|n| n.relationships.iter());
    let partners = partners.flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary)).cloned();
    let known: BTreeSet<FrontendId> =
        replica.machine.sessions().map(|s| s.frontend).chain(partners).collect();
    let is_named = replica.machine.network().is_some() && replica.machine.names(frontend);
    if is_named || known.contains(frontend) {
        return Ok(());
    }
    Err(words::unknown("frontend", frontend.as_str(), known.iter().map(FrontendId::as_str)))
}

fn name(text: &str) -> Result<FrontendId, Status> {
    FrontendId::new(text).map_err(|error| Status::invalid_argument(error.to_string()))
}

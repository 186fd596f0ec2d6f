//! Adds, changes and removes host reservations, and records their previous values in the audit log.
//!
//! The leader makes one change at a time, so that the hosts that it compares and records are those that the change
//! replaces.

use std::collections::BTreeSet;
use std::sync::Arc;

use leasehold_model::host::Host;
use leasehold_proto::v1::{self, HostChange};
use leasehold_store_core::machine::{Command, HOSTS_PER_COMMAND, Outcome};
use tokio::sync::MutexGuard;
use tonic::Status;

use super::audit::summarize;
use super::audit_changes::{self, HostVersions};
use super::host_refusals::{self, Refusals, stored};
use super::limits::check_size;
use super::port_hosts;
use super::{AdminService, errors, reservations};
use crate::replica::SharedReplica;
use crate::service::audit::AuditedCall;

fn check_expected<'a>(
    expected: Option<&'a v1::Host>,
    names: impl Iterator<Item = &'a String>,
) -> Result<(), Status> {
    if expected.is_some_and(|expected| names.ne([&expected.name])) {
        return Err(Status::invalid_argument(
            "with `expected`, the request must name that host and no other",
        ));
    }
    Ok(())
}

fn check_atomic(request: &v1::PutHostsRequest) -> Result<(), Status> {
    if request.atomic && (!request.replace || request.expected.is_some()) {
        return Err(Status::invalid_argument(
            "`atomic` requires `replace`, and excludes `expected`",
        ));
    }
    if !request.atomic && !request.remove.is_empty() {
        return Err(Status::invalid_argument("`remove` requires `atomic`"));
    }
    Ok(())
}

fn check_digests(digests: &[Vec<u8>], count: usize) -> Result<(), Status> {
    if !digests.is_empty() && digests.len() != count {
        return Err(Status::invalid_argument(
            "`expected_digests` must be empty, or have one entry for each host reservation",
        ));
    }
    Ok(())
}

/// Returns the number of hosts in a valid request.
fn check_put(request: &v1::PutHostsRequest) -> Result<usize, Status> {
    let count = request.hosts.len() + request.remove.len();
    check_size(count, request)?;
    check_atomic(request)?;
    check_digests(&request.expected_digests, count)?;
    check_expected(
        request.expected.as_ref(),
        request.hosts.iter().map(|host| &host.name),
    )?;
    Ok(count)
}

pub(super) fn check(
    replica: &SharedReplica,
    request: &v1::PutHostsRequest,
) -> Result<v1::CheckHostsAnswer, Status> {
    let count = check_put(request)?;
    let mut refused = host_refusals::of_put(replica, request);
    let results = (0..count).map(|at| refused.remove(&at).unwrap_or_default());
    Ok(v1::CheckHostsAnswer {
        results: results.collect(),
    })
}

fn without_refused<T>(items: Vec<T>, refused: &Refusals) -> Vec<T> {
    let numbered = items.into_iter().enumerate();
    numbered
        .filter(|(at, _)| !refused.contains_key(at))
        .map(|(_, item)| item)
        .collect()
}

/// `refused` is in the order of the request, so each insertion restores its original position.
fn with_refused(mut answer: v1::ChangeHostsAnswer, refused: Refusals) -> v1::ChangeHostsAnswer {
    for (at, result) in refused {
        answer.results.insert(at, result);
    }
    answer
}

/// The hosts that a command writes. Their results precede those of its removals.
fn new_hosts(command: &Command) -> &[v1::Host] {
    match command {
        Command::PutHosts { hosts, .. } => hosts,
        Command::ReplaceHosts(change) => &change.put,
        Command::SwapHost(swap) => swap.host.as_slice(),
        _ => &[],
    }
}

/// The stored hosts that a command would change or remove, each with its position in `names`.
fn previous_hosts(
    replica: &SharedReplica,
    names: &[String],
    command: &Command,
) -> Vec<(usize, Arc<Host>)> {
    let mut previous = Vec::new();
    let network = {
        let machine = &replica.lock().machine;
        for (at, name) in names.iter().enumerate() {
            previous.extend(stored(machine, name).map(|old| (at, Arc::clone(old))));
        }
        machine.network().cloned()
    };

    // Most rows of a repeated import are unchanged.
    let new = new_hosts(command);
    let replacing = previous.iter().filter_map(|(at, _)| new.get(*at));
    let mut checked = network
        .map(|network| network.check_hosts(replacing))
        .unwrap_or_default()
        .into_iter();
    previous.retain(|(_, old)| !matches!(checked.next(), Some(Ok(new)) if new == **old));
    previous
}

/// The hosts that a command has just added, changed or removed. All lists are in the order of `names`.
fn changed_hosts<'n>(
    replica: &SharedReplica,
    names: &'n [String],
    before: &[Option<Arc<Host>>],
    results: &[v1::HostResult],
) -> Vec<HostVersions<'n>> {
    let machine = &replica.lock().machine;
    let mut changed = Vec::new();
    for ((name, old), result) in names.iter().zip(before).zip(results) {
        if !matches!(result.change(), HostChange::Refused | HostChange::Unchanged) {
            changed.push(HostVersions {
                name,
                old: old.clone(),
                new: machine.host_named(name).cloned(),
            });
        }
    }
    changed
}

impl AdminService {
    pub(super) async fn handle_put_hosts(
        &self,
        mut request: v1::PutHostsRequest,
        call: &mut AuditedCall,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        let count = check_put(&request)?;
        let guard = self.lock_hosts().await?;

        match self.require_upgraded() {
            Ok(()) => port_hosts::add_relays(&self.replica.lock().machine, &mut request.hosts),
            Err(refusal) if request.hosts.iter().any(|host| !host.relay.is_empty()) => {
                return Err(refusal);
            }
            Err(_) => {}
        }

        if request.keep_inventory {
            let machine = &self.replica.lock().machine;
            for host in &mut request.hosts {
                if let Some(old) = machine.host_named(&host.name) {
                    host.inventory.clone_from(&old.settings().inventory);
                }
            }
        }

        let refused = host_refusals::of_put(&self.replica, &request);
        if request.atomic && !refused.is_empty() {
            return Ok(v1::ChangeHostsAnswer {
                results: v1::HostResult::aborted(count, refused),
                waiting: Vec::new(),
            });
        }

        let mut hosts = without_refused(request.hosts, &refused);
        let names = hosts.iter().map(|host| &host.name).chain(&request.remove);
        let names = Vec::from_iter(names.cloned());
        let command = if request.atomic {
            Command::ReplaceHosts(v1::ReplaceHosts {
                put: hosts,
                remove: request.remove,
            })
        } else if request.expected.is_some() && !hosts.is_empty() {
            Command::SwapHost(Box::new(v1::SwapHost {
                expected: request.expected,
                host: hosts.pop(),
            }))
        } else {
            Command::PutHosts {
                hosts,
                replace: request.replace,
            }
        };

        let answer = self.change_hosts(guard, &names, command, call).await?;
        Ok(with_refused(answer, refused))
    }

    pub(super) async fn handle_remove_hosts(
        &self,
        request: v1::RemoveHostsRequest,
        call: &mut AuditedCall,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        check_size(request.names.len(), &request)?;
        check_digests(&request.expected_digests, request.names.len())?;
        check_expected(request.expected.as_ref(), request.names.iter())?;
        let guard = self.lock_hosts().await?;

        let refused = host_refusals::of_remove(&self.replica, &request);
        let names = without_refused(request.names, &refused);
        let command = match request.expected {
            Some(expected) if refused.is_empty() => Command::SwapHost(Box::new(v1::SwapHost {
                expected: Some(expected),
                host: None,
            })),
            _ => Command::RemoveHosts(names.clone()),
        };

        let answer = self.change_hosts(guard, &names, command, call).await?;
        Ok(with_refused(answer, refused))
    }

    /// Waits until all earlier changes to hosts have been applied or lost, and holds back later ones.
    async fn lock_hosts(&self) -> Result<MutexGuard<'_, bool>, Status> {
        self.require_leader(errors::no_quorum).await?;
        let mut is_outcome_unknown = self.changing_hosts.lock().await;

        // The last change may still be in flight. An empty command follows it in the log.
        if *is_outcome_unknown {
            self.propose(Command::RecordCalls(Vec::new())).await?;
            *is_outcome_unknown = false;
        }
        Ok(is_outcome_unknown)
    }

    /// `is_outcome_unknown` is the result of [`Self::lock_hosts`].
    async fn change_hosts(
        &self,
        mut is_outcome_unknown: MutexGuard<'_, bool>,
        names: &[String],
        command: Command,
        call: &mut AuditedCall,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        let before: Vec<Option<Arc<Host>>> = {
            let replica = self.replica.lock();
            names
                .iter()
                .map(|name| replica.machine.host_named(name).cloned())
                .collect()
        };

        // Recorded ahead of the change, since this node may not live to record its result.
        let mut previous = previous_hosts(&self.replica, names, &command);
        call.announce_previous_hosts(previous.iter().map(|(_, host)| &**host));

        *is_outcome_unknown = true;
        let results = match self.propose(command).await? {
            Outcome::Hosts(results) => results,
            other => return Err(errors::unexpected(&other)),
        };
        *is_outcome_unknown = false;
        let changes = changed_hosts(&self.replica, names, &before, &results);
        drop(is_outcome_unknown);

        if !changes.is_empty() {
            call.set_subject(&summarize(&changes, audit_changes::of_host));
        }

        previous.retain(|(at, _)| results[*at].change() != HostChange::Refused);
        call.set_previous_hosts(previous.iter().map(|(_, host)| &**host));

        let mut replica = self.replica.lock();
        let has_waits = replica
            .machine
            .waiting_reservations_above(None)
            .next()
            .is_some()
            || replica.machine.unconfirmed().1 > 0;
        let mut waiting = BTreeSet::new();
        for ((name, old), result) in names.iter().zip(&before).zip(&results) {
            if has_waits && result.change() != HostChange::Refused {
                let fixed = old
                    .iter()
                    .chain(replica.machine.host_named(name))
                    .flat_map(|host| &host.fixed);
                waiting.extend(
                    fixed
                        .copied()
                        .filter(|prefix| reservations::is_pending(&replica.machine, *prefix)),
                );
            }
        }

        let changed = Vec::from_iter(changes.iter().map(|host| host.name));
        // Full requests are part of a large import. Only log them, so that they do not flood the event log.
        if names.len() == HOSTS_PER_COMMAND {
            tracing::info!(
                event = "hosts_changed",
                "{} host reservations changed {}",
                changed.len(),
                call.by
            );
        } else if !changed.is_empty() {
            replica.record_event(
                "hosts",
                &format!("changed: {}", errors::name_list(&changed)),
                &call.by,
                false,
            );
        }
        Ok(v1::ChangeHostsAnswer {
            results,
            waiting: waiting.into_iter().map(Into::into).collect(),
        })
    }
}

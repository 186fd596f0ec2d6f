//! Lists, adds and removes host reservations.
//!
//! Limits the size of requests. The machine validates each host.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use leasehold_model::host::Host;
use leasehold_model::network::names::check_hostname;
use leasehold_proto::v1::{self, HostChange, HostRefusal};
use leasehold_store_core::machine::{Command, HOSTS_PER_COMMAND, Machine, Outcome};
use tonic::Status;

use super::limits::{check_size, prefix};
use super::scan::link_filter;
use super::{AdminService, errors, lease_loss, lines, reservations};

/// Returns one page of hosts.
pub(super) fn page(
    machine: &Machine,
    request: &v1::ListHostsRequest,
) -> Result<v1::ListHostsAnswer, Status> {
    check_size(request.names.len(), request)?;
    let at = request.at.as_ref().map(prefix).transpose()?;
    link_filter(machine, &request.link)?;

    let mut next = None;
    let mut hosts: Vec<&Arc<Host>> = Vec::new();
    if !request.names.is_empty() {
        hosts.extend(
            request
                .names
                .iter()
                .filter_map(|name| machine.host_named(name)),
        );
    } else if let Some(address) = at.filter(|at| at.is_address()) {
        hosts.extend(
            machine
                .reservations_at(address)
                .filter_map(|r| machine.host_with(r.host.as_ref()?)),
        );
    } else {
        let mut from = request.from.clone().unwrap_or_default();
        let from_file = machine
            .network()
            .and_then(|n| n.hosts.get(usize::try_from(from.of_file).ok()?..));
        hosts.extend(from_file.unwrap_or_default().iter().take(HOSTS_PER_COMMAND));
        let from_file = hosts.len();
        from.of_file += from_file as u64;
        hosts.extend(
            machine
                .hosts_after(&from.after)
                .take(HOSTS_PER_COMMAND - from_file),
        );
        if let Some(last) = hosts[from_file..].last() {
            from.after = last.name.to_string();
        }
        next = (hosts.len() == HOSTS_PER_COMMAND).then_some(from);
    }

    hosts.retain(|host| at.is_none_or(|at| host.fixed.iter().any(|fixed| fixed.overlaps(at))));
    // There may be a million answers, which are costly to convert.
    hosts.retain(|host| host.answer().is_none() || request.selects_source("lookup"));
    let mut hosts = Vec::from_iter(hosts.into_iter().map(|host| info(machine, host)));
    hosts.retain(|info| request.selects(info));
    Ok(v1::ListHostsAnswer { hosts, next })
}

pub(super) fn info(machine: &Machine, host: &Host) -> v1::HostInfo {
    v1::HostInfo {
        host: Some(host.into()),
        state: reservations::host_state(machine, host).into(),
        in_file: machine
            .network()
            .is_some_and(|network| network.host_named(&host.name).is_some()),
    }
}

fn lease_loss_reason(loss: &str) -> String {
    format!("{loss}; use --allow-lease-loss if this is intended")
}

/// The reason for rejecting each host that would take a lease from a client, by position in the request.
fn lease_losses(machine: &Machine, request: &v1::PutHostsRequest) -> BTreeMap<usize, String> {
    if request.atomic {
        return joint_lease_losses(machine, request);
    }

    let replaces = request.replace || request.expected.is_some();
    let old = |name: &str| {
        if replaces {
            machine.host_named(name).map(Arc::as_ref)
        } else {
            None
        }
    };

    // Validating a host costs more than ruling it out.
    let (positions, hosts): (Vec<_>, Vec<_>) = (0..)
        .zip(&request.hosts)
        .filter(|(_, new)| lease_loss::may_displace(machine, old(&new.name), new))
        .unzip();
    let checked = machine
        .network()
        .map(|network| network.check_hosts(hosts))
        .unwrap_or_default();

    let refusal = |new: &Host| {
        let (_, loss) =
            lease_loss::displaced(machine, old(&new.name).into_iter(), std::iter::once(new))
                .next()?;
        Some(lease_loss_reason(&loss))
    };
    positions
        .into_iter()
        .zip(checked)
        .filter_map(|(at, host)| Some((at, refusal(&host.ok()?)?)))
        .collect()
}

/// Like [`lease_losses`], but a client may keep its lease through another host of the request.
fn joint_lease_losses(machine: &Machine, request: &v1::PutHostsRequest) -> BTreeMap<usize, String> {
    let Some(network) = machine.network() else {
        return BTreeMap::new();
    };

    let names = request
        .hosts
        .iter()
        .map(|host| &host.name)
        .chain(&request.remove);
    let positions: BTreeMap<&str, usize> = names.map(String::as_str).zip(0..).collect();
    let old = positions.keys().filter_map(|name| machine.host_named(name));
    let new = network.check_hosts(&request.hosts);

    let mut losses = BTreeMap::new();
    for (host, loss) in lease_loss::displaced(machine, old.map(Arc::as_ref), new.iter().flatten()) {
        if let Some(at) = positions.get(host.name.as_str()) {
            losses.insert(*at, lease_loss_reason(&loss));
        }
    }
    losses
}

/// The reason for rejecting each host whose line has several active clients, by position in the request.
fn crowded_lines(machine: &Machine, request: &v1::PutHostsRequest) -> BTreeMap<usize, String> {
    let mut positions = Vec::new();
    let mut hosts = Vec::new();
    for (at, raw) in request
        .hosts
        .iter()
        .enumerate()
        .filter(|(_, raw)| !raw.identify_by.is_empty())
    {
        if let Some(Ok(host)) = machine
            .network()
            .and_then(|network| network.check_hosts([raw]).pop())
        {
            positions.push(at);
            hosts.push(host);
        }
    }

    let reasons = lines::check_hosts(machine, &Vec::from_iter(&hosts));
    reasons
        .into_iter()
        .map(|(at, reason)| (positions[at], reason))
        .collect()
}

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

impl AdminService {
    pub(super) async fn handle_put_hosts(
        &self,
        mut request: v1::PutHostsRequest,
        by: &str,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        let count = request.hosts.len() + request.remove.len();
        check_size(count, &request)?;
        check_atomic(&request)?;
        check_expected(
            request.expected.as_ref(),
            request.hosts.iter().map(|host| &host.name),
        )?;

        let has_zones = self
            .replica
            .lock()
            .machine
            .network()
            .is_some_and(|network| !network.to_wire().zones.is_empty());
        let mut losses = BTreeMap::new();
        if request.refuse_lease_loss {
            self.require_leader(errors::no_quorum).await?;
            losses = lease_losses(&self.replica.lock().machine, &request);
        }

        if request.keep_inventory {
            let machine = &self.replica.lock().machine;
            for host in &mut request.hosts {
                if let Some(old) = machine.host_named(&host.name) {
                    host.inventory.clone_from(&old.settings().inventory);
                }
            }
        }

        let mut crowded = crowded_lines(&self.replica.lock().machine, &request);
        let mut hosts = Vec::new();
        let mut refused = Vec::new();
        for (at, host) in request.hosts.into_iter().enumerate() {
            if host.answer.is_some() {
                refused.push((
                    at,
                    HostRefusal::Invalid,
                    "answer: only a lookup can set it".to_owned(),
                ));
                continue;
            }
            if let Some(reason) = crowded.remove(&at) {
                refused.push((at, HostRefusal::Unspecified, reason));
                continue;
            }
            match (check_hostname(&host.hostname), losses.remove(&at)) {
                (Err(why), _) if has_zones => {
                    refused.push((at, HostRefusal::Invalid, format!("hostname: {why}")))
                }
                (_, Some(loss)) => refused.push((at, HostRefusal::LeaseLoss, loss)),
                _ => hosts.push(host),
            }
        }

        if request.atomic {
            // The remaining losses are those of the removals.
            refused.extend(
                losses
                    .into_iter()
                    .map(|(at, loss)| (at, HostRefusal::LeaseLoss, loss)),
            );
            if refused.is_empty() {
                return self.replace_hosts(hosts, request.remove, by).await;
            }
            let refused = refused
                .into_iter()
                .map(|(at, cause, why)| (at, v1::HostResult::refused(cause, why)));
            return Ok(v1::ChangeHostsAnswer {
                results: v1::HostResult::aborted(count, refused.collect()),
                waiting: Vec::new(),
            });
        }

        let names: Vec<String> = hosts.iter().map(|host| host.name.clone()).collect();
        let command = if request.expected.is_some() && !hosts.is_empty() {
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

        let mut answer = self.change_hosts(&names, command, by).await?;

        // `refused` is in the order of the request, so each insertion restores its original
        // position.
        for (at, cause, refusal) in refused {
            answer
                .results
                .insert(at, v1::HostResult::refused(cause, refusal));
        }
        Ok(answer)
    }

    async fn replace_hosts(
        &self,
        put: Vec<v1::Host>,
        remove: Vec<String>,
        by: &str,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        let names = Vec::from_iter(put.iter().map(|host| &host.name).chain(&remove).cloned());
        let command = Command::ReplaceHosts(v1::ReplaceHosts { put, remove });
        self.change_hosts(&names, command, by).await
    }

    pub(super) async fn handle_remove_hosts(
        &self,
        request: v1::RemoveHostsRequest,
        by: &str,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        check_size(request.names.len(), &request)?;
        check_expected(request.expected.as_ref(), request.names.iter())?;

        let mut names = Vec::new();
        let mut refused = Vec::new();
        if request.refuse_lease_loss {
            self.require_leader(errors::no_quorum).await?;
        }
        for (at, name) in request.names.into_iter().enumerate() {
            let machine = &self.replica.lock().machine;
            let old = machine.host_named(&name).map(Arc::as_ref);
            if request.refuse_lease_loss
                && let Some((_, loss)) =
                    lease_loss::displaced(machine, old.into_iter(), std::iter::empty()).next()
            {
                refused.push((at, lease_loss_reason(&loss)));
            } else {
                names.push(name);
            }
        }

        let command = match request.expected {
            Some(expected) if refused.is_empty() => Command::SwapHost(Box::new(v1::SwapHost {
                expected: Some(expected),
                host: None,
            })),
            _ => Command::RemoveHosts(names.clone()),
        };

        let mut answer = self.change_hosts(&names, command, by).await?;
        for (at, refusal) in refused {
            answer
                .results
                .insert(at, v1::HostResult::refused(HostRefusal::LeaseLoss, refusal));
        }
        Ok(answer)
    }

    async fn change_hosts(
        &self,
        names: &[String],
        command: Command,
        by: &str,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        self.require_leader(errors::no_quorum).await?;
        let before: Vec<Option<Arc<Host>>> = {
            let replica = self.replica.lock();
            names
                .iter()
                .map(|name| replica.machine.host_named(name).cloned())
                .collect()
        };

        let results = match self.propose(command).await? {
            Outcome::Hosts(results) => results,
            other => return Err(errors::unexpected(&other)),
        };

        let mut replica = self.replica.lock();
        let has_waits = replica
            .machine
            .waiting_reservations_above(None)
            .next()
            .is_some();
        let mut waiting = BTreeSet::new();
        let mut changed = Vec::new();
        for ((name, old), result) in names.iter().zip(&before).zip(&results) {
            match result.change() {
                HostChange::Refused => continue,
                HostChange::Unchanged => {}
                _ => changed.push(name.as_str()),
            }
            if has_waits {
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

        // Full requests are part of a large import. Only log them, so that they do not flood the event log.
        if names.len() == HOSTS_PER_COMMAND {
            tracing::info!(
                event = "hosts_changed",
                "{} host reservations changed {by}",
                changed.len()
            );
        } else if !changed.is_empty() {
            replica.record_event(
                "hosts",
                &format!("changed: {}", errors::name_list(&changed)),
                by,
                false,
            );
        }
        Ok(v1::ChangeHostsAnswer {
            results,
            waiting: waiting.into_iter().map(Into::into).collect(),
        })
    }
}

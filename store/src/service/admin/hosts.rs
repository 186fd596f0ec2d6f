//! Listing, adding and removing hosts.
//!
//! Owns the bounds of requests, and the check that all programs of the cluster know hosts. The machine judges each
//! host.

use super::super::replica::{Replica, lock};
use super::{AdminService, words};
use leasehold_proto::convert;
use leasehold_proto::host::Host;
use leasehold_proto::v1::{self, HostChange};
use leasehold_proto::words::{FrontendId, Prefix};
use leasehold_store_core::machine::{Command, HOSTS_AT_ONCE, Machine, Outcome};
use prost::Message;
use std::collections::BTreeSet;
use std::sync::Arc;
use tonic::Status;

/// The largest request, in octets. Updates of leases wait behind it in the log.
const OCTETS_MAX: usize = 1 << 20;

/// Refuses a request that has too many items, or too many octets.
pub(super) fn bounded(items: usize, request: &impl Message) -> Result<(), Status> {
    let octets = request.encoded_len();
    if items <= HOSTS_AT_ONCE && octets <= OCTETS_MAX {
        return Ok(());
    }
    Err(Status::invalid_argument(format!(
        "request too large: {items} items and {octets} bytes exceed the limit of {HOSTS_AT_ONCE} items or \
         {OCTETS_MAX} bytes; split it into smaller requests"
    )))
}

/// An address or prefix of a request.
pub(super) fn prefix(raw: &v1::Prefix) -> Result<Prefix, Status> {
    convert::prefix(raw).map_err(|error| Status::invalid_argument(error.to_string()))
}

/// Refuses a change that would make the store refuse connected frontends, because they do not know hosts.
pub(super) fn need_frontends_with_hosts(replica: &Replica) -> Result<(), Status> {
    let older: BTreeSet<&str> = replica.hub.frontends_without_hosts().map(FrontendId::as_str).collect();
    if older.is_empty() {
        return Ok(());
    }
    Err(Status::failed_precondition(format!(
        "older frontends do not support these host reservations or classes: upgrade {} first",
        words::listed(&Vec::from_iter(older))
    )))
}

/// One piece of the list.
pub(super) fn piece(
    machine: &Machine,
    request: &v1::ListHostsRequest,
) -> Result<v1::ListHostsAnswer, Status> {
    bounded(request.names.len(), request)?;
    let at = request.at.as_ref().map(prefix).transpose()?;
    let mut next = None;
    let mut hosts: Vec<&Arc<Host>> = Vec::new();
    if !request.names.is_empty() {
        hosts.extend(request.names.iter().filter_map(|name| machine.host_named(name)));
    } else if let Some(address) = at.filter(|at| at.is_address()) {
        hosts.extend(machine.reservations_at(address).filter_map(|r| machine.host_with(r.host.as_ref()?)));
    } else {
        let mut from = request.from.clone().unwrap_or_default();
        let of_file = machine.network().and_then(|n| n.hosts.get(usize::try_from(from.of_file).ok()?..));
        hosts.extend(of_file.unwrap_or_default().iter().take(HOSTS_AT_ONCE));
        let of_file = hosts.len();
        from.of_file += of_file as u64;
        hosts.extend(machine.hosts_after(&from.after).take(HOSTS_AT_ONCE - of_file));
        if let Some(last) = hosts[of_file..].last() {
            from.after = last.name.to_string();
        }
        next = (hosts.len() == HOSTS_AT_ONCE).then_some(from);
    }
    hosts.retain(|host| at.is_none_or(|at| host.fixed.iter().any(|fixed| fixed.overlaps(at))));
    let info = |host: &Arc<Host>| v1::HostInfo {
        host: Some(host.as_ref().into()),
        in_file: machine.network().is_some_and(|network| network.host_named(&host.name).is_some()),
    };
    Ok(v1::ListHostsAnswer { hosts: hosts.into_iter().map(info).collect(), next })
}

impl AdminService {
    pub(super) async fn put_some_hosts(
        &self,
        request: v1::PutHostsRequest,
        by: &str,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        bounded(request.hosts.len(), &request)?;
        let names: Vec<String> = request.hosts.iter().map(|host| host.name.clone()).collect();
        self.change_hosts(&names, Command::PutHosts { hosts: request.hosts, replace: request.replace }, by)
            .await
    }

    pub(super) async fn remove_some_hosts(
        &self,
        request: v1::RemoveHostsRequest,
        by: &str,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        bounded(request.names.len(), &request)?;
        self.change_hosts(&request.names, Command::RemoveHosts(request.names.clone()), by).await
    }

    async fn change_hosts(
        &self,
        names: &[String],
        command: Command,
        by: &str,
    ) -> Result<v1::ChangeHostsAnswer, Status> {
        self.lead(words::no_quorum).await?;
        let before: Vec<Option<Arc<Host>>> = {
            let replica = lock(&self.replica);
            let older = self.older_members(&replica.machine);
            if !older.is_empty() {
                return Err(Status::failed_precondition(format!(
                    "host reservations cannot be changed until all store nodes run this release and are \
                     reachable: upgrade {} first",
                    older.join(", ")
                )));
            }
            need_frontends_with_hosts(&replica)?;
            names.iter().map(|name| replica.machine.host_named(name).cloned()).collect()
        };
        let results = match self.propose(command).await? {
            Outcome::Hosts(results) => results,
            other => return Err(words::unexpected(&other)),
        };
        let mut replica = lock(&self.replica);
        let mut waiting = BTreeSet::new();
        let mut changed = Vec::new();
        for ((name, old), result) in names.iter().zip(&before).zip(&results) {
            match result.change() {
                HostChange::Refused => continue,
                HostChange::Unchanged => {}
                _ => changed.push(name.as_str()),
            }
            let fixed = old.iter().chain(replica.machine.host_named(name)).flat_map(|host| &host.fixed);
            waiting.extend(fixed.copied().filter(|prefix| replica.machine.reservation_waits(*prefix)));
        }
        // A large import comes in full requests. These are only logged, or they would push all else out of the journal.
        if names.len() == HOSTS_AT_ONCE {
            tracing::info!(event = "hosts_changed", "{} host reservations changed {by}", changed.len());
        } else if !changed.is_empty() {
            replica.note_event("hosts", &format!("changed: {}", words::listed(&changed)), by, false);
        }
        Ok(v1::ChangeHostsAnswer { results, waiting: waiting.into_iter().map(Into::into).collect() })
    }
}

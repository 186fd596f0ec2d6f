//! Searches for clients by any identifier.
//!
//! The store looks up addresses and DUIDs directly. Anything else requires a scan of all leases and hosts, which
//! takes about 4 s per million leases.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_admin::client::AdminError;
use leasehold_admin::commands::hosts;
use leasehold_admin::commands::lease::LeaseView;
use leasehold_admin::view::prefix_text;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_config::host_cell;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_proto::v1::find_holdings_request::Of;
use leasehold_store_formats::history::ClientView;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::client::{assignments, duid_of};
use super::needle::{Match, Needle};
use crate::server::state::Console;

/// Applies to clients and hosts separately.
const RESULTS_MAX: usize = 50;
const TEXT_LEN_MAX: usize = 1000;
/// Idle timeout of the lease stream.
const IDLE_TIMEOUT: Duration = Duration::from_secs(20);

#[derive(Deserialize)]
pub(crate) struct SearchQuery {
    text: String,
}

#[derive(Serialize)]
struct ClientMatch {
    duid: String,
    by: &'static str,
    is_whole: bool,
    lease: String,
    state: String,
    link: String,
    name: Option<String>,
}

/// Search results, with exact matches ranked before partial ones.
struct Results<T> {
    exact: Vec<T>,
    partial: Vec<T>,
    /// Why the results may be incomplete.
    problem: Option<String>,
}

impl<T> Results<T> {
    fn new() -> Self {
        Self { exact: Vec::new(), partial: Vec::new(), problem: None }
    }

    /// Returns the list for this kind of match, unless it is full. One extra entry is kept to detect truncation.
    fn list_for(&mut self, hit: Match) -> Option<&mut Vec<T>> {
        Some(if hit.is_exact { &mut self.exact } else { &mut self.partial })
            .filter(|list| list.len() <= RESULTS_MAX)
    }

    fn all(self) -> impl Iterator<Item = T> {
        self.exact.into_iter().chain(self.partial)
    }
}

impl Results<ClientMatch> {
    fn add(&mut self, hit: Match, found: impl FnOnce() -> ClientMatch) {
        let Some(list) = self.list_for(hit) else { return };
        let found = found();
        match list.iter_mut().find(|known| known.duid == found.duid) {
            Some(known) if known.state != "ACTIVE" && found.state == "ACTIVE" && known.by == found.by => {
                *known = found
            }
            Some(_) => {}
            None => list.push(found),
        }
    }

    fn add_lease(&mut self, hit: Match, info: &v1::LeaseInfo) {
        self.add(hit, || {
            let LeaseView { duid, lease, state, link, fqdn, .. } = LeaseView::new(info);
            ClientMatch { duid, by: hit.by, is_whole: hit.is_exact, lease, state, link, name: fqdn }
        });
    }

    fn add_other(&mut self, by: &'static str, duid: &[u8], lease: String, state: &str, link: String) {
        let found = ClientMatch {
            duid: hex(duid),
            by,
            is_whole: true,
            lease,
            state: state.to_owned(),
            link,
            name: None,
        };
        self.add(exact(by), || found);
    }

    fn add_assignments(&mut self, by: &'static str, response: Result<v1::FindHoldingsAnswer, AdminError>) {
        let problem =
            response.as_ref().err().map(|error| format!("cannot search the lease history: {error}"));
        // Lease history is optional.
        self.problem = problem.filter(|message| !message.contains("keeps no history"));
        for assignment in response.into_iter().flat_map(|response| response.holdings).rev() {
            let holder = assignment.holder.unwrap_or_default();
            let ClientView { lease, link, .. } = ClientView::from(&holder);
            self.add_other(by, &holder.duid, lease, &assignment.end, link);
        }
    }
}

fn exact(by: &'static str) -> Match {
    Match { is_exact: true, by }
}

pub(crate) async fn search(console: &Console, query: &SearchQuery) -> Result<Value, Failure> {
    if query.text.len() > TEXT_LEN_MAX {
        return Err(Failure::usage(format!("the search text exceeds {TEXT_LEN_MAX} bytes; shorten it")));
    }
    let (needle, mut clients) = (Needle::new(&query.text), Results::new());
    if let Some(address) = needle.address {
        by_address(console, address, &mut clients).await?;
    }
    let duid = needle.bytes.as_deref().and_then(|bytes| Duid::new(bytes).ok());
    if let Some(duid) = &duid {
        by_duid(console, duid, &mut clients).await?;
    }
    if !clients.exact.iter().any(|found| ["address", "DUID"].contains(&found.by)) {
        scan_leases(console, &needle, &mut clients).await?;
    }
    let mut hosts = by_host(console, &needle, &mut clients).await?;
    let (mut seen, problem) = (BTreeSet::new(), clients.problem.take());
    let mut clients: Vec<ClientMatch> =
        clients.all().filter(|found| seen.insert(found.duid.clone())).collect();
    let more = clients.len().max(hosts.len()) > RESULTS_MAX;
    clients.truncate(RESULTS_MAX);
    hosts.truncate(RESULTS_MAX);
    // Offer a trace even without results: a client that gets no lease has no record, but is the one to trace.
    let trace = match (needle.address, duid) {
        (Some(address), _) => json!({ "by": "peer", "value": address }),
        (_, Some(duid)) if duid.looks_like_link_layer() => {
            json!({ "by": "link_layer", "value": hex(duid.as_bytes()) })
        }
        (_, Some(duid)) => json!({ "by": "duid", "value": hex(duid.as_bytes()) }),
        _ => Value::Null,
    };
    Ok(json!({ "clients": clients, "hosts": hosts, "more": more, "trace": trace, "problem": problem }))
}

pub(super) async fn lease_at(console: &Console, address: &[u8]) -> Result<Option<v1::LeaseInfo>, AdminError> {
    let request = v1::FindLeaseRequest { stale: console.stale(), address: address.to_vec() };
    match console.access.call(async |mut store| store.find_lease(request.clone()).await).await {
        Err(AdminError::NotFound { .. }) => Ok(None),
        response => response.map(Some),
    }
}

async fn by_address(
    console: &Console,
    address: Ipv6Addr,
    clients: &mut Results<ClientMatch>,
) -> Result<(), Failure> {
    if let Some(info) = lease_at(console, &address.octets()).await? {
        clients.add_lease(exact("address"), &info);
    }
    let after = address.to_bits().saturating_sub(1).to_be_bytes().to_vec();
    let request = v1::ListRegistrationsRequest { stale: console.stale(), after, ..Default::default() };
    let response =
        console.access.call(async |mut store| store.list_registrations(request.clone()).await).await?;
    if let Some(v1::RegistrationInfo { registration: Some(found), link_name, .. }) =
        response.registrations.into_iter().next()
        && found.address == address.octets()
    {
        clients.add_other("address", &found.duid, address.to_string(), "registered", link_name);
    }
    clients.add_assignments(
        "earlier address",
        assignments(console, Of::Address(address.octets().to_vec())).await,
    );
    Ok(())
}

async fn by_duid(console: &Console, duid: &Duid, clients: &mut Results<ClientMatch>) -> Result<(), Failure> {
    let duid = duid.as_bytes();
    let request = v1::ListLeasesRequest { stale: console.stale(), duid: duid.to_vec(), ..Default::default() };
    for info in console.access.leases(&request).await? {
        // The store also lists the DUIDs that end with a hardware address.
        clients.add_lease(exact(if duid_of(&info) == duid { "DUID" } else { "hardware address" }), &info);
    }
    clients.add_assignments("DUID", assignments(console, Of::Duid(duid.to_vec())).await);
    Ok(())
}

async fn scan_leases(
    console: &Console,
    needle: &Needle,
    clients: &mut Results<ClientMatch>,
) -> Result<(), Failure> {
    let request = v1::ListLeasesRequest { stale: console.stale(), ..Default::default() };
    let mut leases = console.access.call(async |mut store| store.list_leases(request.clone()).await).await?;
    let broken = |why: &str| Failure::other(format!("the search was interrupted ({why}); try again"));
    while clients.exact.len() <= RESULTS_MAX {
        let next = tokio::time::timeout(IDLE_TIMEOUT, leases.message())
            .await
            .map_err(|_| broken("timed out waiting for the store"))?;
        let Some(info) = next.map_err(|status| broken(status.message()))? else { break };
        if let Some(hit) = needle.match_lease(&info) {
            clients.add_lease(hit, &info);
        }
        // Other requests share this thread.
        tokio::task::coop::consume_budget().await;
    }
    Ok(())
}

/// Returns the matching hosts, and adds the clients using their reservations to `clients`.
async fn by_host(
    console: &Console,
    needle: &Needle,
    clients: &mut Results<ClientMatch>,
) -> Result<Vec<Value>, Failure> {
    let at =
        needle.address.map(|address| v1::Prefix { address: address.octets().to_vec(), length_bits: 128 });
    let request = v1::ListHostsRequest { stale: console.stale(), at, ..Default::default() };
    let mut results = Results::new();
    let visit = |info: v1::HostInfo| {
        let mut host = info.host.unwrap_or_default();
        host.fixed.append(&mut host.resolved);
        if let Some(hit) = needle.address.map(|_| exact("address")).or_else(|| needle.match_host(&host))
            && let Some(list) = results.list_for(hit)
        {
            list.push((hit, host));
        }
        results.exact.len() <= RESULTS_MAX
    };
    hosts::for_each(&console.access, request, visit).await?;
    let (mut shown, mut notation) = (Vec::new(), None);
    for (hit, host) in results.all().take(RESULTS_MAX + 1) {
        for prefix in &host.fixed {
            if let Some(info) =
                lease_at(console, &prefix.address).await?.filter(|info| info.host == host.name)
            {
                clients.add_lease(hit, &info);
            }
        }
        let notation = match &notation {
            Some(known) => known,
            None => notation.insert(hosts::notation(&console.access, console.stale()).await?),
        };
        let (name, reserved) = (host.name.clone(), Vec::from_iter(host.fixed.iter().map(prefix_text)));
        let values = notation
            .values(host)
            .into_iter()
            .filter(|(key, _)| !["name", "addresses", "prefixes"].contains(key));
        let settings =
            Vec::from_iter(values.map(|(key, value)| format!("{key} = {}", host_cell(key, &value))));
        shown.push(json!({ "name": name, "reserved": reserved, "settings": settings }));
    }
    Ok(shown)
}

//! Finds clients by anything that is known of them.
//!
//! The store finds an address or a DUID. For all else the leases and hosts are read through, and only what fits is kept.
//!
//! Such a scan takes about 4 s per million leases.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto::v1::find_holdings_request::Of;
use leasehold_proto::words::Duid;
use leasehold_store::history::ShownHolder;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::client::{duid_of, holdings};
use super::needle::{Fit, Needle};
use super::{Console, other, unclear};
use crate::admin::connect::AdminError;
use crate::admin::view::{LeaseView, prefix_text};
use crate::admin::{hex, hosts};
use crate::config::host_cell;
use crate::exit::Failure;

/// How many clients are shown, and how many hosts.
const FOUND_MAX: usize = 50;
const TEXT_LEN_MAX: usize = 1000;
/// How long the store may be silent while it lists leases.
const SILENCE: Duration = Duration::from_secs(20);

#[derive(Deserialize)]
pub(super) struct Asked {
    text: String,
}

#[derive(Serialize)]
struct Found {
    duid: String,
    by: &'static str,
    is_whole: bool,
    lease: String,
    state: String,
    link: String,
    name: Option<String>,
}

/// The best that was found so far: what fits whole comes before what fits in part.
struct Best<T> {
    whole: Vec<T>,
    in_part: Vec<T>,
    /// Why something may be missing.
    problem: Option<String>,
}

impl<T> Best<T> {
    fn new() -> Self {
        Self { whole: Vec::new(), in_part: Vec::new(), problem: None }
    }

    /// The list for a fit, if that has room. One more than is shown tells that there are more.
    fn room(&mut self, fit: Fit) -> Option<&mut Vec<T>> {
        Some(if fit.is_whole { &mut self.whole } else { &mut self.in_part })
            .filter(|list| list.len() <= FOUND_MAX)
    }

    fn all(self) -> impl Iterator<Item = T> {
        self.whole.into_iter().chain(self.in_part)
    }
}

impl Best<Found> {
    fn add(&mut self, fit: Fit, found: impl FnOnce() -> Found) {
        let Some(list) = self.room(fit) else { return };
        let found = found();
        match list.iter_mut().find(|known| known.duid == found.duid) {
            Some(known) if known.state != "ACTIVE" && found.state == "ACTIVE" && known.by == found.by => {
                *known = found
            }
            Some(_) => {}
            None => list.push(found),
        }
    }

    fn add_lease(&mut self, fit: Fit, info: &v1::LeaseInfo) {
        self.add(fit, || {
            let LeaseView { duid, lease, state, link, fqdn, .. } = LeaseView::of(info);
            Found { duid, by: fit.by, is_whole: fit.is_whole, lease, state, link, name: fqdn }
        });
    }

    fn add_other(&mut self, by: &'static str, duid: &[u8], lease: String, state: &str, link: String) {
        let found =
            Found { duid: hex(duid), by, is_whole: true, lease, state: state.to_owned(), link, name: None };
        self.add(whole(by), || found);
    }

    fn add_holdings(&mut self, by: &'static str, answer: Result<v1::FindHoldingsAnswer, AdminError>) {
        let problem = answer.as_ref().err().map(|error| format!("cannot search the lease history: {error}"));
        // A node need not keep a history.
        self.problem = problem.filter(|words| !words.contains("keeps no history"));
        for holding in answer.into_iter().flat_map(|answer| answer.holdings).rev() {
            let holder = holding.holder.unwrap_or_default();
            let ShownHolder { lease, link, .. } = ShownHolder::from(&holder);
            self.add_other(by, &holder.duid, lease, &holding.end, link);
        }
    }
}

fn whole(by: &'static str) -> Fit {
    Fit { is_whole: true, by }
}

pub(super) async fn search(console: &Console, asked: &Asked) -> Result<Value, Failure> {
    if asked.text.len() > TEXT_LEN_MAX {
        return Err(unclear(format!("the search text exceeds {TEXT_LEN_MAX} bytes; shorten it")));
    }
    let (needle, mut clients) = (Needle::new(&asked.text), Best::new());
    if let Some(address) = needle.address {
        by_address(console, address, &mut clients).await?;
    }
    let duid = needle.octets.as_deref().and_then(|octets| Duid::new(octets).ok());
    if let Some(duid) = &duid {
        by_duid(console, duid, &mut clients).await?;
    }
    if !clients.whole.iter().any(|found| ["address", "DUID"].contains(&found.by)) {
        read_through(console, &needle, &mut clients).await?;
    }
    let mut hosts = by_host(console, &needle, &mut clients).await?;
    let (mut seen, problem) = (BTreeSet::new(), clients.problem.take());
    let mut clients: Vec<Found> = clients.all().filter(|found| seen.insert(found.duid.clone())).collect();
    let more = clients.len().max(hosts.len()) > FOUND_MAX;
    clients.truncate(FOUND_MAX);
    hosts.truncate(FOUND_MAX);
    // A client that gets no lease is on no record, and is the one that people want to trace.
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
        answer => answer.map(Some),
    }
}

async fn by_address(console: &Console, address: Ipv6Addr, clients: &mut Best<Found>) -> Result<(), Failure> {
    if let Some(info) = lease_at(console, &address.octets()).await? {
        clients.add_lease(whole("address"), &info);
    }
    let after = address.to_bits().saturating_sub(1).to_be_bytes().to_vec();
    let request = v1::ListRegistrationsRequest { stale: console.stale(), after, ..Default::default() };
    let answer =
        console.access.call(async |mut store| store.list_registrations(request.clone()).await).await?;
    if let Some(v1::RegistrationInfo { registration: Some(found), link_name, .. }) =
        answer.registrations.into_iter().next()
        && found.address == address.octets()
    {
        clients.add_other("address", &found.duid, address.to_string(), "registered", link_name);
    }
    clients.add_holdings("earlier address", holdings(console, Of::Address(address.octets().to_vec())).await);
    Ok(())
}

async fn by_duid(console: &Console, duid: &Duid, clients: &mut Best<Found>) -> Result<(), Failure> {
    let duid = duid.as_bytes();
    let request = v1::ListLeasesRequest { stale: console.stale(), duid: duid.to_vec(), ..Default::default() };
    for info in console.access.leases(&request).await? {
        // The store also lists the DUIDs that end with a hardware address.
        clients.add_lease(whole(if duid_of(&info) == duid { "DUID" } else { "hardware address" }), &info);
    }
    clients.add_holdings("DUID", holdings(console, Of::Duid(duid.to_vec())).await);
    Ok(())
}

async fn read_through(console: &Console, needle: &Needle, clients: &mut Best<Found>) -> Result<(), Failure> {
    let request = v1::ListLeasesRequest { stale: console.stale(), ..Default::default() };
    let mut leases = console.access.call(async |mut store| store.list_leases(request.clone()).await).await?;
    let broken = |why: &str| other(format!("the search was interrupted ({why}); try again"));
    while clients.whole.len() <= FOUND_MAX {
        let next = tokio::time::timeout(SILENCE, leases.message())
            .await
            .map_err(|_| broken("timed out waiting for the store"))?;
        let Some(info) = next.map_err(|status| broken(status.message()))? else { break };
        if let Some(fit) = needle.in_lease(&info) {
            clients.add_lease(fit, &info);
        }
        // Other requests share this thread.
        tokio::task::coop::consume_budget().await;
    }
    Ok(())
}

/// The hosts that fit. The clients that have their addresses are added to `clients`.
async fn by_host(
    console: &Console,
    needle: &Needle,
    clients: &mut Best<Found>,
) -> Result<Vec<Value>, Failure> {
    let at =
        needle.address.map(|address| v1::Prefix { address: address.octets().to_vec(), length_bits: 128 });
    let request = v1::ListHostsRequest { stale: console.stale(), at, ..Default::default() };
    let mut best = Best::new();
    let take = |info: v1::HostInfo| {
        let host = info.host.unwrap_or_default();
        if let Some(fit) = needle.address.map(|_| whole("address")).or_else(|| needle.in_host(&host))
            && let Some(list) = best.room(fit)
        {
            list.push((fit, host));
        }
        best.whole.len() <= FOUND_MAX
    };
    hosts::list::each(&console.access, request, take).await?;
    let (mut shown, mut notation) = (Vec::new(), None);
    for (fit, host) in best.all().take(FOUND_MAX + 1) {
        for prefix in &host.fixed {
            if let Some(info) =
                lease_at(console, &prefix.address).await?.filter(|info| info.host == host.name)
            {
                clients.add_lease(fit, &info);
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

//! Searches for clients by any identifier, and lists each client once.

use std::collections::BTreeSet;

use leasehold_admin::commands::lease::LeaseView;
use leasehold_admin::commands::{find, hosts};
use leasehold_admin::view::{address, prefix_text};
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_config::host_cell;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use leasehold_store_formats::history::ClientView;
use leasehold_store_formats::search::Needle;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use crate::server::state::Console;

/// Applies to clients and hosts separately.
const RESULTS_MAX: usize = 50;
/// Larger, because a client can have several leases.
const RECORDS_MAX: u32 = 200;

#[derive(Deserialize)]
pub(crate) struct SearchQuery {
    text: String,
}

#[derive(Serialize)]
struct ClientMatch {
    duid: String,
    by: String,
    is_whole: bool,
    lease: String,
    state: String,
    link: String,
    name: Option<String>,
}

pub(crate) async fn search(console: &Console, query: &SearchQuery) -> Result<Value, Failure> {
    let request = v1::SearchRequest {
        stale: console.stale(),
        text: query.text.clone(),
        partial: false,
        limit: RECORDS_MAX,
    };
    let mut answer = find::search(&console.access, &request).await?;
    if answer.results.is_empty() && answer.history.as_ref().is_none_or(|found| found.holdings.is_empty()) {
        answer = find::search(&console.access, &v1::SearchRequest { partial: true, ..request }).await?;
    }
    let (mut clients, mut hosts) = (Vec::new(), Vec::new());
    for v1::SearchResult { record, matched_by: by, partial } in answer.results {
        let is_whole = !partial;
        match record {
            Some(Record::Lease(info)) => {
                let LeaseView { duid, lease, state, link, fqdn: name, .. } = LeaseView::new(&info);
                clients.push(ClientMatch { duid, by, is_whole, lease, state, link, name });
            }
            Some(Record::Registration(info)) => {
                let (found, link) = (info.registration.unwrap_or_default(), info.link_name);
                let lease = address(&found.address).map(|address| address.to_string()).unwrap_or_default();
                let (duid, state) = (hex(&found.duid), "registered".to_owned());
                clients.push(ClientMatch { duid, by, is_whole, lease, state, link, name: None });
            }
            Some(Record::Host(info)) => hosts.extend(info.host),
            None => {}
        }
    }
    clients.sort_by_key(|client| client.state != "ACTIVE");
    let history = answer.history.unwrap_or_default();
    for v1::Holding { holder, end: state, .. } in history.holdings.into_iter().rev() {
        let ClientView { duid, lease, link, .. } = ClientView::from(&holder.unwrap_or_default());
        clients.push(ClientMatch {
            duid,
            by: "history".to_owned(),
            is_whole: true,
            lease,
            state,
            link,
            name: None,
        });
    }
    let mut seen = BTreeSet::new();
    clients.retain(|client| seen.insert(client.duid.clone()));
    let more = answer.more || history.more || clients.len().max(hosts.len()) > RESULTS_MAX;
    clients.truncate(RESULTS_MAX);
    hosts.truncate(RESULTS_MAX);
    let (hosts, trace) = (describe_hosts(console, hosts).await?, trace_target(&Needle::new(&query.text)));
    let problem = (!answer.history_error.is_empty())
        .then(|| format!("cannot search the lease history: {}", answer.history_error));
    Ok(json!({ "clients": clients, "hosts": hosts, "more": more, "trace": trace, "problem": problem }))
}

/// A trace is offered even without results: a client that gets no lease has no record, but is the one to trace.
fn trace_target(needle: &Needle) -> Value {
    match (needle.prefix(), Duid::new(needle.bytes())) {
        (Some(prefix), _) => json!({ "by": "peer", "value": prefix.ip() }),
        (_, Ok(duid)) => {
            let by = if duid.looks_like_link_layer() { "link_layer" } else { "duid" };
            json!({ "by": by, "value": hex(duid.as_bytes()) })
        }
        _ => Value::Null,
    }
}

async fn describe_hosts(console: &Console, found: Vec<v1::Host>) -> Result<Vec<Value>, Failure> {
    if found.is_empty() {
        return Ok(Vec::new());
    }
    let notation = hosts::notation(&console.access, console.stale()).await?;
    let describe = |host: v1::Host| {
        let name = host.name.clone();
        let reserved = Vec::from_iter(host.fixed.iter().chain(&host.resolved).map(prefix_text));
        let values = notation
            .values(host)
            .into_iter()
            .filter(|(key, _)| !["name", "addresses", "prefixes"].contains(key));
        let settings =
            Vec::from_iter(values.map(|(key, value)| format!("{key} = {}", host_cell(key, &value))));
        json!({ "name": name, "reserved": reserved, "settings": settings })
    };
    Ok(found.into_iter().map(describe).collect())
}

//! Turns a lease into a host reservation.

use axum::Json;
use axum::response::IntoResponse;
use leasehold_admin::client::StoreAccess;
use leasehold_admin::commands::find::search;
use leasehold_admin::commands::hosts::derived_name;
use leasehold_admin::commands::lease::LeaseView;
use leasehold_config::HostNotation;
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::hosts::{self, HostOutcome, HostReservation};
use super::leases;
use crate::call::Call;
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    let summary =
        "Reserves an active lease for its client, adding to the client's reservation if it has one.";
    vec![
        Route::new("POST /v1/leases/{address}/reservation", summary, reserve)
            .calls(&["Admin/PutHosts"])
            .query::<ReserveQuery>()
            .query::<leases::ExpectedClient>()
            .returns::<ReservedLease>(),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct ReserveQuery {
    /// The name of a new reservation. By default it is derived from the client's name or DUID.
    name: Option<String>,
}

#[derive(Serialize, JsonSchema)]
struct ReservedLease {
    #[serde(flatten)]
    outcome: HostOutcome,
    /// `null` if someone else has already removed it.
    host: Option<HostReservation>,
}

async fn reserve(call: Call) -> Result<impl IntoResponse, Problem> {
    let (ReserveQuery { name }, access) = (call.query()?, &call.access);
    let info = leases::find(&call, false).await?;
    let (view, lease) = (LeaseView::new(&info), info.lease.unwrap_or_default());
    if lease.state() != v1::LeaseState::Active {
        return Err(Problem::refused(format!(
            "the lease of {} has ended; add a host reservation instead",
            view.lease
        )));
    }
    let duid = lease.binding.unwrap_or_default().duid;
    let new = v1::Host { link: view.link.clone(), duid, ..Default::default() };
    let expected = existing(access, &view).await?;
    let mut host = match expected.clone() {
        Some(old) => old,
        None => v1::Host { name: free_name(access, name.clone(), &view, &new).await?, ..new },
    };
    let missing =
        lease.prefix.filter(|prefix| !host.fixed.contains(prefix) && !host.resolved.contains(prefix));
    // A reservation for a port or for all links also serves other clients or links.
    let is_shared = host.link.is_empty() || host.duid.is_empty() && host.link_layer.is_empty();
    if missing.is_some() && is_shared || name.is_some_and(|name| name != host.name) {
        return Err(Problem::refused(format!(
            "the client matches host `{}`; edit that reservation instead",
            host.name
        )));
    }
    let mut outcome = HostOutcome::default();
    if let Some(prefix) = missing {
        host.fixed.push(prefix);
        let request = v1::PutHostsRequest {
            hosts: vec![host.clone()],
            replace: false,
            refuse_lease_loss: true,
            expected,
        };
        let answer = access.call(async |mut store| store.put_hosts(request.clone()).await).await?;
        outcome = HostOutcome::new(access, answer).await?;
    }
    let stored = Vec::from_iter(hosts::find(access, &host.name, false).await?);
    Ok(Json(ReservedLease { outcome, host: HostReservation::all(access, false, stored).await?.pop() }))
}

/// The reservation that the client matches. A new one would override it, and so take away its addresses and options.
async fn existing(access: &StoreAccess, lease: &LeaseView) -> Result<Option<v1::Host>, Problem> {
    // In order of precedence.
    let identifiers = [
        ("duid", Some(&lease.duid)),
        ("link_layer", lease.mac.as_ref()),
        ("subscriber_id", lease.subscriber_id.as_ref()),
        ("remote_id", lease.remote_id.as_ref()),
        ("interface_id", lease.interface_id.as_ref()),
    ];
    let (mut client, mut notation, mut found) = (v1::Host::default(), HostNotation::new(&[]), Vec::new());
    for (key, text) in identifiers {
        // No reservation can have a value that is invalid or this long.
        let Some(text) =
            text.filter(|text| text.len() < 1000 && notation.set(&mut client, key, text).is_ok())
        else {
            continue;
        };
        let request = v1::SearchRequest { text: text.clone(), limit: 1000, ..Default::default() };
        found.extend(search(access, &request).await?.results);
    }
    let fits = |wanted: &[u8], seen: &[u8]| wanted.is_empty() || wanted == seen;
    let hosts = found.into_iter().filter_map(|result| match result.record? {
        Record::Host(info) => info.host,
        _ => None,
    });
    let matching = hosts.filter(|host| {
        fits(host.link.as_bytes(), lease.link.as_bytes())
            && host.iaid.is_none_or(|iaid| iaid == lease.iaid)
            && fits(&host.duid, &client.duid)
            && (fits(&host.link_layer, &client.link_layer)
                || host.other_link_layers.contains(&client.link_layer))
            && fits(&host.subscriber_id, &client.subscriber_id)
            && fits(&host.remote_id, &client.remote_id)
            && fits(&host.interface_id, &client.interface_id)
    });
    Ok(matching.min_by_key(|host| (host.duid.is_empty(), host.link_layer.is_empty(), host.link.is_empty())))
}

/// Clients choose their own names, so those need not be unique.
async fn free_name(
    access: &StoreAccess,
    given: Option<String>,
    lease: &LeaseView,
    host: &v1::Host,
) -> Result<String, Problem> {
    let hostname = lease.fqdn.as_ref().and_then(|name| name.split('.').next()).unwrap_or_default().to_owned();
    let readable = derived_name(&v1::Host { hostname, link: String::new(), ..host.clone() });
    let names = if given.is_some() { [given, None] } else { [readable, derived_name(host)] };
    for name in names.into_iter().flatten() {
        if hosts::find(access, &name, false).await?.is_none() {
            return Ok(name);
        }
    }
    Err(Problem::refused("another host has this name; choose a different `name`"))
}

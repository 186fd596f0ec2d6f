//! The client details page: leases, registrations and history.

use leasehold_admin::client::AdminError;
use leasehold_admin::commands::history::is_reportable;
use leasehold_admin::commands::lease::{LeaseView, path_of};
use leasehold_admin::commands::registrations;
use leasehold_admin::selectors::parse_duid;
use leasehold_common::exit::Failure;
use leasehold_proto::v1;
use leasehold_proto::v1::find_holdings_request::Of;
use leasehold_store_formats::history::{ClientView, format_timestamp};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::server::state::Console;

#[derive(Deserialize)]
pub(crate) struct ClientQuery {
    duid: String,
}

pub(crate) async fn show(console: &Console, query: &ClientQuery) -> Result<Value, Failure> {
    let (stale, duid) =
        (console.stale(), parse_duid(&query.duid).map_err(Failure::usage)?.as_bytes().to_vec());
    let selection = v1::ListLeasesRequest { stale, duid: duid.clone(), ..Default::default() };
    let mut leases = console.access.leases(&selection).await?;
    // If the DUID looks like a hardware address, the store also returns suffix matches.
    leases.retain(|info| duid_of(info) == duid);
    let request = v1::ListRegistrationsRequest { stale, duid: duid.clone(), ..Default::default() };
    let registrations = registrations::list(&console.access, request).await?;
    // Lease history is optional, so show the leases even without it.
    let history = match assignments(console, Of::Duid(duid)).await {
        Ok(response) => history(&response),
        Err(error) => json!({ "problem": error.to_string(), "holdings": [] }),
    };
    let leases = leases.iter().map(|info| json!({ "record": LeaseView::new(info), "path": path_of(info) }));
    Ok(json!({ "leases": Vec::from_iter(leases), "registrations": registrations, "history": history }))
}

async fn assignments(console: &Console, of: Of) -> Result<v1::FindHoldingsAnswer, AdminError> {
    let request = v1::FindHoldingsRequest { stale: console.stale(), of: Some(of), during: None };
    console.access.call(async |mut store| store.find_holdings(request.clone()).await).await
}

fn history(response: &v1::FindHoldingsAnswer) -> Value {
    let assignments = response.holdings.iter().rev().map(|assignment| {
        json!({
            "from": format_timestamp(assignment.from_unix_ms),
            "until": format_timestamp(assignment.until_unix_ms),
            "end": assignment.end,
            "holder": ClientView::from(&assignment.holder.clone().unwrap_or_default()),
        })
    });
    let gaps = response.missing.iter().filter(|gap| is_reportable(gap)).chain(&response.outages);
    json!({
        "holdings": Vec::from_iter(assignments),
        "more": response.more,
        "begins": format_timestamp(response.recorded_from_unix_ms),
        "gaps": Vec::from_iter(gaps.map(|gap| [gap.from_unix_ms, gap.until_unix_ms].map(format_timestamp))),
    })
}

pub(super) fn duid_of(info: &v1::LeaseInfo) -> &[u8] {
    info.lease.as_ref().and_then(|lease| lease.binding.as_ref()).map_or(&[], |binding| &binding.duid)
}

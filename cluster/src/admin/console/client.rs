//! All that the store knows of one client.

use leasehold_proto::lease::Lease;
use leasehold_proto::v1;
use leasehold_proto::v1::find_holdings_request::Of;
use leasehold_store::history::{ShownHolder, moment_text, relay_path};
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Console, unclear};
use crate::admin::connect::AdminError;
use crate::admin::view::LeaseView;
use crate::admin::{parse_duid, registrations};
use crate::exit::Failure;

#[derive(Deserialize)]
pub(super) struct Asked {
    duid: String,
}

pub(super) async fn show(console: &Console, asked: &Asked) -> Result<Value, Failure> {
    let (stale, duid) = (console.stale(), parse_duid(&asked.duid).map_err(unclear)?.as_bytes().to_vec());
    let of_client = v1::ListLeasesRequest { stale, duid: duid.clone(), ..Default::default() };
    let mut leases = console.access.leases(&of_client).await?;
    // The store also lists clients whose DUIDs only end so, if it looks like a hardware address.
    leases.retain(|info| duid_of(info) == duid);
    let request = v1::ListRegistrationsRequest { stale, duid: duid.clone(), ..Default::default() };
    let registrations = registrations::list(&console.access, request).await?;
    // A node need not keep a history, and the leases are worth showing without it.
    let history = match holdings(console, Of::Duid(duid)).await {
        Ok(answer) => history(&answer),
        Err(error) => json!({ "problem": error.to_string(), "holdings": [] }),
    };
    let leases = leases.iter().map(|info| {
        let holder = v1::Holder { path: path_of(info), ..Default::default() };
        json!({ "record": LeaseView::of(info), "path": ShownHolder::from(&holder) })
    });
    Ok(json!({ "leases": Vec::from_iter(leases), "registrations": registrations, "history": history }))
}

pub(super) async fn holdings(console: &Console, of: Of) -> Result<v1::FindHoldingsAnswer, AdminError> {
    let request = v1::FindHoldingsRequest { stale: console.stale(), of: Some(of), during: None };
    console.access.call(async |mut store| store.find_holdings(request.clone()).await).await
}

fn history(answer: &v1::FindHoldingsAnswer) -> Value {
    let holdings = answer.holdings.iter().rev().map(|holding| {
        json!({
            "from": moment_text(holding.from_unix_ms),
            "until": moment_text(holding.until_unix_ms),
            "end": holding.end,
            "holder": ShownHolder::from(&holding.holder.clone().unwrap_or_default()),
        })
    });
    let gaps = answer.missing.iter().filter(|gap| crate::admin::history::is_told(gap)).chain(&answer.outages);
    json!({
        "holdings": Vec::from_iter(holdings),
        "more": answer.more,
        "begins": moment_text(answer.recorded_from_unix_ms),
        "gaps": Vec::from_iter(gaps.map(|gap| [gap.from_unix_ms, gap.until_unix_ms].map(moment_text))),
    })
}

pub(super) fn duid_of(info: &v1::LeaseInfo) -> &[u8] {
    info.lease.as_ref().and_then(|lease| lease.binding.as_ref()).map_or(&[], |binding| &binding.duid)
}

/// The relay and port by which the client was last heard.
pub(super) fn path_of(info: &v1::LeaseInfo) -> Option<v1::RelayPath> {
    relay_path::of(Lease::try_from(info.lease.as_ref()?).ok()?.extra?.relay()?)
}

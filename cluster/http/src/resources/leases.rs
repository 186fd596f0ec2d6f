//! Lists, exports and ends leases.

use std::net::Ipv6Addr;

use axum::Json;
use axum::response::IntoResponse;
use futures::stream;
use leasehold_client::hosts::value_cell;
use leasehold_client::lease::{self, parse_quarantine_ms};
use leasehold_client::selectors::{parse_duid, parse_mac, parse_with_length};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_store_formats::lease::ClientLease;
use schemars::JsonSchema;
use serde::de::IntoDeserializer;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::json;

use super::spreadsheet;
use crate::call::{self, Call, Page, Stale};
use crate::problem::Problem;
use crate::route::Route;

const COLUMNS: [&str; 16] = [
    "address",
    "state",
    "link",
    "pool",
    "host",
    "duid",
    "iaid",
    "mac",
    "fqdn",
    "valid_until",
    "client_last_contact",
    "frontend",
    "relay",
    "interface_id",
    "remote_id",
    "subscriber_id",
];

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/leases", "Lists leases in address order.", list)
            .calls(&["Admin/ListLeases"])
            .query::<Filter>()
            .query::<Paging>()
            .returns::<ClientLeasePage>(),
        Route::new(
            "GET /v1/leases.csv",
            "Exports a consistent snapshot of the leases.",
            export,
        )
        .calls(&["Admin/PageLeases"])
        .query::<Filter>()
        .produces("text/csv"),
        Route::new(
            "GET /v1/leases/{address}",
            "Returns the lease that contains an address.",
            get,
        )
        .calls(&["Admin/FindLease"])
        .query::<Stale>()
        .returns::<ClientLease>(),
        Route::new(
            "POST /v1/leases/{address}/end",
            "Ends a lease. The client finds out at its next Renew.",
            end,
        )
        .calls(&["Admin/EndLease"])
        .query::<ExpectedClient>()
        .returns::<ClientLease>(),
        Route::new(
            "POST /v1/leases/{address}/quarantine",
            "Ends a lease and keeps its address out of use.",
            quarantine,
        )
        .calls(&["Admin/QuarantineLease"])
        .query::<ExpectedClient>()
        .query::<QuarantineQuery>()
        .returns::<ClientLease>(),
        Route::new(
            "POST /v1/leases/{address}/unquarantine",
            "Releases an address from quarantine.",
            unquarantine,
        )
        .calls(&["Admin/UnquarantineLease"])
        .query::<ExpectedClient>()
        .returns::<ClientLease>(),
        Route::new(
            "POST /v1/leases/{address}/free",
            "Frees a lease, at the risk of a duplicate assignment.",
            free,
        )
        .calls(&["Admin/FreeLease"])
        .query::<ExpectedClient>()
        .query::<FreeQuery>()
        .returns::<ClientLease>(),
    ]
}

#[derive(Serialize, JsonSchema)]
struct ClientLeasePage {
    #[serde(flatten)]
    page: Page<ClientLease>,
    /// The number of leases on all pages. Null unless `count` is true.
    total: Option<u64>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct Filter {
    link: Option<String>,
    pool: Option<String>,
    /// `ended` selects all states but `active`.
    #[serde(deserialize_with = "any_case")]
    state: Option<State>,
    /// `na` for addresses, `pd` for delegated prefixes.
    #[serde(deserialize_with = "any_case")]
    kind: Option<Kind>,
    /// A MAC address in any common notation.
    mac: Option<String>,
    duid: Option<String>,
    stale: bool,
}

/// Also accepts the spelling of the command line's tables, such as `PENDING-FREE`.
fn any_case<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    from: D,
) -> Result<Option<T>, D::Error> {
    let name = String::deserialize(from)?.to_lowercase().replace('-', "_");
    T::deserialize(name.into_deserializer()).map(Some)
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum Kind {
    Na = v1::IaKind::Na as isize,
    Pd = v1::IaKind::Pd as isize,
}

#[derive(Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
#[schemars(inline)]
enum State {
    Active = v1::LeaseState::Active as isize,
    Expired = v1::LeaseState::Expired as isize,
    Released = v1::LeaseState::Released as isize,
    PendingFree = v1::LeaseState::PendingFree as isize,
    Free = v1::LeaseState::Free as isize,
    FreeBackup = v1::LeaseState::FreeBackup as isize,
    Abandoned = v1::LeaseState::Abandoned as isize,
    Reset = v1::LeaseState::Reset as isize,
    Ended = 0,
}

#[derive(Deserialize, JsonSchema)]
struct Paging {
    #[schemars(range(min = 1, max = call::LIMIT_MAX))]
    limit: Option<u32>,
    cursor: Option<String>,
    /// Also returns `total`, which takes a scan of all leases.
    #[serde(default)]
    count: bool,
}

/// Parses an optional query parameter. The error starts with its name.
pub(super) fn parameter<T>(
    name: &str,
    text: Option<String>,
    parse: fn(&str) -> Result<T, String>,
) -> Result<Option<T>, Problem> {
    text.as_deref()
        .map(parse)
        .transpose()
        .map_err(|why| Problem::invalid(format!("{name}: {why}")))
}

fn selection(call: &Call) -> Result<v1::ListLeasesRequest, Problem> {
    let Filter {
        link,
        pool,
        state,
        kind,
        mac,
        duid,
        stale,
    } = call.query()?;
    let mac = parameter("mac", mac, parse_mac)?
        .map(|mac| mac.0)
        .unwrap_or_default();
    let duid = parameter("duid", duid, parse_duid)?
        .map(|duid| duid.as_bytes().to_vec())
        .unwrap_or_default();

    Ok(v1::ListLeasesRequest {
        stale,
        link: link.unwrap_or_default(),
        pool: pool.unwrap_or_default(),
        duid,
        mac,
        ended: matches!(state, Some(State::Ended)),
        state: state.map_or(0, |state| state as i32),
        kind: kind.map_or(0, |kind| kind as i32),
        ..Default::default()
    })
}

/// A cursor is the last address of a page, so any node can continue from it.
async fn list(call: Call) -> Result<impl IntoResponse, Problem> {
    let Paging {
        limit,
        cursor,
        count,
    } = call.query()?;
    let limit = call::limit(limit)?;
    let after = cursor.as_deref().map(call::position).transpose()?;
    let after = parameter("cursor", after, |text| {
        text.parse::<Prefix>().map_err(|why| why.to_string())
    })?;
    let request = v1::ListLeasesRequest {
        after: after.map(Into::into),
        // One lease more than the limit shows whether there is another page.
        limit: u32::try_from(limit + 1).unwrap_or(0),
        ..selection(&call)?
    };

    let page = call.access.call(async |mut store| {
        let mut stream = store.list_leases(request.clone()).await?.into_inner();
        let mut items = Vec::new();
        while let Some(info) = stream.message().await? {
            items.push(ClientLease::from(&info));
        }
        Ok(tonic::Response::new(items))
    });
    let mut items = page.await?;

    let next_cursor = (items.len() > limit).then(|| call::cursor(&items[limit - 1].address));
    items.truncate(limit);

    let mut total = None;
    if count {
        let request = v1::PageLeasesRequest {
            selection: Some(selection(&call)?),
            page_size: 1,
            page_token: Vec::new(),
        };
        let page = call
            .access
            .call(async |mut store| store.page_leases(request.clone()).await)
            .await?;
        total = Some(page.total);
    }

    Ok(Json(ClientLeasePage {
        page: Page { items, next_cursor },
        total,
    }))
}

async fn export(call: Call) -> Result<impl IntoResponse, Problem> {
    let pages = call.access.pages(&selection(&call)?);
    let rows = stream::try_unfold(pages, |mut pages| async move {
        let page = pages.next().await;
        page.map(|page| Some((page?.leases.iter().map(cells).collect(), pages)))
    });
    spreadsheet::download("leases.csv", COLUMNS, rows).await
}

fn cells(info: &v1::LeaseInfo) -> [String; COLUMNS.len()] {
    let lease = json!(ClientLease::from(info));
    COLUMNS.map(|key| value_cell(&lease[key]))
}

/// The address in the path, with its prefix length or 0.
fn target(call: &Call) -> Result<(Ipv6Addr, u32), Problem> {
    parse_with_length(call.path())
        .map_err(|why| Problem::invalid(format!("`{}`: {why}", call.path())))
}

#[derive(Deserialize, JsonSchema)]
pub(super) struct ExpectedClient {
    /// Refuse the request if the lease no longer belongs to this client.
    duid: Option<String>,
}

pub(super) async fn find(call: &Call, stale: bool) -> Result<v1::LeaseInfo, Problem> {
    let request = v1::FindLeaseRequest {
        stale,
        address: target(call)?.0.octets().to_vec(),
    };
    let expected = parameter("duid", call.query::<ExpectedClient>()?.duid, parse_duid)?;

    let info = call
        .access
        .call(async |mut store| store.find_lease(request.clone()).await)
        .await?;

    let holder = info
        .lease
        .as_ref()
        .and_then(|lease| Some(lease.binding.as_ref()?.duid.as_slice()));
    if expected.is_some_and(|duid| holder != Some(duid.as_bytes())) {
        return Err(Problem::refused(format!(
            "{} is now leased to another client",
            call.path()
        )));
    }
    Ok(info)
}

async fn check_client(call: &Call) -> Result<(), Problem> {
    if call.query::<ExpectedClient>()?.duid.is_some() {
        find(call, false).await?;
    }
    Ok(())
}

async fn get(call: Call) -> Result<Json<ClientLease>, Problem> {
    let Stale { stale } = call.query()?;
    let info = find(&call, stale).await?;
    Ok(Json(ClientLease::from(&info)))
}

/// The address in the path, provided that it still belongs to the expected client.
async fn checked_address(call: &Call) -> Result<Ipv6Addr, Problem> {
    check_client(call).await?;
    Ok(target(call)?.0)
}

async fn end(call: Call) -> Result<Json<ClientLease>, Problem> {
    let address = checked_address(&call).await?;
    let info = lease::end(&call.access, address).await?;
    Ok(Json(ClientLease::from(&info)))
}

#[derive(Deserialize, JsonSchema)]
struct QuarantineQuery {
    /// A duration such as `7d`, or `ever`. The default is the pool's `decline_quarantine`.
    #[serde(rename = "for")]
    duration: Option<String>,
}

async fn quarantine(call: Call) -> Result<Json<ClientLease>, Problem> {
    let for_ms = parameter(
        "for",
        call.query::<QuarantineQuery>()?.duration,
        parse_quarantine_ms,
    )?;
    let address = checked_address(&call).await?;
    let info = lease::quarantine(&call.access, address, for_ms).await?;
    Ok(Json(ClientLease::from(&info)))
}

async fn unquarantine(call: Call) -> Result<Json<ClientLease>, Problem> {
    let address = checked_address(&call).await?;
    let info = lease::unquarantine(&call.access, address).await?;
    Ok(Json(ClientLease::from(&info)))
}

#[derive(Deserialize, JsonSchema)]
struct FreeQuery {
    /// Confirms that no client is using the address.
    #[serde(default)]
    confirm: bool,
}

async fn free(call: Call) -> Result<Json<ClientLease>, Problem> {
    let (address, prefix_length) = target(&call)?;
    if !call.query::<FreeQuery>()?.confirm {
        return Err(Problem::unconfirmed(format!(
            "if a client is still using {address}, it may be assigned twice"
        )));
    }

    check_client(&call).await?;
    let request = v1::FreeLeaseRequest {
        address: address.octets().to_vec(),
        prefix_length,
    };
    let freed = call
        .access
        .call(async |mut store| store.free_lease(request.clone()).await)
        .await?;
    Ok(Json(ClientLease::from(&freed)))
}

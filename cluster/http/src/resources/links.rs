//! Links. Changing one edits the network's source and applies the result like any other file.

use std::collections::BTreeMap;

use axum::Json;
use axum::response::IntoResponse;
use leasehold_admin::client::AdminError;
use leasehold_admin::commands::network::fetch_version;
use leasehold_admin::view::prefix_text;
use leasehold_config::parser::check_upload_size;
use leasehold_config::{NetworkConfig, edit_link, written_link};
use leasehold_proto::v1;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::network_change::{Draft, Edit, NetworkChange, Source, apply, change_route, invalid_file};
use crate::call::{Call, Page, Stale, blocking, cursor, limit, position};
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new("GET /v1/links", "Lists the links by name.", list)
            .calls(&["Admin/ShowNetwork"])
            .query::<ListQuery>()
            .returns::<Page<LinkSummary>>(),
        Route::new("GET /v1/links/{name}", "Returns a link and its pools as they are written.", get)
            .calls(&["Admin/ShowNetworkSource"])
            .query::<Stale>()
            .returns::<LinkTable>(),
        change_route(Route::new("PUT /v1/links/{name}", "Adds or replaces a link and its pools.", put))
            .body::<LinkTable>(),
        change_route(Route::new("DELETE /v1/links/{name}", "Removes a link and its pools.", delete)),
    ]
}

/// The keys of a `[[link]]` in the network file. `pool` lists all of its pools.
#[derive(Deserialize, JsonSchema)]
#[schemars(example = serde_json::json!({ "prefixes": ["2001:db8:7::/64"], "pool": [{ "addresses": "2001:db8:7::/64" }] }))]
struct LinkTable(Map<String, Value>);

#[derive(JsonSchema, Serialize)]
struct LinkSummary {
    name: String,
    prefixes: Vec<String>,
    /// The names of its pools.
    pools: Vec<String>,
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct ListQuery {
    /// The maximum number of items.
    limit: Option<u32>,
    /// The previous page's `next_cursor`.
    cursor: Option<String>,
    /// Allows a possibly outdated answer, which needs no quorum.
    stale: bool,
}

async fn list(call: Call) -> Result<Json<Page<LinkSummary>>, Problem> {
    let query: ListQuery = call.query()?;
    let first: String = query.cursor.as_deref().map(position).transpose()?.unwrap_or_default();
    let network = match fetch_version(&call.access, 0, query.stale).await {
        Err(AdminError::NotFound { .. }) => v1::Network::default(),
        network => network?,
    };
    let mut links = BTreeMap::new();
    for v1::Link { name, prefixes, .. } in network.links.into_iter().filter(|link| link.name >= first) {
        let prefixes = prefixes.iter().map(prefix_text).collect();
        links.insert(name.clone(), LinkSummary { name, prefixes, pools: Vec::new() });
    }
    for pool in network.pools {
        links.entry(pool.link).and_modify(|link| link.pools.push(pool.name));
    }
    let mut links = links.into_values();
    let items = links.by_ref().take(limit(query.limit)?).collect();
    Ok(Json(Page { items, next_cursor: links.next().map(|link| cursor(&link.name)) }))
}

async fn get(call: Call) -> Result<impl IntoResponse, Problem> {
    let source = Source::fetch(&call.access, 0, call.query::<Stale>()?.stale).await?;
    let name = call.path().to_owned();
    let link = blocking(move || written_link(&source.files, &name)).await?.map_err(Problem::refused)?;
    Ok((source.tag.header(), Json(link.ok_or_else(|| missing(call.path()))?)))
}

async fn put(call: Call) -> Result<Json<NetworkChange>, Problem> {
    // A forgotten body must not empty the link.
    if call.body.trim_ascii().is_empty() {
        return Err(Problem::invalid("the body is empty; send the link as a JSON object"));
    }
    check_upload_size([&*String::from_utf8_lossy(&call.body)]).map_err(Problem::invalid)?;
    let LinkTable(link) = call.json()?;
    apply(&call, async || draft(&call, Some(link.clone())).await).await
}

async fn delete(call: Call) -> Result<Json<NetworkChange>, Problem> {
    apply(&call, async || draft(&call, None).await).await
}

async fn draft(call: &Call, link: Option<Map<String, Value>>) -> Result<Draft, Problem> {
    let (base, name) = (Source::fetch(&call.access, 0, false).await?, call.path().to_owned());
    blocking(move || {
        let existed = written_link(&base.files, &name).map_err(Problem::refused)?.is_some();
        let note = match (existed, &link) {
            (false, None) => return Err(missing(&name)),
            (false, Some(_)) => format!("link {name} added"),
            (true, Some(_)) => format!("link {name} changed"),
            (true, None) => format!("link {name} removed"),
        };
        let source = edit_link(&base.files, &name, link).map_err(Problem::invalid)?;
        let file = NetworkConfig::check_files(&source).map_err(invalid_file)?;
        Ok(Draft { file, source, note, edit: Some(Edit { base, existed }) })
    })
    .await?
}

fn missing(name: &str) -> Problem {
    Problem::not_found(format!("there is no link `{name}`; see /v1/links"))
}

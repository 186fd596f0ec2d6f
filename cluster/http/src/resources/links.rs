//! Links. Changing one edits the network's source and applies the result like any other file.

use std::borrow::Cow;

use axum::Json;
use axum::response::IntoResponse;
use leasehold_client::links;
use leasehold_client::model::Link;
use leasehold_client::network::NetworkChange;
use leasehold_config::parser::check_upload_size;
use leasehold_config::{edit_link, written_link};
use leasehold_proto::v1;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::network_change::{Draft, Edit, Source, apply, change_route};
use crate::call::{Call, Page, Stale, blocking, cursor, limit, position};
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/links",
            "Lists the links by name, with their usage and state.",
            list,
        )
        .calls(&["Admin/ShowNetwork", "Admin/Status", "Admin/ListPools"])
        .query::<ListQuery>()
        .returns::<Page<Link>>(),
        Route::new(
            "GET /v1/links/{name}/status",
            "Returns a link's usage and state.",
            status,
        )
        .calls(&["Admin/ShowNetwork", "Admin/Status", "Admin/ListPools"])
        .query::<Stale>()
        .returns::<Link>(),
        Route::new(
            "GET /v1/links/{name}",
            "Returns a link and its pools as they are written.",
            get,
        )
        .calls(&["Admin/ShowNetworkSource"])
        .query::<Stale>()
        .returns::<LinkTable>(),
        change_route(Route::new(
            "PUT /v1/links/{name}",
            "Adds or replaces a link and its pools.",
            put,
        ))
        .body::<LinkTable>(),
        change_route(Route::new(
            "DELETE /v1/links/{name}",
            "Removes a link and its pools.",
            delete,
        )),
    ]
}

#[derive(Deserialize)]
struct LinkTable(Map<String, Value>);

impl JsonSchema for LinkTable {
    fn schema_name() -> Cow<'static, str> {
        "LinkTable".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        let mut schema = leasehold_config::schema()["properties"]["link"]["items"].take();
        loosen(&mut schema);
        schema["description"] =
            "The keys of a `[[link]]` in the network file. `pool` lists all of its pools.".into();
        schema["examples"] = json!([{ "prefixes": ["2001:db8:7::/64"], "pool": [{ "addresses": "2001:db8:7::/64" }] }]);
        schema.try_into().expect("an object")
    }
}

/// Adapts a part of the network file's schema. The path supplies the name, and later releases may add keys.
fn loosen(schema: &mut Value) {
    if schema.get("$ref").is_some() {
        *schema = super::options::schema();
    } else if let Some(keywords) = schema.as_object_mut() {
        keywords.remove("required");
        keywords
            .entry("additionalProperties")
            .and_modify(|allowed| *allowed = true.into());
        for keyword in keywords.values_mut() {
            loosen(keyword);
        }
    } else if let Some(alternatives) = schema.as_array_mut() {
        for alternative in alternatives.iter_mut() {
            loosen(alternative);
        }
    }
}

#[derive(Default, Deserialize, JsonSchema)]
#[serde(default)]
struct ListQuery {
    /// Only the links with these names, separated by commas.
    name: Option<String>,
    /// The maximum number of items.
    limit: Option<u32>,
    /// The previous page's `next_cursor`.
    cursor: Option<String>,
    /// Allows a possibly outdated answer, which needs no quorum.
    stale: bool,
}

async fn list(call: Call) -> Result<Json<Page<Link>>, Problem> {
    let query: ListQuery = call.query()?;
    let first: String = match &query.cursor {
        Some(cursor) => position(cursor)?,
        None => String::new(),
    };

    let limit = limit(query.limit)?;
    let mut links = if let Some(names) = &query.name {
        links::fetch_named(&call.access, query.stale, names).await?
    } else {
        let page = v1::LinkSelection {
            from_name: first.clone(),
            // The additional link shows whether there is another page.
            limit: u32::try_from(limit + 1).unwrap_or(u32::MAX),
            ..Default::default()
        };
        links::fetch(&call.access, query.stale, Some(page)).await?
    };

    let mut links = links.split_off(&first).into_values();
    let items = links.by_ref().take(limit).collect();
    Ok(Json(Page {
        items,
        next_cursor: links.next().map(|link| cursor(&link.name)),
    }))
}

async fn status(call: Call) -> Result<Json<Link>, Problem> {
    let stale = call.query::<Stale>()?.stale;
    let mut links = links::fetch_named(&call.access, stale, call.path()).await?;
    links
        .remove(&call.path().to_lowercase())
        .map(Json)
        .ok_or_else(|| missing(call.path()))
}

async fn get(call: Call) -> Result<impl IntoResponse, Problem> {
    let source = Source::fetch(&call.access, 0, call.query::<Stale>()?.stale).await?;
    let name = call.path().to_owned();
    let link = blocking(move || written_link(&source.files, &name))
        .await?
        .map_err(Problem::refused)?;
    let link = link.ok_or_else(|| missing(call.path()))?;
    Ok((source.tag.header(), Json(link)))
}

async fn put(call: Call) -> Result<Json<NetworkChange>, Problem> {
    // A forgotten body must not empty the link.
    if call.body.trim_ascii().is_empty() {
        return Err(Problem::invalid(
            "the body is empty; send the link as a JSON object",
        ));
    }

    check_upload_size([&*String::from_utf8_lossy(&call.body)]).map_err(Problem::invalid)?;
    let LinkTable(link) = call.json()?;
    apply(&call, async || draft(&call, Some(link.clone())).await).await
}

async fn delete(call: Call) -> Result<Json<NetworkChange>, Problem> {
    apply(&call, async || draft(&call, None).await).await
}

/// Edits the active source. `None` removes the link.
async fn draft(call: &Call, link: Option<Map<String, Value>>) -> Result<Draft, Problem> {
    let base = Source::fetch(&call.access, 0, false).await?;
    let name = call.path().to_owned();

    blocking(move || {
        let existed = written_link(&base.files, &name)
            .map_err(Problem::refused)?
            .is_some();
        let note = match (existed, &link) {
            (false, None) => return Err(missing(&name)),
            (false, Some(_)) => format!("link {name} added"),
            (true, Some(_)) => format!("link {name} changed"),
            (true, None) => format!("link {name} removed"),
        };

        let source = edit_link(&base.files, &name, link).map_err(Problem::invalid)?;
        let edit = Edit {
            base,
            link: Some(name),
            existed,
        };
        Draft::edited(source, note, edit)
    })
    .await?
}

fn missing(name: &str) -> Problem {
    Problem::not_found(format!("there is no link `{name}`"))
}

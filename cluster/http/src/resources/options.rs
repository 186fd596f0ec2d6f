//! The DHCP options of the whole network. Like links, they are edited in the network's source.

use std::borrow::Cow;

use axum::Json;
use axum::response::IntoResponse;
use leasehold_client::network::NetworkChange;
use leasehold_config::parser::check_upload_size;
use leasehold_config::{edit_options, written_options};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::Deserialize;
use serde_json::{Map, Value, json};

use super::network_change::{Draft, Edit, Source, apply, change_route};
use crate::call::{Call, Stale, blocking};
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/network/options",
            "Returns the network's options as they are written.",
            get,
        )
        .calls(&["Admin/ShowNetworkSource"])
        .query::<Stale>()
        .returns::<Options>(),
        change_route(Route::new(
            "PUT /v1/network/options",
            "Replaces the network's options.",
            put,
        ))
        .body::<Options>(),
    ]
}

#[derive(Deserialize)]
struct Options(Map<String, Value>);

pub(super) fn schema() -> Value {
    json!({
        "type": "object",
        "additionalProperties": true,
        "description": "DHCP options by name, as in `[options]` of the network file.",
        "examples": [{ "dns_servers": ["2001:db8::53"] }],
    })
}

impl JsonSchema for Options {
    fn schema_name() -> Cow<'static, str> {
        "Options".into()
    }

    fn json_schema(_: &mut SchemaGenerator) -> Schema {
        schema().try_into().expect("an object")
    }
}

async fn get(call: Call) -> Result<impl IntoResponse, Problem> {
    let Source { files, tag, .. } =
        Source::fetch(&call.access, 0, call.query::<Stale>()?.stale).await?;
    let options = blocking(move || written_options(&files))
        .await?
        .map_err(Problem::refused)?;
    Ok((tag.header(), Json(options)))
}

async fn put(call: Call) -> Result<Json<NetworkChange>, Problem> {
    // A forgotten body must not remove all options.
    if call.body.trim_ascii().is_empty() {
        return Err(Problem::invalid(
            "the body is empty; send the options as a JSON object",
        ));
    }

    check_upload_size([&*String::from_utf8_lossy(&call.body)]).map_err(Problem::invalid)?;
    let Options(options) = call.json()?;

    apply(&call, async || {
        let base = Source::fetch(&call.access, 0, false).await?;
        let options = options.clone();
        blocking(move || {
            let source = edit_options(&base.files, options).map_err(Problem::invalid)?;
            let edit = Edit {
                base,
                link: None,
                existed: true,
            };
            Draft::edited(source, "options changed".to_owned(), edit)
        })
        .await?
    })
    .await
}

//! Searches by any identifier.

use axum::Json;
use leasehold_client::find::SearchResults;
use leasehold_proto::v1;
use schemars::JsonSchema;
use serde::Deserialize;

use crate::call::Call;
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    let summary = "Searches leases, registrations, host reservations, unserved clients and the lease history.";
    vec![
        Route::new("GET /v1/search", summary, search)
            .calls(&["Admin/Search"])
            .query::<SearchQuery>()
            .returns::<SearchResults>(),
    ]
}

#[derive(Deserialize, JsonSchema)]
struct SearchQuery {
    /// An address, prefix, MAC address, DUID, DNS name, host name, link name or relay identifier.
    #[schemars(example = &"2001:db8:1::77")]
    q: String,
    /// Also match identifiers that contain the text, which is slower.
    #[serde(default)]
    partial: bool,
    /// The maximum number of results of each kind. The default is 100.
    #[schemars(range(min = 1, max = 1000))]
    limit: Option<u32>,
    #[serde(default)]
    stale: bool,
}

async fn search(call: Call) -> Result<Json<SearchResults>, Problem> {
    let SearchQuery {
        q: text,
        partial,
        limit,
        stale,
    } = call.query()?;
    let limit = limit.unwrap_or(100);
    if !(1..=1000).contains(&limit) {
        return Err(Problem::invalid("limit: expected a number from 1 to 1000"));
    }

    let request = v1::SearchRequest {
        stale,
        text,
        partial,
        limit,
        unserved: true,
    };
    let answer = call
        .access
        .call(async |mut store| store.search(request.clone()).await)
        .await?;
    let results = SearchResults::new(&call.access, stale, &answer).await?;
    Ok(Json(results))
}

//! Reads one pool, frontend or store node, in the form that its derived list has.

use axum::Json;
use leasehold_client::json::{Timed, Wire};
use leasehold_client::model::pool_named;
use leasehold_proto::v1;
use leasehold_store_formats::wall_clock::WallClock;
use serde_json::{Value, json};

use crate::call::{Call, Stale};
use crate::problem::Problem;
use crate::route::Route;

pub(super) fn routes() -> Vec<Route> {
    vec![
        Route::new(
            "GET /v1/pools/{name}",
            "Returns a pool. If `auto` has split it, its parts are added up.",
            pool,
        )
        .calls(&["Admin/ListPools"])
        .query::<Stale>()
        .returns::<Wire<v1::PoolInfo>>(),
        Route::new("GET /v1/frontends/{name}", "Returns a frontend.", frontend)
            .calls(&["Admin/ListFrontends"])
            .query::<Stale>()
            .returns::<Wire<v1::FrontendInfo>>(),
        Route::new("GET /v1/nodes/{name}", "Returns a store node.", node)
            .calls(&["Admin/ListStoreNodes"])
            .query::<Stale>()
            .returns::<Wire<v1::StoreNodeInfo>>(),
    ]
}

fn missing(call: &Call, what: &str) -> Problem {
    Problem::not_found(format!(
        "there is no {what} `{}`; see /v1/{what}s",
        call.path()
    ))
}

async fn pool(call: Call) -> Result<Json<Value>, Problem> {
    let request = v1::ListPoolsRequest {
        stale: call.query::<Stale>()?.stale,
        name: call.path().to_owned(),
        ..Default::default()
    };
    let response = call
        .access
        .call(async |mut store| store.list_pools(request.clone()).await)
        .await?;

    let pool = pool_named(&response.pools, call.path()).ok_or_else(|| missing(&call, "pool"))?;
    let clock = WallClock::of_response(&response.clock, response.cluster_time_ms, 0);
    Ok(Json(json!(Timed {
        message: &pool,
        clock: &clock
    })))
}

async fn frontend(call: Call) -> Result<Json<Wire<v1::FrontendInfo>>, Problem> {
    let request = v1::ListFrontendsRequest {
        stale: call.query::<Stale>()?.stale,
        latest: true,
    };
    let sessions = call
        .access
        .call(async |mut store| store.list_frontends(request).await)
        .await?
        .frontends;

    let latest = sessions
        .into_iter()
        .rfind(|session| session.name.eq_ignore_ascii_case(call.path()))
        .ok_or_else(|| missing(&call, "frontend"))?;
    Ok(Json(Wire(latest)))
}

async fn node(call: Call) -> Result<Json<Wire<v1::StoreNodeInfo>>, Problem> {
    let request = v1::ListStoreNodesRequest {
        stale: call.query::<Stale>()?.stale,
    };
    let nodes = call
        .access
        .call(async |mut store| store.list_store_nodes(request).await)
        .await?
        .nodes;

    // While a node is being replaced, two have its name. Prefer the one that is reachable.
    let node = nodes
        .into_iter()
        .filter(|node| node.name.eq_ignore_ascii_case(call.path()))
        .max_by_key(|node| node.reachable)
        .ok_or_else(|| missing(&call, "node"))?;
    Ok(Json(Wire(node)))
}

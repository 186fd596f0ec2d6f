//! The overview of the cluster, and the ranges of a pool.

use std::collections::BTreeMap;

use leasehold_admin::commands::status::StatusView;
use leasehold_admin::commands::{events, pools, ranges};
use leasehold_admin::view;
use leasehold_common::exit::Failure;
use leasehold_proto::network::auto::configured_name;
use leasehold_proto::v1;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::server::state::Console;

#[derive(Deserialize)]
pub(crate) struct OverviewQuery {
    /// The number of the last point that the page has.
    point: u64,
}

pub(crate) fn show(console: &Console, since: &OverviewQuery) -> Value {
    let overview = console.overview.borrow();
    let (dashboard, snapshot) = (&overview.dashboard, &overview.dashboard.snapshot);
    let now_ms = snapshot.status.cluster_time_ms;
    let links: BTreeMap<_, _> = overview.network.pools.iter().map(|pool| (&*pool.name, &pool.link)).collect();
    let pools = pools::views(&v1::ListPoolsAnswer { pools: snapshot.pools.clone(), cluster_time_ms: now_ms });
    let pools = pools.iter().map(|pool| {
        let mut shown = json!(pool);
        shown["link"] = json!(links.get(configured_name(&pool.pool)));
        shown
    });
    let identity = console.access.security().identity();
    json!({
        "source": console.source,
        "user": identity.map(|own| json!({ "name": own.name(), "role": own.role().as_str() })),
        "health": snapshot.findings,
        "problem": dashboard.problem,
        "age_ms": dashboard.updated_at.map(|at| at.elapsed().as_millis()),
        "status": StatusView::new(&snapshot.status),
        "divisions": overview.balancing_modes(),
        "nodes": snapshot.nodes,
        "frontends": Vec::from_iter(snapshot.frontends.iter().map(|info| overview.frontend(info))),
        "pools": Vec::from_iter(pools),
        "events": Vec::from_iter(dashboard.events.iter().map(|event| events::record(event, now_ms))),
        "points": Vec::from_iter(overview.points.iter().filter(|point| point.number > since.point)),
    })
}

#[derive(Deserialize)]
pub(crate) struct RangesQuery {
    pool: String,
}

pub(crate) async fn ranges(console: &Console, query: RangesQuery) -> Result<Value, Failure> {
    let request = v1::ListRangesRequest { stale: console.stale(), pool: query.pool };
    let response = console.access.call(async |mut store| store.list_ranges(request.clone()).await).await?;
    let shown = |range: &v1::RangeInfo| {
        let [first, last] =
            [&range.first, &range.last].map(|bytes| view::address(bytes).map_or(0, u128::from));
        let steps = last.saturating_sub(first).checked_shr(128_u32.saturating_sub(range.length_bits));
        let mut shown = json!(ranges::record(range));
        shown["slots"] = steps.unwrap_or(0).saturating_add(1).to_string().into();
        shown
    };
    Ok(response.ranges.iter().map(shown).collect())
}

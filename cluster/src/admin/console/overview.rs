//! Polls the cluster every second and keeps the chart history, which all open pages share.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use leasehold_proto::network::auto::configured_name;
use leasehold_proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Console;
use crate::admin::connect::{AdminError, StoreAccess};
use crate::admin::dashboard::{Dashboard, Snapshot, state_of};
use crate::admin::view;
use crate::exit::Failure;

/// Frontends report their counters once a second.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// One hour of polls.
const POINTS_MAX: usize = 3600;

#[derive(Default)]
pub(super) struct Overview {
    dashboard: Dashboard,
    nodes: Vec<v1::StoreNodeInfo>,
    /// The pools, relationships and `auto` of the active network configuration.
    network: v1::Network,
    points: VecDeque<Point>,
}

/// One chart sample. Unknown values are omitted and appear as gaps.
#[derive(Serialize)]
struct Point {
    number: u64,
    unix_ms: i64,
    /// Replies/s by frontend.
    answers: BTreeMap<String, u64>,
    /// The highest p50 and p99 latency of any frontend.
    waits_us: [Option<u64>; 2],
}

pub(super) async fn poll_loop(overview: &RefCell<Overview>, access: &StoreAccess) -> Infallible {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The page shows the problem.
        let _ = poll(overview, access).await;
    }
}

/// Polls once, falling back to stale reads if there is no leader. Fails if no node provides data.
pub(super) async fn poll(overview: &RefCell<Overview>, access: &StoreAccess) -> Result<(), AdminError> {
    let problem = fetch(overview, access, false).await.err();
    let outcome = match &problem {
        None => Ok(()),
        Some(error @ AdminError::Unavailable { .. }) => {
            fetch(overview, access, true).await.map_err(|_| error.clone())
        }
        Some(error) => Err(error.clone()),
    };
    let mut overview = overview.borrow_mut();
    overview.dashboard.problem = problem.map(|error| error.to_string());
    overview.add_point();
    outcome
}

async fn fetch(overview: &RefCell<Overview>, access: &StoreAccess, stale: bool) -> Result<(), AdminError> {
    let (cursor, version) = (overview.borrow().dashboard.cursor(), overview.borrow().network.version);
    let snapshot = Snapshot::fetch(access, cursor, stale).await?;
    let request = v1::ListStoreNodesRequest { stale };
    let nodes = access.call(async |mut store| store.list_store_nodes(request).await).await?.nodes;
    let active_version = snapshot.status.network_version;
    if active_version > 0 && (active_version, snapshot.status.incarnation) != (version, cursor.0) {
        let v1::Network { pools, relationships, auto, .. } =
            crate::admin::network::fetch_version(access, 0, stale).await?;
        overview.borrow_mut().network =
            v1::Network { version: active_version, pools, relationships, auto, ..Default::default() };
    }
    let mut overview = overview.borrow_mut();
    overview.dashboard.add(snapshot);
    overview.nodes = nodes;
    Ok(())
}

impl Overview {
    /// Whether the last poll failed to reach the leader.
    pub(super) fn is_stale(&self) -> bool {
        self.dashboard.problem.is_some()
    }

    fn add_point(&mut self) {
        let number = self.points.back().map_or(1, |last| last.number + 1);
        let unix_ms = jiff::Timestamp::now().as_millisecond();
        let mut point = Point { number, unix_ms, answers: BTreeMap::new(), waits_us: [None; 2] };
        for frontend in self.dashboard.snapshot.frontends.iter().filter(|_| !self.is_stale()) {
            let Some(rates) = self.dashboard.rates(frontend) else { continue };
            point.answers.insert(frontend.name.clone(), rates.answers);
            point.waits_us = [0, 1].map(|at| point.waits_us[at].max(rates.latency_us[at]));
        }
        if self.points.len() == POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(point);
    }

    fn frontend(&self, info: &v1::FrontendInfo) -> Value {
        let rates = self.dashboard.rates(info);
        let reserve =
            info.activity.as_ref().filter(|activity| info.live && !activity.reserve_pool.is_empty());
        let has_network = self.dashboard.snapshot.status.network_version > 0;
        // A leader on the first release does not report whether a non-serving frontend sends heartbeats.
        let state = match (state_of(info), info.heard) {
            ("not heard", Some(true)) if !has_network => "waiting for a network",
            ("not heard", Some(true)) => "not serving",
            ("not heard", None) => "not serving, or not heard",
            ("draining", Some(false)) => "draining, and not heard",
            ("draining", _) if info.ranges_granted == 0 => "drained",
            ("closed", _) => "stopped",
            (other, _) => other,
        };
        json!({
            "info": info,
            "state": state,
            "is_heard": info.live || info.heard.unwrap_or(info.draining),
            "answers": rates.as_ref().map(|rates| rates.answers),
            "wait_us": rates.and_then(|rates| rates.latency_us[1]),
            "reserve": reserve.map(|activity| {
                json!({ "pool": activity.reserve_pool, "leases": activity.reserve, "lasts_ms": activity.reserve_lasts_ms })
            }),
        })
    }

    /// How the partners of each relationship divide its clients.
    fn balancing_modes(&self) -> BTreeMap<&str, &'static str> {
        let label = |answering, buckets| match (answering, buckets) {
            (v1::Answering::Any, _) => "any",
            (_, v1::BucketMode::LoadBalancing) => "load-balancing",
            _ => "hot-standby",
        };
        let auto = self.network.auto.iter().flat_map(|auto| {
            let all = self.dashboard.snapshot.status.relationships.iter();
            all.map(move |pair| (&*pair.name, label(auto.answering(), auto.buckets())))
        });
        // Explicitly configured relationships come last, so they take precedence.
        let configured = self.network.relationships.iter();
        auto.chain(configured.map(|pair| (&*pair.name, label(pair.answering(), pair.buckets())))).collect()
    }
}

#[derive(Deserialize)]
pub(super) struct OverviewQuery {
    /// The number of the last point that the page has.
    point: u64,
}

pub(super) fn show(console: &Console, since: &OverviewQuery) -> Value {
    let overview = console.overview.borrow();
    let (dashboard, snapshot) = (&overview.dashboard, &overview.dashboard.snapshot);
    let now_ms = snapshot.status.cluster_time_ms;
    let links: BTreeMap<_, _> = overview.network.pools.iter().map(|pool| (&*pool.name, &pool.link)).collect();
    let pools = view::pools(&v1::ListPoolsAnswer { pools: snapshot.pools.clone(), cluster_time_ms: now_ms });
    let pools = pools.iter().map(|pool| {
        let mut shown = json!(pool);
        shown["link"] = json!(links.get(configured_name(&pool.pool)));
        shown
    });
    let identity = console.access.security().identity();
    json!({
        "source": console.source,
        "user": identity.map(|own| json!({ "name": own.name(), "role": own.role().as_str() })),
        "certificate_warning": console.access.security().expiry_warning(),
        "problem": dashboard.problem,
        "age_ms": dashboard.updated_at.map(|at| at.elapsed().as_millis()),
        "status": view::StatusView::new(&snapshot.status),
        "divisions": overview.balancing_modes(),
        "nodes": overview.nodes,
        "frontends": Vec::from_iter(snapshot.frontends.iter().map(|info| overview.frontend(info))),
        "pools": Vec::from_iter(pools),
        "events": Vec::from_iter(dashboard.events.iter().map(|event| view::event(event, now_ms))),
        "points": Vec::from_iter(overview.points.iter().filter(|point| point.number > since.point)),
    })
}

#[derive(Deserialize)]
pub(super) struct RangesQuery {
    pool: String,
}

pub(super) async fn ranges(console: &Console, query: RangesQuery) -> Result<Value, Failure> {
    let request = v1::ListRangesRequest { stale: console.stale(), pool: query.pool };
    let response = console.access.call(async |mut store| store.list_ranges(request.clone()).await).await?;
    let shown = |range: &v1::RangeInfo| {
        let [first, last] =
            [&range.first, &range.last].map(|bytes| view::address(bytes).map_or(0, u128::from));
        let steps = last.saturating_sub(first).checked_shr(128_u32.saturating_sub(range.length_bits));
        let mut shown = json!(view::range(range));
        shown["slots"] = steps.unwrap_or(0).saturating_add(1).to_string().into();
        shown
    };
    Ok(response.ranges.iter().map(shown).collect())
}

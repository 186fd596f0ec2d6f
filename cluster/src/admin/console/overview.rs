//! Looks at the cluster each second, and keeps the curves, so that every page gets the same and the store is asked once.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use leasehold_proto::network::auto::written_name;
use leasehold_proto::v1;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

use super::Console;
use crate::admin::board::{Board, Look, state_of};
use crate::admin::connect::{AdminError, StoreAccess};
use crate::admin::view;
use crate::exit::Failure;

/// Frontends tell their counters each second.
const LOOK_EACH: Duration = Duration::from_secs(1);
/// An hour of looks.
const POINTS_MAX: usize = 3600;

#[derive(Default)]
pub(super) struct Overview {
    board: Board,
    nodes: Vec<v1::StoreNodeInfo>,
    /// Of the network in force, only the pools, relationships and `auto`.
    network: v1::Network,
    points: VecDeque<Point>,
}

/// One moment of the curves. What is not known is left out, and makes a gap.
#[derive(Serialize)]
struct Point {
    number: u64,
    unix_ms: i64,
    /// Answers a second, by frontend.
    answers: BTreeMap<String, u64>,
    /// Of the slowest frontend: the time within which half of its answers left, and 99 %.
    waits_us: [Option<u64>; 2],
}

pub(super) async fn keep_looking(overview: &RefCell<Overview>, access: &StoreAccess) -> Infallible {
    loop {
        tokio::time::sleep(LOOK_EACH).await;
        // The page shows the problem.
        let _ = look(overview, access).await;
    }
}

/// Fails if no node tells anything. Without a leader, it takes what a node knows by itself.
pub(super) async fn look(overview: &RefCell<Overview>, access: &StoreAccess) -> Result<(), AdminError> {
    let problem = take(overview, access, false).await.err();
    let outcome = match &problem {
        None => Ok(()),
        Some(error @ AdminError::Unable { .. }) => {
            take(overview, access, true).await.map_err(|_| error.clone())
        }
        Some(error) => Err(error.clone()),
    };
    let mut overview = overview.borrow_mut();
    overview.board.problem = problem.map(|error| error.to_string());
    overview.add_point();
    outcome
}

async fn take(overview: &RefCell<Overview>, access: &StoreAccess, stale: bool) -> Result<(), AdminError> {
    let (known, version) = (overview.borrow().board.known(), overview.borrow().network.version);
    let look = Look::take(access, known, stale).await?;
    let request = v1::ListStoreNodesRequest { stale };
    let nodes = access.call(async |mut store| store.list_store_nodes(request).await).await?.nodes;
    let in_force = look.status.network_version;
    if in_force > 0 && (in_force, look.status.incarnation) != (version, known.0) {
        let v1::Network { pools, relationships, auto, .. } =
            crate::admin::network::version_of(access, 0, stale).await?;
        overview.borrow_mut().network =
            v1::Network { version: in_force, pools, relationships, auto, ..Default::default() };
    }
    let mut overview = overview.borrow_mut();
    overview.board.add(look);
    overview.nodes = nodes;
    Ok(())
}

impl Overview {
    /// Whether the last look did not reach the leader.
    pub(super) fn is_stale(&self) -> bool {
        self.board.problem.is_some()
    }

    fn add_point(&mut self) {
        let number = self.points.back().map_or(1, |last| last.number + 1);
        let unix_ms = jiff::Timestamp::now().as_millisecond();
        let mut point = Point { number, unix_ms, answers: BTreeMap::new(), waits_us: [None; 2] };
        for frontend in self.board.look.frontends.iter().filter(|_| !self.is_stale()) {
            let Some(rates) = self.board.rates(frontend) else { continue };
            point.answers.insert(frontend.name.clone(), rates.answers);
            point.waits_us = [0, 1].map(|at| point.waits_us[at].max(rates.waits_us[at]));
        }
        if self.points.len() == POINTS_MAX {
            self.points.pop_front();
        }
        self.points.push_back(point);
    }

    fn frontend(&self, info: &v1::FrontendInfo) -> Value {
        let rates = self.board.rates(info);
        let reserve = info.activity.as_ref().filter(|told| info.live && !told.reserve_pool.is_empty());
        let has_network = self.board.look.status.network_version > 0;
        // A leader of the first release does not tell whether it hears a frontend that does not serve.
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
            "wait_us": rates.and_then(|rates| rates.waits_us[1]),
            "reserve": reserve.map(|told| {
                json!({ "pool": told.reserve_pool, "leases": told.reserve, "lasts_ms": told.reserve_lasts_ms })
            }),
        })
    }

    /// How the partners of each relationship divide its clients.
    fn divisions(&self) -> BTreeMap<&str, &'static str> {
        let word = |answering, buckets| match (answering, buckets) {
            (v1::Answering::Any, _) => "any",
            (_, v1::BucketMode::LoadBalancing) => "load-balancing",
            _ => "hot-standby",
        };
        let auto = self.network.auto.iter().flat_map(|auto| {
            let all = self.board.look.status.relationships.iter();
            all.map(move |pair| (&*pair.name, word(auto.answering(), auto.buckets())))
        });
        // Those that the file names come last, and so replace the others.
        let written = self.network.relationships.iter();
        auto.chain(written.map(|pair| (&*pair.name, word(pair.answering(), pair.buckets())))).collect()
    }
}

#[derive(Deserialize)]
pub(super) struct Since {
    /// The number of the last point that the page has.
    point: u64,
}

pub(super) fn show(console: &Console, since: &Since) -> Value {
    let overview = console.overview.borrow();
    let (board, look) = (&overview.board, &overview.board.look);
    let now_ms = look.status.cluster_time_ms;
    let links: BTreeMap<_, _> = overview.network.pools.iter().map(|pool| (&*pool.name, &pool.link)).collect();
    let pools = view::pools(&v1::ListPoolsAnswer { pools: look.pools.clone(), cluster_time_ms: now_ms });
    let pools = pools.iter().map(|pool| {
        let mut shown = json!(pool);
        shown["link"] = json!(links.get(written_name(&pool.pool)));
        shown
    });
    let identity = console.access.security().identity();
    json!({
        "source": console.source,
        "user": identity.map(|own| json!({ "name": own.name(), "role": own.role().as_str() })),
        "certificate_warning": console.access.security().expiry_warning(),
        "problem": board.problem,
        "age_ms": board.looked_at.map(|at| at.elapsed().as_millis()),
        "status": view::StatusView::of(&look.status),
        "divisions": overview.divisions(),
        "nodes": overview.nodes,
        "frontends": Vec::from_iter(look.frontends.iter().map(|info| overview.frontend(info))),
        "pools": Vec::from_iter(pools),
        "events": Vec::from_iter(board.events.iter().map(|event| view::event(event, now_ms))),
        "points": Vec::from_iter(overview.points.iter().filter(|point| point.number > since.point)),
    })
}

#[derive(Deserialize)]
pub(super) struct OfPool {
    pool: String,
}

pub(super) async fn ranges(console: &Console, asked: OfPool) -> Result<Value, Failure> {
    let request = v1::ListRangesRequest { stale: console.stale(), pool: asked.pool };
    let answer = console.access.call(async |mut store| store.list_ranges(request.clone()).await).await?;
    let shown = |range: &v1::RangeInfo| {
        let [first, last] =
            [&range.first, &range.last].map(|octets| view::address(octets).map_or(0, u128::from));
        let steps = last.saturating_sub(first).checked_shr(128_u32.saturating_sub(range.length_bits));
        let mut shown = json!(view::range(range));
        shown["slots"] = steps.unwrap_or(0).saturating_add(1).to_string().into();
        shown
    };
    Ok(answer.ranges.iter().map(shown).collect())
}

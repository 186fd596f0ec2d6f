//! Polls the store and keeps the recent history that the overview shows.

use std::cell::RefCell;
use std::collections::{BTreeMap, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use leasehold_admin::client::{AdminError, StoreAccess};
use leasehold_admin::commands::frontends::state_of;
use leasehold_admin::commands::network::fetch_version;
use leasehold_proto::v1;
use serde::Serialize;
use serde_json::{Value, json};

use crate::dashboard::{Dashboard, Snapshot};

/// Frontends report their counters once a second.
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// One hour of polls.
const POINTS_MAX: usize = 3600;

#[derive(Default)]
pub(super) struct Overview {
    pub(super) dashboard: Dashboard,
    /// The pools, relationships and `auto` of the active network configuration.
    pub(super) network: v1::Network,
    pub(super) points: VecDeque<Point>,
}

/// One chart sample. Unknown values are omitted and appear as gaps.
#[derive(Serialize)]
pub(super) struct Point {
    pub(super) number: u64,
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
    let active_version = snapshot.status.network_version;
    if active_version > 0 && (active_version, Snapshot::cluster(&snapshot.status)) != (version, cursor.0) {
        let v1::Network { pools, relationships, auto, .. } = fetch_version(access, 0, stale).await?;
        overview.borrow_mut().network =
            v1::Network { version: active_version, pools, relationships, auto, ..Default::default() };
    }
    overview.borrow_mut().dashboard.add(snapshot);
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

    pub(super) fn frontend(&self, info: &v1::FrontendInfo) -> Value {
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
    pub(super) fn balancing_modes(&self) -> BTreeMap<&str, &'static str> {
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

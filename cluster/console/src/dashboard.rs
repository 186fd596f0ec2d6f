//! What `top` shows: the store's latest responses and the rates derived from them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use leasehold_client::health::{self, Finding};
use leasehold_client::{AdminError, StoreAccess};
use leasehold_proto::histogram::BUCKETS_US;
use leasehold_proto::v1;

/// The window for rates and latencies, on the frontend's clock.
const WINDOW_MS: u64 = 5_000;
/// How many events or pools are kept, which is more than a screen can show.
pub(crate) const ROWS_MAX: u16 = 200;
const RATE_HISTORY_MAX: usize = 500;

/// The store's responses to one poll.
#[derive(Debug, Default)]
pub(crate) struct Snapshot {
    pub(crate) status: v1::StatusAnswer,
    pub(crate) frontends: Vec<v1::FrontendInfo>,
    pub(crate) pools: Vec<v1::PoolInfo>,
    pub(crate) findings: Vec<Finding>,
    /// Events since the previous poll.
    pub(crate) events: Vec<v1::EventInfo>,
}

#[derive(Debug, Default)]
pub(crate) struct Dashboard {
    pub(crate) snapshot: Snapshot,
    pub(crate) updated_at: Option<Instant>,
    /// Why the last poll failed.
    pub(crate) problem: Option<String>,
    /// Newest first.
    pub(crate) events: VecDeque<v1::EventInfo>,
    /// Total replies/s at each poll, newest first.
    pub(crate) rate_history: VecDeque<u64>,
    /// Keyed by session epoch, so that counters of different processes are never compared.
    pub(crate) samples: BTreeMap<u64, VecDeque<v1::FrontendActivity>>,
}

/// How far the events have been read. Event numbers are only valid within one cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) struct EventCursor {
    cluster: u64,
    newest: u64,
}

/// A frontend's recent throughput (per second) and latency.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rates {
    pub(crate) messages: u64,
    pub(crate) answers: u64,
    /// p50 and p99. `u64::MAX` means above the last bucket.
    pub(crate) latency_us: [Option<u64>; 2],
}

impl Snapshot {
    /// Polls the store, and reads the events that follow `cursor`.
    pub(crate) async fn fetch(
        access: &StoreAccess,
        cursor: EventCursor,
    ) -> Result<Self, AdminError> {
        let cluster = health::Snapshot::fetch(access, false).await?;
        let findings = health::assess(&cluster);
        let health::Snapshot {
            status, frontends, ..
        } = cluster;

        let request = v1::ListPoolsRequest {
            // Without a leader, only stale reads can succeed.
            stale: status.leader.is_empty(),
            fullest: ROWS_MAX.into(),
            ..Default::default()
        };
        let pools = access
            .call(async |mut store| store.list_pools(request.clone()).await)
            .await?
            .pools;

        let after = if status.cluster_id == cursor.cluster {
            cursor.newest
        } else {
            0
        };
        let request = v1::ListEventsRequest {
            after,
            stale: false,
        };
        let events = access
            .call(async |mut store| store.list_events(request).await)
            .await?;

        Ok(Self {
            status,
            frontends,
            pools,
            findings,
            events: events.events,
        })
    }
}

impl Dashboard {
    pub(crate) fn cursor(&self) -> EventCursor {
        EventCursor {
            cluster: self.snapshot.status.cluster_id,
            newest: self.events.front().map_or(0, |event| event.number),
        }
    }

    pub(crate) fn add(&mut self, mut snapshot: Snapshot) {
        if snapshot.status.cluster_id != self.snapshot.status.cluster_id {
            *self = Self::default();
        }

        for event in snapshot.events.drain(..) {
            self.events.push_front(event);
        }
        self.events.truncate(ROWS_MAX.into());

        snapshot
            .frontends
            .retain(|frontend| frontend.current || frontend.epoch == 0);
        self.samples.retain(|epoch, _| {
            snapshot
                .frontends
                .iter()
                .any(|frontend| frontend.epoch == *epoch)
        });

        for frontend in &snapshot.frontends {
            let Some(now) = &frontend.activity else {
                continue;
            };
            let samples = self.samples.entry(frontend.epoch).or_default();
            if samples.back().is_none_or(|last| last.at_ms < now.at_ms) {
                samples.push_back(now.clone());
            }

            // A rate needs two samples, even if they are further apart than the window.
            while samples.len() > 2 && now.at_ms.saturating_sub(samples[0].at_ms) > WINDOW_MS {
                samples.pop_front();
            }
        }

        self.snapshot = snapshot;
        self.updated_at = Some(Instant::now());
        self.problem = None;

        if let Some(answers) = self.reply_rate() {
            self.rate_history.push_front(answers);
            self.rate_history.truncate(RATE_HISTORY_MAX);
        }
    }

    /// Total replies/s; `None` if no frontend has rates yet.
    pub(crate) fn reply_rate(&self) -> Option<u64> {
        let rates = self
            .snapshot
            .frontends
            .iter()
            .filter_map(|frontend| self.rates(frontend));
        rates.map(|rates| rates.answers).reduce(u64::saturating_add)
    }

    /// Whether another poll would provide rates that are still missing.
    pub(crate) fn lacks_rates(&self) -> bool {
        let mut frontends = self.snapshot.frontends.iter();
        frontends.any(|frontend| {
            frontend.live && frontend.activity.is_some() && self.rates(frontend).is_none()
        })
    }

    /// `None` unless the frontend is up and has reported two samples.
    pub(crate) fn rates(&self, frontend: &v1::FrontendInfo) -> Option<Rates> {
        let samples = self
            .samples
            .get(&frontend.epoch)
            .filter(|samples| frontend.live && samples.len() > 1)?;
        let old = samples.front()?;
        let new = samples.back()?;

        // Not zero, because `add` keeps only samples with increasing times.
        let elapsed_ms = new.at_ms - old.at_ms;
        let rate = |old: u64, new: u64| {
            new.saturating_sub(old)
                .saturating_mul(1000)
                .saturating_add(elapsed_ms / 2)
                / elapsed_ms
        };

        let counts = old
            .answer_times
            .iter()
            .zip(&new.answer_times)
            .map(|(old, new)| new.saturating_sub(*old));
        let counts: Vec<u128> = counts.map(u128::from).collect();

        Some(Rates {
            messages: rate(old.messages, new.messages),
            answers: rate(old.answers, new.answers),
            latency_us: [50, 99].map(|percent| percentile(&counts, percent)),
        })
    }
}

/// The upper bound of the histogram bucket that contains the percentile.
fn percentile(counts: &[u128], percent: u128) -> Option<u64> {
    let total: u128 = counts.iter().sum();
    if total == 0 {
        return None;
    }

    let mut seen = 0;
    for (bucket, count) in counts.iter().enumerate() {
        seen += *count;
        if seen * 100 >= total * percent {
            return Some(BUCKETS_US.get(bucket).copied().unwrap_or(u64::MAX));
        }
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    fn snapshot(epoch: u64, secs: u64, quick: u64, slow: u64) -> Snapshot {
        let activity = Some(v1::FrontendActivity {
            at_ms: secs * 1000,
            messages: 2 * (quick + slow),
            answers: quick + slow,
            answer_times: vec![0, quick, 0, 0, slow],
            ..Default::default()
        });
        let frontend = v1::FrontendInfo {
            epoch,
            current: true,
            live: true,
            activity,
            ..Default::default()
        };
        Snapshot {
            frontends: vec![frontend],
            ..Snapshot::default()
        }
    }

    #[test]
    fn rates_cover_recent_window_of_one_session() {
        let mut dashboard = Dashboard::default();
        let mut after = |look| {
            dashboard.add(look);
            dashboard.rates(&dashboard.snapshot.frontends[0])
        };
        assert_eq!(after(snapshot(1, 10, 0, 9000)), None);
        assert_eq!(
            after(snapshot(1, 10, 0, 9000)),
            None,
            "the same sample twice"
        );
        let busy = Rates {
            messages: 100,
            answers: 50,
            latency_us: [Some(100), Some(1000)],
        };
        assert_eq!(after(snapshot(1, 12, 90, 9010)), Some(busy));
        let idle = Rates {
            messages: 0,
            answers: 0,
            latency_us: [None, None],
        };
        assert_eq!(after(snapshot(1, 16, 90, 9010)), Some(idle));
        assert_eq!(after(snapshot(2, 17, 1, 0)), None, "the frontend restarted");
    }
}

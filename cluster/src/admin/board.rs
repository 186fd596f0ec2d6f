//! What `top` and the console know of the cluster: the latest answers of the store, and rates from the counters in them.

use std::collections::{BTreeMap, VecDeque};
use std::time::Instant;

use leasehold_proto::histogram::STEPS_US;
use leasehold_proto::v1;

use super::connect::{AdminError, StoreAccess};

/// Rates and waits are those of this much of a frontend's time.
const WINDOW_MS: u64 = 5_000;
/// More than a screen can show.
const EVENTS_MAX: usize = 200;
const CURVE_MAX: usize = 500;

/// The store's answers of one round.
#[derive(Debug, Default)]
pub(crate) struct Look {
    pub(crate) status: v1::StatusAnswer,
    pub(crate) frontends: Vec<v1::FrontendInfo>,
    pub(crate) pools: Vec<v1::PoolInfo>,
    /// Those that are new since the last round.
    pub(crate) events: Vec<v1::EventInfo>,
}

#[derive(Debug, Default)]
pub(crate) struct Board {
    pub(crate) look: Look,
    pub(crate) looked_at: Option<Instant>,
    /// Why the last round failed.
    pub(crate) problem: Option<String>,
    /// Newest first.
    pub(crate) events: VecDeque<v1::EventInfo>,
    /// Answers a second of all frontends, in each round; newest first.
    pub(crate) curve: VecDeque<u64>,
    /// By the epoch of the session, so that the counters of two processes are never compared.
    pub(crate) samples: BTreeMap<u64, VecDeque<v1::FrontendActivity>>,
}

/// What a frontend did lately.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct Rates {
    pub(crate) messages: u64,
    pub(crate) answers: u64,
    /// The time within which half of the answers left, and 99 %, in microseconds. `u64::MAX`: beyond the last step.
    pub(crate) waits_us: [Option<u64>; 2],
}

impl Look {
    /// `known`: the incarnation, and the number of the newest event, as [`Board::known`] has them.
    pub(crate) async fn take(
        access: &StoreAccess,
        known: (u32, u64),
        stale: bool,
    ) -> Result<Self, AdminError> {
        let status = access.call(async |mut store| store.status(v1::StatusRequest { stale }).await).await?;
        let frontends = access
            .call(async |mut store| store.list_frontends(v1::ListFrontendsRequest { stale }).await)
            .await?;
        let pools =
            access.call(async |mut store| store.list_pools(v1::ListPoolsRequest { stale }).await).await?;
        // After a restore the numbers of events may begin anew.
        let after = if status.incarnation == known.0 { known.1 } else { 0 };
        let request = v1::ListEventsRequest { after, stale };
        let events = access.call(async |mut store| store.list_events(request).await).await?;
        Ok(Self { status, frontends: frontends.frontends, pools: pools.pools, events: events.events })
    }
}

impl Board {
    pub(crate) fn known(&self) -> (u32, u64) {
        (self.look.status.incarnation, self.events.front().map_or(0, |event| event.number))
    }

    pub(crate) fn add(&mut self, mut look: Look) {
        if look.status.incarnation != self.look.status.incarnation {
            *self = Self::default();
        }
        look.events.drain(..).for_each(|event| self.events.push_front(event));
        self.events.truncate(EVENTS_MAX);
        look.frontends.retain(|frontend| frontend.current || frontend.epoch == 0);
        self.samples.retain(|epoch, _| look.frontends.iter().any(|frontend| frontend.epoch == *epoch));
        for frontend in &look.frontends {
            let Some(now) = &frontend.activity else { continue };
            let samples = self.samples.entry(frontend.epoch).or_default();
            if samples.back().is_none_or(|last| last.at_ms < now.at_ms) {
                samples.push_back(now.clone());
            }
            while samples.len() > 2 && now.at_ms.saturating_sub(samples[0].at_ms) > WINDOW_MS {
                samples.pop_front();
            }
        }
        (self.look, self.looked_at, self.problem) = (look, Some(Instant::now()), None);
        if let Some(answers) = self.answers() {
            self.curve.push_front(answers);
            self.curve.truncate(CURVE_MAX);
        }
    }

    /// Answers a second of all frontends; `None` if no frontend's rates are known.
    pub(crate) fn answers(&self) -> Option<u64> {
        let rates = self.look.frontends.iter().filter_map(|frontend| self.rates(frontend));
        rates.map(|rates| rates.answers).reduce(u64::saturating_add)
    }

    /// Whether a later look would tell rates that are missing now.
    pub(crate) fn lacks_rates(&self) -> bool {
        let mut frontends = self.look.frontends.iter();
        frontends
            .any(|frontend| frontend.live && frontend.activity.is_some() && self.rates(frontend).is_none())
    }

    /// `None` unless the frontend is heard, and has told its counters twice.
    pub(crate) fn rates(&self, frontend: &v1::FrontendInfo) -> Option<Rates> {
        let samples =
            self.samples.get(&frontend.epoch).filter(|samples| frontend.live && samples.len() > 1)?;
        let (old, new) = (samples.front()?, samples.back()?);
        let span_ms = new.at_ms - old.at_ms;
        let rate = |old: u64, new: u64| {
            new.saturating_sub(old).saturating_mul(1000).saturating_add(span_ms / 2) / span_ms
        };
        let counts =
            old.answer_times.iter().zip(&new.answer_times).map(|(old, new)| new.saturating_sub(*old));
        let counts: Vec<u128> = counts.map(u128::from).collect();
        Some(Rates {
            messages: rate(old.messages, new.messages),
            answers: rate(old.answers, new.answers),
            waits_us: [50, 99].map(|percent| step_of(&counts, percent)),
        })
    }
}

/// How a frontend stands, in a word or two.
pub(crate) fn state_of(frontend: &v1::FrontendInfo) -> &'static str {
    match super::table::session(frontend) {
        "current" if !frontend.live => "not heard",
        "current" if !frontend.links_down.is_empty() => "link down",
        "current" => "live",
        other => other,
    }
}

/// The addresses or prefixes of a pool that no new client can get.
pub(crate) fn in_use(pool: &v1::PoolInfo) -> u128 {
    let is_free = |state| matches!(state, v1::LeaseState::Free | v1::LeaseState::FreeBackup);
    let leased = pool.leases.iter().filter(|of| !is_free(of.state())).map(|of| of.count);
    leased.chain([pool.set_aside]).map(u128::from).sum()
}

/// The end of the step up to which this share of the counts lies.
fn step_of(counts: &[u128], percent: u128) -> Option<u64> {
    let (all, mut below) = (counts.iter().sum::<u128>(), 0_u128);
    let step = counts.iter().position(|count| {
        below += count;
        all > 0 && below * 100 >= all * percent
    })?;
    Some(STEPS_US.get(step).copied().unwrap_or(u64::MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn look(epoch: u64, secs: u64, quick: u64, slow: u64) -> Look {
        let activity = Some(v1::FrontendActivity {
            at_ms: secs * 1000,
            messages: 2 * (quick + slow),
            answers: quick + slow,
            answer_times: vec![0, quick, 0, 0, slow],
            ..Default::default()
        });
        let frontend = v1::FrontendInfo { epoch, current: true, live: true, activity, ..Default::default() };
        Look { frontends: vec![frontend], ..Look::default() }
    }

    #[test]
    fn rates_and_waits_are_those_of_the_last_seconds_of_one_process() {
        let mut board = Board::default();
        let mut after = |look| {
            board.add(look);
            board.rates(&board.look.frontends[0])
        };
        assert_eq!(after(look(1, 10, 0, 9000)), None);
        assert_eq!(after(look(1, 10, 0, 9000)), None, "the same sample twice");
        let busy = Rates { messages: 100, answers: 50, waits_us: [Some(100), Some(1000)] };
        assert_eq!(after(look(1, 12, 90, 9010)), Some(busy));
        let idle = Rates { messages: 0, answers: 0, waits_us: [None, None] };
        assert_eq!(after(look(1, 16, 90, 9010)), Some(idle));
        assert_eq!(after(look(2, 17, 1, 0)), None, "it was started again");
    }
}

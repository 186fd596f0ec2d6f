//! The provider's subscriber system, and the part of the leader's shell that asks it. The decisions are the core's.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_model::host::HostKey;
use leasehold_model::identity::Identity;
use leasehold_model::lookup::AnswerKeys;
use leasehold_model::relay_path;
use leasehold_model::session::FromStore;
use leasehold_proto::v1::{self, LookupOutcome};
use leasehold_store_core::lookups::{
    LookupResult, RecentResults, Removals, Resolution, Verdict, answer,
};
use leasehold_store_core::machine::{Command, Outcome};
use rand::RngExt;

use super::changes::Source;
use super::plan::LOOKUP;
use super::wiring::{FACTORY_DUID, Line};
use crate::sim::clock::{Nanos, ms, secs};
use crate::sim::world::{World, trace};

const REFRESH_INTERVAL: Nanos = secs(45);
/// How long the leader waits for a new reservation to start.
const START_TIMEOUT: Nanos = ms(500);

#[derive(Default)]
pub(super) struct Lookups {
    pending: BTreeMap<HostKey, Pending>,
    results: RecentResults,
    removals: Removals,
    refresh_at: Nanos,
    /// Until then, the system's database is down, and it refuses everybody.
    refuses_until: Nanos,
    /// Every line and DUID that the system was asked about.
    asked: BTreeSet<(Line, Vec<u8>)>,
}

struct Pending {
    resolution: Resolution,
    stage: Stage,
    /// The queries that wait for the result, with their connections.
    waiters: Vec<(u64, v1::TaggedQuery)>,
}

enum Stage {
    Asking {
        until: Nanos,
    },
    Committing,
    Starting {
        results: Vec<v1::HostResult>,
        until: Nanos,
    },
}

impl World {
    /// Whether the system refuses this router on every line.
    pub(super) fn is_barred(&self, duid: &[u8]) -> bool {
        self.plan.access.has_lookups && duid != FACTORY_DUID && duid[9] % 7 == 6
    }

    fn line_of_query(&self, query: &v1::HostQuery) -> Line {
        let mut path = None;
        relay_path::parse_into(query.relay_data().expect("routers are relayed"), &mut path);
        path.and_then(|path| self.line_of(&path))
            .expect("a query comes from a line")
    }

    fn ask_system(&mut self, query: &v1::HostQuery) -> Verdict {
        let line = self.line_of_query(query);
        trace!(
            self,
            "the system is asked about DUID {} on {line:?}", query.duid[9]
        );
        self.counts.lookups += 1;
        self.subscribers
            .lookups
            .asked
            .insert((line, query.duid.clone()));

        let is_faulty = !self.plan.access.is_calm && self.healed_at.is_none();
        if is_faulty && self.rng.random_bool(0.1) {
            return Verdict::Failed("timed out".into());
        }
        if is_faulty && self.rng.random_bool(0.01) {
            self.subscribers.lookups.refuses_until = self.now + self.rng.random_range(0..secs(100));
        }
        if is_faulty && self.now < self.subscribers.lookups.refuses_until {
            return Verdict::Refused;
        }
        if self.is_barred(&query.duid) {
            self.counts.lookups_refused += 1;
            return Verdict::Refused;
        }

        let user = line.subscriber_id();
        if is_faulty && self.rng.random_bool(0.1) {
            return Verdict::LoggedIn(user);
        }

        let order = self
            .subscribers
            .orders
            .get(&line)
            .filter(|order| order.source == Source::Lookup);
        let fixed = order.map(|order| order.prefix.into()).into_iter().collect();
        let mut host = v1::Host {
            fixed,
            ..Default::default()
        };
        let radius = host
            .answer
            .get_or_insert_default()
            .radius
            .get_or_insert_default();
        radius.login.get_or_insert_default().name = user;
        Verdict::Accepted(Box::new(host))
    }

    /// The system usually answers at once, but sometimes more slowly than a frontend waits.
    fn start_asking(&mut self) -> Stage {
        let is_slow = self.healed_at.is_none() && self.rng.random_bool(0.1);
        let delay = self
            .rng
            .random_range(0..if is_slow { secs(5) } else { ms(100) });
        Stage::Asking {
            until: self.now + delay,
        }
    }

    /// A new leader knows nothing of its predecessor's lookups.
    pub(in crate::sim) fn reset_lookups(&mut self) {
        self.subscribers.lookups.pending.clear();
        self.subscribers.lookups.results = RecentResults::default();
        self.subscribers.lookups.removals = Removals::default();
    }

    pub(in crate::sim) fn receive_query(
        &mut self,
        leader: usize,
        connection: u64,
        tagged: v1::TaggedQuery,
    ) {
        let node = &self.store.nodes[leader];
        let query = tagged.query.clone().expect("frontends send whole queries");
        let Some(link) = node
            .machine
            .network()
            .and_then(|network| network.link_named(&query.link))
        else {
            return;
        };
        let keys =
            AnswerKeys::of_client(link, Identity::of_query(&query)).expect("the DUID is valid");

        let lookups = &self.subscribers.lookups;
        if !lookups.pending.contains_key(&keys.pending(&query.duid))
            && let Some(result) =
                lookups
                    .results
                    .result_for(&node.machine, &query, &keys, node.clock.local(self.now))
        {
            return self.send_result(connection, tagged, &result);
        }

        let waiters = &mut self.begin_lookup(&keys, query).waiters;
        waiters.retain(|(other, _)| *other != connection);
        waiters.push((connection, tagged));
    }

    fn begin_lookup(&mut self, keys: &AnswerKeys, query: v1::HostQuery) -> &mut Pending {
        let key = keys.pending(&query.duid);
        let new = Pending {
            resolution: Resolution::new(LOOKUP, query),
            stage: self.start_asking(),
            waiters: Vec::new(),
        };
        self.subscribers.lookups.pending.entry(key).or_insert(new)
    }

    fn send_result(&mut self, connection: u64, tagged: v1::TaggedQuery, result: &LookupResult) {
        let query = tagged.query.unwrap_or_default();
        let line = self.line_of_query(&query);
        if result.outcome != LookupOutcome::Failed
            && !self.subscribers.lookups.asked.contains(&(line, query.duid))
        {
            self.fail(format!(
                "a router on {line:?} is {:?} without its own lookup",
                result.outcome
            ));
        }

        let result = result.for_query(tagged.tag.unwrap_or_default());
        self.send_down(connection, &FromStore::QueryResults(vec![result]));
    }

    /// Runs at each of the leader's ticks.
    pub(in crate::sim) fn run_lookups(&mut self, leader: usize) {
        if !self.plan.access.has_lookups {
            return;
        }
        if self.subscribers.lookups.refresh_at <= self.now {
            self.subscribers.lookups.refresh_at = self.now + REFRESH_INTERVAL;
            self.refresh_answers(leader);
        }
        self.retry_held_removals(leader);

        for (key, mut pending) in std::mem::take(&mut self.subscribers.lookups.pending) {
            if matches!(pending.stage, Stage::Asking { until } if until <= self.now) {
                pending.stage = self.take_response(leader, &mut pending.resolution);
            }

            let node = &self.store.nodes[leader];
            match pending.stage {
                Stage::Starting { results, until }
                    if until <= self.now || !pending.resolution.is_starting(&node.machine) =>
                {
                    let (_, result) = pending
                        .resolution
                        .finish(&node.machine, Some(results))
                        .remove(0);
                    self.subscribers.lookups.results.record(
                        key,
                        &result,
                        node.clock.local(self.now),
                    );
                    for (connection, tagged) in pending.waiters {
                        self.send_result(connection, tagged, &result);
                    }
                }
                _ => drop(self.subscribers.lookups.pending.insert(key, pending)),
            }
        }
    }

    /// The operator confirms them when the system is known to work.
    fn retry_held_removals(&mut self, leader: usize) {
        let removals = &mut self.subscribers.lookups.removals;
        if removals.held() > 0 && (self.plan.access.is_calm || self.healed_at.is_some()) {
            removals.confirm_held();
        }

        let machine = &self.store.nodes[leader].machine;
        if let Some(host) = removals.next_retry(machine, machine.time())
            && let Some(network) = machine.network()
            && let Some((query, keys)) = answer::query_of(network, host)
        {
            self.begin_lookup(&keys, query);
        }
    }

    fn take_response(&mut self, leader: usize, resolution: &mut Resolution) -> Stage {
        let verdict = self.ask_system(resolution.next_query().expect("it is being asked"));
        let machine = &self.store.nodes[leader].machine;
        resolution.receive(
            machine,
            &mut self.subscribers.lookups.removals,
            machine.time(),
            verdict,
        );

        if resolution.next_query().is_some() {
            self.counts.lookups_of_rivals += 1;
            self.start_asking()
        } else if let Some(change) = resolution.change() {
            self.propose(leader, None, Command::ChangeAnswers(change));
            Stage::Committing
        } else {
            Stage::Starting {
                results: Vec::new(),
                until: self.now,
            }
        }
    }

    pub(in crate::sim) fn record_answers(&mut self, change: &v1::ChangeAnswers, outcome: &Outcome) {
        let Outcome::Answers(results) = outcome else {
            return;
        };
        for pending in self.subscribers.lookups.pending.values_mut() {
            if matches!(pending.stage, Stage::Committing)
                && pending.resolution.change().as_ref() == Some(change)
            {
                pending.stage = Stage::Starting {
                    results: results.clone(),
                    until: self.now + START_TIMEOUT,
                };
            }
        }
    }

    /// Removes the unused and invalid answers, and looks up the others again.
    fn refresh_answers(&mut self, leader: usize) {
        let machine = &self.store.nodes[leader].machine;
        let Some(network) = machine.network().cloned() else {
            return;
        };
        let answers = answer::after(machine, answer::NAME_PREFIX).cloned();
        let (unused, kept): (Vec<_>, Vec<_>) =
            answers.partition(|host| answer::is_unused(machine, host, machine.time()));
        let mut change =
            answer::replace_invalid(machine, &answer::invalid_in(&network, kept.clone()));
        change
            .remove
            .extend(unused.iter().map(|host| host.name.to_string()));

        if !change.remove.is_empty() {
            self.propose(leader, None, Command::ChangeAnswers(change));
        }
        for (query, keys) in kept
            .iter()
            .filter_map(|host| answer::query_of(&network, host))
        {
            self.begin_lookup(&keys, query);
        }
    }
}

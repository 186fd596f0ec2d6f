//! The results of lookups, and when one is repeated instead of asking the outside system again.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_model::host::HostKey;
use leasehold_model::lookup::{AnswerKeys, port_of_query};
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{self, LookupOutcome};

use crate::machine::Machine;

/// How long a result is repeated instead of asking again.
const RESULT_LIFETIME: Duration = Duration::from_secs(10);
/// At most twice as many results are remembered.
const RESULTS_PER_GENERATION: usize = 1 << 15;

#[derive(Debug, Clone)]
pub struct LookupResult {
    pub outcome: LookupOutcome,
    pub reason: String,
    /// The stored answer was added, changed or removed.
    pub changed: bool,
}

impl LookupResult {
    pub fn new(outcome: LookupOutcome, reason: impl Into<String>) -> Self {
        Self {
            outcome,
            reason: reason.into(),
            changed: false,
        }
    }

    #[must_use]
    pub fn for_query(&self, tag: v1::QueryTag) -> v1::QueryResult {
        v1::QueryResult {
            tag: Some(tag),
            outcome: self.outcome.into(),
            reason: self.reason.clone(),
        }
    }
}

/// The latest results of one lookup.
#[derive(Default)]
pub struct RecentResults {
    /// The newer generation first.
    generations: [BTreeMap<HostKey, (LocalTime, LookupResult)>; 2],
}

impl RecentResults {
    /// The result for a client whose lookup is not pending. `None` if the system must be asked.
    #[must_use]
    pub fn result_for(
        &self,
        machine: &Machine,
        query: &v1::HostQuery,
        keys: &AnswerKeys,
        now: LocalTime,
    ) -> Option<LookupResult> {
        let stored = machine.answer(keys).and_then(|host| host.answer());
        let own = stored.filter(|answer| answer.duid == query.duid);
        if own.is_some_and(|answer| keys.were_asked_for(answer, &port_of_query(query))) {
            return Some(LookupResult::new(LookupOutcome::Accepted, ""));
        }

        let result = self.get(&keys.pending(&query.duid), now)?;

        // An acceptance is repeated only while another router on the line has the stored answer.
        let is_repeated =
            result.outcome != LookupOutcome::Accepted || stored.is_some() && own.is_none();
        is_repeated.then(|| result.clone())
    }

    fn get(&self, key: &HostKey, now: LocalTime) -> Option<&LookupResult> {
        let (at, result) = self
            .generations
            .iter()
            .find_map(|results| results.get(key))?;
        (now < *at + RESULT_LIFETIME).then_some(result)
    }

    pub fn record(&mut self, key: HostKey, result: &LookupResult, now: LocalTime) {
        if result.outcome == LookupOutcome::Failed {
            return;
        }

        if self.generations[0].len() >= RESULTS_PER_GENERATION {
            self.generations.swap(0, 1);
            self.generations[0].clear();
        }
        self.generations[0].insert(key, (now, result.clone()));
    }

    pub fn forget(&mut self, key: &HostKey) {
        for results in &mut self.generations {
            results.remove(key);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn results_are_bounded_in_number_and_age() {
        let key = |client: usize| HostKey::from_bytes(&client.to_be_bytes()).unwrap();
        let refused = LookupResult::new(LookupOutcome::Refused, "");
        let last = 2 * RESULTS_PER_GENERATION;
        let mut recent = RecentResults::default();
        for client in 0..=last {
            recent.record(key(client), &refused, LocalTime::ZERO);
        }

        assert!(
            recent
                .generations
                .iter()
                .all(|results| results.len() <= RESULTS_PER_GENERATION)
        );
        assert!(recent.get(&key(last), LocalTime::ZERO).is_some());
        assert!(
            recent
                .get(&key(last), LocalTime::ZERO + RESULT_LIFETIME)
                .is_none()
        );
    }
}

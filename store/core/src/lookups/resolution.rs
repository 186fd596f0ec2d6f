//! Turns what an outside system says about one client into a change of the stored answers.
//!
//! If another answer has one of the client's addresses, the system may have moved it, so that client is looked up too.

use std::sync::Arc;
use std::time::Duration;

use leasehold_model::host::{Access, Host};
use leasehold_model::lookup::AnswerKeys;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1::{self, HostChange, LookupOutcome};

use super::answer::{self, LastUse};
use super::results::LookupResult;
use crate::machine::{Machine, Obstacle};

/// An answer this new is in use although its client has no lease yet.
const EXCHANGE_TIME: Duration = Duration::from_secs(10);

/// What an outside system says about a client.
pub enum Verdict {
    Accepted(Box<v1::Host>),
    Refused,
    Unknown,
    Invalid(String),
    Failed(String),
}

/// One client's lookup. Ask the system while there is a [`Self::next_query`], commit the [`Self::change`], wait briefly
/// while it [`Self::is_starting`], and then [`Self::finish`].
pub struct Resolution {
    lookup: String,
    /// The client, and then those whose answers are in its way.
    queries: Vec<v1::HostQuery>,
    /// One for each query that has been asked.
    results: Vec<LookupResult>,
    remove: Vec<String>,
    /// The new answers in the order in which they are stored, each with the position of its query.
    put: Vec<(usize, Host)>,
}

impl Resolution {
    #[must_use]
    pub fn new(lookup: &str, query: v1::HostQuery) -> Self {
        Self {
            lookup: lookup.to_owned(),
            queries: vec![query],
            results: Vec::new(),
            remove: Vec::new(),
            put: Vec::new(),
        }
    }

    #[must_use]
    pub fn next_query(&self) -> Option<&v1::HostQuery> {
        self.queries.get(self.results.len())
    }

    /// Takes the system's response to [`Self::next_query`].
    pub fn receive(&mut self, machine: &Machine, now: ClusterTime, verdict: Verdict) {
        let result = self.decide(machine, now, verdict);
        self.results.push(result.unwrap_or_else(not_committed));
    }

    /// `None` if the client's link is gone.
    fn decide(
        &mut self,
        machine: &Machine,
        now: ClusterTime,
        verdict: Verdict,
    ) -> Option<LookupResult> {
        let query = self.next_query()?;
        let network = machine.network()?;
        let link = network.link_named(&query.link)?;
        let keys = AnswerKeys::of_client(link, &query.duid, query.relay_data())?;

        // A line keeps its answer if another router is refused on it.
        let old = machine
            .answer(&keys)
            .map(AsRef::as_ref)
            .filter(|old| duid_of(old) == Some(&query.duid));

        Some(match verdict {
            Verdict::Accepted(host) => {
                match answer::complete(*host, network, (query, &keys), old, now) {
                    Ok(host) => {
                        // Before format 6, the state machine keeps the same router's answer behind a redundant relay.
                        let other = keys
                            .alias
                            .as_ref()
                            .and_then(|alias| machine.answer_with_alias(alias))
                            .filter(|other| other.name != host.name);
                        self.remove
                            .extend(other.map(|other| other.name.to_string()));
                        self.accept(machine, now, host)
                    }
                    Err(why) => LookupResult::new(LookupOutcome::Invalid, why),
                }
            }
            Verdict::Refused => self.reject(old, LookupOutcome::Refused),
            Verdict::Unknown => self.reject(old, LookupOutcome::Unknown),
            Verdict::Invalid(why) => LookupResult::new(LookupOutcome::Invalid, why),
            Verdict::Failed(why) => LookupResult::new(LookupOutcome::Failed, why),
        })
    }

    fn reject(&mut self, old: Option<&Host>, outcome: LookupOutcome) -> LookupResult {
        self.remove.extend(old.map(|old| old.name.to_string()));
        LookupResult {
            changed: old.is_some(),
            ..LookupResult::new(outcome, "")
        }
    }

    fn accept(&mut self, machine: &Machine, now: ClusterTime, host: Host) -> LookupResult {
        let accepted = LookupResult::new(LookupOutcome::Accepted, "");
        if machine
            .host_named(&host.name)
            .is_some_and(|old| **old == host)
        {
            return accepted;
        }

        let position = self.results.len();
        if position == 0 {
            self.make_room(machine, now, &host);
            self.put.push((position, host));
        } else if rivals(machine, &host).next().is_some() && !self.is_wanted(&host) {
            // Neither could be stored first, as when two clients swap prefixes.
            self.remove.push(host.name.to_string());
            self.put.push((position, host));
        } else {
            self.put.insert(0, (position, host));
        }
        LookupResult {
            changed: true,
            ..accepted
        }
    }

    /// Whether another new answer has one of this host's addresses.
    fn is_wanted(&self, host: &Host) -> bool {
        self.prefixes()
            .any(|wanted| host.fixed.iter().any(|own| own.overlaps(wanted)))
    }

    fn prefixes(&self) -> impl Iterator<Item = Prefix> {
        self.put.iter().flat_map(|(_, host)| &host.fixed).copied()
    }

    /// Removes the answers that are in a host's way and unused, and queues the others to be looked up again.
    fn make_room(&mut self, machine: &Machine, now: ClusterTime, host: &Host) {
        let Some(network) = machine.network() else {
            return;
        };

        for (_, other) in rivals(machine, host) {
            if other.answer().is_none() {
                continue;
            }

            let is_obsolete = match answer::last_use(machine, other) {
                _ if answer::is_for(machine, other, &self.queries[0]) => true,
                LastUse::Now => false,
                LastUse::LeaseEnded(_) => true,
                LastUse::Stored(at) => at + EXCHANGE_TIME < now,
            };
            if is_obsolete {
                self.remove.push(other.name.to_string());
            } else if let Some((query, _)) = answer::query_for(&self.lookup, network, other)
                && !self.queries.contains(&query)
            {
                self.queries.push(query);
            }
        }
    }

    /// What to commit, if anything.
    #[must_use]
    pub fn change(&self) -> Option<v1::ChangeAnswers> {
        if self.remove.is_empty() && self.put.is_empty() {
            return None;
        }
        Some(v1::ChangeAnswers {
            remove: self.remove.clone(),
            put: self.put.iter().map(|(_, host)| host.into()).collect(),
        })
    }

    /// Whether a new reservation has yet to start. A client that was answered now would get a pool lease.
    #[must_use]
    pub fn is_starting(&self, machine: &Machine) -> bool {
        self.prefixes()
            .any(|prefix| match machine.reservation(prefix) {
                Some(reserved) if reserved.access == Access::Nobody => true,
                // A prefix follows its router once the frontends have stopped serving the old line.
                Some(reserved) if reserved.holder.is_some() => {
                    machine.obstacles_of(prefix).any(|(obstacle, _)| {
                        matches!(
                            obstacle,
                            Obstacle::Session {
                                is_terminated: false,
                                ..
                            }
                        )
                    })
                }
                _ => false,
            })
    }

    /// The result of each query, starting with the client's own. `committed` has the store's result for each new answer,
    /// and is `None` if the change may have been lost.
    #[must_use]
    pub fn finish(
        mut self,
        machine: &Machine,
        committed: Option<Vec<v1::HostResult>>,
    ) -> Vec<(v1::HostQuery, LookupResult)> {
        if committed.is_none() {
            for result in self.results.iter_mut().filter(|result| result.changed) {
                *result = not_committed();
            }
        }

        for ((position, host), result) in self.put.iter().zip(committed.unwrap_or_default()) {
            if result.change() == HostChange::Refused {
                let reason = describe_rival(machine, host).unwrap_or(result.refusal);
                self.results[*position] = LookupResult::new(LookupOutcome::Invalid, reason);
            }
        }
        self.queries.into_iter().zip(self.results).collect()
    }
}

fn not_committed() -> LookupResult {
    LookupResult::new(
        LookupOutcome::Failed,
        "the store could not commit the answer",
    )
}

fn duid_of(host: &Host) -> Option<&[u8]> {
    Some(&host.answer()?.duid)
}

/// For each of a host's addresses that is taken, the first other host that has it.
fn rivals<'m>(machine: &'m Machine, host: &Host) -> impl Iterator<Item = (Prefix, &'m Arc<Host>)> {
    host.fixed.iter().filter_map(|prefix| {
        let mut hosts = machine
            .reservations_at(*prefix)
            .filter_map(|reserved| machine.host_with(reserved.host.as_ref()?));
        Some((*prefix, hosts.find(|other| other.name != host.name)?))
    })
}

/// Names the client behind a conflicting answer, which the store's refusal does not.
fn describe_rival(machine: &Machine, host: &Host) -> Option<String> {
    rivals(machine, host).find_map(|(prefix, other)| {
        let duid = Duid::new(duid_of(other)?).ok()?;
        Some(format!(
            "client {duid} has {prefix} too. If one router replaces the other, set `identify_by` on the \
             link, or run `leasehold lookups forget {}`",
            other.name
        ))
    })
}

//! Turns what an outside system says about one client into a change of the stored answers.
//!
//! If another answer has one of the client's addresses, the system may have moved it, so that client is looked up too.
//!
//! A system whose database is down may refuse everybody. The refusal of a known client therefore counts only if the
//! system accepts another known client, and then refuses the first again.

use std::sync::Arc;
use std::time::Duration;

use leasehold_model::host::{Access, Host};
use leasehold_model::lookup::{describe_client, is_for_same_device, stored_query};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::{self, HostChange, LookupOutcome};

use super::answer::{self, LastUse};
use super::client::Client;
use super::removals::Removals;
use super::results::LookupResult;
use crate::machine::{Machine, Obstacle};

/// An answer this new is in use although its client has no lease yet.
const EXCHANGE_TIME: Duration = Duration::from_secs(10);
/// How many other clients may be tried to see whether the system works. Some of them may be suspended too.
const PROBES_MAX: usize = 3;
/// Bounds the search for them.
const PROBE_SCAN_MAX: usize = 1024;

/// What an outside system says about a client.
pub enum Verdict {
    Accepted(Box<v1::Host>),
    Refused,
    /// The RADIUS user with this name is valid, but has reached its limit of sessions.
    LoggedIn(Vec<u8>),
    Unknown,
    Invalid(String),
    Failed(String),
}

/// How far the current client's refusal has been checked.
enum Check {
    NotStarted,
    Probing {
        /// The other clients that remain to be tried, the next one last.
        probes: Vec<v1::HostQuery>,
        /// The doubtful response.
        first: Verdict,
    },
    /// The client is asked about again, because the system may have been repaired only just now.
    Passed,
    Failed,
}

/// One client's lookup. Ask the system while there is a [`Self::next_query`], commit the [`Self::change`], wait briefly
/// while it [`Self::is_starting`], and then [`Self::finish`].
pub struct Resolution {
    lookup: String,
    /// The client, and then those whose answers are in its way.
    queries: Vec<v1::HostQuery>,
    /// One for each query that has been asked.
    results: Vec<LookupResult>,
    check: Check,
    remove: Vec<String>,
    stop_sessions: Vec<Prefix>,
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
            check: Check::NotStarted,
            remove: Vec::new(),
            stop_sessions: Vec::new(),
            put: Vec::new(),
        }
    }

    #[must_use]
    pub fn next_query(&self) -> Option<&v1::HostQuery> {
        match &self.check {
            Check::Probing { probes, .. } => probes.last(),
            _ => self.queries.get(self.results.len()),
        }
    }

    /// Takes the system's response to [`Self::next_query`].
    pub fn receive(
        &mut self,
        machine: &Machine,
        removals: &mut Removals,
        now: ClusterTime,
        mut verdict: Verdict,
    ) {
        if let Check::Probing { probes, first } = &mut self.check {
            if shows_system_works(first, &verdict) {
                self.check = Check::Passed;
                return;
            }

            probes.pop();
            if !probes.is_empty() {
                return;
            }

            // No other client got a better response, so go on with the doubtful one.
            verdict = std::mem::replace(first, Verdict::Refused);
            self.check = Check::Failed;
        }

        let result = match self
            .queries
            .get(self.results.len())
            .and_then(|query| Client::new(machine, query))
        {
            Some(client) => self.decide(&client, removals, now, verdict),
            None => Some(not_committed()),
        };
        if let Some(result) = result {
            self.check = Check::NotStarted;
            self.results.push(result);
        }
    }

    /// `None` if the system must be checked first.
    fn decide(
        &mut self,
        client: &Client<'_>,
        removals: &mut Removals,
        now: ClusterTime,
        verdict: Verdict,
    ) -> Option<LookupResult> {
        let Some(stored) = client.stored else {
            return Some(self.apply(client, now, verdict));
        };
        let is_confirmed = removals.take_confirmation(&stored.name);

        if matches!(verdict, Verdict::Invalid(_) | Verdict::Failed(_)) {
            return Some(self.apply(client, now, verdict));
        }

        let is_refusal = matches!(verdict, Verdict::Refused | Verdict::Unknown);
        let accepted = match &verdict {
            Verdict::Accepted(host) => Some(host.as_ref()),
            _ => None,
        };

        // A system that has lost a table may still accept everybody, but without some of their addresses.
        let reserved = accepted.map(answer::count_reserved);
        let omits_addresses = reserved.is_some_and(|count| answer::reserves_more(stored, count));
        if (is_refusal || omits_addresses)
            && !is_confirmed
            && matches!(self.check, Check::NotStarted)
        {
            let probes = self.probes(client, stored, removals, reserved);
            if !probes.is_empty() {
                self.check = Check::Probing {
                    probes,
                    first: verdict,
                };
                return None;
            }
        }

        // Removals count against a limit, so that a faulty system cannot cut off all its clients.
        let drops = |classes: &[String]| answer::has_class_that_drops(client.network, classes);
        let is_suspension =
            accepted.is_some_and(|new| drops(&new.classes)) && !drops(&stored.settings().classes);
        let is_removal =
            omits_addresses || is_suspension || is_refusal && client.own_answer().is_some();

        let is_doubtful = !is_confirmed
            && (matches!(self.check, Check::Failed)
                || is_removal && !removals.admit(self.count_answers(client), now));
        if !is_doubtful {
            removals.settle(&stored.name);
            return Some(self.apply(client, now, verdict));
        }

        // The answer passes to a line's new router, which would otherwise wait for this check with each message.
        removals.hold(stored.name.clone());
        let kept = self.store(client, now, answer::as_given(stored));
        Some(LookupResult {
            changed: kept.changed,
            ..LookupResult::new(
                LookupOutcome::Failed,
                "the system has withdrawn many answers, so this one is kept",
            )
        })
    }

    /// The queries of the answers that follow this one, preferring those that the system is not known to refuse.
    /// If the doubtful response has `reserved` addresses, only answers with more can show that the system works.
    fn probes(
        &self,
        client: &Client<'_>,
        stored: &Host,
        removals: &Removals,
        reserved: Option<usize>,
    ) -> Vec<v1::HostQuery> {
        let earlier = answer::after(client.machine, answer::NAME_PREFIX)
            .take_while(|host| host.name != stored.name);
        let mut others = Vec::from_iter(
            answer::after(client.machine, &stored.name)
                .chain(earlier)
                .take(PROBE_SCAN_MAX),
        );
        others.retain(|host| reserved.is_none_or(|count| answer::reserves_more(host, count)));
        others.sort_by_cached_key(|host| removals.is_held(&host.name));

        let queries = others
            .iter()
            .filter_map(|host| answer::query_for(&self.lookup, client.network, host));
        let mut probes = Vec::from_iter(queries.map(|(query, _)| query).take(PROBES_MAX));
        probes.reverse();
        probes
    }

    fn count_answers(&self, client: &Client<'_>) -> usize {
        let links = client.network.links.iter();
        links
            .filter(|link| {
                link.lookup
                    .as_ref()
                    .is_some_and(|own| own.name == self.lookup)
            })
            .map(|link| client.machine.answers_on(&link.name))
            .sum()
    }

    fn apply(&mut self, client: &Client<'_>, now: ClusterTime, verdict: Verdict) -> LookupResult {
        match verdict {
            Verdict::Accepted(host) => self.store(client, now, *host),
            Verdict::LoggedIn(user) => self.continue_session(client, now, &user),
            Verdict::Refused => self.reject(client.own_answer(), LookupOutcome::Refused),
            Verdict::Unknown => self.reject(client.own_answer(), LookupOutcome::Unknown),
            Verdict::Invalid(why) => LookupResult::new(LookupOutcome::Invalid, why),
            Verdict::Failed(why) => LookupResult::new(LookupOutcome::Failed, why),
        }
    }

    /// Handles a rejection for which the client's own session may be the reason.
    fn continue_session(
        &mut self,
        client: &Client<'_>,
        now: ClusterTime,
        user: &[u8],
    ) -> LookupResult {
        let Some(host) = client.answer_of_session(user) else {
            // The server sends the client's attributes only once its sessions have ended.
            self.stop_sessions.extend(client.open_sessions(user));
            return LookupResult::new(LookupOutcome::Refused, "its user is already logged in");
        };

        let mut result = self.store(client, now, host);
        if result.outcome == LookupOutcome::Accepted {
            result.reason = "the server sent no attributes, because its user is already logged in; `leasehold lookups forget` gets them".into();
        }
        result
    }

    fn store(&mut self, client: &Client<'_>, now: ClusterTime, host: v1::Host) -> LookupResult {
        let Client {
            machine,
            network,
            query,
            keys,
            ..
        } = client;

        let host = match answer::complete(host, network, query, keys, client.own_answer(), now) {
            Ok(host) => host,
            Err(why) => return LookupResult::new(LookupOutcome::Invalid, why),
        };

        // Before format 6, the state machine keeps the same router's answer behind a redundant relay.
        if let Some(other) = keys
            .alias
            .as_ref()
            .and_then(|alias| machine.answer_with_alias(alias))
            && other.name != host.name
        {
            self.remove.push(other.name.to_string());
        }
        self.accept(machine, now, host)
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

        // Position 0 is the client that was looked up. The others are those whose answers are in
        // its way.
        let position = self.results.len();
        if position == 0 {
            self.make_room(machine, now, &host);
            self.put.push((position, host));
        } else if rivals(machine, &host).next().is_some() && !self.is_wanted(&host) {
            // Neither could be stored first, as when two clients swap prefixes.
            self.remove.push(host.name.to_string());
            self.put.push((position, host));
        } else {
            // It must be stored first, to give up the address that the client is to get.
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

        for (prefix, other) in rivals(machine, host) {
            if other.answer().is_none() || is_for_same_device(other, host) {
                continue;
            }

            let is_obsolete = match answer::last_use(machine, other) {
                _ if answer::is_for(machine, other, &self.queries[0]) => true,
                // If the system gives one address to two clients, the one that is using it keeps it.
                _ if answer::holds(machine, &self.queries[0], prefix) => true,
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
        if self.remove.is_empty() && self.put.is_empty() && self.stop_sessions.is_empty() {
            return None;
        }

        Some(v1::ChangeAnswers {
            remove: self.remove.clone(),
            stop_sessions: self
                .stop_sessions
                .iter()
                .map(|prefix| (*prefix).into())
                .collect(),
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

/// Whether the verdict on a probe is better than the doubtful one on the client, which a faulty system would not do.
fn shows_system_works(doubtful: &Verdict, probe: &Verdict) -> bool {
    match (doubtful, probe) {
        (Verdict::Accepted(doubtful), Verdict::Accepted(probe)) => {
            answer::count_reserved(probe) > answer::count_reserved(doubtful)
        }
        _ => matches!(probe, Verdict::Accepted(_) | Verdict::LoggedIn(_)),
    }
}

fn not_committed() -> LookupResult {
    LookupResult::new(
        LookupOutcome::Failed,
        "the store could not commit the answer",
    )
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
        let client = describe_client(&stored_query(other)?);
        let own = other.fixed.iter().find(|own| own.overlaps(prefix))?;
        Some(format!(
            "{client} has {prefix} too. Only if that router is gone for good, run \
             `leasehold lookups forget {own}`"
        ))
    })
}

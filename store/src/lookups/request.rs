//! Looks up one client and stores the result.

use std::sync::Arc;
use std::time::Duration;

use leasehold_model::host::{Access, Host};
use leasehold_model::lookup::AnswerKeys;
use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1::{self, HostChange, LookupOutcome};
use leasehold_store_core::machine::Machine;
use leasehold_store_hooks::{Failure, Lookup, LookupConfig, Response};
use tokio::sync::SemaphorePermit;
use tokio::time::sleep;

use super::answer::{self, LastUse};
use super::commit::Committer;
use crate::clock;
use crate::config::ReadHost;
use crate::replica::lookups::LookupResult;
use crate::replica::{SharedReplica, lock};

/// A reservation inside a pool starts when the range's owner has acknowledged it. A client that was answered sooner
/// would get a pool lease.
const START_POLL: Duration = Duration::from_millis(10);
const START_POLLS: u32 = 50;
/// An answer this new is in use although its client has no lease yet.
const EXCHANGE_TIME: Duration = Duration::from_secs(10);
/// Bounds what an outside system can put into logs and memory.
const REASON_CHARS_MAX: usize = 300;

#[derive(Clone, Copy)]
pub(super) struct Requester<'a> {
    pub(super) replica: &'a SharedReplica,
    pub(super) committer: &'a Committer,
    pub(super) config: &'a LookupConfig,
    pub(super) system: &'a Lookup,
    pub(super) read_host: ReadHost,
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

fn other_answer_at<'m>(machine: &'m Machine, host: &Host, prefix: Prefix) -> Option<&'m Arc<Host>> {
    let mut hosts = machine
        .reservations_at(prefix)
        .filter_map(|reserved| machine.host_with(reserved.host.as_ref()?));
    hosts.find(|other| other.name != host.name && other.answer().is_some())
}

impl Requester<'_> {
    /// Releases `permit` as soon as the system has answered.
    pub(super) async fn look_up(
        &self,
        query: &v1::HostQuery,
        permit: SemaphorePermit<'_>,
    ) -> LookupResult {
        let asked = self.ask(query).await;
        drop(permit);
        let result = match asked {
            Ok(host) => {
                let postponed = self.make_room(&host).await;
                let result = self.store(&host).await;
                for (query, other) in postponed {
                    self.count(&query, self.store(&other).await);
                }
                result
            }
            Err(result) => result,
        };
        self.count(query, result)
    }

    /// Returns a valid answer, or else the result. Removes the answer of a client that is no longer accepted.
    async fn ask(&self, query: &v1::HostQuery) -> Result<Host, LookupResult> {
        let network = lock(self.replica)
            .machine
            .network()
            .cloned()
            .ok_or_else(not_committed)?;
        let link = network.link_named(&query.link).ok_or_else(not_committed)?;
        let keys = AnswerKeys::of_client(link, &query.duid, query.relay_data())
            .ok_or_else(not_committed)?;
        let response = self.system.ask(&network, query).await;
        self.record_health(response.as_ref().err());
        let (old, now) = {
            let replica = lock(self.replica);
            // A line keeps its answer if another router is refused on it.
            let old = replica
                .machine
                .answer(&keys)
                .filter(|old| duid_of(old) == Some(&query.duid));
            (old.cloned(), replica.time())
        };
        let host = match response
            .map_err(|failure| LookupResult::new(LookupOutcome::Failed, failure.reason))?
        {
            Response::Json(body) => (self.read_host)(&body, &network.to_wire().definitions),
            Response::Host(host) => Ok(*host),
            Response::Invalid(why) => Err(why),
            Response::Refused => return Err(self.remove(old, LookupOutcome::Refused).await),
            Response::Unknown => return Err(self.remove(old, LookupOutcome::Unknown).await),
        };
        let host = host
            .and_then(|host| answer::complete(host, &network, (query, &keys), old.as_deref(), now));
        host.map_err(|why| LookupResult::new(LookupOutcome::Invalid, why))
    }

    async fn remove(&self, old: Option<Arc<Host>>, outcome: LookupOutcome) -> LookupResult {
        match old {
            Some(old) if !self.committer.remove(&old.name).await => not_committed(),
            _ => LookupResult {
                changed: old.is_some(),
                ..LookupResult::new(outcome, "")
            },
        }
    }

    /// Updates the other answers that have one of a host's addresses, since the system may have moved it. Returns those
    /// that had to be removed first, as when two clients swap prefixes.
    async fn make_room(&self, host: &Host) -> Vec<(v1::HostQuery, Host)> {
        let mut postponed = Vec::new();
        for prefix in &host.fixed {
            let (other, is_obsolete, query) = {
                let replica = lock(self.replica);
                let machine = &replica.machine;
                let Some(other) = other_answer_at(machine, host, *prefix) else {
                    continue;
                };
                let is_obsolete = match answer::last_use(machine, other) {
                    // The client has moved to another link or line.
                    _ if duid_of(other) == duid_of(host) => true,
                    LastUse::Now => false,
                    LastUse::LeaseEnded(_) => true,
                    LastUse::Stored(at) => at + EXCHANGE_TIME < replica.time(),
                };
                let query = machine
                    .network()
                    .and_then(|network| answer::query_for(&self.config.name, network, other));
                (Arc::clone(other), is_obsolete, query)
            };
            if is_obsolete {
                self.committer.remove(&other.name).await;
            } else if let Some((query, _)) = query {
                match self.ask(&query).await {
                    Ok(new) if new.fixed.iter().any(|own| own.overlaps(*prefix)) => {
                        self.count(&query, self.store(&new).await);
                    }
                    Ok(new) => {
                        let result = self.store(&new).await;
                        if result.outcome == LookupOutcome::Invalid {
                            self.committer.remove(&other.name).await;
                            postponed.push((query, new));
                        } else {
                            self.count(&query, result);
                        }
                    }
                    Err(result) => drop(self.count(&query, result)),
                }
            }
        }
        postponed
    }

    /// Adds the client behind a conflicting answer to the store's reason.
    fn explain(&self, host: &Host, refusal: String) -> String {
        let machine = &lock(self.replica).machine;
        for prefix in &host.fixed {
            if let Some(other) = other_answer_at(machine, host, *prefix)
                && let Some(Ok(duid)) = duid_of(other).map(Duid::new)
            {
                return format!(
                    "client {duid} has {prefix} too. If one router replaces the other, set `identify_by` on the \
                     link, or run `leasehold lookups forget {}`",
                    other.name
                );
            }
        }
        refusal
    }

    async fn store(&self, host: &Host) -> LookupResult {
        let accepted = LookupResult::new(LookupOutcome::Accepted, "");
        if lock(self.replica)
            .machine
            .host_named(&host.name)
            .is_some_and(|old| **old == *host)
        {
            return accepted;
        }
        let Some(result) = self.committer.put(host.into()).await else {
            return not_committed();
        };
        if result.change() == HostChange::Refused {
            return LookupResult::new(LookupOutcome::Invalid, self.explain(host, result.refusal));
        }
        for _ in 0..START_POLLS {
            let is_starting = |prefix: &_| {
                lock(self.replica)
                    .machine
                    .reservation(*prefix)
                    .is_some_and(|r| r.access == Access::Nobody)
            };
            if !host.fixed.iter().any(is_starting) {
                break;
            }
            sleep(START_POLL).await;
        }
        LookupResult {
            changed: true,
            ..accepted
        }
    }

    fn record_health(&self, failure: Option<&Failure>) {
        let (lookup, replica) = (&self.config.name, &mut *lock(self.replica));
        let Some(queue) = replica.lookups.get_mut(lookup) else {
            return;
        };
        let was_down = queue.outage().is_some();
        let before = queue.failure.take().map_or(0, |(.., count)| count);
        queue.failure =
            failure.map(|failure| (failure.clone(), clock::now(), before.saturating_add(1)));
        let is_down = queue.outage().is_some();
        if !was_down && let Some(Failure { reason, detail, .. }) = failure {
            // Log reference: An outside system did not answer a lookup. `detail` has the connection error. Stored
            // answers still apply. See `leasehold lookups`.
            tracing::warn!(
                event = "lookup_failed",
                lookup,
                reason,
                detail,
                "cannot look up a client"
            );
        }
        match failure {
            Some(failure) if is_down && !was_down => {
                replica.record_event(
                    &format!("lookup {lookup}"),
                    "failing",
                    &failure.reason,
                    true,
                );
            }
            None if was_down => replica.record_event(
                &format!("lookup {lookup}"),
                "resumed",
                "the system answers",
                false,
            ),
            _ => {}
        }
    }

    fn count(&self, query: &v1::HostQuery, mut result: LookupResult) -> LookupResult {
        let (lookup, mut replica) = (&self.config.name, lock(self.replica));
        let Some(queue) = replica.lookups.get_mut(lookup) else {
            return result;
        };
        match result.outcome {
            LookupOutcome::Accepted => queue.info.accepted += 1,
            LookupOutcome::Refused => queue.info.refused += 1,
            LookupOutcome::Unknown => queue.info.unknown += 1,
            LookupOutcome::Failed | LookupOutcome::Unspecified => queue.info.failed += 1,
            LookupOutcome::Invalid => {
                result.reason = result
                    .reason
                    .replace(char::is_control, " ")
                    .chars()
                    .take(REASON_CHARS_MAX)
                    .collect();
                let duid = Duid::new(&query.duid)
                    .map(|duid| duid.to_string())
                    .unwrap_or_default();
                let (link, reason) = (&query.link, &result.reason);
                // Log reference: An outside system's answer is invalid or conflicts with another reservation, and was
                // not stored. Correct the client's record in that system.
                tracing::warn!(
                    event = "lookup_answer_invalid",
                    lookup,
                    link,
                    duid,
                    reason,
                    "refusing an answer"
                );
                queue.info.invalid += 1;
                queue.invalid = Some((
                    clock::now(),
                    format!("client {duid} on link {link}: {reason}"),
                ));
            }
        }
        result
    }
}

//! Looks up one client and stores the result.

use std::time::Duration;

use leasehold_model::lookup::describe_client;
use leasehold_proto::v1::{self, LookupOutcome};
use leasehold_store_core::lookups::{LookupResult, Resolution, Verdict};
use leasehold_store_hooks::{Failure, Lookup, LookupConfig, Response};
use tokio::sync::SemaphorePermit;
use tokio::time::sleep;

use super::commit::Committer;
use crate::clock;
use crate::config::ReadHost;
use crate::replica::SharedReplica;
use crate::replica::lookups::SharedQueue;

/// A reservation inside a pool starts when the range's owner has acknowledged it. A client that was answered sooner
/// would get a pool lease.
const START_POLL: Duration = Duration::from_millis(10);
const START_POLLS: u32 = 50;
/// Bounds what an outside system can put into logs and memory.
const REASON_CHARS_MAX: usize = 300;

#[derive(Clone, Copy)]
pub(super) struct Requester<'a> {
    pub(super) replica: &'a SharedReplica,
    pub(super) queue: &'a SharedQueue,
    pub(super) committer: &'a Committer,
    pub(super) config: &'a LookupConfig,
    pub(super) system: &'a Lookup,
    pub(super) read_host: ReadHost,
}

impl Requester<'_> {
    /// Releases `permit` before it waits for the commit.
    pub(super) async fn look_up(
        &self,
        query: &v1::HostQuery,
        permit: SemaphorePermit<'_>,
    ) -> LookupResult {
        let mut resolution = Resolution::new(&self.config.name, query.clone());
        let mut own_message = String::new();
        while let Some(next) = resolution.next_query() {
            let (verdict, message) = self.ask(next).await;
            if next == query {
                own_message = message;
            }

            let replica = self.replica.lock();
            let removals = &mut self.queue.lock().removals;
            resolution.receive(&replica.machine, removals, replica.time(), verdict);
        }
        drop(permit);

        let committed = match resolution.change() {
            Some(change) => self.committer.commit(change).await,
            None => Some(Vec::new()),
        };
        for _ in 0..START_POLLS {
            if !resolution.is_starting(&self.replica.lock().machine) {
                break;
            }
            sleep(START_POLL).await;
        }

        let mut results = resolution.finish(&self.replica.lock().machine, committed);
        for (other, result) in results.drain(1..) {
            self.count(&other, result);
        }
        let (_, mut own) = results.remove(0);
        if own.outcome == LookupOutcome::Refused && own.reason.is_empty() {
            own.reason = own_message;
        }
        self.count(query, own)
    }

    /// Returns the verdict, and the message of a refusal.
    async fn ask(&self, query: &v1::HostQuery) -> (Verdict, String) {
        let Some(network) = self.replica.lock().machine.network().cloned() else {
            return (
                Verdict::Failed("there is no network configuration".to_owned()),
                String::new(),
            );
        };
        let response = self.system.ask(&network, query).await;
        self.record_health(query, response.as_ref().err());

        let verdict = match response {
            Ok(Response::Json(body)) => {
                match (self.read_host)(&body, &network.to_wire().definitions) {
                    Ok(host) => Verdict::Accepted(Box::new(host)),
                    Err(why) => Verdict::Invalid(why),
                }
            }
            Ok(Response::Host(host)) => Verdict::Accepted(host),
            Ok(Response::Invalid(why)) => Verdict::Invalid(why),
            Ok(Response::Refused(message)) => return (Verdict::Refused, one_short_line(&message)),
            Ok(Response::LoggedIn(user)) => Verdict::LoggedIn(user),
            Ok(Response::Unknown) => Verdict::Unknown,
            Err(failure) => Verdict::Failed(failure.reason),
        };
        (verdict, String::new())
    }

    fn record_health(&self, query: &v1::HostQuery, failure: Option<&Failure>) {
        let lookup = &self.config.name;

        let mut queue = self.queue.lock();
        let was_down = queue.outage().is_some();
        queue.record_response(query, failure, clock::now());
        let is_down = queue.outage().is_some();
        drop(queue);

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
                self.replica.lock().record_event(
                    &format!("lookup {lookup}"),
                    "failing",
                    &failure.reason,
                    true,
                );
            }
            None if was_down => self.replica.lock().record_event(
                &format!("lookup {lookup}"),
                "resumed",
                "the system answers",
                false,
            ),
            _ => {}
        }
    }

    fn count(&self, query: &v1::HostQuery, mut result: LookupResult) -> LookupResult {
        let lookup = &self.config.name;
        let mut queue = self.queue.lock();
        match result.outcome {
            LookupOutcome::Accepted => queue.info.accepted += 1,
            LookupOutcome::Refused => queue.info.refused += 1,
            LookupOutcome::Unknown => queue.info.unknown += 1,
            LookupOutcome::Failed | LookupOutcome::Unspecified => queue.info.failed += 1,
            LookupOutcome::Invalid => {
                result.reason = one_short_line(&result.reason);
                let link = &query.link;
                let reason = &result.reason;
                // Log reference: An outside system's answer is invalid or conflicts with another reservation, and was
                // not stored. `leasehold status` and `leasehold find LINK` show the client and the reason. Correct its record
                // in that system.
                tracing::warn!(
                    event = "lookup_answer_invalid",
                    lookup,
                    link,
                    "refusing an answer; `leasehold status` shows the client and the reason"
                );
                queue.info.invalid += 1;
                queue.invalid = Some((
                    clock::now(),
                    format!("{} on link {link}: {reason}", describe_client(query)),
                ));
            }
        }
        result
    }
}

fn one_short_line(text: &str) -> String {
    text.replace(char::is_control, " ")
        .trim()
        .chars()
        .take(REASON_CHARS_MAX)
        .collect()
}

//! The part of a search that finds clients without a lease.
//!
//! A frontend knows only what it did itself. This merges their reports, and omits the clients that have been served since.

use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::time::Duration;

use futures::future::join_all;
use leasehold_model::identity::Identity;
use leasehold_model::line::port_of;
use leasehold_model::search::Needle;
use leasehold_model::unserved::{PASSING_FOR, best_match, is_passing};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{FrontendId, IaKind};
use leasehold_proto::v1;
use leasehold_store_core::machine::Machine;

use super::AdminService;
use super::matches::Matches;
use crate::clock;
use crate::replica::unserved::{NoReport, PendingReport};
use crate::search::Record;

const REPORT_TIMEOUT: Duration = Duration::from_secs(2);
/// A frontend may give up on a message this long after its partner has answered another copy.
const PARTNER_DELAY_MAX: Duration = Duration::from_secs(3);
/// Bounds the leases that are compared with the reports.
const LEASES_MAX: usize = 4096;

/// A reported client, and when it last asked.
struct Refused {
    client: v1::UnservedClient,
    at: ClusterTime,
}

impl AdminService {
    /// `matches` has the current records that the same search has found.
    pub(super) async fn find_unserved(
        &self,
        search: v1::UnservedSearch,
        matches: &Matches<'_>,
    ) -> v1::UnservedClients {
        let mut answer = v1::UnservedClients::default();
        if self.replica.lock().clock.is_none() {
            answer
                .gaps
                .push("only the leader can ask the frontends".to_owned());
            return answer;
        }

        let needle = Needle::new(&search.text);
        let limit = search.limit as usize;
        let mut refused = self.collect_reports(search, &mut answer).await;
        self.omit_served(&mut refused, matches).await;
        merge(&mut refused);

        let now = self.replica.lock().time().as_millis();
        answer.unix_ms = clock::unix_ms();
        for Refused { mut client, at } in refused {
            let Some(hit) = best_match(&needle, &client) else {
                continue;
            };
            hit.by.name().clone_into(&mut client.matched_by);
            client.partial = hit.is_partial;

            let waited_ms = now
                .saturating_sub(at.as_millis())
                .saturating_sub(client.last_asked_ago_ms);
            client.first_asked_ago_ms = client.first_asked_ago_ms.saturating_add(waited_ms);
            client.last_asked_ago_ms += waited_ms;
            answer.clients.push(client);
        }

        answer
            .clients
            .sort_by_key(|client| (client.partial, client.last_asked_ago_ms));
        answer.more |= answer.clients.len() > limit;
        answer.clients.truncate(limit);
        answer
    }

    /// Returns what the frontends report, and notes in `answer` what is missing.
    async fn collect_reports(
        &self,
        search: v1::UnservedSearch,
        answer: &mut v1::UnservedClients,
    ) -> Vec<Refused> {
        let limit = search.limit as usize;
        let pending = self.replica.lock().ask_for_unserved(search);
        let receive = |(frontend, report): (FrontendId, PendingReport)| async move {
            let report = wait_for(report).await;
            (frontend, report, self.replica.lock().time().as_millis())
        };

        let mut refused = Vec::new();
        for (frontend, report, received_ms) in join_all(pending.into_iter().map(receive)).await {
            let report = match report {
                Ok(report) => report,
                Err(why) => {
                    answer.gaps.push(format!("{frontend} {why}"));
                    continue;
                }
            };

            answer.more |= report.more;
            if report.skipped {
                answer.gaps.push(format!(
                    "{frontend} records only some clients of a flooded port or link"
                ));
            }
            for mut client in report.clients.into_iter().take(limit) {
                client.frontend = frontend.to_string();
                let at =
                    ClusterTime::from_millis(received_ms.saturating_sub(client.last_asked_ago_ms));
                refused.push(Refused { client, at });
            }
        }
        refused
    }

    async fn omit_served(&self, refused: &mut Vec<Refused>, matches: &Matches<'_>) {
        if refused.is_empty() {
            return;
        }

        let duids: BTreeSet<&[u8]> = refused.iter().map(|one| &one.client.duid[..]).collect();
        let mut own = Matches::new(&self.replica, LEASES_MAX);
        own.add_clients(&duids).await;

        let records: Vec<_> = own.iter().chain(matches.iter()).collect();
        for (_, record) in records {
            if let Record::Lease(lease) = record {
                let machine = &self.replica.lock().machine;
                refused.retain(|one| !one.is_outdated_by(machine, lease));
            }
            tokio::task::yield_now().await;
        }
    }
}

async fn wait_for(report: PendingReport) -> Result<v1::UnservedReport, NoReport> {
    match tokio::time::timeout(REPORT_TIMEOUT, report?).await {
        Ok(Ok(report)) => Ok(report),
        _ => Err(NoReport::Slow),
    }
}

/// Keeps the most telling record of each client: the latest, unless its reason is a passing one.
fn merge(refused: &mut Vec<Refused>) {
    refused.sort_by_key(|one| {
        Reverse(if is_passing(one.client.reason()) {
            one.at
        } else {
            one.at + PASSING_FOR
        })
    });

    let mut seen = BTreeSet::new();
    refused.retain(|Refused { client, .. }| {
        let place = client
            .relay_data()
            .map(|relay| (relay.peer_address, port_of(relay.relay_chain)));
        seen.insert((client.duid.clone(), client.link.clone(), place))
    });
}

impl Refused {
    /// Whether a lease shows that the client, or its successor on the line, has been served since.
    fn is_outdated_by(&self, machine: &Machine, lease: &Lease) -> bool {
        let client = &self.client;
        let was_lacking = match lease.binding.kind {
            IaKind::Na => client.lacks_address,
            IaKind::Pd => client.lacks_prefix,
        };
        if client.partly_served && !was_lacking
            || lease.client_last_contact + PARTNER_DELAY_MAX < self.at
        {
            return false;
        }

        let holder = Identity::of(&lease.binding, lease.extra.as_ref());
        let asker = Identity::new(&client.duid, client.relay_data());
        let is_same_path = holder.relay.map_or(&[][..], |relay| relay.relay_chain)
            == asker.relay.map_or(&[][..], |relay| relay.relay_chain);

        if is_same_path
            && asker.is_same_router(holder)
            && lease.state == LeaseState::Active
            && let Some(session) = machine.session(lease.epoch)
        {
            // A frontend forgets the clients that it serves, so its own record is the newer.
            return session.frontend.as_str() != client.frontend;
        }

        let link = machine
            .network()
            .and_then(|network| network.link(lease.binding.link));
        let is_same_subscriber = link.is_some_and(|link| {
            link.name == client.link
                && asker.is_same_subscriber(holder, link.identify_by.as_deref())
        });
        // A malformed message has no DUID.
        let is_same_sender = client.duid.is_empty() && asker.relay.is_some() && is_same_path;

        lease.client_last_contact > self.at
            && (is_same_subscriber || is_same_sender || asker.is_same_router(holder))
    }
}

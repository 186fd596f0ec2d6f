//! Decides how to serve a client without a reservation on a link that has a lookup (docs/guides/lookups.md).
//!
//! The store's leader asks the outside system and commits the answer as a host. Other outcomes are not stored, so they
//! are remembered here for the rest of the exchange. The leader merges repeated queries.

use super::{host, line};
use crate::codec::wire::opt;
use crate::codec::{Discard, MessageKind};
use crate::engine::exchange::message::{Sender, listed_prefixes};
use crate::engine::exchange::relay_data;
use crate::engine::exchange::responder::recent::RecentMap;
use crate::engine::leases::Leases;
use leasehold_model::host::Host;
use leasehold_model::line::{Line, port_of};
use leasehold_model::lookup::LinkLookup;
use leasehold_model::network::{Link, Network};
use leasehold_model::session::ToStore;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::LinkId;
use leasehold_proto::v1::{self, LookupOutcome};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

/// How long a result applies to further messages. Covers a Solicit and its Request.
const RESULT_LIFETIME: Duration = Duration::from_secs(3);
/// A shorter disconnection is probably an election, which is no reason to put clients in the fallback class.
const OUTAGE_MIN: Duration = Duration::from_secs(3);
/// Queries share a connection with lease updates, so they are batched and their rate is limited.
const BATCH_INTERVAL: Duration = Duration::from_millis(5);
const BATCH_MAX: usize = 1024;
const PER_SECOND_MAX: u32 = 20_000;
/// The queries per second that a link may send even during a flood on another.
const PER_SECOND_PER_LINK_MIN: u32 = 100;
/// Limits the size of a stored answer.
const OPTIONS_LEN_MAX: usize = 512;

/// How a client is served.
pub(crate) enum Admission<'l> {
    /// As a member of these classes, in addition to those of its host, if it has one.
    Serve(Option<Arc<Host>>, &'l [String]),
    /// It must be looked up first.
    Ask(v1::QueryTag),
}

/// A message and its sender's identity.
pub(crate) struct Client<'a, 'm> {
    pub(crate) link: &'a Link,
    pub(crate) sender: Sender<'a, 'm>,
    pub(crate) line: Option<&'a Line>,
    /// Identifies the message.
    pub(crate) key: u64,
    /// A resumed message never starts a query, so it cannot wait twice.
    pub(crate) is_new: bool,
}

#[derive(Debug, Default)]
pub(crate) struct Queries {
    /// By [`v1::QueryTag::client`].
    results: RecentMap<(LocalTime, v1::QueryResult)>,
    unsent: Vec<v1::TaggedQuery>,
    next_batch_at: LocalTime,
    counted_until: LocalTime,
    count: u32,
    count_by_link: BTreeMap<LinkId, u32>,
}

impl Queries {
    /// Applies a link's lookup to a client that has no reservation. `explain` receives a note for the trace.
    pub(crate) fn admit<'l>(
        &self,
        now: LocalTime,
        leases: &Leases,
        lookup: &'l LinkLookup,
        client: &Client<'_, '_>,
        explain: impl FnOnce(LookupOutcome, &str),
    ) -> Result<Admission<'l>, Discard> {
        let message = client.sender.message;
        let duid = message.client_id.ok_or(Discard::LookupRefused)?;
        let keys = line::answer_keys(client.link, client.sender, client.line)
            .ok_or(Discard::LookupRefused)?;

        let hosts = leases.fixed().hosts();
        let host = hosts.and_then(|hosts| hosts.answer(&keys)).cloned();

        // These messages need no permission from the lookup. A client without an answer still gets
        // the `unknown` or fallback classes, because the link may require one of them.
        if matches!(
            message.kind,
            MessageKind::Release | MessageKind::Decline | MessageKind::Confirm
        ) {
            let classes = if lookup.unknown.is_empty() {
                &lookup.fallback
            } else {
                &lookup.unknown
            };
            let classes = if host.is_some() { &[][..] } else { classes };
            return Ok(Admission::Serve(host, classes));
        }

        // A line's new router is looked up too, and so is a router on a new port. If that fails, the answer applies.
        let answer = host.as_ref().and_then(|host| host.answer());
        let is_other_router = answer.is_some_and(|answer| answer.duid != duid);
        let mut port = Vec::new();
        if let Some(answer) = answer
            && !is_other_router
        {
            // A router that has been unplugged starts with one of these messages.
            let may_have_moved = matches!(message.kind, MessageKind::Solicit | MessageKind::Rebind);
            // Only a new lookup removes the outdated one of two answers. The router would otherwise
            // alternate between them.
            let has_two_answers = hosts.is_some_and(|hosts| hosts.has_two_answers(&keys));
            if !may_have_moved && !has_two_answers {
                return Ok(Admission::Serve(host, &[]));
            }

            let Sender { relay, packet, .. } = client.sender;
            port = relay_data::read(relay, (packet.source, packet.source_port), |data| {
                port_of(data.relay_chain)
            })
            .unwrap_or_default();
            if keys.were_asked_for(answer, &port) {
                return Ok(Admission::Serve(host, &[]));
            }
        }

        let tag = v1::QueryTag {
            client: leases.records().client_hash(
                client.link.id,
                &[keys.pending(duid).as_bytes(), &port].concat(),
            ),
            message: client.key,
        };

        // A resumed message cannot start another query, so it accepts an older result.
        let lifetime = if client.is_new {
            RESULT_LIFETIME
        } else {
            RESULT_LIFETIME * 2
        };
        let result = match self.results.get(tag.client) {
            Some((at, _)) if *at + lifetime <= now => None,
            // The answer has since been removed.
            Some((_, result)) if result.outcome() == LookupOutcome::Accepted && host.is_none() => {
                None
            }
            result => result,
        };

        let session = leases.session();
        if result.is_none() && client.is_new && session.is_connected() {
            return Ok(Admission::Ask(tag));
        }

        let (outcome, reason) = match result {
            Some((_, result)) => (result.outcome(), result.reason.as_str()),
            None if session
                .disconnected_since()
                .is_some_and(|since| since + OUTAGE_MIN <= now) =>
            {
                (LookupOutcome::Failed, "the store is unreachable")
            }
            None => (LookupOutcome::Unspecified, ""),
        };
        explain(outcome, reason);

        let (classes, otherwise) = match outcome {
            LookupOutcome::Refused if host.is_none() || is_other_router => {
                return Err(Discard::LookupRefused);
            }
            LookupOutcome::Unknown if host.is_none() || is_other_router => {
                (&lookup.unknown, Discard::LookupRefused)
            }
            // A slow lookup has not failed, and may yet refuse this router.
            LookupOutcome::Unspecified if is_other_router => return Err(Discard::LookupPending),
            _ if host.is_some() => return Ok(Admission::Serve(host, &[])),
            // The fallback would withdraw the lease, whereas a client that gets no response keeps it.
            LookupOutcome::Failed if renews_lease_without_host(leases, client.sender) => {
                return Err(Discard::LookupFailed);
            }
            LookupOutcome::Invalid | LookupOutcome::Failed => {
                (&lookup.fallback, Discard::LookupFailed)
            }
            _ => return Err(Discard::LookupPending),
        };

        if classes.is_empty() {
            Err(otherwise)
        } else {
            Ok(Admission::Serve(None, classes))
        }
    }

    /// Queues a query, unless too many have been sent recently.
    pub(crate) fn ask(
        &mut self,
        now: LocalTime,
        link: LinkId,
        tag: v1::QueryTag,
        query: impl FnOnce() -> v1::HostQuery,
    ) -> bool {
        if self.counted_until <= now {
            self.counted_until = now + Duration::from_secs(1);
            self.count = 0;
            self.count_by_link.clear();
        }

        let of_link = self.count_by_link.entry(link).or_default();
        let is_limited = self.count >= PER_SECOND_MAX && *of_link >= PER_SECOND_PER_LINK_MIN;
        if is_limited || self.unsent.len() >= BATCH_MAX {
            return false;
        }

        *of_link += 1;
        self.count += 1;
        self.unsent.push(v1::TaggedQuery {
            tag: Some(tag),
            query: Some(query()),
        });
        true
    }

    pub(crate) fn record(&mut self, now: LocalTime, result: v1::QueryResult) {
        self.results
            .insert(result.tag.unwrap_or_default().client, (now, result));
    }

    pub(crate) fn drain(&mut self, now: LocalTime, is_connected: bool, out: &mut Vec<ToStore>) {
        if !is_connected {
            self.unsent.clear();
        } else if self.next_due().is_some_and(|at| at <= now) {
            self.next_batch_at = now + BATCH_INTERVAL;
            out.push(ToStore::HostQueries(std::mem::take(&mut self.unsent)));
        }
    }

    pub(crate) fn next_due(&self) -> Option<LocalTime> {
        (!self.unsent.is_empty()).then_some(self.next_batch_at)
    }
}

/// Whether a client renews a fixed lease that only an answer can confirm, such as one imported from another server.
fn renews_lease_without_host(leases: &Leases, sender: Sender<'_, '_>) -> bool {
    let listed = sender.message.ias.iter().flat_map(listed_prefixes);
    let mut reservations = listed.filter_map(|prefix| leases.records().reservation(prefix));

    matches!(
        sender.message.kind,
        MessageKind::Renew | MessageKind::Rebind
    ) && reservations.any(|reservation| reservation.host.is_none() && reservation.lease.is_some())
}

/// Describes a client that is in these classes.
pub(crate) fn query(
    network: &Network,
    link: &Link,
    sender: Sender<'_, '_>,
    classes: &[usize],
) -> v1::HostQuery {
    let Sender {
        message,
        relay,
        packet,
    } = sender;

    let mut options = Vec::new();
    for option in message.options {
        let describes_exchange = matches!(
            option.code,
            opt::CLIENT_ID
                | opt::SERVER_ID
                | opt::IA_NA
                | opt::IA_PD
                | opt::ELAPSED_TIME
                | opt::ORO
        );
        if let Ok(len) = u16::try_from(option.data.len())
            && !describes_exchange
            && options.len() + option.data.len() <= OPTIONS_LEN_MAX
        {
            options.extend([&option.code.to_be_bytes(), &len.to_be_bytes(), option.data].concat());
        }
    }

    v1::HostQuery {
        link: link.name.clone(),
        duid: message.client_id.unwrap_or_default().to_vec(),
        mac: host::mac_of(sender).map(Vec::from).unwrap_or_default(),
        relay: relay_data::read(relay, (packet.source, packet.source_port), |data| {
            data.into()
        }),
        classes: classes
            .iter()
            .map(|at| network.classes[*at].name.clone())
            .collect(),
        options,
    }
}

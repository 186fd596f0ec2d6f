//! Remembers why clients got no lease, for `leasehold find`.
//!
//! The records never affect a response. They stay on this frontend until the leader searches them, so a flood costs the
//! store nothing, and an election loses nothing.

mod search;
mod table;

use super::admit::access::RateLimiter;
use super::relay_data;
use super::responder::recent::RecentMap;
use crate::codec::{ClientMessage, RelayChain};
use crate::engine::packet::Packet;
use leasehold_model::network::Link;
use leasehold_model::session::ToStore;
use leasehold_model::unserved::{PASSING_FOR, is_passing};
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{self, LookupOutcome, UnservedReason};
use search::Search;
use siphasher::sip::SipHasher13;
use std::collections::VecDeque;
use std::hash::{Hash as _, Hasher as _};
use std::time::Duration;
use table::{Record, Table};

/// New records in 20 seconds. These bound the work in a flood, and how fast one port can displace its neighbours.
const NEW_PER_PORT: u32 = 2_000;
const NEW_PER_LINK: u32 = 20_000;
/// Anyone can invent link-addresses, so unknown links have a fixed number of shares in the table.
const UNKNOWN_LINK_SHARES: u64 = 64;
/// For this long, a repeated refusal is only counted.
const REWRITE_AFTER: Duration = Duration::from_secs(5);
/// How long searches mention that a client was not recorded.
const SKIP_REPORTED_FOR: Duration = Duration::from_secs(60);
/// Further searches are ignored, and the leader reports a timeout.
const SEARCHES_MAX: usize = 16;

/// What is known about the sender of a datagram.
#[derive(Clone, Copy)]
pub(super) struct Origin<'a, 'm> {
    /// `None` if it is malformed.
    pub(super) message: Option<&'a ClientMessage<'m>>,
    pub(super) relay: Option<&'a RelayChain<'m>>,
    pub(super) packet: &'a Packet<'a>,
}

impl Origin<'_, '_> {
    fn duid(&self) -> &[u8] {
        self.message
            .and_then(|message| message.client_id)
            .unwrap_or_default()
    }
}

/// Why a message gets no lease. The fields are those of [`v1::UnservedClient`]. One value is reused for all messages,
/// so that a flood causes no allocations.
#[derive(Debug, Default)]
pub(super) struct Refusal {
    pub(super) reason: UnservedReason,
    pub(super) subject: String,
    pub(super) detail: String,
    pub(super) lacks_address: bool,
    pub(super) lacks_prefix: bool,
    pub(super) partly_served: bool,
    /// The key of the message, if its lookup is pending.
    lookup_tag: u64,
}

impl Refusal {
    pub(super) fn set(&mut self, reason: UnservedReason, subject: &str, detail: &str) {
        self.reason = reason;
        subject.clone_into(&mut self.subject);
        detail.clone_into(&mut self.detail);
    }

    pub(super) fn set_lookup(
        &mut self,
        name: &str,
        tag: u64,
        outcome: LookupOutcome,
        detail: &str,
    ) {
        self.set(lookup_reason(outcome), name, detail);
        self.lookup_tag = tag;
    }

    fn is_same(&self, client: &v1::UnservedClient) -> bool {
        self.reason == client.reason()
            && self.subject == client.subject
            && self.detail == client.detail
            && self.lacks_address == client.lacks_address
            && self.lacks_prefix == client.lacks_prefix
    }

    fn describe(&self, origin: Origin<'_, '_>, link: Option<&Link>) -> v1::UnservedClient {
        let Origin {
            message,
            relay,
            packet,
        } = origin;
        let mac = packet.link_layer.filter(|_| relay.is_none());

        v1::UnservedClient {
            duid: origin.duid().to_vec(),
            mac: mac.map(Vec::from).unwrap_or_default(),
            relay: relay_data::read(relay, (packet.source, packet.source_port), |data| {
                data.into()
            }),
            link: link.map(|link| link.name.clone()).unwrap_or_default(),
            message: message
                .map_or("malformed", |message| message.kind.name())
                .to_owned(),
            reason: self.reason.into(),
            subject: self.subject.clone(),
            detail: self.detail.clone(),
            lacks_address: self.lacks_address,
            lacks_prefix: self.lacks_prefix,
            partly_served: self.partly_served,
            attempts: 1,
            ..Default::default()
        }
    }
}

#[derive(Debug, Default)]
pub(in crate::engine) struct Unserved {
    /// The refusal of the message that is being handled.
    pub(super) current: Refusal,
    hash: SipHasher13,
    table: Table,
    rates: RateLimiter,
    skipped_at: Option<LocalTime>,
    /// The keys of the records whose lookups are pending, by [`Refusal::lookup_tag`].
    awaiting_lookup: RecentMap<u64>,
    searches: VecDeque<Search>,
}

impl Unserved {
    pub(super) fn new(hash_key: &[u8; 16]) -> Self {
        Self {
            hash: SipHasher13::new_with_key(hash_key),
            ..Self::default()
        }
    }

    /// Records the current refusal.
    pub(super) fn record(&mut self, now: LocalTime, origin: Origin<'_, '_>, link: Option<&Link>) {
        let (port, key) = self.keys(origin);
        let share = self.share(origin, link);

        // A known client's record is rewritten only if it is out of date. New clients are
        // rate-limited.
        let mut is_current = false;
        if let Some(known) = self.table.get_mut(key) {
            known.last_asked = now;
            known.client.attempts += 1;

            // A passing reason, such as a rate limit, must not hide a recent, more useful one.
            let age = now.saturating_since(known.written);
            is_current = if is_passing(self.current.reason) && !is_passing(known.client.reason()) {
                age < PASSING_FOR
            } else {
                age < REWRITE_AFTER && self.current.is_same(&known.client)
            };
        } else if !self.rates.allows(now, port, NEW_PER_PORT)
            || !self.rates.allows(now, share, NEW_PER_LINK)
        {
            self.skipped_at = Some(now);
            return;
        }

        if self.current.reason == UnservedReason::LookupPending {
            self.awaiting_lookup.insert(self.current.lookup_tag, key);
        }
        if is_current {
            return;
        }

        let mut record = Record {
            client: self.current.describe(origin, link),
            share,
            first_asked: now,
            last_asked: now,
            written: now,
        };
        if let Some(earlier) = self.table.remove(key) {
            record.first_asked = earlier.first_asked;
            record.client.attempts = earlier.client.attempts;
        }
        self.table.insert(key, record);
    }

    /// Forgets a client that is being served.
    #[inline]
    pub(super) fn forget(&mut self, origin: Origin<'_, '_>) {
        if !self.table.is_empty() {
            let (_, key) = self.keys(origin);
            self.table.remove(key);
        }
    }

    /// Completes the record of a message that did not wait for this result. RADIUS servers delay their rejections, and
    /// the client may not ask again for an hour.
    pub(super) fn on_query_result(&mut self, now: LocalTime, result: &v1::QueryResult) {
        let Some(&key) = self
            .awaiting_lookup
            .get(result.tag.unwrap_or_default().message)
        else {
            return;
        };
        let Some(mut record) = self.table.remove(key) else {
            return;
        };

        if record.client.reason() == UnservedReason::LookupPending {
            record.client.set_reason(lookup_reason(result.outcome()));
            record.client.detail.clone_from(&result.reason);
            record.written = now;
        }
        self.table.insert(key, record);
    }

    pub(in crate::engine) fn start_search(&mut self, request: &v1::UnservedSearch) {
        if self.searches.len() < SEARCHES_MAX {
            self.searches.push_back(Search::new(request));
        }
    }

    /// The next leader may run a release that cannot read the results.
    pub(in crate::engine) fn cancel_searches(&mut self) {
        self.searches.clear();
    }

    pub(super) fn is_searching(&self) -> bool {
        !self.searches.is_empty()
    }

    /// Continues the oldest search, and appends its result once it is complete.
    pub(in crate::engine) fn drain(&mut self, now: LocalTime, out: &mut Vec<ToStore>) {
        if let Some(search) = self.searches.front_mut()
            && let Some(mut report) = search.step(now, &self.table)
        {
            report.skipped = self
                .skipped_at
                .is_some_and(|at| now < at + SKIP_REPORTED_FOR);
            out.push(ToStore::Unserved(report));
            self.searches.pop_front();
        }
    }

    /// The hashes of a client's port, and of the client on that port. Routers on different lines may share a DUID.
    fn keys(&self, origin: Origin<'_, '_>) -> (u64, u64) {
        let mut hash = self.hash;
        match origin.relay {
            Some(chain) => {
                for level in chain.levels() {
                    hash.write(&level.header.link_address.octets());
                    for id in [level.interface_id, level.remote_id, level.subscriber_id]
                        .into_iter()
                        .flatten()
                    {
                        id.hash(&mut hash);
                    }
                }
            }
            None => hash.write_u32(origin.packet.interface_index),
        }
        let port = hash.finish();

        let peer = origin
            .relay
            .map_or(origin.packet.source, RelayChain::client_address);
        hash.write(&peer.octets());
        hash.write(origin.duid());
        (port, hash.finish())
    }

    /// The share of the table that a client's record counts against.
    fn share(&self, origin: Origin<'_, '_>, link: Option<&Link>) -> u64 {
        if let Some(link) = link {
            return UNKNOWN_LINK_SHARES + u64::from(link.id.0);
        }

        let mut hash = self.hash;
        match origin.relay.and_then(RelayChain::link_level) {
            Some(level) => hash.write(&level.header.link_address.octets()),
            None => hash.write_u32(origin.packet.interface_index),
        }
        hash.finish() % UNKNOWN_LINK_SHARES
    }
}

/// The reason for a message that is discarded although, or because, its lookup has this outcome.
const fn lookup_reason(outcome: LookupOutcome) -> UnservedReason {
    match outcome {
        LookupOutcome::Unspecified | LookupOutcome::Accepted => UnservedReason::LookupPending,
        LookupOutcome::Refused => UnservedReason::LookupRefused,
        LookupOutcome::Unknown => UnservedReason::LookupUnknown,
        LookupOutcome::Invalid => UnservedReason::LookupInvalid,
        LookupOutcome::Failed => UnservedReason::LookupFailed,
    }
}

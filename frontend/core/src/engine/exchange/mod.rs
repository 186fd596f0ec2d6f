//! DHCPv6 message handling and responder selection (RFC 9915 §16, §18.3).
//!
//! `handler` turns a datagram into a reply in four steps:
//!
//! - `locate`: `link` finds the client's link. Relays must be accepted by `engine::relays`.
//! - `admit`: `classes` classifies the client, and `access` applies access and rate limits.
//! - `claim`: `responder` selects the logical server and partner. Messages that must wait go to `hold_queue`.
//! - `answer`: the message type's module fills a `plan`, which `reply` encodes. Replies that await a commit go to
//!   `pending`.
//!
//! `wakeup` resumes held messages and pending replies, `reconfigure` sends Reconfigures, and `topology` indexes the
//! configuration. Ranges, batches and the store are hidden behind `leases`.
//!
//! Invariants:
//!
//! - A message is answered at most once.
//! - A message deferred to the partner changes nothing except its held copy.
//! - No packet can cause a panic or exceed the memory limits.

mod access;
mod answer;
mod assignment;
mod claim;
mod classes;
mod confirm;
mod context;
mod decline;
mod duplicates;
mod exclude;
mod fixed;
mod handler;
mod hold_queue;
mod host;
mod legacy;
mod link;
mod link_pools;
mod listed;
mod names;
mod new_partners;
mod offers;
mod options;
mod partial;
mod pending;
mod plan;
mod rebind;
mod recent;
mod reconfigure;
mod register;
mod relay_data;
mod release;
mod renew;
mod reply;
mod request;
mod responder;
mod solicit;
mod topology;
mod trace_event;
mod wakeup;

#[cfg(test)]
mod tests;

use access::RateLimiter;
use hold_queue::{HoldQueue, Wakeup};
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::session::LinkReport;
use leasehold_proto::time::LocalTime;
use link::LinkTraffic;
use new_partners::NewPartners;
use offers::PartnerOffers;
use pending::PendingReplies;
use reconfigure::Reconfigures;
use siphasher::sip::SipHasher13;
use std::collections::VecDeque;
use std::ops::Range;

pub(super) use handler::Handler;
pub(super) use link::LocalNetwork;
pub(super) use trace_event::kind_number;

/// State kept between packets, other than the leases.
#[derive(Debug)]
pub(super) struct Exchange {
    hold_queue: HoldQueue,
    pending: PendingReplies,
    /// Queued wakeups of held messages, each with the serial numbers still to search. A bounded number are handled
    /// per tick.
    wakeups: VecDeque<(Wakeup, Range<u64>)>,
    message_hash: SipHasher13,
    link_traffic: LinkTraffic,
    /// Clients that may have an offer from a partner with which communication is interrupted.
    partner_offers: PartnerOffers,
    deferred_clients: partial::DeferredClients,
    /// When each first transmission was deferred to a possibly better informed partner, by message key.
    first_copies: recent::RecentMap<LocalTime>,
    new_partners: NewPartners,
    rates: RateLimiter,
    reconfigures: Reconfigures,
}

impl Exchange {
    pub(super) fn new(hash_key: &[u8; 16], held_messages_max: usize) -> Self {
        Self {
            hold_queue: HoldQueue::new(held_messages_max),
            pending: PendingReplies::default(),
            wakeups: VecDeque::new(),
            message_hash: SipHasher13::new_with_key(hash_key),
            link_traffic: LinkTraffic::default(),
            partner_offers: PartnerOffers::default(),
            deferred_clients: partial::DeferredClients::default(),
            first_copies: recent::RecentMap::default(),
            new_partners: NewPartners::default(),
            rates: RateLimiter::default(),
            reconfigures: Reconfigures::default(),
        }
    }

    /// Takes the per-link message counts for the next heartbeat.
    pub(super) fn take_link_reports(&mut self) -> Vec<LinkReport> {
        self.link_traffic.take()
    }

    /// Number of held messages.
    pub(super) fn held_message_count(&self) -> usize {
        self.hold_queue.len()
    }

    /// Sets the secret for deriving Reconfigure keys, and the number of Reconfigure requests issued so far.
    pub(super) fn set_reconfigure_secret(&mut self, secret: &ReconfigureSecret, requests: u64) {
        self.reconfigures.set_secret(secret, requests);
    }

    /// Number of Replies waiting for a commit.
    pub(super) fn pending_reply_count(&self) -> usize {
        self.pending.len()
    }

    /// Drops all pending replies because local time is unreliable. Returns their number.
    pub(super) fn drop_pending_replies(&mut self) -> u64 {
        self.pending.clear()
    }

    /// When [`Handler::tick`] next has work to do.
    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        if !self.wakeups.is_empty() {
            return Some(LocalTime::ZERO);
        }
        [self.hold_queue.next_due(), self.pending.next_due(), self.reconfigures.next_due()]
            .into_iter()
            .flatten()
            .min()
    }
}

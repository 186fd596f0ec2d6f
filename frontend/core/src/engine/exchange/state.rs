//! The state that the steps keep between packets.

use super::admit::access::RateLimiter;
use super::admit::lookup::Queries;
use super::locate::LinkTraffic;
use super::reconfigure::Reconfigures;
use super::reply::pending::PendingReplies;
use super::responder::attempt::Unanswered;
use super::responder::hold_queue::{HoldQueue, Wakeup};
use super::responder::offers::PartnerOffers;
use super::responder::partial::DeferredClients;
use super::unserved::Unserved;
use leasehold_model::session::{LinkReport, ToStore};
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::time::LocalTime;
use siphasher::sip::SipHasher13;
use std::collections::VecDeque;
use std::ops::Range;

/// State kept between packets, other than the leases.
#[derive(Debug)]
pub(crate) struct Exchange {
    pub(super) hold_queue: HoldQueue,
    pub(super) pending: PendingReplies,
    /// Queued wakeups of held messages, each with the serial numbers still to search. A bounded number are handled
    /// per tick.
    pub(super) wakeups: VecDeque<(Wakeup, Range<u64>)>,
    pub(super) message_hash: SipHasher13,
    pub(super) link_traffic: LinkTraffic,
    /// Clients that may have an offer from a partner with which communication is interrupted.
    pub(super) partner_offers: PartnerOffers,
    pub(super) unanswered: Unanswered,
    pub(super) deferred_clients: DeferredClients,
    pub(super) rates: RateLimiter,
    pub(super) queries: Queries,
    pub(super) reconfigures: Reconfigures,
    pub(in crate::engine) unserved: Unserved,
}

impl Exchange {
    pub(crate) fn new(hash_key: &[u8; 16], held_messages_max: usize) -> Self {
        Self {
            hold_queue: HoldQueue::new(held_messages_max),
            pending: PendingReplies::default(),
            wakeups: VecDeque::new(),
            message_hash: SipHasher13::new_with_key(hash_key),
            link_traffic: LinkTraffic::default(),
            partner_offers: PartnerOffers::default(),
            unanswered: Unanswered::default(),
            deferred_clients: DeferredClients::default(),
            rates: RateLimiter::default(),
            queries: Queries::default(),
            reconfigures: Reconfigures::default(),
            unserved: Unserved::new(hash_key),
        }
    }

    /// Takes the per-link message counts for the next heartbeat.
    pub(crate) fn take_link_reports(&mut self) -> Vec<LinkReport> {
        self.link_traffic.take()
    }

    /// Appends the queries for the store that are due.
    pub(crate) fn drain_queries(
        &mut self,
        now: LocalTime,
        is_connected: bool,
        out: &mut Vec<ToStore>,
    ) {
        self.queries.drain(now, is_connected, out);
    }

    /// Number of held messages.
    pub(crate) fn held_message_count(&self) -> usize {
        self.hold_queue.len()
    }

    /// Sets the secret for deriving Reconfigure keys, and the number of Reconfigure requests issued so far.
    pub(crate) fn set_reconfigure_secret(
        &mut self,
        secret: &ReconfigureSecret,
        requests: Option<u64>,
    ) {
        self.reconfigures.set_secret(secret, requests);
    }

    /// Number of Replies waiting for a commit.
    pub(crate) fn pending_reply_count(&self) -> usize {
        self.pending.len()
    }

    /// Drops all pending replies because local time is unreliable. Returns their number.
    pub(crate) fn drop_pending_replies(&mut self) -> u64 {
        self.pending.clear()
    }

    /// When `Handler::tick` next has work to do.
    pub(crate) fn next_deadline(&self) -> Option<LocalTime> {
        if !self.wakeups.is_empty() || self.unserved.is_searching() {
            return Some(LocalTime::ZERO);
        }

        [
            self.hold_queue.next_due(),
            self.pending.next_due(),
            self.reconfigures.next_due(),
            self.queries.next_due(),
        ]
        .into_iter()
        .flatten()
        .min()
    }
}

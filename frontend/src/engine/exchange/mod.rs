//! What each DHCPv6 message means, who answers it, and with what.
//!
//! `desk` takes a datagram from its octets to a reply, in four steps:
//!
//! - `locate`: `link` finds the link of the client. A relay must be one that may speak (`engine::relays`).
//! - `admit`: `access` says whether the client may speak, and `classes` to which classes it belongs.
//! - `claim`: `turn` finds the logical server to which the message is addressed, and which partner answers. Messages
//!   that wait are `parked`.
//! - `answer`: one module for each message type fills a `plan`, and `reply` writes it. Replies that wait for the commit
//!   are `held`.
//!
//! `later` looks again at what waits. `reconfigure` sends Reconfigures. `pools` indexes the configuration for all of
//! them.
//!
//! It asks `leases` for all that is leased, and knows nothing of ranges, sequences and the store. Inputs are packets
//! and the news that can change who answers; outputs are replies in a sink, and counts. Invariants: a message is
//! answered at most once; a message that is left to the partner changes nothing here but the parked copy; nothing in a
//! packet can cause a panic or exceed the limits on memory. Source: RFC 9915 §16, §18.3.

mod access;
mod answer;
mod claim;
mod classes;
mod confirm;
mod context;
mod decline;
mod desk;
mod exclude;
mod fixed;
mod giving;
mod held;
mod host;
mod later;
mod legacy;
mod link;
mod link_pools;
mod listed;
mod names;
mod newcomers;
mod offers;
mod one_answer;
mod options;
mod parked;
mod plan;
mod pools;
mod reach;
mod rebind;
mod recent;
mod reconfigure;
mod register;
mod release;
mod renew;
mod reply;
mod request;
mod second_best;
mod solicit;
mod traced;
mod turn;

#[cfg(test)]
mod tests;

use access::Rates;
use held::HeldReplies;
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::session::LinkReport;
use leasehold_proto::time::LocalTime;
use link::HeardOnLinks;
use newcomers::Newcomers;
use offers::OffersApart;
use parked::{Parked, Releasing};
use reconfigure::Reconfigures;
use siphasher::sip::SipHasher13;
use std::collections::VecDeque;
use std::ops::Range;

pub(super) use desk::Desk;
pub(super) use link::LocalNetwork;
pub(super) use traced::kind_number;

/// Everything that answering remembers between packets, except the leases.
#[derive(Debug)]
pub(super) struct Exchange {
    parked: Parked,
    held: HeldReplies,
    /// Parked messages that are to be answered, a bounded number in each turn: which ones, and the serial numbers that
    /// are left to search.
    releasing: VecDeque<(Releasing, Range<u64>)>,
    message_hash: SipHasher13,
    heard: HeardOnLinks,
    /// Clients that may have an offer of a partner that this frontend cannot hear of.
    offers_apart: OffersApart,
    left_clients: second_best::LeftClients,
    /// When the first copies of messages were left to a partner that may know more, by the messages' keys.
    first_copies: recent::Recent<LocalTime>,
    newcomers: Newcomers,
    rates: Rates,
    reconfigures: Reconfigures,
}

impl Exchange {
    /// Begins without parked messages.
    pub(super) fn new(hash_key: &[u8; 16], parked_messages_max: usize) -> Self {
        Self {
            parked: Parked::new(parked_messages_max),
            held: HeldReplies::default(),
            releasing: VecDeque::new(),
            message_hash: SipHasher13::new_with_key(hash_key),
            heard: HeardOnLinks::default(),
            offers_apart: OffersApart::default(),
            left_clients: second_best::LeftClients::default(),
            first_copies: recent::Recent::default(),
            newcomers: Newcomers::default(),
            rates: Rates::default(),
            reconfigures: Reconfigures::default(),
        }
    }

    /// What was heard on each link since the last call, for the next heartbeat.
    pub(super) fn take_link_reports(&mut self) -> Vec<LinkReport> {
        self.heard.take()
    }

    /// How many messages are parked.
    pub(super) fn parked_count(&self) -> usize {
        self.parked.len()
    }

    /// Sets the secret from which clients' reconfigure keys are derived, and how many orders to reconfigure clients
    /// were given so far.
    pub(super) fn set_reconfigure_secret(&mut self, secret: &ReconfigureSecret, orders: u64) {
        self.reconfigures.set_secret(secret, orders);
    }

    /// How many Replies wait for the commit.
    pub(super) fn held_count(&self) -> usize {
        self.held.len()
    }

    /// Drops the Replies that wait for the commit, because local time is in doubt. Returns how many there were.
    pub(super) fn drop_held(&mut self) -> u64 {
        self.held.clear()
    }

    /// When [`Desk::turn`] has something to do.
    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        if !self.releasing.is_empty() {
            return Some(LocalTime::ZERO);
        }
        [self.parked.next_due(), self.held.next_due(), self.reconfigures.next_due()]
            .into_iter()
            .flatten()
            .min()
    }
}

//! Reconfigure: gives clients their keys, and asks clients to renew, to rebind or to fetch options (SV-401 to SV-407).
//!
//! Owns what is kept between packets: the source of the keys, orders that are not finished, and clients that were asked
//! and have not been heard since. `rkap` knows keys, digests and the signed message, `sending` does the work in turns.
//! Does not know who gave an order: the store's stream brings orders in the order of its log. Invariants: a client is
//! asked only if it accepted Reconfigure and was given its key (SV-401); at most [`CLIENTS_MAX`] clients are waited for
//! at once, and at most [`SENDS_PER_PACE`] messages are sent in [`PACE_EVERY`]; the packet path pays nothing while
//! nobody is asked. Source: RFC 9915 §18.3.11, §20.4.

mod rkap;
mod sending;

use crate::codec::wire::{msg, opt};
use crate::codec::{ClientMessage, EncodeError, MessageKind, Writer};
use hashbrown::HashSet;
use leasehold_proto::network::{Link, Relationship};
use leasehold_proto::reconfigure::{ReconfigureMessage, ReconfigureOrder, ReconfigureSecret, replay_of_key};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::words::{Duid, Epoch, LinkId, Prefix, RelationshipId};
use rkap::{ClientKey, Keys};
use siphasher::sip::SipHasher13;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::Hasher as _;
use std::sync::Arc;
use std::time::Duration;

/// Time between two turns of work.
const PACE_EVERY: Duration = Duration::from_millis(50);
/// At most this many messages are sent in one turn. Why 50: then a thousand clients a second come back. One frontend
/// answers these beside its other work, and the batch of replies has room.
const SENDS_PER_PACE: usize = 50;
/// At most this many records are read in one turn. Why: a record takes some 20 ns, so packets wait for a third of a
/// millisecond.
const RECORDS_PER_PACE: u32 = 16_384;
/// At most this many orders are kept at once.
const ORDERS_MAX: usize = 64;
/// At most this many clients are waited for at once. Why 16,384: they take some 3 MB, and a client that does not
/// answer keeps its place for eight minutes and a half.
const CLIENTS_MAX: usize = 16_384;
/// Time until a Reconfigure is sent for the second time. It doubles with each further one.
const REC_TIMEOUT: Duration = Duration::from_secs(2);
/// A client that is left to the partner is judged again after this time. The partners read an order at different
/// moments. If the turn moves in between, each of them leaves the client to the other.
const JUDGED_AGAIN_AFTER: Duration = Duration::from_secs(2);
/// At most this many clients wait for that. Further ones of a large order are left to the partner for good.
const LEFT_MAX: usize = 1024;
/// How often a Reconfigure is sent in all.
const REC_MAX_RC: u32 = 8;

/// An order, and how far the records have been searched for it.
#[derive(Debug)]
struct Walk {
    order: Arc<ReconfigureOrder>,
    /// Number of the next record to read.
    at: u32,
    /// The session in which the records have these numbers.
    epoch: Epoch,
    /// Clients that were asked already: a client with several leases is asked once.
    asked: HashSet<u64>,
}

/// The state of Reconfigure between packets.
#[derive(Debug, Default)]
pub(super) struct Reconfigures {
    keys: Option<Keys>,
    orders_read: u64,
    walks: VecDeque<Walk>,
    pub(super) clients: Clients,
    /// Clients that were the partner's to ask: when each is judged again, and its key.
    left: VecDeque<(LocalTime, u64, AskedClient)>,
    /// The next turn of work comes no earlier than this.
    next_pace: LocalTime,
    /// Buffer in which a message is written and signed.
    scratch: Vec<u8>,
}

impl Reconfigures {
    /// Sets the cluster's secret, and how many orders the cluster has given.
    pub(super) fn set_secret(&mut self, secret: &ReconfigureSecret, orders: u64) {
        self.keys = Some(Keys::new(secret));
        self.orders_read = orders;
    }

    /// Takes an order; returns false when too many wait. `epoch`: the session in which the records have their present
    /// numbers.
    pub(super) fn take_order(&mut self, order: Arc<ReconfigureOrder>, epoch: Epoch) -> bool {
        self.orders_read = self.orders_read.max(order.number);
        if self.walks.len() >= ORDERS_MAX {
            return false;
        }
        self.walks.push_back(Walk { order, at: 0, epoch, asked: HashSet::new() });
        true
    }

    /// Notes that a valid message of a client came in, whichever partner is to answer it. Returns whether the client
    /// had been asked to send it. `hash`: a hasher with a secret key.
    pub(super) fn heard(
        &mut self,
        hash: SipHasher13,
        relationship: RelationshipId,
        link: LinkId,
        message: &ClientMessage<'_>,
    ) -> bool {
        let Some(duid) = message.client_id.filter(|_| !self.clients.is_empty()) else { return false };
        self.clients.heard(key_of_client(hash, relationship, link, duid), message.kind.to_wire())
    }

    /// When the next turn of work is due.
    pub(super) fn next_due(&self) -> Option<LocalTime> {
        if !self.walks.is_empty() {
            return Some(self.next_pace);
        }
        let left = self.left.front().map(|(due, ..)| *due);
        self.clients.next_due().into_iter().chain(left).min().map(|due| due.max(self.next_pace))
    }

    /// What the answer to a message says of Reconfigure. `now`: cluster time. Without it no key is given, since the
    /// replay value might not be above earlier ones.
    pub(super) fn offer(
        &self,
        message: &ClientMessage<'_>,
        link: &Link,
        relationship: &Relationship,
        incarnation: u16,
        now: impl FnOnce() -> Option<ClusterTime>,
    ) -> Offer {
        let (true, true, Some(client), Some(keys)) =
            (link.reconfigure, message.reconfigure_accept, message.client_id, &self.keys)
        else {
            return Offer::Nothing;
        };
        let gives_key = match message.kind {
            MessageKind::Request | MessageKind::InformationRequest => true,
            MessageKind::Solicit => message.rapid_commit && link.rapid_commit,
            _ => false,
        };
        if !gives_key {
            return Offer::Accept;
        }
        let Some(now) = now() else { return Offer::Nothing };
        let key = keys.of_client(relationship.server_duid.as_bytes(), client);
        Offer::Key { key, replay: replay_of_key(incarnation, self.orders_read, now) }
    }
}

/// A client that gets a Reconfigure.
#[derive(Debug, Clone, PartialEq, Eq)]
struct AskedClient {
    /// The client.
    duid: Duid,
    /// The lease whose record says how it is reached.
    prefix: Prefix,
    message: ReconfigureMessage,
    replay: u64,
    /// When the client was last heard, as that lease's record said before the Reconfigure was sent.
    contact: ClusterTime,
    /// How often a Reconfigure was sent.
    sent: u32,
}

impl AskedClient {
    /// Whether no Reconfigure was sent yet.
    fn is_new(&self) -> bool {
        self.sent == 0
    }

    /// Whether the Reconfigure was sent [`REC_MAX_RC`] times.
    fn is_exhausted(&self) -> bool {
        self.sent >= REC_MAX_RC
    }
}

/// Clients that were sent a Reconfigure and have not been heard since: a bounded set with deadlines (SV-407). The key
/// stands for one client of one logical server on one link. Source: RFC 9915 §7.6 (REC_TIMEOUT, REC_MAX_RC).
#[derive(Debug, Default)]
pub(super) struct Clients {
    by_key: BTreeMap<u64, (LocalTime, AskedClient)>,
    due: BTreeSet<(LocalTime, u64)>,
}

impl Clients {
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    fn has_room(&self) -> bool {
        self.by_key.len() < CLIENTS_MAX
    }

    /// Whether the client is being asked by this order or a later one.
    fn is_asked_since(&self, key: u64, replay: u64) -> bool {
        self.by_key.get(&key).is_some_and(|(_, asked)| asked.replay >= replay)
    }

    /// Adds a client. A Reconfigure that it still has to answer is forgotten.
    fn ask(&mut self, now: LocalTime, key: u64, asked: AskedClient) {
        self.forget(key);
        self.put(now, key, asked);
    }

    /// Notes that a message of this type came from a client. If it is the one that the Reconfigure asked for, drops
    /// the client from the set and returns true.
    fn heard(&mut self, key: u64, msg_type: u8) -> bool {
        let answers = self.by_key.get(&key).is_some_and(|(_, asked)| asked.message.msg_type() == msg_type);
        if answers {
            self.forget(key);
        }
        answers
    }

    /// Takes the client that is due first, if its time has come.
    fn take_due(&mut self, now: LocalTime) -> Option<(u64, AskedClient)> {
        let (due, key) = self.due.first().copied().filter(|(due, _)| *due <= now)?;
        self.due.remove(&(due, key));
        self.by_key.remove(&key).map(|(_, asked)| (key, asked))
    }

    /// Puts a client back after sending. It is due again after 2 s, then 4, 8 and so on.
    fn sent(&mut self, now: LocalTime, key: u64, mut asked: AskedClient) {
        let wait = REC_TIMEOUT.saturating_mul(1 << asked.sent.min(REC_MAX_RC));
        asked.sent += 1;
        self.put(now + wait, key, asked);
    }

    fn next_due(&self) -> Option<LocalTime> {
        self.due.first().map(|(due, _)| *due)
    }

    fn put(&mut self, due: LocalTime, key: u64, asked: AskedClient) {
        self.by_key.insert(key, (due, asked));
        self.due.insert((due, key));
    }

    fn forget(&mut self, key: u64) {
        if let Some((due, _)) = self.by_key.remove(&key) {
            self.due.remove(&(due, key));
        }
    }
}

/// What an answer says of Reconfigure.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Offer {
    /// The client does not accept Reconfigure, or its link does not use it.
    Nothing,
    /// The server supports Reconfigure (SV-307).
    Accept,
    /// The same, and the client's key (SV-401).
    Key {
        /// The key.
        key: ClientKey,
        /// The replay value, above all that the client knows (SV-405).
        replay: u64,
    },
}

impl Offer {
    /// Whether the answer gives the client its key.
    pub(super) fn gives_key(&self) -> bool {
        matches!(self, Self::Key { .. })
    }

    /// Writes the options. Only a Reply carries a key.
    pub(super) fn write(&self, message_type: u8, out: &mut Writer<'_>) -> Result<(), EncodeError> {
        if *self == Self::Nothing {
            return Ok(());
        }
        out.option(opt::RECONF_ACCEPT, &[])?;
        match self {
            Self::Key { key, replay } if message_type == msg::REPLY => {
                out.option(opt::AUTH, &rkap::key_option(key, *replay))
            }
            _ => Ok(()),
        }
    }
}

/// A key by which a client of a logical server on a link is recognized.
fn key_of_client(mut hash: SipHasher13, relationship: RelationshipId, link: LinkId, duid: &[u8]) -> u64 {
    hash.write(&relationship.0.to_be_bytes());
    hash.write(&link.0.to_be_bytes());
    hash.write(duid);
    hash.finish()
}

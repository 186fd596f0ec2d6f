//! Reconfigure: distributes keys, and prompts clients to renew, rebind or fetch options (SV-401 to SV-407; RFC 9915
//! §18.3.11, §20.4).
//!
//! This module holds the key source, unfinished requests and the clients that have yet to respond. Requests arrive
//! through the store's stream in log order. `rkap` signs messages, and `sender` sends them in paced steps.
//!
//! Invariants:
//!
//! - Only clients that accepted Reconfigure and were sent a key are contacted (SV-401).
//! - At most [`CLIENTS_MAX`] clients are outstanding.
//! - At most [`SENDS_PER_STEP`] messages are sent per [`STEP_INTERVAL`].
//! - The packet path does no extra work while no client is outstanding.

mod rkap;
mod sender;

use crate::codec::wire::{msg, opt};
use crate::codec::{ClientMessage, EncodeError, MessageKind, Writer};
use hashbrown::HashSet;
use leasehold_proto::network::{Link, Relationship};
use leasehold_proto::reconfigure::{
    ReconfigureCommand, ReconfigureMessage, ReconfigureSecret, replay_for_key,
};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{Duid, Epoch, LinkId, Prefix, RelationshipId};
use rkap::{ClientKey, Keys};
use siphasher::sip::SipHasher13;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::hash::Hasher as _;
use std::sync::Arc;
use std::time::Duration;

const STEP_INTERVAL: Duration = Duration::from_millis(50);
/// Brings back a thousand clients per second, which one frontend can answer alongside its other work and which fits
/// in the reply batch.
const SENDS_PER_STEP: usize = 50;
/// At about 20 ns per record, one step delays packets by a third of a millisecond.
const RECORDS_PER_STEP: u32 = 16_384;
/// Maximum number of queued requests.
const REQUESTS_MAX: usize = 64;
/// Maximum outstanding clients. They take about 3 MB, and an unresponsive client occupies its entry for 8.5 minutes.
const CLIENTS_MAX: usize = 16_384;
/// Initial retransmission timeout, which doubles with each attempt.
const REC_TIMEOUT: Duration = Duration::from_secs(2);
/// Delay before rechecking a deferred client. Partners receive a request at different times, and both defer if the
/// preferred responder changes in between.
const RECHECK_DELAY: Duration = Duration::from_secs(2);
/// Maximum clients queued for a recheck. Further ones are deferred permanently.
const DEFERRED_MAX: usize = 1024;
/// Maximum number of transmissions.
const REC_MAX_RC: u32 = 8;

/// A request and the progress of its scan over the records.
#[derive(Debug)]
struct Job {
    request: Arc<ReconfigureCommand>,
    /// Index of the next record.
    at: u32,
    /// The session for which that index is valid.
    epoch: Epoch,
    /// Ensures that a client with several leases is contacted once.
    contacted: HashSet<u64>,
}

/// The state of Reconfigure between packets.
#[derive(Debug, Default)]
pub(super) struct Reconfigures {
    keys: Option<Keys>,
    requests_seen: u64,
    jobs: VecDeque<Job>,
    pub(super) clients: Clients,
    /// Clients deferred to the partner, with their recheck times and keys.
    deferred: VecDeque<(LocalTime, u64, Target)>,
    /// Earliest time of the next step.
    next_step: LocalTime,
    /// Buffer in which a message is written and signed.
    scratch: Vec<u8>,
}

impl Reconfigures {
    /// Sets the cluster's secret and the number of requests issued so far.
    pub(super) fn set_secret(&mut self, secret: &ReconfigureSecret, requests: u64) {
        self.keys = Some(Keys::new(secret));
        self.requests_seen = requests;
    }

    /// Queues a request. Returns false if the queue is full. `epoch` is the session for which record indexes are
    /// valid.
    pub(super) fn enqueue(&mut self, request: Arc<ReconfigureCommand>, epoch: Epoch) -> bool {
        self.requests_seen = self.requests_seen.max(request.number);
        if self.jobs.len() >= REQUESTS_MAX {
            return false;
        }
        self.jobs.push_back(Job { request, at: 0, epoch, contacted: HashSet::new() });
        true
    }

    /// Records a valid client message, whichever partner answers it. Returns whether it responds to a Reconfigure.
    /// `hash` is a keyed hasher.
    pub(super) fn on_message(
        &mut self,
        hash: SipHasher13,
        relationship: RelationshipId,
        link: LinkId,
        message: &ClientMessage<'_>,
    ) -> bool {
        let Some(duid) = message.client_id.filter(|_| !self.clients.is_empty()) else { return false };
        self.clients.on_message(key_of_client(hash, relationship, link, duid), message.kind.to_wire())
    }

    /// When the next step is due.
    pub(super) fn next_due(&self) -> Option<LocalTime> {
        if !self.jobs.is_empty() {
            return Some(self.next_step);
        }
        let deferred = self.deferred.front().map(|(due, ..)| *due);
        self.clients.next_due().into_iter().chain(deferred).min().map(|due| due.max(self.next_step))
    }

    /// The Reconfigure options for a response. No key is sent if cluster time is unknown, because the replay value
    /// might not exceed earlier ones.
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
        let includes_key = match message.kind {
            MessageKind::Request | MessageKind::InformationRequest => true,
            MessageKind::Solicit => message.rapid_commit && link.rapid_commit,
            _ => false,
        };
        if !includes_key {
            return Offer::Accept;
        }
        let Some(now) = now() else { return Offer::Nothing };
        let key = keys.of_client(relationship.server_duid.as_bytes(), client);
        Offer::Key { key, replay: replay_for_key(incarnation, self.requests_seen, now) }
    }
}

/// The recipient of a Reconfigure.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Target {
    duid: Duid,
    /// The lease whose record has the client's relay path.
    prefix: Prefix,
    message: ReconfigureMessage,
    replay: u64,
    /// That record's last contact time before the Reconfigure was sent.
    contact: ClusterTime,
    /// Number of transmissions so far.
    sent: u32,
}

impl Target {
    /// Whether no Reconfigure was sent yet.
    fn is_new(&self) -> bool {
        self.sent == 0
    }

    /// Whether the Reconfigure was sent [`REC_MAX_RC`] times.
    fn is_exhausted(&self) -> bool {
        self.sent >= REC_MAX_RC
    }
}

/// A bounded set of clients that have yet to respond, with retransmission deadlines (SV-407; RFC 9915 §7.6). A key
/// identifies one client of one logical server on one link.
#[derive(Debug, Default)]
pub(super) struct Clients {
    by_key: BTreeMap<u64, (LocalTime, Target)>,
    due: BTreeSet<(LocalTime, u64)>,
}

impl Clients {
    pub(super) fn is_empty(&self) -> bool {
        self.by_key.is_empty()
    }

    fn has_room(&self) -> bool {
        self.by_key.len() < CLIENTS_MAX
    }

    /// Whether the client is outstanding for this request or a later one.
    fn is_outstanding_since(&self, key: u64, replay: u64) -> bool {
        self.by_key.get(&key).is_some_and(|(_, target)| target.replay >= replay)
    }

    /// Adds a client, replacing any outstanding Reconfigure for it.
    fn insert(&mut self, now: LocalTime, key: u64, target: Target) {
        self.remove(key);
        self.put(now, key, target);
    }

    /// Removes the client and returns true if `msg_type` is what its Reconfigure asked for.
    fn on_message(&mut self, key: u64, msg_type: u8) -> bool {
        let answers = self.by_key.get(&key).is_some_and(|(_, target)| target.message.msg_type() == msg_type);
        if answers {
            self.remove(key);
        }
        answers
    }

    /// Takes the earliest client that is due.
    fn take_due(&mut self, now: LocalTime) -> Option<(u64, Target)> {
        let (due, key) = self.due.first().copied().filter(|(due, _)| *due <= now)?;
        self.due.remove(&(due, key));
        self.by_key.remove(&key).map(|(_, target)| (key, target))
    }

    /// Schedules the next transmission after 2 s, then 4, 8 and so on.
    fn schedule_retry(&mut self, now: LocalTime, key: u64, mut target: Target) {
        let wait = REC_TIMEOUT.saturating_mul(1 << target.sent.min(REC_MAX_RC));
        target.sent += 1;
        self.put(now + wait, key, target);
    }

    fn next_due(&self) -> Option<LocalTime> {
        self.due.first().map(|(due, _)| *due)
    }

    fn put(&mut self, due: LocalTime, key: u64, target: Target) {
        self.by_key.insert(key, (due, target));
        self.due.insert((due, key));
    }

    fn remove(&mut self, key: u64) {
        if let Some((due, _)) = self.by_key.remove(&key) {
            self.due.remove(&(due, key));
        }
    }
}

/// The Reconfigure options in a response.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Offer {
    /// The client does not accept Reconfigure, or its link does not use it.
    Nothing,
    /// The server supports Reconfigure (SV-307).
    Accept,
    /// Like `Accept`, plus the client's key (SV-401).
    Key {
        key: ClientKey,
        /// Higher than any replay value that the client has seen (SV-405).
        replay: u64,
    },
}

impl Offer {
    pub(super) fn includes_key(&self) -> bool {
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

/// Identifies a client of a logical server on a link.
fn key_of_client(mut hash: SipHasher13, relationship: RelationshipId, link: LinkId, duid: &[u8]) -> u64 {
    hash.write(&relationship.0.to_be_bytes());
    hash.write(&link.0.to_be_bytes());
    hash.write(duid);
    hash.finish()
}

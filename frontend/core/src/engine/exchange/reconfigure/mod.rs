//! Reconfigure: distributes keys, and prompts clients to renew, rebind or fetch options (SV-401 to SV-407; RFC 9915
//! §18.3.11, §20.4).
//!
//! This module holds the key source, unfinished requests and the clients that have yet to respond. Requests arrive
//! through the store's stream in log order. `rkap` signs messages, and `handler` sends them in paced steps.
//!
//! Invariants:
//!
//! - Only clients that accepted Reconfigure and were sent a key are contacted (SV-401).
//! - At most `CLIENTS_MAX` clients are outstanding.
//! - At most `SENDS_PER_STEP` messages are sent per `STEP_INTERVAL`.
//! - The packet path does no extra work while no client is outstanding.

pub(super) mod clients;
pub(super) mod rkap;

use crate::codec::wire::{msg, opt};
use crate::codec::{ClientMessage, EncodeError, MessageKind, Writer};
use crate::engine::packet::ReplyTo;
use clients::{Clients, Target};
use hashbrown::HashSet;
use leasehold_model::network::{Link, Relationship};
use leasehold_proto::reconfigure::{ReconfigureCommand, ReconfigureSecret, replay_for_key};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{Epoch, LinkId, RelationshipId};
use rkap::{ClientKey, Keys};
use siphasher::sip::SipHasher13;
use std::collections::{BTreeMap, VecDeque};
use std::hash::Hasher as _;
use std::net::Ipv6Addr;
use std::sync::Arc;

/// Maximum number of queued requests.
const REQUESTS_MAX: usize = 64;

/// Source addresses can be spoofed.
const RELAYS_MAX: usize = 16_384;

/// A request and the progress of its scan over the records.
#[derive(Debug)]
pub(super) struct Job {
    pub(super) request: Arc<ReconfigureCommand>,
    /// Index of the next record.
    pub(super) at: u32,
    /// The session for which that index is valid.
    pub(super) epoch: Epoch,
    /// Ensures that a client with several leases is contacted once.
    pub(super) contacted: HashSet<u64>,
}

/// The state of Reconfigure between packets.
#[derive(Debug, Default)]
pub(super) struct Reconfigures {
    pub(super) keys: Option<Keys>,
    /// Whether clients may have keys from an earlier secret.
    is_secret_replaced: bool,
    requests_seen: u64,
    pub(super) jobs: VecDeque<Job>,
    pub(super) clients: Clients,
    /// Clients deferred to the partner, with their recheck times and keys.
    pub(super) deferred: VecDeque<(LocalTime, u64, Target)>,
    /// Earliest time of the next step.
    pub(super) next_step: LocalTime,
    /// Buffer in which a message is written and signed.
    pub(super) scratch: Vec<u8>,
    /// How each relay was last answered. A relay may drop messages from any other address than the one that it sends
    /// to. Partners have different addresses, so a lease cannot record that.
    pub(super) relays: BTreeMap<Ipv6Addr, ReplyTo>,
}

impl Reconfigures {
    /// Sets the cluster's secret and, if it is known, the number of requests issued so far.
    pub(super) fn set_secret(&mut self, secret: &ReconfigureSecret, requests: Option<u64>) {
        self.keys = Some(Keys::new(secret));
        self.is_secret_replaced = secret.generation() > 0;
        self.requests_seen = requests.unwrap_or(self.requests_seen);
    }

    pub(super) fn record_relay(&mut self, to: ReplyTo) {
        if self.relays.len() < RELAYS_MAX || self.relays.contains_key(&to.address) {
            self.relays.insert(to.address, to);
        }
    }

    /// Queues a request. Returns false if the queue is full. `epoch` is the session for which record indexes are
    /// valid.
    pub(super) fn enqueue(&mut self, request: Arc<ReconfigureCommand>, epoch: Epoch) -> bool {
        self.requests_seen = self.requests_seen.max(request.number);
        if self.jobs.len() >= REQUESTS_MAX {
            return false;
        }

        self.jobs.push_back(Job {
            request,
            at: 0,
            epoch,
            contacted: HashSet::new(),
        });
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
        if self.clients.is_empty() {
            return false;
        }
        let Some(duid) = message.client_id else {
            return false;
        };

        self.clients.on_message(
            key_of_client(hash, relationship, link, duid),
            message.kind.to_wire(),
        )
    }

    /// When the next step is due.
    pub(super) fn next_due(&self) -> Option<LocalTime> {
        if !self.jobs.is_empty() {
            return Some(self.next_step);
        }

        let deferred = self.deferred.front().map(|(due, ..)| *due);
        self.clients
            .next_due()
            .into_iter()
            .chain(deferred)
            .min()
            .map(|due| due.max(self.next_step))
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
        if !link.reconfigure || !message.reconfigure_accept {
            return Offer::Nothing;
        }
        let (Some(client), Some(keys)) = (message.client_id, &self.keys) else {
            return Offer::Nothing;
        };

        let includes_key = match message.kind {
            MessageKind::Request | MessageKind::InformationRequest => true,
            MessageKind::Solicit => message.rapid_commit && link.rapid_commit,
            // A client that only renews would otherwise keep its old key forever.
            MessageKind::Renew | MessageKind::Rebind => self.is_secret_replaced,
            _ => false,
        };
        if !includes_key {
            return Offer::Accept;
        }

        let Some(now) = now() else {
            return Offer::Nothing;
        };
        let key = keys.of_client(relationship.server_duid.as_bytes(), client);
        Offer::Key {
            key,
            replay: replay_for_key(incarnation, self.requests_seen, now),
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
pub(super) fn key_of_client(
    mut hash: SipHasher13,
    relationship: RelationshipId,
    link: LinkId,
    duid: &[u8],
) -> u64 {
    hash.write(&relationship.0.to_be_bytes());
    hash.write(&link.0.to_be_bytes());
    hash.write(duid);
    hash.finish()
}

//! Clients that accept Reconfigure: the keys they receive and how they react to a Reconfigure.
//!
//! Clients follow RFC 9915 §20.3 strictly: they ignore a Reconfigure, or a Reply with a key, whose replay value does
//! not increase.
//!
//! Checks that a client's key never changes (SV-402) and that only clients with a key receive a Reconfigure (SV-401,
//! SV-404). Also checks the order of replay values (SV-405): a Reply's value exceeds that of every reconfigure
//! request its frontend has read, and a request's value exceeds all earlier ones. Without a request between two
//! Replies, the later one may have the lower value, because cluster time stalled or the store responded late (see
//! `replay_for_key`). The client then ignores it.

use super::client::ClientState;
use super::plan::Flavour;
use super::rkap::{AuthValue, ReconfigureMessage, parse_key};
use super::world::{World, trace};
use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind};
use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_model::session::{FromStore, StoreEvent};
use leasehold_proto::reconfigure::ReconfigureCommand;
use leasehold_proto::reconfigure::{ReconfigureScope, replay_for_key};
use leasehold_proto::time::ClusterTime;
use std::collections::BTreeMap;
use std::time::Duration;

/// Maximum lead of a frontend's clock over the store's at which clients still accept a Reconfigure (half of
/// `COMMAND_STEP_MS`).
const AHEAD_MAX: Duration = Duration::from_secs(35 * 60);
/// How far a frontend's clock may be behind, because of an unnoticed pause or because the Reply was computed earlier.
const BEHIND_MAX: Duration = Duration::from_secs(60);

/// Position of a replay value relative to all reconfigure requests. A key is ranked by the number of requests its
/// frontend had read.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Rank {
    /// Request numbers can repeat after a restore.
    incarnation: u64,
    order: u64,
}

impl Rank {
    pub(super) fn of_request(request: &ReconfigureCommand) -> Self {
        Self {
            incarnation: request.replay >> 48,
            order: 2 * request.number,
        }
    }

    fn of_key(replay: u64, requests_read: u64) -> Self {
        Self {
            incarnation: replay >> 48,
            order: 2 * requests_read + 1,
        }
    }
}

#[derive(Debug, Clone, Copy)]
struct StoredKey {
    key: AuthValue,
    /// The highest replay value seen from this server.
    replay: u64,
    rank: Rank,
}

/// A client's keys, by server.
#[derive(Debug, Clone, Default)]
pub(super) struct Keys(BTreeMap<Vec<u8>, StoredKey>);

impl Keys {
    pub(super) fn has(&self, server: &[u8]) -> bool {
        self.0.contains_key(server)
    }

    /// Whether the client has seen this reconfigure request or received a key after it.
    pub(super) fn have_reached(&self, request: &ReconfigureCommand) -> bool {
        self.0
            .values()
            .any(|stored| stored.rank >= Rank::of_request(request))
    }

    /// Drops all keys, as after a reboot.
    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}

/// The key and replay values issued to one client on behalf of one server.
#[derive(Debug)]
struct IssuedKey {
    key: AuthValue,
    /// Maps each replay value to the number of reconfigure requests its frontend had read.
    by_replay: BTreeMap<u64, u64>,
}

/// All issued keys, by server and client.
#[derive(Debug, Default)]
pub(super) struct IssuedKeys(BTreeMap<(Vec<u8>, Vec<u8>), IssuedKey>);

impl IssuedKeys {
    fn get(&self, server: &[u8], client: &[u8]) -> Option<&IssuedKey> {
        self.0.get(&(server.to_vec(), client.to_vec()))
    }
}

impl World {
    // ---- frontend side

    /// Records how many reconfigure requests a frontend has read. Its later replay values must exceed theirs.
    pub(super) fn record_requests_read(&mut self, slot: usize, message: &FromStore) {
        let front = &mut self.fronts[slot];
        match message {
            FromStore::Welcome(welcome) => front.requests_read = welcome.reconfigure_commands,
            FromStore::Entry(entry) => {
                for event in &entry.events {
                    if let StoreEvent::Reconfigure(request) = event {
                        front.requests_read = front.requests_read.max(request.number);
                    }
                }
            }
            _ => {}
        }
    }

    /// Checks the key, if any, in a computed Reply.
    pub(super) fn check_key(&mut self, slot: usize, message: &ServerMessage<'_>) {
        let Some(data) = message.options.first(opt::AUTH) else {
            return;
        };
        let (Some((replay, key)), Some(server), Some(client)) =
            (parse_key(data), message.server_id, message.client_id)
        else {
            self.fail(format!("frontend {slot} sent a malformed key"));
            return;
        };
        let accepts = self.clients.iter().any(|c| {
            c.duid == client
                && c.plan.accepts_reconfigure
                && self.plan.link_has_reconfigure(c.number)
        });
        if !accepts || message.kind != ServerMessageKind::Reply {
            self.fail(format!(
                "SV-401: frontend {slot} sent a key to {client:?}, which did not ask for one"
            ));
            return;
        }
        let Some(requests_read) = self.requests_read_for(slot, replay) else {
            self.fail(format!(
                "SV-405: frontend {slot} sent {replay}, inconsistent with the requests it has read"
            ));
            return;
        };
        let known = self.issued_keys.0.entry((server.to_vec(), client.to_vec()));
        let issued = known.or_insert_with(|| IssuedKey {
            key,
            by_replay: BTreeMap::new(),
        });
        issued.by_replay.insert(replay, requests_read);
        if issued.key != key {
            self.fail(format!(
                "SV-402: frontend {slot} changed the key of {client:?}"
            ));
        }
    }

    /// Infers from a replay value how many reconfigure requests the frontend had read: all from earlier rounds and
    /// possibly some from this one. With `commit_wait`, any lower count is possible too. Returns `None` if no count
    /// matches.
    fn requests_read_for(&self, slot: usize, replay: u64) -> Option<u64> {
        let front = &self.fronts[slot];
        let commit_wait = self.plan.flavour == Flavour::CommitWait;
        let since = if commit_wait {
            0
        } else {
            front.requests_read_before
        };
        let own_time = front
            .engine
            .cluster_time_at_most(front.clock.local(self.now))
            .or(front.bound_before);
        let now = match own_time {
            Some(time) if !self.shares_history(slot) => time,
            _ => self.store.reference.time(),
        };
        let behind = ClusterTime::ZERO + now.saturating_since(ClusterTime::ZERO + BEHIND_MAX);
        // The frontend may not know yet that the cluster was restored.
        let newest = self.disasters.incarnation_max.max(1);
        let matches = |read: &u64| {
            (1..=newest).any(|incarnation| {
                let value = |at| replay_for_key(incarnation, *read, at);
                (value(behind)..=value(now + AHEAD_MAX)).contains(&replay)
            })
        };
        (since..=front.requests_read).find(matches)
    }

    /// Checks a computed Reconfigure.
    pub(super) fn check_reconfigure(&mut self, slot: usize, message: &[u8]) {
        let Some(reconfigure) = ReconfigureMessage::parse(message) else {
            self.fail(format!(
                "SV-403: frontend {slot} sent a malformed Reconfigure"
            ));
            return;
        };
        self.counts.reconfigures_sent += 1;
        let violation = match (
            self.issued_keys.get(reconfigure.server, reconfigure.client),
            self.reconfigure_requests.get(reconfigure.replay),
        ) {
            // A fixed lease does not record which server assigned it, so the client's key may be another server's.
            // Server DUIDs also change if an operator applies a lost network again.
            (None, _)
                if (self.knows_fixed_lease(slot, reconfigure.client)
                    || self.plan.may_lose_settings())
                    && self
                        .issued_keys
                        .0
                        .keys()
                        .any(|(_, client)| client == reconfigure.client) =>
            {
                self.counts.reconfigures_from_other_server += 1;
                None
            }
            (None, _) => Some("SV-401: it was never given a key".to_owned()),
            (_, None) => Some(format!(
                "SV-405: replay value {} matches no request",
                reconfigure.replay
            )),
            (Some(issued), _) if !reconfigure.is_signed_by(&issued.key) => {
                Some("SV-404: wrong signature".to_owned())
            }
            (_, Some(request)) => {
                let is_target = match &request.scope {
                    ReconfigureScope::Client(duid) => duid.as_bytes() == reconfigure.client,
                    _ => true,
                };
                let matches = is_target && request.message.msg_type() == reconfigure.message;
                (!matches).then(|| format!("does not match {request:?}"))
            }
        };
        if let Some(violation) = violation {
            let client = reconfigure.client.to_vec();
            self.fail(format!(
                "frontend {slot} reconfigures client {client:?}: {violation}"
            ));
        }
    }

    // ---- client side

    /// Stores the key in a Reply, if any. Returns false if the replay value does not increase, in which case the
    /// client ignores the whole Reply.
    pub(super) fn client_accept_key(&mut self, number: usize, message: &ServerMessage<'_>) -> bool {
        let Some((replay, key)) = message.options.first(opt::AUTH).and_then(parse_key) else {
            return true;
        };
        let server = message.server_id.unwrap_or_default();
        let issued = self.issued_keys.get(server, &self.clients[number].duid);
        let Some(requests_read) = issued.and_then(|g| g.by_replay.get(&replay).copied()) else {
            self.fail(format!(
                "client {number} received a key that no frontend issued"
            ));
            return false;
        };
        let rank = Rank::of_key(replay, requests_read);
        if let Some(stored) = self.clients[number].keys.0.get(server).copied()
            && !self.replay_increases(number, stored, replay, rank)
        {
            let overtaken = rank < stored.rank;
            self.counts.keys_ignored_clock_skew += u64::from(!overtaken);
            self.counts.keys_ignored_unread_request += u64::from(overtaken);
            trace!(
                self,
                "client {number} ignores a Reply: {replay} is not above {}", stored.replay
            );
            return false;
        }
        self.clients[number]
            .keys
            .0
            .insert(server.to_vec(), StoredKey { key, replay, rank });
        self.counts.keys_accepted += 1;
        true
    }

    /// Whether a replay value is above the last one that the client has seen. Checks that this agrees with their
    /// ranks.
    fn replay_increases(
        &mut self,
        number: usize,
        stored: StoredKey,
        replay: u64,
        rank: Rank,
    ) -> bool {
        let increases = replay > stored.replay;
        if (rank > stored.rank && !increases) || (rank < stored.rank && increases) {
            self.fail(format!(
                "SV-405: client {number} has seen {} ({:?}) and received {replay} ({rank:?})",
                stored.replay, stored.rank
            ));
        }
        increases
    }

    /// Delivers a Reconfigure to a client.
    pub(super) fn client_handle_reconfigure(&mut self, number: usize, bytes: &[u8]) {
        let Some(reconfigure) = ReconfigureMessage::parse(bytes) else {
            self.fail(format!("client {number} cannot read a Reconfigure"));
            return;
        };
        if reconfigure.client != self.clients[number].duid {
            self.fail(format!(
                "client {number} received a Reconfigure for {:?}",
                reconfigure.client
            ));
            return;
        }
        // The client is offline or in the middle of an exchange. The Reconfigure will be retransmitted.
        if self.clients[number].state != ClientState::Bound {
            self.counts.reconfigures_while_busy += 1;
            return;
        }
        let Some(stored) = self.clients[number].keys.0.get(reconfigure.server).copied() else {
            // The Reply with the key was lost.
            self.counts.reconfigures_without_key += 1;
            return;
        };
        let Some(request) = self.reconfigure_requests.get(reconfigure.replay).cloned() else {
            return;
        };
        if !reconfigure.is_signed_by(&stored.key) {
            self.fail(format!(
                "SV-404: client {number} received a Reconfigure that its key did not sign"
            ));
            return;
        }
        let rank = Rank::of_request(&request);
        if !self.replay_increases(number, stored, reconfigure.replay, rank) {
            self.counts.reconfigures_repeated += 1;
            return;
        }
        self.counts.reconfigures_verified += 1;
        trace!(
            self,
            "client {number} is asked for message type {} by request {}",
            reconfigure.message,
            request.number
        );
        let updated = StoredKey {
            replay: reconfigure.replay,
            rank,
            ..stored
        };
        let message = reconfigure.message;
        let client = &mut self.clients[number];
        client.keys.0.insert(reconfigure.server.to_vec(), updated);
        client.requested_message = Some(message);
        let now = client.clock.local(self.now);
        self.client_start_exchange(number, now, message);
        self.client_schedule_wake(number);
    }

    /// Counts a completed exchange if a Reconfigure triggered it.
    pub(super) fn count_reconfigure_response(&mut self, number: usize, message: u8) {
        if self.clients[number]
            .requested_message
            .take_if(|requested| *requested == message)
            .is_some()
        {
            self.counts.reconfigures_answered += 1;
            self.counts.reconfigure_information_requests +=
                u64::from(message == msg::INFORMATION_REQUEST);
        }
    }
}

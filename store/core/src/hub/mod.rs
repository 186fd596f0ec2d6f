//! The hub: the store leader's side of the frontends' sessions. Pure: no clock, sockets, tasks or logging.
//!
//! Owns: connections and their sessions; what each session is sent (one ordered stream, with a load where needed); the
//! ring of recent events that lets a session go on after a reconnect; and the judgement of liveness. Does not know:
//! gRPC, Raft, certificates (the shell has checked who is calling), how commands are combined. Inputs: messages of
//! connections, every entry that this node applied, outcomes of the commands it proposed, time. Outputs: [`HubOutput`],
//! taken by [`Hub::drain`]: messages, connections to close, commands to propose.
//!
//! Invariants (docs/design/safety.md#message-ordering):
//! - A session is sent each entry that concerns it once, in the order of the log. Nothing is left out between
//!   `Welcome::index` and the entry that it was sent last.
//! - A record in a load is never older than an entry that was sent before it.
//! - A batch is answered only through the stream, and so only once it is committed.

mod connection;
mod full_pools;
mod history;
mod hosts;
mod inquiries;
mod links;
mod liveness;
mod opening;
mod relays;
mod service;
mod shut_out;
mod stamp;
mod states;
mod stream;
#[cfg(test)]
mod tests;
mod traces;

pub use full_pools::{FullPools, NEARLY_FULL_PERCENT};
pub use links::{LinkDown, LinkDownReason, LinkSettings};
pub use stamp::LeaderClock;
pub use states::{JournalEvent, PartnerStatus, RelationshipState, RelationshipStates, StateSince};
pub use traces::{TraceId, TraceRefusal, Traced};

use crate::machine::{Applied, Command, Event, Machine, Outcome, SessionView};
use connection::{Connection, Proposal};
use history::History;
use leasehold_proto::network::Network;
use leasehold_proto::session::{FromStore, Heartbeat, RefusalReason, Refused, StoreEvent, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{Epoch, FrontendId, LinkId, LogIndex, RelationshipId};
use links::Links;
use liveness::Liveness;
use relays::Relays;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use traces::Traces;

/// One connection of a frontend. The shell numbers connections and never uses a number twice.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// Names one proposed command until its outcome is known.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

/// Limits of the hub.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct HubSettings {
    /// A frontend that was silent for this long is called lost.
    pub liveness_lost_after: Duration,
    /// The most log entries kept for sessions that reconnect.
    pub history_entries_max: usize,
    /// The most events in these entries.
    pub history_events_max: usize,
    /// The most leases in one piece of a load.
    pub load_piece_len: usize,
    /// The most entries in one piece for a session that catches up.
    pub replay_piece_len: usize,
    /// How it is judged whether a frontend serves a link.
    pub links: LinkSettings,
}

impl Default for HubSettings {
    /// Lost after 1 s (docs/design/failover.md#failure-detection); some 50 MB of history; pieces of about 64 KB.
    fn default() -> Self {
        Self {
            liveness_lost_after: Duration::from_secs(1),
            history_entries_max: 65_536,
            history_events_max: 131_072,
            load_piece_len: 512,
            replay_piece_len: 64,
            links: LinkSettings::default(),
        }
    }
}

/// What the shell has to do, in this order.
#[derive(Debug, Clone, PartialEq)]
pub enum HubOutput {
    /// Send a message.
    Send(ConnectionId, FromStore),
    /// Send what is queued for a connection, then close it. The hub has already forgotten the connection.
    Close(ConnectionId),
    /// Propose a command to the cluster. Commands of one connection must be applied in this order.
    Propose {
        /// The shell returns the outcome with this token.
        token: Token,
        /// The command.
        command: Command,
    },
}

/// The sessions of one store node.
#[derive(Debug)]
pub struct Hub {
    settings: HubSettings,
    leading: bool,
    leader_address: Option<String>,
    connections: BTreeMap<ConnectionId, Connection>,
    by_epoch: BTreeMap<Epoch, ConnectionId>,
    tokens: BTreeMap<Token, (ConnectionId, Proposal)>,
    last_token: u64,
    history: History,
    /// The configuration as of the last entry applied.
    network: Option<Arc<Network>>,
    /// The relationships that have pools on each link. Heartbeats name every link on which a client was heard.
    relationships_on: BTreeMap<LinkId, BTreeSet<RelationshipId>>,
    /// The log index at which a frontend joined a relationship that already had leases. A session cannot resume from an
    /// earlier index.
    joined: BTreeMap<FrontendId, LogIndex>,
    liveness: Liveness,
    links: Links,
    relays: Relays,
    traces: Traces,
    /// How often a judgement of liveness or of links changed.
    judgements: u64,
    out: Vec<HubOutput>,
}

/// How long a frontend that looks for another leader counts as live without a connection. It first tries nodes that do not
/// answer.
const BACK_WITHIN: Duration = Duration::from_secs(4);

impl Hub {
    /// A hub of a node that does not lead.
    #[must_use]
    pub fn new(settings: HubSettings) -> Self {
        Self {
            settings,
            leading: false,
            leader_address: None,
            connections: BTreeMap::new(),
            by_epoch: BTreeMap::new(),
            tokens: BTreeMap::new(),
            last_token: 0,
            history: History::new(settings.history_entries_max, settings.history_events_max),
            network: None,
            relationships_on: BTreeMap::new(),
            joined: BTreeMap::new(),
            liveness: Liveness::new(settings.liveness_lost_after),
            links: Links::new(settings.links),
            relays: Relays::default(),
            traces: Traces::default(),
            judgements: 0,
            out: Vec::new(),
        }
    }

    /// The whole machine was replaced, by a restart or a snapshot. The entries before it are unknown.
    pub fn restored(&mut self, machine: &Machine) {
        self.follow(self.leader_address.clone());
        self.history.clear();
        self.history.starts_at_least(machine.applied());
        self.joined.clear();
        self.set_network(machine.network().cloned());
    }

    /// This node leads, and has applied everything that was committed before.
    pub fn lead(&mut self, now: LocalTime, machine: &Machine) {
        self.leading = true;
        self.leader_address = None;
        self.history.starts_at_least(machine.applied());
        self.set_network(machine.network().cloned());
        // A frontend is not presumed live if it stopped cleanly, was declared down, is past its deadline, or never had
        // a session. Its partner would wait for it.
        let serves = |s: &SessionView| s.current && !s.closed && !s.ended && s.declared_down.is_none();
        self.liveness.presume(machine.sessions().filter(serves).map(|s| s.frontend), now);
        let others: Vec<FrontendId> = machine.sessions().map(|s| s.frontend).chain(self.partners()).collect();
        others.iter().for_each(|f| self.liveness.know(f));
        // Nothing is known of links and relays yet. The next heartbeats tell.
        self.links.clear();
        self.relays.clear();
        self.tell_service();
    }

    /// This node does not lead: it refuses and closes every connection, now and later.
    pub fn follow(&mut self, leader_address: Option<String>) {
        self.leading = false;
        self.leader_address = leader_address;
        let ids: Vec<ConnectionId> = self.connections.keys().copied().collect();
        for id in ids {
            self.refuse_not_leader(id);
        }
        self.tokens.clear();
        self.liveness.clear();
        self.links.clear();
        self.relays.clear();
        self.traces.clear();
    }

    /// Whether this node serves sessions as the leader.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        self.leading
    }

    /// Takes a message of a connection. The first must be a Hello, and the shell has checked the name in it.
    pub fn receive(&mut self, now: LocalTime, id: ConnectionId, message: ToStore, machine: &Machine) {
        if !self.leading {
            self.refuse_not_leader(id);
            return;
        }
        match (message, self.connections.contains_key(&id)) {
            (ToStore::Hello(hello), false) => self.hello(now, id, hello, machine),
            (ToStore::Hello(_), true) => self.refuse(id, RefusalReason::Protocol, "a second Hello"),
            (_, false) => self.refuse(id, RefusalReason::Protocol, "the first message must be a Hello"),
            (message, true) => self.session_message(now, id, message, machine),
        }
        self.tell_service();
    }

    /// The connection was lost. The hub did not close it.
    pub fn disconnected(&mut self, now: LocalTime, id: ConnectionId) {
        let Some(connection) = self.remove(id) else { return };
        let looks_elsewhere = connection.looks_elsewhere(now);
        if let Some(stream) = connection.stream
            && !self.has_newer(&connection.frontend, stream.epoch)
        {
            if looks_elsewhere {
                self.liveness.excuse(&connection.frontend, now + BACK_WITHIN);
            } else {
                self.liveness.lost(&connection.frontend);
            }
        }
        self.tell_service();
    }

    /// Takes an entry that this node applied, whether it leads or not. Must be called for each entry, in order.
    pub fn applied(&mut self, now: LocalTime, index: LogIndex, applied: &Applied, machine: &Machine) {
        let events: Arc<[Event]> = applied.events.iter().cloned().collect();
        self.history.push(index, &events, self.network.as_ref());
        let joined = self.note_network(index, &events, machine);
        if !self.leading || events.is_empty() {
            return;
        }
        let is_new_network = events.iter().any(|e| matches!(e.event, StoreEvent::Network(_)));
        let connected: Vec<(Epoch, ConnectionId)> = self.by_epoch.iter().map(|(e, id)| (*e, *id)).collect();
        for (epoch, id) in connected {
            let Some(Connection { frontend, knows_hosts, .. }) = self.connections.get(&id) else { continue };
            if !knows_hosts && hosts::needs_hosts(&events) {
                self.send_older_release_away(id);
            } else if is_new_network && !machine.admits(frontend, epoch) {
                let frontend = frontend.clone();
                self.send_stranger_away(id, &frontend);
            } else if machine.is_shut_out(epoch) && !self.needs_last_entry(id, epoch, &events) {
                self.refuse_shut_out(id, epoch, machine);
            } else if joined.contains(frontend) {
                // The frontend needs leases that its stream did not bring. It reconnects and loads them.
                self.close(id);
            } else {
                self.send_entry(id, index, &events, machine);
            }
        }
        self.judge(now);
    }

    /// Takes the outcome of a proposed command. `Err` means that the outcome is unknown or the command is lost. Then
    /// the connection is closed, and the frontend sends again whatever was not acknowledged (FO-909).
    pub fn proposed(
        &mut self,
        now: LocalTime,
        token: Token,
        outcome: Result<Outcome, ()>,
        machine: &Machine,
    ) {
        let Some((id, proposal)) = self.tokens.remove(&token) else { return };
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.note_outcome(now);
        match (proposal, outcome) {
            (_, Err(())) => self.close(id),
            (Proposal::Open, Ok(Outcome::SessionOpened(epoch))) => {
                self.welcome(now, id, epoch, None, machine)
            }
            (Proposal::Batch { closing }, Ok(Outcome::BatchTaken(_) | Outcome::BatchRepeated { .. })) => {
                if closing {
                    self.stopped_cleanly(id);
                }
                self.judge_inquiries(id, token, machine);
            }
            (Proposal::Batch { .. }, Ok(Outcome::UnknownSession)) => {
                let epoch = connection.stream.as_ref().map_or(Epoch::NONE, |stream| stream.epoch);
                self.refuse_shut_out(id, epoch, machine);
            }
            (Proposal::Batch { .. }, Ok(Outcome::BatchOutOfOrder { applied })) => {
                let detail = format!("batch out of order: the last accepted batch is {applied}");
                self.refuse(id, RefusalReason::Protocol, &detail);
            }
            (_, Ok(_)) => self.refuse(id, RefusalReason::Protocol, "the cluster is still bootstrapping"),
        }
        self.tell_service();
    }

    /// Judges liveness, and sends the next pieces of loads and catch-ups.
    pub fn turn(&mut self, now: LocalTime, machine: &Machine) {
        if !self.leading {
            return;
        }
        self.judge(now);
        let ids: Vec<ConnectionId> =
            self.connections.iter().filter(|(_, c)| c.wants_piece()).map(|(id, _)| *id).collect();
        for id in ids {
            self.next_piece(id, machine);
        }
    }

    /// Moves the outputs that are due into `out`.
    pub fn drain(&mut self, out: &mut Vec<HubOutput>) {
        out.append(&mut self.out);
    }

    /// When to call [`Self::turn`]. `LocalTime::ZERO` means at once. `None` means that there is nothing to do until
    /// another method has been called.
    #[must_use]
    pub fn next_deadline(&self) -> Option<LocalTime> {
        if !self.leading {
            return None;
        }
        if self.connections.values().any(Connection::wants_piece) {
            return Some(LocalTime::ZERO);
        }
        let judgements =
            [self.liveness.next_deadline(), self.links.next_deadline(), self.relays.next_deadline()];
        judgements.into_iter().flatten().min()
    }

    /// Sets whether a connection gets no further piece of a load for now, because its reader is behind. Streamed
    /// entries are not held back: the shell bounds these.
    pub fn pause(&mut self, id: ConnectionId, paused: bool) {
        if let Some(stream) = self.connections.get_mut(&id).and_then(|c| c.stream.as_mut()) {
            stream.paused = paused;
        }
    }

    /// The number of commands of a connection whose outcome is not known yet. While there are too many, the shell reads
    /// no further.
    #[must_use]
    pub fn unanswered(&self, id: ConnectionId) -> usize {
        self.connections.get(&id).map_or(0, |c| c.unanswered)
    }

    /// Each known frontend, by name, and whether it is heard. Empty on a node that does not lead.
    pub fn liveness(&self) -> impl Iterator<Item = (FrontendId, bool)> {
        self.liveness.all()
    }

    /// The links that live frontends do not serve (RFC 7031 §4.7), by frontend and link. Where both partners of a
    /// relationship are listed, neither is excluded.
    pub fn links(&self) -> impl Iterator<Item = LinkDown> {
        self.links.all()
    }

    /// Grows with each change of a judgement of liveness or of links. A reader that shows states looks again when it
    /// has grown.
    #[must_use]
    pub fn judgements(&self) -> u64 {
        self.judgements
    }

    /// Whether a session of a frontend is connected, serving or not.
    #[must_use]
    pub fn is_heard(&self, frontend: &FrontendId) -> bool {
        self.by_epoch.values().any(|id| self.connections.get(id).is_some_and(|c| c.frontend == *frontend))
    }

    /// The last heartbeat of a connected session.
    #[must_use]
    pub fn heartbeat_of(&self, epoch: Epoch) -> Option<&Heartbeat> {
        self.last_heartbeat(epoch).map(|(_, heartbeat)| heartbeat)
    }

    /// Whether a session sends heartbeats. A connection may stay open for a while after its frontend was cut off.
    #[must_use]
    pub fn hears(&self, now: LocalTime, epoch: Epoch) -> bool {
        let silent_since = self.last_heartbeat(epoch).map(|(at, _)| *at);
        silent_since.is_some_and(|at| now < at + self.settings.liveness_lost_after)
    }

    fn last_heartbeat(&self, epoch: Epoch) -> Option<&(LocalTime, Heartbeat)> {
        let id = self.by_epoch.get(&epoch)?;
        self.connections.get(id)?.stream.as_ref()?.heartbeat.as_ref()
    }

    fn set_network(&mut self, network: Option<Arc<Network>>) {
        self.relationships_on.clear();
        for pool in network.iter().flat_map(|network| &network.pools) {
            self.relationships_on.entry(pool.link).or_default().insert(pool.relationship);
        }
        self.network = network;
    }

    /// The frontends that the configuration names.
    fn partners(&self) -> impl Iterator<Item = FrontendId> {
        let relationships = self.network.iter().flat_map(|n| n.relationships.iter());
        relationships.flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary)).cloned()
    }

    /// Notes a new configuration. Returns the frontends that joined a relationship that already had leases.
    fn note_network(&mut self, index: LogIndex, events: &[Event], machine: &Machine) -> Vec<FrontendId> {
        let news = events.iter().rev().find_map(|e| match &e.event {
            StoreEvent::Network(network) => Some(network),
            _ => None,
        });
        let Some(news) = news else { return Vec::new() };
        let mut joined = Vec::new();
        for relationship in &news.relationships {
            let old = self.network.as_ref().and_then(|n| n.relationship(relationship.id));
            if old.is_none() && !machine.has_leases_of(relationship.id) {
                continue;
            }
            let partners = std::iter::once(&relationship.primary).chain(&relationship.secondary);
            joined.extend(partners.filter(|f| !old.is_some_and(|old| old.has_partner(f))).cloned());
        }
        for frontend in &joined {
            self.joined.insert(frontend.clone(), index);
        }
        self.set_network(Some(Arc::clone(news)));
        if self.leading {
            let partners: Vec<FrontendId> = self.partners().collect();
            partners.iter().for_each(|f| self.liveness.know(f));
            let frontends = partners.into_iter().collect();
            let links = news.links.iter().map(|l| l.id).collect();
            self.links.retain(&frontends, &links);
            self.relays.retain(&frontends);
            self.liveness.tell_again();
        }
        joined
    }

    fn refuse_not_leader(&mut self, id: ConnectionId) {
        let refused = Refused {
            reason: RefusalReason::NotLeader,
            detail: match &self.leader_address {
                Some(address) => {
                    format!("this store node is not the leader; the last known leader is {address}")
                }
                None => "this store node is not the leader, and no leader is known".to_owned(),
            },
            leader_address: self.leader_address.clone(),
        };
        self.out.push(HubOutput::Send(id, FromStore::Refused(refused)));
        self.close(id);
    }

    fn refuse(&mut self, id: ConnectionId, reason: RefusalReason, detail: &str) {
        let refused = Refused { reason, detail: detail.to_owned(), leader_address: None };
        self.out.push(HubOutput::Send(id, FromStore::Refused(refused)));
        self.close(id);
    }

    fn close(&mut self, id: ConnectionId) {
        self.remove(id);
        self.out.push(HubOutput::Close(id));
    }

    fn remove(&mut self, id: ConnectionId) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        if let Some(stream) = &connection.stream
            && self.by_epoch.get(&stream.epoch) == Some(&id)
        {
            self.by_epoch.remove(&stream.epoch);
            self.traces.lost(&connection.frontend);
        }
        Some(connection)
    }
}

//! The leader's session manager. It tracks connections and liveness, sends each session its load and ordered event
//! stream, and buffers recent events so that sessions can resume.
//!
//! It performs no I/O, reads no clock and does not log. The shell authenticates callers, supplies messages, applied
//! entries, proposal outcomes and time, and executes the [`ManagerOutput`]s from [`SessionManager::drain`].
//!
//! Invariants (docs/design/safety.md#message-ordering):
//! - A session receives each relevant entry after `Welcome::index` exactly once, in log order and without gaps.
//! - A record in a load is never older than an entry that was sent before it.
//! - A batch is acknowledged only through the stream, and therefore only once committed.

mod connection;
mod eviction;
mod full_pools;
mod handshake;
mod history;
mod hosts;
mod inquiries;
mod links;
mod liveness;
mod relays;
mod service;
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
pub use traces::{TraceId, TraceOutput, TraceRefusal};

use crate::machine::{Applied, Command, Event, Machine, Outcome, SessionView};
use connection::{Connection, Proposal};
use history::History;
use leasehold_proto::network::Network;
use leasehold_proto::session::{FromStore, Heartbeat, RefusalReason, Refused, StoreEvent, ToStore};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, FrontendId, LinkId, LogIndex, RelationshipId};
use links::Links;
use liveness::Liveness;
use relays::Relays;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use traces::Traces;

/// Identifies a frontend connection. Assigned by the shell and never reused.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConnectionId(pub u64);

/// Matches a proposed command to its outcome.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Token(pub u64);

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ManagerSettings {
    /// Heartbeat timeout after which a frontend is marked down.
    pub heartbeat_timeout: Duration,
    /// Maximum log entries retained for reconnecting sessions.
    pub history_entries_max: usize,
    /// Maximum total events in the retained entries.
    pub history_events_max: usize,
    /// Maximum leases per load chunk.
    pub load_chunk_len: usize,
    /// Maximum entries per chunk replayed to a session that is catching up.
    pub replay_chunk_len: usize,
    /// Link failure detection settings.
    pub links: LinkSettings,
}

impl Default for ManagerSettings {
    /// A 1 s timeout (docs/design/failover.md#failure-detection), about 50 MB of history and chunks of about 64 KB.
    fn default() -> Self {
        Self {
            heartbeat_timeout: Duration::from_secs(1),
            history_entries_max: 65_536,
            history_events_max: 131_072,
            load_chunk_len: 512,
            replay_chunk_len: 64,
            links: LinkSettings::default(),
        }
    }
}

/// An action for the shell. Outputs must be executed in order.
#[derive(Debug, Clone, PartialEq)]
pub enum ManagerOutput {
    Send(ConnectionId, FromStore),
    /// Flush and close a connection that the manager has already removed.
    Close(ConnectionId),
    /// Propose a command to the cluster. Commands of one connection must be applied in this order.
    Propose {
        /// The shell returns the outcome with this token.
        token: Token,
        command: Command,
    },
}

/// Manages the frontend sessions of one store node.
#[derive(Debug)]
pub struct SessionManager {
    settings: ManagerSettings,
    leading: bool,
    leader_address: Option<String>,
    connections: BTreeMap<ConnectionId, Connection>,
    by_epoch: BTreeMap<Epoch, ConnectionId>,
    tokens: BTreeMap<Token, (ConnectionId, Proposal)>,
    last_token: u64,
    history: History,
    /// The configuration as of the last entry applied.
    network: Option<Arc<Network>>,
    /// The relationships with pools on each link. Indexed because heartbeats list every link that had traffic.
    relationships_by_link: BTreeMap<LinkId, BTreeSet<RelationshipId>>,
    /// The log index at which a frontend joined a relationship that already had leases. A session cannot resume from an
    /// earlier index.
    joined: BTreeMap<FrontendId, LogIndex>,
    liveness: Liveness,
    links: Links,
    relays: Relays,
    traces: Traces,
    /// Number of liveness and link status changes.
    status_changes: u64,
    out: Vec<ManagerOutput>,
}

/// How long a frontend stays live while it is disconnected and searching for a new leader. Allows time to try
/// unreachable nodes first.
const RECONNECT_GRACE: Duration = Duration::from_secs(4);

impl SessionManager {
    /// Creates a manager in the follower state.
    #[must_use]
    pub fn new(settings: ManagerSettings) -> Self {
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
            relationships_by_link: BTreeMap::new(),
            joined: BTreeMap::new(),
            liveness: Liveness::new(settings.heartbeat_timeout),
            links: Links::new(settings.links),
            relays: Relays::default(),
            traces: Traces::default(),
            status_changes: 0,
            out: Vec::new(),
        }
    }

    /// Resets the manager after a restart or snapshot replaced the state machine. Earlier entries cannot be replayed.
    pub fn on_restored(&mut self, machine: &Machine) {
        self.become_follower(self.leader_address.clone());
        self.history.clear();
        self.history.init_floor(machine.applied());
        self.joined.clear();
        self.set_network(machine.network().cloned());
    }

    /// Starts serving sessions. Call once this node is the leader and has applied all previously committed entries.
    pub fn become_leader(&mut self, now: LocalTime, machine: &Machine) {
        self.leading = true;
        self.leader_address = None;
        self.history.init_floor(machine.applied());
        self.set_network(machine.network().cloned());
        // Do not presume a frontend live if it stopped cleanly, was declared down, is past its deadline or never had
        // a session, because its partner would keep deferring to it.
        let serves = |s: &SessionView| s.current && !s.closed && !s.ended && s.declared_down.is_none();
        self.liveness.presume_live(machine.sessions().filter(serves).map(|s| s.frontend), now);
        let others: Vec<FrontendId> = machine.sessions().map(|s| s.frontend).chain(self.partners()).collect();
        others.iter().for_each(|f| self.liveness.track(f));
        // The next heartbeats rebuild link and relay state.
        self.links.clear();
        self.relays.clear();
        self.broadcast_liveness();
    }

    /// Closes all connections and refuses new ones, because this node is not the leader.
    pub fn become_follower(&mut self, leader_address: Option<String>) {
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

    /// Handles a message. A connection's first message must be a Hello whose name the shell has authenticated.
    pub fn receive(&mut self, now: LocalTime, id: ConnectionId, message: ToStore, machine: &Machine) {
        if !self.leading {
            self.refuse_not_leader(id);
            return;
        }
        match (message, self.connections.contains_key(&id)) {
            (ToStore::Hello(hello), false) => self.handle_hello(now, id, hello, machine),
            (ToStore::Hello(_), true) => self.refuse(id, RefusalReason::Protocol, "a second Hello"),
            (_, false) => self.refuse(id, RefusalReason::Protocol, "the first message must be a Hello"),
            (message, true) => self.handle_session_message(now, id, message, machine),
        }
        self.broadcast_liveness();
    }

    /// Handles the loss of a connection that the manager did not close.
    pub fn on_disconnected(&mut self, now: LocalTime, id: ConnectionId) {
        let Some(connection) = self.remove(id) else { return };
        let is_seeking_leader = connection.is_seeking_leader(now);
        if let Some(stream) = connection.stream
            && !self.has_newer(&connection.frontend, stream.epoch)
        {
            if is_seeking_leader {
                self.liveness.set_deadline(&connection.frontend, now + RECONNECT_GRACE);
            } else {
                self.liveness.mark_down(&connection.frontend);
            }
        }
        self.broadcast_liveness();
    }

    /// Handles an applied entry. Must be called for every entry in order, even on a follower.
    pub fn on_applied(&mut self, now: LocalTime, index: LogIndex, applied: &Applied, machine: &Machine) {
        let events: Arc<[Event]> = applied.events.iter().cloned().collect();
        self.history.push(index, &events, self.network.as_ref());
        let joined = self.update_network(index, &events, machine);
        if !self.leading || events.is_empty() {
            return;
        }
        let is_new_network = events.iter().any(|e| matches!(e.event, StoreEvent::Network(_)));
        let connected: Vec<(Epoch, ConnectionId)> = self.by_epoch.iter().map(|(e, id)| (*e, *id)).collect();
        for (epoch, id) in connected {
            let Some(Connection { frontend, supports_hosts, .. }) = self.connections.get(&id) else {
                continue;
            };
            if !supports_hosts && hosts::needs_hosts(&events) {
                self.refuse_outdated(id);
            } else if is_new_network && !machine.admits(frontend, epoch) {
                let frontend = frontend.clone();
                self.refuse_unknown_frontend(id, &frontend);
            } else if machine.is_evicted(epoch) && !self.needs_last_entry(id, epoch, &events) {
                self.refuse_evicted(id, epoch, machine);
            } else if joined.contains(frontend) {
                // The frontend needs leases that were not in its stream, so make it reconnect and load them.
                self.close(id);
            } else {
                self.send_entry(id, index, &events, machine);
            }
        }
        self.tick_detectors(now);
    }

    /// Handles a proposal's outcome. `Err` means that the command was lost or its outcome is unknown. The connection
    /// is then closed, and the frontend resends unacknowledged batches (FO-909).
    pub fn on_proposal_outcome(
        &mut self,
        now: LocalTime,
        token: Token,
        outcome: Result<Outcome, ()>,
        machine: &Machine,
    ) {
        let Some((id, proposal)) = self.tokens.remove(&token) else { return };
        let Some(connection) = self.connections.get_mut(&id) else { return };
        connection.record_outcome(now);
        match (proposal, outcome) {
            (_, Err(())) => self.close(id),
            (Proposal::Open, Ok(Outcome::SessionOpened(epoch))) => {
                self.welcome(now, id, epoch, None, machine)
            }
            (Proposal::Batch { closing }, Ok(Outcome::BatchApplied(_) | Outcome::BatchRepeated { .. })) => {
                if closing {
                    self.handle_clean_stop(id);
                }
                self.resolve_inquiries(id, token, machine);
            }
            (Proposal::Batch { .. }, Ok(Outcome::UnknownSession)) => {
                let epoch = connection.stream.as_ref().map_or(Epoch::NONE, |stream| stream.epoch);
                self.refuse_evicted(id, epoch, machine);
            }
            (Proposal::Batch { .. }, Ok(Outcome::BatchOutOfOrder { applied })) => {
                let detail = format!("batch out of order: the last accepted batch is {applied}");
                self.refuse(id, RefusalReason::Protocol, &detail);
            }
            (_, Ok(_)) => self.refuse(id, RefusalReason::Protocol, "the cluster is still bootstrapping"),
        }
        self.broadcast_liveness();
    }

    /// Checks liveness and sends the next load and replay chunks.
    pub fn tick(&mut self, now: LocalTime, machine: &Machine) {
        if !self.leading {
            return;
        }
        self.tick_detectors(now);
        let ids: Vec<ConnectionId> =
            self.connections.iter().filter(|(_, c)| c.wants_chunk()).map(|(id, _)| *id).collect();
        for id in ids {
            self.send_next_chunk(id, machine);
        }
    }

    /// Appends pending outputs to `out`.
    pub fn drain(&mut self, out: &mut Vec<ManagerOutput>) {
        out.append(&mut self.out);
    }

    /// When to call [`Self::tick`]. `LocalTime::ZERO` means immediately, and `None` means that nothing is scheduled.
    #[must_use]
    pub fn next_deadline(&self) -> Option<LocalTime> {
        if !self.leading {
            return None;
        }
        if self.connections.values().any(Connection::wants_chunk) {
            return Some(LocalTime::ZERO);
        }
        let deadlines =
            [self.liveness.next_deadline(), self.links.next_deadline(), self.relays.next_deadline()];
        deadlines.into_iter().flatten().min()
    }

    /// Pauses or resumes load chunks for a slow reader. Streamed entries are unaffected; the shell limits those.
    pub fn pause(&mut self, id: ConnectionId, paused: bool) {
        if let Some(stream) = self.connections.get_mut(&id).and_then(|c| c.stream.as_mut()) {
            stream.paused = paused;
        }
    }

    /// The number of a connection's proposals awaiting an outcome. The shell stops reading while there are too many.
    #[must_use]
    pub fn pending_proposals(&self, id: ConnectionId) -> usize {
        self.connections.get(&id).map_or(0, |c| c.in_flight)
    }

    /// Each known frontend and whether it is live, sorted by name. Empty on a follower.
    pub fn liveness(&self) -> impl Iterator<Item = (FrontendId, bool)> {
        self.liveness.all()
    }

    /// The links that live frontends do not serve (RFC 7031 §4.7), by frontend and link. Where both partners of a
    /// relationship are listed, neither is excluded.
    pub fn links(&self) -> impl Iterator<Item = LinkDown> {
        self.links.all()
    }

    /// Increases whenever liveness or link status changes, so that observers know when to refresh.
    #[must_use]
    pub fn status_changes(&self) -> u64 {
        self.status_changes
    }

    /// Whether a session of a frontend is connected, serving or not.
    #[must_use]
    pub fn is_connected(&self, frontend: &FrontendId) -> bool {
        self.by_epoch.values().any(|id| self.connections.get(id).is_some_and(|c| c.frontend == *frontend))
    }

    /// The last heartbeat of a connected session.
    #[must_use]
    pub fn heartbeat_of(&self, epoch: Epoch) -> Option<&Heartbeat> {
        self.last_heartbeat(epoch).map(|(_, heartbeat)| heartbeat)
    }

    /// Whether the session's last heartbeat is within the timeout. An open connection is not enough, because it can
    /// outlast a partition.
    #[must_use]
    pub fn has_recent_heartbeat(&self, now: LocalTime, epoch: Epoch) -> bool {
        let last_seen = self.last_heartbeat(epoch).map(|(at, _)| *at);
        last_seen.is_some_and(|at| now < at + self.settings.heartbeat_timeout)
    }

    fn last_heartbeat(&self, epoch: Epoch) -> Option<&(LocalTime, Heartbeat)> {
        let id = self.by_epoch.get(&epoch)?;
        self.connections.get(id)?.stream.as_ref()?.heartbeat.as_ref()
    }

    fn set_network(&mut self, network: Option<Arc<Network>>) {
        self.relationships_by_link.clear();
        for pool in network.iter().flat_map(|network| &network.pools) {
            self.relationships_by_link.entry(pool.link).or_default().insert(pool.relationship);
        }
        self.network = network;
    }

    /// All frontends in the configuration's relationships.
    fn partners(&self) -> impl Iterator<Item = FrontendId> {
        let relationships = self.network.iter().flat_map(|n| n.relationships.iter());
        relationships.flat_map(|r| std::iter::once(&r.primary).chain(&r.secondary)).cloned()
    }

    /// Applies any new configuration in `events`. Returns the frontends that joined a relationship with existing
    /// leases.
    fn update_network(&mut self, index: LogIndex, events: &[Event], machine: &Machine) -> Vec<FrontendId> {
        let latest = events.iter().rev().find_map(|e| match &e.event {
            StoreEvent::Network(network) => Some(network),
            _ => None,
        });
        let Some(latest) = latest else { return Vec::new() };
        let mut joined = Vec::new();
        for relationship in &latest.relationships {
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
        self.set_network(Some(Arc::clone(latest)));
        if self.leading {
            let partners: Vec<FrontendId> = self.partners().collect();
            partners.iter().for_each(|f| self.liveness.track(f));
            let frontends = partners.into_iter().collect();
            let links = latest.links.iter().map(|l| l.id).collect();
            self.links.retain(&frontends, &links);
            self.relays.retain(&frontends);
            self.liveness.mark_changed();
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
        self.out.push(ManagerOutput::Send(id, FromStore::Refused(refused)));
        self.close(id);
    }

    fn refuse(&mut self, id: ConnectionId, reason: RefusalReason, detail: &str) {
        let refused = Refused { reason, detail: detail.to_owned(), leader_address: None };
        self.out.push(ManagerOutput::Send(id, FromStore::Refused(refused)));
        self.close(id);
    }

    fn close(&mut self, id: ConnectionId) {
        self.remove(id);
        self.out.push(ManagerOutput::Close(id));
    }

    fn remove(&mut self, id: ConnectionId) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        if let Some(stream) = &connection.stream
            && self.by_epoch.get(&stream.epoch) == Some(&id)
        {
            self.by_epoch.remove(&stream.epoch);
            self.traces.remove_listener(&connection.frontend);
        }
        Some(connection)
    }
}

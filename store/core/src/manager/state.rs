//! The session manager's settings, state and outputs, and the closing of connections.

use super::connection::{Connection, ConnectionId, LastHeartbeat, Proposal, Stream, Token};
use super::history::History;
use super::links::{LinkDown, LinkSettings, Links};
use super::liveness::Liveness;
use super::relays::Relays;
use super::survivors::Survivors;
use super::traces::Traces;
use crate::machine::Command;
use leasehold_model::network::Network;
use leasehold_model::session::{FromStore, Heartbeat, RefusalReason, Refused};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ManagerSettings {
    /// Heartbeat timeout after which a frontend is marked down.
    pub heartbeat_timeout: Duration,
    /// How long a new leader waits for running frontends before it serves newly started ones (R11). Must exceed a
    /// frontend's pause between connection attempts, but not its timeout for the Welcome.
    pub survivor_wait: Duration,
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
    /// A 1 s timeout (docs/design/failover.md#failure-detection), up to 50 MB of history and chunks of about 64 KB.
    fn default() -> Self {
        Self {
            heartbeat_timeout: Duration::from_secs(1),
            survivor_wait: Duration::from_millis(2500),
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
    pub(super) settings: ManagerSettings,
    pub(super) leading: bool,
    pub(super) leader_address: Option<String>,
    pub(super) connections: BTreeMap<ConnectionId, Connection>,
    pub(super) by_epoch: BTreeMap<Epoch, ConnectionId>,
    pub(super) tokens: BTreeMap<Token, (ConnectionId, Proposal)>,
    pub(super) last_token: u64,
    pub(super) history: History,
    /// The configuration as of the last entry applied.
    pub(super) network: Option<Arc<Network>>,
    /// The log index at which a frontend joined a relationship that already had leases. A session cannot resume from an
    /// earlier index.
    pub(super) joined: BTreeMap<FrontendId, LogIndex>,
    pub(super) liveness: Liveness,
    pub(super) links: Links,
    pub(super) relays: Relays,
    pub(super) survivors: Survivors,
    pub(super) traces: Traces,
    /// Number of liveness and link status changes.
    pub(super) status_changes: u64,
    pub(super) out: Vec<ManagerOutput>,
}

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
            joined: BTreeMap::new(),
            liveness: Liveness::new(settings.heartbeat_timeout),
            links: Links::new(settings.links),
            relays: Relays::default(),
            survivors: Survivors::default(),
            traces: Traces::default(),
            status_changes: 0,
            out: Vec::new(),
        }
    }

    /// Whether this node serves sessions as the leader.
    #[must_use]
    pub fn is_leading(&self) -> bool {
        self.leading
    }

    /// Appends pending outputs to `out`.
    pub fn drain(&mut self, out: &mut Vec<ManagerOutput>) {
        out.append(&mut self.out);
    }

    /// Pauses or resumes load chunks for a slow reader. Streamed entries are unaffected; the shell limits those.
    pub fn pause(&mut self, id: ConnectionId, paused: bool) {
        if let Some(stream) = self.stream_mut(id) {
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

    /// Whether a connection's session has been opened or resumed.
    #[must_use]
    pub fn has_session(&self, id: ConnectionId) -> bool {
        self.connections
            .get(&id)
            .is_some_and(|connection| connection.stream.is_some())
    }

    /// Whether a session of a frontend is connected, serving or not.
    #[must_use]
    pub fn is_connected(&self, frontend: &FrontendId) -> bool {
        self.by_epoch.values().any(|id| {
            self.connections
                .get(id)
                .is_some_and(|c| c.frontend == *frontend)
        })
    }

    /// Whether this session is connected, serving or not.
    #[must_use]
    pub fn is_session_connected(&self, epoch: Epoch) -> bool {
        self.by_epoch.contains_key(&epoch)
    }

    /// The last heartbeat of a connected session.
    #[must_use]
    pub fn heartbeat_of(&self, epoch: Epoch) -> Option<&Heartbeat> {
        self.last_heartbeat(epoch).map(|last| &last.message)
    }

    /// Whether the session's last heartbeat is within the timeout. An open connection is not enough, because it can
    /// outlast a partition.
    #[must_use]
    pub fn has_recent_heartbeat(&self, now: LocalTime, epoch: Epoch) -> bool {
        self.last_heartbeat(epoch)
            .is_some_and(|last| now < last.arrived_at + self.settings.heartbeat_timeout)
    }

    fn last_heartbeat(&self, epoch: Epoch) -> Option<&LastHeartbeat> {
        let id = self.by_epoch.get(&epoch)?;
        self.stream(*id)?.heartbeat.as_ref()
    }

    /// A connection's stream. `None` before its Welcome, or if the connection is gone.
    pub(super) fn stream(&self, id: ConnectionId) -> Option<&Stream> {
        self.connections.get(&id)?.stream.as_ref()
    }

    pub(super) fn stream_mut(&mut self, id: ConnectionId) -> Option<&mut Stream> {
        self.connections.get_mut(&id)?.stream.as_mut()
    }

    pub(super) fn refuse(&mut self, id: ConnectionId, reason: RefusalReason, detail: &str) {
        let refused = Refused {
            reason,
            detail: detail.to_owned(),
            leader_address: None,
        };
        self.out
            .push(ManagerOutput::Send(id, FromStore::Refused(refused)));
        self.close(id);
    }

    pub(super) fn close(&mut self, id: ConnectionId) {
        self.remove(id);
        self.out.push(ManagerOutput::Close(id));
    }

    pub(super) fn remove(&mut self, id: ConnectionId) -> Option<Connection> {
        let connection = self.connections.remove(&id)?;
        if let Some(stream) = &connection.stream
            && self.by_epoch.get(&stream.epoch) == Some(&id)
        {
            self.by_epoch.remove(&stream.epoch);
            self.traces.remove_listener(&connection.frontend);
        }
        Some(connection)
    }

    /// The number of connected sessions.
    #[must_use]
    pub fn session_count(&self) -> usize {
        self.by_epoch.len()
    }

    /// The connection of each frontend's newest connected session.
    #[must_use]
    pub fn latest_connections(&self) -> BTreeMap<FrontendId, ConnectionId> {
        let mut latest = BTreeMap::new();
        for id in self.by_epoch.values() {
            if let Some(connection) = self.connections.get(id) {
                latest.insert(connection.frontend.clone(), *id);
            }
        }
        latest
    }

    /// The frontends that have a connected session.
    #[must_use]
    pub fn connected(&self) -> BTreeSet<FrontendId> {
        self.by_epoch
            .values()
            .filter_map(|id| self.connections.get(id))
            .map(|c| c.frontend.clone())
            .collect()
    }
}

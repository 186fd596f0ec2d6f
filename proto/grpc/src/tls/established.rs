//! A bounded table of a listener's established connections (FO-304).
//!
//! A new connection is always admitted. If that exceeds the total or per-identity limit, the identity with the most
//! connections loses the one with the lowest receive rate, oldest first. Idle connections therefore cannot lock
//! others out, and sessions survive because they send five times per second.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use tokio::time::Instant;

use super::material::Material;
use super::stream::StreamHandle;
use crate::identity::Identity;

/// Length of the HTTP/2 client preface (RFC 9113 §3.4). After it, the client must answer pings.
const PREFACE_LEN: u64 = 24;

/// How long a peer has to send the preface.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(10);

/// Lower bound on the age used to compute a receive rate, because a new connection has had little time to send.
const RATE_WINDOW_MIN: Duration = Duration::from_secs(5);

/// A peer's certificate chain, leaf first. Empty for plaintext.
pub(super) type Chain = Arc<[CertificateDer<'static>]>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    pub handshake_timeout: Duration,
    /// Maximum concurrent handshakes. Exceeding it evicts the oldest.
    pub half_open: usize,
    /// Maximum established connections. Exceeding it closes one from the identity that has the most.
    pub connections: usize,
    /// Maximum established connections per identity. Exceeding it closes one of them.
    pub connections_per_identity: usize,
}

impl Default for ConnectionLimits {
    fn default() -> Self {
        Self {
            handshake_timeout: Duration::from_secs(5),
            half_open: 256,
            connections: 4096,
            connections_per_identity: 256,
        }
    }
}

/// A peer's certificate chain and the material that it was last verified against.
#[derive(Debug, Clone)]
pub(super) struct Proof {
    pub(super) chain: Chain,
    pub(super) verified_with: Arc<Material>,
}

/// The peer of a newly accepted connection.
#[derive(Debug)]
pub(super) struct AcceptedPeer {
    pub(super) peer: SocketAddr,
    pub(super) identity: Option<Identity>,
    /// None in plain text.
    pub(super) proof: Option<Proof>,
    pub(super) handle: Arc<StreamHandle>,
}

#[derive(Debug)]
struct OpenConnection {
    client: AcceptedPeer,
    since: Instant,
}

impl OpenConnection {
    /// Approximate bytes received per second.
    fn receive_rate(&self, now: Instant) -> u64 {
        let age = now
            .saturating_duration_since(self.since)
            .max(RATE_WINDOW_MIN);
        self.client.handle.received() / age.as_secs().max(1)
    }

    fn needs_reverify(&self, material: &Arc<Material>) -> bool {
        self.client
            .proof
            .as_ref()
            .is_some_and(|proof| !Arc::ptr_eq(&proof.verified_with, material))
    }
}

#[derive(Debug, Default)]
pub(super) struct OpenConnections {
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    entries: BTreeMap<u64, OpenConnection>,
    counts: BTreeMap<Option<Identity>, usize>,
    next: u64,
    /// Total number of connections closed by this side.
    ended: u64,
}

/// Removes its connection from the table when dropped.
#[derive(Debug)]
pub(super) struct ConnectionPermit {
    connections: Arc<OpenConnections>,
    key: u64,
}

impl OpenConnections {
    /// Adds a connection, closing another if a limit has been reached.
    pub(super) fn admit(
        self: &Arc<Self>,
        client: AcceptedPeer,
        limits: &ConnectionLimits,
        now: Instant,
    ) -> ConnectionPermit {
        let mut table = self.table.lock();

        // Plaintext peers have no identity, so only the total limit applies.
        let own_limit = if client.identity.is_some() {
            limits.connections_per_identity
        } else {
            limits.connections
        };
        if table
            .counts
            .get(&client.identity)
            .is_some_and(|held| *held >= own_limit)
        {
            table.close_quietest(&client.identity, now);
        } else if table.entries.len() >= limits.connections
            && let Some((largest, _)) = table.counts.iter().max_by_key(|(_, held)| **held)
        {
            let largest = largest.clone();
            table.close_quietest(&largest, now);
        }

        let key = table.next;
        table.next += 1;
        *table.counts.entry(client.identity.clone()).or_default() += 1;
        table
            .entries
            .insert(key, OpenConnection { client, since: now });
        drop(table);

        ConnectionPermit {
            connections: Arc::clone(self),
            key,
        }
    }

    /// Closes connections that have not sent the HTTP/2 preface in time.
    pub(super) fn close_silent(&self, now: Instant) {
        let mut table = self.table.lock();
        let is_silent = |e: &OpenConnection| {
            e.client.handle.received() < PREFACE_LEN
                && now.duration_since(e.since) >= PREFACE_TIMEOUT
        };
        let silent: Vec<u64> = table
            .entries
            .iter()
            .filter(|(_, e)| is_silent(e))
            .map(|(key, _)| *key)
            .collect();

        for key in silent {
            table.close(key, "timed out waiting for the HTTP/2 preface");
        }
    }

    /// Whether any connection has not been verified against `material` yet.
    pub(super) fn needs_reverify(&self, material: &Arc<Material>) -> bool {
        self.table
            .lock()
            .entries
            .values()
            .any(|entry| entry.needs_reverify(material))
    }

    /// Verifies connections against `material` and closes those no longer trusted. Does not hold the lock while
    /// checking signatures.
    pub(super) fn reverify(&self, material: &Arc<Material>) {
        let table = self.table.lock();
        let stale = table
            .entries
            .iter()
            .filter(|(_, entry)| entry.needs_reverify(material));
        let chains: Vec<(u64, Chain)> = stale
            .filter_map(|(key, entry)| {
                Some((*key, Arc::clone(&entry.client.proof.as_ref()?.chain)))
            })
            .collect();
        drop(table);

        for (key, chain) in chains {
            let distrusted = material.distrust_reason(&chain);
            let mut table = self.table.lock();
            if let Some(reason) = distrusted {
                table.close(key, &reason);
            } else if let Some(proof) = table
                .entries
                .get_mut(&key)
                .and_then(|e| e.client.proof.as_mut())
            {
                proof.verified_with = Arc::clone(material);
            }
        }
    }
}

impl Table {
    fn close_quietest(&mut self, identity: &Option<Identity>, now: Instant) {
        let candidates = self
            .entries
            .iter()
            .filter(|(_, e)| e.client.identity == *identity);
        let Some(key) = candidates
            .min_by_key(|(key, e)| (e.receive_rate(now), **key))
            .map(|(key, _)| *key)
        else {
            return;
        };

        let held = self.counts.get(identity).copied().unwrap_or(0);
        self.close(
            key,
            &format!(
                "connection limit reached ({held} open); this was the least active connection"
            ),
        );
    }

    /// Closes a connection and removes it from the table immediately.
    fn close(&mut self, key: u64, reason: &str) {
        let Some(entry) = self.remove(key) else {
            return;
        };

        let client = entry.client;
        client.handle.close();

        // After the first 64, warn only at powers of two, so that a flood cannot fill the log.
        self.ended += 1;
        let peer = client.peer;
        let who = client
            .identity
            .map_or_else(|| "plain text".to_owned(), |identity| identity.to_string());
        if self.ended < 64 || self.ended.is_power_of_two() {
            // Log reference: A store node closed a connection because the caller's certificate is no longer trusted
            // or the caller exceeded a limit. This is expected after a revocation. Otherwise, investigate the caller
            // shown in `who`.
            tracing::warn!(event = "connection_ended", %peer, who, reason, ended = self.ended, "closing a connection");
        } else {
            tracing::debug!(%peer, who, reason, "closing a connection");
        }
    }

    fn remove(&mut self, key: u64) -> Option<OpenConnection> {
        let entry = self.entries.remove(&key)?;
        if let Some(held) = self.counts.get_mut(&entry.client.identity) {
            *held = held.saturating_sub(1);
            if *held == 0 {
                self.counts.remove(&entry.client.identity);
            }
        }
        Some(entry)
    }
}

impl Drop for ConnectionPermit {
    fn drop(&mut self) {
        self.connections.table.lock().remove(self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Role;

    struct Peer {
        handle: Arc<StreamHandle>,
        _permit: ConnectionPermit,
    }

    impl Peer {
        fn is_open(&self, connections: &OpenConnections) -> bool {
            connections
                .table
                .lock()
                .entries
                .values()
                .any(|e| Arc::ptr_eq(&e.client.handle, &self.handle))
        }
    }

    fn admit(
        connections: &Arc<OpenConnections>,
        name: Option<&str>,
        limits: &ConnectionLimits,
        now: Instant,
    ) -> Peer {
        let identity = name.map(|name| Identity::new("berlin", Role::Frontend, name).unwrap());
        let handle = Arc::new(StreamHandle::default());
        let peer = "[::1]:9".parse().unwrap();
        let accepted = AcceptedPeer {
            peer,
            identity,
            proof: None,
            handle: Arc::clone(&handle),
        };
        let permit = connections.admit(accepted, limits, now);
        Peer {
            handle,
            _permit: permit,
        }
    }

    // Covers FO-304, SEC-11.
    #[tokio::test]
    async fn evicts_quietest_connection_of_largest_identity() {
        let connections = Arc::new(OpenConnections::default());
        let limits = ConnectionLimits {
            connections: 6,
            connections_per_identity: 4,
            ..ConnectionLimits::default()
        };
        let start = Instant::now();
        let send_data = |peer: &Peer| peer.handle.add_received(1_000_000);
        let honest = admit(&connections, Some("fe-a"), &limits, start);
        let greedy: Vec<Peer> = (0..4)
            .map(|_| admit(&connections, Some("fe-x"), &limits, start))
            .collect();
        send_data(&greedy[0]);
        // An identity's fifth connection closes its oldest idle one.
        let fifth = admit(
            &connections,
            Some("fe-x"),
            &limits,
            start + Duration::from_secs(60),
        );
        assert!(
            greedy[0].is_open(&connections)
                && !greedy[1].is_open(&connections)
                && greedy[2].is_open(&connections)
        );
        // The table is full, so a new connection evicts one from the identity that has the most.
        let second = admit(
            &connections,
            Some("fe-b"),
            &limits,
            start + Duration::from_secs(60),
        );
        let third = admit(
            &connections,
            Some("fe-c"),
            &limits,
            start + Duration::from_secs(60),
        );
        assert!(
            honest.is_open(&connections)
                && second.is_open(&connections)
                && third.is_open(&connections)
        );
        assert!(
            greedy[0].is_open(&connections)
                && !greedy[2].is_open(&connections)
                && fifth.is_open(&connections)
        );
        drop((greedy, fifth, second, third));
        let table = connections.table.lock();
        assert_eq!((table.entries.len(), table.counts.len()), (1, 1));
    }

    // Covers FO-304.
    #[tokio::test]
    async fn active_plaintext_connection_survives_idle_flood() {
        let connections = Arc::new(OpenConnections::default());
        let limits = ConnectionLimits {
            connections: 8,
            ..ConnectionLimits::default()
        };
        let start = Instant::now();
        let session = admit(&connections, None, &limits, start);
        session.handle.add_received(60 * 300);
        let idle: Vec<Peer> = (0..100)
            .map(|n| {
                admit(
                    &connections,
                    None,
                    &limits,
                    start + Duration::from_millis(60_000 + n),
                )
            })
            .collect();
        assert!(session.is_open(&connections));
        assert_eq!(connections.table.lock().entries.len(), 8);
        assert!(idle[99].is_open(&connections) && !idle[0].is_open(&connections));
    }

    // Covers FO-304.
    #[tokio::test]
    async fn connection_without_preface_times_out() {
        let connections = Arc::new(OpenConnections::default());
        let start = Instant::now();
        let silent = admit(&connections, None, &ConnectionLimits::default(), start);
        let active = admit(&connections, None, &ConnectionLimits::default(), start);
        active.handle.add_received(24);
        connections.close_silent(start + Duration::from_secs(9));
        assert!(silent.is_open(&connections));
        connections.close_silent(start + Duration::from_secs(10));
        assert!(!silent.is_open(&connections) && active.is_open(&connections));
    }
}

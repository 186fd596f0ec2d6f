//! The bounded table of a listener's established connections.
//!
//! Owns: the table, the choice of the connection that is ended for a new one when it is full, and ending connections
//! whose certificate is no longer trusted or whose peer never sent anything. Does not know: sockets, files and TLS. The
//! caller says why a certificate is not trusted. Time is an argument.
//!
//! Invariants (FO-304): neither the table nor the share of one identity grows past its bound, and a new connection is
//! always admitted. For it, a connection of the identity that has the most is ended: the one whose peer sends least per
//! second, or the oldest of equals. So nobody can keep others out by holding connections open. A session stays, because
//! it sends five times a second.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use rustls::pki_types::CertificateDer;
use tokio::time::Instant;

use super::Material;
use super::listen::ConnectionLimits;
use super::stream::StreamHandle;
use crate::identity::Identity;

/// The number of octets with which every HTTP/2 client begins (RFC 9113 §3.4). From then on, the client has to answer
/// pings.
const PREFACE_LEN: u64 = 24;

/// A peer that has not sent these octets within this time is not a client.
const FIRST_WORD_WITHIN: Duration = Duration::from_secs(10);

/// A younger connection is judged as if it had this age, because it had no time to send much.
const JUDGED_AGE_MIN: Duration = Duration::from_secs(5);

/// A peer's certificates, its own first; none in plain text.
pub(super) type Chain = Arc<[CertificateDer<'static>]>;

/// A peer's certificates, and the files by which they were judged.
#[derive(Debug, Clone)]
pub(super) struct Proof {
    pub(super) chain: Chain,
    pub(super) judge: Arc<Material>,
}

/// A new connection that needs a place.
#[derive(Debug)]
pub(super) struct Newcomer {
    pub(super) peer: SocketAddr,
    pub(super) identity: Option<Identity>,
    /// None in plain text.
    pub(super) proof: Option<Proof>,
    pub(super) handle: Arc<StreamHandle>,
}

/// One established connection.
#[derive(Debug)]
struct OpenConnection {
    who: Newcomer,
    since: Instant,
}

impl OpenConnection {
    /// About how many octets the peer sends per second.
    fn talk(&self, now: Instant) -> u64 {
        let age = now.saturating_duration_since(self.since).max(JUDGED_AGE_MIN);
        self.who.handle.received() / age.as_secs().max(1)
    }

    fn is_unjudged(&self, files: &Arc<Material>) -> bool {
        self.who.proof.as_ref().is_some_and(|proof| !Arc::ptr_eq(&proof.judge, files))
    }
}

/// The connections that have a place.
#[derive(Debug, Default)]
pub(super) struct OpenConnections {
    table: Mutex<Table>,
}

#[derive(Debug, Default)]
struct Table {
    entries: BTreeMap<u64, OpenConnection>,
    held: BTreeMap<Option<Identity>, usize>,
    next: u64,
    /// The number of connections that this side has ended since the start.
    ended: u64,
}

/// The place of one connection. It becomes free when this is dropped.
#[derive(Debug)]
pub(super) struct ConnectionPlace {
    live: Arc<OpenConnections>,
    key: u64,
}

impl OpenConnections {
    /// Gives a place to a connection. If there is none, ends another connection for it.
    pub(super) fn admit(
        self: &Arc<Self>,
        who: Newcomer,
        limits: &ConnectionLimits,
        now: Instant,
    ) -> ConnectionPlace {
        let mut table = self.table();
        // In plain text no peer has an identity, and each may use all places.
        let own_limit =
            if who.identity.is_some() { limits.connections_per_identity } else { limits.connections };
        if table.held.get(&who.identity).is_some_and(|held| *held >= own_limit) {
            table.end_quietest(&who.identity, now);
        } else if table.entries.len() >= limits.connections
            && let Some((greediest, _)) = table.held.iter().max_by_key(|(_, held)| **held)
        {
            let greediest = greediest.clone();
            table.end_quietest(&greediest, now);
        }
        let key = table.next;
        table.next += 1;
        *table.held.entry(who.identity.clone()).or_default() += 1;
        table.entries.insert(key, OpenConnection { who, since: now });
        drop(table);
        ConnectionPlace { live: Arc::clone(self), key }
    }

    /// Ends connections whose peer never sent anything.
    pub(super) fn end_mute(&self, now: Instant) {
        let mut table = self.table();
        let is_mute = |e: &OpenConnection| {
            e.who.handle.received() < PREFACE_LEN && now.duration_since(e.since) >= FIRST_WORD_WITHIN
        };
        let mute: Vec<u64> = table.entries.iter().filter(|(_, e)| is_mute(e)).map(|(key, _)| *key).collect();
        for key in mute {
            table.end(key, "timed out waiting for the HTTP/2 preface");
        }
    }

    /// Whether connections are open that were judged by other files than these.
    pub(super) fn has_unjudged(&self, files: &Arc<Material>) -> bool {
        self.table().entries.values().any(|entry| entry.is_unjudged(files))
    }

    /// Judges the open connections by the present certificate files, and ends those that are no longer trusted. Checks
    /// signatures without holding the lock.
    pub(super) fn judge(&self, files: &Arc<Material>) {
        let table = self.table();
        let unjudged = table.entries.iter().filter(|(_, entry)| entry.is_unjudged(files));
        let chains: Vec<(u64, Chain)> = unjudged
            .filter_map(|(key, entry)| Some((*key, Arc::clone(&entry.who.proof.as_ref()?.chain))))
            .collect();
        drop(table);
        for (key, chain) in chains {
            let distrusted = files.distrusts(&chain);
            let mut table = self.table();
            if let Some(reason) = distrusted {
                table.end(key, &reason);
            } else if let Some(proof) = table.entries.get_mut(&key).and_then(|e| e.who.proof.as_mut()) {
                proof.judge = Arc::clone(files);
            }
        }
    }

    fn table(&self) -> MutexGuard<'_, Table> {
        // No panic leaves the table half changed.
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Table {
    fn end_quietest(&mut self, identity: &Option<Identity>, now: Instant) {
        let of_identity = self.entries.iter().filter(|(_, e)| e.who.identity == *identity);
        let Some(key) = of_identity.min_by_key(|(key, e)| (e.talk(now), **key)).map(|(key, _)| *key) else {
            return;
        };
        let held = self.held.get(identity).copied().unwrap_or(0);
        self.end(
            key,
            &format!("connection limit reached ({held} open); this was the least active connection"),
        );
    }

    /// Ends a connection and forgets it; its place is free at once.
    fn end(&mut self, key: u64, reason: &str) {
        let Some(entry) = self.forget(key) else { return };
        let who = entry.who;
        who.handle.end();
        // A flood must not fill the log. After the first ones, only each one whose number is a power of two is logged
        // as a warning.
        self.ended += 1;
        let (peer, who) =
            (who.peer, who.identity.map_or_else(|| "plain text".to_owned(), |identity| identity.to_string()));
        if self.ended < 64 || self.ended.is_power_of_two() {
            // Log reference: A store node closed a connection because the caller's certificate is no longer trusted
            // or the caller exceeded a limit. This is expected after a revocation. Otherwise, investigate the caller
            // shown in `who`.
            tracing::warn!(event = "connection_ended", %peer, who, reason, ended = self.ended, "closing a connection");
        } else {
            tracing::debug!(%peer, who, reason, "closing a connection");
        }
    }

    fn forget(&mut self, key: u64) -> Option<OpenConnection> {
        let entry = self.entries.remove(&key)?;
        if let Some(held) = self.held.get_mut(&entry.who.identity) {
            *held = held.saturating_sub(1);
            if *held == 0 {
                self.held.remove(&entry.who.identity);
            }
        }
        Some(entry)
    }
}

impl Drop for ConnectionPlace {
    fn drop(&mut self) {
        self.live.table().forget(self.key);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Role;

    struct Peer {
        handle: Arc<StreamHandle>,
        _place: ConnectionPlace,
    }

    impl Peer {
        fn is_on(&self, live: &OpenConnections) -> bool {
            live.table().entries.values().any(|e| Arc::ptr_eq(&e.who.handle, &self.handle))
        }
    }

    fn admit(
        live: &Arc<OpenConnections>,
        name: Option<&str>,
        limits: &ConnectionLimits,
        now: Instant,
    ) -> Peer {
        let identity = name.map(|name| Identity::new("berlin", Role::Frontend, name).unwrap());
        let handle = Arc::new(StreamHandle::default());
        let peer = "[::1]:9".parse().unwrap();
        let newcomer = Newcomer { peer, identity, proof: None, handle: Arc::clone(&handle) };
        let place = live.admit(newcomer, limits, now);
        Peer { handle, _place: place }
    }

    #[tokio::test]
    async fn fo_304_sec_11_who_holds_most_gives_way_and_of_these_the_quietest() {
        let live = Arc::new(OpenConnections::default());
        let limits =
            ConnectionLimits { connections: 6, connections_per_identity: 4, ..ConnectionLimits::default() };
        let start = Instant::now();
        let talks = |peer: &Peer| peer.handle.count_received(1_000_000);
        let honest = admit(&live, Some("fe-a"), &limits, start);
        let greedy: Vec<Peer> = (0..4).map(|_| admit(&live, Some("fe-x"), &limits, start)).collect();
        talks(&greedy[0]);
        // This is the fifth connection of one identity. The oldest of those that send nothing is ended.
        let fifth = admit(&live, Some("fe-x"), &limits, start + Duration::from_secs(60));
        assert!(greedy[0].is_on(&live) && !greedy[1].is_on(&live) && greedy[2].is_on(&live));
        // All places are taken. A new connection is admitted all the same, and one of the identity with the most
        // connections is ended.
        let second = admit(&live, Some("fe-b"), &limits, start + Duration::from_secs(60));
        let third = admit(&live, Some("fe-c"), &limits, start + Duration::from_secs(60));
        assert!(honest.is_on(&live) && second.is_on(&live) && third.is_on(&live));
        assert!(greedy[0].is_on(&live) && !greedy[2].is_on(&live) && fifth.is_on(&live));
        drop((greedy, fifth, second, third));
        let table = live.table();
        assert_eq!((table.entries.len(), table.held.len()), (1, 1));
    }

    #[tokio::test]
    async fn fo_304_in_plain_text_a_talker_outlives_any_number_of_silent_ones() {
        let live = Arc::new(OpenConnections::default());
        let limits = ConnectionLimits { connections: 8, ..ConnectionLimits::default() };
        let start = Instant::now();
        let session = admit(&live, None, &limits, start);
        session.handle.count_received(60 * 300);
        let idle: Vec<Peer> = (0..100)
            .map(|n| admit(&live, None, &limits, start + Duration::from_millis(60_000 + n)))
            .collect();
        assert!(session.is_on(&live));
        assert_eq!(live.table().entries.len(), 8);
        assert!(idle[99].is_on(&live) && !idle[0].is_on(&live));
    }

    #[tokio::test]
    async fn fo_304_who_never_says_a_word_is_sent_away() {
        let live = Arc::new(OpenConnections::default());
        let start = Instant::now();
        let (mute, talker) = (
            admit(&live, None, &ConnectionLimits::default(), start),
            admit(&live, None, &ConnectionLimits::default(), start),
        );
        talker.handle.count_received(24);
        live.end_mute(start + Duration::from_secs(9));
        assert!(mute.is_on(&live));
        live.end_mute(start + Duration::from_secs(10));
        assert!(!mute.is_on(&live) && talker.is_on(&live));
    }
}

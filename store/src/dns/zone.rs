//! Per-zone state on the leader: server selection, concurrency and backoff.

use std::collections::BTreeSet;
use std::ops::Bound;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use tokio::net::TcpStream;

use crate::outbox::{Backoff, EventLimit};

/// Concurrent updates per zone while its server is responding.
const CONCURRENCY: usize = 4;
/// How long a server that accepted an update is tried before those listed ahead of it.
const FALLBACK_TIME: Duration = Duration::from_secs(30);
/// The pause between rounds in which refused updates are retried.
const ROUND_INTERVAL: Duration = Duration::from_secs(5);
/// A round ends after this many refusals, which limits the load from names that are never accepted.
const REFUSALS_PER_ROUND: u32 = 16;

#[derive(Default)]
pub(super) struct Zone {
    pub(super) in_flight: usize,
    backoff: Backoff,
    /// The server to try first, and until when.
    preferred: String,
    preferred_until: LocalTime,
    /// The refused update that was retried last. The next round continues after it.
    cursor: Option<(u64, u128)>,
    refusals_left: u32,
    next_round: LocalTime,
    /// Connections that are not in use, each with its server.
    pub(super) idle: Vec<(String, TcpStream)>,
    pub(super) reports: EventLimit,
}

impl Zone {
    /// How many more updates may be sent now.
    pub(super) fn capacity(&self, now: LocalTime) -> usize {
        self.backoff
            .limit(CONCURRENCY, now)
            .saturating_sub(self.in_flight)
    }

    /// The server to try first.
    pub(super) fn server<'s>(
        &mut self,
        servers: &'s [String],
        now: LocalTime,
    ) -> Option<&'s String> {
        if self.preferred_until <= now {
            self.preferred = String::new();
            self.preferred_until = now + FALLBACK_TIME;
        }

        servers
            .iter()
            .find(|server| **server == self.preferred)
            .or(servers.first())
    }

    /// The address of the next refused update, if its retry is due.
    pub(super) fn next_retry(
        &mut self,
        refused: &BTreeSet<(u64, u128)>,
        now: LocalTime,
    ) -> Option<u128> {
        if self.next_round <= now {
            self.refusals_left = REFUSALS_PER_ROUND;
            self.next_round = now + ROUND_INTERVAL;
            // Start from the beginning once the last refused update has been retried.
            self.cursor = self.cursor.filter(|cursor| Some(cursor) < refused.last());
        }
        if self.refusals_left == 0 {
            return None;
        }

        let after = self.cursor.map_or(Bound::Unbounded, Bound::Excluded);
        let next = *refused.range((after, Bound::Unbounded)).next()?;
        self.cursor = Some(next);
        Some(next.1)
    }

    pub(super) fn record_response(&mut self, server: &str, is_refused: bool) {
        self.backoff = Backoff::default();
        if is_refused {
            self.refusals_left = self.refusals_left.saturating_sub(1);
        } else {
            server.clone_into(&mut self.preferred);
        }
    }

    /// Backs off after all servers have failed.
    pub(super) fn record_failure(&mut self, now: LocalTime) {
        self.idle.clear();
        self.backoff.record_failure(now);
    }
}

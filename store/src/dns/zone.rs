//! Per-zone state on the leader: server selection, concurrency and backoff.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_proto::time::LocalTime;
use tokio::net::TcpStream;

/// Concurrent updates per zone while its server is responding.
const CONCURRENCY: usize = 4;
/// Minimum and maximum backoff. It doubles each time all servers have failed.
const BACKOFF: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
/// After this many SERVFAILs an update counts as refused, so that it cannot block the others forever.
const FAILURES_MAX: u32 = 8;
/// Minimum interval between events of one kind for a zone.
const EVENT_INTERVAL: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Zone {
    pub(super) in_flight: usize,
    /// Consecutive failures.
    failed: u32,
    /// Round-robin index into the zone's servers.
    server: usize,
    retry_at: LocalTime,
    /// The address that last got a SERVFAIL, and how many in a row.
    failing: (u128, u32),
    /// Connections that are not in use, each with its server.
    pub(super) idle: Vec<(String, TcpStream)>,
    reported_at: BTreeMap<&'static str, LocalTime>,
}

impl Zone {
    /// How many more updates may be sent now. After a failure, a single update probes the server.
    pub(super) fn capacity(&self, now: LocalTime) -> usize {
        let limit = if self.failed == 0 { CONCURRENCY } else { usize::from(self.retry_at <= now) };
        limit.saturating_sub(self.in_flight)
    }

    pub(super) fn server<'s>(&self, servers: &'s [String]) -> Option<&'s String> {
        servers.get(self.server.checked_rem(servers.len())?)
    }

    pub(super) fn record_success(&mut self) {
        self.failed = 0;
    }

    /// Moves on to the next server. Returns whether all servers have failed.
    pub(super) fn record_failure(&mut self, servers_len: usize, now: LocalTime) -> bool {
        self.idle.clear();
        // Concurrent updates fail together and count as one failure.
        if self.in_flight > 0 {
            self.failed = self.failed.max(1);
            return false;
        }
        (self.failed, self.server) = (self.failed.saturating_add(1), self.server.wrapping_add(1));
        let rounds = self.failed / u32::try_from(servers_len).unwrap_or(u32::MAX).max(1);
        self.retry_at = now + BACKOFF.0.saturating_mul((1 << rounds.min(8)) / 2).min(BACKOFF.1);
        rounds > 0
    }

    /// Counts a SERVFAIL and returns whether to abandon the update.
    pub(super) fn record_servfail(&mut self, address: u128) -> bool {
        self.failing = (address, if self.failing.0 == address { self.failing.1 + 1 } else { 1 });
        self.failing.1 >= FAILURES_MAX
    }

    /// Rate-limits events of this kind.
    pub(super) fn should_report(&mut self, kind: &'static str, now: LocalTime) -> bool {
        let is_due = self.reported_at.get(kind).is_none_or(|at| *at + EVENT_INTERVAL <= now);
        self.reported_at.extend(is_due.then_some((kind, now)));
        is_due
    }
}

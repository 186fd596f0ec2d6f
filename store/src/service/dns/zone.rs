//! What the leader remembers of one zone's servers: which to ask, how many updates at once, and when again.

use leasehold_proto::time::LocalTime;
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::net::TcpStream;

/// How many updates of a zone are under way while its server answers.
const AT_ONCE: usize = 4;
/// The pause doubles with each failure of all servers, between these two.
const PAUSE: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(30));
/// After this many SERVFAILs an update counts as refused, so that it does not hold up the others for ever.
const FAILURES_MAX: u32 = 8;
/// The least time between two events of one kind about a zone.
const EVENT_EACH: Duration = Duration::from_secs(600);

#[derive(Default)]
pub(super) struct Zone {
    pub(super) under_way: usize,
    /// Failures in a row.
    failed: u32,
    /// Counts through the zone's servers.
    server: usize,
    again_at: LocalTime,
    /// The address that last got a SERVFAIL, and how many in a row.
    failing: (u128, u32),
    /// Connections that are not in use, each with its server.
    pub(super) idle: Vec<(String, TcpStream)>,
    told_at: BTreeMap<&'static str, LocalTime>,
}

impl Zone {
    /// How many more updates may be sent now. After a failure, one finds out whether the server is back.
    pub(super) fn room(&self, now: LocalTime) -> usize {
        let most = if self.failed == 0 { AT_ONCE } else { usize::from(self.again_at <= now) };
        most.saturating_sub(self.under_way)
    }

    pub(super) fn server<'s>(&self, servers: &'s [String]) -> Option<&'s String> {
        servers.get(self.server.checked_rem(servers.len())?)
    }

    pub(super) fn answered(&mut self) {
        self.failed = 0;
    }

    /// Goes on to the next server. Returns whether all have failed.
    pub(super) fn has_failed(&mut self, servers_len: usize, now: LocalTime) -> bool {
        self.idle.clear();
        // Updates that were under way together fail together, and count as one.
        if self.under_way > 0 {
            self.failed = self.failed.max(1);
            return false;
        }
        (self.failed, self.server) = (self.failed.saturating_add(1), self.server.wrapping_add(1));
        let rounds = self.failed / u32::try_from(servers_len).unwrap_or(u32::MAX).max(1);
        self.again_at = now + PAUSE.0.saturating_mul((1 << rounds.min(8)) / 2).min(PAUSE.1);
        rounds > 0
    }

    /// Counts a SERVFAIL. Returns whether the update is to be given up.
    pub(super) fn gives_up(&mut self, address: u128) -> bool {
        self.failing = (address, if self.failing.0 == address { self.failing.1 + 1 } else { 1 });
        self.failing.1 >= FAILURES_MAX
    }

    /// Whether an event of this kind may be noted now.
    pub(super) fn may_tell(&mut self, what: &'static str, now: LocalTime) -> bool {
        let is_due = self.told_at.get(what).is_none_or(|at| *at + EVENT_EACH <= now);
        self.told_at.extend(is_due.then_some((what, now)));
        is_due
    }
}

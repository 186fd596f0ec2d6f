//! Postpones new snapshots while other nodes are fetching one or catching up afterwards.
//!
//! After each snapshot, `trim` purges entries that a node still fetching the previous snapshot needs next. In a busy
//! cluster, that node would otherwise receive one snapshot after another.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Maximum time to postpone a snapshot, since the log grows meanwhile. It allows ten minutes for a transfer and ten
/// more for catching up.
const MAX_DELAY: Duration = Duration::from_secs(30 * 60);

/// Tracks outgoing snapshot transfers.
#[derive(Debug, Default)]
pub(crate) struct Fetches(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    in_flight: usize,
    /// Deadline for the recipients of a snapshot to catch up.
    catch_up_until: Option<Instant>,
    /// When the postponed snapshot became due.
    due_since: Option<Instant>,
}

/// Guard for one transfer, which ends when this is dropped.
#[derive(Debug)]
pub(crate) struct Fetch {
    fetches: Arc<Fetches>,
    started: Instant,
}

impl Fetches {
    /// Registers a transfer. Call it only once data is flowing, so that an unreachable node cannot postpone
    /// snapshots.
    pub(crate) fn start(self: &Arc<Self>) -> Fetch {
        self.state().in_flight += 1;
        Fetch { fetches: Arc::clone(self), started: Instant::now() }
    }

    /// Whether this node may make a snapshot now.
    pub(crate) fn allow_new(&self, now: Instant) -> bool {
        let mut state = self.state();
        let is_log_needed = state.in_flight > 0 || state.catch_up_until.is_some_and(|until| now < until);
        let due_since = *state.due_since.get_or_insert(now);
        let is_allowed = !is_log_needed || now.saturating_duration_since(due_since) >= MAX_DELAY;
        if is_allowed {
            state.due_since = None;
        }
        is_allowed
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Fetch {
    /// Records that the node has installed the snapshot. It replays the entries written meanwhile faster than they
    /// were written, so the duration of the transfer is enough time to catch up.
    pub(crate) fn complete(&self) {
        let until = Instant::now() + self.started.elapsed();
        let mut state = self.fetches.state();
        state.catch_up_until = state.catch_up_until.max(Some(until));
    }
}

impl Drop for Fetch {
    fn drop(&mut self) {
        self.fetches.state().in_flight -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn transfers_postpone_snapshots_for_a_limited_time() {
        let fetches = Arc::new(Fetches::default());
        let now = Instant::now();
        assert!(fetches.allow_new(now));
        let fetch = fetches.start();
        assert!(!fetches.allow_new(now));
        assert!(!fetches.allow_new(now + MAX_DELAY / 2));
        assert!(fetches.allow_new(now + MAX_DELAY), "the log must not fill the disk");
        assert!(!fetches.allow_new(now + MAX_DELAY), "the next one waits again");
        drop(fetch);
        assert!(fetches.allow_new(now), "the transfer was aborted");
        let fetch = fetches.start();
        std::thread::sleep(Duration::from_millis(20));
        fetch.complete();
        drop(fetch);
        assert!(!fetches.allow_new(Instant::now()), "the node has yet to catch up");
        assert!(fetches.allow_new(Instant::now() + Duration::from_secs(60)));
    }
}

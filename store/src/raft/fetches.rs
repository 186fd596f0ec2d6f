//! Which nodes take a snapshot from here, or catch up after one.
//!
//! Owns: whether this node may make its next snapshot. Does not know: how a snapshot is sent (`transfer`). Why: after
//! each snapshot, `trim` removes older entries from the log. A node that is still taking the snapshot before needs
//! these entries next. Without them it would get one snapshot after the other, as long as the cluster is busy.

use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// The longest time without a new snapshot. The log grows meanwhile. Why half an hour: a transfer may take ten minutes,
/// and the node then has ten more to catch up.
const HELD_BACK_MAX: Duration = Duration::from_secs(30 * 60);

/// The snapshots that this node sends.
#[derive(Debug, Default)]
pub(crate) struct Fetches(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    under_way: usize,
    /// Until when the nodes that took a snapshot have time to catch up.
    caught_up: Option<Instant>,
    /// Since when a new snapshot has been due.
    held_back: Option<Instant>,
}

/// One transfer. It is over when this is dropped.
#[derive(Debug)]
pub(super) struct Fetch {
    all: Arc<Fetches>,
    began: Instant,
}

impl Fetches {
    /// Notes that a node has begun to take a snapshot. A node that does not answer must not hold up the next snapshot.
    pub(super) fn begin(self: &Arc<Self>) -> Fetch {
        self.state().under_way += 1;
        Fetch { all: Arc::clone(self), began: Instant::now() }
    }

    /// Whether this node may make a snapshot now.
    pub(super) fn allow_new(&self, now: Instant) -> bool {
        let mut state = self.state();
        let is_log_needed = state.under_way > 0 || state.caught_up.is_some_and(|until| now < until);
        let held_back = *state.held_back.get_or_insert(now);
        let is_allowed = !is_log_needed || now.saturating_duration_since(held_back) >= HELD_BACK_MAX;
        if is_allowed {
            state.held_back = None;
        }
        is_allowed
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Fetch {
    /// The node has taken the snapshot. It now needs what was written meanwhile. It reads that faster than it was
    /// written, so the time that the transfer took is enough.
    pub(super) fn taken(&self) {
        let until = Instant::now() + self.began.elapsed();
        let mut state = self.all.state();
        state.caught_up = state.caught_up.max(Some(until));
    }
}

impl Drop for Fetch {
    fn drop(&mut self) {
        self.all.state().under_way -= 1;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_snapshot_waits_for_transfers_but_not_for_ever() {
        let fetches = Arc::new(Fetches::default());
        let now = Instant::now();
        assert!(fetches.allow_new(now));
        let fetch = fetches.begin();
        assert!(!fetches.allow_new(now));
        assert!(!fetches.allow_new(now + HELD_BACK_MAX / 2));
        assert!(fetches.allow_new(now + HELD_BACK_MAX), "the log must not fill the disk");
        assert!(!fetches.allow_new(now + HELD_BACK_MAX), "the next one waits again");
        drop(fetch);
        assert!(fetches.allow_new(now), "it broke off");
        let fetch = fetches.begin();
        std::thread::sleep(Duration::from_millis(20));
        fetch.taken();
        drop(fetch);
        assert!(!fetches.allow_new(Instant::now()), "the node has yet to catch up");
        assert!(fetches.allow_new(Instant::now() + Duration::from_secs(60)));
    }
}

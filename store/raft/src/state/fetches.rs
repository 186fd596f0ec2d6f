//! Postpones new snapshots while other nodes are fetching one or catching up afterwards.
//!
//! After each snapshot, `trim` purges entries that a node still fetching the previous snapshot needs next. In a busy
//! cluster, that node would otherwise receive one snapshot after another.

use std::sync::Arc;
use std::time::Instant;

use parking_lot::Mutex;

/// Tracks outgoing snapshot transfers.
#[derive(Debug, Default)]
pub(crate) struct Fetches(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    in_flight: usize,
    /// Deadline for the recipients of a snapshot to catch up.
    catch_up_until: Option<Instant>,
    is_log_full: bool,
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
        self.0.lock().in_flight += 1;
        Fetch {
            fetches: Arc::clone(self),
            started: Instant::now(),
        }
    }

    /// Whether this node may make a snapshot now.
    pub(crate) fn allow_new(&self, now: Instant) -> bool {
        let state = self.0.lock();
        let is_log_needed =
            state.in_flight > 0 || state.catch_up_until.is_some_and(|until| now < until);
        !is_log_needed || state.is_log_full
    }

    /// Nothing is postponed while the log is full.
    pub(crate) fn set_log_full(&self, is_full: bool) {
        self.0.lock().is_log_full = is_full;
    }
}

impl Fetch {
    /// Records that the node has installed the snapshot. It replays the entries written meanwhile faster than they
    /// were written, so the duration of the transfer is enough time to catch up.
    pub(crate) fn complete(&self) {
        let until = Instant::now() + self.started.elapsed();
        let mut state = self.fetches.0.lock();
        state.catch_up_until = state.catch_up_until.max(Some(until));
    }
}

impl Drop for Fetch {
    fn drop(&mut self) {
        self.fetches.0.lock().in_flight -= 1;
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    #[test]
    fn transfers_postpone_snapshots_until_the_log_is_full() {
        let fetches = Arc::new(Fetches::default());
        let now = Instant::now();
        assert!(fetches.allow_new(now));
        let fetch = fetches.start();
        assert!(!fetches.allow_new(now));
        fetches.set_log_full(true);
        assert!(fetches.allow_new(now), "the log must not fill the disk");
        fetches.set_log_full(false);
        drop(fetch);
        assert!(fetches.allow_new(now), "the transfer was aborted");
        let fetch = fetches.start();
        std::thread::sleep(Duration::from_millis(20));
        fetch.complete();
        drop(fetch);
        assert!(
            !fetches.allow_new(Instant::now()),
            "the node has yet to catch up"
        );
        assert!(fetches.allow_new(Instant::now() + Duration::from_secs(60)));
    }
}

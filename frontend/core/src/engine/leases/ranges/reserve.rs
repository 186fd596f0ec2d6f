//! The reserve: free slots for new clients while the store is unreachable.
//!
//! In a small pool, or one with a configured reserve, a frontend holds more free slots than it currently needs: as
//! many as the store has left, up to the configured share of the pool. The reserve does not grow while more than
//! an eighth of the pool is closed, so that repeated crashes cannot close the whole pool.

use leasehold_model::pool::Pool;
use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// Retry delay after a request for the reserve is granted nothing.
const RETRY: Duration = Duration::from_secs(5);

/// A pool-wide summary of range ownership, as of the last event applied.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Supply {
    /// The number of slots in ranges without an owner.
    pub(super) ungranted: u64,
    pub(super) is_largely_closed: bool,
}

/// The reserve of one pool.
#[derive(Debug)]
pub(in crate::engine::leases) struct Reserve {
    max: u64,
    pub(super) supply: Supply,
    /// A request for the reserve is in flight.
    is_requested: bool,
    /// A range was granted since the last request.
    is_granted: bool,
    pub(super) not_before: LocalTime,
}

impl Reserve {
    pub(super) fn of(pool: &Pool) -> Self {
        Self {
            max: configured(pool),
            supply: Supply::default(),
            is_requested: false,
            is_granted: false,
            not_before: LocalTime::ZERO,
        }
    }

    /// Applies new pool settings.
    pub(super) fn reconfigure(&mut self, pool: &Pool) {
        self.max = configured(pool);
    }

    pub(super) fn is_configured(&self) -> bool {
        self.max > 0
    }

    /// The target number of free slots: the configured size, capped at what the store has left.
    pub(super) fn target(&self) -> u64 {
        self.max.min(self.supply.ungranted)
    }

    /// How many more slots to request now, given `free` available ones.
    pub(super) fn due(&self, now: LocalTime, free: u64) -> Option<u64> {
        let target = self.target();
        if self.supply.is_largely_closed
            || self.is_requested
            || now < self.not_before
            || free >= target - target / 8
        {
            return None;
        }

        // This amount leaves the store with as many free slots as this session.
        let even = (self.supply.ungranted - free) / 2;
        Some(even.min(target - free))
    }

    pub(super) fn on_request(&mut self) {
        self.is_requested = true;
        self.is_granted = false;
    }

    pub(super) fn on_grant(&mut self) {
        self.is_granted = true;
    }

    /// Called when the batch is answered or its response is lost.
    pub(in crate::engine::leases) fn on_response(&mut self, now: LocalTime) {
        self.is_requested = false;
        // If nothing was granted, a retry can succeed only after ranges change owner.
        if !self.is_granted {
            self.not_before = now + RETRY;
        }
    }
}

/// The configured reserve, in slots.
fn configured(pool: &Pool) -> u64 {
    let slots = u128::from(pool.geometry.last_slot()) + 1;
    u64::try_from(slots * u128::from(pool.reserve_permille) / 1000).unwrap_or(u64::MAX)
}

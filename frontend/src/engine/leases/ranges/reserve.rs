//! Free slots that new clients get while the store is out of reach.
//!
//! In a small pool, or one with a configured reserve, a frontend holds more free slots than clients need now: as many
//! as the store has left, and at most the configured part of the pool. While a range of the pool is closed, the reserve
//! does not grow, so that several crashes in a row do not close the whole pool.
//!
//! Does not know how many slots clients need (`demand`).

use leasehold_proto::pool::Pool;
use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// If nothing was granted for the reserve, the store is asked again after this time.
const RETRY: Duration = Duration::from_secs(5);

/// The state of all ranges of a pool, as far as this frontend has read the store's events.
#[derive(Debug, Clone, Copy, Default)]
pub(super) struct Outlook {
    /// The number of slots in ranges without an owner.
    pub(super) ungranted: u64,
    /// A range is closed.
    pub(super) is_any_closed: bool,
}

/// The reserve of one pool.
#[derive(Debug)]
pub(in crate::engine::leases) struct Reserve {
    most: u64,
    pub(super) outlook: Outlook,
    /// A batch asks for ranges for the reserve, and is not answered yet.
    is_asked: bool,
    /// A range was granted since the last request.
    is_granted: bool,
    not_before: LocalTime,
}

impl Reserve {
    pub(super) fn of(pool: &Pool) -> Self {
        Self {
            most: configured(pool),
            outlook: Outlook::default(),
            is_asked: false,
            is_granted: false,
            not_before: LocalTime::ZERO,
        }
    }

    /// The pool has other settings.
    pub(super) fn reshape(&mut self, pool: &Pool) {
        self.most = configured(pool);
    }

    pub(super) fn is_configured(&self) -> bool {
        self.most > 0
    }

    /// The reserve's present target in free slots: the configured size, but no more than the store has left.
    pub(super) fn level(&self) -> u64 {
        self.most.min(self.outlook.ungranted)
    }

    /// How many more free slots to ask for now. `free`: how many there are.
    pub(super) fn due(&self, now: LocalTime, free: u64) -> Option<u64> {
        let level = self.level();
        if self.outlook.is_any_closed || self.is_asked || now < self.not_before || free >= level - level / 8 {
            return None;
        }
        // After this, the store has as many slots left as this session.
        let even = (self.outlook.ungranted - free) / 2;
        Some(even.min(level - free))
    }

    /// The batch that is being made asks for ranges for the reserve.
    pub(super) fn asked(&mut self) {
        (self.is_asked, self.is_granted) = (true, false);
    }

    pub(super) fn granted(&mut self) {
        self.is_granted = true;
    }

    /// The batch was answered, or its answer will not come.
    pub(in crate::engine::leases) fn answered(&mut self, now: LocalTime) {
        self.is_asked = false;
        // If nothing was granted, another answer would differ only after ranges have changed their owners.
        if !self.is_granted {
            self.not_before = now + RETRY;
        }
    }
}

/// The configured part of a pool, in slots.
fn configured(pool: &Pool) -> u64 {
    let slots = u128::from(pool.geometry.last_slot()) + 1;
    u64::try_from(slots * u128::from(pool.reserve_permille) / 1000).unwrap_or(u64::MAX)
}

//! How full a pool is, for the message that tells people that a pool is used up.
//!
//! Owns the count: small pools are counted address by address, and for larger ones the last survey's count is used.
//! Does not know why the store grants nothing. A pool that is not full may have its free addresses in the partner's
//! ranges, or in closed ranges.

use super::Leases;
use super::ranges::SpecialAddresses;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::PoolId;
use std::time::Duration;

/// Pools of up to this many addresses or prefixes are counted one by one. Why: it takes less than a millisecond.
const COUNTED_MAX: u64 = 4096;

/// How much of a pool is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Fullness {
    /// Addresses or prefixes that are leased, declined or registered, or whose lease has ended but is not free yet.
    pub taken: u64,
    /// Those of them whose lease has ended. They are free for others once every promise of them is over.
    pub ended: u64,
    /// Addresses or prefixes that can be leased in all.
    pub size: u64,
    /// Time until the store may be asked for more.
    pub ask_in: Duration,
}

impl Fullness {
    /// Whether no address is left, in anybody's ranges.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.taken >= self.size
    }
}

impl Leases {
    /// How full a pool is; `None` if it is not in one of this frontend's relationships.
    #[must_use]
    pub fn fullness(&self, now: LocalTime, pool: PoolId) -> Option<Fullness> {
        let asks_at = self.ranges.pool(pool)?.demand.not_before();
        let ask_in = asks_at.map_or(Duration::ZERO, |at| at.saturating_since(now));
        let pool = self.network.pool(pool)?;
        let last = pool.geometry.last_slot();
        if last >= COUNTED_MAX {
            let taken = self.known_leases(now, pool.id).map_or(0, |known| known.active);
            return Some(Fullness { taken, ended: 0, size: last.saturating_add(1), ask_in });
        }
        let on_link = self.network()?.link(pool.link).map_or(&[][..], |link| &link.prefixes);
        let special = SpecialAddresses::of(pool, on_link);
        let slots = (0..=last).map(|slot| pool.geometry.prefix_at(slot));
        let (mut taken, mut ended, mut size) = (0, 0, 0);
        for prefix in slots.filter(|prefix| !special.has(*prefix)) {
            size += 1;
            taken += u64::from(!self.records.is_free(prefix));
            ended += u64::from(self.records.of(prefix).is_some_and(|record| record.state().awaits_freeing()));
        }
        Some(Fullness { taken, ended, size, ask_in })
    }
}

//! Pool usage, for the log message about an exhausted pool.
//!
//! Small pools are counted slot by slot; larger ones use the result of the last scan. The store may grant nothing
//! even if a pool is not full, because its free addresses can be in closed ranges or the partner's.

use super::scan::Scanner;
use super::session::Session;
use super::table::LeaseTable;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::PoolId;
use std::time::Duration;

/// Largest pool that is counted slot by slot, which takes under a millisecond.
const EXACT_COUNT_MAX: u64 = 4096;

/// How much of a pool is taken.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct PoolUsage {
    /// Addresses or prefixes that are leased, declined or registered, or whose lease has ended but is not free yet.
    pub taken: u64,
    /// The part of `taken` whose leases have ended. They become free once all promises have expired.
    pub ended: u64,
    /// Total number of assignable addresses or prefixes.
    pub size: u64,
    /// Time until more ranges may be requested.
    pub retry_in: Duration,
}

impl PoolUsage {
    /// Whether no address is left in any range.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.taken >= self.size
    }
}

/// Returns `None` if the pool is outside this frontend's relationships.
pub(super) fn usage_of(
    session: &Session,
    table: &LeaseTable,
    scanner: &Scanner,
    now: LocalTime,
    pool: PoolId,
) -> Option<PoolUsage> {
    let retry_at = table.ranges().pool(pool)?.demand.not_before();
    let retry_in = retry_at.map_or(Duration::ZERO, |at| at.saturating_since(now));

    let pool = table.network().pool(pool)?;
    let last = pool.geometry.last_slot();
    if last >= EXACT_COUNT_MAX {
        let taken = scanner
            .lease_totals(session, now, pool.id)
            .map_or(0, |known| known.active);
        return Some(PoolUsage {
            taken,
            ended: 0,
            size: last.saturating_add(1),
            retry_in,
        });
    }

    let special = table.special_addresses(pool);
    let slots = (0..=last).map(|slot| pool.geometry.prefix_at(slot));

    let mut usage = PoolUsage {
        taken: 0,
        ended: 0,
        size: 0,
        retry_in,
    };
    for prefix in slots.filter(|prefix| !special.contains(*prefix)) {
        usage.size += 1;
        if !table.records().is_free(prefix) {
            usage.taken += 1;
        }
        if table
            .records()
            .of(prefix)
            .is_some_and(|record| record.state().awaits_freeing())
        {
            usage.ended += 1;
        }
    }
    Some(usage)
}

//! Ranges that are given back: because the partner has no free addresses, because they are idle, or because this
//! frontend is drained.
//!
//! Owns which ranges go back and when. A range can go back when nothing in it is dirty or in flight (FO-606) and all
//! its leases are known. It may contain leases: ownership matters only for new ones, and the partner knows all leases
//! before it reads that it got the range. Once a range is put into a batch, no new lease comes from it until that batch
//! is answered, whatever the store's records still say. Does not know why a partner has no free addresses.

use super::Ranges;
use super::pool::PoolRanges;
use crate::engine::leases::Leases;
use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{Epoch, PoolId, RangeId};
use std::collections::BTreeSet;
use std::time::Duration;

/// If the store's wish for ranges cannot be met, it is forgotten after this time. The store asks again if it still
/// needs them.
const WISH_KEPT: Duration = Duration::from_secs(30);
/// Time between two searches for ranges to give back.
const LOOK_EVERY: Duration = Duration::from_millis(100);
/// At most this many idle ranges of one pool go back in one step.
const IDLE_STEP: usize = 64;
/// If more updates than this are waiting, no ranges are looked for: going through all updates would delay packets.
const WAITING_MAX: usize = 8192;

/// The store's wish to get ranges back for the partner.
#[derive(Debug, Clone, Copy)]
pub(super) struct Wish {
    ranges: u32,
    until: LocalTime,
}

/// A range of which the store has been told everything.
struct Spare {
    slice: u64,
    free: u64,
    is_empty: bool,
    /// A client may be about to request a lease of it.
    has_offer: bool,
}

impl PoolRanges {
    /// Usable ranges of which the store has been told everything, the emptiest first. Those with offers come last.
    fn spares(&self, now: LocalTime, id: PoolId, busy: &BTreeSet<RangeId>) -> Vec<Spare> {
        let mut spares: Vec<Spare> = self
            .usable()
            .filter(|(slice, _)| !busy.contains(&RangeId { pool: id, slice: *slice }))
            .map(|(slice, range)| Spare {
                slice,
                free: range.free(),
                is_empty: range.is_empty(),
                has_offer: range.has_offer(now),
            })
            .filter(|spare| spare.free > 0)
            .collect();
        spares.sort_by_key(|s| std::cmp::Reverse((!s.has_offer, s.is_empty, s.free, s.slice)));
        spares
    }

    /// The ranges that go to the partner: half of the free slots. If only one range has free slots, it goes as a
    /// whole, so that a pool of one address goes to whichever partner has a client (FO-211).
    fn for_partner(&self, now: LocalTime, wish: Wish, spares: &[Spare]) -> Vec<u64> {
        let is_last = self.usable().filter(|(_, range)| range.free() > 0).nth(1).is_none();
        if is_last {
            let last = spares.first().filter(|_| !self.demand.keeps_last(now));
            return last.map(|spare| spare.slice).into_iter().collect();
        }
        let keep = self.free() / 2;
        let mut left = self.free();
        let mut given = Vec::new();
        for spare in spares {
            if given.len() < wish.ranges as usize && left.saturating_sub(spare.free) >= keep {
                left -= spare.free;
                given.push(spare.slice);
            }
        }
        given
    }
}

impl Ranges {
    /// Notes that the store wants ranges of a pool back for the partner.
    pub(in crate::engine::leases) fn wish_back(&mut self, now: LocalTime, pool: PoolId, ranges: u32) {
        if let Some(pool) = self.pool_mut(pool) {
            pool.wish = (ranges > 0).then_some(Wish { ranges, until: now + WISH_KEPT });
            self.look_at = LocalTime::ZERO;
        }
    }

    /// Whether to look for ranges to give back now.
    fn is_to_look(&self, now: LocalTime) -> bool {
        now >= self.look_at
            && self
                .pools()
                .any(|(_, p)| p.wish.is_some_and(|w| now < w.until) || p.demand.idle(now, p.stock()) > 0)
    }

    /// Chooses ranges for the partner, and idle ranges.
    fn spare(&mut self, now: LocalTime, busy: &BTreeSet<RangeId>) -> Vec<RangeId> {
        let mut chosen = Vec::new();
        for (id, pool) in self.pools_mut() {
            let wish = pool.wish.filter(|wish| now < wish.until);
            let idle = pool.demand.idle(now, pool.stock());
            if wish.is_none() && idle == 0 {
                continue;
            }
            let spares = pool.spares(now, id, busy);
            let slices = match wish {
                Some(wish) => pool.for_partner(now, wish, &spares),
                None => idle_of(&spares, idle),
            };
            match wish {
                Some(_) if slices.is_empty() => {}
                Some(_) => {
                    pool.wish = None;
                    pool.demand.gave();
                }
                None => {
                    let has_offers = spares.iter().any(|spare| spare.has_offer);
                    pool.demand.idle_looked_for(now, !slices.is_empty(), has_offers);
                }
            }
            chosen.extend(slices.into_iter().map(|slice| RangeId { pool: id, slice }));
        }
        chosen
    }

    /// All ranges of a session of which the store has been told everything. If a pool is not configured, or a range
    /// lies past the end of its pool, it is not known which updates lie in the range. Such a range goes back once no
    /// update is waiting at all.
    fn all_told(&self, me: Epoch, busy: &BTreeSet<RangeId>, nothing_untold: bool) -> Vec<RangeId> {
        let mut all = self.mine(me);
        let is_configured = |range: &RangeId| {
            self.pool(range.pool).is_some_and(|p| p.geometry.slots_of(range.slice).is_some())
        };
        all.retain(|range| !busy.contains(range) && (nothing_untold || is_configured(range)));
        all
    }
}

/// Idle ranges that are entirely free and have no open offer. Together they have at most `above` slots, so that the
/// free slots stay above the high-water mark.
fn idle_of(spares: &[Spare], mut above: u64) -> Vec<u64> {
    let mut slices = Vec::new();
    for spare in spares.iter().filter(|spare| spare.is_empty && !spare.has_offer) {
        if slices.len() < IDLE_STEP && spare.free <= above {
            above -= spare.free;
            slices.push(spare.slice);
        }
    }
    slices
}

impl Leases {
    /// The ranges that the next batch gives back. No new lease comes from them from now on.
    pub(in crate::engine::leases) fn ranges_to_return(&mut self, now: LocalTime) -> Vec<RangeId> {
        if !self.is_loaded() || !self.session.may_return_ranges() {
            return Vec::new();
        }
        self.ranges.look_out();
        let me = self.session.epoch();
        let is_draining = self.session.is_draining();
        let is_to_look = if is_draining {
            now >= self.ranges.look_at && self.ranges.has_any(me)
        } else {
            self.ranges.is_to_look(now)
        };
        if !is_to_look {
            return Vec::new();
        }
        self.ranges.look_at = now + LOOK_EVERY;
        let Some(busy) = self.busy_ranges() else { return Vec::new() };
        let chosen = if is_draining {
            self.ranges.all_told(me, &busy, self.unacknowledged() == 0)
        } else {
            self.ranges.spare(now, &busy)
        };
        for range in &chosen {
            self.ranges.begin_return(*range, self.session.next_sequence());
        }
        chosen
    }

    /// Begins or ends draining. A drained frontend gives all ranges back and gives no new leases, but still renews.
    /// When draining ends, it asks for ranges again.
    pub(in crate::engine::leases) fn set_draining(&mut self, on: bool) {
        if self.session.set_draining(on) {
            self.ranges.look_at = LocalTime::ZERO;
            for (_, pool) in self.ranges.pools_mut() {
                pool.demand.opened();
            }
        }
    }

    /// Ranges in which something is dirty or in flight. `None` means that no range can go back now: there are too many
    /// updates to go through, or one lies past the end of a pool that was cut, perhaps in a range that was cut in two.
    fn busy_ranges(&self) -> Option<BTreeSet<RangeId>> {
        let untold = self.untold(WAITING_MAX)?;
        let configured = untold.filter_map(|(pool, prefix)| Some((self.network.pool(pool)?, prefix)));
        configured.map(|(pool, prefix)| pool.range_of(prefix)).collect()
    }
}

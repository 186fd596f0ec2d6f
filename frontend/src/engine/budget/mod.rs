//! The survival budget: how long this frontend can go on without the store, and how many new clients and prefixes of
//! each pool it can serve.
//!
//! Owns the figures and what follows from them: who can still be served, when that ends, and what comes after. Does not
//! decide about leases; it only says what [`super::leases`] would do. In: [`Leases`] and a time. Out:
//! [`SurvivalBudget`], its text ([`words`]), and when a line in the log is due ([`notices`]).
//!
//! Invariants: reading the budget changes nothing, and its cost depends on the number of pools, never on that of
//! leases. While the store is out of reach, free slots and acknowledged time only fall. The reason is that no range is
//! granted, no ended lease can go to another client (R2), and nothing is acknowledged (FO-409). Source: FO-904,
//! FO-911, FO-409.

pub mod notices;
mod reach;
pub mod words;

#[cfg(test)]
mod tests;

pub use reach::{Reach, StoreReach};

use super::leases::{CrowdedLink, LeaseTotals, Leases, Pace, PoolStatus};
use leasehold_proto::pool::Pool;
use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::words::{FrontendId, IaKind, PoolId};
use std::time::Duration;

/// What this frontend can do without the store, at one moment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurvivalBudget {
    /// The frontend.
    pub frontend: FrontendId,
    /// The time for which the budget holds.
    pub as_of: LocalTime,
    /// Whether the store is in reach.
    pub store: StoreReach,
    /// What went wrong recently at each store node, while none has the session. The shell, which makes the
    /// connections, fills it in.
    pub store_problem: Option<String>,
    /// A newer session of this frontend exists (R6): no new client is served.
    pub is_superseded: bool,
    /// A clean stop has begun: no client is served.
    pub is_stopping: bool,
    /// The frontend is drained: its partners serve the clients, and it has no ranges.
    pub is_draining: bool,
    /// Warnings about this frontend's interfaces, one sentence each: the link is missing in the network configuration,
    /// or clients can pose as a relay. They are shown whether the store is in reach or not.
    pub warnings: Vec<String>,
    /// Promised leases that the store has not acknowledged.
    pub untold_leases: u64,
    /// Each pool of this frontend's relationships, by id.
    pub pools: Vec<PoolBudget>,
    /// Links whose leases come near their limit, whether the store is in reach or not.
    pub crowded: Vec<CrowdedLink>,
}

/// The budget of one pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolBudget {
    /// The pool.
    pub pool: PoolId,
    /// Its name.
    pub name: String,
    /// The name of the link that it serves.
    pub link: String,
    /// Addresses or delegated prefixes.
    pub kind: IaKind,
    /// Length of what is leased, in bits: 128 for an address.
    pub length_bits: u8,
    /// Addresses or prefixes in the ranges granted to this session.
    pub slots_owned: u64,
    /// How many of these are free; an estimate for ranges of more than 2^16 slots.
    pub slots_free: u64,
    /// How many new leases can be given now without the store: the number of free slots, or zero if no new lease may
    /// be given.
    pub new_leases: u64,
    /// How fast new leases were given recently.
    pub pace: Pace,
    /// How long a session may give and extend leases without the store (R4); `Duration::MAX` if there is no limit.
    pub autonomy: Duration,
    /// How much of the autonomy is left. Until it ends, new clients get leases, and known leases are extended by up to
    /// MCLT past `acked_until`. `Duration::MAX` if there is no limit.
    pub autonomy_left: Duration,
    /// The MCLT until autonomy ends (R3).
    pub mclt: Lifetime,
    /// Known leases, and how long they last past autonomy; `None` before they were first counted.
    pub known: Option<LeaseTotals>,
}

impl PoolBudget {
    /// How long new clients can be served at the recent pace, until the free slots are used up or autonomy ends.
    /// `Duration::MAX` if neither will happen at this pace.
    #[must_use]
    pub fn lasts(&self) -> Duration {
        if self.new_leases == 0 {
            return Duration::ZERO;
        }
        self.pace.lasts(self.new_leases).map_or(self.autonomy_left, |span| span.min(self.autonomy_left))
    }

    fn new(now: LocalTime, leases: &Leases, pool: &Pool, status: &PoolStatus, may_give: bool) -> Self {
        let link = leases.network().and_then(|network| network.link(pool.link));
        let may_give = may_give && !status.autonomy_left.is_zero();
        Self {
            pool: pool.id,
            name: pool.name.clone(),
            link: link.map_or_else(String::new, |link| link.name.clone()),
            kind: pool.kind,
            length_bits: pool.geometry.length_bits(),
            slots_owned: status.slots_owned,
            slots_free: status.slots_free,
            new_leases: if may_give { status.slots_free } else { 0 },
            pace: leases.pace(now, pool.id),
            autonomy: pool.autonomy,
            autonomy_left: status.autonomy_left,
            mclt: pool.mclt,
            known: leases.known_leases(now, pool.id),
        }
    }
}

impl SurvivalBudget {
    /// The budget at the time `now`. `reach`: whether the store is in reach.
    #[must_use]
    pub fn new(now: LocalTime, reach: &Reach, leases: &Leases) -> Self {
        let status = leases.status(now);
        let named = |id| leases.network().and_then(|network| network.pool(id));
        let pools = status
            .pools
            .iter()
            .filter_map(|of| Some(PoolBudget::new(now, leases, named(of.pool)?, of, leases.may_give())));
        Self {
            frontend: leases.frontend().clone(),
            as_of: now,
            store: reach.state(),
            store_problem: None,
            is_superseded: status.is_superseded,
            is_stopping: status.is_stopping,
            is_draining: status.is_draining,
            warnings: Vec::new(),
            untold_leases: status.dirty_leases.saturating_add(status.updates_in_flight),
            pools: pools.collect(),
            crowded: leases.crowded_links(),
        }
    }

    /// How long the store has been out of reach; `None` while it is in reach.
    #[must_use]
    pub fn out_of_reach_for(&self) -> Option<Duration> {
        match self.store {
            StoreReach::InReach => None,
            StoreReach::OutOfReach { since, .. } => Some(self.as_of.saturating_since(since)),
        }
    }
}

//! The survival budget: how long this frontend can serve without the store, and how many new leases it can assign
//! from each pool (FO-904, FO-911, FO-409).
//!
//! [`SurvivalBudget`] is a read-only projection of [`Leases`], whose cost depends on the number of pools and not of
//! leases. [`summary`] formats it, and [`notices`] decides when to log it.
//!
//! While the store is unreachable, free slots and acknowledged time can only decrease: no range is granted, no ended
//! lease can be reassigned (R2), and nothing is acknowledged (FO-409).

pub mod notices;
mod reachability;
pub mod summary;

#[cfg(test)]
mod tests;

pub use reachability::{ReachabilityTracker, StoreReachability};

use super::leases::{CrowdedLink, LeaseRate, LeaseTotals, Leases, PoolStatus, crowded_links};
use leasehold_model::pool::Pool;
use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::types::{FrontendId, IaKind, PoolId};
use std::sync::Arc;
use std::time::Duration;

/// A snapshot of what this frontend can do without the store.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SurvivalBudget {
    pub frontend: FrontendId,
    pub as_of: LocalTime,
    pub store: StoreReachability,
    /// The latest error from each store node while there is no session. Set by the shell, which owns the connections.
    pub store_problem: Option<String>,
    /// A newer session of this frontend exists (R6): no new client is served.
    pub is_superseded: bool,
    /// A graceful shutdown has started: no client is served.
    pub is_stopping: bool,
    /// The frontend is drained: its partners serve the clients, and it has no ranges.
    pub is_draining: bool,
    /// Interface warnings (unknown link, or clients can pose as a relay). Shown even while the store is reachable.
    pub warnings: Vec<String>,
    /// Promised leases that the store has not acknowledged.
    pub unreported_leases: u64,
    /// The pools of this frontend's relationships, ordered by ID.
    pub pools: Arc<[PoolBudget]>,
    /// The frontend is in service, but only on links without pools.
    pub serves_without_pools: bool,
    /// Links near their lease limit. Shown even while the store is reachable.
    pub crowded: Vec<CrowdedLink>,
}

/// The budget of one pool.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct PoolBudget {
    pub pool: PoolId,
    pub name: String,
    /// The name of the link that it serves.
    pub link: String,
    pub kind: IaKind,
    /// The prefix length of a lease; 128 for addresses.
    pub length_bits: u8,
    /// Addresses or prefixes in the ranges granted to this session.
    pub slots_owned: u64,
    /// How many of these are free; an estimate for ranges of more than 2^16 slots.
    pub slots_free: u64,
    /// How many leases can be assigned without the store: `slots_free`, or zero if assignment is not allowed.
    pub new_leases: u64,
    /// The link has a lookup and no fallback, so without the store only clients with a reservation or answer are served.
    pub needs_lookup: bool,
    /// The recent rate of new leases.
    pub rate: LeaseRate,
    /// How long a session may assign and extend leases without the store (R4). `Duration::MAX` if unlimited.
    pub autonomy: Duration,
    /// Remaining autonomy, or `Duration::MAX` if unlimited. Until it ends, new clients get leases and existing leases
    /// are extended by up to one MCLT past `acked_until`.
    pub autonomy_left: Duration,
    /// The MCLT until autonomy ends (R3).
    pub mclt: Lifetime,
    /// Existing leases and how long they last past autonomy. `None` until the first scan completes.
    pub known: Option<LeaseTotals>,
}

impl PoolBudget {
    /// How long new clients can be served at the recent rate before free slots or autonomy run out. `Duration::MAX`
    /// if neither does.
    #[must_use]
    pub fn time_left(&self) -> Duration {
        if self.new_leases == 0 {
            return Duration::ZERO;
        }

        self.rate
            .time_to_exhaust(self.new_leases)
            .map_or(self.autonomy_left, |duration| {
                duration.min(self.autonomy_left)
            })
    }

    fn new(
        now: LocalTime,
        leases: &Leases,
        pool: &Pool,
        status: &PoolStatus,
        may_assign: bool,
    ) -> Self {
        let link = leases.network().and_then(|network| network.link(pool.link));
        let may_assign = may_assign && !status.autonomy_left.is_zero();

        Self {
            pool: pool.id,
            name: pool.name.clone(),
            link: link.map_or_else(String::new, |link| link.name.clone()),
            kind: pool.kind,
            length_bits: pool.geometry.length_bits(),
            slots_owned: status.slots_owned,
            slots_free: status.slots_free,
            new_leases: if may_assign { status.slots_free } else { 0 },
            needs_lookup: link
                .and_then(|link| link.lookup.as_ref())
                .is_some_and(|lookup| lookup.fallback.is_empty()),
            rate: leases.lease_rate(now, pool.id),
            autonomy: pool.autonomy,
            autonomy_left: status.autonomy_left,
            mclt: pool.mclt,
            known: leases.lease_totals(now, pool.id),
        }
    }
}

/// A step of this many pools takes a few milliseconds.
const POOLS_PER_STEP: usize = 2048;

/// The parts of the status and the budget whose cost grows with the number of pools and links. A caller can reuse them
/// for several reports.
#[derive(Debug, Clone, Default)]
pub struct PoolFigures {
    pub statuses: Arc<[PoolStatus]>,
    pub budgets: Arc<[PoolBudget]>,
    crowded: Vec<CrowdedLink>,
}

/// Collects [`PoolFigures`] in steps, between which packets can be handled.
#[derive(Debug, Default)]
pub struct FigureCollector {
    next: PoolId,
    statuses: Vec<PoolStatus>,
    budgets: Vec<PoolBudget>,
}

impl FigureCollector {
    /// Adds the next pools. After the last one, returns the figures and starts again.
    pub(crate) fn step(&mut self, now: LocalTime, leases: &Leases) -> Option<PoolFigures> {
        let may_assign = leases.session().may_assign();
        for (visited, status) in leases.pool_statuses_from(now, self.next).enumerate() {
            if visited == POOLS_PER_STEP {
                self.next = status.pool;
                return None;
            }

            self.statuses.push(status);
            if let Some(pool) = leases
                .network()
                .and_then(|network| network.pool(status.pool))
            {
                let budget = PoolBudget::new(now, leases, pool, &status, may_assign);
                self.budgets.push(budget);
            }
        }

        let collected = std::mem::take(self);
        Some(PoolFigures {
            statuses: collected.statuses.into(),
            budgets: collected.budgets.into(),
            crowded: crowded_links(leases.own_network(), leases.records()),
        })
    }
}

impl SurvivalBudget {
    #[must_use]
    pub(crate) fn new(
        now: LocalTime,
        reachability: &ReachabilityTracker,
        leases: &Leases,
        figures: &PoolFigures,
    ) -> Self {
        let status = leases.status_with(now, Arc::default());
        Self {
            frontend: leases.session().frontend().clone(),
            as_of: now,
            store: reachability.state(),
            store_problem: None,
            is_superseded: status.is_superseded,
            is_stopping: status.is_stopping,
            is_draining: status.is_draining,
            warnings: Vec::new(),
            unreported_leases: status.dirty_leases.saturating_add(status.updates_in_flight),
            pools: Arc::clone(&figures.budgets),
            serves_without_pools: leases.own_network().serves_without_pools()
                && leases.session().is_loaded()
                && leases.session().may_assign(),
            crowded: figures.crowded.clone(),
        }
    }

    /// How long the store has been unreachable, or `None` if it is reachable.
    #[must_use]
    pub fn unreachable_for(&self) -> Option<Duration> {
        match self.store {
            StoreReachability::Reachable => None,
            StoreReachability::Unreachable { since, .. } => {
                Some(self.as_of.saturating_since(since))
            }
        }
    }
}

//! The request and response types of the status socket, shared with its client. Field names are stable.
//!
//! Durations are in milliseconds, as of `age_ms` ago. `null` means unlimited.

use std::time::Duration;

use leasehold_proto::types::IaKind;
use serde::{Deserialize, Serialize};

use leasehold_frontend_core::engine::budget::{PoolBudget, StoreReachability, SurvivalBudget};

/// The protocol version. Adding fields does not change it.
pub const VERSION: u32 = 1;

/// The request for the survival budget, without its newline.
pub const BUDGET_REQUEST: &str = "budget";

/// A response: either a budget or an error.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StatusResponse {
    /// The protocol version; this build sends [`VERSION`].
    pub version: u32,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub budget: Option<BudgetView>,
    /// Why no budget is available.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

/// The survival budget of a frontend.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct BudgetView {
    /// The frontend's name.
    pub frontend: String,
    /// Time since the budget was computed.
    pub age_ms: u64,
    pub store: StoreView,
    /// A summary in a sentence or two.
    pub summary: String,
    /// A newer process with this frontend's name exists, so this one serves no new clients.
    pub superseded: bool,
    /// The frontend is shutting down cleanly and serves no clients.
    pub stopping: bool,
    /// The frontend is drained: its partners serve its clients.
    pub drained: bool,
    /// Warnings about the frontend's interfaces, one sentence each.
    pub warnings: Vec<String>,
    /// Promised leases that the store has not acknowledged.
    pub untold_leases: u64,
    pub pools: Vec<PoolView>,
}

/// The state of the connection to the store.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct StoreView {
    /// Whether the session is connected to the leader.
    pub in_reach: bool,
    /// Whether the session has ever been connected.
    pub was_reached: bool,
    /// How long the store has been unreachable; `null` while connected.
    pub out_of_reach_ms: Option<u64>,
    /// The latest error for each store node; `null` while connected and before the first attempt.
    pub problem: Option<String>,
}

/// The budget of one pool.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct PoolView {
    pub name: String,
    /// The link's name.
    pub link: String,
    /// `addresses` or `prefixes`.
    pub kind: String,
    /// Prefix length of a lease: 128 for addresses.
    pub length_bits: u8,
    /// Addresses or prefixes in the ranges granted to this session.
    pub slots_owned: u64,
    /// How many of these are free.
    pub slots_free: u64,
    /// New leases that can be assigned without the store.
    pub new_leases: u64,
    /// Whether those go only to clients with a reservation or a stored answer, because others need a lookup.
    pub needs_lookup: bool,
    /// New leases assigned in the last `of_late_ms`.
    pub new_leases_of_late: u64,
    /// The window for `new_leases_of_late`: at most ten minutes.
    pub of_late_ms: u64,
    /// How long new clients can be served at this rate; `null` = indefinitely.
    pub lasts_ms: Option<u64>,
    /// How long this frontend may assign and extend leases without the store; `null` = unlimited.
    pub autonomy_ms: Option<u64>,
    /// How much of this time is left; `null` = unlimited.
    pub autonomy_left_ms: Option<u64>,
    /// How far past its acknowledged time a lease may be extended while autonomy lasts; `null` = unlimited.
    pub mclt_secs: Option<u32>,
    /// Known leases; `null` before they were first counted.
    pub known: Option<KnownLeasesView>,
}

/// The known leases of a pool, assigned by any frontend.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct KnownLeasesView {
    pub active: u64,
    /// Time until the latest acknowledged lease expiry, which is the most a client can get once autonomy has run out;
    /// `null` = unlimited.
    pub acknowledged_left_ms: Option<u64>,
}

impl StatusResponse {
    pub(super) fn budget(budget: BudgetView) -> Self {
        Self {
            version: VERSION,
            budget: Some(budget),
            error: None,
        }
    }

    pub(super) fn error(error: String) -> Self {
        Self {
            version: VERSION,
            budget: None,
            error: Some(error),
        }
    }
}

impl BudgetView {
    pub(super) fn new(budget: &SurvivalBudget, age: Duration) -> Self {
        Self {
            frontend: budget.frontend.to_string(),
            age_ms: saturating_ms(age),
            store: StoreView {
                in_reach: budget.store == StoreReachability::Reachable,
                was_reached: !matches!(
                    budget.store,
                    StoreReachability::Unreachable {
                        was_reached: false,
                        ..
                    }
                ),
                out_of_reach_ms: budget.unreachable_for().map(saturating_ms),
                problem: budget.store_problem.clone(),
            },
            summary: budget.summary(),
            superseded: budget.is_superseded,
            stopping: budget.is_stopping,
            drained: budget.is_draining,
            warnings: budget.warnings.clone(),
            untold_leases: budget.unreported_leases,
            pools: budget.pools.iter().map(PoolView::new).collect(),
        }
    }
}

impl PoolView {
    fn new(pool: &PoolBudget) -> Self {
        Self {
            name: pool.name.clone(),
            link: pool.link.clone(),
            kind: match pool.kind {
                IaKind::Na => "addresses",
                IaKind::Pd => "prefixes",
            }
            .to_owned(),
            length_bits: pool.length_bits,
            slots_owned: pool.slots_owned,
            slots_free: pool.slots_free,
            new_leases: pool.new_leases,
            new_leases_of_late: pool.rate.leases,
            of_late_ms: saturating_ms(pool.rate.period),
            needs_lookup: pool.needs_lookup,
            lasts_ms: if pool.needs_lookup {
                Some(0)
            } else {
                finite_ms(pool.time_left())
            },
            autonomy_ms: finite_ms(pool.autonomy),
            autonomy_left_ms: finite_ms(pool.autonomy_left),
            mclt_secs: pool.mclt.finite_secs(),
            known: pool.known.map(|known| KnownLeasesView {
                active: known.active,
                acknowledged_left_ms: finite_ms(known.acknowledged_left),
            }),
        }
    }
}

fn saturating_ms(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

fn finite_ms(duration: Duration) -> Option<u64> {
    (duration != Duration::MAX).then(|| saturating_ms(duration))
}

//! A provider's access network: routers on lines, on a link with `identify_by`.
//!
//! The simulation knows which line each router is plugged into, and the oracle takes that line for the subscriber. The
//! product sees only what relays forward: port names that repeat on both access nodes, and DUIDs that routers may share.

mod changes;
mod checker;
mod history;
mod lookups;
mod plan;
mod wiring;

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::types::Prefix;
use leasehold_proto::v1;

pub(super) use changes::AccessChange;
pub(super) use plan::AccessPlan;
use wiring::Line;

/// The ground truth of a run.
#[derive(Default)]
pub(super) struct Subscribers {
    /// The line of each router that is plugged in.
    plugged: BTreeMap<usize, Line>,
    /// Every line that a router has been on.
    visited: BTreeSet<(usize, Line)>,
    /// The first router that has never been plugged in.
    next_router: usize,
    /// The prefixes that the provider has sold.
    orders: BTreeMap<Line, changes::Order>,
    /// Each prefix that was ever ordered for a line. `None` stands for any change that may renumber the line.
    past_orders: BTreeSet<(Line, Option<Prefix>)>,
    observed: checker::Observed,
    lookups: lookups::Lookups,
    history: Vec<v1::Change>,
}

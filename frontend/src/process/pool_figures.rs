//! Decides how often the figures of all pools are collected. The packet thread does that, so a site with thousands of
//! pools gets them less often than the rest of the report.

use leasehold_frontend_core::engine::Engine;
use leasehold_frontend_core::engine::budget::PoolFigures;
use leasehold_proto::time::LocalTime;
use std::sync::Arc;
use std::time::Duration;

/// Each pool delays the next collection by this much. With fewer than a thousand, every report has new figures.
const PAUSE_PER_POOL: Duration = Duration::from_micros(900);

#[derive(Debug, Default)]
pub(super) struct LatestFigures {
    figures: PoolFigures,
    due: LocalTime,
    /// Those under which the figures were collected.
    circumstances: Circumstances,
}

/// The configuration's version and the session's state. The figures are likely to change with them.
#[derive(Debug, Default, PartialEq, Eq)]
struct Circumstances {
    network_version: u64,
    is_connected: bool,
    is_loaded: bool,
    is_superseded: bool,
    is_stopping: bool,
    is_draining: bool,
}

impl LatestFigures {
    /// Collects the figures again if they are old or likely to have changed. Returns whether it did.
    pub(super) fn refresh(&mut self, engine: &Engine, now: LocalTime) -> bool {
        let status = engine.status_with(now, Arc::default()).leases;
        let circumstances = Circumstances {
            network_version: engine.network().map_or(0, |network| network.version),
            is_connected: status.is_connected,
            is_loaded: status.is_loaded,
            is_superseded: status.is_superseded,
            is_stopping: status.is_stopping,
            is_draining: status.is_draining,
        };

        // Readiness must not wait for the next collection.
        let is_ready = self.figures.budgets.iter().any(|pool| pool.new_leases > 0);
        if now < self.due && circumstances == self.circumstances && is_ready {
            return false;
        }

        let figures = engine.pool_figures(now);
        let due = now + PAUSE_PER_POOL * u32::try_from(figures.statuses.len()).unwrap_or(u32::MAX);
        *self = Self {
            figures,
            due,
            circumstances,
        };
        true
    }

    pub(super) fn get(&self) -> &PoolFigures {
        &self.figures
    }
}

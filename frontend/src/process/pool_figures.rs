//! Decides how often the figures of all pools are collected. The packet thread does that, so a site with thousands of
//! pools gets them less often than the rest of the report.

use leasehold_frontend_core::engine::Engine;
use leasehold_frontend_core::engine::budget::{FigureCollector, PoolFigures};
use leasehold_proto::time::LocalTime;
use std::sync::Arc;
use std::time::Duration;

/// Each pool delays the next collection by this much. With fewer than a thousand, every report has new figures.
const PAUSE_PER_POOL: Duration = Duration::from_micros(900);

#[derive(Debug, Default)]
pub(super) struct LatestFigures {
    figures: PoolFigures,
    collector: FigureCollector,
    due: LocalTime,
    /// Those under which the latest collection started.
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

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Refresh {
    NotDue,
    /// The caller should handle packets, and then call again.
    Unfinished,
    Finished,
}

impl LatestFigures {
    /// Collects the figures again if they are old or likely to have changed.
    pub(super) fn refresh(&mut self, engine: &Engine, now: LocalTime) -> Refresh {
        let status = engine.status_with(now, Arc::default()).leases;
        let circumstances = Circumstances {
            network_version: engine.network().map_or(0, |network| network.version),
            is_connected: status.is_connected,
            is_loaded: status.is_loaded,
            is_superseded: status.is_superseded,
            is_stopping: status.is_stopping,
            is_draining: status.is_draining,
        };

        if circumstances != self.circumstances {
            self.circumstances = circumstances;
            self.collector = FigureCollector::default();
            self.due = now;
        }

        // Readiness must not wait for the next collection.
        if now < self.due && self.figures.budgets.iter().any(|pool| pool.new_leases > 0) {
            return Refresh::NotDue;
        }

        let Some(figures) = engine.collect_figures(now, &mut self.collector) else {
            return Refresh::Unfinished;
        };
        self.due = now + PAUSE_PER_POOL * u32::try_from(figures.statuses.len()).unwrap_or(u32::MAX);
        self.figures = figures;
        Refresh::Finished
    }

    pub(super) fn get(&self) -> &PoolFigures {
        &self.figures
    }
}

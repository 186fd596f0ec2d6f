//! The outcome of a network change, and its effects on leases.

use leasehold_config::Difference;
use leasehold_proto::v1;
use serde::Serialize;

use crate::hosts::waits::{self, WaitView};

/// The outcome of `network apply`.
#[derive(Debug, Default, Serialize)]
pub struct AppliedView {
    pub version: u64,
    pub dry_run: bool,
    /// The configuration was already active, so there is no new version.
    pub unchanged: bool,
    pub source_changed: bool,
    /// Set if clients would lose their leases, or if that cannot be ruled out.
    pub takes_leases: bool,
    /// The leases that end because hosts change, a line each.
    pub(super) displaced: Vec<String>,
    /// The warnings that the dry run did not return.
    #[serde(skip)]
    pub late_warnings: Vec<String>,
    /// Existing pools whose clients are affected.
    pub(super) changes: Vec<PoolChangeView>,
    /// The hosts whose suffixes resolve differently, a line each.
    pub(super) renumbered: Vec<String>,
    /// One line per change. `None` for the first configuration.
    pub differences: Option<Vec<String>>,
    pub(super) details: Vec<Difference>,
    /// The relationships with leases that no running frontend would serve, a line each.
    pub(super) unserved: Vec<String>,
    /// The changes skipped because of `--only`.
    pub left_out: Vec<String>,
    /// Pending reservation changes. `None` if no reservation changed or the query failed.
    pub waits: Option<Vec<WaitView>>,
}

/// What a new network configuration means for the leases of one pool.
#[derive(Debug, Serialize)]
pub(super) struct PoolChangeView {
    pub(super) pool: String,
    pub(super) leases: u64,
    pub(super) run_out: u64,
    pub(super) other_server: u64,
    pub(super) by_class: u64,
    pub(super) reserved: u64,
}

impl AppliedView {
    /// Whether the configuration or its source text differs from the active one.
    pub fn is_changed(&self) -> bool {
        !self.unchanged || self.source_changed
    }

    /// The warnings and pending reservations that became known only by applying the change.
    pub fn late_notes(&self) -> impl Iterator<Item = String> {
        let waits = self.waits.as_deref().filter(|all| !all.is_empty());
        self.late_warnings
            .iter()
            .cloned()
            .chain(waits.map(waits::summary))
    }

    pub(super) fn new(response: &v1::ApplyNetworkAnswer, dry_run: bool) -> Self {
        let change = |change: &v1::PoolChange| PoolChangeView {
            pool: change.pool.clone(),
            leases: change.leases,
            run_out: change.run_out,
            other_server: change.other_server,
            by_class: change.by_class,
            reserved: change.reserved,
        };
        let changes = response.changes.iter().map(change).collect();

        Self {
            version: response.version,
            dry_run,
            changes,
            renumbered: response.renumbered.clone(),
            unchanged: response.unchanged,
            source_changed: response.source_changed,
            displaced: response.displaced.clone(),
            ..Self::default()
        }
    }
}

/// Describes the effects on clients, one per line.
pub fn effects(view: &AppliedView) -> impl Iterator<Item = String> {
    pool_changes(view).chain(
        view.renumbered
            .iter()
            .chain(&view.displaced)
            .chain(&view.unserved)
            .cloned(),
    )
}

/// A line for each pool whose clients will notice the change.
fn pool_changes(view: &AppliedView) -> impl Iterator<Item = String> {
    view.changes.iter().map(|change| {
        let run_out = format!(
            "{} will expire because they match no pool on their link (clients get new leases on \
             renewal, if available)",
            change.run_out
        );
        let other_server = format!(
            "{} will move to another logical server, which some clients will find only when they rebind",
            change.other_server
        );
        let by_class = format!(
            "up to {} will be withdrawn on renewal, where the client is not in the pool's classes and \
             another pool can serve it",
            change.by_class
        );
        let reserved = format!(
            "{} overlap new host reservations (clients that do not match the reservation get new leases \
             on renewal)",
            change.reserved
        );

        let parts = [
            (change.run_out, run_out),
            (change.other_server, other_server),
            (change.by_class, by_class),
            (change.reserved, reserved),
        ];
        let mut texts = Vec::new();
        for (count, text) in parts {
            if count > 0 {
                texts.push(text);
            }
        }
        format!("pool {}: of {} leases, {}", change.pool, change.leases, texts.join("; "))
    })
}

//! Output of `leasehold network`: diffs, effects on leases, and the version history.

use leasehold_common::output::sanitize;
use leasehold_common::table::{dash_if_empty, or_dash, table, text};
use leasehold_config::Difference;
use leasehold_proto::v1;
use serde::Serialize;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::commands::hosts::waits::{self, WaitView};
use crate::view::{JsonRecord, non_empty};

/// The outcome of `network apply`.
#[derive(Debug, Default, Serialize)]
pub struct AppliedView {
    pub version: u64,
    pub(super) dry_run: bool,
    /// The configuration was already active, so there is no new version.
    pub(super) unchanged: bool,
    pub(super) source_changed: bool,
    /// Set if clients would lose their leases, or if that cannot be ruled out.
    pub(super) takes_leases: bool,
    /// The leases that end because hosts change, a line each.
    pub(super) displaced: Vec<String>,
    /// The warnings that the dry run did not return.
    #[serde(skip)]
    pub(super) late_warnings: Vec<String>,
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
    pub(super) left_out: Vec<String>,
    /// Pending reservation changes. `None` if no reservation changed or the query failed.
    pub(super) waits: Option<Vec<WaitView>>,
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
        self.late_warnings.iter().cloned().chain(waits.map(waits::summary))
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

/// A version of the network that an operator applied.
pub(super) fn version(info: &v1::NetworkVersionInfo) -> JsonRecord {
    let about = info.about.clone().unwrap_or_default();
    JsonRecord(vec![
        ("version", info.version.into()),
        ("at", format_utc(about.at_unix_ms).into()),
        ("by", non_empty(&about.by).into()),
        ("note", non_empty(&about.note).into()),
    ])
}

/// Formats a time as `2026-12-22T13:30:00Z`; `None` if it is unknown.
pub(super) fn format_utc(unix_ms: u64) -> Option<String> {
    let secs = i64::try_from(unix_ms / 1000).ok().filter(|secs| *secs > 0)?;
    OffsetDateTime::from_unix_timestamp(secs).ok()?.format(&Rfc3339).ok()
}

pub(super) fn applied(view: &AppliedView) -> String {
    let version = view.version;
    let result = match (view.unchanged, view.dry_run) {
        (true, false) if view.source_changed => {
            format!("Network version {version} is unchanged. Its source text was updated.")
        }
        (true, _) => format!("Network version {version} is unchanged."),
        (false, false) => format!("Network version {version} is active."),
        (false, true) => format!(
            "The configuration is valid and would become version {version}. Nothing was changed (--dry-run)."
        ),
    };
    let mut lines = vec![result];
    if view.dry_run {
        lines.extend(changes(view));
    }
    if let Some(all) = &view.waits {
        lines.push(waits::summary(all));
    }
    lines.join("\n")
}

/// At most this many differences are printed when a network is applied. `network diff` prints them all.
const DIFFERENCES_MAX: usize = 50;

/// Describes the configuration changes and their effect on leases.
pub(super) fn changes(view: &AppliedView) -> impl Iterator<Item = String> {
    let lines = match &view.differences {
        Some(lines) if !view.unchanged => Some(differences(lines, DIFFERENCES_MAX)),
        _ => None,
    };
    let left_out = (!view.left_out.is_empty()).then(|| {
        format!("Changes skipped because of --only:\n{}", differences(&view.left_out, DIFFERENCES_MAX))
    });
    lines.into_iter().chain(effects(view)).chain(left_out)
}

/// Describes the effects on clients, one per line.
pub fn effects(view: &AppliedView) -> impl Iterator<Item = String> {
    pool_changes(view).chain(view.renumbered.iter().chain(&view.displaced).chain(&view.unserved).cloned())
}

/// Formats a diff, truncated to `max` lines.
pub(super) fn differences(lines: &[String], max: usize) -> String {
    match lines.len().checked_sub(max) {
        _ if lines.is_empty() => "no difference".to_owned(),
        None | Some(0) => lines.join("\n"),
        Some(more) => {
            format!(
                "{}\nand {more} more; use `leasehold network diff` to list them all",
                lines[..max].join("\n")
            )
        }
    }
}

pub(super) fn versions(versions: &[v1::NetworkVersionInfo]) -> String {
    let mut rows = table(["version", "applied", "by", "note"]);
    for info in versions {
        let about = info.about.clone().unwrap_or_default();
        rows.add_row([
            info.version.to_string(),
            or_dash(format_utc(about.at_unix_ms).as_ref()),
            dash_if_empty(&about.by),
            dash_if_empty(&sanitize(&about.note)),
        ]);
    }
    text(&rows)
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
        let parts: Vec<String> = parts.into_iter().filter(|part| part.0 > 0).map(|part| part.1).collect();
        format!("pool {}: of {} leases, {}", change.pool, change.leases, parts.join("; "))
    })
}

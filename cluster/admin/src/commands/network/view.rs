//! Output of `leasehold network`: diffs, effects on leases, and the version history.

use leasehold_client::hosts::waits;
use leasehold_client::network::view::{AppliedView, effects};
use leasehold_client::view::non_empty;
use leasehold_common::output::sanitize;
use leasehold_common::table::{dash_if_empty, or_dash, table, text};
use leasehold_proto::v1;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

use crate::view::JsonRecord;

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
    let secs = i64::try_from(unix_ms / 1000)
        .ok()
        .filter(|secs| *secs > 0)?;
    OffsetDateTime::from_unix_timestamp(secs)
        .ok()?
        .format(&Rfc3339)
        .ok()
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
        format!(
            "Changes skipped because of --only:\n{}",
            differences(&view.left_out, DIFFERENCES_MAX)
        )
    });
    lines.into_iter().chain(effects(view)).chain(left_out)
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

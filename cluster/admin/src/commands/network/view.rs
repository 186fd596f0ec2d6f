//! Output of `leasehold network`: diffs, effects on leases, and the version history.

use jiff::Timestamp;
use leasehold_client::network::NetworkChange;
use leasehold_common::output::sanitize;
use leasehold_common::table::{dash_if_empty, or_dash, table, text};
use leasehold_proto::v1;

/// Formats a time as `2026-12-22T13:30:00Z`; `None` if it is unknown.
fn format_utc(unix_ms: u64) -> Option<String> {
    let secs = i64::try_from(unix_ms / 1000)
        .ok()
        .filter(|secs| *secs > 0)?;
    Some(Timestamp::from_second(secs).ok()?.to_string())
}

/// The result of a change, or of its dry run.
pub(super) fn result(change: &NetworkChange) -> String {
    let version = change.version;
    match (is_new_version(change), change.dry_run) {
        (false, false) if change.changed => {
            format!("Network version {version} is unchanged. Its source text was updated.")
        }
        (false, _) => format!("Network version {version} is unchanged."),
        (true, false) => format!("Network version {version} is active."),
        (true, true) => format!(
            "The configuration is valid and would become version {version}. Nothing was changed (--dry-run)."
        ),
    }
}

/// A change of only the source text keeps the version.
fn is_new_version(change: &NetworkChange) -> bool {
    change.changed && change.version != change.based_on
}

/// At most this many differences are printed when a network is applied. `network diff` prints them all.
const DIFFERENCES_MAX: usize = 50;

/// Describes the configuration changes and their effect on leases.
pub(super) fn changes(change: &NetworkChange) -> Vec<String> {
    let mut lines = Vec::new();
    if let Some(found) = &change.differences
        && is_new_version(change)
    {
        lines.push(differences(found, DIFFERENCES_MAX));
    }

    lines.extend_from_slice(&change.effects);
    if !change.left_out.is_empty() {
        lines.push(format!(
            "Changes skipped because of --only:\n{}",
            differences(&change.left_out, DIFFERENCES_MAX)
        ));
    }
    lines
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

//! Formatting that the commands' tables share.
//!
//! Durations are relative to the response's cluster time, so they do not depend on the local clock. Client-controlled
//! data is hex or escaped, and Reconfigure keys are omitted (SEC-07).

use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;

/// The time from `now_ms` until `at_ms`, which is negative for the past. `None` for never.
pub(crate) fn time_until(at_ms: u64, now_ms: u64) -> Option<i64> {
    let difference = i128::from(at_ms) - i128::from(now_ms);
    (at_ms != u64::MAX).then(|| i64::try_from(difference).unwrap_or(i64::MAX))
}

/// The name of a state in RFC 8156.
pub(crate) fn state_name(raw: i32) -> String {
    LeaseState::try_from(raw).map_or_else(
        |_| format!("UNKNOWN-{raw}"),
        |state| state.name().to_owned(),
    )
}

/// Such as `40 ACTIVE, 2 FREE`, or `none`.
pub(crate) fn lease_counts(counts: &[v1::StateCount]) -> String {
    let mut counts = Vec::from_iter(counts.iter().filter(|entry| entry.count > 0));
    if counts.is_empty() {
        return "none".to_owned();
    }

    counts.sort_by_cached_key(|entry| state_name(entry.state));
    let parts = counts
        .iter()
        .map(|entry| format!("{} {}", entry.count, state_name(entry.state)));
    Vec::from_iter(parts).join(", ")
}

pub(crate) fn ago(now: u64, at: u64) -> String {
    format!("{} ago", format_millis(now.saturating_sub(at)))
}

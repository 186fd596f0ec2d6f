//! Field conversions shared by the commands' output. JSON field names are stable.
//!
//! Times are cluster time in milliseconds, with `null` for never. Durations are relative to the response's cluster
//! time and negative for the past. Client-controlled data is hex or escaped, and Reconfigure keys are omitted
//! (SEC-07).

use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::format_millis;
use serde::{Serialize, Serializer};
use serde_json::Value;

/// An ad hoc JSON object with ordered fields.
#[derive(Debug)]
pub struct JsonRecord(pub(crate) Vec<(&'static str, Value)>);

impl Serialize for JsonRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

pub(crate) fn finite_time(ms: u64) -> Option<u64> {
    (ms != u64::MAX).then_some(ms)
}

pub(crate) fn difference(at: u64, now: u64) -> i64 {
    i64::try_from(i128::from(at) - i128::from(now)).unwrap_or(i64::MAX)
}

/// The name of a state in RFC 8156.
pub(crate) fn state_name(raw: i32) -> String {
    LeaseState::try_from(raw).map_or_else(
        |_| format!("UNKNOWN-{raw}"),
        |state| state.name().to_owned(),
    )
}

pub(crate) fn ago(now: u64, at: u64) -> String {
    format!("{} ago", format_millis(now.saturating_sub(at)))
}

/// The human-readable form of the JSON field `done`, whose values are stable.
pub(crate) fn done_label(done: &str) -> &str {
    match done {
        "votes" => "is a voter",
        "leads" => "is the leader",
        "serves again" => "back in service",
        "was draining already" => "already draining",
        "was added already" => "already added",
        "was retired already" => "already retired",
        "not down after all" => "no longer declared down",
        other => other,
    }
}

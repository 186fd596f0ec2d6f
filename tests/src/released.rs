//! Binaries of earlier releases, and checks that the current output is compatible with theirs.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde_json::Value;

/// The binary of a release, given by its version or as `latest`. The first call builds it, which takes minutes.
///
/// # Panics
///
/// If the build fails, for example in a shallow clone.
#[must_use]
pub fn program(release: &str) -> PathBuf {
    // Tests run in the directory of their package.
    let mut script = Command::new("../scripts/test/released-binary.sh");
    let built = script.arg(release).output().expect("the script runs");
    assert!(
        built.status.success(),
        "{}",
        String::from_utf8_lossy(&built.stderr)
    );
    String::from_utf8_lossy(&built.stdout).trim().into()
}

/// Runs an admin command from the given binary with JSON output.
///
/// # Panics
///
/// If the binary cannot be run.
#[must_use]
pub fn admin(program: &Path, profile: &Path, args: &[&str]) -> Output {
    let mut command = Command::new(program);
    command
        .arg("-c")
        .arg(profile)
        .args(["--output", "json"])
        .args(args);
    command
        .stdin(Stdio::null())
        .output()
        .expect("the program runs")
}

/// Parses a command's output.
///
/// # Panics
///
/// If the command failed or did not print JSON.
#[must_use]
pub fn json(what: &str, output: &Output) -> Value {
    assert!(
        output.status.success(),
        "{what}: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    serde_json::from_slice(&output.stdout).expect("JSON")
}

/// The dotted paths of all fields, including those inside arrays.
fn fields(node: &Value) -> BTreeSet<String> {
    match node {
        Value::Object(node) => {
            let mut all: BTreeSet<String> = node.keys().cloned().collect();
            for (name, value) in node {
                all.extend(
                    fields(value)
                        .into_iter()
                        .map(|field| format!("{name}.{field}")),
                );
            }
            all
        }
        Value::Array(node) => node.iter().flat_map(fields).collect(),
        _ => BTreeSet::new(),
    }
}

/// Asserts that `new` has every field of `old`, ignoring values.
pub fn expect_fields(what: &str, old: &Value, new: &Value) {
    let old = fields(old);
    let new = fields(new);
    let missing: Vec<&String> = old.difference(&new).collect();
    assert!(missing.is_empty(), "{what}: missing fields: {missing:?}");
}

/// Fields whose values depend on the time of the query.
const VOLATILE_FIELDS: [&str; 13] = [
    "valid_until",
    "state_since",
    "client_last_contact",
    "quarantine_until",
    "since",
    "quarantine_for_ms",
    "at_most_ms",
    "cluster_time_ms",
    "valid_for_ms",
    "acked_for_ms",
    "closed_for_ms",
    "ago_ms",
    // Empty until the leader has missed the frontends' heartbeats.
    "withheld",
];

/// Recursively removes the [`VOLATILE_FIELDS`].
#[must_use]
pub fn strip_volatile(printed: Value) -> Value {
    match printed {
        Value::Object(fields) => {
            let fields = fields
                .into_iter()
                .filter(|(name, _)| !VOLATILE_FIELDS.contains(&name.as_str()));
            fields
                .map(|(name, value)| (name, strip_volatile(value)))
                .collect()
        }
        Value::Array(items) => items.into_iter().map(strip_volatile).collect(),
        other => other,
    }
}

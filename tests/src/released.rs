//! Earlier releases: their program, and whether this one still says all that they said.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};

use serde_json::Value;

/// A release that a cluster can be upgraded from.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Release {
    /// The first one, with format 2.
    First,
    /// The latest one.
    Latest,
}

/// The binary of a release. The first test that asks builds it, which takes some minutes.
///
/// # Panics
/// When it cannot be built, for example in a shallow clone.
#[must_use]
pub fn program(release: Release) -> PathBuf {
    // Tests run in the directory of their package.
    let mut script = Command::new("../scripts/test/released-binary.sh");
    let built = script.arg(format!("{release:?}").to_lowercase()).output().expect("the script runs");
    assert!(built.status.success(), "{}", String::from_utf8_lossy(&built.stderr));
    String::from_utf8_lossy(&built.stdout).trim().into()
}

/// Runs `leasehold admin` of a program, which answers in JSON.
///
/// # Panics
/// When the program cannot be run.
#[must_use]
pub fn admin(program: &Path, profile: &Path, words: &[&str]) -> Output {
    let mut command = Command::new(program);
    command.args(["admin", "-c"]).arg(profile).args(["--output", "json"]).args(words);
    command.stdin(Stdio::null()).output().expect("the program runs")
}

/// What a program printed.
///
/// # Panics
/// When it failed, or printed no JSON.
#[must_use]
pub fn json(what: &str, output: &Output) -> Value {
    assert!(output.status.success(), "{what}: {}", String::from_utf8_lossy(&output.stderr));
    serde_json::from_slice(&output.stdout).expect("JSON")
}

/// The names of all fields, also of those in lists.
fn fields(of: &Value) -> BTreeSet<String> {
    match of {
        Value::Object(of) => {
            let mut all: BTreeSet<String> = of.keys().cloned().collect();
            for (name, value) in of {
                all.extend(fields(value).into_iter().map(|field| format!("{name}.{field}")));
            }
            all
        }
        Value::Array(of) => of.iter().flat_map(fields).collect(),
        _ => BTreeSet::new(),
    }
}

/// Checks that this program prints every field that an earlier one printed, whatever their values.
///
/// # Panics
/// Names the fields that are gone.
pub fn expect_fields(what: &str, old: &Value, new: &Value) {
    let (old, new) = (fields(old), fields(new));
    let gone: Vec<&String> = old.difference(&new).collect();
    assert!(gone.is_empty(), "{what}: fields are gone: {gone:?}");
}

/// Fields that another look tells anew, since they follow the time.
const PASSING: [&str; 7] = [
    "quarantine_for_ms",
    "at_most_ms",
    "cluster_time_ms",
    "valid_for_ms",
    "acked_for_ms",
    "closed_for_ms",
    "ago_ms",
];

/// What a program printed, without the fields that follow the time.
#[must_use]
pub fn lasting(printed: Value) -> Value {
    match printed {
        Value::Object(fields) => {
            let fields = fields.into_iter().filter(|(name, _)| !PASSING.contains(&name.as_str()));
            fields.map(|(name, value)| (name, lasting(value))).collect()
        }
        Value::Array(items) => items.into_iter().map(lasting).collect(),
        other => other,
    }
}

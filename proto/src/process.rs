//! The status that a process reports to the leader: version, clock, CAs and warnings.

use prost::Message;

use crate::histogram::BUCKETS_US;
use crate::v1::{FrontendActivity, ProcessInfo, SharedSettings, SharedTable, Warning};

/// The oldest release whose processes work with those of this one.
pub const PREVIOUS_RELEASE: &str = "0.5.0";

pub const VERSION: &str = env!("CARGO_PKG_VERSION");

/// Size limits for status received from another process.
const PROBLEMS_MAX: usize = 16;
const PROBLEM_CHARS_MAX: usize = 500;
const VERSION_CHARS_MAX: usize = 32;
const POOL_CHARS_MAX: usize = 100;
const TITLE_CHARS_MAX: usize = 100;
const CAS_MAX: usize = 16;
const CA_CHARS_MAX: usize = 200;
const SETTINGS_BYTES_MAX: usize = 256 << 10;

impl ProcessInfo {
    /// Adds problems, both with their codes and as plain text.
    pub fn add_problems(&mut self, problems: impl IntoIterator<Item = Warning>) {
        for problem in problems {
            self.problems.push(problem.text.clone());
            self.coded_problems.push(problem);
        }
    }

    /// Truncates another process's status to the size limits.
    #[must_use]
    pub fn sanitized(&self) -> Self {
        Self {
            missing_integrations: self.missing_integrations,
            // A part of the settings would look like a difference.
            settings: self
                .settings
                .as_ref()
                .filter(|settings| settings.encoded_len() <= SETTINGS_BYTES_MAX)
                .cloned(),
            version: truncate(&self.version, VERSION_CHARS_MAX),
            problems: self
                .problems
                .iter()
                .take(PROBLEMS_MAX)
                .map(|p| truncate(p, PROBLEM_CHARS_MAX))
                .collect(),
            coded_problems: self
                .coded_problems
                .iter()
                .take(PROBLEMS_MAX)
                .map(|p| Warning {
                    code: p.code,
                    subject: String::new(),
                    text: truncate(&p.text, PROBLEM_CHARS_MAX),
                })
                .collect(),
            activity: self.activity.as_ref().map(|activity| FrontendActivity {
                answer_times: activity
                    .answer_times
                    .iter()
                    .copied()
                    .take(BUCKETS_US.len() + 1)
                    .collect(),
                reserve_pool: truncate(&activity.reserve_pool, POOL_CHARS_MAX),
                ..*activity
            }),
            unix_ms: self.unix_ms,
            accepts_signer: self.accepts_signer,
            is_witness_ready: self.is_witness_ready,
            authority: truncate(&self.authority, CA_CHARS_MAX),
            trusted: self
                .trusted
                .iter()
                .take(CAS_MAX)
                .map(|a| truncate(a, CA_CHARS_MAX))
                .collect(),
        }
    }
}

impl SharedSettings {
    /// The tables that are off, because files that they name do not exist.
    pub fn lacking_files(&self) -> impl Iterator<Item = &SharedTable> {
        self.tables.iter().filter(|table| table.lacks_files)
    }
}

impl SharedTable {
    /// How messages refer to the table: `[history]`, or `hook billing`.
    #[must_use]
    pub fn title(&self) -> String {
        let title = match self.name.as_str() {
            "" => format!("[{}]", self.header),
            name => format!("{} {name}", self.header),
        };
        truncate(&title, TITLE_CHARS_MAX)
    }
}

/// Keeps the first `max` characters that are not control characters.
fn truncate(text: &str, max: usize) -> String {
    text.chars().filter(|c| !c.is_control()).take(max).collect()
}

/// A version's numeric components, for ordering releases.
#[must_use]
pub fn release_order(version: &str) -> Vec<u64> {
    version
        .split('.')
        .map_while(|part| part.parse().ok())
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::v1::WarningCode;

    #[test]
    fn peer_status_is_truncated_and_versions_sort_numerically() {
        let activity = FrontendActivity {
            answer_times: vec![1; 99],
            reserve_pool: "p".repeat(999),
            ..Default::default()
        };
        let reported = ProcessInfo {
            version: "1\n".repeat(99),
            problems: vec!["x".repeat(999); 99],
            coded_problems: vec![Warning::new(WarningCode::Unspecified, "x".repeat(999)); 99],
            activity: Some(activity),
            trusted: vec!["x".repeat(999); 99],
            ..ProcessInfo::default()
        };
        let sanitized = reported.sanitized();
        let activity = sanitized.activity.unwrap();
        assert_eq!(
            (activity.answer_times.len(), activity.reserve_pool.len()),
            (16, 100)
        );
        assert_eq!(
            sanitized.coded_problems,
            vec![Warning::new(WarningCode::Unspecified, "x".repeat(500)); 16]
        );
        assert_eq!(sanitized.trusted, vec!["x".repeat(200); 16]);
        assert_eq!(
            (sanitized.version, sanitized.problems),
            ("1".repeat(32), vec!["x".repeat(500); 16])
        );
        assert!(release_order("0.9.1") < release_order("0.10.0"));
    }
}

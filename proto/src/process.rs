//! What a process tells the store's leader of itself: its version, clock and authorities, and what needs a person.

use std::time::{SystemTime, UNIX_EPOCH};

use crate::histogram::STEPS_US;
use crate::tls::Security;
use crate::v1::{FrontendActivity, ProcessInfo, Warning, WarningCode};

/// The version of this program.
pub const VERSION: &str = env!("CARGO_PKG_VERSION");
/// The version of the first release, whose processes do not tell it.
const FIRST_VERSION: &str = "0.1.0";

/// Bounds on what is kept of another process's words.
const PROBLEMS_MAX: usize = 8;
const PROBLEM_CHARS_MAX: usize = 500;
const VERSION_CHARS_MAX: usize = 32;
const POOL_CHARS_MAX: usize = 100;
const AUTHORITIES_MAX: usize = 16;
const AUTHORITY_CHARS_MAX: usize = 200;

impl ProcessInfo {
    /// This process. The caller adds the problems that only it knows of.
    #[must_use]
    pub fn own(security: &Security) -> Self {
        let material = security.material();
        let mut own = Self {
            version: VERSION.to_owned(),
            unix_ms: unix_ms(),
            authority: material.as_ref().and_then(|own| own.authority()).unwrap_or_default().to_owned(),
            trusted: material.as_ref().map(|own| own.trusted().to_vec()).unwrap_or_default(),
            ..Self::default()
        };
        own.add_problems(
            security.expiry_warning().map(|text| Warning::new(WarningCode::CertificateExpiring, text)),
        );
        own
    }

    /// Adds problems, both with their codes and as the plain text that older releases read.
    pub fn add_problems(&mut self, problems: impl IntoIterator<Item = Warning>) {
        for problem in problems {
            self.problems.push(problem.text.clone());
            self.coded_problems.push(problem);
        }
    }

    /// What another process said, cut to a bounded length. `None`: it says nothing, so it is of the first release.
    #[must_use]
    pub fn heard(said: Option<&Self>) -> Self {
        let Some(said) = said else {
            return Self { version: FIRST_VERSION.to_owned(), ..Self::default() };
        };
        let cut = |text: &str, max| text.chars().filter(|c| !c.is_control()).take(max).collect();
        Self {
            version: cut(&said.version, VERSION_CHARS_MAX),
            problems: said.problems.iter().take(PROBLEMS_MAX).map(|p| cut(p, PROBLEM_CHARS_MAX)).collect(),
            coded_problems: Warning::received(&said.coded_problems, &said.problems)
                .take(PROBLEMS_MAX)
                .map(|p| Warning {
                    code: p.code,
                    subject: String::new(),
                    text: cut(&p.text, PROBLEM_CHARS_MAX),
                })
                .collect(),
            activity: said.activity.as_ref().map(|told| FrontendActivity {
                answer_times: told.answer_times.iter().copied().take(STEPS_US.len() + 1).collect(),
                reserve_pool: cut(&told.reserve_pool, POOL_CHARS_MAX),
                ..*told
            }),
            unix_ms: said.unix_ms,
            authority: cut(&said.authority, AUTHORITY_CHARS_MAX),
            trusted: said.trusted.iter().take(AUTHORITIES_MAX).map(|a| cut(a, AUTHORITY_CHARS_MAX)).collect(),
        }
    }
}

/// The time of day on this machine, in milliseconds since 1970.
#[must_use]
pub fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}

/// The numbers of a version, by which releases are ordered.
#[must_use]
pub fn release_order(version: &str) -> Vec<u64> {
    version.split('.').map_while(|part| part.parse().ok()).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_words_of_another_process_are_bounded_and_releases_are_ordered_by_number() {
        let activity = FrontendActivity {
            answer_times: vec![1; 99],
            reserve_pool: "p".repeat(999),
            ..Default::default()
        };
        let said = ProcessInfo {
            version: "1\n".repeat(99),
            problems: vec!["x".repeat(999); 99],
            activity: Some(activity),
            trusted: vec!["x".repeat(999); 99],
            ..ProcessInfo::default()
        };
        let heard = ProcessInfo::heard(Some(&said));
        let activity = heard.activity.unwrap();
        assert_eq!((activity.answer_times.len(), activity.reserve_pool.len()), (16, 100));
        assert_eq!(heard.coded_problems, vec![Warning::new(WarningCode::Unspecified, "x".repeat(500)); 8]);
        assert_eq!(heard.trusted, vec!["x".repeat(200); 16]);
        assert_eq!((heard.version, heard.problems), ("1".repeat(32), vec!["x".repeat(500); 8]));
        assert!(release_order(&ProcessInfo::heard(None).version) < release_order(VERSION));
        assert!(release_order("0.9.1") < release_order("0.10.0"));
    }
}

//! Configuration errors and warnings, each with its file, line, field and remedy.

use std::fmt;
use std::path::{Path, PathBuf};

use leasehold_common::output::{PRINTED_MAX, brief};

/// Further errors in a file are dropped, to bound time and memory.
pub(crate) const ERRORS_MAX: usize = 1000;

/// An error in a file, shown as `FILE:LINE: FIELD: MESSAGE`, or a warning, shown as `FILE:LINE: warning: FIELD:
/// MESSAGE`. A warning is about something that is allowed, but probably a mistake.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ConfigError {
    /// The path of the file, as it was given.
    pub file: PathBuf,
    /// One-based, or 0 if the error concerns the whole file.
    pub line: usize,
    /// The key path, such as `store.node[2].address` (one-based). Empty if the error concerns the whole file.
    pub field: String,
    /// What is wrong and what to do.
    pub message: String,
    pub is_warning: bool,
}

impl fmt::Display for ConfigError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&brief(&self.file.to_string_lossy()))?;
        if self.line > 0 {
            write!(f, ":{}", self.line)?;
        }
        if self.is_warning {
            f.write_str(": warning")?;
        }
        if !self.field.is_empty() {
            write!(f, ": {}", self.field)?;
        }
        write!(f, ": {}", self.message)
    }
}

/// The errors of a file, at least one, and its warnings, in the order of its lines.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", lines(.0))]
pub struct ConfigErrors(pub Vec<ConfigError>);

impl ConfigErrors {
    /// An error that concerns a whole file.
    pub(crate) fn for_file(path: &Path, message: String) -> Self {
        Self(vec![ConfigError {
            file: path.to_owned(),
            line: 0,
            field: String::new(),
            message,
            is_warning: false,
        }])
    }
}

/// Formats the first errors and the first warnings, one per line, and counts the rest.
pub fn lines(errors: &[ConfigError]) -> String {
    let mut lines = Vec::new();
    let mut error_count = 0;
    let mut warning_count = 0;
    for error in errors {
        let count = if error.is_warning {
            &mut warning_count
        } else {
            &mut error_count
        };
        *count += 1;
        if *count <= PRINTED_MAX {
            lines.push(error.to_string());
        }
    }

    if lines.len() < errors.len() {
        // Errors beyond `ERRORS_MAX` were never recorded, so the total is unknown.
        let at_least = if error_count >= ERRORS_MAX {
            "at least "
        } else {
            ""
        };
        lines.push(format!("and {at_least}{} more", errors.len() - lines.len()));
    }
    lines.join("\n")
}

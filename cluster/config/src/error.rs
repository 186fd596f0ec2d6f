//! Configuration errors and warnings, each with its file, line, field and remedy.

use std::fmt;
use std::path::PathBuf;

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
        write!(f, "{}", self.file.display())?;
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

/// Formats the errors, one per line.
pub fn lines(errors: &[ConfigError]) -> String {
    errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n")
}

//! Option value errors. The path is separate from the message, so that callers can find the source line.

use std::fmt;

/// One segment of a path into a value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Step {
    /// An item of an array, from 0.
    Item(usize),
    /// A field of a record that is written as an array, from 0.
    Field(usize),
    /// The value under a key of a table.
    Key(String),
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Item(i) => write!(f, "item {}", i + 1),
            Self::Field(i) => write!(f, "field {}", i + 1),
            Self::Key(key) => f.write_str(key),
        }
    }
}

/// An invalid value, displayed as its path and message separated by colons.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ValueError {
    /// Path to the error, outermost first.
    pub steps: Vec<Step>,
    pub message: String,
}

impl ValueError {
    /// An error about the whole value.
    pub(super) fn new(error: impl fmt::Display) -> Self {
        Self {
            steps: Vec::new(),
            message: error.to_string(),
        }
    }

    /// Prepends `step` to the path.
    #[must_use]
    pub fn inside(mut self, step: Step) -> Self {
        self.steps.insert(0, step);
        self
    }
}

impl From<String> for ValueError {
    fn from(message: String) -> Self {
        Self {
            steps: Vec::new(),
            message,
        }
    }
}

impl fmt::Display for ValueError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for step in &self.steps {
            write!(f, "{step}: ")?;
        }
        f.write_str(&self.message)
    }
}

impl std::error::Error for ValueError {}

/// A path that does not refer to a configurable option.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum PathError {
    #[error("expected OPTION, vendor_class.ENTERPRISE or vendor_options.ENTERPRISE[.SUB_OPTION]")]
    Malformed,
    #[error("code {0} exceeds the maximum of 65535")]
    CodeTooLarge(u32),
    #[error("option {code} cannot be configured: {description}")]
    Reserved {
        code: u16,
        description: &'static str,
    },
    #[error("unknown option; define it with [[option]], or set it by code under `raw`")]
    UnknownOption,
    #[error("unknown option: did you mean `{suggestion}`?")]
    MisspeltOption { suggestion: String },
    #[error("unknown sub-option; use its code, or define it with [[option]]")]
    UnknownSubOption,
}

/// An invalid option value.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("option {code}: {message}")]
pub struct OptionError {
    pub code: u32,
    /// What is wrong and what to do.
    pub message: String,
}

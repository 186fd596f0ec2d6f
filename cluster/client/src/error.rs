//! Why a request to the store failed.

use std::fmt;

use leasehold_common::exit::{ExitKind, Failure};
use tonic::Code;

/// A node that could not handle a request. Displayed as an indented line.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FailedAttempt {
    /// The node's address or name.
    pub node: String,
    /// The node that reported this one as the leader, if any.
    pub redirected_by: Option<String>,
    pub why: String,
}

impl fmt::Display for FailedAttempt {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            node,
            redirected_by,
            why,
        } = self;
        match redirected_by {
            Some(by) => write!(f, "  {node} (leader address reported by {by}): {why}"),
            None => write!(f, "  {node}: {why}"),
        }
    }
}

fn lines(tried: &[FailedAttempt]) -> String {
    tried
        .iter()
        .map(FailedAttempt::to_string)
        .collect::<Vec<_>>()
        .join("\n")
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// No node could be reached.
    #[error("cannot reach any store node:\n{}", lines(tried))]
    Unreachable {
        tried: Vec<FailedAttempt>,
        is_outcome_unknown: bool,
    },
    /// Some nodes responded, but none could handle the request.
    #[error("the store is unavailable:\n{}", lines(tried))]
    Unavailable {
        tried: Vec<FailedAttempt>,
        is_outcome_unknown: bool,
    },
    #[error("{message}")]
    Refused { message: String, code: Code },
    #[error("{message}")]
    NotFound { message: String },
}

impl AdminError {
    /// `Unavailable` means that the request had no effect, and `DeadlineExceeded` that it may have had one.
    #[must_use]
    pub fn code(&self) -> Code {
        match self {
            Self::Unreachable {
                is_outcome_unknown, ..
            }
            | Self::Unavailable {
                is_outcome_unknown, ..
            } => {
                if *is_outcome_unknown {
                    Code::DeadlineExceeded
                } else {
                    Code::Unavailable
                }
            }
            Self::Refused { code, .. } => *code,
            Self::NotFound { .. } => Code::NotFound,
        }
    }
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let kind = match &error {
            AdminError::Unreachable { .. } | AdminError::Unavailable { .. } => {
                ExitKind::Unreachable
            }
            AdminError::Refused { .. } => ExitKind::Refused,
            AdminError::NotFound { .. } => ExitKind::Other,
        };
        Self {
            code: Some(error.code().into()),
            ..Self::new(kind, error)
        }
    }
}

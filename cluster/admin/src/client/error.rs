//! Why a request to the store failed.

use leasehold_common::exit::{ExitKind, Failure};
use tonic::Code;

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum AdminError {
    /// No node could be reached.
    #[error("cannot reach any store node:\n{}", tried.join("\n"))]
    Unreachable {
        /// Each address with its reason.
        tried: Vec<String>,
        is_outcome_unknown: bool,
    },
    /// Some nodes responded, but none could handle the request.
    #[error("the store is unavailable:\n{}", tried.join("\n"))]
    Unavailable {
        /// Each address with its reason.
        tried: Vec<String>,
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
            Self::Unreachable { is_outcome_unknown, .. } | Self::Unavailable { is_outcome_unknown, .. } => {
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
            AdminError::Unreachable { .. } | AdminError::Unavailable { .. } => ExitKind::Unreachable,
            AdminError::Refused { .. } => ExitKind::Refused,
            AdminError::NotFound { .. } => ExitKind::Other,
        };
        Self { code: Some(error.code().into()), ..Self::new(kind, error) }
    }
}

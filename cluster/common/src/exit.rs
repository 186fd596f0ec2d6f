//! Command failures and their exit codes. Scripts depend on the codes, so they must stay stable.

use std::fmt::Display;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitKind {
    /// Any other failure.
    Other = 1,
    /// Invalid command line.
    Usage = 2,
    /// Invalid configuration or network file.
    Configuration = 3,
    /// The store or the frontend is unreachable or unavailable.
    Unreachable = 4,
    /// The store refused the request.
    Refused = 5,
    /// `leasehold load` detected an invalid response or a duplicate assignment.
    CheckFailed = 6,
    /// `leasehold status --check`, `doctor`, `recover` or `certs rotate` found a problem, or `diff --exit-code` a
    /// difference.
    NeedsAttention = 7,
    /// Standard output was closed (`… | head -1`). The process exits by SIGPIPE, which shells report as 141.
    BrokenPipe = 141,
}

/// For `--help`: what each exit code means.
pub const EXIT_CODES_HELP: &str = "Exit codes:
  0  Success
  1  Other failure
  2  Invalid command line
  3  Invalid configuration
  4  Store or frontend unavailable
  5  Request refused by the store
  6  Invalid response, duplicate assignment or no leases (load, demo)
  7  Problems found (status --check, doctor, recover, certs rotate) or differences (diff --exit-code)";

/// A command's error message and exit code.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    pub kind: ExitKind,
    /// What is wrong, where, and what to do; may have several lines.
    pub message: String,
    /// The gRPC status code, if a request to the store failed.
    pub code: Option<i32>,
}

impl Failure {
    pub fn new(kind: ExitKind, message: impl Display) -> Self {
        Self {
            kind,
            message: message.to_string(),
            code: None,
        }
    }

    pub fn other(message: impl Display) -> Self {
        Self::new(ExitKind::Other, message)
    }

    pub fn usage(message: impl Display) -> Self {
        Self::new(ExitKind::Usage, message)
    }
}

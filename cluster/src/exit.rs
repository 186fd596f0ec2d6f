//! How a command ends: one documented exit code for each kind of failure.
//!
//! Scripts depend on the numbers, so they never change their meaning.

use std::fmt::Display;

/// What kind of failure ended a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[repr(u8)]
pub enum ExitKind {
    /// Any failure without a code of its own.
    Other = 1,
    /// The command line cannot be understood.
    Usage = 2,
    /// A configuration file, or a network file, has errors.
    Configuration = 3,
    /// No store node could be reached, or none that was reached could answer; or the frontend could not be reached.
    Unreachable = 4,
    /// A store node was reached and refused.
    Refused = 5,
    /// `leasehold load` saw a wrong answer, or an address or prefix promised to two clients at once.
    Judged = 6,
    /// `leasehold admin status --check`, `doctor` or `certs rotate` found something that needs a person.
    NeedsPerson = 7,
    /// The reader of the output has gone (`… | head -1`). The process ends by SIGPIPE, which shells report as 141.
    Unread = 141,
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
  7  Problems found (admin status --check, doctor, certs rotate)";

/// A command's failure, in words for people.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Failure {
    /// The kind, which decides the exit code.
    pub kind: ExitKind,
    /// What is wrong, where, and what to do; may have several lines.
    pub message: String,
}

impl Failure {
    /// A failure of a kind, with a message.
    pub fn new(kind: ExitKind, message: impl Display) -> Self {
        Self { kind, message: message.to_string() }
    }
}

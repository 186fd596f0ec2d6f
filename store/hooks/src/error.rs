//! Errors at startup and during delivery.

use std::time::Duration;

/// The files or the sandbox of a hook or lookup are unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{kind} `{name}`: {why}")]
pub struct OpenError {
    pub(crate) kind: &'static str,
    pub(crate) name: String,
    pub(crate) why: String,
}

/// A failed attempt to deliver an event or to look up a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Contains no URL, path or output, so API users may see it.
    pub reason: String,
    /// The underlying error or the end of the program's standard error, for the node's own log only.
    pub detail: String,
    pub kind: FailureKind,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum FailureKind {
    /// The receiver asked not to be sent this event again.
    Rejected,
    /// The event itself may be the cause.
    Failed,
    /// A RADIUS server is silent both when it is down and when it cannot store this one record (RFC 2866 §4.1).
    Unanswered,
    /// Other events would probably fail too.
    Unavailable,
    /// The receiver asked for everything to be sent later, and at the earliest after this time.
    Busy(Duration),
}

impl Failure {
    pub(crate) fn unavailable(reason: impl Into<String>, detail: impl ToString) -> Self {
        Self {
            reason: reason.into(),
            detail: detail.to_string(),
            kind: FailureKind::Unavailable,
        }
    }

    /// Whether other requests would probably fail too.
    #[must_use]
    pub fn is_unavailable(&self) -> bool {
        matches!(
            self.kind,
            FailureKind::Unanswered | FailureKind::Unavailable | FailureKind::Busy(_)
        )
    }
}

/// Fails an attempt that takes too long.
pub(crate) async fn within<T>(
    limit: Duration,
    attempt: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    let timed_out = |_| Failure::unavailable(format!("timed out after {limit:?}"), "");
    tokio::time::timeout(limit, attempt)
        .await
        .map_err(timed_out)?
}

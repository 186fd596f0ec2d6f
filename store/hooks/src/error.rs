//! Errors at startup and during delivery.

/// A hook's files or sandbox are unusable.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("hook `{hook}`: {why}")]
pub struct OpenError {
    pub(crate) hook: String,
    pub(crate) why: String,
}

/// A failed attempt to deliver an event.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// Contains no URL, path or output, so API users may see it.
    pub reason: String,
    /// The underlying error or the end of the program's standard error, for the node's own log only.
    pub detail: String,
    /// The receiver asked not to be sent this event again.
    pub is_permanent: bool,
    /// Other events would probably fail too.
    pub is_unavailable: bool,
}

impl Failure {
    pub(crate) fn unavailable(reason: impl Into<String>, detail: impl ToString) -> Self {
        Self { reason: reason.into(), detail: detail.to_string(), is_permanent: false, is_unavailable: true }
    }
}

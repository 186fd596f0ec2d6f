//! Why a store node returned `UNAVAILABLE`, as a code in the response metadata. Clients use it to decide whether to retry.

use tonic::Status;
use tonic::metadata::AsciiMetadataValue;

/// The metadata key that carries the leader's address in a redirect.
pub const LEADER_METADATA: &str = "leasehold-leader";

const METADATA_KEY: &str = "leasehold-reason";

/// The reasons that affect retries.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Unavailable {
    /// Nothing was changed, and a leader is expected shortly.
    Election,
    /// The change may have been applied.
    OutcomeUnknown,
}

impl Unavailable {
    fn code(self) -> &'static str {
        match self {
            Self::Election => "election",
            Self::OutcomeUnknown => "outcome-unknown",
        }
    }

    /// An `UNAVAILABLE` status with this reason.
    pub fn status(self, message: impl Into<String>) -> Status {
        let mut status = Status::unavailable(message);
        status
            .metadata_mut()
            .insert(METADATA_KEY, AsciiMetadataValue::from_static(self.code()));
        status
    }

    /// The reason in a status. An unrecognised code counts as an unknown outcome, which prevents a retry.
    #[must_use]
    pub fn of(status: &Status) -> Option<Self> {
        match status.metadata().get(METADATA_KEY) {
            Some(code) if code == Self::Election.code() => Some(Self::Election),
            Some(_) => Some(Self::OutcomeUnknown),
            None => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_code_gives_the_reason() {
        for reason in [Unavailable::Election, Unavailable::OutcomeUnknown] {
            assert_eq!(Unavailable::of(&reason.status("any text")), Some(reason));
        }
        assert_eq!(
            Unavailable::of(&Status::unavailable("no store node leads")),
            None
        );

        let mut later = Status::unavailable("any text");
        later
            .metadata_mut()
            .insert(METADATA_KEY, AsciiMetadataValue::from_static("new"));
        assert_eq!(Unavailable::of(&later), Some(Unavailable::OutcomeUnknown));
    }
}

//! Why a store node returned `UNAVAILABLE`, as a code in the response metadata. Clients use it to decide whether to retry.

use tonic::Status;
use tonic::metadata::AsciiMetadataValue;

/// The metadata key that carries the leader's address in a redirect.
pub const LEADER_METADATA: &str = "leasehold-leader";

const METADATA_KEY: &str = "leasehold-reason";

// Releases up to 0.2.0 neither send nor read the code, and rely on these phrases. The store's messages must keep them, or
// a released client could repeat a change.
const ELECTION_PREFIXES: [&str; 3] = [
    "no store node leads",
    "the store's leader changes",
    "the store nodes did not agree in time",
];
const OUTCOME_UNKNOWN_PHRASES: [&str; 2] = ["look before asking again", "this store node stops"];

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
        debug_assert_eq!(
            Self::of(&status),
            Some(self),
            "released clients would misread {status}"
        );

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
            None => Self::from_released(status.message()),
        }
    }

    /// Classifies the message of a release that sends no code.
    fn from_released(text: &str) -> Option<Self> {
        if OUTCOME_UNKNOWN_PHRASES
            .iter()
            .any(|phrase| text.contains(phrase))
        {
            return Some(Self::OutcomeUnknown);
        }

        ELECTION_PREFIXES
            .iter()
            .any(|prefix| text.starts_with(prefix))
            .then_some(Self::Election)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_code_takes_precedence_over_the_text() {
        let election = ELECTION_PREFIXES[0];
        let unknown = OUTCOME_UNKNOWN_PHRASES[0];
        for (reason, text, other) in [
            (Unavailable::Election, election, unknown),
            (Unavailable::OutcomeUnknown, unknown, election),
        ] {
            let sent = reason.status(text);
            let reworded = Status::with_metadata(sent.code(), other, sent.metadata().clone());
            assert_eq!(Unavailable::of(&reworded), Some(reason));
        }
    }
}

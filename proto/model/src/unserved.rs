//! How frontends and the store compare the records of clients that got no lease.

use std::time::Duration;

use leasehold_proto::v1::{UnservedClient, UnservedReason};

use crate::search::{Field, Identifiers, Match, Needle};

/// How long a reason takes precedence over a later one that [`is_passing`].
pub const PASSING_FOR: Duration = Duration::from_secs(30);

/// Whether a reason may hide the real one. A refused client keeps asking, and so meets these too. One that cannot keep
/// its lease asks for another.
#[must_use]
pub const fn is_passing(reason: UnservedReason) -> bool {
    matches!(
        reason,
        UnservedReason::RateLimit
            | UnservedReason::LookupPending
            | UnservedReason::NoFreeRange
            | UnservedReason::NotReady
            | UnservedReason::NotOnLink
            | UnservedReason::LeaseNotRenewed
    )
}

#[must_use]
pub fn best_match(needle: &Needle, client: &UnservedClient) -> Option<Match> {
    if client.link.eq_ignore_ascii_case(needle.text()) {
        return Some(Match::exact(Field::Link));
    }
    needle.best_match(&Identifiers::of_unserved(client))
}

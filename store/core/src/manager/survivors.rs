//! R11: gives running frontends a head start at a new leader.
//!
//! A frontend that has just started cannot tell whether the store has lost data, and would assign addresses from the
//! first range that it is granted. Its proposals are therefore held briefly, until the others have connected.

use super::connection::Token;
use crate::machine::Command;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, LogIndex};
use std::collections::BTreeSet;

/// This leader's contact with frontends since it took over.
#[derive(Debug, Default)]
pub(super) struct Survivors {
    /// When the head start ends at the latest.
    pub(super) wait_until: Option<LocalTime>,
    /// The last entry of the earlier leaders.
    pub(super) inherited: LogIndex,
    /// The frontends that have sent a Hello during the head start.
    pub(super) seen: BTreeSet<FrontendId>,
    pub(super) welcomed: BTreeSet<FrontendId>,
    pub(super) held: Vec<(Token, Command)>,
}

impl Survivors {
    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        if self.held.is_empty() {
            None
        } else {
            self.wait_until
        }
    }
}

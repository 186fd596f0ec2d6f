//! R11: gives running frontends a head start at a new leader.
//!
//! A frontend that has just started cannot tell whether the store has lost data, and would assign addresses from the
//! first range that it is granted. Its proposals are therefore held briefly, until the others have connected.

use super::connection::Token;
use crate::machine::{Command, Machine};
use leasehold_model::session::PreviousSession;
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
    /// False for the first leader of a new or restored cluster.
    pub(super) has_inherited_sessions: bool,
    /// The frontends that have sent a Hello during the head start.
    pub(super) seen: BTreeSet<FrontendId>,
    /// The frontends that this leader has sent a Welcome, and that can therefore have seen its entries.
    pub(super) welcomed: BTreeSet<FrontendId>,
    /// The proposals that wait for the end of the head start, in order.
    pub(super) held: Vec<(Token, Command)>,
}

impl Survivors {
    /// Whether a frontend with this earlier session must wait, because it would not notice that the store has lost data.
    pub(super) fn must_precede(
        &self,
        session: Option<&PreviousSession>,
        machine: &Machine,
    ) -> bool {
        let Some(session) = session else {
            return true;
        };

        // A frontend of a replaced cluster knows nothing of this one's log. Right after the restore it goes first all the
        // same, because the others are waiting for its handover.
        let is_latecomer = session.cluster != machine.cluster_id() && self.has_inherited_sessions;
        session.network_version == 0 || is_latecomer
    }

    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        if self.held.is_empty() {
            None
        } else {
            self.wait_until
        }
    }
}

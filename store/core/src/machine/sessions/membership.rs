//! Frontend membership: configured frontends, and removed ones that may still have leases to report.
//!
//! A frontend may assign leases before it learns of its removal. To avoid duplicates, the store accepts its updates
//! until it has acknowledged the removal, after all its earlier updates, or has fully expired (R4). After that it can
//! change nothing and blocks nothing. Its autonomy is not extended, so the wait always ends.

use super::Session;
use crate::machine::Machine;
use crate::machine::command::FORMAT_MEMBERSHIP;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::{Duid, Epoch, FrontendId, LogIndex, RelationshipId};
use leasehold_proto::v1;
use std::collections::BTreeMap;

/// The frontends that may know a relationship's leases: current partners, and former ones until they acknowledge
/// their removal.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::machine) struct Members {
    /// The log index at which each frontend was removed, or `None` for a current partner.
    pub(in crate::machine) frontends: BTreeMap<FrontendId, Option<LogIndex>>,
    /// The log index at which each current partner joined.
    pub(in crate::machine) joined: BTreeMap<FrontendId, LogIndex>,
    /// For each former partner, the log index by which it had reported everything and owned no range here. It is
    /// dropped once its sessions acknowledge that index.
    pub(in crate::machine) settled: BTreeMap<FrontendId, LogIndex>,
    /// The name and server DUID of a removed relationship, reused if it is added again.
    pub(in crate::machine) former: Option<(String, Duid)>,
}

impl Members {
    pub(in crate::machine) fn to_row(&self, id: RelationshipId) -> v1::RelationshipRow {
        let members = self.frontends.iter().map(|(frontend, left)| v1::Member {
            frontend: frontend.as_str().to_owned(),
            left_index: left.unwrap_or_default().0,
            joined_index: self.joined.get(frontend).copied().unwrap_or_default().0,
            settled_index: self.settled.get(frontend).copied().unwrap_or_default().0,
        });
        let (former_name, former_server_duid) = match &self.former {
            Some((name, duid)) => (name.clone(), duid.as_bytes().to_vec()),
            None => Default::default(),
        };
        v1::RelationshipRow { id: id.0, members: members.collect(), former_name, former_server_duid }
    }

    pub(in crate::machine) fn from_row(row: &v1::RelationshipRow) -> Result<Self, String> {
        let mut members = Self::default();
        if !row.former_name.is_empty() {
            let duid = Duid::new(&row.former_server_duid).map_err(|e| e.to_string())?;
            members.former = Some((row.former_name.clone(), duid));
        }
        for member in &row.members {
            let frontend = FrontendId::new(&member.frontend).map_err(|e| e.to_string())?;
            let left = (member.left_index != 0).then_some(LogIndex(member.left_index));
            if left.is_none() {
                members.joined.insert(frontend.clone(), LogIndex(member.joined_index));
            }
            if member.settled_index != 0 {
                members.settled.insert(frontend.clone(), LogIndex(member.settled_index));
            }
            members.frontends.insert(frontend, left);
        }
        Ok(members)
    }
}

impl Machine {
    /// Whether a frontend is a partner, or a former one that may still have leases to report.
    pub(in crate::machine) fn is_member(&self, relationship: RelationshipId, frontend: &FrontendId) -> bool {
        self.relationships.get(&relationship).is_some_and(|m| m.frontends.contains_key(frontend))
    }

    /// Whether a frontend is listed in a relationship or under `[auto]`. Always true before the first configuration,
    /// when there is no secret to protect.
    #[must_use]
    pub fn is_configured(&self, frontend: &FrontendId) -> bool {
        let Some(network) = &self.network else { return true };
        let is_in_auto = || {
            let auto = self.written.as_ref().and_then(|written| written.auto.as_ref());
            auto.is_some_and(|auto| auto.frontends.iter().any(|name| name == frontend.as_str()))
        };
        network.relationships.iter().any(|r| r.has_partner(frontend)) || is_in_auto()
    }

    /// Whether a frontend may have a session. Opening one (`Epoch::NONE`) requires it to be configured. A removed
    /// frontend may keep its session while it may have promises to report.
    ///
    /// A certificate alone is not enough, because a session receives leases and the Reconfigure secret. Limitation:
    /// refusing a frontend does not close its session, so reservations may wait for it as after a crash.
    #[must_use]
    pub fn admits(&self, frontend: &FrontendId, epoch: Epoch) -> bool {
        self.is_configured(frontend)
            || self.sessions.get(&epoch).is_some_and(|session| self.has_unreported(session))
    }

    /// Whether a session may have unreported promises in a relationship that its frontend has left.
    fn has_unreported(&self, session: &Session) -> bool {
        if session.closed {
            return false;
        }
        let relationships = self.relationships.iter().filter(|(_, members)| {
            members
                .frontends
                .get(&session.frontend)
                .copied()
                .flatten()
                .is_some_and(|left| session.acked_index < left)
        });
        relationships.map(|(id, _)| *id).any(|relationship| !self.is_fully_expired_in(relationship, session))
    }

    /// Whether a session has fully expired for all leases of a relationship.
    pub(in crate::machine) fn is_fully_expired_in(
        &self,
        relationship: RelationshipId,
        session: &Session,
    ) -> bool {
        let mut pools = self.pools.values().filter(|p| p.pool.relationship == relationship);
        pools.all(|p| self.is_fully_expired(session, p, self.leases.acked_until_max()))
    }

    /// Drops a former partner that owns no ranges and has reported everything, once it has acknowledged its remaining
    /// events. It then receives no more events for the relationship, and only its other pools determine its autonomy.
    /// Returns whether this is complete.
    pub(in crate::machine) fn forget_partner(
        &mut self,
        relationship: RelationshipId,
        frontend: &FrontendId,
    ) -> bool {
        if self.format < FORMAT_MEMBERSHIP {
            return true;
        }
        let applied = self.applied;
        let Some(members) = self.relationships.get(&relationship) else { return true };
        let Some(settled) = members.settled.get(frontend).copied() else {
            if let Some(members) = self.relationships.get_mut(&relationship) {
                members.settled.insert(frontend.clone(), applied);
            }
            return false;
        };
        let mut sessions = self.sessions.values().filter(|session| session.frontend == *frontend);
        let may_read =
            |s: &Session| !s.closed && s.acked_index < settled && !self.is_fully_expired_in(relationship, s);
        if sessions.any(may_read) {
            return false;
        }
        if let Some(members) = self.relationships.get_mut(&relationship) {
            members.frontends.remove(frontend);
            members.settled.remove(frontend);
        }
        // Ended leases no longer wait for this frontend, and its sessions' deadlines change with its pools.
        self.rescan_relationship(relationship);
        self.schedule_sessions();
        true
    }

    /// Whether a session's updates are accepted for a relationship: its frontend is a partner, or the session has not
    /// yet acknowledged its removal.
    pub(in crate::machine) fn may_report(&self, relationship: RelationshipId, session: &Session) -> bool {
        let member = self.relationships.get(&relationship).and_then(|m| m.frontends.get(&session.frontend));
        member.is_some_and(|left| {
            left.is_none_or(|left| session.acked_index < left || self.format < FORMAT_MEMBERSHIP)
        })
    }

    /// Whether a session may know a lease. Leases created after its frontend left do not count, because the session
    /// receives the removal first.
    pub(in crate::machine) fn may_know(
        &self,
        relationship: RelationshipId,
        session: &Session,
        lease: &Lease,
    ) -> bool {
        self.left_at(relationship, session).is_none_or(|left| lease.created <= left)
    }

    /// The log index at which a session's frontend left a relationship.
    pub(in crate::machine) fn left_at(
        &self,
        relationship: RelationshipId,
        session: &Session,
    ) -> Option<LogIndex> {
        let members = self.relationships.get(&relationship).filter(|_| self.format >= FORMAT_MEMBERSHIP)?;
        members.frontends.get(&session.frontend).copied().flatten()
    }

    /// Whether the configuration allows extending a session's autonomy.
    pub(in crate::machine) fn is_extendable(&self, session: &Session) -> bool {
        self.format < FORMAT_MEMBERSHIP || self.is_configured(&session.frontend)
    }
}

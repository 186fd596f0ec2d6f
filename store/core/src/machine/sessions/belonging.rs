//! Which frontends belong to the cluster: those that the configuration names, and those that left it and still have
//! something to tell.
//!
//! A frontend may have promised leases before it read that it left the configuration. The store takes its updates until
//! the frontend has acknowledged that it left, after all its own earlier updates, or is dead for certain (R4).
//! Otherwise an address could get a second owner. From then on the frontend changes nothing, and nothing waits for it.
//! The store does not extend its autonomy, so the wait ends whatever the frontend does.

use super::Session;
use crate::machine::Machine;
use crate::machine::command::FORMAT_BELONGING;
use leasehold_proto::lease::Lease;
use leasehold_proto::v1;
use leasehold_proto::words::{Duid, Epoch, FrontendId, LogIndex, RelationshipId};
use std::collections::BTreeMap;

/// The frontends whose sessions may know a relationship's leases: the present partners, and those that left until their
/// sessions have acknowledged this.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(in crate::machine) struct Members {
    /// `None`: the frontend is a partner now. Otherwise the log index of the configuration that removed it.
    pub(in crate::machine) frontends: BTreeMap<FrontendId, Option<LogIndex>>,
    /// For each present partner: the log index of the configuration that made it one.
    pub(in crate::machine) joined: BTreeMap<FrontendId, LogIndex>,
    /// For each frontend that left: the log index at which it had told everything and owned no range here. The store
    /// forgets the frontend once its sessions have acknowledged that index.
    pub(in crate::machine) settled: BTreeMap<FrontendId, LogIndex>,
    /// The name and server DUID of a relationship that was taken out. It gets both again when it is put back.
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
    /// Whether a frontend is a partner of a relationship, or left it and may still have something to tell.
    pub(in crate::machine) fn is_member(&self, relationship: RelationshipId, frontend: &FrontendId) -> bool {
        self.relationships.get(&relationship).is_some_and(|m| m.frontends.contains_key(frontend))
    }

    /// Whether the configuration names a frontend, in a relationship or under `[auto]`. Before there is a
    /// configuration, every frontend counts as named: there is no secret to protect yet.
    #[must_use]
    pub fn names(&self, frontend: &FrontendId) -> bool {
        let Some(network) = &self.network else { return true };
        let is_left_to_us = || {
            let auto = self.written.as_ref().and_then(|written| written.auto.as_ref());
            auto.is_some_and(|auto| auto.frontends.iter().any(|name| name == frontend.as_str()))
        };
        network.relationships.iter().any(|r| r.has_partner(frontend)) || is_left_to_us()
    }

    /// Whether a frontend may have a session. It may open a new one (`Epoch::NONE`) only if the configuration names it.
    /// It may also keep an existing session while that session may have promises to tell.
    ///
    /// A certificate alone is not enough, because a session receives leases and the Reconfigure secret. Limitation:
    /// turning a frontend away does not close its session, so reservations may wait for it as after a crash.
    #[must_use]
    pub fn admits(&self, frontend: &FrontendId, epoch: Epoch) -> bool {
        self.names(frontend) || self.sessions.get(&epoch).is_some_and(|session| self.has_untold(session))
    }

    /// Whether a session may have promised something in a relationship that its frontend left, and not yet told the
    /// store.
    fn has_untold(&self, session: &Session) -> bool {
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
        relationships.map(|(id, _)| *id).any(|relationship| !self.is_over_in(relationship, session))
    }

    /// Whether a session is dead for certain for all leases of a relationship.
    pub(in crate::machine) fn is_over_in(&self, relationship: RelationshipId, session: &Session) -> bool {
        let mut pools = self.pools.values().filter(|p| p.pool.relationship == relationship);
        pools.all(|p| self.is_dead(session, p, self.leases.acked_until_max()))
    }

    /// Forgets a frontend that left a relationship, owns nothing there and has told everything, once it has also
    /// acknowledged the events sent to it. It then gets no more events about the relationship's leases, and its
    /// autonomy follows from its other pools alone. Returns whether there is nothing left to do.
    pub(in crate::machine) fn forget_partner(
        &mut self,
        relationship: RelationshipId,
        frontend: &FrontendId,
    ) -> bool {
        if self.format < FORMAT_BELONGING {
            return true;
        }
        let applied = self.applied;
        let Some(members) = self.relationships.get(&relationship) else { return true };
        let Some(settled) = members.settled.get(frontend).copied() else {
            if let Some(members) = self.relationships.change(&relationship) {
                members.settled.insert(frontend.clone(), applied);
            }
            return false;
        };
        let mut sessions = self.sessions.values().filter(|session| session.frontend == *frontend);
        let may_read =
            |s: &Session| !s.closed && s.acked_index < settled && !self.is_over_in(relationship, s);
        if sessions.any(may_read) {
            return false;
        }
        if let Some(members) = self.relationships.change(&relationship) {
            members.frontends.remove(frontend);
            members.settled.remove(frontend);
        }
        // Ended leases need not wait for a frontend that is forgotten. And a session's deadline depends on its
        // pools, which have changed.
        self.look_again_at(relationship);
        self.schedule_sessions();
        true
    }

    /// Whether the store takes a session's updates about leases of a relationship. It does if the session's frontend is
    /// a partner, or was one and the session has not yet acknowledged that it left.
    pub(in crate::machine) fn may_tell(&self, relationship: RelationshipId, session: &Session) -> bool {
        let member = self.relationships.get(&relationship).and_then(|m| m.frontends.get(&session.frontend));
        member.is_some_and(|left| {
            left.is_none_or(|left| session.acked_index < left || self.format < FORMAT_BELONGING)
        })
    }

    /// Whether a session may know a lease. If its frontend left the relationship, later leases do not count: a session
    /// that has read of a later lease has also read that it left.
    pub(in crate::machine) fn may_know(
        &self,
        relationship: RelationshipId,
        session: &Session,
        lease: &Lease,
    ) -> bool {
        self.left_at(relationship, session).is_none_or(|left| lease.born <= left)
    }

    /// The log index at which a session's frontend left a relationship.
    pub(in crate::machine) fn left_at(
        &self,
        relationship: RelationshipId,
        session: &Session,
    ) -> Option<LogIndex> {
        let members = self.relationships.get(&relationship).filter(|_| self.format >= FORMAT_BELONGING)?;
        members.frontends.get(&session.frontend).copied().flatten()
    }

    /// Whether the configuration allows that a session's autonomy is extended.
    pub(in crate::machine) fn is_extendable(&self, session: &Session) -> bool {
        self.format < FORMAT_BELONGING || self.names(&session.frontend)
    }
}

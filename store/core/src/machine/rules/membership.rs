//! Frontend membership: configured frontends, and removed ones that may still have leases to report.
//!
//! A frontend may assign leases before it learns of its removal. To avoid duplicates, the store accepts its updates
//! until it has acknowledged the removal, after all its earlier updates, or has fully expired (R4). After that it can
//! change nothing and blocks nothing. Its autonomy is not extended, so the wait always ends.

use crate::machine::tables::{Cluster, PoolState, PoolTable, Session, SessionTable};
use leasehold_proto::lease::Lease;
use leasehold_proto::types::{FrontendId, LinkId, LogIndex, RelationshipId};

/// Whether a session's updates are accepted for a relationship: its frontend is a partner, or the session has not
/// yet acknowledged its removal.
pub(super) fn may_report(
    cluster: &Cluster,
    sessions: &SessionTable,
    relationship: RelationshipId,
    session: &Session,
) -> bool {
    let member = sessions
        .relationships
        .get(&relationship)
        .and_then(|m| m.frontends.get(&session.frontend));
    member.is_some_and(|left| {
        left.is_none_or(|left| {
            session.acked_index < left || !cluster.format.stops_removed_frontends()
        })
    })
}

/// Whether a session may know a lease. Leases created after its frontend left do not count, because the session
/// receives the removal first.
pub(super) fn may_know(
    cluster: &Cluster,
    sessions: &SessionTable,
    relationship: RelationshipId,
    session: &Session,
    lease: &Lease,
) -> bool {
    left_at(cluster, sessions, relationship, session).is_none_or(|left| lease.created <= left)
}

/// The log index at which a session's frontend left a relationship.
pub(super) fn left_at(
    cluster: &Cluster,
    sessions: &SessionTable,
    relationship: RelationshipId,
    session: &Session,
) -> Option<LogIndex> {
    if !cluster.format.stops_removed_frontends() {
        return None;
    }
    let members = sessions.relationships.get(&relationship)?;
    members.frontends.get(&session.frontend).copied().flatten()
}

/// Whether the leases on a link belong to lines, which are kept apart even if their routers have the
/// same DUID.
pub(super) fn leases_belong_to_lines(cluster: &Cluster, link: LinkId) -> bool {
    cluster.format.keeps_subscribers_apart() && cluster.identify_by(link).is_some()
}

/// Whether the configuration allows extending a session's autonomy.
pub(super) fn is_extendable(cluster: &Cluster, session: &Session) -> bool {
    !cluster.format.stops_removed_frontends() || cluster.is_configured(&session.frontend)
}

/// Whether a frontend is, or recently was, a partner in a relationship that serves `link`.
pub(crate) fn link_concerns(
    cluster: &Cluster,
    sessions: &SessionTable,
    pools: &PoolTable,
    link: LinkId,
    frontend: &FrontendId,
) -> bool {
    relationships_on(cluster, pools, link)
        .any(|relationship| sessions.is_member(relationship, frontend))
}

/// The relationships that serve a link or have a retired pool there, possibly with repetitions.
pub(super) fn relationships_on(
    cluster: &Cluster,
    pools: &PoolTable,
    link: LinkId,
) -> impl Iterator<Item = RelationshipId> {
    let network = if cluster.format.registers_without_pools() {
        cluster.network.as_ref()
    } else {
        None
    };
    let with_pool = pools.on_link(link).map(|p| p.pool.relationship);
    network
        .into_iter()
        .flat_map(move |network| network.relationships_on(link))
        .chain(with_pool)
}

/// The pools whose leases a frontend may know, retired ones included. Only one of several pools with
/// the same limits is listed.
pub(super) fn pools_of<'a>(
    sessions: &'a SessionTable,
    pools: &'a PoolTable,
    frontend: &'a FrontendId,
) -> impl Iterator<Item = &'a PoolState> {
    pools
        .with_distinct_limits()
        .filter(move |p| sessions.is_member(p.pool.relationship, frontend))
}

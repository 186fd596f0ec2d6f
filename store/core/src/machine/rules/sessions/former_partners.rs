//! Reclaims the ranges of a frontend that has left a relationship, then ends its membership.

use super::lifecycle::SessionWriter;
use crate::machine::outcome::Applied;
use crate::machine::rules::deadlines::sessions::is_fully_expired_in;
use crate::machine::rules::ranges::ownership::{Reported, free_ranges, within_budget};
use crate::machine::tables::Session;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex, RangeId, RelationshipId};

/// Drops a former partner that owns no ranges and has reported everything, once it has acknowledged its remaining
/// events. It then receives no more events for the relationship, and only its other pools determine its autonomy.
/// Returns whether this is complete.
fn forget_partner(
    writer: &mut SessionWriter<'_>,
    relationship: RelationshipId,
    frontend: &FrontendId,
) -> bool {
    if !writer.cluster.format.stops_removed_frontends() {
        return true;
    }

    let applied = writer.cluster.applied;
    let Some(members) = writer.sessions.relationships.get(&relationship) else {
        return true;
    };

    // The first call only records the index that its sessions must acknowledge.
    let Some(settled) = members.settled.get(frontend).copied() else {
        if let Some(members) = writer.sessions.relationships.get_mut(&relationship) {
            members.settled.insert(frontend.clone(), applied);
        }
        return false;
    };

    let mut sessions = writer
        .sessions
        .values()
        .filter(|session| session.frontend == *frontend);
    let may_read = |s: &Session| {
        !s.closed
            && s.acked_index < settled
            && !is_fully_expired_in(writer.cluster, writer.pools, writer.leases, relationship, s)
    };
    if sessions.any(may_read) {
        return false;
    }

    if let Some(members) = writer.sessions.relationships.get_mut(&relationship) {
        members.frontends.remove(frontend);
        members.settled.remove(frontend);
    }

    // Ended leases no longer wait for this frontend, and its sessions' deadlines change with its pools.
    writer.leases.rescan_relationship(relationship);
    writer.schedule_sessions();
    true
}

/// Reclaims the ranges of frontends that have acknowledged leaving a relationship, then removes their membership.
pub(crate) fn settle_former_partners(
    writer: &mut SessionWriter<'_>,
    budget: &mut usize,
    out: &mut Applied,
) {
    let former_partners: Vec<_> = writer.sessions.former_partners.iter().cloned().collect();
    for (relationship, frontend) in former_partners {
        let members = writer.sessions.relationships.get(&relationship);
        let since = members.and_then(|m| m.frontends.get(&frontend).copied().flatten());
        let Some(since) = since else {
            writer
                .sessions
                .former_partners
                .remove(&(relationship, frontend));
            continue;
        };

        let mut is_settled = true;
        for epoch in writer.sessions.of_frontend(&frontend) {
            is_settled &= settle_session(writer, relationship, epoch, since, budget, out);
        }
        if is_settled && forget_partner(writer, relationship, &frontend) {
            writer
                .sessions
                .former_partners
                .remove(&(relationship, frontend));
        }
    }
}

/// Frees a session's ranges in a relationship that its frontend left at log index `since`. Returns
/// whether the session owns none there, and can have nothing more to report.
fn settle_session(
    writer: &mut SessionWriter<'_>,
    relationship: RelationshipId,
    epoch: Epoch,
    since: LogIndex,
    budget: &mut usize,
    out: &mut Applied,
) -> bool {
    let Some(session) = writer.sessions.get(&epoch) else {
        return true;
    };
    let has_acked = session.closed || session.acked_index >= since;
    let has_reported = has_acked
        || is_fully_expired_in(
            writer.cluster,
            writer.pools,
            writer.leases,
            relationship,
            session,
        );

    let mut pools = writer.ranges.pools_owned_in(epoch);
    pools.retain(|id| {
        writer
            .pools
            .get(id)
            .is_some_and(|p| p.pool.relationship == relationship)
    });

    let mut owns_ranges = false;
    for pool in pools {
        // R1: until it has acknowledged the removal, the session may still assign from its ranges.
        let first = RangeId { pool, index: 0 };
        if has_acked {
            let owned = writer.ranges.blocks_of(epoch, Some(first));
            for block in within_budget(writer.cluster.format, owned, budget) {
                free_ranges(writer.pools, writer.ranges, block, Reported::All, out);
            }
        }

        owns_ranges |= writer
            .ranges
            .owned_from(epoch, Some(first))
            .next()
            .is_some();
    }
    has_reported && !owns_ranges
}

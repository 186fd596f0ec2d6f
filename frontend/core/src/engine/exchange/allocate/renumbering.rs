//! Decides which leases must make way for another because their pool has `empty_by` (docs/guides/bngs.md).

use super::assignment::is_held;
use super::context::Context;
use crate::engine::leases::{KnownLease, Leases};
use leasehold_proto::types::Prefix;

/// Whether it is this lease's turn to be replaced.
#[inline]
pub(super) fn is_due(cx: &Context<'_, '_>, leases: &Leases, lease: &KnownLease) -> bool {
    if !cx.topology.has_renumbering {
        return false;
    }

    let session = leases.session();
    let (Some(pool), Some(now), Some(unix_ms)) = (
        cx.topology.pool_of(lease.prefix),
        session.cluster_time_at_most(cx.now),
        session.unix_ms(cx.now),
    ) else {
        return false;
    };

    let idle = now.saturating_since(lease.last_contact);
    pool.is_due_to_move(lease.prefix, lease.last_contact, idle, unix_ms)
}

/// Whether the client has moved on to a lease from another pool, which has since been extended without this one. The
/// move is then completed even if `empty_by` has changed, or the client would renew both forever.
#[inline]
pub(super) fn is_replaced(
    cx: &Context<'_, '_>,
    lease: &KnownLease,
    known: &[KnownLease],
    listed: &[Prefix],
) -> bool {
    known.iter().any(|other| {
        other.pool != lease.pool
            && other.last_contact > lease.last_contact
            && listed.contains(&other.prefix)
            && listed.contains(&lease.prefix)
            && is_held(cx, other)
            && !cx.is_excluded_from(other.pool)
            && cx
                .topology
                .pool_of(other.prefix)
                .is_some_and(|pool| !pool.renew_only)
    })
}

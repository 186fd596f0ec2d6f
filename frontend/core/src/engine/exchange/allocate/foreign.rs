//! Recognises leases from other DHCPv6 services on the link (SV-344).

use super::context::Context;
use crate::codec::IaKind;
use crate::engine::exchange::message::listed_prefixes;
use crate::engine::leases::Leases;
use leasehold_proto::types::Prefix;

/// Whether a lease is on-link but not from this service.
pub(super) fn is_foreign(
    cx: &Context<'_, '_>,
    leases: &Leases,
    kind: IaKind,
    prefix: Prefix,
) -> bool {
    !cx.is_off_link(kind, prefix)
        && cx.topology.pool_of(prefix).is_none()
        && leases.records().binding_and_state(prefix).is_none()
        && !leases.records().is_reserved(prefix)
}

/// Whether the client lists a foreign lease. NoBinding would make it abandon the server that assigned that lease.
pub(super) fn lists_foreign_lease(cx: &Context<'_, '_>, leases: &Leases) -> bool {
    cx.message
        .ias
        .iter()
        .any(|ia| listed_prefixes(ia).any(|prefix| is_foreign(cx, leases, ia.kind, prefix)))
}

/// Whether to leave a host's IA to the link's other servers, as for any client. `listed` holds the IA's leases.
pub(super) fn defers_to_other_servers(
    cx: &Context<'_, '_>,
    leases: &Leases,
    kind: IaKind,
    listed: &[Prefix],
) -> bool {
    if !cx.link.other_servers {
        return false;
    }

    if listed.is_empty() {
        !cx.link.rapid_commit && lists_foreign_lease(cx, leases)
    } else {
        listed
            .iter()
            .all(|prefix| is_foreign(cx, leases, kind, *prefix))
    }
}

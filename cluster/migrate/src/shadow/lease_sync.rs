//! Keeps the twin's leases in step with the live server's, so that both handle a client's next message from the same
//! state.

use leasehold_frontend_core::codec::reply::{ServerMessage, ServerMessageKind};
use leasehold_frontend_core::codec::wire::status;
use leasehold_frontend_core::codec::{ClientMessage, IaKind, IaLease, MessageKind};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_store_core::machine::Command;

use super::twin::Twin;

/// The assumed remaining lifetime of a lease that is being released.
const RELEASED_SECS: u32 = 60;

pub(super) fn prefix_of(lease: &IaLease<'_>) -> Option<Prefix> {
    Prefix::containing(lease.bits, lease.len_bits.into()).ok()
}

fn to_imported(
    duid: &[u8],
    (kind, iaid): (IaKind, u32),
    lease: &IaLease<'_>,
    valid_secs: u32,
) -> v1::ImportedLease {
    v1::ImportedLease {
        prefix: prefix_of(lease).map(Into::into),
        kind: v1::IaKind::from(kind).into(),
        duid: duid.to_vec(),
        iaid,
        preferred_lifetime_secs: lease.preferred_secs,
        valid_lifetime_secs: valid_secs,
        left_secs: valid_secs,
        ..Default::default()
    }
}

/// The leases assigned in a Reply.
fn assigned_leases(response: Option<&ServerMessage<'_>>) -> Vec<v1::ImportedLease> {
    let Some(reply) = response.filter(|response| response.kind == ServerMessageKind::Reply) else {
        return Vec::new();
    };

    let all = reply
        .ias
        .iter()
        .flat_map(|ia| ia.leases().map(move |lease| (ia, lease)));
    let duid = reply.client_id.unwrap_or_default();
    all.filter(|(_, lease)| lease.valid_secs > 0)
        .map(|(ia, lease)| to_imported(duid, (ia.kind, ia.iaid), &lease, lease.valid_secs))
        .collect()
}

fn import(twin: &mut Twin, leases: Vec<v1::ImportedLease>) {
    let known = |lease: &v1::ImportedLease| {
        twin.machine
            .lease(leasehold_proto::convert::prefix(lease.prefix.as_ref()?).ok()?)
    };
    twin.learnt += leases.iter().filter(|lease| known(lease).is_none()).count();

    if !leases.is_empty() {
        twin.apply(Command::ImportLeases(v1::ImportLeases {
            leases,
            replace: true,
        }));
    }
}

/// Imports the leases that the client already held, according to the live response. A real cluster would have them
/// from `import leases`.
pub(super) fn before_request(
    twin: &mut Twin,
    message: &ClientMessage<'_>,
    live: &ServerMessage<'_>,
) {
    let listed = message
        .ias
        .iter()
        .flat_map(|ia| ia.leases().map(move |lease| (ia, lease)));
    let duid = message.client_id.unwrap_or_default();
    let mut held: Vec<_> = listed
        .map(|(ia, lease)| to_imported(duid, (ia.kind, ia.iaid), &lease, RELEASED_SECS))
        .collect();

    let is_unknown = |lease: &v1::ImportedLease| {
        let mut same = live
            .ias
            .iter()
            .filter(|ia| (v1::IaKind::from(ia.kind), ia.iaid) == (lease.kind(), lease.iaid));
        same.any(|ia| {
            ia.status
                .is_some_and(|ia_status| ia_status.code == status::NO_BINDING)
        })
    };
    match message.kind {
        MessageKind::Renew | MessageKind::Rebind => {
            let mut kept = assigned_leases(Some(live));
            kept.retain(|lease| {
                held.iter()
                    .any(|listed| (&listed.prefix, listed.iaid) == (&lease.prefix, lease.iaid))
            });
            held = kept;
        }
        MessageKind::Release | MessageKind::Decline => held.retain(|lease| !is_unknown(lease)),
        _ => held.clear(),
    }

    import(twin, held);
}

/// Frees the leases that only the twin assigned, and imports the live server's.
pub(super) fn after_response(
    twin: &mut Twin,
    live: Option<&ServerMessage<'_>>,
    ours: Option<&ServerMessage<'_>>,
) {
    let live = assigned_leases(live);
    let only_ours = assigned_leases(ours)
        .into_iter()
        .filter(|lease| live.iter().all(|theirs| theirs.prefix != lease.prefix));
    for prefix in
        only_ours.filter_map(|lease| leasehold_proto::convert::prefix(lease.prefix.as_ref()?).ok())
    {
        if twin.machine.reservation(prefix).is_none() {
            twin.apply(Command::FreeLease(prefix));
        }
    }

    import(twin, live);
}

//! Keeps the twin's leases those of the live server, so that the next message of a client is judged by the same facts.

use leasehold_frontend::codec::reply::{ServerMessage, ServerMessageKind};
use leasehold_frontend::codec::wire::status;
use leasehold_frontend::codec::{ClientMessage, IaKind, IaLease, MessageKind};
use leasehold_proto::v1;
use leasehold_proto::words::Prefix;
use leasehold_store_core::machine::Command;

use super::twin::Twin;

/// For how long a lease that a client gives back is taken to have lasted yet.
const RELEASED_SECS: u32 = 60;

pub(super) fn prefix_of(lease: &IaLease<'_>) -> Option<Prefix> {
    Prefix::containing(lease.bits, lease.len_bits.into()).ok()
}

fn imported(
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

/// The leases that a Reply promises.
fn promised(answer: Option<&ServerMessage<'_>>) -> Vec<v1::ImportedLease> {
    let Some(reply) = answer.filter(|answer| answer.kind == ServerMessageKind::Reply) else {
        return Vec::new();
    };
    let all = reply.ias.iter().flat_map(|ia| ia.leases().map(move |lease| (ia, lease)));
    let duid = reply.client_id.unwrap_or_default();
    all.filter(|(_, lease)| lease.valid_secs > 0)
        .map(|(ia, lease)| imported(duid, (ia.kind, ia.iaid), &lease, lease.valid_secs))
        .collect()
}

fn import(twin: &mut Twin, leases: Vec<v1::ImportedLease>) {
    let known = |lease: &v1::ImportedLease| {
        twin.machine.lease(leasehold_proto::convert::prefix(lease.prefix.as_ref()?).ok()?)
    };
    twin.learnt += leases.iter().filter(|lease| known(lease).is_none()).count();
    if !leases.is_empty() {
        twin.apply(Command::ImportLeases(v1::ImportLeases { leases, replace: true }));
    }
}

/// Gives the twin the leases that the live server's answer shows the client to have had. A cluster would have them by
/// `import leases`.
pub(super) fn before(twin: &mut Twin, message: &ClientMessage<'_>, live: &ServerMessage<'_>) {
    let named = message.ias.iter().flat_map(|ia| ia.leases().map(move |lease| (ia, lease)));
    let duid = message.client_id.unwrap_or_default();
    let mut had: Vec<_> =
        named.map(|(ia, lease)| imported(duid, (ia.kind, ia.iaid), &lease, RELEASED_SECS)).collect();
    let is_unknown = |lease: &v1::ImportedLease| {
        let mut same =
            live.ias.iter().filter(|ia| (v1::IaKind::from(ia.kind), ia.iaid) == (lease.kind(), lease.iaid));
        same.any(|ia| ia.status.is_some_and(|said| said.code == status::NO_BINDING))
    };
    match message.kind {
        MessageKind::Renew | MessageKind::Rebind => {
            let mut kept = promised(Some(live));
            kept.retain(|lease| {
                had.iter().any(|named| (&named.prefix, named.iaid) == (&lease.prefix, lease.iaid))
            });
            had = kept;
        }
        MessageKind::Release | MessageKind::Decline => had.retain(|lease| !is_unknown(lease)),
        _ => had.clear(),
    }
    import(twin, had);
}

/// Takes back what only the twin has promised, and gives it what the live server has.
pub(super) fn after(twin: &mut Twin, live: Option<&ServerMessage<'_>>, ours: Option<&ServerMessage<'_>>) {
    let live = promised(live);
    let only_ours =
        promised(ours).into_iter().filter(|lease| live.iter().all(|theirs| theirs.prefix != lease.prefix));
    for prefix in only_ours.filter_map(|lease| leasehold_proto::convert::prefix(lease.prefix.as_ref()?).ok())
    {
        if twin.machine.reservation(prefix).is_none() {
            twin.apply(Command::FreeLease(prefix));
        }
    }
    import(twin, live);
}

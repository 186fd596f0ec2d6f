//! RFC 8415 responses (§16, §18.3, §18.4) to features that RFC 9915 made obsolete: IA_TA and unicast (SV-135).
//!
//! They are sent only if `legacy` is configured; otherwise IA_TAs and unicast messages are ignored (V-01, SV-134).
//! Temporary addresses are never leased, and clients may not use unicast without the server's permission.

use crate::codec::wire::{msg, opt};
use crate::codec::{
    ClientMessage, Discard, EncodeError, IaKind, MessageKind, TemporaryIa, Writer, validate,
};
use crate::engine::exchange::allocate::context::Context;
use crate::engine::exchange::allocate::plan::Status;
use crate::engine::exchange::config::topology::Topology;
use smallvec::SmallVec;

/// The IA_TAs to answer. Fails if one is malformed, which drops the message.
pub(crate) fn temporary_ias<'m>(
    message: &ClientMessage<'m>,
) -> Result<SmallVec<TemporaryIa<'m>, 2>, Discard> {
    let ias = message.temporary_ias()?;
    if message.kind == MessageKind::InformationRequest && !ias.is_empty() {
        return Err(Discard::IaInInformationRequest);
    }
    Ok(ias)
}

/// Writes an IA_TA for each one that the client sent, with the only status that applies to it.
pub(crate) fn write(cx: &Context<'_, '_>, out: &mut Writer<'_>) -> Result<(), EncodeError> {
    let status = match cx.message.kind {
        MessageKind::Release | MessageKind::Decline => Status::NO_BINDING,
        MessageKind::Confirm | MessageKind::InformationRequest | MessageKind::AddrRegInform => {
            return Ok(());
        }
        _ => Status::none_available(IaKind::Na),
    };

    for ia in cx.temporary {
        out.begin_option(opt::IA_TA)?;
        out.raw(&ia.iaid.to_be_bytes())?;
        out.status_code(status.code, status.text)?;
        out.end_option()?;
    }
    Ok(())
}

/// The server DUID for answering a unicast message with UseMulticast, or the reason to drop the message.
pub(crate) fn unicast_server_duid<'m>(
    topology: &Topology,
    message: &ClientMessage<'m>,
) -> Result<&'m [u8], Discard> {
    match message.kind {
        MessageKind::Request | MessageKind::Renew | MessageKind::Release | MessageKind::Decline
            if topology.network().legacy => {}
        _ => return Err(Discard::UnicastDestination),
    }

    validate(message)?;
    message
        .server_id
        .filter(|duid| topology.own_server_with_duid(duid).is_some())
        .ok_or(Discard::OtherServer)
}

/// Writes a Reply with only the identifiers and UseMulticast.
pub(crate) fn write_use_multicast(
    message: &ClientMessage<'_>,
    server_duid: &[u8],
    out: &mut Writer<'_>,
) -> Result<(), EncodeError> {
    out.message(msg::REPLY, message.transaction_id)?;
    if let Some(client_id) = message.client_id {
        out.option(opt::CLIENT_ID, client_id)?;
    }
    out.option(opt::SERVER_ID, server_duid)?;
    out.status_code(Status::USE_MULTICAST.code, Status::USE_MULTICAST.text)
}

//! Confirm: checks whether addresses are appropriate for the link (RFC 9915 §18.3.3).
//!
//! The result depends only on the configuration, not on any lease (SV-323), so a frontend answers even after its
//! autonomy has ended (FO-911). IA_PDs are ignored (SV-324). A Confirm without addresses, or on a link with unknown
//! prefixes, gets no response (SV-322).

use super::context::{Context, defer_first_copy};
use super::plan::{Plan, Status};
use crate::codec::{Discard, IaKind, TemporaryIa};
use crate::engine::exchange::message::listed_prefixes;
use leasehold_proto::types::Prefix;

pub(super) fn answer(cx: &Context<'_, '_>) -> Result<Plan, Discard> {
    if cx.link.prefixes.is_empty() {
        return Err(Discard::UnknownLinkConfirm);
    }

    let mut status = None;
    for prefix in cx
        .message
        .ias_of(IaKind::Na)
        .flat_map(listed_prefixes)
        .chain(temporary_addresses(cx))
    {
        if cx.is_off_link(IaKind::Na, prefix) {
            defer_first_copy(cx)?;
            status = Some(Status::NOT_ON_LINK);
            break;
        }
        status = Some(Status::SUCCESS);
    }

    if status.is_none() {
        return Err(Discard::ConfirmWithoutAddress);
    }
    Ok(Plan {
        status,
        ..Plan::reply()
    })
}

/// The addresses listed in IA_TAs, except `::`.
fn temporary_addresses<'c>(cx: &'c Context<'_, '_>) -> impl Iterator<Item = Prefix> + 'c {
    cx.temporary
        .iter()
        .flat_map(TemporaryIa::addresses)
        .filter(|bits| *bits != 0)
        .map(Prefix::address)
}

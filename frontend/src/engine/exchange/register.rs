//! Addr-reg-inform: a client registers an address that it chose itself (RFC 9686).
//!
//! Owns the check that the address is on the client's link or in a prefix delegated to the client, and the answer.
//! [`Leases`] knows what is leased, and keeps the registrations. The answer only confirms that the message was heard;
//! it promises nothing. Source: RFC 9686 §4.
//!
//! Limitations: a reserved address cannot be registered, even by its own host. A host identified only by its
//! link-local address cannot register addresses in its reserved prefix. A direct registration keeps the relay data
//! of an earlier relayed one.

use super::context::Context;
use super::plan::{Body, Plan};
use crate::codec::wire::{msg, opt};
use crate::codec::{Discard, EncodeError, Writer};
use crate::engine::leases::{Leases, NoRegistration, RegistrationOutcome};
use leasehold_proto::time::Lifetime;
use leasehold_proto::words::Prefix;

/// Records a registration and plans the Addr-reg-reply.
pub(super) fn answer(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    let told = cx.message.registration.ok_or(Discard::RegistrationAddress)?;
    if !cx.link.register_addresses {
        return Err(Discard::RegistrationOff);
    }
    let address = Prefix::address(told.address);
    if !cx.link.prefixes.iter().any(|on_link| on_link.contains(address))
        && !cx.host.is_some_and(|host| host.fixed.iter().any(|fixed| fixed.contains(address)))
        && !leases.is_in_prefix_of(cx.link.id, cx.duid, told.address)
    {
        leases.note_registration(RegistrationOutcome::OffLink, told.address, cx.link.id);
        return Err(Discard::RegistrationOffLink);
    }
    let link = (cx.link.id, cx.limits.unwrap_or(&cx.link.limits));
    let valid = Lifetime::from_wire(told.valid_secs);
    leases.register(cx.now, link, cx.duid, told.address, valid, cx.extra()).map_err(
        |reason| match reason {
            NoRegistration::Leased => Discard::RegistrationLeased,
            NoRegistration::TooMany => Discard::TooManyRegistrations,
            NoRegistration::NotNow => Discard::RegistrationNotNow,
        },
    )?;
    Ok(Plan { message_type: msg::ADDR_REG_REPLY, body: Body::Registration, ..Plan::reply() })
}

/// Writes the content of an Addr-reg-reply after its identifiers: the option that the client sent, octet for octet.
pub(super) fn write(cx: &Context<'_, '_>, out: &mut Writer<'_>) -> Result<(), EncodeError> {
    match cx.message.registration {
        Some(told) => out.option(opt::IA_ADDR, told.data),
        None => Ok(()),
    }
}

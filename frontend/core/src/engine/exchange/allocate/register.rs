//! Addr-reg-inform: registers a self-assigned address (RFC 9686 §4).
//!
//! The address must be on the client's link or in a prefix delegated to it. [`Leases`] checks for conflicts and
//! stores the registration. The reply only confirms receipt and promises nothing.
//!
//! Limitations: a reserved address cannot be registered, even by its own host. A host identified only by its
//! link-local address cannot register addresses in its reserved prefix. A direct registration keeps the relay data of
//! an earlier relayed one.

use super::context::Context;
use super::plan::{Body, Plan};
use crate::codec::wire::msg;
use crate::codec::{Discard, IaKind};
use crate::engine::leases::{Leases, NoRegistration, RegistrationOutcome};
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::Prefix;

/// Records a registration and plans the Addr-reg-reply.
pub(super) fn answer(cx: &Context<'_, '_>, leases: &mut Leases) -> Result<Plan, Discard> {
    let registration = cx
        .message
        .registration
        .ok_or(Discard::RegistrationAddress)?;
    if !cx.link.register_addresses {
        return Err(Discard::RegistrationOff);
    }

    if !is_on_link_or_delegated(cx, leases, registration.address) {
        leases.registration_log().push(
            RegistrationOutcome::OffLink,
            registration.address,
            cx.link.id,
        );
        return Err(Discard::RegistrationOffLink);
    }

    let link = (cx.link.id, cx.limits.unwrap_or(&cx.link.limits));
    let valid = Lifetime::from_wire(registration.valid_secs);
    leases
        .register(
            cx.now,
            link,
            cx.duid,
            registration.address,
            valid,
            cx.extra(),
        )
        .map_err(|reason| match reason {
            NoRegistration::Leased => Discard::RegistrationLeased,
            NoRegistration::TooMany => Discard::TooManyRegistrations,
            NoRegistration::Unavailable => Discard::RegistrationNotNow,
        })?;

    Ok(Plan {
        message_type: msg::ADDR_REG_REPLY,
        body: Body::Registration,
        ..Plan::reply()
    })
}

/// Whether an address is in an on-link prefix, or in a prefix that is reserved for the client or delegated to it.
fn is_on_link_or_delegated(cx: &Context<'_, '_>, leases: &Leases, bits: u128) -> bool {
    let address = Prefix::address(bits);

    !cx.link.prefixes.is_empty() && !cx.is_off_link(IaKind::Na, address)
        || cx
            .host
            .is_some_and(|host| host.fixed.iter().any(|fixed| fixed.contains(address)))
        || leases.table().is_in_prefix_of(cx.link.id, cx.duid, bits)
}

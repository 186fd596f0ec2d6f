//! Keeps a fixed lease on one interface of its host at a time (R10).
//!
//! A new DUID or IAID does not imply another interface: firmware and operating system use different ones, and some
//! clients change them at every boot.

use super::context::Context;
use crate::codec::{Ia, MessageKind};
use crate::engine::exchange::admit::host::ClientInterface;
use crate::engine::exchange::admit::line;
use crate::engine::exchange::message::listed_prefixes;
use crate::engine::leases::Leases;
use leasehold_model::host::Host;
use leasehold_proto::types::Prefix;

/// Whether another router with the client's DUID may be using a reserved address or prefix. Routers with a factory DUID
/// have the same IAID too, so only their lines tell them apart.
pub(super) fn is_on_another_line(
    cx: &Context<'_, '_>,
    leases: &Leases,
    host: &Host,
    prefix: Prefix,
) -> bool {
    if !line::is_leased_elsewhere(leases, cx.link, cx.sender(), Some(host), prefix) {
        return false;
    }

    let Some((holder, interface)) = leases.fixed().holder(leases.records(), prefix) else {
        return false;
    };
    let own = ClientInterface::of(cx.sender());
    let has_same_mac = own.is_mac() && own == ClientInterface(interface);
    holder.duid.as_bytes() == cx.duid && !has_same_mac
}

/// Whether another interface of the host may be using a reserved address or prefix.
pub(super) fn is_on_another(
    cx: &Context<'_, '_>,
    leases: &Leases,
    ia: &Ia<'_>,
    host: &Host,
    prefix: Prefix,
    own: ClientInterface,
) -> bool {
    let holder_of = |prefix| Some((prefix, leases.fixed().holder(leases.records(), prefix)?));
    // When a link gains a prefix, a suffix's new address belongs on the interface that has its other addresses.
    let mut same_suffix = host.fixed.iter().copied().filter(|other| {
        prefix.is_address() && other.is_address() && other.bits() << 64 == prefix.bits() << 64
    });
    let Some((prefix, (holder, interface))) =
        holder_of(prefix).or_else(|| same_suffix.find_map(holder_of))
    else {
        // Disconnected partners cannot see each other's choice, so both choose the first hardware address.
        let first = || {
            host.key
                .link_layers()
                .next()
                .and_then(ClientInterface::from_link_layer)
        };
        return host.key.has_several_link_layers()
            && !leases.session().is_connected()
            && first() != Some(own.or_from_duid(cx.duid));
    };

    let other = ClientInterface(interface);
    let is_listed = |one| {
        host.key
            .link_layers()
            .any(|mac| ClientInterface::from_link_layer(mac) == Some(one))
    };

    // If the reservation lists both interfaces, their MAC addresses decide.
    if is_listed(own) && other.is_mac() {
        if is_listed(other) {
            return own != other;
        }
        // The holder does not match the reservation, even through its DUID, so its hardware was replaced.
        if !is_listed(ClientInterface::UNKNOWN.or_from_duid(holder.duid.as_bytes())) {
            return false;
        }
    }

    if holder.duid.as_bytes() == cx.duid {
        // The same IA may return with a new random MAC address.
        if cx
            .message
            .ias_of(ia.kind)
            .any(|ia| ia.iaid == holder.iaid.0)
        {
            return false;
        }

        // A router may have a new IAID and address after a restart, and a port has only one router.
        if host.key.is_port() && cx.message.kind != MessageKind::Renew {
            return false;
        }

        // Imported leases and pool leases have no interface. An IA that renews a different lease has not just booted.
        if other == ClientInterface::UNKNOWN {
            return cx.message.kind == MessageKind::Renew
                && listed_prefixes(ia).all(|listed| listed != prefix);
        }

        // An opaque link-local address cannot be compared with a MAC address.
        if own.is_mac() == other.is_mac() {
            return own != other;
        }

        // If a reboot had replaced the holder's IA, the client would not be renewing.
        if cx.message.kind == MessageKind::Renew {
            return true;
        }
    }

    host.key.has_several_link_layers()
        && own.or_from_duid(cx.duid) != other.or_from_duid(holder.duid.as_bytes())
}

//! Finds the interfaces that belong to a VRF. Their datagrams reach only a socket that is bound to that VRF.

use std::collections::BTreeMap;
use std::io;
use std::num::NonZeroU32;

use netlink_packet_core::{Nla as _, NlasIterator};
use netlink_packet_route::RouteNetlinkMessage;
use netlink_packet_route::link::{LinkAttribute, LinkMessage};

use super::netlink::Netlink;

/// The index of each member's VRF, by the member's index.
pub(super) fn members() -> io::Result<BTreeMap<u32, NonZeroU32>> {
    let mut members = BTreeMap::new();
    Netlink::open()?.dump(
        RouteNetlinkMessage::GetLink(LinkMessage::default()),
        |message| {
            if let RouteNetlinkMessage::NewLink(link) = message
                && let Some(vrf) = vrf_of(&link)
            {
                members.insert(link.header.index, vrf);
            }
        },
    )?;
    Ok(members)
}

fn vrf_of(link: &LinkMessage) -> Option<NonZeroU32> {
    let controller = link
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            LinkAttribute::Controller(index) => NonZeroU32::new(*index),
            _ => None,
        })?;

    // The library's decoders for every kind of link are not compiled, because only this name is needed.
    let info = link
        .attributes
        .iter()
        .find_map(|attribute| match attribute {
            LinkAttribute::Other(other)
                if other.kind() & !netlink_packet_core::NLA_F_NESTED == libc::IFLA_LINKINFO =>
            {
                Some(other.value())
            }
            _ => None,
        })?;
    let mut fields = NlasIterator::new(info).ok()?;
    let is_vrf =
        fields.any(|field| field.kind() == libc::IFLA_INFO_SLAVE_KIND && field.value() == b"vrf\0");
    is_vrf.then_some(controller)
}

//! Reads and changes the kernel's IPv6 routes. The calls block, and take microseconds per route.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv6Addr;

use leasehold_frontend::io::netlink::Netlink;
use leasehold_proto::types::Prefix;
use netlink_packet_core::{NLM_F_CREATE, NLM_F_REPLACE};
use netlink_packet_route::route::{
    RouteAddress, RouteAttribute, RouteFlags, RouteMessage, RouteNextHop, RouteNextHopAttribute,
    RouteNextHopFlags, RouteType,
};
use netlink_packet_route::{AddressFamily, RouteNetlinkMessage};
use nix::net::if_::{if_nameindex, if_nametoindex};

use super::table::{Change, Hop};

/// The table, protocol number and metric of a route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) table: u32,
    pub(super) protocol: u8,
    pub(super) metric: u32,
}

#[derive(Debug)]
pub(super) struct Route {
    pub(super) owner: Owner,
    /// The first path that has a gateway, preferring those that are up.
    pub(super) hop: Option<Hop>,
    pub(super) is_up: bool,
}

/// Lists the wanted routes by destination, except the default route. Of several, the one with the lowest metric wins.
pub(super) fn list(is_wanted: impl Fn(Owner) -> bool) -> io::Result<BTreeMap<Prefix, Route>> {
    let interfaces = if_nameindex()?;
    let names = interfaces
        .iter()
        .map(|found| (found.index(), found.name().to_string_lossy().into_owned()));
    let names = BTreeMap::from_iter(names);

    let mut routes = BTreeMap::<Prefix, Route>::new();
    Netlink::open()?.dump(RouteNetlinkMessage::GetRoute(empty_message()), |message| {
        if let RouteNetlinkMessage::NewRoute(message) = message
            && let Some((prefix, route)) = read(&message, &names)
            && is_wanted(route.owner)
            && routes
                .get(&prefix)
                .is_none_or(|other| route.owner.metric < other.owner.metric)
        {
            routes.insert(prefix, route);
        }
    })?;
    Ok(routes)
}

fn empty_message() -> RouteMessage {
    let mut message = RouteMessage::default();
    message.header.address_family = AddressFamily::Inet6;
    message
}

/// One next hop of a route.
#[derive(Default)]
struct Path {
    gateway: Option<Ipv6Addr>,
    interface_index: u32,
    is_up: bool,
}

fn read(message: &RouteMessage, names: &BTreeMap<u32, String>) -> Option<(Prefix, Route)> {
    let header = &message.header;
    let mut owner = Owner {
        table: header.table.into(),
        protocol: header.protocol.into(),
        metric: 0,
    };
    let mut destination = None;
    let mut paths = vec![Path {
        is_up: !header
            .flags
            .intersects(RouteFlags::Dead | RouteFlags::LinkDown),
        ..Path::default()
    }];

    for attribute in &message.attributes {
        match attribute {
            RouteAttribute::Destination(RouteAddress::Inet6(address)) => {
                destination = Some(*address)
            }
            RouteAttribute::Gateway(RouteAddress::Inet6(address)) => {
                paths[0].gateway = Some(*address)
            }
            RouteAttribute::Oif(index) => paths[0].interface_index = *index,
            RouteAttribute::MultiPath(hops) => paths.extend(hops.iter().map(read_path)),
            RouteAttribute::Priority(metric) => owner.metric = *metric,
            RouteAttribute::Table(table) => owner.table = *table,
            _ => {}
        }
    }

    let best = paths
        .iter()
        .filter(|path| path.gateway.is_some())
        .min_by_key(|path| !path.is_up);
    let hop = best.and_then(|path| {
        Some(Hop {
            via: path.gateway?,
            interface: names.get(&path.interface_index).cloned(),
        })
    });
    let is_up = best.is_some_and(|path| path.is_up);

    let prefix = Prefix::containing(
        destination?.to_bits(),
        header.destination_prefix_length.into(),
    )
    .ok()?;
    Some((prefix, Route { owner, hop, is_up }))
}

fn read_path(hop: &RouteNextHop) -> Path {
    let gateway = hop.attributes.iter().find_map(|attribute| match attribute {
        RouteNextHopAttribute::Gateway(RouteAddress::Inet6(address)) => Some(*address),
        _ => None,
    });
    Path {
        gateway,
        interface_index: hop.interface_index,
        is_up: !hop
            .flags
            .intersects(RouteNextHopFlags::Dead | RouteNextHopFlags::LinkDown),
    }
}

/// Replaces a prefix's route, or removes it.
pub(super) fn change(
    netlink: &mut Netlink,
    owner: Owner,
    (prefix, hop): &Change,
) -> io::Result<()> {
    let mut message = empty_message();
    message.header.destination_prefix_length = prefix.len_bits();
    message.header.protocol = owner.protocol.into();
    message.header.kind = RouteType::Unicast;
    message.attributes = vec![
        RouteAttribute::Destination(RouteAddress::Inet6(prefix.ip())),
        RouteAttribute::Table(owner.table),
        RouteAttribute::Priority(owner.metric),
    ];

    let Some(hop) = hop else {
        return match netlink.change(RouteNetlinkMessage::DelRoute(message), 0) {
            // The kernel has dropped it with its interface.
            Err(error) if error.raw_os_error() == Some(libc::ESRCH) => Ok(()),
            result => result,
        };
    };

    message
        .attributes
        .push(RouteAttribute::Gateway(RouteAddress::Inet6(hop.via)));
    if let Some(name) = &hop.interface {
        message
            .attributes
            .push(RouteAttribute::Oif(if_nametoindex(name.as_str())?));
    }
    netlink.change(
        RouteNetlinkMessage::NewRoute(message),
        NLM_F_CREATE | NLM_F_REPLACE,
    )
}

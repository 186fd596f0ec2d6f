//! Derives a joining node's address and interfaces from this machine.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener, ToSocketAddrs, UdpSocket};

use leasehold_common::exit::Failure;
use leasehold_config::address::is_loopback;
use leasehold_model::network::Link;
use leasehold_proto::types::Prefix;

use super::arguments::JoinCommand;
use crate::setup::address::{STORE_PORT, listen_address, local_addresses};

/// Chooses a new store node's address, and checks that the node can use it.
pub(super) fn store_address(given: Option<String>, stores: &[String]) -> Result<String, Failure> {
    let unusable = |why: String| {
        Failure::usage(format!(
            "{why}; set this node's address with --address HOST[:PORT]"
        ))
    };
    let address =
        given.or_else(|| Some(SocketAddr::new(source_address(stores)?, STORE_PORT).to_string()));
    let address = address
        .ok_or_else(|| unusable(format!("cannot resolve or reach {}", stores.join(", "))))?;

    if is_loopback(&address) && !stores.iter().all(|store| is_loopback(store)) {
        return Err(unusable(format!(
            "the other store nodes cannot reach {address}"
        )));
    }
    address
        .to_socket_addrs()
        .map(drop)
        .map_err(|error| unusable(format!("cannot resolve {address}: {error}")))?;
    let listen = listen_address(&address);
    TcpListener::bind(listen)
        .map_err(|error| unusable(format!("cannot listen on {listen}: {error}")))?;

    Ok(address)
}

/// Connecting a UDP socket selects a route without sending anything.
fn source_address(stores: &[String]) -> Option<IpAddr> {
    stores
        .iter()
        .flat_map(ToSocketAddrs::to_socket_addrs)
        .flatten()
        .find_map(|store| {
            let any: IpAddr = if store.is_ipv4() {
                Ipv4Addr::UNSPECIFIED.into()
            } else {
                Ipv6Addr::UNSPECIFIED.into()
            };
            let socket = UdpSocket::bind((any, 0)).ok()?;
            socket
                .connect(store)
                .and_then(|()| socket.local_addr())
                .ok()
                .map(|local| local.ip())
        })
}

/// Returns a new frontend's client interfaces, each with the value of its `link` key.
pub(super) fn attached_interfaces(command: &JoinCommand, links: &[Link]) -> Vec<(String, String)> {
    let local = local_addresses();
    let mut on_link = BTreeMap::<String, String>::new();
    for (interface, address, _) in &local {
        let contains = |prefix: &Prefix| prefix.contains(Prefix::address(address.to_bits()));
        if let Some(link) = links.iter().find(|link| link.prefixes.iter().any(contains)) {
            on_link.insert(interface.clone(), link.name.clone());
        }
    }
    if command.interface.is_empty() && command.relay_interface.is_none() {
        return on_link.into_iter().collect();
    }

    let mut given = BTreeMap::new();
    for interface in &command.interface {
        let name = interface.as_str();
        let link = match links {
            // `*` only works on an interface that has an address on the link. Like `leasehold init`, accept one
            // without an address, by naming the only link.
            [only] if !interface.is_pattern() && local.iter().all(|(other, ..)| other != name) => {
                only.name.as_str()
            }
            _ => on_link.get(name).map_or("*", String::as_str),
        };
        given.insert(name.to_owned(), link.to_owned());
    }
    given.into_iter().collect()
}

//! Single relayed messages, for measurements that cannot use the load generator.

use std::net::Ipv6Addr;

use leasehold_frontend_core::codec::wire::{msg, opt};

pub(crate) fn option(code: u16, data: &[u8]) -> Vec<u8> {
    [&code.to_be_bytes(), &u16::try_from(data.len()).unwrap_or(u16::MAX).to_be_bytes(), data].concat()
}

/// A message in a Relay-forward. The client's number determines the transaction id and peer-address.
pub(crate) fn relayed(link_address: Ipv6Addr, kind: u8, client: u32, options: &[u8]) -> Vec<u8> {
    let message =
        [&[kind], &client.to_be_bytes()[1..], &option(opt::ELAPSED_TIME, &[0; 2]), options].concat();
    let peer = Ipv6Addr::from_bits(0xfe80 << 112 | u128::from(client + 1));
    [
        &[msg::RELAY_FORWARD, 0],
        &link_address.octets()[..],
        &peer.octets(),
        &option(opt::RELAY_MESSAGE, &message),
    ]
    .concat()
}

/// A Solicit for an address.
pub(crate) fn solicit(link_address: Ipv6Addr, client: u32) -> Vec<u8> {
    let duid = [&[0, 3, 0, 1, 2, 0], &client.to_be_bytes()[..]].concat();
    let options = [option(opt::CLIENT_ID, &duid), option(opt::IA_NA, &[0; 12])];
    relayed(link_address, msg::SOLICIT, client, &options.concat())
}

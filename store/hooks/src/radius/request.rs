//! The attributes with which both kinds of request describe a client and its NAS.
//!
//! The whole cluster is one NAS. Servers identify a session by these attributes, and use the source address for a NAS
//! that names none, so nothing here may depend on which node is the leader.

use std::net::Ipv4Addr;

use leasehold_proto::v1;
use sha2::{Digest, Sha256};

use super::config::RadiusConfig;
use super::packet::Attributes;
use crate::event::colon_hex;

pub(super) const USER_NAME: u8 = 1;
pub(super) const CHAP_PASSWORD: u8 = 3;
const NAS_IP_ADDRESS: u8 = 4;
const NAS_PORT: u8 = 5;
pub(super) const REPLY_MESSAGE: u8 = 18;
pub(super) const STATE: u8 = 24;
pub(super) const CLASS: u8 = 25;
const CALLING_STATION_ID: u8 = 31;
const NAS_IDENTIFIER: u8 = 32;
const NAS_PORT_ID: u8 = 87;
const NAS_IPV6_ADDRESS: u8 = 95;
pub(super) const DELEGATED_IPV6_PREFIX: u8 = 123;
pub(super) const FRAMED_IPV6_ADDRESS: u8 = 168;

/// The IPv4 dummy address (RFC 7600), which no other NAS has.
const NAS_ADDRESS: Ipv4Addr = Ipv4Addr::new(192, 0, 0, 8);
const NAS_NAME: &[u8] = b"leasehold";

pub(super) fn value_of(attributes: &Attributes, wanted: u8) -> Option<&[u8]> {
    let (_, value) = attributes.iter().find(|(kind, _)| *kind == wanted)?;
    Some(value)
}

/// A configured attribute replaces the default one, even if it is empty.
pub(super) fn add_default(
    attributes: &mut Attributes,
    config: &RadiusConfig,
    kind: u8,
    value: &[u8],
) {
    if !value.is_empty() && config.attributes.iter().all(|own| own.kind != kind) {
        attributes.push((kind, value.to_vec()));
    }
}

pub(super) fn describe_client(
    config: &RadiusConfig,
    user_name: &[u8],
    client: &v1::HostQuery,
) -> Attributes {
    let station = colon_hex(&client.mac).replace(':', "-");
    let mut attributes = Attributes::new();
    add_default(&mut attributes, config, USER_NAME, user_name);
    add_default(&mut attributes, config, NAS_IDENTIFIER, NAS_NAME);
    add_default(&mut attributes, config, NAS_PORT_ID, client.link.as_bytes());
    add_default(
        &mut attributes,
        config,
        CALLING_STATION_ID,
        station.as_bytes(),
    );

    for own in &config.attributes {
        attributes.extend(own.of(client).map(|value| (own.kind, value)));
    }
    attributes
}

/// Adds the NAS's addresses, and a port that stays the same for a user.
pub(super) fn add_nas(attributes: &mut Attributes, config: &RadiusConfig, login: &[u8]) {
    add_default(attributes, config, NAS_PORT, &Sha256::digest(login)[..4]);
    add_default(attributes, config, NAS_IP_ADDRESS, &NAS_ADDRESS.octets());

    // FreeRADIUS prefers this attribute, and fills it in from an IPv6 source.
    if let Some(&[a, b, c, d]) = value_of(attributes, NAS_IP_ADDRESS) {
        let mapped = Ipv4Addr::new(a, b, c, d).to_ipv6_mapped();
        add_default(attributes, config, NAS_IPV6_ADDRESS, &mapped.octets());
    }

    // A request must have one of these (RFC 2865 §4.1, RFC 3162 §2.1).
    let names = [NAS_IP_ADDRESS, NAS_IPV6_ADDRESS, NAS_IDENTIFIER];
    if !attributes.iter().any(|(kind, _)| names.contains(kind)) {
        attributes.push((NAS_IDENTIFIER, NAS_NAME.to_vec()));
    }
}

//! An independent parser for well-formed DHCPv6 messages that unwraps relay levels (RFC 9915 §8, §9, §21).

use std::net::Ipv6Addr;

use crate::netns::Prefix;

/// Message types (RFC 9915 §7.3).
pub mod kind {
    pub const SOLICIT: u8 = 1;
    pub const REQUEST: u8 = 3;
    pub const CONFIRM: u8 = 4;
    pub const RENEW: u8 = 5;
    pub const REBIND: u8 = 6;
    pub const REPLY: u8 = 7;
    pub const RELEASE: u8 = 8;
    pub const DECLINE: u8 = 9;
    pub const RECONFIGURE: u8 = 10;
    pub const INFORMATION_REQUEST: u8 = 11;
    pub(super) const RELAY_FORWARD: u8 = 12;
    pub(super) const RELAY_REPLY: u8 = 13;
}

/// Status codes (RFC 9915 §21.13).
pub mod status {
    pub const SUCCESS: u16 = 0;
    pub const NOT_ON_LINK: u16 = 4;
}

/// Option codes (RFC 9915 §21).
pub mod option {
    pub(super) const IA_NA: u16 = 3;
    pub(super) const IA_ADDRESS: u16 = 5;
    pub(super) const RELAY_MESSAGE: u16 = 9;
    pub const AUTHENTICATION: u16 = 11;
    pub(super) const STATUS_CODE: u16 = 13;
    pub(super) const RECONFIGURE_MESSAGE: u16 = 19;
    pub const RECONFIGURE_ACCEPT: u16 = 20;
    /// DNS servers (RFC 3646).
    pub const DNS_SERVERS: u16 = 23;
    pub(super) const IA_PD: u16 = 25;
    pub(super) const IA_PREFIX: u16 = 26;
}

/// Type, hop-count, link-address and peer-address.
const RELAY_HEADER_LEN: usize = 34;
/// IAID, T1 and T2.
const IA_HEADER_LEN: usize = 12;

/// An address or prefix in a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Lease {
    /// An address is represented as a /128.
    pub prefix: Prefix,
    pub valid_secs: u32,
}

/// An Authentication option of the Reconfiguration Key Authentication Protocol with HMAC-MD5 (RFC 9915 §20.4, §21.11).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReconfigureAuthentication {
    /// The replay detection value.
    pub replay: u64,
    /// Whether the option carries a key rather than a digest.
    pub is_key: bool,
}

/// A client's or server's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The message type; see [`kind`].
    pub kind: u8,
    pub transaction_id: [u8; 3],
    /// Number of enclosing relay levels.
    pub levels: usize,
    /// The innermost relay's peer-address, which is the client's; `None` without relays.
    pub peer: Option<Ipv6Addr>,
    /// The top-level status code.
    pub status: Option<u16>,
    /// Number of IAs.
    pub ias: usize,
    /// The leases of all its IAs.
    pub leases: Vec<Lease>,
    /// The message type that a Reconfigure requests.
    pub reconfigure_type: Option<u8>,
    /// The Authentication option, if it uses RKAP.
    pub authentication: Option<ReconfigureAuthentication>,
    /// The codes of its options.
    pub options: Vec<u16>,
}

impl Message {
    /// Reads a payload; `None` if it is not a well-formed DHCPv6 message.
    #[must_use]
    pub fn parse(payload: &[u8]) -> Option<Self> {
        let (mut bytes, mut levels, mut peer) = (payload, 0, None);
        while matches!(bytes.first()?, &kind::RELAY_FORWARD | &kind::RELAY_REPLY) {
            let header = bytes.get(..RELAY_HEADER_LEN)?;
            peer = Some(address(header.get(18..34)?)?);
            levels += 1;
            let options = options(bytes.get(RELAY_HEADER_LEN..)?)?;
            bytes = options.iter().find(|(code, _)| *code == option::RELAY_MESSAGE)?.1;
        }
        let (&[kind, x0, x1, x2], body) = bytes.split_first_chunk::<4>()?;
        let mut message = Self {
            kind,
            transaction_id: [x0, x1, x2],
            levels,
            peer,
            status: None,
            ias: 0,
            leases: Vec::new(),
            reconfigure_type: None,
            authentication: None,
            options: Vec::new(),
        };
        for (code, data) in options(body)? {
            message.options.push(code);
            match code {
                option::STATUS_CODE => message.status = Some(u16::from_be_bytes(*data.first_chunk()?)),
                option::RECONFIGURE_MESSAGE => message.reconfigure_type = Some(*data.first()?),
                option::AUTHENTICATION => message.authentication = authentication(data),
                option::IA_NA | option::IA_PD => {
                    message.ias += 1;
                    for (code, data) in options(data.get(IA_HEADER_LEN..)?)? {
                        message.leases.extend(lease(code, data));
                    }
                }
                _ => {}
            }
        }
        Some(message)
    }
}

/// The lease in an option; `None` if the option carries none.
fn lease(code: u16, data: &[u8]) -> Option<Lease> {
    match code {
        option::IA_ADDRESS => Some(Lease {
            prefix: Prefix::host(address(data.get(..16)?)?),
            valid_secs: u32::from_be_bytes(*data.get(20..)?.first_chunk()?),
        }),
        option::IA_PREFIX => Some(Lease {
            prefix: Prefix { address: address(data.get(9..25)?)?, length: *data.get(8)? },
            valid_secs: u32::from_be_bytes(*data.get(4..)?.first_chunk()?),
        }),
        _ => None,
    }
}

/// Layout: protocol 3, algorithm 1, replay detection method 0, replay value, type (1 for a key, 2 for a digest), 16
/// bytes.
fn authentication(data: &[u8]) -> Option<ReconfigureAuthentication> {
    let replay = u64::from_be_bytes(*data.strip_prefix(&[3, 1, 0])?.first_chunk()?);
    let (kind, value) = data.get(11..)?.split_first()?;
    let is_key = match kind {
        1 => true,
        2 => false,
        _ => return None,
    };
    (value.len() == 16).then_some(ReconfigureAuthentication { replay, is_key })
}

/// Splits `bytes` into option codes and data.
fn options(mut bytes: &[u8]) -> Option<Vec<(u16, &[u8])>> {
    let mut found = Vec::new();
    while !bytes.is_empty() {
        let (&[c0, c1, l0, l1], rest) = bytes.split_first_chunk::<4>()?;
        let (data, rest) = rest.split_at_checked(usize::from(u16::from_be_bytes([l0, l1])))?;
        found.push((u16::from_be_bytes([c0, c1]), data));
        bytes = rest;
    }
    Some(found)
}

fn address(bytes: &[u8]) -> Option<Ipv6Addr> {
    Some(Ipv6Addr::from(<[u8; 16]>::try_from(bytes).ok()?))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn option(code: u16, data: &[u8]) -> Vec<u8> {
        let length = u16::try_from(data.len()).unwrap();
        [&code.to_be_bytes()[..], &length.to_be_bytes(), data].concat()
    }

    fn ia(code: u16, leases: &[u8]) -> Vec<u8> {
        option(code, &[&[0; IA_HEADER_LEN][..], leases].concat())
    }

    #[test]
    fn leases_and_the_status_are_read_through_two_relays() {
        let held: Ipv6Addr = "2001:db8::7".parse().unwrap();
        let delegated: Ipv6Addr = "2001:db8:100::".parse().unwrap();
        let address = [&held.octets()[..], &[0, 0, 0, 20, 0, 0, 0, 60]].concat();
        let prefix = [&[0, 0, 0, 20, 0, 0, 0, 70, 56][..], &delegated.octets()].concat();
        let mut bytes = [
            &[kind::REPLY, 1, 2, 3][..],
            &option(option::STATUS_CODE, &[0, 4, b'n']),
            &ia(option::IA_NA, &option(option::IA_ADDRESS, &address)),
            &ia(option::IA_PD, &option(option::IA_PREFIX, &prefix)),
        ]
        .concat();
        for peer in ["fe80::1", "fe80::2"] {
            let peer: Ipv6Addr = peer.parse().unwrap();
            let header = [&[kind::RELAY_REPLY, 0][..], &[0; 16], &peer.octets()].concat();
            bytes = [header, option(option::RELAY_MESSAGE, &bytes)].concat();
        }
        let message = Message::parse(&bytes).unwrap();
        assert_eq!((message.kind, message.transaction_id, message.levels), (kind::REPLY, [1, 2, 3], 2));
        assert_eq!(message.peer, Some("fe80::1".parse().unwrap()), "from the innermost relay");
        assert_eq!((message.status, message.ias), (Some(status::NOT_ON_LINK), 2));
        let leases: Vec<_> = message.leases.iter().map(|l| (l.prefix.to_string(), l.valid_secs)).collect();
        assert_eq!(leases, [("2001:db8::7/128".to_owned(), 60), ("2001:db8:100::/56".to_owned(), 70)]);
        assert_eq!(Message::parse(&bytes[..bytes.len() - 1]), None, "a truncated message");
    }

    #[test]
    fn parses_reconfigure_type_and_replay_value() {
        let authentication =
            |header: [u8; 3], kind: u8| [&header[..], &7_u64.to_be_bytes(), &[kind], &[0xaa; 16]].concat();
        let parse = |data: &[u8]| {
            let bytes = [
                &[kind::RECONFIGURE, 0, 0, 0][..],
                &option(option::RECONFIGURE_MESSAGE, &[kind::REBIND]),
                &option(option::AUTHENTICATION, data),
            ];
            Message::parse(&bytes.concat()).unwrap()
        };
        let message = parse(&authentication([3, 1, 0], 2));
        assert_eq!((message.kind, message.reconfigure_type), (kind::RECONFIGURE, Some(kind::REBIND)));
        let expected = |replay, is_key| Some(ReconfigureAuthentication { replay, is_key });
        assert_eq!(message.authentication, expected(7, false));
        assert_eq!(parse(&authentication([3, 1, 0], 1)).authentication, expected(7, true));
        for (header, kind) in [([2, 1, 0], 2), ([3, 2, 0], 2), ([3, 1, 1], 2), ([3, 1, 0], 3)] {
            assert_eq!(parse(&authentication(header, kind)).authentication, None);
        }
        assert_eq!(parse(&authentication([3, 1, 0], 2)[..27]).authentication, None, "a truncated digest");
    }
}

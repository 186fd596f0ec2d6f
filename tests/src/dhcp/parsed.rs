//! A parser for the messages of clients, relays and servers (RFC 9915 §8, §9, §21).

use std::net::Ipv6Addr;

use anyhow::{Context as _, Result, ensure};

use super::{code, kind};
use crate::netns::Prefix;

/// A client's or server's message, and the relay levels around it.
#[derive(Clone, Debug)]
pub struct Parsed {
    /// Outermost first.
    pub levels: Vec<ParsedLevel>,
    /// The message type; see [`kind`].
    pub kind: u8,
    pub transaction_id: u32,
    /// The top-level status code.
    pub status: Option<u16>,
    pub ias: Vec<Ia>,
    /// All options except IA_NA and IA_PD.
    pub options: Vec<Opt>,
    /// The message without its relay levels.
    pub bytes: Vec<u8>,
}

/// A Relay-forward or Relay-reply.
#[derive(Clone, Debug)]
pub struct ParsedLevel {
    pub kind: u8,
    pub hop_count: u8,
    pub link: Ipv6Addr,
    pub peer: Ipv6Addr,
    /// All options except the Relay Message.
    pub options: Vec<Opt>,
}

#[derive(Clone, Debug)]
pub struct Opt {
    pub code: u16,
    pub data: Vec<u8>,
}

/// An IA_NA or IA_PD.
#[derive(Clone, Debug)]
pub struct Ia {
    pub code: u16,
    pub iaid: u32,
    pub t1: u32,
    pub t2: u32,
    pub leases: Vec<Lease>,
    /// All options except the leases.
    pub options: Vec<Opt>,
}

#[derive(Clone, Debug)]
pub struct Lease {
    /// An address is represented as a /128.
    pub prefix: Prefix,
    pub preferred_secs: u32,
    pub valid_secs: u32,
    pub options: Vec<Opt>,
}

/// An Authentication option of the Reconfiguration Key Authentication Protocol with HMAC-MD5 (RFC 9915 §20.4, §21.11).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReconfigureAuthentication {
    /// The replay detection value.
    pub replay: u64,
    /// Whether the option carries a key rather than a digest.
    pub is_key: bool,
}

impl Parsed {
    /// Parses a datagram, which must be well-formed.
    pub fn new(datagram: &[u8]) -> Result<Self> {
        let mut bytes = datagram.to_vec();
        let mut levels = Vec::new();
        while let [
            kind @ (kind::RELAY_FORWARD | kind::RELAY_REPLY),
            hop_count,
            ..,
        ] = bytes[..]
        {
            let mut rest = &bytes[2..];
            let link = take_address(&mut rest)?;
            let peer = take_address(&mut rest)?;
            let mut options = read_options(rest)?;
            let at = options
                .iter()
                .position(|option| option.code == code::RELAY_MESSAGE);
            bytes = options
                .remove(at.context("a relay level has no Relay Message")?)
                .data;
            levels.push(ParsedLevel {
                kind,
                hop_count,
                link,
                peer,
                options,
            });
        }

        let mut rest = &bytes[..];
        let [kind, x0, x1, x2] = take(&mut rest)?;
        let transaction_id = u32::from_be_bytes([0, x0, x1, x2]);
        let mut status = None;
        let mut ias = Vec::new();
        let mut options = Vec::new();
        for option in read_options(rest)? {
            match option.code {
                code::IA_NA | code::IA_PD => {
                    ias.push(read_ia(&option).context("unreadable IA")?);
                    continue;
                }
                code::STATUS_CODE => {
                    status = Some(u16::from_be_bytes(take(&mut &option.data[..])?))
                }
                code::PREFERENCE => {
                    ensure!(option.data.len() == 1, "a Preference has the wrong length")
                }
                _ => {}
            }
            options.push(option);
        }

        Ok(Self {
            levels,
            kind,
            transaction_id,
            status,
            ias,
            options,
            bytes,
        })
    }

    /// Like [`Parsed::new`], but refuses a Relay-forward at any level.
    pub fn from_server(datagram: &[u8]) -> Result<Self> {
        let message = Self::new(datagram)?;
        for level in &message.levels {
            ensure!(
                level.kind == kind::RELAY_REPLY,
                "a server sent a Relay-forward"
            );
        }
        Ok(message)
    }

    /// The innermost relay's peer-address, which is the client's.
    pub fn peer(&self) -> Option<Ipv6Addr> {
        self.levels.last().map(|level| level.peer)
    }

    /// The data of the first option with this code.
    pub fn option(&self, code: u16) -> Option<&[u8]> {
        self.options
            .iter()
            .find(|option| option.code == code)
            .map(|option| option.data.as_slice())
    }

    pub fn server_id(&self) -> Option<&[u8]> {
        self.option(code::SERVER_ID)
    }

    /// The leases of all IAs, including those with a valid lifetime of 0.
    pub fn leases(&self) -> impl Iterator<Item = &Lease> {
        self.ias.iter().flat_map(|ia| &ia.leases)
    }

    /// The addresses and prefixes of [`Parsed::leases`].
    pub fn listed(&self) -> Vec<Prefix> {
        self.leases().map(|lease| lease.prefix).collect()
    }

    /// The addresses and prefixes with a nonzero valid lifetime.
    pub fn assigned(&self) -> Vec<Prefix> {
        self.leases()
            .filter(|lease| lease.valid_secs > 0)
            .map(|lease| lease.prefix)
            .collect()
    }

    /// Like [`Parsed::assigned`], for one IA.
    pub fn assigned_to(&self, ia_code: u16, iaid: u32) -> Vec<Prefix> {
        let ias = self
            .ias
            .iter()
            .filter(|ia| ia.code == ia_code && ia.iaid == iaid);
        ias.flat_map(|ia| &ia.leases)
            .filter(|lease| lease.valid_secs > 0)
            .map(|lease| lease.prefix)
            .collect()
    }

    /// The message type that a Reconfigure requests.
    pub fn reconfigure_type(&self) -> Option<u8> {
        self.option(code::RECONF_MSG)?.first().copied()
    }

    /// The Authentication option, if it uses RKAP.
    pub fn authentication(&self) -> Option<ReconfigureAuthentication> {
        // Protocol 3, algorithm 1, replay detection method 0.
        let mut rest = self.option(code::AUTH)?.strip_prefix(&[3, 1, 0])?;
        let replay = u64::from_be_bytes(take(&mut rest).ok()?);
        let is_key = match take(&mut rest).ok()? {
            [1] => true,
            [2] => false,
            _ => return None,
        };
        (rest.len() == 16).then_some(ReconfigureAuthentication { replay, is_key })
    }
}

/// Splits `bytes` into options.
pub fn read_options(mut bytes: &[u8]) -> Result<Vec<Opt>> {
    let mut options = Vec::new();
    while let [c0, c1, l0, l1, rest @ ..] = bytes {
        let length = usize::from(u16::from_be_bytes([*l0, *l1]));
        let (data, rest) = rest
            .split_at_checked(length)
            .context("an option runs past its container")?;
        options.push(Opt {
            code: u16::from_be_bytes([*c0, *c1]),
            data: data.to_vec(),
        });
        bytes = rest;
    }
    ensure!(bytes.is_empty(), "an option header is truncated");
    Ok(options)
}

fn read_ia(option: &Opt) -> Result<Ia> {
    let mut rest = &option.data[..];
    let iaid = take_u32(&mut rest)?;
    let t1 = take_u32(&mut rest)?;
    let t2 = take_u32(&mut rest)?;
    let mut ia = Ia {
        code: option.code,
        iaid,
        t1,
        t2,
        leases: Vec::new(),
        options: Vec::new(),
    };
    for inner in read_options(rest)? {
        match (option.code, inner.code) {
            (code::IA_NA, code::IA_ADDR) | (code::IA_PD, code::IA_PREFIX) => {
                ia.leases.push(read_lease(&inner)?)
            }
            _ => ia.options.push(inner),
        }
    }
    Ok(ia)
}

/// Parses an IA Address or IA Prefix option.
pub fn read_lease(option: &Opt) -> Result<Lease> {
    let mut rest = &option.data[..];
    let prefix;
    let preferred_secs;
    let valid_secs;
    if option.code == code::IA_ADDR {
        prefix = Prefix::host(take_address(&mut rest)?);
        preferred_secs = take_u32(&mut rest)?;
        valid_secs = take_u32(&mut rest)?;
    } else {
        preferred_secs = take_u32(&mut rest)?;
        valid_secs = take_u32(&mut rest)?;
        let [length] = take(&mut rest)?;
        ensure!(length <= 128, "a prefix length of {length}");
        prefix = Prefix {
            length,
            address: take_address(&mut rest)?,
        };
    }
    Ok(Lease {
        prefix,
        preferred_secs,
        valid_secs,
        options: read_options(rest)?,
    })
}

/// Removes a field from the front of `bytes`.
fn take<const N: usize>(bytes: &mut &[u8]) -> Result<[u8; N]> {
    let (field, rest) = bytes.split_first_chunk().context("a field is truncated")?;
    *bytes = rest;
    Ok(*field)
}

fn take_u32(bytes: &mut &[u8]) -> Result<u32> {
    Ok(u32::from_be_bytes(take(bytes)?))
}

fn take_address(bytes: &mut &[u8]) -> Result<Ipv6Addr> {
    Ok(Ipv6Addr::from(take::<16>(bytes)?))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::dhcp::{ia_data, option, status};

    #[test]
    fn leases_and_the_status_are_read_through_two_relays() {
        let held: Ipv6Addr = "2001:db8::7".parse().unwrap();
        let delegated: Ipv6Addr = "2001:db8:100::".parse().unwrap();
        let address = [&held.octets()[..], &[0, 0, 0, 20, 0, 0, 0, 60]].concat();
        let prefix = [&[0, 0, 0, 20, 0, 0, 0, 70, 56][..], &delegated.octets()].concat();
        let mut bytes = [
            &[kind::REPLY, 1, 2, 3][..],
            &option(code::STATUS_CODE, [0, 4, b'n']),
            &option(
                code::IA_NA,
                ia_data(0, 0, 0, &option(code::IA_ADDR, &address)),
            ),
            &option(
                code::IA_PD,
                ia_data(0, 0, 0, &option(code::IA_PREFIX, &prefix)),
            ),
        ]
        .concat();
        for peer in ["fe80::1", "fe80::2"] {
            let peer: Ipv6Addr = peer.parse().unwrap();
            let header = [&[kind::RELAY_REPLY, 0][..], &[0; 16], &peer.octets()].concat();
            bytes = [header, option(code::RELAY_MESSAGE, &bytes)].concat();
        }
        let message = Parsed::new(&bytes).unwrap();
        assert_eq!(
            (message.kind, message.transaction_id, message.levels.len()),
            (kind::REPLY, 0x01_0203, 2)
        );
        assert_eq!(
            message.peer(),
            Some("fe80::1".parse().unwrap()),
            "from the innermost relay"
        );
        assert_eq!(
            (message.status, message.ias.len()),
            (Some(status::NOT_ON_LINK), 2)
        );
        let leases: Vec<_> = message
            .leases()
            .map(|l| (l.prefix.to_string(), l.valid_secs))
            .collect();
        assert_eq!(
            leases,
            [
                ("2001:db8::7/128".to_owned(), 60),
                ("2001:db8:100::/56".to_owned(), 70)
            ]
        );
        assert!(
            Parsed::new(&bytes[..bytes.len() - 1]).is_err(),
            "a truncated message"
        );
    }

    #[test]
    fn parses_reconfigure_type_and_replay_value() {
        let authentication = |header: [u8; 3], kind: u8| {
            [&header[..], &7_u64.to_be_bytes(), &[kind], &[0xaa; 16]].concat()
        };
        let parse = |data: &[u8]| {
            let bytes = [
                &[kind::RECONFIGURE, 0, 0, 0][..],
                &option(code::RECONF_MSG, [kind::REBIND]),
                &option(code::AUTH, data),
            ];
            Parsed::new(&bytes.concat()).unwrap()
        };
        let message = parse(&authentication([3, 1, 0], 2));
        assert_eq!(
            (message.kind, message.reconfigure_type()),
            (kind::RECONFIGURE, Some(kind::REBIND))
        );
        let expected = |replay, is_key| Some(ReconfigureAuthentication { replay, is_key });
        assert_eq!(message.authentication(), expected(7, false));
        assert_eq!(
            parse(&authentication([3, 1, 0], 1)).authentication(),
            expected(7, true)
        );
        for (header, kind) in [
            ([2, 1, 0], 2),
            ([3, 2, 0], 2),
            ([3, 1, 1], 2),
            ([3, 1, 0], 3),
        ] {
            assert_eq!(parse(&authentication(header, kind)).authentication(), None);
        }
        assert_eq!(
            parse(&authentication([3, 1, 0], 2)[..27]).authentication(),
            None,
            "a truncated digest"
        );
    }
}

//! Matches a search string against leases and hosts.

use std::net::Ipv6Addr;

use leasehold_admin::selectors::parse_duid;
use leasehold_common::bytes::unquote;
use leasehold_proto::types::parse_hex;
use leasehold_proto::v1;

use super::client::{duid_of, relay_path_of};

/// Shorter strings must match exactly, since they would be substrings of too many identifiers.
const PART_LEN_MIN: usize = 3;
/// Long enough to make an accidental match in the relay options unlikely.
const RELAY_DATA_LEN_MIN: usize = 6;

pub(super) struct Needle {
    /// Lowercased.
    text: Vec<u8>,
    /// The decoded bytes, if the text is hex.
    pub(super) bytes: Option<Vec<u8>>,
    /// The address, or the first one of a prefix.
    pub(super) address: Option<Ipv6Addr>,
}

/// The field that matched, and whether it matched exactly.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Match {
    pub(super) is_exact: bool,
    pub(super) by: &'static str,
}

impl Needle {
    pub(super) fn new(text: &str) -> Self {
        let text = text.trim();
        // Accept forms such as `[fe80::1%eth0]:546` and `fe80::1/64`.
        let bare = text.strip_prefix('[').unwrap_or(text).split(['%', ']', '/']).next().unwrap_or_default();
        Self {
            text: text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase().into_bytes(),
            bytes: bytes(text),
            address: bare.parse().ok(),
        }
    }

    pub(super) fn match_lease(&self, info: &v1::LeaseInfo) -> Option<Match> {
        let (lease, path) = (info.lease.as_ref()?, relay_path_of(info).unwrap_or_default());
        let name = lease.name.as_ref().map_or("", |name| name.fqdn.trim_end_matches('.'));
        let (peer, chain) = lease
            .relay
            .as_ref()
            .map_or((&[][..], &[][..]), |relay| (&relay.peer_address, &relay.relay_chain));
        let in_chain =
            self.bytes.as_ref().filter(|bytes| bytes.len() >= RELAY_DATA_LEN_MIN && contains(chain, bytes));
        best([
            ("link-local address", self.match_address(peer)),
            ("hardware address", self.match_bytes(&path.link_layer).max(self.match_eui_64(peer))),
            ("DUID", self.match_bytes(duid_of(info))),
            ("name", self.match_name(name)),
            ("host", self.match_name(&info.host)),
            ("Interface-Id", self.match_text_or_bytes(&path.interface_id)),
            ("Remote-Id", self.match_remote_id(&path.remote_id)),
            ("Subscriber-Id", self.match_text_or_bytes(&path.subscriber_id)),
            ("relay", self.match_address(&path.relay).or(self.match_address(&path.link_address))),
            ("relay's options", in_chain.map(|_| false)),
        ])
    }

    pub(super) fn match_host(&self, host: &v1::Host) -> Option<Match> {
        let link_layers = std::iter::once(&host.link_layer).chain(&host.other_link_layers);
        best([
            ("host", self.match_name(&host.name)),
            ("name", self.match_name(&host.hostname)),
            // Skip the hardware type.
            ("hardware address", link_layers.filter_map(|typed| self.match_bytes(typed.get(2..)?)).max()),
            ("DUID", self.match_bytes(&host.duid)),
            ("Interface-Id", self.match_text_or_bytes(&host.interface_id)),
            ("Remote-Id", self.match_remote_id(&host.remote_id)),
            ("Subscriber-Id", self.match_text_or_bytes(&host.subscriber_id)),
        ])
    }

    // The `match_*` helpers below return `Some(true)` for an exact match and `Some(false)` for a partial one.

    fn match_address(&self, value: &[u8]) -> Option<bool> {
        (self.address?.octets() == value).then_some(true)
    }

    /// Matches the hardware address embedded in a link-local address (RFC 4291, appendix A).
    fn match_eui_64(&self, address: &[u8]) -> Option<bool> {
        let [0xfe, 0x80, .., a, b, c, 0xff, 0xfe, d, e, f] = *address else { return None };
        self.match_bytes(&[a ^ 2, b, c, d, e, f])
    }

    fn match_bytes(&self, value: &[u8]) -> Option<bool> {
        compare(value, self.bytes.as_ref()?)
    }

    fn match_text(&self, value: &[u8]) -> Option<bool> {
        compare(&value.to_ascii_lowercase(), &self.text)
    }

    /// Matching the first label counts as an exact match.
    fn match_name(&self, name: &str) -> Option<bool> {
        let label = name.split('.').next().unwrap_or_default();
        self.match_text(name.as_bytes()).max(self.match_text(label.as_bytes()))
    }

    fn match_text_or_bytes(&self, value: &[u8]) -> Option<bool> {
        self.match_text(value).max(self.match_bytes(value))
    }

    /// Matches with or without the enterprise number, including the displayed forms `3561:port-7` and `3561:0x00ff`.
    fn match_remote_id(&self, value: &[u8]) -> Option<bool> {
        let (enterprise, id) = value.split_first_chunk()?;
        let numbered = || {
            let (number, rest) = str::from_utf8(&self.text).ok()?.split_once(':')?;
            (number.parse() == Ok(u32::from_be_bytes(*enterprise)))
                .then(|| Self::new(rest).match_text_or_bytes(id))?
        };
        self.match_text_or_bytes(id).max(self.match_bytes(value)).max(numbered())
    }
}

/// Parses hex, or a DUID as printed by Kea, dhcpcd or dhclient.
fn bytes(text: &str) -> Option<Vec<u8>> {
    let text = text.trim_end_matches(';');
    let text = ["DUID ", "default-duid "].iter().find_map(|word| text.strip_prefix(word)).unwrap_or(text);
    if text.starts_with(['"', '\\']) {
        let quoted = if text.starts_with('"') { text.to_owned() } else { format!("\"{text}\"") };
        return unquote(&quoted).ok().map(|(bytes, _)| bytes);
    }
    parse_hex(text).or_else(|| Some(parse_duid(text).ok()?.as_bytes().to_vec()))
}

fn compare(value: &[u8], wanted: &[u8]) -> Option<bool> {
    if value == wanted {
        return (!value.is_empty()).then_some(true);
    }
    (wanted.len() >= PART_LEN_MIN && contains(value, wanted)).then_some(false)
}

fn contains(value: &[u8], part: &[u8]) -> bool {
    value.windows(part.len()).any(|window| window == part)
}

/// The first exact match, or else the first partial one.
fn best<const N: usize>(candidates: [(&'static str, Option<bool>); N]) -> Option<Match> {
    let found = candidates.into_iter().filter_map(|(by, is_exact)| Some(Match { is_exact: is_exact?, by }));
    found.min_by_key(|hit| !hit.is_exact)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn host_matches_common_identifier_formats() {
        let host = v1::Host {
            name: "Printer-2".into(),
            hostname: "lp.example.org".into(),
            link_layer: vec![0, 1, 2, 0, 0x5e, 0x10, 0, 0xab],
            interface_id: b"7".to_vec(),
            remote_id: [&3561_u32.to_be_bytes()[..], &[0, 0xff]].concat(),
            ..Default::default()
        };
        let hit = |text| Needle::new(text).match_host(&host).map(|hit| (hit.by, hit.is_exact));
        for (text, by, is_exact) in [
            (" printer-2 ", "host", true),
            ("print", "host", false),
            ("lp", "name", true),
            ("LP.example.org.", "name", true),
            ("0200.5E10.00AB", "hardware address", true),
            ("10-00-ab", "hardware address", false),
            ("7", "Interface-Id", true),
            ("3561:0x00ff", "Remote-Id", true),
        ] {
            assert_eq!(hit(text), Some((by, is_exact)), "{text}");
        }
        for text in ["", ".", "pr", "9:0x00ff", "02:00:5e:10:00:ac"] {
            assert_eq!(hit(text), None, "{text}");
        }
    }

    #[test]
    fn addresses_and_duids_are_read_as_clients_print_them() {
        for text in ["[fe80::1%eth0]:546", "fe80::1/64"] {
            assert_eq!(Needle::new(text).address, "fe80::1".parse().ok(), "{text}");
        }
        for text in [r#"default-duid "\000\003\"Z";"#, r#"\000\003\"Z"#, "0:3:22:5a;", "DUID 00:03:22:5a"] {
            assert_eq!(Needle::new(text).bytes, Some(vec![0, 3, 0x22, 0x5a]), "{text}");
        }
    }
}

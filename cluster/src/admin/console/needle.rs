//! What somebody typed to find a client, and how well a lease or a host fits it.

use std::net::Ipv6Addr;

use leasehold_proto::v1;
use leasehold_proto::words::hex_octets;

use super::client::{duid_of, path_of};
use crate::admin::parse_duid;
use crate::import::dhcpd::syntax::quoted_octets;

/// Fewer octets or characters fit only a whole identifier: they would be part of too many.
const PART_LEN_MIN: usize = 3;
/// So many octets are hardly found by chance among a relay's options.
const RELAY_DATA_LEN_MIN: usize = 6;

pub(super) struct Needle {
    /// In small letters.
    text: Vec<u8>,
    /// The octets, if the text is hexadecimal.
    pub(super) octets: Option<Vec<u8>>,
    /// The address, or the first one of a prefix.
    pub(super) address: Option<Ipv6Addr>,
}

/// What fits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Fit {
    pub(super) is_whole: bool,
    pub(super) by: &'static str,
}

impl Needle {
    pub(super) fn new(text: &str) -> Self {
        let text = text.trim();
        // As other programs write addresses: `[fe80::1%eth0]:546`, `fe80::1/64`.
        let bare = text.strip_prefix('[').unwrap_or(text).split(['%', ']', '/']).next().unwrap_or_default();
        Self {
            text: text.strip_suffix('.').unwrap_or(text).to_ascii_lowercase().into_bytes(),
            octets: octets(text),
            address: bare.parse().ok(),
        }
    }

    pub(super) fn in_lease(&self, info: &v1::LeaseInfo) -> Option<Fit> {
        let (lease, path) = (info.lease.as_ref()?, path_of(info).unwrap_or_default());
        let name = lease.name.as_ref().map_or("", |name| name.fqdn.trim_end_matches('.'));
        let (peer, chain) = lease
            .relay
            .as_ref()
            .map_or((&[][..], &[][..]), |relay| (&relay.peer_address, &relay.relay_chain));
        let in_chain =
            self.octets.as_ref().filter(|octets| octets.len() >= RELAY_DATA_LEN_MIN && holds(chain, octets));
        best([
            ("link-local address", self.as_address(peer)),
            ("hardware address", self.as_octets(&path.link_layer).max(self.as_eui_64(peer))),
            ("DUID", self.as_octets(duid_of(info))),
            ("name", self.as_name(name)),
            ("host", self.as_name(&info.host)),
            ("Interface-Id", self.as_either(&path.interface_id)),
            ("Remote-Id", self.as_remote_id(&path.remote_id)),
            ("Subscriber-Id", self.as_either(&path.subscriber_id)),
            ("relay", self.as_address(&path.relay).or(self.as_address(&path.link_address))),
            ("relay's options", in_chain.map(|_| false)),
        ])
    }

    pub(super) fn in_host(&self, host: &v1::Host) -> Option<Fit> {
        best([
            ("host", self.as_name(&host.name)),
            ("name", self.as_name(&host.hostname)),
            // After the hardware type.
            ("hardware address", self.as_octets(host.link_layer.get(2..).unwrap_or_default())),
            ("DUID", self.as_octets(&host.duid)),
            ("Interface-Id", self.as_either(&host.interface_id)),
            ("Remote-Id", self.as_remote_id(&host.remote_id)),
            ("Subscriber-Id", self.as_either(&host.subscriber_id)),
        ])
    }

    // Each of these says whether the whole value fits, or only a part. `None`: nothing does.

    fn as_address(&self, value: &[u8]) -> Option<bool> {
        (self.address?.octets() == value).then_some(true)
    }

    /// The hardware address of which a link-local address was made (RFC 4291, appendix A).
    fn as_eui_64(&self, address: &[u8]) -> Option<bool> {
        let [0xfe, 0x80, .., a, b, c, 0xff, 0xfe, d, e, f] = *address else { return None };
        self.as_octets(&[a ^ 2, b, c, d, e, f])
    }

    fn as_octets(&self, value: &[u8]) -> Option<bool> {
        fits(value, self.octets.as_ref()?)
    }

    fn as_text(&self, value: &[u8]) -> Option<bool> {
        fits(&value.to_ascii_lowercase(), &self.text)
    }

    /// The first label counts as the whole name.
    fn as_name(&self, name: &str) -> Option<bool> {
        let label = name.split('.').next().unwrap_or_default();
        self.as_text(name.as_bytes()).max(self.as_text(label.as_bytes()))
    }

    fn as_either(&self, value: &[u8]) -> Option<bool> {
        self.as_text(value).max(self.as_octets(value))
    }

    /// With its enterprise number or without, and as the page shows it: `3561:port-7` or `3561:0x00ff`.
    fn as_remote_id(&self, value: &[u8]) -> Option<bool> {
        let (enterprise, id) = value.split_first_chunk()?;
        let numbered = || {
            let (number, rest) = str::from_utf8(&self.text).ok()?.split_once(':')?;
            (number.parse() == Ok(u32::from_be_bytes(*enterprise))).then(|| Self::new(rest).as_either(id))?
        };
        self.as_either(id).max(self.as_octets(value)).max(numbered())
    }
}

/// Also in the forms in which Kea, dhcpcd and dhclient write a DUID.
fn octets(text: &str) -> Option<Vec<u8>> {
    let text = text.trim_end_matches(';');
    let text = ["DUID ", "default-duid "].iter().find_map(|word| text.strip_prefix(word)).unwrap_or(text);
    if text.starts_with(['"', '\\']) {
        return quoted_octets(&if text.starts_with('"') { text.to_owned() } else { format!("\"{text}\"") });
    }
    hex_octets(text).or_else(|| Some(parse_duid(text).ok()?.as_bytes().to_vec()))
}

fn fits(value: &[u8], wanted: &[u8]) -> Option<bool> {
    if value == wanted {
        return (!value.is_empty()).then_some(true);
    }
    (wanted.len() >= PART_LEN_MIN && holds(value, wanted)).then_some(false)
}

fn holds(value: &[u8], part: &[u8]) -> bool {
    value.windows(part.len()).any(|window| window == part)
}

/// The first that fits whole, or else the first that fits in part.
fn best<const N: usize>(tried: [(&'static str, Option<bool>); N]) -> Option<Fit> {
    let found = tried.into_iter().filter_map(|(by, is_whole)| Some(Fit { is_whole: is_whole?, by }));
    found.min_by_key(|fit| !fit.is_whole)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_found_by_each_identifier_as_people_write_it() {
        let host = v1::Host {
            name: "Printer-2".into(),
            hostname: "lp.example.org".into(),
            link_layer: vec![0, 1, 2, 0, 0x5e, 0x10, 0, 0xab],
            interface_id: b"7".to_vec(),
            remote_id: [&3561_u32.to_be_bytes()[..], &[0, 0xff]].concat(),
            ..Default::default()
        };
        let fit = |text| Needle::new(text).in_host(&host).map(|fit| (fit.by, fit.is_whole));
        for (text, by, is_whole) in [
            (" printer-2 ", "host", true),
            ("print", "host", false),
            ("lp", "name", true),
            ("LP.example.org.", "name", true),
            ("0200.5E10.00AB", "hardware address", true),
            ("10-00-ab", "hardware address", false),
            ("7", "Interface-Id", true),
            ("3561:0x00ff", "Remote-Id", true),
        ] {
            assert_eq!(fit(text), Some((by, is_whole)), "{text}");
        }
        for text in ["", ".", "pr", "9:0x00ff", "02:00:5e:10:00:ac"] {
            assert_eq!(fit(text), None, "{text}");
        }
    }

    #[test]
    fn addresses_and_duids_are_read_as_clients_print_them() {
        for text in ["[fe80::1%eth0]:546", "fe80::1/64"] {
            assert_eq!(Needle::new(text).address, "fe80::1".parse().ok(), "{text}");
        }
        for text in [r#"default-duid "\000\003\"Z";"#, r#"\000\003\"Z"#, "0:3:22:5a;", "DUID 00:03:22:5a"] {
            assert_eq!(Needle::new(text).octets, Some(vec![0, 3, 0x22, 0x5a]), "{text}");
        }
    }
}

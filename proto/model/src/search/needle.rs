//! Interprets a search text and compares it with identifiers.

use std::net::Ipv6Addr;

use leasehold_proto::types::{Prefix, parse_hex, unquote};

use super::identifiers::{Field, Identifiers};

/// Shorter strings must match exactly, since they would be substrings of too many identifiers.
const PART_LEN_MIN: usize = 3;
/// Long enough to make an accidental match in the relay options unlikely.
const RELAY_DATA_LEN_MIN: usize = 6;

/// Every reading of a search text.
#[derive(Clone, Debug, Default)]
pub struct Needle {
    value: Value,
    /// A Remote-Id as it is displayed: `3561:port-7` or `3561:0x00ff`.
    remote_id: Option<(u32, Value)>,
    /// Empty unless the text is an address, with or without the length of its subnet.
    address: Vec<u8>,
    prefix: Option<Prefix>,
    only: Option<Field>,
    /// Only the identifiers of a line match.
    is_line: bool,
}

#[derive(Clone, Debug, Default)]
struct Value {
    text: String,
    /// Empty unless the text encodes bytes.
    bytes: Vec<u8>,
}

/// How much of a value the text matches.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Extent {
    Part,
    Whole,
}

/// How a record matched. Better matches sort first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Match {
    pub is_partial: bool,
    pub by: Field,
}

impl Match {
    #[must_use]
    pub fn exact(by: Field) -> Self {
        Self {
            is_partial: false,
            by,
        }
    }
}

impl Needle {
    #[must_use]
    pub fn new(text: &str) -> Self {
        let text = text.trim();

        // Accept forms such as `[fe80::1%eth0]:546` and `fe80::1/64`.
        let bare = text
            .strip_prefix('[')
            .unwrap_or(text)
            .split(['%', ']', '/'])
            .next()
            .unwrap_or_default();
        let address = bare.parse::<Ipv6Addr>().ok();
        let prefix = text
            .parse::<Prefix>()
            .ok()
            .or(address.map(|address| Prefix::address(address.to_bits())));
        let address = prefix.filter(|prefix| prefix.is_address());

        Self {
            value: Value::new(text),
            remote_id: text
                .split_once(':')
                .and_then(|(number, id)| Some((number.parse().ok()?, Value::new(id)))),
            address: address
                .map(|address| address.ip().octets().to_vec())
                .unwrap_or_default(),
            prefix,
            only: None,
            is_line: false,
        }
    }

    /// Matches only an Interface-Id, Remote-Id or Subscriber-Id.
    #[must_use]
    pub fn of_line(text: &str) -> Self {
        Self {
            is_line: true,
            prefix: None,
            ..Self::new(text)
        }
    }

    /// Matches only this MAC address or DUID.
    #[must_use]
    pub fn only(field: Field, bytes: &[u8]) -> Self {
        Self {
            value: Value {
                text: String::new(),
                bytes: bytes.to_vec(),
            },
            only: Some(field),
            ..Self::default()
        }
    }

    #[must_use]
    pub fn text(&self) -> &str {
        &self.value.text
    }

    /// The bytes that the text encodes, if any.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.value.bytes
    }

    /// The text as an address or prefix.
    #[must_use]
    pub fn prefix(&self) -> Option<Prefix> {
        self.prefix
    }

    /// The values to look up in an index.
    #[must_use]
    pub fn terms(&self) -> Vec<&[u8]> {
        let mut terms = vec![
            self.text().as_bytes(),
            self.name(),
            self.bytes(),
            &self.address[..],
        ];

        // The bytes may be a Remote-Id with its enterprise number.
        if self.only.is_none()
            && let Some(id) = self.bytes().get(4..)
        {
            terms.push(id);
        }
        terms.extend(
            self.remote_id
                .iter()
                .flat_map(|(_, id)| [id.text.as_bytes(), &id.bytes[..]]),
        );

        terms.retain(|term| !term.is_empty());
        terms.dedup();
        terms
    }

    #[must_use]
    pub fn best_match(&self, identifiers: &Identifiers) -> Option<Match> {
        let candidates = identifiers
            .iter()
            .filter(|(field, _)| self.only.is_none_or(|only| only == *field))
            .filter(|(field, _)| {
                !self.is_line
                    || matches!(
                        field,
                        Field::InterfaceId | Field::RemoteId | Field::SubscriberId
                    )
            });
        candidates
            .filter_map(|(by, value)| {
                Some(Match {
                    is_partial: self.compare(by, value)? == Extent::Part,
                    by,
                })
            })
            .min()
    }

    #[must_use]
    pub fn matches_exactly(&self, identifiers: &Identifiers) -> bool {
        self.best_match(identifiers)
            .is_some_and(|found| !found.is_partial)
    }

    /// Whether the text names this value of a field.
    #[must_use]
    pub fn equals(&self, field: Field, value: &[u8]) -> bool {
        self.compare(field, value) == Some(Extent::Whole)
    }

    /// The first identifier of this kind that contains the text.
    #[must_use]
    pub fn matched_value<'i>(&self, identifiers: &'i Identifiers, by: Field) -> Option<&'i [u8]> {
        let (_, value) = identifiers
            .iter()
            .find(|(field, value)| *field == by && self.compare(by, value).is_some())?;
        Some(value)
    }

    fn name(&self) -> &[u8] {
        self.text().trim_end_matches('.').as_bytes()
    }

    fn compare(&self, field: Field, value: &[u8]) -> Option<Extent> {
        match field {
            Field::Address | Field::PeerAddress | Field::Relay => {
                (self.address == value).then_some(Extent::Whole)
            }
            Field::Mac | Field::Duid => self.value.compare_bytes(value),
            Field::Host | Field::Name | Field::Link => {
                compare(value, self.name(), <[u8]>::eq_ignore_ascii_case)
            }
            Field::Description => {
                compare(value, self.text().as_bytes(), <[u8]>::eq_ignore_ascii_case)
            }
            Field::InterfaceId | Field::SubscriberId | Field::RelayId => self.value.compare(value),
            Field::RemoteId => {
                let (enterprise, id) = value.split_first_chunk::<4>()?;
                let numbered = self
                    .remote_id
                    .as_ref()
                    .filter(|(number, _)| number.to_be_bytes() == *enterprise);
                let numbered = numbered.and_then(|(_, wanted)| wanted.compare(id));
                self.value
                    .compare(id)
                    .max(self.value.compare_bytes(value))
                    .max(numbered)
            }
            Field::RelayOptions if self.bytes().len() < RELAY_DATA_LEN_MIN => None,
            Field::RelayOptions => self.value.compare_bytes(value).and(Some(Extent::Part)),
        }
    }
}

impl Value {
    fn new(text: &str) -> Self {
        Self {
            text: text.to_owned(),
            bytes: decode(text).unwrap_or_default(),
        }
    }

    fn compare_bytes(&self, value: &[u8]) -> Option<Extent> {
        compare(value, &self.bytes, |one, other| one == other)
    }

    fn compare(&self, value: &[u8]) -> Option<Extent> {
        compare(value, self.text.as_bytes(), <[u8]>::eq_ignore_ascii_case)
            .max(self.compare_bytes(value))
    }
}

/// Parses hex, or a DUID as printed by Kea, dhcpcd or dhclient.
fn decode(text: &str) -> Option<Vec<u8>> {
    let text = text.trim_end_matches([';', ',']);
    let text = ["DUID ", "default-duid ", "duid="]
        .iter()
        .find_map(|word| text.strip_prefix(word))
        .unwrap_or(text);

    if text.starts_with(['"', '\\']) {
        let quoted = if text.starts_with('"') {
            text.to_owned()
        } else {
            format!("\"{text}\"")
        };
        return unquote(&quoted).ok().map(|(bytes, _)| bytes);
    }
    parse_hex(text.trim_matches(['[', ']']))
}

fn compare(value: &[u8], wanted: &[u8], is_equal: impl Fn(&[u8], &[u8]) -> bool) -> Option<Extent> {
    if is_equal(value, wanted) {
        return (!value.is_empty()).then_some(Extent::Whole);
    }

    let is_part = wanted.len() >= PART_LEN_MIN
        && value
            .windows(wanted.len())
            .any(|part| is_equal(part, wanted));
    is_part.then_some(Extent::Part)
}

#[cfg(test)]
mod tests {
    use leasehold_proto::v1;

    use super::*;
    use crate::host::Host;

    #[test]
    fn common_formats_match_and_exact_matches_share_a_term() {
        let host = v1::Host {
            name: "Printer-2".into(),
            hostname: "lp.example.org".into(),
            description: "Order 4711".into(),
            link_layer: vec![0, 1, 2, 0, 0x5e, 0x10, 0, 0xab],
            interface_id: b"7".to_vec(),
            remote_id: [&3561_u32.to_be_bytes()[..], &[0, 0xff]].concat(),
            ..Default::default()
        };
        let host = Identifiers::of_host(&Host::try_from(&host).unwrap());
        for (text, by, is_partial) in [
            (" printer-2 ", Field::Host, false),
            ("print", Field::Host, true),
            ("lp", Field::Name, false),
            ("order 4711", Field::Description, false),
            ("4711", Field::Description, true),
            ("LP.example.org.", Field::Name, false),
            ("0200.5E10.00AB", Field::Mac, false),
            ("02005e-1000ab", Field::Mac, false),
            ("2:0:5e:10:0:ab", Field::Mac, false),
            ("10-00-ab", Field::Mac, true),
            ("7", Field::InterfaceId, false),
            ("3561:0x00ff", Field::RemoteId, false),
            ("00000de900ff", Field::RemoteId, false),
        ] {
            let needle = Needle::new(text);
            assert_eq!(
                needle.best_match(&host),
                Some(Match { is_partial, by }),
                "{text}"
            );
            let is_indexed = |term: &&[u8]| {
                host.terms()
                    .any(|(_, other)| other.eq_ignore_ascii_case(term))
            };
            assert!(
                is_partial || needle.terms().iter().any(is_indexed),
                "{text}"
            );
        }
        for text in [
            "",
            ".",
            "pr",
            "9:0x00ff",
            "02:00:5e:10:00:ac",
            "\"\\",
            "\\x\u{e9}",
        ] {
            assert_eq!(Needle::new(text).best_match(&host), None, "{text}");
        }
    }

    #[test]
    fn addresses_and_duids_are_read_as_clients_print_them() {
        for text in ["[fe80::1%eth0]:546", "fe80::1/64"] {
            assert_eq!(
                Needle::new(text).prefix(),
                "fe80::1/128".parse().ok(),
                "{text}"
            );
        }
        for text in [
            r#"default-duid "\000\003\"Z";"#,
            r#"\000\003\"Z"#,
            "0:3:22:5a;",
            "DUID 00:03:22:5a",
            "duid=[00:03:22:5a],",
        ] {
            assert_eq!(Needle::new(text).bytes(), [0, 3, 0x22, 0x5a], "{text}");
        }
    }
}

//! dhcpd's built-in and user-defined options, and the encoding of their values.

use std::collections::BTreeMap;

use leasehold_model::options::{Dictionary, catalogue};
use leasehold_proto::v1;

use super::spaces::{self, Space};
use super::syntax::{Statement, Token, number};
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

const DHCP6_SPACE: &str = "dhcp6";
/// Maximum number of option definitions in a file.
const DEFINITIONS_MAX: usize = 1024;
/// Maximum number of fields in an option type.
const FIELDS_MAX: usize = 64;

/// Built-in options, grouped by type. A `+` suffix denotes an array.
const BUILT_IN: &[(&str, &str)] = &[
    (
        "ipv6-address+",
        "sip-servers-addresses=22 name-servers=23 nis-servers=27 nisp-servers=28 sntp-servers=31",
    ),
    (
        "ipv6-address+",
        "bcms-server-a=34 pana-agent=40 capwap-ac-v6=52 dhcp4-o-dhcp6-server=88 ipv6-address-andsf=143",
    ),
    ("ipv6-address+", "unicast=12 link-address=80"),
    (
        "fqdn+",
        "sip-servers-names=21 domain-search=24 nis-domain-name=29 nisp-domain-name=30 bcms-server-d=33",
    ),
    (
        "fqdn+",
        "v6-lost=51 v6-access-domain=57 sip-ua-cs-list=58 aftr-name=64 erp-local-domain-name=65",
    ),
    (
        "string",
        "new-posix-timezone=41 new-tzdb-timezone=42 bootfile-url=59 v6-captive-portal=103",
    ),
    (
        "binary",
        "client-id=1 server-id=2 ia-na=3 ia-ta=4 user-class=15 vendor-class=16 vendor-opts=17 interface-id=18",
    ),
    (
        "binary",
        "ia-pd=25 geoconf-civic=36 remote-id=37 subscriber-id=38 fqdn=39 relay-id=53 bootfile-param=60",
    ),
    ("binary", "client-linklayer-addr=79"),
    ("uint8", "preference=7"),
    ("uint16+", "oro=6 elapsed-time=8 ero=43 client-arch-type=61"),
    ("uint32", "info-refresh-time=32 solmax-rt=82 inf-max-rt=83"),
    ("uint8,uint8,uint8", "nii=62"),
    ("ipv6-address,uint8,fqdn+", "rdnss-selection=74"),
    ("empty", "rapid-commit=14 reconf-accept=20"),
];

#[derive(Debug, Clone)]
pub(super) struct Definition {
    pub(super) code: u16,
    /// Set for a suboption of Vendor Options.
    pub(super) enterprise: Option<u32>,
    /// Set for a suboption of any other option.
    pub(super) space: Option<Space>,
    types: Vec<&'static str>,
    /// Number of trailing types that repeat.
    repeated: usize,
}

#[derive(Default)]
pub(super) struct Definitions {
    /// Keyed by qualified name, such as `dhcp6.name-servers`.
    all: BTreeMap<String, Definition>,
    /// The definitions that are also written to the network file.
    pub(super) dictionary: Dictionary,
}

/// Parses a dhcpd option type into its field types and the number of trailing fields that repeat.
fn types(words: &[&str]) -> Option<(Vec<&'static str>, usize)> {
    let mut types = Vec::new();
    let mut array_from = None;
    let mut rest = words;
    while !rest.is_empty() {
        let (kind, len) = match rest {
            ["{" | "}" | ",", ..] => (None, 1),
            ["array", "of", ..] if array_from.replace(types.len()).is_none() => (None, 2),
            ["unsigned", "integer", bits, ..] => (
                Some(
                    *["uint8", "uint16", "uint32"]
                        .iter()
                        .find(|kind| kind[4..] == **bits)?,
                ),
                3,
            ),
            ["signed", ..] => (None, 1),
            ["integer", bits, ..] => (
                Some(
                    *["int8", "int16", "int32"]
                        .iter()
                        .find(|kind| kind[3..] == **bits)?,
                ),
                2,
            ),
            ["boolean", ..] => (Some("boolean"), 1),
            ["ip-address", ..] => (Some("ipv4-address"), 1),
            ["ip6-address", ..] => (Some("ipv6-address"), 1),
            ["text", ..] => (Some("string"), 1),
            ["string", ..] => (Some("binary"), 1),
            ["encapsulate", _] if types.is_empty() => (Some("binary"), 2),
            ["zerolen", ..] => (Some("empty"), 1),
            ["domain-name", ..] => (Some("fqdn"), 1),
            ["domain-list"] | ["domain-list", "}"] => {
                array_from = array_from.or(Some(types.len()));
                (Some("fqdn"), 1)
            }
            _ => return None,
        };
        types.extend(kind);
        rest = &rest[len..];
    }

    let repeated = array_from.map_or(0, |from| types.len() - from);
    (1..=FIELDS_MAX)
        .contains(&types.len())
        .then_some((types, repeated))
}

/// Whether the option is in dhcpd's default space. A mistyped `dhcp6.` does not count.
pub(super) fn is_dhcpv4(name: &str) -> bool {
    !name.contains('.') && !name.starts_with("dhcp6") || name.starts_with("dhcp.")
}

/// The definitions in [`BUILT_IN`], by qualified name.
fn built_in() -> BTreeMap<String, Definition> {
    let mut all = BTreeMap::new();
    for (kind, names) in BUILT_IN {
        for (name, code) in names.split(' ').filter_map(|known| known.split_once('=')) {
            let definition = Definition {
                code: code.parse().unwrap_or_default(),
                enterprise: None,
                space: None,
                types: kind.trim_end_matches('+').split(',').collect(),
                repeated: kind.ends_with('+').into(),
            };
            all.insert(format!("{DHCP6_SPACE}.{name}"), definition);
        }
    }
    all
}

impl Definitions {
    /// Reads the definitions, and adds an `[[option]]` for each one that the network file can describe.
    pub(super) fn read(root: &Statement, tables: &mut Vec<Table>) -> Self {
        let mut statements = Vec::new();
        root.find_all("option", &mut statements);
        let statements: Vec<_> = statements
            .into_iter()
            .map(|statement| (statement, statement.words()))
            .collect();

        // Find the enterprise number of each option space first, wherever in the file it is declared.
        let mut vendors = BTreeMap::new();
        for (statement, words) in &statements {
            match &words.iter().map(String::as_str).collect::<Vec<_>>()[1..] {
                ["space", ..] => statement.mark_converted(),
                [name, "code", number, "=", "encapsulate", space] if name.starts_with("vsio.") => {
                    vendors.extend(number.parse::<u32>().ok().map(|number| (*space, number)));
                    statement.mark_converted();
                }
                _ => {}
            }
        }

        let spaces = spaces::read(statements.iter().map(|(_, words)| &words[..]));

        let mut all = built_in();
        let mut converted = Vec::new();
        let mut count = 0;
        for (statement, words) in statements
            .iter()
            .filter(|(statement, _)| statement.verdict().is_none())
        {
            let words: Vec<&str> = words.iter().map(String::as_str).collect();
            let [_, name, "code", code, "=", kind @ ..] = &words[..] else {
                continue;
            };
            if is_dhcpv4(name) {
                continue;
            }

            count += 1;
            let (space, short) = name.split_once('.').unwrap_or(("dhcp", name));
            let enterprise = vendors.get(space).copied();
            let Some((code, (types, repeated))) = code.parse().ok().zip(types(kind)) else {
                statement.mark_skipped(
                    "unsupported code or type; add an [[option]] definition manually",
                );
                continue;
            };
            let definition = Definition {
                code,
                enterprise,
                space: spaces.get(space).cloned(),
                types: types.clone(),
                repeated,
            };
            if definition.space.is_some() && count <= DEFINITIONS_MAX {
                // Its values become bytes of the enclosing option.
                statement.mark_converted();
                all.insert((*name).to_owned(), definition);
                continue;
            }
            if space != DHCP6_SPACE && enterprise.is_none() || count > DEFINITIONS_MAX {
                statement.mark_skipped(
                    "only options in the dhcp6 space or in a space that it encapsulates are supported, up \
                     to 1024 definitions",
                );
                continue;
            }

            let native_name =
                if space == DHCP6_SPACE { short } else { name }.replace(['-', '.'], "_");
            let wire = if repeated < 2 {
                values::native_type(&types, repeated == 1)
            } else {
                None
            };
            let wire = wire.map(|r#type| v1::OptionDefinition {
                name: native_name,
                enterprise,
                code: u32::from(code),
                r#type,
            });
            match wire.filter(|wire| {
                Dictionary::new(&[&converted[..], std::slice::from_ref(wire)].concat()).is_ok()
            }) {
                Some(wire) => {
                    statement.mark_converted();
                    tables.push(Table::definition(&wire, statement.take_comments()));
                    converted.push(wire);
                }
                None if space == DHCP6_SPACE && catalogue::by_code(code).is_some() => {
                    statement.mark_changed("the option is built in and needs no definition");
                }
                None => statement.mark_changed(
                    "the definition is omitted, and the option's values are converted to raw bytes",
                ),
            }

            all.insert((*name).to_owned(), definition);
        }

        Self {
            all,
            dictionary: Dictionary::new(&converted).unwrap_or_default(),
        }
    }

    pub(super) fn by_name(&self, name: &str) -> Result<Definition, String> {
        let name = name.to_ascii_lowercase();
        let numbered = name
            .strip_prefix("dhcp6.unknown-")
            .and_then(|code| code.parse().ok());
        let numbered = numbered.map(|code| Definition {
            code,
            enterprise: None,
            space: None,
            types: vec!["binary"],
            repeated: 0,
        });
        self.all
            .get(&name)
            .cloned()
            .or(numbered)
            .ok_or_else(|| format!("`{name}` is not a defined DHCPv6 option"))
    }
}

impl Definition {
    pub(super) fn encode(&self, tokens: &[Token]) -> Result<Vec<u8>, String> {
        let mut tokens: Vec<&Token> = tokens.iter().filter(|token| token.word() != ",").collect();

        match (&self.types[..], &tokens[..]) {
            (["empty"], []) => return Ok(Vec::new()),
            (_, [equals, only]) if equals.word() == "=" => {
                return only.bytes().ok_or_else(computed_value_error);
            }
            (_, [equals, ..]) if equals.word() == "=" => return Err(computed_value_error()),
            _ if tokens.len() < self.types.len()
                || self.repeated == 0 && tokens.len() > self.types.len() =>
            {
                return Err(format!(
                    "expected values of these types: {}",
                    self.types.join(", ")
                ));
            }
            _ => {}
        }

        let repeating = self.types[self.types.len() - self.repeated..]
            .iter()
            .cycle();
        let encode_field = |(kind, token): (&&str, &Token)| {
            let bytes = match (*kind, token.unquoted().to_ascii_lowercase().as_str()) {
                ("binary", _) => token.bytes(),
                ("string", _) => match token {
                    Token::Text(bytes) => Some(bytes.clone()),
                    Token::Word(_) => Some(token.unquoted().into()),
                },
                (_, word) if kind.contains("int") => {
                    number(word).and_then(|number| values::encode_value(kind, &number.to_string()))
                }
                ("boolean", "on") => Some(vec![1]),
                ("boolean", "off") => Some(vec![0]),
                _ => values::encode_value(kind, &token.unquoted()),
            };
            bytes.ok_or_else(|| {
                format!("`{token}` is not a valid {kind} value (DNS names are not resolved)")
            })
        };

        Ok(self
            .types
            .iter()
            .chain(repeating)
            .zip(tokens.drain(..))
            .map(encode_field)
            .collect::<Result<Vec<_>, _>>()?
            .concat())
    }
}

fn computed_value_error() -> String {
    "computed values are not supported; set a constant value for each class or host".to_owned()
}

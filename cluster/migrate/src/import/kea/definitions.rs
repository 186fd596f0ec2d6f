//! Kea's built-in and user-defined option definitions.

use leasehold_model::expression::kea_names;
use leasehold_model::options::{Dictionary, catalogue};
use leasehold_proto::v1;

use super::node::{Json, Node};
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

pub(super) const DHCP6_SPACE: &str = "dhcp6";

/// Built-in option codes, grouped by type. `+` denotes an array, and `>` introduces the encapsulated space.
const TYPES: &[(&str, &[u16])] = &[
    ("ipv6-address+", &[22, 23, 27, 28, 31, 34, 40, 52, 88, 143]),
    ("fqdn+", &[21, 24, 29, 30, 33, 58]),
    ("fqdn", &[51, 57, 64, 65]),
    ("string", &[41, 42, 59, 103]),
    ("tuple+", &[60, 136]),
    ("uint8", &[7]),
    ("uint16+", &[61]),
    ("uint32", &[17, 32, 82, 83]),
    ("uint32,binary", &[16]),
    ("uint8,uint16,binary", &[36]),
    ("uint8,uint8,uint8", &[62]),
    ("ipv6-address,uint8,fqdn+", &[74]),
    ("dnr", &[144]),
    ("empty>v6-ntp-server-suboptions", &[56]),
    ("empty>s46-cont-mape-options", &[94]),
    ("empty>s46-cont-mapt-options", &[95]),
    ("empty>s46-cont-lw-options", &[96]),
];

/// Built-in suboptions: spaces, code, name, type.
const SUBOPTIONS: &[(&str, u16, &str, &str)] = &[
    (
        "v6-ntp-server-suboptions",
        1,
        "ntp-server-address",
        "ipv6-address",
    ),
    (
        "v6-ntp-server-suboptions",
        2,
        "ntp-server-multicast",
        "ipv6-address",
    ),
    ("v6-ntp-server-suboptions", 3, "ntp-server-fqdn", "fqdn"),
    (
        "s46-cont-mape-options s46-cont-mapt-options",
        89,
        "s46-rule",
        "uint8,uint8,uint8,ipv4-address,ipv6-prefix>s46-rule-options",
    ),
    (
        "s46-cont-mape-options s46-cont-lw-options",
        90,
        "s46-br",
        "ipv6-address",
    ),
    ("s46-cont-mapt-options", 91, "s46-dmr", "ipv6-prefix"),
    (
        "s46-cont-lw-options",
        92,
        "s46-v4v6bind",
        "ipv4-address,ipv6-prefix>s46-v4v6bind-options",
    ),
    (
        "s46-rule-options s46-v4v6bind-options",
        93,
        "s46-portparams",
        "uint8,psid",
    ),
    ("vendor-4491", 1, "oro", "uint16+"),
    ("vendor-4491", 2, "device-type", "string"),
    ("vendor-4491", 10, "vendor-type", "string"),
    ("vendor-4491", 32, "tftp-servers", "ipv6-address+"),
    ("vendor-4491", 33, "config-file", "string"),
    ("vendor-4491", 34, "syslog-servers", "ipv6-address+"),
    ("vendor-4491", 36, "device-id", "binary"),
    ("vendor-4491", 37, "time-servers", "ipv6-address+"),
    ("vendor-4491", 38, "time-offset", "int32"),
    ("vendor-4491", 1026, "cmts-cm-mac", "binary"),
];

#[derive(Debug, Clone)]
pub(super) struct Definition<'k> {
    space: &'k str,
    pub(super) code: u16,
    name: &'k str,
    pub(super) types: Vec<&'k str>,
    pub(super) is_array: bool,
    /// The option space of its suboptions.
    pub(super) encapsulates: Option<&'k str>,
}

pub(super) struct Definitions<'k> {
    all: Vec<Definition<'k>>,
    /// The definitions that are also written to the network file.
    pub(super) dictionary: Dictionary,
}

/// The canonical space name of an option or definition.
pub(super) fn space(node: &Node) -> &str {
    match node.text("space").unwrap_or(DHCP6_SPACE) {
        "docsis3-v6" => "vendor-4491",
        space => space,
    }
}

pub(super) fn enterprise(space: &str) -> Option<u32> {
    space.strip_prefix("vendor-")?.parse().ok()
}

/// The space, code and name in an `option-data` entry.
type Reference<'k> = (&'k str, Option<u16>, Option<&'k str>);

fn reference(option: &Node) -> Reference<'_> {
    let code = option
        .number("code")
        .filter(|code| *code > 0)
        .and_then(|code| u16::try_from(code).ok());
    (space(option), code, option.text("name"))
}

/// The options, in any scope, whose `data` is not valid UTF-8.
fn options_with_bytes(node: &Node) -> Vec<Reference<'_>> {
    match &node.value {
        _ if matches!(
            node.get("data"),
            Some(Node {
                value: Json::Bytes(_),
                ..
            })
        ) =>
        {
            vec![reference(node)]
        }
        Json::Map(members) => members
            .iter()
            .flat_map(|(_, member)| options_with_bytes(member))
            .collect(),
        Json::List(items) => items.iter().flat_map(options_with_bytes).collect(),
        _ => Vec::new(),
    }
}

impl<'k> Definitions<'k> {
    /// Reads `option-def`, and adds an `[[option]]` for each one that the network file can describe.
    pub(super) fn read(server: &'k Node, tables: &mut Vec<Table>) -> Self {
        let mut all = Vec::new();
        let mut converted = Vec::new();
        let binary = options_with_bytes(server);
        for node in server.list("option-def") {
            let Some(definition) = Definition::read(node) else {
                continue;
            };

            let is_known =
                definition.space == DHCP6_SPACE && catalogue::by_code(definition.code).is_some();
            let is_valid = |wire: &v1::OptionDefinition| {
                Dictionary::new(&[&converted[..], std::slice::from_ref(wire)].concat()).is_ok()
            };
            // The type `string` accepts only UTF-8.
            let is_text = !binary.iter().any(|option| definition.describes(option));
            match definition
                .to_wire()
                .filter(|wire| is_text && is_valid(wire))
            {
                Some(wire) => {
                    tables.push(Table::definition(&wire, node.take_comments()));
                    converted.push(wire);
                }
                None if is_known => {
                    node.mark_changed("the option is built in and needs no definition")
                }
                None => node.mark_changed(
                    "the definition is omitted, and the option's values are converted to raw bytes",
                ),
            }
            all.push(definition);
        }

        // The built-in definitions come last, so that those of the file take precedence.
        let kind = |code| {
            TYPES
                .iter()
                .find(|(_, codes)| codes.contains(&code))
                .map_or("binary", |(kind, _)| kind)
        };
        all.extend(
            kea_names().map(|(name, code)| Definition::new(DHCP6_SPACE, code, name, kind(code))),
        );
        for (spaces, code, name, kind) in SUBOPTIONS {
            all.extend(
                spaces
                    .split(' ')
                    .map(|space| Definition::new(space, *code, name, kind)),
            );
        }

        Self {
            all,
            dictionary: Dictionary::new(&converted).unwrap_or_default(),
        }
    }

    /// Finds the definition of an `option-data` entry. An unknown code is treated as binary.
    pub(super) fn resolve(&self, option: &'k Node) -> Result<Definition<'k>, String> {
        let reference @ (space, code, name) = reference(option);
        let found = self
            .all
            .iter()
            .find(|known| known.describes(&reference))
            .cloned()
            .or_else(|| Some(Definition::new(space, code?, "", "binary")));
        found.ok_or_else(|| {
            format!(
                "unknown option `{}` in space {space}",
                name.unwrap_or_default()
            )
        })
    }
}

impl<'k> Definition<'k> {
    fn new(space: &'k str, code: u16, name: &'k str, kind: &'k str) -> Self {
        let (kind, encapsulates) = match kind.split_once('>') {
            Some((kind, space)) => (kind, Some(space)),
            None => (kind, None),
        };
        let types = kind.trim_end_matches('+').split(',').collect();
        Self {
            space,
            code,
            name,
            types,
            is_array: kind.ends_with('+'),
            encapsulates,
        }
    }

    fn read(node: &'k Node) -> Option<Self> {
        let code = node
            .number("code")
            .and_then(|code| u16::try_from(code).ok());
        let (Some(code), Some(name), Some(kind)) = (code, node.text("name"), node.text("type"))
        else {
            return node.refuse("missing `name`, `code` or `type`");
        };

        let types = match node.text("record-types") {
            Some(fields) if kind == "record" => fields,
            _ => kind,
        };
        let types = types.split(',').map(str::trim);
        let is_array = node.flag("array").unwrap_or(false);
        let encapsulates = node.text("encapsulate");
        Some(Self {
            space: space(node),
            code,
            name,
            types: types.collect(),
            is_array,
            encapsulates,
        })
    }

    fn describes(&self, &(space, code, name): &Reference<'_>) -> bool {
        self.space == space && code.map_or(name == Some(self.name), |code| code == self.code)
    }

    fn to_wire(&self) -> Option<v1::OptionDefinition> {
        let enterprise = enterprise(self.space);
        if self.encapsulates.is_some() || self.space != DHCP6_SPACE && enterprise.is_none() {
            return None;
        }
        Some(v1::OptionDefinition {
            name: self.name.to_ascii_lowercase().replace('-', "_"),
            enterprise,
            code: self.code.into(),
            r#type: values::native_type(&self.types, self.is_array)?,
        })
    }
}

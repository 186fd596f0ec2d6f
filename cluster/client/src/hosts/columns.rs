//! Detects the header row, separator and column meanings of a host CSV file.

use std::collections::BTreeMap;

use csv::StringRecord;
use leasehold_config::{IDENTIFIER_KEYS, spreadsheet};
use leasehold_proto::types::did_you_mean;

use super::records::{Records, trimmed};

/// Host keys in export order, each with its accepted titles (see [`normalize`]). If two columns match one key, the
/// title listed first wins.
pub(super) const COLUMNS: [(&str, &str); 18] = [
    (
        "name",
        "name host devicename device computername computer clientname",
    ),
    ("link", "link linkname"),
    (
        "duid",
        "duid clientduid dhcpv6duid clientid clientidentifier uniqueid",
    ),
    (
        "link_layer",
        "linklayer linklayeraddress macaddress mac macaddr macadresse hardwareaddress hwaddress hwaddr physicaladdress ethernetaddress ethernet lladdr primarymacaddress primarymac macaddresses macs",
    ),
    ("interface_id", "interfaceid"),
    ("remote_id", "remoteid"),
    ("subscriber_id", "subscriberid"),
    (
        "addresses",
        "addresses ipv6addresses ipv6address ipv6addr ipv6adresse ipv6 ip6 clientipv6address primaryipv6 primaryip6 fixedaddress6 fixedaddress ipaddresses ipaddress ipaddr ipadresse ip address",
    ),
    (
        "prefixes",
        "prefixes delegatedprefixes delegatedprefix fixedprefix6 ipv6prefixes ipv6prefix prefix pd",
    ),
    ("hostname", "hostname fqdn dnsname"),
    ("preferred_lifetime", "preferredlifetime"),
    ("valid_lifetime", "validlifetime leasetime"),
    ("classes", "classes clientclasses class"),
    ("options", "options"),
    ("iaid", "iaid"),
    ("identify_by", "identifyby"),
    ("description", "description"),
    ("relay", "relay"),
];

/// Columns that determine how the rest of a row is read.
const QUALIFIERS: [(&str, &str); 5] = [
    ("kind", "type"),
    ("disabled", "disabled disable"),
    ("enabled", "enabled configurefordhcp"),
    ("status", "status ipstate state"),
    ("prefix_length", "ipv6prefixbits prefixlength prefixlen"),
];

/// Titles that mean something else in some files, so using one produces a warning.
const AMBIGUOUS: &str =
    "host devicename device clientid clientidentifier uniqueid ipv6prefix prefix leasetime class";

/// A program whose exports list all known addresses, one per row, instead of only DHCPv6 reservations.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Tool {
    PhpIpam,
    Infoblox,
    NetBox,
    Windows,
}

/// Sets of titles that identify a tool.
const SIGNATURES: [(Tool, &[&str]); 4] = [
    (
        Tool::Infoblox,
        &[
            "headeripv6fixedaddress",
            "headeripv6hostaddress",
            "status type usage",
        ],
    ),
    (
        Tool::Windows,
        &[
            "clientduid iaid ipaddress",
            "clientduid addressstate",
            "uniqueid iaid",
        ],
    ),
    (
        Tool::PhpIpam,
        &[
            "ipstate",
            "ipaddress hostname section",
            "ipaddress hostname device",
            "ipaddr subnetid",
        ],
    ),
    (
        Tool::NetBox,
        &[
            "status vrf",
            "status dnsname",
            "status tenant role",
            "name device ipaddresses",
            "name virtualmachine ipaddresses",
        ],
    ),
];

impl Tool {
    /// Columns that only this tool has, or that have a different meaning in it.
    fn columns(self) -> &'static [(&'static str, &'static str)] {
        match self {
            Self::Infoblox => &[
                ("type", "headeripv6fixedaddress headeripv6hostaddress"),
                ("parent", "parent"),
                ("address_type", "addresstype"),
                ("match_option", "matchoption"),
                ("in_dns", "configurefordns"),
                ("dns_servers", "domainnameservers"),
            ],
            Self::NetBox => &[("machine", "device virtualmachine devicevm parent")],
            Self::PhpIpam | Self::Windows => &[],
        }
    }
}

/// Words in the titles of columns whose addresses are not the host's.
const NON_HOST_WORDS: [&str; 9] = [
    "subnet",
    "network",
    "scope",
    "gateway",
    "router",
    "relay",
    "dns",
    "nameserver",
    "dhcpserver",
];
/// Words that override [`NON_HOST_WORDS`]: the addresses in `Routed subnet` do belong to the host.
const HOST_WORDS: [&str; 6] = [
    "routed",
    "delegated",
    "fixed",
    "static",
    "reserved",
    "assigned",
];

/// How many lines are searched for the header.
const LINES_MAX: usize = 100;
/// Longer rows are not headers.
pub(super) const HEADER_BYTES_MAX: usize = 64 << 10;

pub(super) struct Header {
    pub(super) titles: Vec<String>,
    /// The host key or qualifier of each column; `None` if the column is ignored.
    pub(super) keys: Vec<Option<&'static str>>,
    /// The keys that were guessed from an ambiguous title.
    pub(super) guesses: Vec<&'static str>,
    pub(super) tool: Option<Tool>,
    /// The ignored columns whose addresses may be the host's.
    unexplained: Vec<usize>,
}

/// Each of the first lines split by each possible separator, as (offset, separator, cells).
pub(super) fn first_rows(text: &str) -> impl Iterator<Item = (usize, u8, StringRecord)> {
    let separators = spreadsheet::separators(text);
    let starts = std::iter::once(0)
        .chain(text.match_indices('\n').map(|(at, _)| at + 1))
        .take(LINES_MAX);
    starts.flat_map(move |at| {
        let window = &text[at..text.floor_char_boundary(at + 2 * HEADER_BYTES_MAX)];
        separators.iter().filter_map(move |separator| {
            let mut record = StringRecord::new();
            let raw = Records::new(window, 0, *separator)
                .read(&mut record)?
                .ok()?;
            (raw.len() <= HEADER_BYTES_MAX).then_some((at, *separator, record))
        })
    })
}

/// Lowercases a title and strips spaces, punctuation and any bracketed suffix.
pub(super) fn normalize(title: &str) -> String {
    title
        .chars()
        .take_while(|c| !"([".contains(*c))
        .filter(|c| c.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect()
}

/// The key for a normalised title, and the title's rank among those of the key.
fn meaning(title: &str, tool: Option<Tool>) -> Option<(&'static str, usize)> {
    let find = |title: &str| {
        let mut columns = tool
            .map_or(&[][..], Tool::columns)
            .iter()
            .chain(&COLUMNS)
            .chain(&QUALIFIERS);
        columns.find_map(|(key, titles)| {
            Some((*key, titles.split(' ').position(|known| known == title)?))
        })
    };

    // NetBox and phpIPAM keep DUIDs in custom fields.
    let custom = || {
        let (key, _) = find(title.strip_prefix("cf").or(title.strip_prefix("custom"))?)?;
        matches!(key, "duid" | "link_layer" | "iaid").then_some((key, usize::MAX))
    };

    if title.is_empty() {
        None
    } else {
        find(title).or_else(custom)
    }
}

/// The key for a title outside any tool's export.
pub(super) fn key_of(title: &str) -> Option<&'static str> {
    // A listing has many of these in every object, so try the keys themselves first.
    let own = COLUMNS
        .iter()
        .map(|(key, _)| *key)
        .find(|key| *key == title);
    own.or_else(|| Some(meaning(&normalize(title), None)?.0))
}

/// The tool whose export has these normalised titles.
fn detect_tool(titles: &[String]) -> Option<Tool> {
    let has = |title: &str| titles.iter().any(|other| other == title);
    SIGNATURES
        .iter()
        .find(|(_, sets)| sets.iter().any(|set| set.split(' ').all(has)))
        .map(|(tool, _)| *tool)
}

/// The key of each column. Of several columns for one key, only those with the best-ranked title get it.
fn assign_keys(titles: &[String], tool: Option<Tool>) -> Vec<Option<&'static str>> {
    let mut meanings = Vec::new();
    for title in titles {
        // phpIPAM's `device` is the switch to which the host is connected.
        let is_switch = tool == Some(Tool::PhpIpam) && title == "device";
        meanings.push(if is_switch {
            None
        } else {
            meaning(title, tool)
        });
    }

    let mut best_ranks = BTreeMap::<&str, usize>::new();
    for &(key, rank) in meanings.iter().flatten() {
        let best = best_ranks.entry(key).or_insert(rank);
        *best = rank.min(*best);
    }

    let mut keys = Vec::new();
    for found in meanings {
        keys.push(match found {
            Some((key, rank)) if best_ranks[key] == rank => Some(key),
            _ => None,
        });
    }
    keys
}

impl Header {
    /// Whether this is Leasehold's own format, in which a name identifies a host: no column needs translating.
    pub(super) fn has_own_name(&self) -> bool {
        let is_own = |title: &str, key: &str| {
            title == normalize(key) || ["mac", "macs", "address", "prefix"].contains(&title)
        };
        let mut columns = self.titles.iter().zip(&self.keys);
        self.tool.is_none()
            && self.keys.contains(&Some("name"))
            && columns.all(|(title, key)| key.is_none_or(|key| is_own(&normalize(title), key)))
    }

    /// Finds the header, with its offset and separator: the row with the most known titles. In a tie, the first wins.
    pub(super) fn find(text: &str) -> Result<(usize, u8, Self), String> {
        let (at, separator, header) = first_rows(text)
            .map(|(at, separator, record)| (at, separator, Self::new(&record)))
            .filter(|(.., header)| header.keys.iter().flatten().any(|key| IDENTIFIER_KEYS.contains(key)))
            .min_by_key(|(.., header)| std::cmp::Reverse(header.keys.iter().flatten().count()))
            .ok_or(
                "no header found; expected a row of column names near the top, such as `name,mac,address`, \
                 that includes `duid`, `mac`, `interface_id`, `remote_id` or `subscriber_id`",
            )?;

        let is_duplicate = |key: &str| {
            header
                .keys
                .iter()
                .filter(|other| **other == Some(key))
                .count()
                > 1
        };
        match COLUMNS.iter().find(|(key, _)| is_duplicate(key)) {
            Some((key, _)) => Err(format!(
                "found two columns for `{key}`; merge them or rename one"
            )),
            None => Ok((at, separator, header)),
        }
    }

    /// Whether a row is this header again, as in joined exports.
    pub(super) fn is_repeated_by(&self, record: &StringRecord) -> bool {
        let titles = self.titles.iter().map(|title| trimmed(title));
        record.iter().map(trimmed).eq(titles)
    }

    pub(super) fn new(record: &StringRecord) -> Self {
        let titles: Vec<String> = record.iter().map(normalize).collect();
        let tool = detect_tool(&titles);
        let keys = assign_keys(&titles, tool);

        let is_guess = |title: &str| {
            tool != Some(Tool::Infoblox) && AMBIGUOUS.split(' ').any(|known| known == title)
        };
        let guesses = keys
            .iter()
            .zip(&titles)
            .filter(|(_, title)| is_guess(title))
            .filter_map(|(key, _)| *key)
            .collect();

        // A file that has an address column may also have columns for the subnet, gateway and so on.
        let has_address_column =
            keys.contains(&Some("addresses")) || keys.contains(&Some("prefixes"));
        let has_word =
            |at: usize, words: &[&str]| words.iter().any(|word| titles[at].contains(word));
        let is_non_host =
            |at| has_address_column && has_word(at, &NON_HOST_WORDS) && !has_word(at, &HOST_WORDS);
        let unexplained = (0..keys.len())
            .filter(|at| keys[*at].is_none() && !is_non_host(*at))
            .collect();

        Self {
            titles: record.iter().map(str::to_owned).collect(),
            keys,
            guesses,
            tool,
            unexplained,
        }
    }

    /// The title of an ignored column whose cell in this row may be an address or prefix of the host.
    pub(super) fn ignored_address_column(&self, row: &StringRecord) -> Option<&str> {
        let is_address = |cell: &str| {
            let first = cell
                .trim()
                .split([' ', ',', ';', '\n', '/'])
                .next()
                .unwrap_or_default();
            first
                .parse::<std::net::Ipv6Addr>()
                .is_ok_and(|address| !address.is_unicast_link_local())
        };

        let mut columns = self.unexplained.iter().take_while(|at| **at < row.len());
        columns
            .find(|at| is_address(&row[**at]))
            .map(|at| self.titles[*at].trim())
    }

    /// A warning if a line above the header looks like a host, as when the header was sorted with the rows.
    pub(super) fn hosts_above(&self, above: &str, separator: u8) -> Option<String> {
        let is_host = |line: &str| {
            let cells: Vec<&str> = line
                .split(char::from(separator))
                .take(self.keys.len() + 1)
                .collect();
            let identifies_client = |(key, cell): (&Option<&str>, &&str)| {
                key.is_some_and(|key| IDENTIFIER_KEYS.contains(&key))
                    && cell.contains(|c: char| c.is_ascii_digit())
            };
            !line.starts_with('#')
                && cells.len() == self.keys.len()
                && cells.len() > 1
                && self.keys.iter().zip(&cells).any(identifies_client)
        };

        let line = above.lines().position(is_host)? + 1;
        Some(format!(
            "ignoring line {line} above the header; if it is a reservation, move the header to the top"
        ))
    }

    /// A warning for each ignored column that may be misspelt, and one for all the others.
    pub(super) fn ignored(&self) -> Vec<String> {
        let missing = COLUMNS
            .iter()
            .map(|(key, _)| *key)
            .filter(|key| !self.keys.contains(&Some(key)));
        let missing: Vec<&str> = missing.collect();

        let mut warnings = Vec::new();
        let mut others = Vec::new();
        let columns = self.titles.iter().map(|title| title.trim()).zip(&self.keys);
        for (title, _) in columns.filter(|(title, key)| key.is_none() && !title.is_empty()) {
            match did_you_mean(&normalize(title), missing.iter().copied()).as_str() {
                "" => others.push(title),
                hint => warnings.push(format!("ignoring column `{title}`{hint}")),
            }
        }

        if !others.is_empty() {
            let noun = if others.len() == 1 {
                "column"
            } else {
                "columns"
            };
            warnings.push(format!("ignoring {noun} `{}`", others.join("`, `")));
        }
        warnings
    }
}

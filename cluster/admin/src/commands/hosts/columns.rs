//! Detects the header row, separator and column meanings of a host CSV file.

use leasehold_config::IDENTIFIER_KEYS;
use leasehold_proto::types::did_you_mean;

/// Host keys in export order, each with its accepted titles (see [`normalize`]). If two columns match one key, the
/// title listed first wins.
pub(super) const COLUMNS: [(&str, &str); 15] = [
    ("name", "name host devicename device computername computer clientname"),
    ("link", "link linkname"),
    ("duid", "duid clientduid dhcpv6duid clientid clientidentifier"),
    (
        "link_layer",
        "linklayer linklayeraddress macaddress mac macaddr macadresse hardwareaddress hwaddress hwaddr physicaladdress ethernetaddress ethernet lladdr",
    ),
    ("interface_id", "interfaceid"),
    ("remote_id", "remoteid"),
    ("subscriber_id", "subscriberid"),
    (
        "addresses",
        "addresses ipv6addresses ipv6address ipv6addr ipv6adresse ipv6 ip6 fixedaddress6 fixedaddress ipaddresses ipaddress ipaddr ipadresse ip address",
    ),
    ("prefixes", "prefixes delegatedprefixes delegatedprefix fixedprefix6 ipv6prefixes ipv6prefix prefix pd"),
    ("hostname", "hostname fqdn dnsname"),
    ("preferred_lifetime", "preferredlifetime"),
    ("valid_lifetime", "validlifetime leasetime"),
    ("classes", "classes clientclasses class"),
    ("options", "options"),
    ("iaid", "iaid"),
];

/// Words in the titles of columns whose addresses are not the host's.
const NON_HOST_WORDS: [&str; 9] =
    ["subnet", "network", "scope", "gateway", "router", "relay", "dns", "nameserver", "dhcpserver"];
/// Words that override [`NON_HOST_WORDS`]: the addresses in `Routed subnet` do belong to the host.
const HOST_WORDS: [&str; 6] = ["routed", "delegated", "fixed", "static", "reserved", "assigned"];

/// How many lines are searched for the header.
const LINES_MAX: usize = 100;

pub(super) struct Header {
    /// Byte offset of the header row.
    pub(super) at: usize,
    pub(super) separator: u8,
    pub(super) titles: Vec<String>,
    /// The host key of each column; `None` if the column is ignored.
    pub(super) keys: Vec<Option<&'static str>>,
}

/// A CSV reader that accepts rows of any length.
pub(super) fn reader(text: &str, separator: u8) -> csv::Reader<&[u8]> {
    csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes())
}

/// Lowercases a title and strips spaces, punctuation and any bracketed suffix.
fn normalize(title: &str) -> String {
    title
        .chars()
        .take_while(|c| !"([".contains(*c))
        .filter(|c| c.is_alphanumeric())
        .flat_map(char::to_lowercase)
        .collect()
}

impl Header {
    /// Finds the header: the line and separator that give the most known titles. In a tie, the first wins.
    pub(super) fn find(text: &str) -> Result<Self, String> {
        let first = text.lines().next().unwrap_or_default().to_ascii_lowercase();
        let named = first.trim_start_matches('"').strip_prefix("sep=").and_then(|rest| rest.bytes().next());
        let separators = named.filter(u8::is_ascii).map_or_else(|| b",;\t|".to_vec(), |named| vec![named]);
        let starts = std::iter::once(0).chain(text.match_indices('\n').map(|(at, _)| at + 1)).take(LINES_MAX);
        let candidates = starts
            .flat_map(|at| separators.iter().filter_map(move |separator| Self::read(text, at, *separator)));
        let header =
            candidates.min_by_key(|header| std::cmp::Reverse(header.keys.iter().flatten().count())).ok_or(
                "no header found; expected a row of column names near the top, such as `name,mac,address`, \
                 that includes `duid`, `mac`, `interface_id`, `remote_id` or `subscriber_id`",
            )?;
        let is_duplicate = |key: &&str| header.keys.iter().filter(|other| **other == Some(*key)).count() > 1;
        match header.keys.iter().flatten().copied().find(is_duplicate) {
            Some(key) => Err(format!("found two columns for `{key}`; merge them or rename one")),
            None => Ok(header),
        }
    }

    fn read(text: &str, at: usize, separator: u8) -> Option<Self> {
        let record = reader(&text[at..], separator).into_records().next()?.ok()?;
        let meaning = |title: &str| {
            let title = normalize(title);
            COLUMNS
                .iter()
                .find_map(|(key, titles)| Some((*key, titles.split(' ').position(|known| known == title)?)))
        };
        let meanings: Vec<_> = record.iter().map(meaning).collect();
        let is_best = |(key, rank): &(&str, usize)| {
            meanings.iter().flatten().all(|other| other.0 != *key || other.1 >= *rank)
        };
        let keys: Vec<_> =
            meanings.iter().map(|meaning| meaning.filter(is_best).map(|(key, _)| key)).collect();
        let titles = record.iter().map(str::to_owned).collect();
        keys.iter().flatten().any(|key| IDENTIFIER_KEYS.contains(key)).then_some(Self {
            at,
            separator,
            titles,
            keys,
        })
    }

    /// The title of an ignored column whose cell in this row may be an address or prefix of the host.
    pub(super) fn ignored_address_column(&self, row: &csv::StringRecord) -> Option<&str> {
        let is_address = |cell: &str| {
            let first = cell.trim().split([' ', ',', ';', '\n', '/']).next().unwrap_or_default();
            first.parse::<std::net::Ipv6Addr>().is_ok_and(|address| !address.is_unicast_link_local())
        };
        let has_address_column = ["addresses", "prefixes"].iter().any(|key| self.keys.contains(&Some(key)));
        let has = |title: &str, words: &[&str]| words.iter().any(|word| normalize(title).contains(word));
        let is_non_host =
            |title: &str| has_address_column && has(title, &NON_HOST_WORDS) && !has(title, &HOST_WORDS);
        let ignored = self.titles.iter().zip(row).zip(&self.keys).filter(|(_, key)| key.is_none());
        ignored
            .map(|(column, _)| column)
            .find(|(title, cell)| is_address(cell) && !is_non_host(title))
            .map(|(title, _)| title.trim())
    }

    /// A warning if a line above the header looks like a host, as when the header was sorted with the rows.
    pub(super) fn hosts_above(&self, text: &str) -> Option<String> {
        let is_host = |line: &str| {
            let cells: Vec<&str> = line.split(char::from(self.separator)).collect();
            let identifies_client = |(key, cell): (&Option<&str>, &&str)| {
                key.is_some_and(|key| IDENTIFIER_KEYS.contains(&key))
                    && cell.contains(|c: char| c.is_ascii_digit())
            };
            !line.starts_with('#')
                && cells.len() == self.keys.len()
                && cells.len() > 1
                && self.keys.iter().zip(&cells).any(identifies_client)
        };
        let line = text[..self.at].lines().position(is_host)? + 1;
        Some(format!(
            "ignoring line {line} above the header; if it is a reservation, move the header to the top"
        ))
    }

    /// Returns a warning for each titled column that is ignored.
    pub(super) fn ignored(&self) -> impl Iterator<Item = String> {
        let ignored = self
            .titles
            .iter()
            .zip(&self.keys)
            .filter(|(title, key)| key.is_none() && !title.trim().is_empty());
        ignored.map(|(title, _)| {
            let missing = COLUMNS.iter().map(|(key, _)| *key).filter(|key| !self.keys.contains(&Some(key)));
            format!("ignoring column `{}`{}", title.trim(), did_you_mean(&normalize(title), missing))
        })
    }
}

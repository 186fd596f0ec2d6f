//! Converts the cells of one CSV row to a host, with the meaning that they have in the tool that exported them.

use std::borrow::Cow;
use std::collections::HashSet;
use std::net::{Ipv4Addr, Ipv6Addr};

use csv::StringRecord;
use leasehold_config::{HostNotation, IDENTIFIER_KEYS};
use leasehold_model::network::Network;
use leasehold_proto::types::{Duid, Prefix};
use leasehold_proto::v1;
use prost::Message;

use super::absent_columns::GivenKeys;
use super::columns::{COLUMNS, Header, Tool};
use super::records::trimmed;
use super::units::with_unit;
use super::warnings::Warnings;

/// Larger hosts are not sent, because the store would refuse the whole chunk.
const HOST_BYTES_MAX: usize = 64 << 10;
/// Cell contents that mean "no value".
const PLACEHOLDERS: [&str; 9] = [
    "-", "--", "\u{2013}", "\u{2014}", "n/a", "#n/a", "na", "none", "null",
];
/// States of addresses that must not be assigned. `Offline` and `Inactive` only mean that a host is switched off.
const RETIRED: [&str; 4] = ["disabled", "deprecated", "retired", "slaac"];

/// A host and the line on which its row starts.
#[derive(Debug, Default)]
pub(super) struct Row {
    pub(super) line: Option<usize>,
    pub(super) host: Box<v1::Host>,
    pub(super) given: GivenKeys,
    /// Whether the import chose the name, so that the row may only replace a host of the same machine.
    pub(super) has_chosen_name: bool,
    /// The store's host of this name, once the import has read it. The row is written only if that has not changed.
    pub(super) stored: Option<Box<v1::Host>>,
    /// If the file ends in this row without a line break, the keys of the columns from its last cell on.
    pub(super) open_columns: Vec<Option<&'static str>>,
}

/// A valid row that has not been stored yet, and why.
pub(super) type PendingRow = (Row, String);

/// Why a row does not become a host.
pub(super) enum Omission {
    Invalid(String),
    /// The row says that it is not to be reserved. Completes the phrase "skipping a row that".
    Excluded(&'static str),
    /// The row does not look like a DHCPv6 reservation, which may be due to damage. Completes the same phrase.
    Skipped(&'static str),
}

impl<T: Into<String>> From<T> for Omission {
    fn from(reason: T) -> Self {
        Self::Invalid(reason.into())
    }
}

struct Cell<'r> {
    key: &'static str,
    title: &'r str,
    text: Cow<'r, str>,
}

/// The non-empty cells of a row's known columns.
struct Cells<'r>(Vec<Cell<'r>>);

impl<'r> Cells<'r> {
    fn new(header: &'r Header, record: &'r StringRecord) -> Result<Self, String> {
        if record
            .iter()
            .skip(header.keys.len())
            .any(|cell| !trimmed(cell).is_empty())
        {
            return Err("the row has more cells than the header; quote any cell that contains the separator"
                .to_owned());
        }

        let mut cells = Vec::new();
        for ((key, title), cell) in header.keys.iter().zip(&header.titles).zip(record) {
            let Some((key, text)) = key.and_then(|key| Some((key, value(key, cell)?))) else {
                continue;
            };
            if text.len() > HOST_BYTES_MAX {
                return Err(format!(
                    "{key}: `{text}` exceeds {} KiB",
                    HOST_BYTES_MAX >> 10
                ));
            }
            cells.push(Cell {
                key,
                title: title.trim(),
                text: with_unit(key, title, text)?,
            });
        }
        Ok(Self(cells))
    }

    fn get(&self, key: &str) -> Option<&str> {
        self.0
            .iter()
            .find(|cell| cell.key == key)
            .map(|cell| &*cell.text)
    }

    fn has_any(&self, keys: &[&str]) -> bool {
        self.0.iter().any(|cell| keys.contains(&cell.key))
    }

    fn is(&self, key: &str, word: &str) -> bool {
        self.get(key)
            .is_some_and(|text| text.eq_ignore_ascii_case(word))
    }

    fn flag(&self, key: &str) -> Result<Option<bool>, String> {
        let read = |Cell { title, text, .. }: &Cell<'_>| {
            flag(text).ok_or_else(|| {
                format!("column `{title}`: expected `true` or `false`, not `{text}`")
            })
        };
        self.0
            .iter()
            .find(|cell| cell.key == key)
            .map(read)
            .transpose()
    }

    fn remove(&mut self, key: &str) {
        self.0.retain(|cell| cell.key != key);
    }

    fn set(&mut self, key: &'static str, text: String) {
        match self.0.iter_mut().find(|cell| cell.key == key) {
            _ if text.is_empty() => self.remove(key),
            Some(cell) => cell.text = text.into(),
            None => self.0.push(Cell {
                key,
                title: key,
                text: text.into(),
            }),
        }
    }
}

/// The state that the rows of one file share.
#[derive(Default)]
pub(super) struct RowReader<'n> {
    pub(super) network: Option<&'n Network>,
    /// Infoblox host records whose addresses are skipped.
    pub(super) disabled_hosts: HashSet<String>,
    pub(super) warnings: Warnings,
}

impl RowReader<'_> {
    pub(super) fn fill(
        &mut self,
        row: &mut Row,
        header: &Header,
        record: &StringRecord,
        notation: &mut HostNotation,
    ) -> Result<(), Omission> {
        let Row { host, given, .. } = row;
        let mut cells = Cells::new(header, record)?;
        self.check_excluded(&cells)?;

        // A row that ends early says nothing about the remaining columns.
        for key in header.keys.iter().take(record.len()).flatten() {
            given.insert(key);
        }

        match header.tool {
            Some(Tool::Infoblox) => self.adapt_infoblox(&mut cells, given)?,
            Some(Tool::NetBox) => adapt_netbox(&mut cells),
            Some(Tool::Windows) => self.adapt_windows(&mut cells),
            _ => {}
        }
        self.adapt_addresses(&mut cells, header, given);

        // The qualifiers have been applied, so only host keys are still needed.
        cells
            .0
            .retain(|cell| COLUMNS.iter().any(|(key, _)| *key == cell.key));
        if header.tool.is_some() && cells.is("link_layer", "00:00:00:00:00:00") {
            cells.remove("link_layer");
        }

        // A sync needs the name even if the row is skipped.
        cells
            .get("name")
            .unwrap_or_default()
            .clone_into(&mut host.name);
        if header.tool.is_some() && !cells.has_any(&IDENTIFIER_KEYS) {
            return Err(Omission::Skipped("has no DUID or hardware address"));
        }

        // Otherwise the address would silently not be reserved.
        if !cells.has_any(&["addresses", "prefixes"]) {
            if let Some(title) = header.ignored_address_column(record) {
                return Err(format!(
                    "ignored column `{title}` contains an IPv6 address; rename the column to `addresses` or \
                     `prefixes` to reserve the address, or else remove the column"
                )
                .into());
            }
            if header.tool.is_some() && !cells.has_any(&["options", "classes"]) {
                return Err(Omission::Skipped("has no IPv6 address or prefix"));
            }
        }

        if cells.get("duid").and(cells.get("link_layer")).is_some() {
            cells.remove("link_layer");
            self.warnings.about_row(
                "both",
                "the row has both a DUID and a hardware address; using the DUID",
            );
        }

        for Cell { key, title, .. } in cells
            .0
            .iter()
            .filter(|cell| header.guesses.contains(&cell.key))
        {
            self.warnings.about_row(
                key,
                format_args!(
                    "guessing that column `{title}` means `{key}`; rename the column if it does not"
                ),
            );
        }

        self.parse(host, &cells, notation)
    }

    /// Fails if the row says that it is not to be reserved.
    fn check_excluded(&self, cells: &Cells<'_>) -> Result<(), Omission> {
        let has_disabled_parent = cells
            .get("parent")
            .is_some_and(|name| self.disabled_hosts.contains(&name.to_lowercase()));
        if cells.flag("disabled")? == Some(true)
            || cells.flag("enabled")? == Some(false)
            || has_disabled_parent
        {
            return Err(Omission::Excluded("is disabled"));
        }

        if RETIRED.iter().any(|state| cells.is("status", state)) {
            return Err(Omission::Excluded(
                "has the status disabled, deprecated, retired or SLAAC",
            ));
        }
        if cells.is("kind", "lease") {
            return Err(Omission::Excluded("is a dynamic lease"));
        }
        Ok(())
    }

    fn adapt_infoblox(&self, cells: &mut Cells<'_>, given: &mut GivenKeys) -> Result<(), String> {
        if cells.is("address_type", "prefix") {
            cells.remove("addresses");
        } else if cells.is("address_type", "address") {
            cells.remove("prefixes");
        }
        if cells
            .get("match_option")
            .is_some_and(|text| text.to_lowercase().starts_with("mac"))
        {
            cells.remove("duid");
        }

        if let Some(servers) = cells.get("dns_servers") {
            cells.set(
                "options",
                format!(
                    "dns_servers = {}",
                    toml::Value::from(Vec::from_iter(items(servers)))
                ),
            );
        }

        // The parent is a host record, or the network of a fixed address.
        let Some(parent) = cells.get("parent").map(str::to_owned) else {
            return Ok(());
        };
        if cells.is("type", "ipv6hostaddress") {
            given.insert("hostname");
            if cells.flag("in_dns")? != Some(false) {
                cells.set("hostname", parent.clone());
            }
            cells.set("name", parent);
        } else if let Some(link) = self
            .network
            .and_then(|network| network.link_at(parent.parse().ok()?))
        {
            cells.set("link", link.name.clone());
        }
        Ok(())
    }

    /// `Name` is either the client's DNS name or free text.
    fn adapt_windows(&mut self, cells: &mut Cells<'_>) {
        let name = cells
            .get("name")
            .filter(|name| name.contains('.') && !name.contains(' '));
        if let Some(name) = name
            && cells.get("hostname").is_none()
        {
            let name = name.to_owned();
            self.warnings.about_row(
                "fqdn",
                format_args!("guessing that `{name}` is also the host's DNS name"),
            );
            cells.set("hostname", name);
        }
    }

    /// Separates the host's addresses and prefixes from information about its subnet.
    fn adapt_addresses(&mut self, cells: &mut Cells<'_>, header: &Header, given: &mut GivenKeys) {
        for key in ["addresses", "prefixes"] {
            let Some(text) = cells.get(key) else { continue };
            let kept = items(text).filter(|item| header.tool.is_none() || is_reservable(item));
            let adapted = kept.map(|item| match (key, cells.get("prefix_length")) {
                ("addresses", _) => without_subnet_length(item).unwrap_or(item).to_owned(),
                (_, Some(length)) if !item.contains('/') => {
                    format!(
                        "{item}/{:.8}",
                        length.trim_start_matches('/').trim_end_matches(".0")
                    )
                }
                _ => item.to_owned(),
            });
            cells.set(key, adapted.collect::<Vec<_>>().join(" "));
        }

        if header.guesses.contains(&"prefixes")
            && let Some((prefix, addresses)) = cells.get("prefixes").zip(cells.get("addresses"))
            // Windows writes a scope without its length, which is always 64.
            && let Ok(subnet) = format!("{prefix}/64").parse::<Prefix>().or_else(|_| prefix.parse())
            && items(addresses).flat_map(str::parse).any(|address| subnet.contains(address))
        {
            self.warnings.about_row(
                "subnet",
                format_args!(
                    "assuming that `{prefix}` is the host's subnet, not a prefix to delegate"
                ),
            );
            cells.remove("prefixes");
            given.remove("prefixes");
        }
    }

    fn parse(
        &mut self,
        host: &mut v1::Host,
        cells: &Cells<'_>,
        notation: &mut HostNotation,
    ) -> Result<(), Omission> {
        let errors: Vec<String> = cells
            .0
            .iter()
            .filter_map(|cell| notation.set(host, cell.key, &cell.text).err())
            .collect();
        if !errors.is_empty() {
            return Err(errors.join("; ").into());
        }

        if !cells.has_any(&IDENTIFIER_KEYS) {
            return Err(
                "missing client identifier; add a DUID, hardware address, Interface-Id, Remote-Id or \
                 Subscriber-Id"
                    .into(),
            );
        }

        if cells
            .0
            .iter()
            .all(|cell| cell.key.ends_with("_id") || cell.key.ends_with("_lifetime"))
        {
            return Err(
                "the row has no name, link, address or option and looks like a total or a comment; if \
                 it is a reservation, add a name"
                    .into(),
            );
        }

        if let Some(Cell { text, .. }) = cells
            .0
            .iter()
            .find(|cell| cell.key.ends_with("_id") && has_float_suffix(&cell.text))
        {
            let message = format!(
                "`{text}` may be a number to which a spreadsheet added `.0`; the relay must send exactly \
                 this value to match"
            );
            self.warnings.about_row("point", message);
        }

        if let Some(Cell { text, .. }) = cells
            .0
            .iter()
            .find(|cell| cell.key.ends_with("_id") && is_date(&cell.text))
        {
            let message = format!(
                "`{text}` may be a port such as `1/2` that a spreadsheet turned into a date; format the column as text, \
                 and enter it again"
            );
            self.warnings.about_row("date", message);
        }

        if host.encoded_len() > HOST_BYTES_MAX {
            return Err("the reservation is too large; move its options into a class".into());
        }
        if let Some(warning) = duid_warning(host) {
            self.warnings.about_row("odd duid", warning);
        }
        Ok(())
    }
}

/// In a list of interfaces, `Name` is only unique within a machine.
fn adapt_netbox(cells: &mut Cells<'_>) {
    match (cells.get("machine"), cells.get("name")) {
        (Some(machine), Some(interface)) => cells.set("name", format!("{machine}-{interface}")),
        (Some(machine), None) if cells.get("hostname").is_none() => {
            cells.set("name", machine.to_owned())
        }
        _ => {}
    }
}

fn items(list: &str) -> impl Iterator<Item = &str> {
    list.split(|c: char| c.is_whitespace() || ",;|".contains(c))
        .filter(|item| !item.is_empty())
}

/// Whether an item of an address cell is neither an IPv4 nor a link-local address.
fn is_reservable(item: &str) -> bool {
    let address = item.split('/').next().unwrap_or_default();
    let is_link_local = address
        .parse::<Ipv6Addr>()
        .is_ok_and(|address| address.is_unicast_link_local());
    address.parse::<Ipv4Addr>().is_err() && !is_link_local
}

/// The address in `2001:db8::5/64`. `None` if no host bit is set, because a prefix may then be meant.
fn without_subnet_length(text: &str) -> Option<&str> {
    let (address, length) = text.split_once('/')?;
    let bits = address.parse::<Ipv6Addr>().ok()?.to_bits();
    let subnet = Prefix::containing(bits, length.parse().ok()?).ok()?;
    (subnet.bits() != bits).then_some(address)
}

pub(super) fn flag(text: &str) -> Option<bool> {
    match text.to_lowercase().as_str() {
        "true" | "t" | "yes" | "y" | "on" | "x" | "1" => Some(true),
        "false" | "f" | "no" | "n" | "off" | "0" => Some(false),
        _ => None,
    }
}

/// Whether this is how a spreadsheet writes a date that it has read in `1/2` or `1/2/3`.
fn is_date(text: &str) -> bool {
    const MONTHS: &str = "jan feb mar mär mrz apr may mai jun jul aug sep oct okt nov dec dez";

    let text = text.to_lowercase();
    let parts = Vec::from_iter(
        text.split(['-', '/', '.', ' '])
            .filter(|part| !part.is_empty()),
    );
    let number = |part: &str| part.parse::<u16>().ok();
    let is_month = |part: &str| MONTHS.split(' ').any(|month| month == part);
    let is_day = |part: &str| number(part).is_some_and(|day| (1..=31).contains(&day));
    let is_year = |part: &str| number(part).is_some_and(|year| (1900..2100).contains(&year));

    match parts[..] {
        [one, other] => is_month(one) && number(other).is_some() || is_day(one) && is_month(other),
        [day, month, year] if is_month(month) => is_day(day) && number(year).is_some(),
        [first, second, third, ..] if parts.len() <= 4 => {
            is_day(second) && (is_day(first) && is_year(third) || is_year(first) && is_day(third))
        }
        _ => false,
    }
}

fn has_float_suffix(text: &str) -> bool {
    text.strip_suffix(".0")
        .is_some_and(|whole| whole.bytes().all(|byte| byte.is_ascii_digit()))
}

/// The value of a cell, without padding and without the marks that make a spreadsheet treat it as text.
fn value<'c>(key: &str, cell: &'c str) -> Option<&'c str> {
    let cell = trimmed(cell);
    let quoted = cell
        .strip_prefix('=')
        .unwrap_or(cell)
        .strip_prefix('"')
        .and_then(|rest| rest.strip_suffix('"'));
    let text = quoted
        .filter(|inside| !inside.contains('"'))
        .or(cell.strip_prefix('\''))
        .unwrap_or(cell);

    // In a column of names, a word like `none` may be a real value.
    let is_text_column = key.ends_with("name")
        || key.ends_with("_id")
        || matches!(key, "link" | "classes" | "description");
    let is_placeholder = PLACEHOLDERS
        .iter()
        .any(|word| cell.eq_ignore_ascii_case(word))
        && !(is_text_column && cell.starts_with(char::is_alphabetic));
    (!text.is_empty() && !is_placeholder).then_some(text)
}

/// A warning if the host's DUID does not look like one that a client would send.
pub(super) fn duid_warning(host: &v1::Host) -> Option<String> {
    let duid = Duid::new(&host.duid).ok()?;
    if duid.looks_like_link_layer() {
        return Some(format!(
            "DUID `{duid}` looks like a hardware address; use --mac or the `mac` column instead"
        ));
    }
    duid.format_warning()
        .map(|warning| format!("DUID `{duid}` {warning}"))
}

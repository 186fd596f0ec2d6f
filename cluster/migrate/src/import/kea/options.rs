//! Converts Kea's `option-data`.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_config::options_table;
use leasehold_proto::options::{DATA_LEN_MAX, catalogue, enterprise_of, is_requestable};
use leasehold_proto::v1::{DhcpOption, DhcpOptions};

use super::definitions::{DHCP6_SPACE, Definition, Definitions, enterprise, space};
use super::node::{Node, Scopes};
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

const PREFERENCE: u16 = 7;
const VENDOR_OPTS: u16 = 17;
const NTP_SERVER: u16 = 56;
/// Maximum number of entries in one list.
const ENTRIES_MAX: usize = 1024;

/// An option's identity for overriding: its code and enterprise number.
pub(super) type OptionKey = (u32, Option<u32>);

pub(super) fn key(option: &DhcpOption) -> OptionKey {
    (option.code, u16::try_from(option.code).ok().and_then(|code| enterprise_of(code, &option.data)))
}

/// An entry of `option-data` that can be sent.
struct Entry<'k> {
    node: &'k Node,
    space: &'k str,
    definition: Definition<'k>,
    data: Vec<u8>,
    is_forced: bool,
}

impl<'k> Definitions<'k> {
    /// Returns the options of the first `own` scopes. Outer scopes contribute to vendor options, because Leasehold
    /// overrides a vendor's options as a unit.
    pub(super) fn options(&self, scopes: &Scopes<'k>, own: usize) -> Vec<DhcpOption> {
        let has_own = scopes[..own].iter().any(|scope| !scope.list("option-data").is_empty());
        let entries: Vec<Vec<Entry<'k>>> =
            scopes.iter().filter(|_| has_own).map(|scope| self.entries(scope)).collect();
        let mut options: Vec<DhcpOption> = Vec::new();
        for entries in entries.iter().take(own) {
            let inner: BTreeSet<OptionKey> = options.iter().map(key).collect();
            options.extend(
                self.scope_options(entries).into_iter().filter(|option| !inner.contains(&key(option))),
            );
        }
        // In Kea, `always-send` applies to the option code, whichever scope supplies the value.
        for entry in entries.iter().flatten().filter(|entry| entry.is_forced && entry.space == DHCP6_SPACE) {
            let same = options.iter_mut().filter(|option| option.code == u32::from(entry.definition.code));
            same.for_each(|option| option.forced = true);
        }
        let vendors: BTreeSet<u32> = entries.iter().take(own).flatten().filter_map(Entry::vendor).collect();
        options.extend(vendors.into_iter().filter_map(|vendor| self.vendor_option(vendor, &entries)));
        options
    }

    /// Writes options to `table`, with the `option-data` comments of `scopes`.
    pub(super) fn write(&self, options: Vec<DhcpOption>, scopes: &Scopes<'k>, table: &mut Table) {
        table.options = options_table(&self.dictionary, &DhcpOptions { options, ..DhcpOptions::default() });
        table.option_comments = scopes.iter().flat_map(|scope| scope.comments_of("option-data")).collect();
    }

    /// The Preference of the server or of a class.
    pub(super) fn preference(&self, scope: &'k Node) -> Option<u8> {
        let is_preference = |node: &&'k Node| {
            space(node) == DHCP6_SPACE && self.resolve(node).is_ok_and(|known| known.code == PREFERENCE)
        };
        let entry = self.entry(scope.list("option-data").iter().find(is_preference)?)?;
        entry.node.mark_changed("converted to the `preference` key, which is sent in every Advertise");
        entry.data.first().copied()
    }

    fn entries(&self, scope: &'k Node) -> Vec<Entry<'k>> {
        let nodes = scope.list("option-data");
        for node in nodes.iter().skip(ENTRIES_MAX) {
            node.mark_skipped("the list has too many options");
        }
        nodes.iter().take(ENTRIES_MAX).filter_map(|node| self.entry(node)).collect()
    }

    fn entry(&self, node: &'k Node) -> Option<Entry<'k>> {
        if node.flag("never-send") == Some(true) {
            return node.refuse(
                "`never-send` is not supported; remove the option from the enclosing scope and set it only \
                 where it is needed",
            );
        }
        if !node.strings(&["client-classes"]).is_empty() {
            return node.refuse(
                "`client-classes` on an option is not supported; set the option in a class whose test \
                 combines member() with link() or pool()",
            );
        }
        let definition = self.resolve(node).map_or_else(|reason| node.refuse(reason), Some)?;
        let space = space(node);
        if let Some(reserved) = catalogue::reserved(definition.code)
            .filter(|_| space == DHCP6_SPACE && definition.code != PREFERENCE)
        {
            return node
                .refuse(format!("cannot import option {} ({})", definition.code, reserved.description));
        }
        let text = node.text("data").unwrap_or_default();
        let data = if node.flag("csv-format") == Some(false) || definition.types == ["binary"] {
            values::parse_binary(text)
                .map(|data| (data, false))
                .ok_or_else(|| "`data` is not hexadecimal".to_owned())
        } else {
            values::encode(&definition.types, definition.is_array, text)
        };
        let (data, has_excess) = data.map_or_else(|reason| node.refuse(reason), Some)?;
        if has_excess {
            node.mark_key_changed(
                "data",
                "more values than the option type allows; the extra values are ignored, as in Kea",
            );
        }
        Some(Entry { node, space, definition, data, is_forced: node.flag("always-send") == Some(true) })
    }

    fn scope_options(&self, entries: &[Entry<'k>]) -> Vec<DhcpOption> {
        let mut options: Vec<DhcpOption> = Vec::new();
        for entry in entries.iter().filter(|entry| entry.vendor().is_none()) {
            let (node, code) = (entry.node, entry.definition.code);
            if entry.space != DHCP6_SPACE {
                if !entries.iter().any(|outer| outer.definition.encapsulates == Some(entry.space)) {
                    node.mark_skipped(format!("no option in this list encapsulates space {}", entry.space));
                }
                continue;
            }
            if code == PREFERENCE {
                if node.verdict().is_none() {
                    node.mark_skipped(
                        "`preference` can be set only for the server or a class; define a class that tests \
                         link()",
                    );
                }
                continue;
            }
            // RFC 5908 allows one server per option.
            let instances = match code {
                NTP_SERVER if entry.data.is_empty() => {
                    encode_suboptions(entry, entries, &mut (DATA_LEN_MAX + 1))
                }
                _ => vec![
                    [entry.data.clone(), encode_suboptions(entry, entries, &mut (DATA_LEN_MAX + 1)).concat()]
                        .concat(),
                ],
            };
            for data in instances {
                let option = DhcpOption { code: code.into(), data, forced: entry.is_forced };
                let is_duplicate = options.iter().any(|other| key(other) == key(&option));
                if is_duplicate && (key(&option).1.is_some() || !self.dictionary.is_repeatable(code)) {
                    node.mark_skipped("duplicate option in this list");
                } else if !option.forced && !is_requestable(code) {
                    node.mark_skipped(
                        "clients cannot request this option; to send it to all clients, add it to `options` \
                         and `force`",
                    );
                } else {
                    options.extend(self.checked(option, node));
                }
            }
        }
        options
    }

    fn checked(&self, option: DhcpOption, node: &Node) -> Option<DhcpOption> {
        let checked = self.dictionary.check(option.code, &option.data);
        let checked = checked.and_then(|()| self.dictionary.check_new(option.code, &option.data));
        checked.map_or_else(|error| node.refuse(error.to_string()), |()| Some(option))
    }

    fn vendor_option(&self, vendor: u32, scopes: &[Vec<Entry<'k>>]) -> Option<DhcpOption> {
        let (mut inner, mut forced, mut first) = (BTreeMap::new(), false, None);
        for entries in scopes {
            for entry in entries.iter().filter(|entry| entry.vendor() == Some(vendor)) {
                first = first.or(Some(entry.node));
                forced |= entry.is_forced;
                let bytes = if entry.space == DHCP6_SPACE {
                    (0, entry.data[4..].to_vec())
                } else {
                    entry.node.mark_changed(
                        "a client that requests option 17 receives all of this vendor's options",
                    );
                    if entry.is_forced {
                        entry.node.mark_key_changed(
                            "always-send",
                            "this vendor's options are sent to all clients, including those that do not \
                             identify the vendor",
                        );
                    }
                    (entry.definition.code, encode_tlv(entry, entries, &mut (DATA_LEN_MAX + 1)))
                };
                inner.entry(bytes.0).or_insert(bytes.1);
            }
        }
        let data = vendor.to_be_bytes().into_iter().chain(inner.into_values().flatten()).collect();
        self.checked(DhcpOption { code: VENDOR_OPTS.into(), data, forced }, first?)
    }
}

impl Entry<'_> {
    /// The enterprise number, if this is a vendor suboption or a Vendor Options container.
    fn vendor(&self) -> Option<u32> {
        let is_container = self.space == DHCP6_SPACE && self.definition.code == VENDOR_OPTS;
        if is_container { enterprise_of(VENDOR_OPTS, &self.data) } else { enterprise(self.space) }
    }
}

/// Encodes the suboptions of `outer`. `budget` limits the bytes produced, so that circular encapsulation ends in an
/// option that is rejected as too long.
fn encode_suboptions(outer: &Entry<'_>, entries: &[Entry<'_>], budget: &mut usize) -> Vec<Vec<u8>> {
    let mut inner: Vec<_> =
        entries.iter().filter(|entry| outer.definition.encapsulates == Some(entry.space)).collect();
    inner.sort_by_key(|entry| entry.definition.code);
    inner.iter().map_while(|entry| (*budget > 0).then(|| encode_tlv(entry, entries, budget))).collect()
}

fn encode_tlv(entry: &Entry<'_>, entries: &[Entry<'_>], budget: &mut usize) -> Vec<u8> {
    *budget = budget.saturating_sub(4 + entry.data.len());
    let data = [entry.data.clone(), encode_suboptions(entry, entries, budget).concat()].concat();
    let len = u16::try_from(data.len()).unwrap_or(u16::MAX);
    [&entry.definition.code.to_be_bytes(), &len.to_be_bytes(), &data[..]].concat()
}

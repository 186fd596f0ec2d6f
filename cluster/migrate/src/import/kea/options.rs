//! Converts Kea's `option-data`.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_config::options_table;
use leasehold_model::options::{DATA_LEN_MAX, catalogue, enterprise_of};
use leasehold_proto::v1::{DhcpOption, DhcpOptions, OptionPath};

use super::definitions::{DHCP6_SPACE, Definition, Definitions, enterprise, space};
use super::node::{Node, Scopes};
use super::registration;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;
use crate::import::values;

const PREFERENCE: u16 = 7;
pub(super) const VENDOR_OPTS: u16 = 17;
const INFO_REFRESH_TIME: u16 = 32;
const NTP_SERVER: u16 = 56;
/// Maximum number of entries in one list.
const ENTRIES_MAX: usize = 1024;

/// An option's identity for overriding.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct OptionKey {
    pub(super) code: u16,
    pub(super) enterprise: Option<u32>,
    /// The code of a vendor's suboption.
    suboption: Option<u16>,
}

impl OptionKey {
    /// A whole option, regardless of enterprise.
    pub(super) fn of_code(code: u16) -> Self {
        Self {
            code,
            enterprise: None,
            suboption: None,
        }
    }

    /// One of a vendor's suboptions.
    pub(super) fn of_vendor(enterprise: u32, suboption: u16) -> Self {
        Self {
            code: VENDOR_OPTS,
            enterprise: Some(enterprise),
            suboption: Some(suboption),
        }
    }

    pub(super) fn path(self) -> OptionPath {
        OptionPath {
            code: self.code.into(),
            enterprise: self.enterprise,
            sub_option: self.suboption.map(u32::from),
        }
    }
}

/// The keys of the settings that override this one. Only `never-send` applies to a code regardless of enterprise.
pub(super) fn overriding(key: OptionKey) -> BTreeSet<OptionKey> {
    [key, OptionKey::of_code(key.code)].into()
}

/// An option or vendor suboption in one scope.
pub(super) struct Setting<'k> {
    pub(super) node: &'k Node,
    pub(super) key: OptionKey,
    /// `None` for `never-send`.
    pub(super) data: Option<Vec<u8>>,
    pub(super) is_forced: bool,
    /// If there are any, the setting applies only to members of one of these classes.
    pub(super) tags: Vec<&'k str>,
}

/// A valid entry of `option-data`.
struct Entry<'k> {
    node: &'k Node,
    space: &'k str,
    definition: Definition<'k>,
    data: Vec<u8>,
    is_forced: bool,
    is_cancelled: bool,
    tags: Vec<&'k str>,
}

impl<'k> Definitions<'k> {
    /// Returns the options that the first `own` scopes set for all clients.
    pub(super) fn options(&self, scopes: &Scopes<'k>, own: usize) -> Vec<Setting<'k>> {
        let mut settings = self.settings(scopes, own);
        settings.retain(|setting| setting.tags.is_empty());
        settings
    }

    /// Returns those that they set for certain classes, in order of precedence.
    pub(super) fn tagged_options(&self, scopes: &Scopes<'k>, own: usize) -> Vec<Setting<'k>> {
        let mut nodes = scopes[..own]
            .iter()
            .flat_map(|scope| scope.list("option-data"));
        if nodes.all(|node| node.get("client-classes").is_none()) {
            return Vec::new();
        }

        let mut settings = self.settings(scopes, own);
        settings.retain(|setting| !setting.tags.is_empty());
        settings
    }

    /// In Kea, `always-send` and `never-send` in any scope apply to the option, whichever scope supplies its value.
    fn settings(&self, scopes: &Scopes<'k>, own: usize) -> Vec<Setting<'k>> {
        if scopes[..own]
            .iter()
            .all(|scope| scope.list("option-data").is_empty())
        {
            return Vec::new();
        }

        let entries: Vec<Vec<Entry<'k>>> = scopes.iter().map(|scope| self.entries(scope)).collect();
        let keys = |has_flag: fn(&&Entry<'k>) -> bool| -> BTreeSet<OptionKey> {
            entries
                .iter()
                .flatten()
                .filter(has_flag)
                .filter_map(Entry::key)
                .collect()
        };
        let forced = keys(|entry| entry.is_forced);
        let cancelled = keys(|entry| entry.is_cancelled);

        let mut settings: Vec<Setting<'k>> = Vec::new();
        for entries in &entries[..own] {
            let inner: BTreeSet<_> = settings
                .iter()
                .map(|setting| (setting.key, setting.tags.clone()))
                .collect();

            // Among the tagged entries of one list, Kea uses the last that matches.
            let mut of_scope = self.scope_settings(entries);
            of_scope.sort_by_cached_key(|setting| {
                let is_own = |entry: &Entry<'k>| std::ptr::eq(entry.node, setting.node);
                (!setting.tags.is_empty()).then(|| entries.iter().rev().position(is_own))
            });
            settings.extend(of_scope.into_iter().filter(|setting| {
                !inner.contains(&(setting.key, Vec::new()))
                    && !inner.contains(&(setting.key, setting.tags.clone()))
                    && (setting.data.is_none() || overriding(setting.key).is_disjoint(&cancelled))
            }));
        }

        for setting in settings.iter_mut() {
            setting.is_forced = forced.contains(&setting.key);
        }
        settings
    }

    /// Writes options to `table`, with the `option-data` comments of `scopes`.
    pub(super) fn write(
        &self,
        mut settings: Vec<Setting<'k>>,
        scopes: &Scopes<'k>,
        table: &mut Table,
    ) {
        let mut all = DhcpOptions::default();
        // All suboptions of one vendor go into a single option.
        let mut vendors = BTreeMap::<_, DhcpOption>::new();
        settings.sort_by_key(|setting| setting.key.suboption);
        for Setting {
            key,
            data,
            is_forced: forced,
            ..
        } in settings
        {
            let Some(data) = data else {
                all.unset.push(key.path());
                continue;
            };

            let option = DhcpOption {
                code: key.code.into(),
                data,
                forced,
            };
            if key.code != VENDOR_OPTS {
                all.options.push(option);
            } else if let Some(earlier) = vendors.get_mut(&key.enterprise) {
                earlier
                    .data
                    .extend(option.data.iter().skip(size_of::<u32>()));
                earlier.forced |= forced;
            } else {
                vendors.insert(key.enterprise, option);
            }
        }

        all.options.extend(vendors.into_values());
        table.options = options_table(&self.dictionary, &all);
        table.option_comments = scopes
            .iter()
            .flat_map(|scope| scope.comments_of("option-data"))
            .collect();
    }

    /// The Preference of the server or of a class.
    pub(super) fn preference(&self, scope: &'k Node) -> Option<u8> {
        let is_preference = |node: &&'k Node| {
            space(node) == DHCP6_SPACE
                && node.peek_strings(&["client-classes"]).is_empty()
                && self
                    .resolve(node)
                    .is_ok_and(|known| known.code == PREFERENCE)
        };
        let entry = self.entry(scope.list("option-data").iter().find(is_preference)?)?;
        entry
            .node
            .mark_changed("converted to the `preference` key, which is sent in every Advertise");
        entry.data.first().copied()
    }

    fn entries(&self, scope: &'k Node) -> Vec<Entry<'k>> {
        let nodes = scope.list("option-data");
        for node in nodes.iter().skip(ENTRIES_MAX) {
            node.mark_skipped("the list has too many options");
        }
        nodes
            .iter()
            .take(ENTRIES_MAX)
            .filter(|node| !registration::is_announcement(self, scope, node))
            .filter_map(|node| self.entry(node))
            .collect()
    }

    fn entry(&self, node: &'k Node) -> Option<Entry<'k>> {
        let tags = node.strings(&["client-classes"]);
        let definition = self
            .resolve(node)
            .map_or_else(|reason| node.refuse(reason), Some)?;
        let space = space(node);
        if let Some(reserved) = catalogue::reserved(definition.code)
            && space == DHCP6_SPACE
            && definition.code != PREFERENCE
        {
            return node.refuse(format!(
                "cannot import option {} ({})",
                definition.code, reserved.description
            ));
        }

        if node.flag("never-send") == Some(true) {
            // These have no effect, but must not be reported as unknown.
            let _ = (
                node.bytes("data"),
                node.flag("csv-format"),
                node.flag("always-send"),
            );
            return Some(Entry {
                node,
                space,
                definition,
                data: Vec::new(),
                is_forced: false,
                is_cancelled: true,
                // Kea ignores the tags of such an entry.
                tags: Vec::new(),
            });
        }
        if !tags.is_empty() && space != DHCP6_SPACE && enterprise(space).is_none() {
            return node.refuse("`client-classes` on a suboption is not supported; tag the enclosing option instead");
        }

        let bytes = node.bytes("data").unwrap_or_default();
        let is_binary = node.flag("csv-format") == Some(false) || definition.types == ["binary"];
        let data = match str::from_utf8(bytes) {
            Ok(text) if is_binary => values::parse_binary(text)
                .map(|data| (data, false))
                .ok_or_else(|| "`data` is not hexadecimal".to_owned()),
            Ok(text) => values::encode(&definition.types, definition.is_array, text),
            Err(_)
                if !is_binary
                    && definition.types == ["string"]
                    && !bytes.iter().any(|byte| br",\".contains(byte)) =>
            {
                Ok((bytes.trim_ascii().to_vec(), false))
            }
            Err(_) => Err("`data` is not valid UTF-8; write it in hexadecimal".to_owned()),
        };
        let (data, has_excess) = data.map_or_else(|reason| node.refuse(reason), Some)?;
        if has_excess {
            node.mark_key_changed(
                "data",
                "more values than the option type allows; the extra values are ignored, as in Kea",
            );
        }

        Some(Entry {
            node,
            space,
            definition,
            data,
            is_forced: node.flag("always-send") == Some(true),
            is_cancelled: false,
            tags,
        })
    }

    fn scope_settings(&self, entries: &[Entry<'k>]) -> Vec<Setting<'k>> {
        let mut settings: Vec<Setting<'k>> = Vec::new();
        for entry in entries {
            let &Entry {
                node, is_forced, ..
            } = entry;
            let Some(key) = entry.key() else {
                if !entries
                    .iter()
                    .any(|outer| outer.definition.encapsulates == Some(entry.space))
                {
                    node.mark_skipped(format!(
                        "no option in this list encapsulates space {}",
                        entry.space
                    ));
                }
                continue;
            };

            let code = key.code;
            if code == PREFERENCE {
                if node.verdict().is_none() {
                    node.mark_skipped(
                        "`preference` can be set only for the server or a class; define a class that tests \
                         link()",
                    );
                }
                continue;
            }
            if entry.is_cancelled {
                settings.push(Setting {
                    node,
                    key,
                    data: None,
                    tags: Vec::new(),
                    is_forced,
                });
                continue;
            }

            if code == INFO_REFRESH_TIME && is_forced {
                node.mark_key_changed(
                    "always-send",
                    "the option is sent only in response to an Information-request",
                );
            }

            let instances = encode_instances(key, entry, entries);

            if settings
                .iter()
                .any(|other| other.key == key && other.tags == entry.tags)
            {
                if key.enterprise.is_some() || !self.dictionary.is_repeatable(code) {
                    node.mark_skipped("duplicate option in this list");
                    continue;
                }
                node.mark_changed("all instances of the option are sent, whereas Kea sends one");
            }

            for data in instances {
                let checked = self.dictionary.check(code.into(), &data);
                if let Err(error) =
                    checked.and_then(|()| self.dictionary.check_new(code.into(), &data))
                {
                    node.mark_skipped(error.to_string());
                } else {
                    settings.push(Setting {
                        node,
                        key,
                        data: Some(data),
                        tags: entry.tags.clone(),
                        is_forced,
                    });
                }
            }
        }
        settings
    }
}

impl Entry<'_> {
    /// `None` if the entry is part of another option.
    fn key(&self) -> Option<OptionKey> {
        let code = self.definition.code;
        if self.space == DHCP6_SPACE {
            return Some(OptionKey {
                code,
                enterprise: enterprise_of(code, &self.data),
                suboption: None,
            });
        }
        Some(OptionKey::of_vendor(enterprise(self.space)?, code))
    }
}

/// The data of each instance of the option that `entry` sets. Its suboptions are among `entries`.
fn encode_instances(key: OptionKey, entry: &Entry<'_>, entries: &[Entry<'_>]) -> Vec<Vec<u8>> {
    let budget = &mut (DATA_LEN_MAX + 1);

    if let Some(vendor) = key.enterprise
        && key.suboption.is_some()
    {
        entry.node.mark_changed(if entry.is_forced {
            "all of this vendor's options are sent, even to clients that do not identify the vendor"
        } else {
            "sent if the client requests option 17, whereas Kea uses the vendor's own option request"
        });
        let suboption = encode_tlv(entry, entries, budget);
        return vec![[vendor.to_be_bytes().to_vec(), suboption].concat()];
    }

    let suboptions = encode_suboptions(entry, entries, budget);
    if key.code == NTP_SERVER && entry.data.is_empty() {
        // RFC 5908 allows one server per option.
        suboptions
    } else {
        vec![[entry.data.clone(), suboptions.concat()].concat()]
    }
}

/// Encodes the suboptions of `outer`. `budget` limits the bytes produced, so that circular encapsulation ends in an
/// option that is rejected as too long.
fn encode_suboptions(outer: &Entry<'_>, entries: &[Entry<'_>], budget: &mut usize) -> Vec<Vec<u8>> {
    let mut inner: Vec<_> = entries
        .iter()
        .filter(|entry| !entry.is_cancelled && outer.definition.encapsulates == Some(entry.space))
        .collect();
    inner.sort_by_key(|entry| entry.definition.code);
    inner
        .iter()
        .map_while(|entry| (*budget > 0).then(|| encode_tlv(entry, entries, budget)))
        .collect()
}

fn encode_tlv(entry: &Entry<'_>, entries: &[Entry<'_>], budget: &mut usize) -> Vec<u8> {
    *budget = budget.saturating_sub(4 + entry.data.len());
    let data = [
        entry.data.clone(),
        encode_suboptions(entry, entries, budget).concat(),
    ]
    .concat();
    let len = u16::try_from(data.len()).unwrap_or(u16::MAX);
    [
        &entry.definition.code.to_be_bytes(),
        &len.to_be_bytes(),
        &data[..],
    ]
    .concat()
}

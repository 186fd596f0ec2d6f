//! The effective parameters of a block, including inherited ones.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_config::options_table;
use leasehold_model::options::catalogue;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::{DhcpOption, DhcpOptions};

use super::budget::ITEM_BYTES;
use super::names::Naming;
use super::options::{Definition, Definitions, is_dhcpv4};
use super::syntax::{Statement, number};
use crate::import::draft::{Table, lifetime};
use crate::import::report::{HasVerdict, Verdict};
use crate::import::timers::{self, Timers};

/// dhcpd's defaults.
const DEFAULT_VALID_SECS: u32 = 43_200;
const DEFAULT_CACHE_PERCENT: u32 = 25;

const NESTING_MAX: usize = 4;

const VENDOR_OPTS: u32 = 17;
const PREFERENCE: u16 = 7;
const RAPID_COMMIT: u16 = 14;
const SERVER_ID: u16 = 2;

/// A numeric parameter and the statement that sets it.
pub(super) type Setting<'s> = Option<(u32, &'s Statement)>;

#[derive(Clone, Copy, PartialEq)]
enum BlockKind {
    Top,
    Class,
    Other,
}

#[derive(Clone, Default)]
pub(super) struct Scope<'s> {
    /// The parameter statements of this block and its ancestors, outermost first.
    statements: Vec<&'s Statement>,
    /// Options not yet written to an enclosing table, by code.
    options: BTreeMap<u16, Vec<u8>>,
    /// Likewise for vendor options, by enterprise and code.
    vendor_options: BTreeMap<(u32, u16), Vec<u8>>,
    /// The encoded sub-options of each encapsulating option, by its name. They include inherited ones.
    sub_options: BTreeMap<String, BTreeMap<u16, Vec<u8>>>,
    /// The statements that set them, for their comments.
    option_statements: Vec<&'s Statement>,
    pub(super) naming: Naming<'s>,
    /// The enclosing subnet.
    pub(super) subnet: Option<Prefix>,
    pub(super) valid: Setting<'s>,
    pub(super) preferred: Setting<'s>,
    timers: [Setting<'s>; 2],
    cache_percent: Setting<'s>,
    pub(super) preference: Option<u8>,
    pub(super) rapid_commit: bool,
    pub(super) server_id: Option<Vec<u8>>,
}

impl<'s> Scope<'s> {
    /// Returns the scope of a nested block. Statement order does not matter.
    pub(super) fn child(&self, block: &'s Statement, definitions: &Definitions) -> Self {
        let mut scope = Self {
            naming: self.naming.child(block),
            ..self.clone()
        };
        let kind = match block.tokens.first() {
            None => BlockKind::Top,
            _ if block.is("class") || block.is("subclass") => BlockKind::Class,
            _ => BlockKind::Other,
        };

        for statement in block
            .children()
            .iter()
            .filter(|statement| statement.verdict().is_none())
        {
            scope.apply(statement, kind, definitions);
            // Top-level parameters are common to all scopes, so they need no tracking.
            let is_converted = matches!(
                statement.verdict(),
                Some(Verdict::Converted | Verdict::Changed(_))
            );
            if is_converted && kind != BlockKind::Top {
                scope.statements.push(statement);
            }
        }
        scope
    }

    /// Applies the statement if it sets a parameter.
    fn apply(&mut self, statement: &'s Statement, kind: BlockKind, definitions: &Definitions) {
        let words = statement.words();
        let (field, value) = match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["default-lease-time", secs] => (&mut self.valid, *secs),
            ["preferred-lifetime", secs] => (&mut self.preferred, *secs),
            ["option", "dhcp-renewal-time", secs] => (&mut self.timers[0], *secs),
            ["option", "dhcp-rebinding-time", secs] => (&mut self.timers[1], *secs),
            ["dhcp-cache-threshold", percent] => (&mut self.cache_percent, *percent),
            // `Naming` reads this.
            ["option", "fqdn.fqdn", ..] => return,
            ["option" | "supersede", name, ..] if !is_dhcpv4(name) => {
                match self.option(statement, name, definitions, kind) {
                    Ok(()) => statement.mark_converted(),
                    Err(reason) => statement.mark_skipped(reason),
                }
                return self.option_statements.push(statement);
            }
            _ => return,
        };

        let parsed = number(value).and_then(|number| {
            u32::try_from(number)
                .or_else(|_| i32::try_from(number).map(i32::cast_unsigned))
                .ok()
        });
        match parsed {
            Some(number) => {
                statement.mark_converted();
                *field = Some((number, statement));
            }
            None => statement.mark_skipped("expected an integer"),
        }
    }

    fn option(
        &mut self,
        statement: &Statement,
        name: &str,
        definitions: &Definitions,
        kind: BlockKind,
    ) -> Result<(), String> {
        let option = definitions.by_name(name)?;
        let data = option.encode(&statement.tokens[2..])?;
        let is_encapsulated = option.space.is_some();
        let (option, data) = self.encapsulate(option, data, definitions)?;
        if is_encapsulated && kind == BlockKind::Class {
            statement.mark_changed("the class's value replaces the whole enclosing option of a subnet or another class");
        }

        let code = option.code;
        if let Some(vendor) = option.enterprise {
            self.vendor_options.insert((vendor, code), data);
            return Ok(());
        }

        let is_global = kind == BlockKind::Top;
        match (code, catalogue::reserved(code)) {
            (PREFERENCE, _) if kind != BlockKind::Other => self.preference = data.first().copied(),
            (RAPID_COMMIT, _) if is_global => self.rapid_commit = true,
            (SERVER_ID, _) if is_global => self.server_id = Some(data),
            (_, Some(reserved)) => {
                return Err(format!(
                    "cannot import option {code} here ({})",
                    reserved.description
                ));
            }
            // It may be valid only with the sub-options that follow.
            _ if is_encapsulated => drop(self.options.insert(code, data)),
            _ => self.insert_checked(code, data, definitions)?,
        }
        Ok(())
    }

    /// The outermost option that contains this one, with all the sub-options that the scope has so far.
    fn encapsulate(
        &mut self,
        mut option: Definition,
        mut data: Vec<u8>,
        definitions: &Definitions,
    ) -> Result<(Definition, Vec<u8>), String> {
        for _ in 0..NESTING_MAX {
            let Some(space) = &option.space else {
                return Ok((option, data));
            };

            let sub_options = self.sub_options.entry(space.container.clone()).or_default();
            sub_options.insert(option.code, space.encode(option.code, &data)?);
            data = sub_options.values().flatten().copied().collect();
            option = definitions.by_name(&space.container)?;
        }
        Err("the option spaces are nested too deeply, or encapsulate each other".to_owned())
    }

    fn insert_checked(
        &mut self,
        code: u16,
        data: Vec<u8>,
        definitions: &Definitions,
    ) -> Result<(), String> {
        let validated = definitions.dictionary.check(code.into(), &data);
        validated
            .and_then(|()| definitions.dictionary.check_new(code.into(), &data))
            .map_err(|error| error.to_string())?;
        self.options.insert(code, data);
        Ok(())
    }

    /// The approximate memory for a copy of this scope and for its options as text.
    pub(super) fn size(&self) -> usize {
        let values = self
            .options
            .values()
            .chain(self.vendor_options.values())
            .chain(self.sub_options.values().flat_map(BTreeMap::values))
            .chain(&self.server_id);
        size_of::<Self>()
            + size_of::<&Statement>() * (self.statements.len() + self.option_statements.len())
            + values
                .map(|data| ITEM_BYTES + 4 * data.len())
                .sum::<usize>()
    }

    pub(super) fn in_subnet(&self, subnet: Option<Prefix>) -> Self {
        Self {
            subnet: subnet.or(self.subnet),
            ..self.clone()
        }
    }

    /// The parameters of the blocks that enclose this scope but not `subnet`.
    pub(super) fn outside(&self, subnet: &Self) -> &[&'s Statement] {
        let pairs = self.statements.iter().zip(&subnet.statements);
        let common = pairs
            .take_while(|(one, other)| std::ptr::eq(**one, **other))
            .count();
        &self.statements[common..]
    }

    /// Returns this subnet scope without its options, overlaid with the parameters of a host's groups.
    pub(super) fn overlay(&self, groups: &Self, definitions: &Definitions) -> Self {
        let mut merged = Self {
            options: BTreeMap::new(),
            vendor_options: BTreeMap::new(),
            option_statements: Vec::new(),
            ..self.clone()
        };
        for statement in groups.outside(self) {
            merged.apply(statement, BlockKind::Other, definitions);
        }
        merged
    }

    pub(super) fn has_options(&self) -> bool {
        !self.options.is_empty() || !self.vendor_options.is_empty()
    }

    /// Moves the options into `table`, so that nested tables do not repeat them.
    pub(super) fn write_options(&mut self, definitions: &Definitions, table: &mut Table) {
        let option = |code: u32, data| DhcpOption {
            code,
            data,
            forced: false,
        };
        let mut options: Vec<_> = std::mem::take(&mut self.options)
            .into_iter()
            .map(|(code, data)| option(code.into(), data))
            .collect();

        let vendor_options = std::mem::take(&mut self.vendor_options);
        for vendor in vendor_options
            .keys()
            .map(|(vendor, _)| *vendor)
            .collect::<BTreeSet<_>>()
        {
            let suboptions = vendor_options
                .range((vendor, 0)..=(vendor, u16::MAX))
                .flat_map(|((_, code), data)| {
                    [
                        &code.to_be_bytes()[..],
                        &u16::try_from(data.len()).unwrap_or(u16::MAX).to_be_bytes(),
                        data,
                    ]
                    .concat()
                });
            options.push(option(
                VENDOR_OPTS,
                vendor.to_be_bytes().into_iter().chain(suboptions).collect(),
            ));
        }

        table.options = options_table(
            &definitions.dictionary,
            &DhcpOptions {
                options,
                ..DhcpOptions::default()
            },
        );
        table.option_comments = self
            .option_statements
            .drain(..)
            .flat_map(Statement::take_comments)
            .collect();
    }

    /// The base scope for a class or host, which inherits no lifetimes.
    pub(super) fn without_lifetimes(&self) -> Self {
        Self {
            valid: None,
            preferred: None,
            timers: [None; 2],
            cache_percent: None,
            preference: None,
            ..self.clone()
        }
    }

    /// The preferred and the valid lifetime.
    pub(super) fn lifetimes(&self) -> [u32; 2] {
        let valid = self
            .valid
            .map_or(DEFAULT_VALID_SECS, |(secs, _)| secs.max(1));
        let preferred = match self.preferred {
            Some((secs, statement)) if secs > valid => {
                statement.mark_changed(
                    "reduced to the valid lifetime, because clients discard a lease whose preferred \
                     lifetime is longer",
                );
                valid
            }
            Some((secs, _)) => secs,
            None if valid == u32::MAX => valid,
            None => valid / 2 + valid / 8,
        };
        [preferred.max(1), valid]
    }

    fn converted_timers(&self) -> Timers {
        let [t1, t2] = self.timers.map(|setting| timers::fixed(setting?.0));
        let (converted, differences) = Timers::new(t1, t2, self.lifetimes()[0]);

        for (setting, difference) in self.timers.into_iter().zip(differences) {
            match (setting, difference) {
                (Some((_, statement)), Some(difference)) => statement.mark_changed(difference),
                (Some((secs, statement)), None) if timers::fixed(secs).is_none() => {
                    statement.mark_changed(timers::NOT_FIXED);
                }
                _ => {}
            }
        }
        converted
    }

    pub(super) fn has_same_times(&self, other: &Self) -> bool {
        (self.lifetimes(), self.converted_timers()) == (other.lifetimes(), other.converted_timers())
    }

    /// Writes the lifetimes under the given keys, followed by T1 and T2.
    pub(super) fn write_times(&self, [preferred, valid]: [&'static str; 2], table: &mut Table) {
        let comments = |setting: Setting<'_>| {
            setting
                .map(|(_, statement)| statement.take_comments())
                .unwrap_or_default()
        };
        let secs = self.lifetimes();
        let [t1, t2] = self.converted_timers().values();

        table.set_with_comments(preferred, lifetime(secs[0]), comments(self.preferred));
        table.set_with_comments(valid, lifetime(secs[1]), comments(self.valid));
        table.set_with_comments("t1", t1, comments(self.timers[0]));
        table.set_with_comments("t2", t2, comments(self.timers[1]));
    }

    pub(super) fn write_cache(&self, pool: &mut Table) {
        let percent = self
            .cache_percent
            .map_or(DEFAULT_CACHE_PERCENT, |(percent, _)| percent.min(100));
        if percent > 0 {
            pool.set("cache_threshold", f64::from(percent) / 100.0);
        }
    }

    /// Writes and returns the lifetimes of a class or host, if it sets any. An unset one comes from `parent`.
    pub(super) fn write_own_lifetimes(&self, parent: &Self, table: &mut Table) -> Option<[u32; 2]> {
        for (key, setting) in ["t1", "t2"].into_iter().zip(self.timers) {
            match setting {
                Some((secs, statement))
                    if table.kind() == "class" && timers::fixed(secs).is_some() =>
                {
                    if key == "t1" {
                        statement.mark_changed("a class's T1 cannot exceed that of the pool");
                    }
                    table.set(key, lifetime(secs));
                }
                Some((_, statement)) => {
                    statement.mark_skipped("supported for pools, and as a finite time for classes");
                }
                None => {}
            }
        }
        if let Some((_, statement)) = self.cache_percent {
            statement.mark_skipped("supported for pools, but not for classes or hosts");
        }

        self.valid.or(self.preferred)?;
        let merged = Self {
            valid: self.valid.or(parent.valid),
            preferred: self.preferred.or(parent.preferred),
            ..Self::default()
        };
        let secs @ [preferred, valid] = merged.lifetimes();
        table.set("preferred_lifetime", lifetime(preferred));
        table.set("valid_lifetime", lifetime(valid));
        Some(secs)
    }
}

//! The parameters of a block, together with what it inherits.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::options::{catalogue, is_requestable};
use leasehold_proto::v1::{DhcpOption, DhcpOptions};
use leasehold_proto::words::Prefix;

use super::options::Definitions;
use super::syntax::{Statement, number};
use crate::config::options_table;
use crate::import::draft::{Table, lifetime};
use crate::import::report::{Judged, Verdict};

/// dhcpd's defaults.
const VALID_SECS: u32 = 43_200;
const CACHE_PERCENT: u32 = 25;

const VENDOR_OPTS: u32 = 17;
const PREFERENCE: u16 = 7;
const RAPID_COMMIT: u16 = 14;
const SERVER_ID: u16 = 2;

/// A number, and the statement that has it.
type Said<'s> = Option<(u32, &'s Statement)>;

#[derive(Clone, Copy, PartialEq)]
enum Place {
    Top,
    Class,
    Other,
}

#[derive(Clone, Default)]
pub(super) struct Scope<'s> {
    /// The parameters of the blocks around it and of its own, from the outside in.
    said: Vec<&'s Statement>,
    /// The options that no table around it has, by code.
    options: BTreeMap<u16, Vec<u8>>,
    /// All options of vendors, by enterprise and code. Those of one vendor replace each other whole here.
    of_vendors: BTreeMap<(u32, u16), Vec<u8>>,
    /// The vendors of which it has an option that no table around it has.
    vendors: BTreeSet<u32>,
    comments: Vec<String>,
    /// The subnet in which the block stands.
    pub(super) subnet: Option<Prefix>,
    pub(super) valid: Said<'s>,
    pub(super) preferred: Said<'s>,
    timers: [Said<'s>; 2],
    cache_percent: Said<'s>,
    pub(super) preference: Option<u8>,
    pub(super) rapid_commit: bool,
    pub(super) server_id: Option<Vec<u8>>,
}

impl<'s> Scope<'s> {
    /// The scope of a block inside this one. The order of its statements does not matter.
    pub(super) fn of(&self, block: &'s Statement, definitions: &Definitions) -> Self {
        let mut scope = self.clone();
        let place = match block.tokens.first() {
            None => Place::Top,
            _ if block.is("class") || block.is("subclass") => Place::Class,
            _ => Place::Other,
        };
        for statement in block.inside().iter().filter(|statement| statement.verdict().is_none()) {
            scope.read(statement, place, definitions);
            // No scope differs from another in what the top of the file says.
            let is_taken = matches!(statement.verdict(), Some(Verdict::Taken | Verdict::Changed(_)));
            scope.said.extend((is_taken && place != Place::Top).then_some(statement));
        }
        scope
    }

    /// Takes a statement, if it is a parameter.
    fn read(&mut self, statement: &'s Statement, place: Place, definitions: &Definitions) {
        let words = statement.words();
        let (field, value) = match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
            ["default-lease-time", secs] => (&mut self.valid, *secs),
            ["preferred-lifetime", secs] => (&mut self.preferred, *secs),
            ["option", "dhcp-renewal-time", secs] => (&mut self.timers[0], *secs),
            ["option", "dhcp-rebinding-time", secs] => (&mut self.timers[1], *secs),
            ["dhcp-cache-threshold", percent] => (&mut self.cache_percent, *percent),
            ["option" | "supersede", name, ..] => {
                match self.option(statement, name, definitions, place) {
                    Ok(()) => statement.take(),
                    Err(why) => statement.leave_out(why),
                }
                return self.comments.extend(statement.take_comments());
            }
            _ => return,
        };
        match number(value).and_then(|number| {
            u32::try_from(number).or_else(|_| i32::try_from(number).map(i32::cast_unsigned)).ok()
        }) {
            Some(number) => {
                statement.take();
                *field = Some((number, statement));
            }
            None => statement.leave_out("expected an integer"),
        }
    }

    fn option(
        &mut self,
        statement: &Statement,
        name: &str,
        definitions: &Definitions,
        place: Place,
    ) -> Result<(), String> {
        let (option, is_global) = (definitions.named(name)?, place == Place::Top);
        let (code, data) = (option.code, option.encode(&statement.tokens[2..])?);
        if let Some(vendor) = option.enterprise {
            self.vendors.insert(vendor);
            self.of_vendors.insert((vendor, code), data);
            return Ok(());
        }
        match (code, catalogue::reserved(code)) {
            (PREFERENCE, _) if place != Place::Other => self.preference = data.first().copied(),
            (RAPID_COMMIT, _) if is_global => self.rapid_commit = true,
            (SERVER_ID, _) if is_global => self.server_id = Some(data),
            (_, Some(reserved)) => {
                return Err(format!("cannot import option {code} here ({})", reserved.what));
            }
            // HTTP boot needs Vendor Class in the answer.
            _ if !is_requestable(code) && !is_global => {
                self.checked(code, data, definitions)?;
                statement.change("sent to all clients in this scope, even if they do not request it");
            }
            _ if !is_requestable(code) => {
                return Err(
                    "clients cannot request this option; to send it to all clients, add it to `options` and \
                     `force`"
                        .to_owned(),
                );
            }
            _ => self.checked(code, data, definitions)?,
        }
        Ok(())
    }

    fn checked(&mut self, code: u16, data: Vec<u8>, definitions: &Definitions) -> Result<(), String> {
        let checked = definitions.dictionary.check(code.into(), &data);
        checked
            .and_then(|()| definitions.dictionary.check_new(code.into(), &data))
            .map_err(|error| error.to_string())?;
        self.options.insert(code, data);
        Ok(())
    }

    /// The vendors of which it has options of its own.
    pub(super) fn vendors(&self) -> Vec<u32> {
        self.vendors.iter().copied().collect()
    }

    pub(super) fn in_subnet(&self, subnet: Option<Prefix>) -> Self {
        Self { subnet: subnet.or(self.subnet), ..self.clone() }
    }

    /// This scope of a subnet without its options, and what the blocks around a host say that are not around the subnet too.
    pub(super) fn under(&self, groups: &Self, definitions: &Definitions) -> Self {
        let shared = self
            .said
            .iter()
            .zip(&groups.said)
            .take_while(|(one, other)| std::ptr::eq(**one, **other))
            .count();
        let (options, vendors, comments) = (BTreeMap::new(), BTreeSet::new(), groups.comments.clone());
        let mut both = Self { options, vendors, comments, ..self.clone() };
        groups.said[shared..].iter().for_each(|statement| both.read(statement, Place::Other, definitions));
        both
    }

    pub(super) fn has_options(&self) -> bool {
        !self.options.is_empty() || !self.vendors.is_empty()
    }

    /// Moves the options into a table. The tables inside it need not have them again.
    pub(super) fn write_options(&mut self, definitions: &Definitions, table: &mut Table) {
        let option = |code: u32, data| DhcpOption {
            code,
            data,
            forced: u16::try_from(code).is_ok_and(|code| !is_requestable(code)),
        };
        let mut options: Vec<_> = std::mem::take(&mut self.options)
            .into_iter()
            .map(|(code, data)| option(code.into(), data))
            .collect();
        for vendor in std::mem::take(&mut self.vendors) {
            let inside =
                self.of_vendors.range((vendor, 0)..=(vendor, u16::MAX)).flat_map(|((_, code), data)| {
                    [
                        &code.to_be_bytes()[..],
                        &u16::try_from(data.len()).unwrap_or(u16::MAX).to_be_bytes(),
                        data,
                    ]
                    .concat()
                });
            options.push(option(VENDOR_OPTS, vendor.to_be_bytes().into_iter().chain(inside).collect()));
        }
        table.options =
            options_table(&definitions.dictionary, &DhcpOptions { options, ..DhcpOptions::default() });
        table.option_comments = std::mem::take(&mut self.comments);
    }

    /// The scope of a class or a host in this one: it has only the lifetimes that it says itself.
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
        let valid = self.valid.map_or(VALID_SECS, |(secs, _)| secs.max(1));
        let preferred = match self.preferred {
            Some((secs, statement)) if secs > valid => {
                statement.change(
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

    /// T1 and T2, as parts of the preferred lifetime.
    fn parts(&self) -> [f64; 2] {
        let preferred = f64::from(self.lifetimes()[0]);
        let part = |said: Said<'_>, default: f64, most: f64| {
            let Some((secs, statement)) = said.filter(|(secs, _)| *secs > 0) else {
                return default.min(most);
            };
            let part = ((f64::from(secs) / preferred * 1000.0).round() / 1000.0).clamp(0.001, most);
            if self.lifetimes()[0] == u32::MAX {
                statement.change("a lease with an infinite preferred lifetime is never renewed");
            } else if (part * preferred - f64::from(secs)).abs() >= 0.5 {
                statement.change(format!(
                    "converted to {part} of the preferred lifetime (about {:.0} s)",
                    part * preferred
                ));
            }
            part
        };
        let t2 = part(self.timers[1], 0.8, 1.0);
        [part(self.timers[0], 0.5, t2), t2]
    }

    pub(super) fn has_times_of(&self, other: &Self) -> bool {
        (self.lifetimes(), self.parts()) == (other.lifetimes(), other.parts())
    }

    /// Writes lifetimes under these keys, and the timers.
    pub(super) fn write_times(&self, [preferred, valid]: [&'static str; 2], table: &mut Table) {
        let comments =
            |said: Said<'_>| said.map(|(_, statement)| statement.take_comments()).unwrap_or_default();
        let (secs, parts) = (self.lifetimes(), self.parts());
        table.set_with(preferred, lifetime(secs[0]), comments(self.preferred));
        table.set_with(valid, lifetime(secs[1]), comments(self.valid));
        table.set_with("t1", parts[0], comments(self.timers[0]));
        table.set_with("t2", parts[1], comments(self.timers[1]));
    }

    pub(super) fn write_cache(&self, pool: &mut Table) {
        let percent = self.cache_percent.map_or(CACHE_PERCENT, |(percent, _)| percent.min(100));
        if percent > 0 {
            pool.set("cache_threshold", f64::from(percent) / 100.0);
        }
    }

    /// Writes the lifetimes of a class or a host whose own scope this is, and returns them. `around` has the others.
    pub(super) fn write_own_lifetimes(&self, around: &Self, table: &mut Table) -> Option<[u32; 2]> {
        for (_, statement) in self.timers.iter().chain([&self.cache_percent]).flatten() {
            statement.leave_out("supported for pools, but not for classes or hosts");
        }
        self.valid.or(self.preferred)?;
        let both = Self {
            valid: self.valid.or(around.valid),
            preferred: self.preferred.or(around.preferred),
            ..Self::default()
        };
        let secs @ [preferred, valid] = both.lifetimes();
        table.set("preferred_lifetime", lifetime(preferred));
        table.set("valid_lifetime", lifetime(valid));
        Some(secs)
    }
}

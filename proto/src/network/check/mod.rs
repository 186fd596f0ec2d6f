//! The rules that a network configuration must keep, each with the item and field that breaks it.

mod acceptance;
mod clients;
mod expressions;
pub(super) mod hosts;
mod lifetimes;
mod links;
mod names;
mod options;
mod options_since;
mod overlaps;
pub(super) mod pools;
mod relationships;

#[cfg(test)]
mod tests;

pub(crate) use options::values as option_values;
pub(super) use pools::MCLT_SECS_MAX;
pub use pools::stored_pool;

use super::{Network, Positions};
use crate::convert;
use crate::lifetimes::Timing;
use crate::options::{DefinitionError, Dictionary};
use crate::v1;
use crate::words::{FrontendId, did_you_mean};
use prost::Message;
use std::collections::BTreeSet;

/// The item that an error is about. Items of a kind are counted from 0, in the order of the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Item {
    /// The file as a whole, or a global setting.
    Global,
    /// A link.
    Link(usize),
    /// A pool.
    Pool(usize),
    /// A relationship.
    Relationship(usize),
    /// A class.
    Class(usize),
    /// A host.
    Host(usize),
    /// An option that the operator defined.
    Definition(usize),
    /// A DNS zone.
    Zone(usize),
    /// The `auto` section: relationships left to the store.
    Auto,
}

impl std::fmt::Display for Item {
    /// The item as files and errors name it: counted from 1, in front of a field's name.
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let (table, index) = match self {
            Self::Global => return Ok(()),
            Self::Auto => return f.write_str("auto."),
            Self::Link(i) => ("link", i),
            Self::Pool(i) => ("pool", i),
            Self::Relationship(i) => ("relationship", i),
            Self::Class(i) => ("class", i),
            Self::Host(i) => ("host", i),
            Self::Definition(i) => ("option", i),
            Self::Zone(i) => ("zone", i),
        };
        write!(f, "{table}[{}].", index + 1)
    }
}

/// One inconsistency.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{item}{field}: {message}")]
pub struct NetworkError {
    /// The item that it is about.
    pub item: Item,
    /// Which field, as it is called in the file.
    pub field: &'static str,
    /// If the error is about one of the item's options: which one, from 0.
    pub option: Option<usize>,
    /// What is wrong and what to do.
    pub message: String,
}

struct Checker {
    errors: Vec<NetworkError>,
    dictionary: Dictionary,
    /// The names of all classes.
    classes: BTreeSet<String>,
}

impl Checker {
    fn new(wire: &v1::Network) -> Self {
        let classes = wire.classes.iter().map(|class| class.name.clone()).collect();
        Self { errors: Vec::new(), dictionary: Dictionary::default(), classes }
    }

    fn fail(&mut self, item: Item, field: &'static str, message: impl Into<String>) {
        self.errors.push(NetworkError { item, field, option: None, message: message.into() });
    }

    /// Reports a name that does not exist.
    fn unknown<'k>(
        &mut self,
        item: Item,
        field: &'static str,
        (what, name): (&str, &str),
        known: impl IntoIterator<Item = &'k str>,
    ) {
        // The comparison takes time, and nobody reads so many errors.
        let meant = if self.errors.len() < MEANT_MAX { did_you_mean(name, known) } else { String::new() };
        self.fail(item, field, format!("unknown {what} `{name}`{meant}"));
    }

    /// Reports an error of the n-th option of an item, from 0.
    fn fail_option(&mut self, item: Item, index: usize, message: String) {
        self.errors.push(NetworkError { item, field: "options", option: Some(index), message });
    }
}

/// The number of errors that may suggest a similar name.
const MEANT_MAX: usize = 100;
/// The largest configuration, in octets, with everything written out that it leaves to the store. Every node keeps the
/// configuration, and every session begins with it. The bound is an eighth of the longest message that frontends
/// accept.
const OCTETS_MAX: usize = 8 << 20;
/// The largest number of links. What a relay says may have to be compared with the selectors of each link.
const LINKS_MAX: usize = 8192;
/// The largest number of pools, where each shard counts as one. Every node and frontend keeps ranges of each.
const POOLS_MAX: usize = 32_768;

/// The possible limits for the length of an answer, as an IPv6 packet with options (SV-113).
const ANSWER_OCTETS: std::ops::RangeInclusive<u16> = 1280..=1500;

pub(super) fn check(wire: &v1::Network) -> Result<Network, Vec<NetworkError>> {
    let mut c = Checker::new(wire);
    check_size(&mut c, wire);
    if !c.errors.is_empty() {
        return Err(c.errors);
    }
    match Dictionary::new(&wire.definitions) {
        Ok(dictionary) => c.dictionary = dictionary,
        Err(errors) => {
            for DefinitionError { index, field, message } in errors {
                c.fail(Item::Definition(index), field, message);
            }
        }
    }
    let classes = clients::check_classes(&mut c, wire);
    let links = links::check_links(&mut c, wire);
    names::check_zones(&mut c, &wire.zones);
    let (relationships, owner) = relationships::check_relationships(&mut c, wire);
    let auto = super::auto::check(wire, &mut |error| c.errors.push(error));
    let pools = pools::check_pools(&mut c, wire, &links, &owner);
    overlaps::check_overlaps(&mut c, &links, &pools);
    let options = options::options(&mut c, Item::Global, wire.options.as_ref());
    let relays = relays(&mut c, wire);
    let relay_supplied = relay_supplied(&mut c, wire);
    let answer_octets = u16::try_from(wire.answer_octets).unwrap_or(u16::MAX);
    if !ANSWER_OCTETS.contains(&answer_octets) {
        let message = "must be from 1280 (the minimum IPv6 MTU) to 1500 (the minimum reassembly size)";
        c.fail(Item::Global, "answer_octets", message);
    }
    let timing = wire.timing.map_or_else(Timing::default, |t| Timing {
        rho_ppm: t.rho_ppm,
        flight_ms: t.flight_ms,
        send_ms: t.send_ms,
    });
    for (i, pool) in pools.iter().filter(|(_, pool)| pool.commit_wait_ms > 0) {
        if pool.commit_wait_ms >= timing.send_ms {
            let message = format!(
                "must be less than `send` ({} ms), because a Reply held for longer is dropped",
                timing.send_ms
            );
            c.fail(Item::Pool(*i), "commit_wait", message);
        }
    }
    if timing.rho_ppm > 100_000 {
        c.fail(Item::Global, "rho_ppm", "clock drift above 10% is not supported");
    }
    let pools: Vec<_> = pools.into_iter().map(|(_, p)| p).collect();
    let mut positions = Positions::new(&links, &pools, &relationships);
    positions.zone_names = wire.zones.iter().map(|zone| zone.name.clone()).zip(0..).collect();
    let mut network = Network {
        positions,
        version: wire.version,
        links,
        pools,
        relationships,
        options,
        classes,
        hosts: Vec::new(),
        relays,
        relay_supplied,
        legacy: wire.legacy,
        answer_octets,
        timing,
        auto,
        wire: wire.clone(),
    };
    network.hosts = hosts::check_all(&mut c, &network);
    network.positions.add_hosts(&network.hosts);
    if c.errors.is_empty() { Ok(network) } else { Err(c.errors) }
}

/// Checks a configuration that somebody wants to put in force. Finds everything that [`check`] finds, and also what is
/// accepted only in configurations that are in force already.
pub(super) fn check_new(wire: &v1::Network) -> Result<Network, Vec<NetworkError>> {
    let mut c = Checker::new(wire);
    check_size(&mut c, wire);
    if !c.errors.is_empty() {
        return Err(c.errors);
    }
    acceptance::check(&mut c, wire);
    let checked = check(wire);
    if let Ok(network) = &checked {
        expressions::check_names(&mut c, network);
    }
    match checked {
        Ok(network) if c.errors.is_empty() => Ok(network),
        checked => {
            let others = lifetimes::without_followers(wire, &c.errors, checked.err().unwrap_or_default());
            c.errors.extend(others);
            Err(c.errors)
        }
    }
}

/// What is accepted, and hardly meant.
pub(super) fn warnings(network: &Network) -> Vec<NetworkError> {
    options_since::warnings(&network.wire).into_iter().chain(expressions::warnings(network)).collect()
}

/// The number of an item. If it has none yet, its place in the file, counted from 1.
fn number(id: u32, place: usize) -> u32 {
    if id != 0 { id } else { u32::try_from(place + 1).unwrap_or(u32::MAX) }
}

/// Checks the size of a configuration. If it is too large, nothing else is checked.
fn check_size(c: &mut Checker, wire: &v1::Network) {
    let octets = wire.encoded_len();
    if octets > OCTETS_MAX {
        let message =
            format!("is {octets} bytes after automatic settings are expanded; the limit is {OCTETS_MAX}");
        c.fail(Item::Global, "network", message);
    }
    if wire.links.len() > LINKS_MAX {
        c.fail(Item::Link(LINKS_MAX), "name", format!("too many links (the limit is {LINKS_MAX})"));
    }
    if wire.pools.len() > POOLS_MAX {
        let message = format!("too many pools and pool shards (the limit is {POOLS_MAX})");
        c.fail(Item::Pool(POOLS_MAX), "name", message);
    }
}

/// SV-176: codes of the options that relays may supply, sorted.
fn relay_supplied(c: &mut Checker, wire: &v1::Network) -> Vec<u16> {
    let mut codes = Vec::new();
    for code in &wire.relay_supplied {
        match u16::try_from(*code) {
            Err(_) => c.fail(Item::Global, "relay_supplied", "option codes must be at most 65535"),
            Ok(code) => match crate::options::catalogue::reserved(code) {
                Some(reserved) => {
                    c.fail(
                        Item::Global,
                        "relay_supplied",
                        format!("option {code} cannot be supplied by a relay: {}", reserved.what),
                    );
                }
                None => codes.push(code),
            },
        }
    }
    codes.sort_unstable();
    codes.dedup();
    codes
}

/// SEC-04: the sources from which Relay-forwards are accepted.
fn relays(c: &mut Checker, wire: &v1::Network) -> Vec<crate::words::Prefix> {
    let mut relays = Vec::new();
    for raw in &wire.relays {
        match convert::prefix(raw) {
            Ok(prefix) => relays.push(prefix),
            Err(error) => c.fail(Item::Global, "relays", error.to_string()),
        }
    }
    relays
}

fn check_name(c: &mut Checker, item: Item, name: &str, seen: &mut BTreeSet<String>) {
    if FrontendId::new(name).is_err() {
        c.fail(item, "name", crate::words::InvalidName(name.to_owned()).to_string());
    }
    if !seen.insert(name.to_owned()) {
        c.fail(item, "name", format!("`{name}` is used twice; names must be unique"));
    }
}

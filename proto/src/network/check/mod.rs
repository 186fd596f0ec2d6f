//! Network configuration validation. Each error identifies an item and a field.

mod acceptance;
mod clients;
mod expressions;
pub(super) mod hosts;
mod lifetimes;
mod links;
mod names;
mod options;
mod overlaps;
pub(super) mod pools;
mod relationships;
mod strict_options;

#[cfg(test)]
mod tests;

pub(crate) use options::values as option_values;
pub(super) use pools::MCLT_SECS_MAX;
pub use pools::stored_pool;

use super::{Indexes, Network};
use crate::convert;
use crate::lifetimes::Timing;
use crate::options::{DefinitionError, Dictionary};
use crate::types::{FrontendId, did_you_mean};
use crate::v1;
use prost::Message;
use std::collections::BTreeSet;

/// The item that an error refers to, with its zero-based position in the file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Item {
    /// The file as a whole, or a global setting.
    Global,
    Link(usize),
    Pool(usize),
    Relationship(usize),
    Class(usize),
    Host(usize),
    /// An option that the operator defined.
    Definition(usize),
    Zone(usize),
    /// The `[auto]` section.
    Auto,
}

impl std::fmt::Display for Item {
    /// Formats the item as a field prefix with a one-based index, such as `pool[1].`.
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

/// A validation error or warning.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{item}{field}: {message}")]
pub struct NetworkError {
    pub item: Item,
    /// The key name in the network file.
    pub field: &'static str,
    /// Zero-based index of the offending option, if any.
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
        // Suggestions are expensive, so only the first errors get one.
        let suggestion =
            if self.errors.len() < SUGGESTIONS_MAX { did_you_mean(name, known) } else { String::new() };
        self.fail(item, field, format!("unknown {what} `{name}`{suggestion}"));
    }

    /// Reports an error in the item's option at `index`.
    fn fail_option(&mut self, item: Item, index: usize, message: String) {
        self.errors.push(NetworkError { item, field: "options", option: Some(index), message });
    }
}

/// The number of errors that may suggest a similar name.
const SUGGESTIONS_MAX: usize = 100;
/// Maximum encoded size of the expanded configuration, which every node stores and every session receives. One eighth
/// of the largest message that frontends accept.
const BYTES_MAX: usize = 8 << 20;
/// Limited because relay data may be compared with every link's selectors.
const LINKS_MAX: usize = 8192;
/// Each shard counts as a pool. Limited because every node and frontend tracks ranges per pool.
const POOLS_MAX: usize = 32_768;

/// Allowed values of the response size limit, measured as an IPv6 packet (SV-113).
const ANSWER_BYTES: std::ops::RangeInclusive<u16> = 1280..=1500;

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
    let answer_bytes = u16::try_from(wire.answer_octets).unwrap_or(u16::MAX);
    if !ANSWER_BYTES.contains(&answer_bytes) {
        let message = "must be from 1280 (the minimum IPv6 MTU) to 1500 (the minimum reassembly size)";
        c.fail(Item::Global, "answer_octets", message);
    }
    let timing = wire.timing.map_or_else(Timing::default, |t| Timing {
        drift_ppm: t.rho_ppm,
        packet_delay_ms: t.flight_ms,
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
    if timing.drift_ppm > 100_000 {
        c.fail(Item::Global, "rho_ppm", "clock drift above 10% is not supported");
    }
    let pools: Vec<_> = pools.into_iter().map(|(_, p)| p).collect();
    let mut indexes = Indexes::new(&links, &pools, &relationships);
    indexes.zone_names = wire.zones.iter().map(|zone| zone.name.clone()).zip(0..).collect();
    let mut network = Network {
        indexes,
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
        answer_bytes,
        timing,
        auto,
        wire: wire.clone(),
    };
    network.hosts = hosts::check_all(&mut c, &network);
    network.indexes.add_hosts(&network.hosts);
    if c.errors.is_empty() { Ok(network) } else { Err(c.errors) }
}

/// Validates a proposed configuration: [`check`] plus the rules from which active configurations are exempt.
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
            let others =
                lifetimes::without_inherited_errors(wire, &c.errors, checked.err().unwrap_or_default());
            c.errors.extend(others);
            Err(c.errors)
        }
    }
}

/// Settings that are valid but probably unintended.
pub(super) fn warnings(network: &Network) -> Vec<NetworkError> {
    strict_options::warnings(&network.wire).into_iter().chain(expressions::warnings(network)).collect()
}

/// An item's id or, if it has none yet, its one-based position in the file.
fn id_or_position(id: u32, index: usize) -> u32 {
    if id != 0 { id } else { u32::try_from(index + 1).unwrap_or(u32::MAX) }
}

/// Checks the size of a configuration. If it is too large, nothing else is checked.
fn check_size(c: &mut Checker, wire: &v1::Network) {
    let bytes = wire.encoded_len();
    if bytes > BYTES_MAX {
        let message =
            format!("is {bytes} bytes after automatic settings are expanded; the limit is {BYTES_MAX}");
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
                        format!("option {code} cannot be supplied by a relay: {}", reserved.description),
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
fn relays(c: &mut Checker, wire: &v1::Network) -> Vec<crate::types::Prefix> {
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
        c.fail(item, "name", crate::types::InvalidName(name.to_owned()).to_string());
    }
    if !seen.insert(name.to_owned()) {
        c.fail(item, "name", format!("`{name}` is used twice; names must be unique"));
    }
}

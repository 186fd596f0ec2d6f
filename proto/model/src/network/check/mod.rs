//! Network configuration validation. Each error identifies an item and a field.

mod acceptance;
mod auto;
mod checker;
mod clients;
mod expressions;
mod hosts;
mod lifetimes;
mod links;
mod names;
mod numbering;
mod options;
mod overlaps;
mod pools;
mod relationships;
mod size;
mod strict_options;
mod unusable;

#[cfg(test)]
mod tests;

pub use numbering::ServerIds;
pub use pools::stored_pool;
pub use size::SizeLimits;

use super::error::{Item, NetworkError};
use super::model::{Indexes, Network};
use crate::options::{DefinitionError, Dictionary};
use crate::pool::Pool;
use checker::Checker;
use leasehold_proto::convert;
use leasehold_proto::lifetimes::Timing;
use leasehold_proto::v1;

/// Allowed values of the response size limit, measured as an IPv6 packet (SV-113).
const ANSWER_BYTES: std::ops::RangeInclusive<u16> = 1280..=1500;

impl TryFrom<v1::Network> for Network {
    /// Every inconsistency, in item order.
    type Error = Vec<NetworkError>;

    /// Validates a configuration. Items with id 0 are numbered by position, so a file can be checked before it is
    /// applied.
    fn try_from(owned: v1::Network) -> Result<Self, Self::Error> {
        let wire = &owned;
        SizeLimits::CURRENT.check(wire)?;

        let mut c = Checker::new(wire);
        match Dictionary::new(&wire.definitions) {
            Ok(dictionary) => c.dictionary = dictionary,
            Err(errors) => {
                for DefinitionError {
                    index,
                    field,
                    message,
                } in errors
                {
                    c.fail(Item::Definition(index), field, message);
                }
            }
        }

        let classes = clients::check_classes(&mut c, wire);
        let links = links::check_links(&mut c, wire);
        names::check_zones(&mut c, &wire.zones);
        let (relationships, owner) = relationships::check_relationships(&mut c, wire);
        let auto = auto::check_auto(&mut c, wire);
        let pools = pools::check_pools(&mut c, wire, &links, &owner);
        drop(owner);
        overlaps::check_overlaps(&mut c, &links, &pools);

        let options = options::options(&mut c, Item::Global, wire.options.as_ref());
        let relays = relays(&mut c, wire);
        let relay_supplied = relay_supplied(&mut c, wire);
        let answer_bytes = answer_bytes(&mut c, wire);
        let timing = timing(&mut c, wire, &pools);

        let pools: Vec<_> = pools.into_iter().map(|(_, p)| p).collect();
        let mut indexes = Indexes::new(&links, &pools, &relationships);
        indexes.zone_names = wire
            .zones
            .iter()
            .map(|zone| zone.name.clone())
            .zip(0..)
            .collect();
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
            unexpanded: None,
            wire: owned,
        };

        network.hosts = hosts::check_all(&mut c, &network);
        network.indexes.add_hosts(&network.hosts);
        if c.errors.is_empty() {
            Ok(network)
        } else {
            Err(c.errors)
        }
    }
}

impl Network {
    /// Validates a copy of a configuration, like [`Self::try_from`].
    ///
    /// # Errors
    /// Returns every inconsistency, in item order.
    pub fn from_wire(wire: &v1::Network) -> Result<Self, Vec<NetworkError>> {
        Self::try_from(wire.clone())
    }

    /// Validates a proposed configuration and returns every error.
    ///
    /// This is stricter than [`Self::from_wire`]: a release may reject new input that earlier releases accepted, but
    /// must keep running a configuration that is already active.
    pub fn accept(wire: &v1::Network) -> Result<Self, Vec<NetworkError>> {
        SizeLimits::CURRENT.check(wire)?;

        let mut c = Checker::new(wire);
        acceptance::check(&mut c, wire);
        let checked = Self::from_wire(wire);
        if let Ok(network) = &checked {
            expressions::check_names(&mut c, network);
        }

        match checked {
            Ok(network) if c.errors.is_empty() => Ok(network),
            checked => {
                let others = lifetimes::without_inherited_errors(
                    wire,
                    &c.errors,
                    checked.err().unwrap_or_default(),
                );
                c.errors.extend(others);
                Err(c.errors)
            }
        }
    }

    /// Warns about valid settings that probably do not have the intended effect.
    #[must_use]
    pub fn warnings(&self) -> Vec<NetworkError> {
        [
            strict_options::warnings(&self.wire),
            expressions::warnings(self),
            unusable::warnings(self),
            names::warnings(self),
        ]
        .concat()
    }
}

fn answer_bytes(c: &mut Checker, wire: &v1::Network) -> u16 {
    let bytes = u16::try_from(wire.answer_octets).unwrap_or(u16::MAX);
    if !ANSWER_BYTES.contains(&bytes) {
        let message =
            "must be from 1280 (the minimum IPv6 MTU) to 1500 (the minimum reassembly size)";
        c.fail(Item::Global, "answer_octets", message);
    }
    bytes
}

/// The inputs to the safety margin (R4). `pools` come with their positions in the file.
fn timing(c: &mut Checker, wire: &v1::Network, pools: &[(usize, Pool)]) -> Timing {
    let timing = wire.timing.map_or_else(Timing::default, |t| Timing {
        drift_ppm: t.rho_ppm,
        packet_delay_ms: t.flight_ms,
        send_ms: t.send_ms,
    });

    for (i, pool) in pools {
        if pool.commit_wait_ms > 0 && pool.commit_wait_ms >= timing.send_ms {
            let message = format!(
                "must be less than `send` ({} ms), because a Reply held for longer is dropped",
                timing.send_ms
            );
            c.fail(Item::Pool(*i), "commit_wait", message);
        }
    }

    if timing.drift_ppm > 100_000 {
        c.fail(
            Item::Global,
            "rho_ppm",
            "clock drift above 10% is not supported",
        );
    }
    timing
}

/// SV-176: codes of the options that relays may supply, sorted.
fn relay_supplied(c: &mut Checker, wire: &v1::Network) -> Vec<u16> {
    let mut codes = Vec::new();
    for code in &wire.relay_supplied {
        match u16::try_from(*code) {
            Err(_) => c.fail(
                Item::Global,
                "relay_supplied",
                "option codes must be at most 65535",
            ),
            Ok(code) => match crate::options::catalogue::reserved(code) {
                Some(reserved) => {
                    c.fail(
                        Item::Global,
                        "relay_supplied",
                        format!(
                            "option {code} cannot be supplied by a relay: {}",
                            reserved.description
                        ),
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
fn relays(c: &mut Checker, wire: &v1::Network) -> Vec<leasehold_proto::types::Prefix> {
    let mut relays = Vec::new();
    for raw in &wire.relays {
        match convert::prefix(raw) {
            Ok(prefix) => relays.push(prefix),
            Err(error) => c.fail(Item::Global, "relays", error.to_string()),
        }
    }
    relays
}

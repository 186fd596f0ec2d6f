//! Which names clients get, and which DNS zone has the records of a name or an address.

use super::Network;
use crate::expression::Formula;
use crate::time::Lifetime;
use crate::v1::{self, NameUpdates};
use std::fmt::Write;

/// Flag of Client FQDN: the server updates the AAAA record. Source: RFC 4704 §4.1.
pub const FLAG_S: u8 = 1;
/// Flag of Client FQDN: the server's S is not the client's.
pub const FLAG_O: u8 = 2;
/// Flag of Client FQDN: the server updates nothing.
pub const FLAG_N: u8 = 4;

/// The default bounds of a TTL. The lower one is that of RFC 4704 §7.
pub const TTL_SECS: (u32, u32) = (600, 86_400);
/// Whoever has one of these names is taken for the network's proxy or router.
const FORBIDDEN: [&str; 3] = ["wpad", "isatap", "localhost"];
const REVERSE_TREE: &str = "ip6.arpa";

/// The checked `names` of a link.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Names {
    /// As written.
    pub said: v1::Names,
    /// Its `rule`.
    pub rule: Option<Formula>,
}

impl v1::NameState {
    /// Whether the client had a name and has none now.
    #[must_use]
    pub fn is_given_up(&self) -> bool {
        self.fqdn.is_empty()
    }
}

impl Names {
    /// Whether the server updates the DNS.
    #[must_use]
    pub fn updates(&self) -> bool {
        self.said.update() != NameUpdates::Unspecified
    }

    /// Whether no client may choose a name that begins with this label.
    #[must_use]
    pub fn forbids(&self, label: &str) -> bool {
        FORBIDDEN.contains(&label)
            || self.said.forbidden.iter().any(|other| other.eq_ignore_ascii_case(label))
    }

    /// The bounds of a TTL. A default gives way to a bound that is written.
    #[must_use]
    pub fn ttl_bounds_secs(&self) -> (u32, u32) {
        match (self.said.ttl_min_secs, self.said.ttl_max_secs) {
            (0, 0) => TTL_SECS,
            (0, max) => (TTL_SECS.0.min(max), max),
            (min, 0) => (min, TTL_SECS.1.max(min)),
            both => both,
        }
    }

    /// The TTL of the records of a lease (DN-12).
    #[must_use]
    pub fn ttl_secs(&self, valid: Lifetime) -> u32 {
        let (min, max) = self.ttl_bounds_secs();
        (valid.to_wire() / 3).max(min).min(max)
    }
}

/// The name under `ip6.arpa` of the first `nibbles` of an address.
#[must_use]
pub fn reverse_name(address: u128, nibbles: u8) -> String {
    let mut name = String::with_capacity(72);
    for at in (0..u32::from(nibbles.min(32))).rev() {
        // Writing into a String cannot fail.
        let _ = write!(name, "{:x}.", address >> (124 - 4 * at) & 0xf);
    }
    name + REVERSE_TREE
}

/// Whether a name is a domain, or lies in it.
#[must_use]
pub fn is_within(name: &str, domain: &str) -> bool {
    name.strip_suffix(domain).is_some_and(|rest| rest.is_empty() || rest.ends_with('.'))
}

impl Network {
    /// The zone of this name.
    #[must_use]
    pub fn zone_named(&self, name: &str) -> Option<&v1::Zone> {
        self.wire.zones.get(*self.positions.zone_names.get(name)?)
    }

    /// The zone that has the AAAA record of a name.
    #[must_use]
    pub fn forward_zone(&self, fqdn: &str) -> Option<&v1::Zone> {
        self.zone_around(fqdn).filter(|_| !is_within(fqdn, REVERSE_TREE))
    }

    /// The zone that has the PTR record of an address.
    #[must_use]
    pub fn reverse_zone(&self, address: u128) -> Option<&v1::Zone> {
        self.zone_around(&reverse_name(address, 32))
    }

    fn zone_around(&self, name: &str) -> Option<&v1::Zone> {
        let mut domains = std::iter::successors(Some(name), |name| Some(name.split_once('.')?.1));
        domains.find_map(|domain| self.zone_named(domain))
    }
}

impl v1::NameRow {
    /// The state of the update that is furthest from being done.
    #[must_use]
    pub fn state(&self) -> v1::UpdateState {
        use v1::UpdateState::{Done, Refused, Taken, Waiting};
        let has = |state: &v1::UpdateState| {
            self.forward.iter().chain(&self.reverse).any(|update| update.state() == *state)
        };
        [Refused, Taken, Waiting].into_iter().find(has).unwrap_or(Done)
    }
}

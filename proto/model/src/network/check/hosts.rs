//! Validates host reservations, both in the network file and in the store.

use super::checker::{Checker, check_name};
use super::clients::check_class_names;
use super::options::options;
use crate::host::{Host, HostKey};
use crate::line::IdentifyBy;
use crate::network::error::{Item, NetworkError};
use crate::network::model::{Link, Network};
use crate::options::{Dictionary, encode_name};
use hashbrown::HashSet;
use leasehold_proto::convert;
use leasehold_proto::types::{Duid, FrontendId, Prefix};
use leasehold_proto::v1;
use std::collections::BTreeMap;
use std::sync::Arc;

/// Maximum addresses and prefixes per host, chosen to fit in one response along with options and relay headers.
const FIXED_MAX: usize = 16;
/// A reserved prefix may cover at most 2^12 of a pool's prefixes, because frontends mark each one.
const COVERED_BITS_MAX: u8 = 12;
const RENUMBER_HINT: &str = "first add the new prefix to the link alongside the old one";

/// Checks the hosts of a network file, and that they do not clash. `network` has no hosts yet.
pub(super) fn check_all(c: &mut Checker, network: &Network) -> Vec<Arc<Host>> {
    let mut names = HashSet::with_capacity(network.wire.hosts.len());
    let mut keys = BTreeMap::new();
    let mut fixed = BTreeMap::<Prefix, &str>::new();
    let mut hosts = Vec::new();

    for (i, raw) in network.wire.hosts.iter().enumerate() {
        let item = Item::Host(i);
        check_name(c, item, &raw.name, &mut names);
        if raw.answer.is_some() {
            c.fail(
                item,
                "name",
                "the answer to a lookup cannot be part of the network file",
            );
        }
        let Some(host) = check(c, item, network, raw) else {
            continue;
        };

        if let Some(other) = host
            .key
            .variants()
            .find_map(|key| keys.insert(key, &raw.name))
        {
            let field = identifiers(raw)
                .find(|(_, value, _)| !value.is_empty())
                .map_or("duid", |(field, ..)| field);
            c.fail(
                item,
                field,
                format!("already used by host `{other}`; merge the two reservations"),
            );
        }

        for prefix in &host.fixed {
            match fixed
                .range(..=Prefix::address(prefix.last_bits()))
                .next_back()
                .filter(|(p, _)| p.overlaps(*prefix))
            {
                Some((taken, other)) => c.fail(
                    item,
                    field_of(*prefix),
                    format!("{taken} is already reserved for host `{other}`"),
                ),
                None => drop(fixed.insert(*prefix, &raw.name)),
            }
        }

        hosts.push(Arc::new(host));
    }
    hosts
}

fn check(c: &mut Checker, item: Item, network: &Network, raw: &v1::Host) -> Option<Host> {
    check_settings(c, item, raw);

    let before = c.errors.len();
    check_key(c, item, raw);
    check_other_link_layers(c, item, raw);

    let absolute = sorted(c, item, &raw.fixed)?;
    let suffixes = sorted(c, item, &raw.suffixes)?;
    let link = link_of(c, item, network, raw, &absolute);
    let resolved = link
        .map(|link| resolve(c, item, network, link, &suffixes))
        .unwrap_or_default();
    let host = Host::on_link(
        raw,
        link.map_or("", |link| link.name.as_str()),
        &absolute,
        suffixes,
        &resolved,
    );

    check_identify_by(c, item, &host);
    check_relay(c, item, raw, link);

    // The link could not be determined. Going on would treat the host as one for all links.
    if link.is_none() && c.errors.len() > before {
        return None;
    }

    let fixed = &host.fixed;
    check_count(c, item, fixed.len())?;
    for (at, prefix) in fixed.iter().enumerate() {
        let duplicate = fixed[..at].iter().find(|other| other.overlaps(*prefix));
        let duplicate = duplicate.map(|other| format!("overlaps {other} in the same reservation"));
        if let Some(reason) = duplicate.or_else(|| network.reservation_error(link, *prefix)) {
            c.fail(item, field_of(*prefix), format!("{prefix} {reason}"));
        }
    }

    (c.errors.len() == before).then_some(host)
}

fn check_identify_by(c: &mut Checker, item: Item, host: &Host) {
    let name = &host.settings().identify_by;
    let reason = match IdentifyBy::named(name) {
        _ if name.is_empty() => return,
        Some(setting) if setting.covers(&host.key) => return,
        Some(_) if host.key.is_port() => format!("requires the host's `{name}`"),
        Some(_) => {
            "cannot be combined with `duid` or `link_layer`, which identify one machine".to_owned()
        }
        None => "expected `interface_id`, `remote_id` or `subscriber_id`".to_owned(),
    };
    c.fail(item, "identify_by", reason);
}

fn check_relay(c: &mut Checker, item: Item, raw: &v1::Host, link: Option<&Link>) {
    let has_only_interface_id = raw.iaid.is_none()
        && identifiers(raw).all(|(field, value, _)| value.is_empty() != (field == "interface_id"));

    let reason = match raw.relay.len() {
        0 => return,
        16 if !has_only_interface_id => "requires `interface_id`, and no other identifier",
        16 if link.is_none() => "requires the host's `link`",
        16 => return,
        _ => "expected an IPv6 address",
    };
    c.fail(item, "relay", reason);
}

fn check_count(c: &mut Checker, item: Item, count: usize) -> Option<()> {
    if count > FIXED_MAX {
        c.fail(
            item,
            "addresses",
            format!("a host can have at most {FIXED_MAX} addresses and prefixes"),
        );
        return None;
    }
    Some(())
}

/// Addresses first, then prefixes. The file lists them separately, so only this order round-trips.
fn sorted(c: &mut Checker, item: Item, raw: &[v1::Prefix]) -> Option<Vec<Prefix>> {
    check_count(c, item, raw.len())?;
    let list: Result<Vec<Prefix>, _> = raw.iter().map(convert::prefix).collect();
    let mut list = list
        .map_err(|error| c.fail(item, "prefixes", error.to_string()))
        .ok()?;
    list.sort_by_key(|prefix| !prefix.is_address());
    Some(list)
}

fn resolve(
    c: &mut Checker,
    item: Item,
    network: &Network,
    link: &Link,
    suffixes: &[Prefix],
) -> Vec<Prefix> {
    let mut all = Vec::new();
    for suffix in suffixes {
        let resolved = network.resolve_suffix(link, *suffix);
        if resolved.is_empty() {
            let base = if suffix.is_address() {
                "any prefix"
            } else {
                "the first prefix pool"
            };
            let message = format!(
                "suffix {suffix} does not fit in {base} of link `{}`; correct it or write it in full",
                link.name
            );
            c.fail(item, field_of(*suffix), message);
        }
        all.extend(resolved);
    }
    all
}

/// A host's identifier fields, as (name, value, minimum length).
fn identifiers(raw: &v1::Host) -> impl Iterator<Item = (&'static str, &Vec<u8>, usize)> {
    [
        ("duid", &raw.duid, 1),
        ("link_layer", &raw.link_layer, 3),
        ("interface_id", &raw.interface_id, 1),
        ("remote_id", &raw.remote_id, 5),
        ("subscriber_id", &raw.subscriber_id, 1),
    ]
    .into_iter()
}

fn check_key(c: &mut Checker, item: Item, raw: &v1::Host) {
    if identifiers(raw).all(|(_, value, _)| value.is_empty()) {
        let message = "missing host identifier; set `duid`, `link_layer`, `interface_id`, `remote_id` or `subscriber_id`";
        c.fail(item, "duid", message);
    }

    if !raw.duid.is_empty() {
        if let Err(error) = Duid::new(&raw.duid) {
            return c.fail(item, "duid", error.to_string());
        }
        if !raw.link_layer.is_empty() {
            c.fail(
                item,
                "link_layer",
                "cannot be combined with `duid`; both identify the client, so keep only one",
            );
        }
    }

    for (field, value, min_len) in identifiers(raw).filter(|(_, value, _)| !value.is_empty()) {
        if !(min_len..=HostKey::FIELD_LEN_MAX).contains(&value.len()) {
            c.fail(
                item,
                field,
                format!(
                    "is {} bytes long; expected {min_len} to {}",
                    value.len(),
                    HostKey::FIELD_LEN_MAX
                ),
            );
        }
    }
}

fn check_other_link_layers(c: &mut Checker, item: Item, raw: &v1::Host) {
    let first = &raw.link_layer;
    let others = &raw.other_link_layers;
    let others_max = HostKey::FIELD_LEN_MAX / first.len().max(1);

    if others.len() > others_max {
        c.fail(
            item,
            "link_layer",
            format!(
                "a host can have at most {} hardware addresses",
                others_max + 1
            ),
        );
    } else if others.iter().any(|other| other.len() != first.len()) {
        c.fail(
            item,
            "link_layer",
            "all hardware addresses of a host must have the same length",
        );
    } else if others
        .iter()
        .enumerate()
        .any(|(at, other)| other == first || others[..at].contains(other))
    {
        c.fail(
            item,
            "link_layer",
            "contains the same hardware address twice",
        );
    }
}

fn check_settings(c: &mut Checker, item: Item, raw: &v1::Host) {
    options(c, item, raw.options.as_ref());
    check_class_names(c, item, &raw.classes);

    if !raw.inventory.is_empty()
        && let Err(error) = FrontendId::new(&raw.inventory)
    {
        c.fail(item, "inventory", error.to_string());
    }
    if !raw.hostname.is_empty()
        && let Err(reason) = encode_name(&raw.hostname)
    {
        c.fail(item, "hostname", reason.to_string());
    }
    if raw.valid_lifetime_secs != 0 && raw.preferred_lifetime_secs > raw.valid_lifetime_secs {
        c.fail(
            item,
            "preferred_lifetime",
            "must not exceed `valid_lifetime`",
        );
    }
}

/// The host's link, either explicit or inferred from its reservations. `None` without an error means all links.
fn link_of<'n>(
    c: &mut Checker,
    item: Item,
    network: &'n Network,
    raw: &v1::Host,
    fixed: &[Prefix],
) -> Option<&'n Link> {
    if !raw.link.is_empty() {
        let link = network.link_named(&raw.link);
        if link.is_none() {
            c.unknown(
                item,
                "link",
                ("link", &raw.link),
                network.links.iter().map(|link| link.name.as_str()),
            );
        }
        return link;
    }

    if fixed.is_empty() && raw.suffixes.is_empty() {
        return None;
    }

    let pool_link = |prefix| network.link(network.pools_at(prefix).next()?.link);
    let link = fixed
        .iter()
        .find_map(|prefix| pool_link(*prefix).or_else(|| network.link_at(*prefix)));
    if link.is_none() && network.links.len() == 1 {
        return network.links.first();
    }

    if link.is_none() {
        if let Some(address) = fixed.iter().find(|prefix| prefix.is_address()) {
            let hint = format!("correct it, set the host's `link`, or {RENUMBER_HINT}");
            c.fail(
                item,
                "addresses",
                format!("{address} is not on any link or in any pool; {hint}"),
            );
        } else if !raw.suffixes.is_empty() {
            c.fail(
                item,
                "link",
                "a suffix does not identify a link; set the host's `link`",
            );
        }
    }
    link
}

impl Network {
    /// Validates store-managed hosts individually against this network, and fills in their links. Errors use
    /// [`Item::Global`].
    #[must_use]
    pub fn check_hosts<'h>(
        &self,
        hosts: impl IntoIterator<Item = &'h v1::Host>,
    ) -> Vec<Result<Host, Vec<NetworkError>>> {
        let mut c = Checker::new(&self.wire);
        c.dictionary = Dictionary::new(&self.wire.definitions).unwrap_or_default();

        let mut results = Vec::new();
        for raw in hosts {
            if let Err(error) = FrontendId::new(&raw.name) {
                c.fail(Item::Global, "name", error.to_string());
            }
            let host = check(&mut c, Item::Global, self, raw);

            let errors = std::mem::take(&mut c.errors);
            results.push(match host {
                Some(host) if errors.is_empty() => Ok(host),
                _ => Err(errors),
            });
        }
        results
    }

    /// Explains why `prefix` cannot be reserved on `link`, or on all links for `None`.
    #[must_use]
    pub fn reservation_error(&self, link: Option<&Link>, prefix: Prefix) -> Option<String> {
        let special = [(0, 127), (0xfe80 << 112, 10), (0xff << 120, 8)];
        if special
            .into_iter()
            .any(|(bits, len)| Prefix::new(bits, len).is_ok_and(|special| special.overlaps(prefix)))
        {
            return Some(
                "includes link-local, multicast or loopback addresses, which cannot be leased"
                    .to_owned(),
            );
        }

        for pool in self.pools_at(prefix) {
            let Some(link) = link else {
                return Some(format!(
                    "overlaps pool `{}`, although its host has no link",
                    pool.name
                ));
            };
            if pool.link != link.id {
                return Some(format!(
                    "overlaps pool `{}`, which is not on link `{}`",
                    pool.name, link.name
                ));
            }
            if pool.kind != prefix.kind() {
                let leased = if prefix.is_address() {
                    "prefixes"
                } else {
                    "single addresses"
                };
                return Some(format!(
                    "overlaps pool `{}`, which leases {leased}",
                    pool.name
                ));
            }
            if pool.exclude.is_some() && pool.geometry.length_bits() != prefix.len_bits() {
                return Some(format!(
                    "must have the delegated length of pool `{}`, because that pool sets `exclude_length`",
                    pool.name
                ));
            }
            if pool.geometry.length_bits() > prefix.len_bits() + COVERED_BITS_MAX {
                return Some(format!(
                    "covers too many prefixes of pool `{}`; reserve a prefix outside the pool",
                    pool.name
                ));
            }
        }

        if !prefix.is_address() {
            let excluded = self
                .pools_at(prefix)
                .find_map(|pool| pool.exclude?.of(prefix));
            let (covered, at) = self
                .on_link_in(prefix)
                .find(|(on_link, _)| !excluded.is_some_and(|part| part.contains(*on_link)))?;
            return Some(format!(
                "contains the on-link prefix {covered} of link `{}`, which cannot be delegated",
                at.name
            ));
        }

        let link = link?;
        if link
            .prefixes
            .iter()
            .any(|on_link| on_link.bits() == prefix.bits() && on_link.len_bits() < 127)
        {
            return Some("is the subnet-router anycast address of its link".to_owned());
        }

        let fits = self
            .link_at(prefix)
            .map_or(link.prefixes.is_empty(), |at| at.id == link.id);
        (!fits).then(|| {
            format!(
                "is outside the prefixes of link `{}`; correct it, or {RENUMBER_HINT}",
                link.name
            )
        })
    }
}

fn field_of(prefix: Prefix) -> &'static str {
    if prefix.is_address() {
        "addresses"
    } else {
        "prefixes"
    }
}

//! Finds hosts in the store and the network file, and clashes between them.
//!
//! Limitation: a host keyed by DUID does not clash with one keyed by the hardware address inside that DUID.

use crate::machine::outcome::NetworkRefusal;
use crate::machine::tables::{Cluster, HostTable, ReservationTable};
use leasehold_model::host::{Host, HostKey, HostName};
use leasehold_model::network::{Link, Network};
use leasehold_proto::types::Prefix;
use std::collections::BTreeMap;
use std::sync::Arc;

/// By name, the new versions of the store's hosts whose suffixes resolve differently in a new network.
pub type Renumbered = BTreeMap<HostName, Arc<Host>>;

/// Maximum hosts listed when a network is refused.
const CLASHES_MAX: usize = 20;

/// The advice when a new network lacks something that a host needs.
const UNDO: &str = "undo that change, or update the host first";

/// Finds a host by name, in the store or the network file.
pub(crate) fn host_named<'a>(
    cluster: &'a Cluster,
    hosts: &'a HostTable,
    name: &str,
) -> Option<&'a Arc<Host>> {
    hosts
        .named(name)
        .or_else(|| cluster.network.as_ref()?.host_named(name))
}

/// Finds a host by key, in the store or the network file.
pub(crate) fn host_with<'a>(
    cluster: &'a Cluster,
    hosts: &'a HostTable,
    key: &HostKey,
) -> Option<&'a Arc<Host>> {
    hosts
        .with_key(key)
        .or_else(|| cluster.network.as_ref()?.host_by_key(key))
}

/// Describes a key or address conflict between `host` and another host selected by `include`.
pub(super) fn find_clash(
    cluster: &Cluster,
    hosts: &HostTable,
    reservations: &ReservationTable,
    host: &Host,
    include: impl Fn(&Host) -> bool,
) -> Option<String> {
    let describe = |other: &Host| {
        let source = if hosts.named(&other.name).is_some() {
            "store"
        } else {
            "network file"
        };
        format!("host `{}` in the {source}", other.name)
    };

    if let Some(other) = host
        .key
        .variants()
        .filter_map(|key| host_with(cluster, hosts, &key))
        .find(|other| include(other))
    {
        return Some(format!(
            "{} matches the same client: keep only one of the two",
            describe(other)
        ));
    }

    host.fixed
        .iter()
        .flat_map(|prefix| reservations.at(*prefix))
        .find_map(|taken| {
            let other =
                host_with(cluster, hosts, taken.host.as_ref()?).filter(|other| include(other))?;
            Some(format!(
                "{} is already reserved for {}",
                taken.prefix,
                describe(other)
            ))
        })
}

/// Refuses a network whose hosts clash with those of the store.
pub(crate) fn check_file_hosts(
    cluster: &Cluster,
    hosts: &HostTable,
    reservations: &ReservationTable,
    new: &Network,
) -> Result<(), NetworkRefusal> {
    let clashes = new.hosts.iter().filter_map(|host| {
        let duplicate = hosts.named(&host.name).map(|_| {
            "a host with this name already exists in the store: remove one of the two".to_owned()
        });
        let clash = duplicate.or_else(|| {
            let is_in_store =
                |other: &Host| other.answer().is_none() && hosts.named(&other.name).is_some();
            find_clash(cluster, hosts, reservations, host, is_in_store)
        })?;
        Some(format!("host `{}` in the network file: {clash}", host.name))
    });
    refuse(clashes)
}

/// Refuses a network that removes the link or a class of one of the store's hosts, or that does not allow the
/// host's addresses. This looks at every host, so it runs only before a network is proposed. `renumbered` have
/// been checked already.
///
/// # Errors
/// Lists the first such hosts.
pub fn check_store_hosts(
    old: &Network,
    hosts: &[Arc<Host>],
    new: &Network,
    renumbered: &Renumbered,
) -> Result<(), NetworkRefusal> {
    let keeps_classes = old.classes.iter().all(|class| has_class(new, &class.name));
    if keeps_layout(old, new) && keeps_classes {
        return Ok(());
    }

    let unchanged = hosts
        .iter()
        .filter(|host| host.answer().is_none() && !renumbered.contains_key(&host.name));
    refuse(unchanged.filter_map(|host| {
        let missing = missing_for(host, old, new)?;
        Some(format!("host `{}` in the store needs {missing}", host.name))
    }))
}

fn has_class(network: &Network, name: &str) -> bool {
    network.classes.iter().any(|class| class.name == name)
}

/// Whether two networks have the same links and pools, as far as reservations are concerned.
fn keeps_layout(old: &Network, new: &Network) -> bool {
    let keeps_links = old.links.iter().all(|link| {
        new.link_named(&link.name)
            .is_some_and(|new| new.prefixes == link.prefixes)
    });
    let layout = |network: &Network| -> Vec<_> {
        let link = |id| network.link(id).map(|link| link.name.clone());
        network
            .pools
            .iter()
            .map(|pool| (pool.geometry, pool.exclude, link(pool.link)))
            .collect()
    };
    keeps_links && old.links.len() == new.links.len() && layout(old) == layout(new)
}

/// Describes what a host needs that the new network lacks, and what to do about it.
fn missing_for(host: &Host, old: &Network, new: &Network) -> Option<String> {
    let classes = &host.settings().classes;
    if let Some(class) = classes.iter().find(|name| !has_class(new, name)) {
        return Some(format!("class `{class}`: {UNDO}"));
    }

    let name = host.key.link();
    if name.is_empty() {
        return disallowed_address(host, new, None);
    }
    let Some(link) = new.link_named(name) else {
        return Some(format!("link `{name}`: {UNDO}"));
    };

    if let Some(off) = host.fixed.iter().find(|prefix| link.is_off_link(**prefix)) {
        let on_link = old
            .link_named(name)
            .and_then(|link| link.prefixes.iter().find(|p| p.contains(*off)));
        let suffix =
            Prefix::address(off.bits() - on_link.map_or(off.bits() >> 64 << 64, |p| p.bits()));
        return Some(format!(
            "a prefix on link `{name}` that contains {off}: to renumber, first change the host's address \
             to the suffix {suffix}, which follows the link; or apply both prefixes, update the host, \
             and then remove the old prefix"
        ));
    }
    disallowed_address(host, new, Some(link))
}

/// Describes the first of a host's addresses that the new network does not allow it to reserve.
fn disallowed_address(host: &Host, new: &Network, link: Option<&Link>) -> Option<String> {
    host.fixed.iter().find_map(|prefix| {
        let reason = new.reservation_error(link, *prefix)?;
        Some(format!(
            "{prefix}, which in the new configuration {reason}: {UNDO}"
        ))
    })
}

pub(super) fn refuse(reasons: impl Iterator<Item = String>) -> Result<(), NetworkRefusal> {
    let reasons: Vec<String> = reasons.take(CLASHES_MAX).collect();
    if reasons.is_empty() {
        Ok(())
    } else {
        Err(NetworkRefusal::Invalid(reasons))
    }
}

//! Works out where the store's hosts with suffixes move when their links or prefix pools are renumbered.

use super::edit::join_errors;
use super::find::{Renumbered, refuse};
use crate::machine::outcome::NetworkRefusal;
use crate::machine::tables::HostTable;
use leasehold_model::host::Host;
use leasehold_model::network::Network;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use std::sync::Arc;

/// Resolves suffixes against `new`. Refuses the network if a host would become invalid or overlap another.
pub(crate) fn plan(
    hosts: &HostTable,
    old: Option<&Network>,
    new: &Network,
) -> Result<Renumbered, NetworkRefusal> {
    let moving: Vec<v1::Host> = hosts
        .with_suffixes()
        .filter(|host| moves(host, old, new))
        .map(|host| host.as_ref().into())
        .collect();
    if moving.is_empty() {
        return Ok(Renumbered::new());
    }

    let checked = new.check_hosts(&moving);
    refuse(moving.iter().zip(&checked).filter_map(|(raw, checked)| {
        Some(format!(
            "host `{}` in the store: {}",
            raw.name,
            join_errors(checked.as_ref().err()?)
        ))
    }))?;

    let renumbered: Renumbered = checked
        .into_iter()
        .flatten()
        .map(|host| (host.name.clone(), Arc::new(host)))
        .collect();

    check_overlaps(hosts, &renumbered, new)?;
    Ok(renumbered)
}

/// Whether one of a host's suffixes stands for another address in the new network.
fn moves(host: &Host, old: Option<&Network>, new: &Network) -> bool {
    let resolve = |network: &Network, suffix: Prefix| {
        Some(network.resolve_suffix(network.link_named(host.key.link())?, suffix))
    };
    let mut suffixes = host.settings().suffixes.iter();
    suffixes.any(|suffix| old.and_then(|old| resolve(old, *suffix)) != resolve(new, *suffix))
}

/// Refuses a network in which two hosts would overlap after renumbering.
fn check_overlaps(
    hosts: &HostTable,
    renumbered: &Renumbered,
    new: &Network,
) -> Result<(), NetworkRefusal> {
    let all = hosts
        .values()
        .filter(|host| host.answer().is_none())
        .map(|host| renumbered.get(&host.name).unwrap_or(host))
        .chain(&new.hosts);
    let mut reserved: Vec<_> = all
        .flat_map(|host| host.fixed.iter().map(|prefix| (*prefix, &host.name)))
        .collect();
    reserved.sort_unstable();

    let overlapping = reserved
        .iter()
        .zip(reserved.iter().skip(1))
        .filter(|(one, next)| one.0.overlaps(next.0));
    refuse(overlapping.map(|((_, one), (prefix, other))| {
        format!(
            "{prefix} would be reserved for both host `{one}` and host `{other}`: change one of them first"
        )
    }))
}

/// The hosts that move although their suffixes are unchanged, each as `[before, after]`.
pub(crate) fn preview(hosts: &HostTable, old: &Network, new: &Network) -> Vec<[Arc<Host>; 2]> {
    let stored = plan(hosts, Some(old), new).unwrap_or_default();
    let moved = stored.values().chain(&new.hosts).filter_map(|after| {
        let before = hosts
            .named(&after.name)
            .or_else(|| old.host_named(&after.name))?;
        let suffixes = &after.settings().suffixes;
        (!suffixes.is_empty()
            && *suffixes == before.settings().suffixes
            && before.fixed != after.fixed)
            .then(|| [before, after].map(Arc::clone))
    });
    moved.collect()
}

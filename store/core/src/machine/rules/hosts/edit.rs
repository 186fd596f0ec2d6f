//! Adds, changes and removes hosts, in the store and in the network file.
//!
//! Answers to lookups are hosts too, but never keep an operator from making a change. They yield to other hosts here,
//! and the leader removes those that a new network has made invalid.

use super::find::{Renumbered, find_clash, host_named};
use super::transfer::HostWriter;
use crate::machine::format::Format;
use crate::machine::outcome::{Applied, Audience, Outcome};
use leasehold_model::host::{Host, HostEvent, HostKey};
use leasehold_model::lookup::is_for_same_device;
use leasehold_model::network::{Link, Network, NetworkError};
use leasehold_model::session::StoreEvent;
use leasehold_proto::v1::{self, HostChange, HostRefusal, HostResult};
use prost::Message;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum hosts in the store. Every store node and frontend keeps them all in memory.
pub const HOSTS_MAX: usize = 1 << 22;

/// Maximum hosts per command.
pub const HOSTS_PER_COMMAND: usize = 1000;

/// Maximum encoded size of a host. More options would not fit in a Reply.
const BYTES_MAX: usize = 4096;

/// Why a valid host cannot be stored or removed.
#[derive(Debug, thiserror::Error)]
pub(crate) enum EditRefusal {
    #[error("there is no network configuration yet: apply one first")]
    NoNetwork,
    /// The answer to a lookup has the name of an operator's host.
    #[error("host `{0}` already exists")]
    NameTaken(String),
    #[error("host `{0}` already exists: use --replace, or choose another name")]
    NeedsReplace(String),
    #[error("host `{0}` is defined in the network file: change it there")]
    DefinedInFile(String),
    #[error("the store has reached its limit of {HOSTS_MAX} host reservations")]
    TooManyHosts,
    /// Describes the other host that has the same key or address.
    #[error("{0}")]
    Clash(String),
    #[error("there is no host `{0}`")]
    UnknownHost(String),
    #[error("the change names host `{0}` twice: keep only one of the two")]
    Repeated(String),
}

pub(super) fn result(outcome: Result<HostChange, EditRefusal>) -> HostResult {
    match outcome {
        Ok(change) => HostResult {
            change: change.into(),
            ..Default::default()
        },
        Err(why) => HostResult::refused(HostRefusal::Unspecified, why.to_string()),
    }
}

pub(super) fn join_errors(errors: &[NetworkError]) -> String {
    errors
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("; ")
}

/// Adds the store's own limits to the network's check of a host.
pub(super) fn storable(
    raw: &v1::Host,
    checked: Result<Host, Vec<NetworkError>>,
    format: Format,
) -> Result<Host, String> {
    match checked {
        Err(errors) => Err(join_errors(&errors)),
        Ok(_) if raw.encoded_len() > BYTES_MAX => Err(format!(
            "a host reservation is limited to {BYTES_MAX} bytes: move its options to a class"
        )),
        Ok(host) if host.is_roaming() && !format.allows_roaming() => {
            Err("the prefix is not in any pool: set the host's `link`".to_owned())
        }
        Ok(host) => Ok(host),
    }
}

/// Adds hosts to the store, accepting or refusing each independently. With `replace`, a host replaces one of the
/// same name.
pub(crate) fn put_hosts(
    writer: &mut HostWriter<'_>,
    hosts: &[v1::Host],
    replace: bool,
    out: &mut Applied,
) -> Outcome {
    let Some(network) = writer.cluster.active_network().cloned() else {
        let refusal = result(Err(EditRefusal::NoNetwork));
        return Outcome::Hosts(vec![refusal; hosts.len()]);
    };

    let mut results = Vec::with_capacity(hosts.len());
    for (raw, checked) in hosts.iter().zip(network.check_hosts(hosts)) {
        results.push(match storable(raw, checked, writer.cluster.format) {
            Err(why) => HostResult::refused(HostRefusal::Invalid, why),
            Ok(host) => result(put_host(writer, &network, Arc::new(host), replace, out)),
        });
    }
    Outcome::Hosts(results)
}

pub(crate) fn change_answers(
    writer: &mut HostWriter<'_>,
    change: &v1::ChangeAnswers,
    out: &mut Applied,
) -> Outcome {
    for name in &change.remove {
        remove_answer(writer, name, out);
    }
    match put_hosts(writer, &change.put, true, out) {
        Outcome::Hosts(results) => Outcome::Answers(results),
        other => other,
    }
}

fn remove_answer(writer: &mut HostWriter<'_>, name: &str, out: &mut Applied) {
    if writer
        .hosts
        .named(name)
        .is_some_and(|host| host.answer().is_some())
        && let Some(old) = writer.hosts.remove(name)
    {
        withdraw(writer, &old, None, out);
    }
}

/// Removes the answers that have the key or an address of an operator's host.
fn evict_answers(writer: &mut HostWriter<'_>, host: &Host, out: &mut Applied) {
    if host.answer().is_some() || !writer.hosts.has_answers() {
        return;
    }

    let reserved = host
        .fixed
        .iter()
        .flat_map(|prefix| writer.reservations.at(*prefix));
    let keys = host
        .key
        .variants()
        .chain(reserved.filter_map(|reservation| reservation.host.clone()));
    let names: Vec<_> = keys
        .filter_map(|key| Some(writer.hosts.with_key(&key)?.name.clone()))
        .collect();

    for name in names {
        remove_answer(writer, &name, out);
    }
}

/// Removes the answer that a new answer's router has behind a redundant relay. The router would
/// otherwise alternate between the two answers.
fn evict_same_router(writer: &mut HostWriter<'_>, host: &Host, out: &mut Applied) {
    if writer.cluster.format.keeps_subscribers_apart()
        && let Some(alias) = host
            .answer()
            .and_then(|answer| HostKey::from_bytes(&answer.alias))
        && let Some(other) = writer.hosts.with_alias(&alias).cloned()
    {
        remove_answer(writer, &other.name, out);
    }
}

/// Replaces or removes a host, unless it has changed since it was read. The comparison is part of the
/// entry, because the leader cannot see changes that are still in flight.
pub(crate) fn swap_host(
    writer: &mut HostWriter<'_>,
    swap: &v1::SwapHost,
    out: &mut Applied,
) -> Outcome {
    let name = swap
        .expected
        .as_ref()
        .map(|host| host.name.clone())
        .unwrap_or_default();
    let current =
        host_named(writer.cluster, writer.hosts, &name).map(|host| v1::Host::from(&**host));
    if current != swap.expected {
        let why = format!("host `{name}` has changed since it was read: read it again");
        return Outcome::Hosts(vec![HostResult::refused(HostRefusal::Modified, why)]);
    }

    match swap.host {
        Some(_) => put_hosts(writer, swap.host.as_slice(), true, out),
        None => remove_hosts(writer, &[name], out),
    }
}

pub(crate) fn put_host(
    writer: &mut HostWriter<'_>,
    network: &Network,
    host: Arc<Host>,
    replace: bool,
    out: &mut Applied,
) -> Result<HostChange, EditRefusal> {
    let name = &host.name;
    let is_answer = host.answer().is_some();
    let exists = match writer.hosts.named(name) {
        Some(old) if *old == host => return Ok(HostChange::Unchanged),
        Some(old) if is_answer && old.answer().is_none() => {
            return Err(EditRefusal::NameTaken(name.to_string()));
        }
        Some(_) if !replace => {
            return Err(EditRefusal::NeedsReplace(name.to_string()));
        }
        None if network.host_named(name).is_some() => {
            return Err(EditRefusal::DefinedInFile(name.to_string()));
        }
        None if writer.hosts.len() >= HOSTS_MAX => return Err(EditRefusal::TooManyHosts),
        old => old.is_some(),
    };

    let earlier = earlier_answer(writer, &host);
    let is_obstacle = |other: &Host| {
        other.name != *name
            && (is_answer || other.answer().is_none())
            && earlier.as_deref() != Some(other)
    };
    if let Some(clash) = find_clash(
        writer.cluster,
        writer.hosts,
        writer.reservations,
        &host,
        is_obstacle,
    ) {
        return Err(EditRefusal::Clash(clash));
    }

    if exists && let Some(old) = writer.hosts.remove(name) {
        withdraw(writer, &old, Some(&host), out);
    }

    // As with a reservation by MAC address, the device need not wait for its own leases (R10).
    if let Some(old) = earlier.and_then(|old| writer.hosts.remove(&old.name)) {
        out.emit(
            Audience::Everyone,
            StoreEvent::Host(HostEvent::HostRemoved(old.key.clone())),
        );
        writer.end_reservations(&old, Some(&host), out);
    }

    add(writer, host, out);
    Ok(if exists {
        HostChange::Changed
    } else {
        HostChange::Added
    })
}

/// The answer that has a new answer's address under another DUID of the same device.
fn earlier_answer(writer: &HostWriter<'_>, host: &Host) -> Option<Arc<Host>> {
    if !writer.cluster.format.answers_follow_devices() || host.answer().is_none() {
        return None;
    }

    let reserved = host
        .fixed
        .iter()
        .flat_map(|prefix| writer.reservations.at(*prefix));
    let mut others =
        reserved.filter_map(|reservation| writer.hosts.with_key(reservation.host.as_ref()?));
    others
        .find(|other| is_for_same_device(other, host))
        .cloned()
}

pub(super) fn add(writer: &mut HostWriter<'_>, host: Arc<Host>, out: &mut Applied) {
    evict_answers(writer, &host, out);
    evict_same_router(writer, &host, out);
    writer.hosts.add(Arc::clone(&host));
    writer.reserve_for(&host, out);
    out.emit(Audience::Everyone, StoreEvent::Host(HostEvent::Host(host)));
}

pub(crate) fn remove_hosts(
    writer: &mut HostWriter<'_>,
    names: &[String],
    out: &mut Applied,
) -> Outcome {
    if writer.cluster.identity.is_none() {
        return Outcome::NotBootstrapped;
    }

    let results = names
        .iter()
        .map(|name| result(remove_host(writer, name, out)));
    Outcome::Hosts(results.collect())
}

fn remove_host(
    writer: &mut HostWriter<'_>,
    name: &str,
    out: &mut Applied,
) -> Result<HostChange, EditRefusal> {
    match writer.hosts.remove(name) {
        Some(old) => {
            withdraw(writer, &old, None, out);
            Ok(HostChange::Removed)
        }
        None if host_named(writer.cluster, writer.hosts, name).is_some() => {
            Err(EditRefusal::DefinedInFile(name.to_owned()))
        }
        None => Err(EditRefusal::UnknownHost(name.to_owned())),
    }
}

/// Removes a host of the store and ends its reservations, except those that `new` keeps under the same key.
pub(super) fn withdraw(
    writer: &mut HostWriter<'_>,
    old: &Host,
    new: Option<&Host>,
    out: &mut Applied,
) {
    let new = new.filter(|new| new.key == old.key);
    if new.is_none() {
        out.emit(
            Audience::Everyone,
            StoreEvent::Host(HostEvent::HostRemoved(old.key.clone())),
        );
    }
    writer.end_reservations(old, new, out);
}

/// Updates reservations to match a newly applied network file. All old reservations end before new ones start,
/// because an address may move from one host to another.
pub(crate) fn follow_network<'n>(
    writer: &mut HostWriter<'_>,
    old: Option<&Network>,
    new: &Network,
    changed_links: impl Iterator<Item = &'n Link>,
    renumbered: Renumbered,
    out: &mut Applied,
) {
    // Before the first reservation exists, no session can have assigned one under another network.
    if writer.reservations.bounds_max().is_some() {
        writer.reservations.network_changed(writer.cluster.applied);
    }

    for host in old.iter().flat_map(|old| &old.hosts) {
        let kept = new
            .host_by_key(&host.key)
            .filter(|kept| kept.key == host.key);
        writer.end_reservations(host, kept.map(AsRef::as_ref), out);
    }

    for (name, host) in &renumbered {
        if let Some(old) = writer.hosts.remove(name) {
            withdraw(writer, &old, Some(host), out);
        }
    }
    for host in renumbered.into_values() {
        add(writer, host, out);
    }

    for host in &new.hosts {
        evict_answers(writer, host, out);
        writer.reserve_for(host, out);
    }

    follow_identify_by(writer, old, changed_links, out);
}

/// Updates the reservations of the store's hosts on links whose `identify_by` has changed.
fn follow_identify_by<'n>(
    writer: &mut HostWriter<'_>,
    old: Option<&Network>,
    links: impl Iterator<Item = &'n Link>,
    out: &mut Applied,
) {
    let mut reidentified = BTreeSet::new();
    for link in links {
        if old
            .and_then(|old| old.link_named(&link.name))
            .is_some_and(|old| old.identify_by != link.identify_by)
        {
            reidentified.insert(link.name.as_str());
        }
    }

    if !reidentified.is_empty() {
        let hosts = writer
            .hosts
            .after("")
            .filter(|host| reidentified.contains(host.key.link()));
        for host in hosts.cloned().collect::<Vec<_>>() {
            writer.reserve_for(&host, out);
        }
    }
}

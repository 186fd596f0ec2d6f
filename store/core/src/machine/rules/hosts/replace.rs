//! Changes several hosts at once, for renames and exchanges whose single steps would clash.
//!
//! Reservations belong to keys, not names, so a rename does not disturb them. An address that moves to another key
//! waits for its former client as usual (R10).

use super::edit::{EditRefusal, HOSTS_MAX, add, result, storable, withdraw};
use super::find::find_clash;
use super::transfer::HostWriter;
use crate::machine::outcome::{Applied, Outcome};
use leasehold_model::host::{Host, HostClaims};
use leasehold_proto::v1::{self, HostChange, HostRefusal, HostResult};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// The refused items, by their position in [`names`].
type Refusals = BTreeMap<usize, HostResult>;

/// The names of the hosts to put, then those to remove. The results have the same order.
fn names(change: &v1::ReplaceHosts) -> impl Iterator<Item = &String> {
    change
        .put
        .iter()
        .map(|host| &host.name)
        .chain(&change.remove)
}

pub(crate) fn replace_hosts(
    writer: &mut HostWriter<'_>,
    change: &v1::ReplaceHosts,
    out: &mut Applied,
) -> Outcome {
    let hosts = match check(writer, change) {
        Ok(hosts) => hosts,
        Err(refused) => return Outcome::Hosts(HostResult::aborted(names(change).count(), refused)),
    };

    // All old reservations end before new ones start.
    let by_key: BTreeMap<_, _> = hosts.iter().map(|host| (&host.key, host)).collect();
    let mut results = Vec::new();
    for (at, name) in names(change).enumerate() {
        let old = writer.hosts.remove(name);
        if let Some(old) = &old {
            withdraw(writer, old, by_key.get(&old.key).copied(), out);
        }

        let change = match (old, hosts.get(at)) {
            (_, None) => HostChange::Removed,
            (None, _) => HostChange::Added,
            (Some(old), Some(new)) if *old == *new => HostChange::Unchanged,
            _ => HostChange::Changed,
        };
        results.push(result(Ok(change)));
    }

    for host in hosts {
        add(writer, Arc::new(host), out);
    }
    Outcome::Hosts(results)
}

/// Returns the new hosts if the state after the change is valid.
fn check(writer: &HostWriter<'_>, change: &v1::ReplaceHosts) -> Result<Vec<Host>, Refusals> {
    let Some(network) = writer.cluster.active_network() else {
        return Err([(0, result(Err(EditRefusal::NoNetwork)))].into());
    };

    let mut refused = Refusals::new();
    let mut leaving = BTreeSet::new();
    let mut count = writer.hosts.len().saturating_sub(change.remove.len());
    for (at, name) in names(change).enumerate() {
        let is_new = writer.hosts.named(name).is_none();
        count += usize::from(is_new);
        let why = if !leaving.insert(name.as_str()) {
            EditRefusal::Repeated(name.clone())
        } else if network.host_named(name).is_some() {
            EditRefusal::DefinedInFile(name.clone())
        } else if is_new && at >= change.put.len() {
            EditRefusal::UnknownHost(name.clone())
        } else if is_new && count > HOSTS_MAX {
            EditRefusal::TooManyHosts
        } else {
            continue;
        };
        refused.insert(at, result(Err(why)));
    }

    let mut hosts = Vec::new();
    for (at, checked) in network.check_hosts(&change.put).into_iter().enumerate() {
        match storable(&change.put[at], checked, writer.cluster.format) {
            Ok(host) => hosts.push(host),
            Err(why) => {
                refused.insert(at, HostResult::refused(HostRefusal::Invalid, why));
            }
        }
    }
    if !refused.is_empty() {
        return Err(refused);
    }

    let stays = |other: &Host| other.answer().is_none() && !leaving.contains(other.name.as_str());
    let mut earlier = HostClaims::default();
    for (at, host) in hosts.iter().enumerate() {
        let clash = find_clash(
            writer.cluster,
            writer.hosts,
            writer.reservations,
            host,
            stays,
        );
        if let Some(clash) = clash.or_else(|| clash_within(&earlier, host)) {
            refused.insert(at, result(Err(EditRefusal::Clash(clash))));
        } else {
            earlier.add(host);
        }
    }

    if refused.is_empty() {
        Ok(hosts)
    } else {
        Err(refused)
    }
}

fn clash_within(earlier: &HostClaims<'_>, host: &Host) -> Option<String> {
    if let Some(other) = earlier.with_client_of(host).next() {
        return Some(format!(
            "host `{}` matches the same client: keep only one of the two",
            other.name
        ));
    }
    let (prefix, other) = earlier.overlapping(host).next()?;
    Some(format!(
        "{prefix} would also be reserved for host `{}`",
        other.name
    ))
}

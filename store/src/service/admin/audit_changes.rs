//! Says what a request has changed in the hosts or the network, for the subject of its audit record.

use std::collections::BTreeMap;
use std::sync::Arc;

use leasehold_model::host::Host;
use leasehold_model::network::difference;
use leasehold_proto::v1;
use leasehold_store_core::machine::ActiveNetwork;

use super::audit::{flagged, summarize};
use crate::replica::SharedReplica;

/// A host before and after a change.
pub(super) struct HostVersions<'a> {
    pub(super) name: &'a str,
    pub(super) old: Option<Arc<Host>>,
    pub(super) new: Option<Arc<Host>>,
}

pub(super) fn of_host(HostVersions { name, old, new }: &HostVersions<'_>) -> String {
    let (verb, details) = match (old, new) {
        (Some(old), Some(new)) => (
            "changed",
            changed_settings(&v1::Host::from(&**old), &v1::Host::from(&**new)).join(", "),
        ),
        (None, Some(new)) => ("added", summarize(&new.fixed, ToString::to_string)),
        (_, None) => ("removed", String::new()),
    };
    flagged(&format!("{name} {verb}"), !details.is_empty(), &details)
}

fn changed_settings(old: &v1::Host, new: &v1::Host) -> Vec<&'static str> {
    macro_rules! differs {
        ($($field:ident),+) => { $(old.$field != new.$field)||+ };
    }

    let settings = [
        ("MAC address", differs!(link_layer, other_link_layers)),
        ("DUID", differs!(duid)),
        ("IAID", differs!(iaid)),
        (
            "line",
            differs!(interface_id, remote_id, subscriber_id, relay, identify_by),
        ),
        ("addresses or prefixes", differs!(fixed, suffixes)),
        ("link", differs!(link)),
        ("hostname", differs!(hostname)),
        (
            "lifetimes",
            differs!(preferred_lifetime_secs, valid_lifetime_secs),
        ),
        ("classes", differs!(classes)),
        ("options", differs!(options)),
        ("description", differs!(description)),
        ("inventory", differs!(inventory)),
    ];
    let changed = settings.into_iter().filter(|(_, differs)| *differs);
    changed.map(|(label, _)| label).collect()
}

/// `before` was active when the request arrived.
pub(super) fn of_network(
    replica: &SharedReplica,
    before: Option<&ActiveNetwork>,
    answer: &v1::ApplyNetworkAnswer,
    note: &str,
) -> String {
    let subject = match (answer.unchanged, answer.source_changed) {
        (true, true) => "comments or layout changed".to_owned(),
        (true, false) => "no change".to_owned(),
        (false, _) => of_version(replica, before, answer.version),
    };
    flagged(&subject, !subject.contains(note), note)
}

fn of_version(replica: &SharedReplica, before: Option<&ActiveNetwork>, version: u64) -> String {
    let after = {
        let machine = &replica.lock().machine;
        let seen = before.map_or(0, ActiveNetwork::version);
        let since = machine
            .versions()
            .map(|(number, _)| number)
            .filter(|number| *number > seen);

        // What a concurrent request has changed must not be attributed to this one.
        machine.active_network().filter(|_| since.eq([version]))
    };

    let Some(after) = after else {
        return format!("version {version}");
    };
    let before = before.map(ActiveNetwork::as_written).unwrap_or_default();
    let changes = network_changes(&before, &after.as_written());
    format!("version {version}: {}", summarize(&changes, String::clone))
}

fn network_changes(old: &v1::Network, new: &v1::Network) -> Vec<String> {
    let mut changes = Vec::new();
    match (&old.auto, &new.auto) {
        (None, Some(_)) => changes.push("[auto] added".to_owned()),
        (Some(_), None) => changes.push("[auto] removed".to_owned()),
        _ => {}
    }

    macro_rules! compare {
        ($($kind:literal: $list:ident),+) => {
            $(changes.extend(list_changes($kind, &old.$list, &new.$list, |item| &item.name));)+
        };
    }
    compare!("link": links, "pool": pools, "host": hosts, "class": classes, "zone": zones);

    // A pool that moves to another relationship is listed itself.
    let [old_servers, new_servers] =
        [old, new].map(|it| difference::without_lists(it).relationships);
    changes.extend(list_changes(
        "relationship",
        &old_servers,
        &new_servers,
        |it| &it.name,
    ));

    if old.options != new.options {
        changes.push("options changed".to_owned());
    }
    if general_settings(old) != general_settings(new) {
        changes.push("general settings changed".to_owned());
    }
    if changes.is_empty() {
        changes.push("order changed".to_owned());
    }
    changes
}

fn general_settings(network: &v1::Network) -> v1::Network {
    v1::Network {
        version: 0,
        options: None,
        classes: Vec::new(),
        zones: Vec::new(),
        relationships: Vec::new(),
        ..difference::without_lists(network)
    }
}

fn list_changes<T: PartialEq>(
    kind: &str,
    old: &[T],
    new: &[T],
    name: fn(&T) -> &String,
) -> Vec<String> {
    // Most changes leave the start and the end of a long list as they are.
    let same = |(old, new): &(&T, &T)| old == new;
    let start = old.iter().zip(new).take_while(same).count();
    let (old, new) = (&old[start..], &new[start..]);
    let end = old
        .iter()
        .rev()
        .zip(new.iter().rev())
        .take_while(same)
        .count();

    let old = old[..old.len() - end].iter();
    let mut unmatched = BTreeMap::from_iter(old.map(|item| (name(item), item)));

    let mut changes = Vec::new();
    for item in &new[..new.len() - end] {
        let name = name(item);
        match unmatched.remove(name) {
            Some(old) if old == item => {}
            Some(_) => changes.push(format!("{kind} {name} changed")),
            None => changes.push(format!("{kind} {name} added")),
        }
    }

    changes.extend(
        unmatched
            .keys()
            .map(|name| format!("{kind} {name} removed")),
    );
    changes
}

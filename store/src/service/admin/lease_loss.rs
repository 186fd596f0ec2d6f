//! Finds the leases that a change of host reservations would take from their clients.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use leasehold_model::host::{Host, HostKey};
use leasehold_model::identity::Identity;
use leasehold_model::lookup::AnswerKeys;
use leasehold_model::relay_path;
use leasehold_model::search::Identifiers;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::Prefix;
use leasehold_proto::{convert, v1};
use leasehold_store_core::machine::Machine;

/// The active leases that end if `new` replaces `old`: the responsible host and a description of each.
pub(super) fn displaced<'a>(
    machine: &'a Machine,
    old: impl Iterator<Item = &'a Host>,
    new: impl Iterator<Item = &'a Host>,
) -> impl Iterator<Item = (&'a Host, String)> {
    let reservations = |host: &'a Host| host.fixed.iter().map(move |prefix| (*prefix, host));
    let new: BTreeMap<_, _> = new.flat_map(reservations).collect();

    // A new reservation ends the pool leases that it overlaps, unless the lease is exactly its own
    // client's.
    let added = new
        .clone()
        .into_iter()
        .filter(move |(prefix, _)| machine.reservation(*prefix).is_none());
    let from_pools = added.flat_map(move |(prefix, host)| {
        pool_leases_at(machine, prefix)
            .filter(move |lease| lease.prefix != prefix || !is_client_of(machine, &host.key, lease))
            .map(move |lease| (host, lease))
    });

    // A fixed lease ends unless its address stays reserved for the same client.
    let fixed = old
        .flat_map(reservations)
        .filter_map(move |(prefix, host)| {
            let lease = machine.fixed_lease(machine.reservation(prefix)?)?;
            let stays = new
                .get(&prefix)
                .is_some_and(|new| new.key == host.key || is_client_of(machine, &new.key, &lease));
            (!stays).then_some((host, lease))
        });

    fixed
        .chain(from_pools)
        .filter(|(_, lease)| lease.state == LeaseState::Active)
        .map(|(host, lease)| {
            (
                host,
                format!("client {} would lose {}", lease.binding.duid, lease.prefix),
            )
        })
}

/// Returns `false` only if [`displaced`] would find nothing. `new` need not be valid.
pub(super) fn may_displace(machine: &Machine, old: Option<&Host>, new: &v1::Host) -> bool {
    let has_lease = |prefix: &Prefix| {
        machine
            .reservation(*prefix)
            .is_some_and(|r| r.lease.is_some())
    };
    !new.suffixes.is_empty()
        || old.is_some_and(|old| old.fixed.iter().any(has_lease))
        || new
            .fixed
            .iter()
            .flat_map(convert::prefix)
            .any(|at| pool_leases_at(machine, at).next().is_some())
}

fn pool_leases_at(machine: &Machine, prefix: Prefix) -> impl Iterator<Item = Arc<Lease>> {
    let first = machine
        .lease_covering(prefix.bits())
        .map_or(prefix, |lease| lease.prefix.min(prefix));
    machine
        .leases_from(Bound::Included(first))
        .take_while(move |lease| lease.prefix.overlaps(prefix))
}

/// Whether the lease shows that its client matches the key.
pub(super) fn is_client_of(machine: &Machine, key: &HostKey, lease: &Lease) -> bool {
    if answer_key_of(machine, lease).as_ref() == Some(key) {
        return true;
    }

    let path = lease
        .extra
        .as_ref()
        .and_then(|extra| relay_path::parse(extra.relay()?))
        .unwrap_or_default();
    let [
        _,
        interface_id,
        remote_id,
        subscriber_id,
        link_layer,
        duid,
        ..,
    ] = key.fields();

    let client = Identifiers::of_lease(lease);
    let pseudo_duid = pseudo_duid_of(machine, lease).filter(|pseudo| pseudo == duid);
    let identifiers: [(&[u8], &[u8]); 5] = [
        (
            duid,
            pseudo_duid
                .as_deref()
                .unwrap_or(lease.binding.duid.as_bytes()),
        ),
        (interface_id, &path.interface_id),
        (key.relay(), &path.relay),
        (remote_id, &path.remote_id),
        (subscriber_id, &path.subscriber_id),
    ];

    identifiers
        .iter()
        .all(|(wanted, found)| wanted.is_empty() || wanted == found)
        && key.iaid().is_none_or(|iaid| iaid == lease.binding.iaid.0)
        && (link_layer.is_empty()
            || key
                .link_layers()
                .any(|typed| typed.get(2..) == client.mac()))
}

/// The DUID by which a reservation can name the line of a lease.
fn pseudo_duid_of(machine: &Machine, lease: &Lease) -> Option<Vec<u8>> {
    let link = machine.network()?.link(lease.binding.link)?;
    let client = Identity::of(&lease.binding, lease.extra.as_ref());
    let line = link
        .identify_by
        .as_ref()?
        .line_of_lease(client.relay, client.duid)?;
    Some(line.pseudo_duid())
}

/// The key under which a lookup stores the answer for the client of a lease.
fn answer_key_of(machine: &Machine, lease: &Lease) -> Option<HostKey> {
    let link = machine.network()?.link(lease.binding.link)?;
    let client = Identity::of(&lease.binding, lease.extra.as_ref());
    Some(AnswerKeys::of_client(link, client)?.key)
}

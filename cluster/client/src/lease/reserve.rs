//! Turns a lease into a host reservation.

use leasehold_common::bytes::hex;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_config::HostNotation;
use leasehold_model::line::PSEUDO_DUID_TYPE;
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use leasehold_store_formats::lease::ClientLease;
use std::net::Ipv6Addr;

use super::reservation_key::{ReservationKey, key_for};
use crate::StoreAccess;
use crate::hosts::derived_name;

/// Returns the name of the host, and the store's response for it.
pub async fn reserve(
    access: &StoreAccess,
    info: v1::LeaseInfo,
    name: Option<String>,
) -> Result<(String, v1::ChangeHostsAnswer), Failure> {
    let lease = ClientLease::from(&info);
    let record = info.lease.unwrap_or_default();
    if record.state() != v1::LeaseState::Active {
        let message = format!(
            "the lease of {} has ended; add a host reservation instead",
            lease.address
        );
        return Err(Failure::new(ExitKind::Refused, message));
    }

    let ReservationKey { host: new, rival } = key_for(access, &lease, &record).await?;
    let mut expected = existing(access, &lease, lease.duid.clone()).await?;
    if expected.is_none() && new.duid.starts_with(&PSEUDO_DUID_TYPE) {
        expected = existing(access, &lease, hex(&new.duid)).await?;
    }

    let mut host = match expected.clone() {
        Some(old) => old,
        None => v1::Host {
            name: free_name(access, name.clone(), &lease, &new).await?,
            ..new.clone()
        },
    };
    let missing = record
        .prefix
        .filter(|prefix| !host.fixed.contains(prefix) && !host.resolved.contains(prefix));

    if let Some(rival) = rival
        && missing.is_some()
        && host.link_layer.is_empty()
    {
        let message = format!(
            "the router with {} has the same DUID and Interface-Id on another port, and would match this \
             reservation too; reserve by MAC address with `hosts add`, or make the relays send a Remote-Id",
            rival.address
        );
        return Err(Failure::new(ExitKind::Refused, message));
    }

    // A reservation for a port or for all links also serves other clients or links.
    let is_port = host.duid.is_empty() && host.link_layer.is_empty();
    let is_own_line = new.duid.is_empty() && port_of(&host) == port_of(&new);
    let is_shared = host.link.is_empty() || (is_port && !is_own_line);
    if (missing.is_some() && is_shared) || name.is_some_and(|name| name != host.name) {
        let message = format!(
            "the client matches host `{}`; edit that reservation instead",
            host.name
        );
        return Err(Failure::new(ExitKind::Refused, message));
    }

    let Some(prefix) = missing else {
        let unchanged = v1::HostResult {
            change: v1::HostChange::Unchanged.into(),
            ..Default::default()
        };
        return Ok((
            host.name,
            v1::ChangeHostsAnswer {
                results: vec![unchanged],
                waiting: Vec::new(),
            },
        ));
    };

    host.fixed.push(prefix);
    let request = v1::PutHostsRequest {
        hosts: vec![host.clone()],
        replace: false,
        refuse_lease_loss: true,
        expected,
        ..Default::default()
    };
    let response = access
        .call(async |mut store| store.put_hosts(request.clone()).await)
        .await?;

    let names_router = !new.duid.is_empty() && !new.interface_id.is_empty();
    if names_router && host.duid == new.duid && access.is_interactive() {
        output::eprint(
            "warning: another port has the same name and relay address, so the reservation names the router's DUID too, \
             and a replacement router will not inherit it; to avoid that, make the relays send a Remote-Id",
        );
    }
    Ok((host.name, response))
}

fn port_of(host: &v1::Host) -> [&[u8]; 3] {
    [&host.interface_id, &host.remote_id, &host.subscriber_id]
}

/// The reservation that the client matches. A new one would override it, and so take away its addresses and options.
async fn existing(
    access: &StoreAccess,
    lease: &ClientLease,
    duid: String,
) -> Result<Option<v1::Host>, Failure> {
    // In order of precedence.
    let identifiers = [
        ("duid", Some(&duid)),
        ("link_layer", lease.mac.as_ref()),
        ("subscriber_id", lease.subscriber_id.as_ref()),
        ("remote_id", lease.remote_id.as_ref()),
        ("interface_id", lease.interface_id.as_ref()),
    ];

    let mut client = v1::Host::default();
    let mut notation = HostNotation::new(&[]);
    let relay: Option<Ipv6Addr> = lease.relay.as_ref().and_then(|text| text.parse().ok());
    client.relay = relay.map_or(Vec::new(), |relay| relay.octets().to_vec());

    let mut found = Vec::new();
    for (key, text) in identifiers {
        // No reservation can have a value that is invalid or this long.
        let Some(text) =
            text.filter(|text| text.len() < 1000 && notation.set(&mut client, key, text).is_ok())
        else {
            continue;
        };
        let request = v1::SearchRequest {
            text: text.clone(),
            limit: 1000,
            ..Default::default()
        };
        found.extend(
            access
                .call(async |mut store| store.search(request.clone()).await)
                .await?
                .results,
        );
    }

    let fits = |wanted: &[u8], seen: &[u8]| wanted.is_empty() || wanted == seen;
    let hosts = found.into_iter().filter_map(|result| match result.record? {
        Record::Host(info) => info.host,
        _ => None,
    });
    let matching = hosts.filter(|host| {
        // The answer to a lookup cannot be edited, and a reservation overrides it.
        host.answer.is_none()
            && fits(host.link.as_bytes(), lease.link.as_bytes())
            && fits(&host.relay, &client.relay)
            && host.iaid.is_none_or(|iaid| iaid == lease.iaid)
            && fits(&host.duid, &client.duid)
            && (fits(&host.link_layer, &client.link_layer)
                || host.other_link_layers.contains(&client.link_layer))
            && fits(&host.subscriber_id, &client.subscriber_id)
            && fits(&host.remote_id, &client.remote_id)
            && fits(&host.interface_id, &client.interface_id)
    });

    // Prefer a host with a DUID, then one with a hardware address, then one that names the link.
    Ok(matching.min_by_key(|host| {
        (
            host.duid.is_empty(),
            host.link_layer.is_empty(),
            host.link.is_empty(),
        )
    }))
}

/// Clients choose their own names, so those need not be unique.
async fn free_name(
    access: &StoreAccess,
    given: Option<String>,
    lease: &ClientLease,
    host: &v1::Host,
) -> Result<String, Failure> {
    let hostname = lease
        .fqdn
        .as_ref()
        .and_then(|name| name.split('.').next())
        .unwrap_or_default()
        .to_owned();
    let readable = derived_name(&v1::Host {
        hostname,
        link: String::new(),
        ..host.clone()
    });
    let names = if given.is_some() {
        [given, None]
    } else {
        [readable, derived_name(host)]
    };

    for name in names.into_iter().flatten() {
        let request = v1::ListHostsRequest {
            names: vec![name.clone()],
            ..Default::default()
        };
        let listed = access
            .call(async |mut store| store.list_hosts(request.clone()).await)
            .await?;
        if listed.hosts.is_empty() {
            return Ok(name);
        }
    }

    Err(Failure::new(
        ExitKind::Refused,
        "another host has this name; choose a different one",
    ))
}

//! Lists hosts.

use std::collections::BTreeSet;

use clap::Args;
use comfy_table::Table;
use leasehold_client::StoreAccess;
use leasehold_client::hosts::{for_each, notation, waits};
use leasehold_client::json::Wire;
use leasehold_client::model::HostReservation;
use leasehold_client::selectors::{LinkLayer, parse_mac};
use leasehold_client::view::{label, non_empty};
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::table::{dash_if_empty, details, or_dash, table, text};
use leasehold_config::host_cell;
use leasehold_proto::types::Prefix;
use leasehold_proto::{convert, v1};
use leasehold_store_core::machine::HOSTS_PER_COMMAND;
use serde::Serialize;

use crate::options::GlobalOptions;

#[derive(Args, Debug, Default, PartialEq)]
pub(super) struct Filter {
    /// Show only the reservation with this name.
    #[arg(long, value_parser = |name: &str| Ok::<_, String>(name.to_lowercase()))]
    name: Option<String>,
    /// Show only reservations that overlap this address or prefix.
    #[arg(long)]
    address: Option<Prefix>,
    /// Show only reservations on this link.
    #[arg(long)]
    link: Option<String>,
    /// Show only reservations for this MAC address, in any common notation.
    #[arg(long, value_parser = parse_mac)]
    mac: Option<LinkLayer>,
    /// Show only reservations from these sources, separated by commas.
    #[arg(long, value_delimiter = ',', value_parser = v1::HostInfo::SOURCES)]
    source: Vec<String>,
    /// Show only reservations that are waiting to take effect or to end, or are unconfirmed after a restore.
    #[arg(long)]
    waiting: bool,
    /// List at most N reservations and N pending changes [default: no limit].
    #[arg(long, value_name = "N", default_value_t = 0, hide_default_value = true)]
    limit: usize,
}

#[derive(Serialize)]
struct Listing {
    hosts: Vec<HostReservation>,
    waits: Vec<Wire<v1::WaitInfo>>,
}

pub(super) async fn list(
    global: &GlobalOptions,
    access: &StoreAccess,
    filter: &Filter,
) -> Result<String, Failure> {
    let stale = global.stale;
    let notation = notation(access, stale).await?;
    let limit = if filter.limit == 0 {
        usize::MAX
    } else {
        filter.limit
    };

    let mut waits = waits::all(access, stale).await?;
    waits.retain(|wait| {
        filter.name.as_ref().is_none_or(|name| wait.host == *name)
            && filter.address.is_none_or(|at| {
                wait.prefix
                    .iter()
                    .flat_map(convert::prefix)
                    .any(|p| p.overlaps(at))
            })
    });

    // With --waiting, request the hosts that have a wait by name. An empty list of names requests
    // all hosts.
    let chunks: Vec<Vec<String>> = if filter.waiting {
        let names: BTreeSet<String> = waits.iter().map(|wait| wait.host.clone()).collect();
        Vec::from_iter(names)
            .chunks(HOSTS_PER_COMMAND)
            .map(<[_]>::to_vec)
            .collect()
    } else {
        vec![filter.name.as_slice().to_vec()]
    };
    waits.truncate(limit);

    let mut hosts = Vec::new();
    let mut filtered = Ok(());
    for names in chunks {
        let request = v1::ListHostsRequest {
            stale,
            names,
            at: filter.address.map(Into::into),
            from: None,
            sources: filter.source.clone(),
            link: filter.link.clone().unwrap_or_default(),
            mac: filter.mac.clone().map(|mac| mac.0).unwrap_or_default(),
        };
        let visit = |info: v1::HostInfo| {
            let host = HostReservation::new(&notation, info);
            filtered = global.filter.apply([host]).map(|kept| hosts.extend(kept));
            filtered.is_ok() && hosts.len() < limit
        };
        for_each(access, request, visit).await?;
        if filtered.is_err() || hosts.len() >= limit {
            break;
        }
    }
    filtered?;

    if global.output == Output::Table {
        // The names of answers start with `lookup-`, so they would otherwise be listed among the other hosts.
        hosts.sort_by_cached_key(|host| host.client.as_ref().map(|client| client.label.clone()));
    }

    if filter.link.is_some() || filter.mac.is_some() || !filter.source.is_empty() {
        let listed = BTreeSet::from_iter(hosts.iter().flat_map(|host| &host.name));
        waits.retain(|wait| listed.contains(&wait.host));
    }

    global.render(
        &Listing {
            hosts,
            waits: waits.into_iter().map(Wire).collect(),
        },
        format_table,
    )
}

/// Shows the host with this name, or the answer that tables show under it.
pub(super) async fn show(
    global: &GlobalOptions,
    access: &StoreAccess,
    name: &str,
) -> Result<String, Failure> {
    let notation = notation(access, global.stale).await?;
    let mut found = Vec::new();
    let mut request = v1::ListHostsRequest {
        stale: global.stale,
        names: vec![name.to_lowercase()],
        ..Default::default()
    };
    for_each(access, request.clone(), |info| {
        found.push(HostReservation::new(&notation, info));
        false
    })
    .await?;

    if found.is_empty() {
        request.names.clear();
        request.sources.push("lookup".to_owned());
        for_each(access, request, |info| {
            let host = HostReservation::new(&notation, info);
            if host
                .client
                .as_ref()
                .is_some_and(|client| client.label.eq_ignore_ascii_case(name))
            {
                found.push(host);
            }
            found.len() < 2
        })
        .await?;
    }

    global.render(global.selection.only(&found)?, |host| {
        let mut text = details(&rows(&found));
        if !host.options.is_null() {
            text = format!("{text}\n\noptions: {}", host.options);
        }
        text
    })
}

fn format_table(listing: &Listing) -> String {
    let waits: Vec<String> = listing
        .waits
        .iter()
        .map(|Wire(wait)| waits::line(wait))
        .collect();
    format!("{}\n\n{}", format_hosts(&listing.hosts), waits.join("\n"))
}

pub(crate) fn format_hosts(hosts: &[HostReservation]) -> String {
    text(&rows(hosts))
}

fn rows(hosts: &[HostReservation]) -> Table {
    let mut rows = table([
        "host",
        "source",
        "link",
        "identifier",
        "reserved",
        "settings",
        "state",
    ]);

    for host in hosts {
        let identifiers = match &host.client {
            Some(client) => pairs(&[
                ("duid", client.mac.is_none().then(|| client.duid.clone())),
                ("mac", client.mac.clone()),
                cell("interface_id", &client.interface_id),
                cell("remote_id", &client.remote_id),
                cell("subscriber_id", &client.subscriber_id),
            ]),
            None => pairs(&[
                cell("duid", &host.duid),
                ("link_layer", non_empty(&host.macs.join(" "))),
                cell("relay", &host.relay),
                cell("interface_id", &host.interface_id),
                cell("remote_id", &host.remote_id),
                cell("subscriber_id", &host.subscriber_id),
                ("iaid", host.iaid.map(|iaid| iaid.to_string())),
            ]),
        };

        let mut reserved = [&host.addresses[..], &host.prefixes].concat();
        if !host.resolved.is_empty() {
            reserved.push(format!("({})", host.resolved.join(" ")));
        }

        let mut settings = pairs(&[
            cell("identify_by", &host.identify_by),
            cell("hostname", &host.hostname),
            (
                "description",
                host.description.as_ref().map(|text| format!("{text:?}")),
            ),
            cell("preferred_lifetime", &host.preferred_lifetime),
            cell("valid_lifetime", &host.valid_lifetime),
            ("classes", non_empty(&host.classes.join(" "))),
            cell("inventory", &host.inventory),
        ]);
        if !host.options.is_null() {
            settings.push("options".to_owned());
        }

        let name = host
            .client
            .as_ref()
            .map(|client| &client.label)
            .or(host.name.as_ref());
        let names = [name, host.source.as_ref(), host.link.as_ref()].map(or_dash);
        let lists = [identifiers, reserved, settings].map(|parts| dash_if_empty(&parts.join(" ")));
        rows.add_row(
            names
                .into_iter()
                .chain(lists)
                .chain([or_dash(host.state.as_ref().map(label).as_ref())]),
        );
    }
    rows
}

/// `key=value` for each value that is set.
fn pairs(values: &[(&str, Option<String>)]) -> Vec<String> {
    values
        .iter()
        .filter_map(|(key, value)| Some(format!("{key}={}", value.as_ref()?)))
        .collect()
}

/// A key and its value, written as in a CSV file.
fn cell(key: &'static str, text: &Option<String>) -> (&'static str, Option<String>) {
    (
        key,
        text.as_deref().map(|text| host_cell(key, &text.into())),
    )
}

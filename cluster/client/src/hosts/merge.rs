//! Combines the rows of an export that has one row per address into one host per client and link.

use std::collections::{HashMap, VecDeque};

use leasehold_model::network::{Link, Network};
use leasehold_proto::{convert, v1};
use prost::Message;

use super::row::Row;

/// More addresses than a valid host can have.
const COMPARED_MAX: usize = 64;

#[derive(Default)]
pub(super) struct Merger {
    /// In file order. Take them only after the last [`Self::add`].
    pub(super) rows: VecDeque<Row>,
    by_client: HashMap<Vec<u8>, usize>,
}

impl Merger {
    /// Returns the line of the earlier row with which `row` was merged. That row's settings take precedence.
    pub(super) fn add(&mut self, row: Row, network: Option<&Network>) -> Option<usize> {
        let at = *self
            .by_client
            .entry(client(&row.host, network))
            .or_insert(self.rows.len());
        let Some(Row {
            line,
            host,
            given,
            open_columns,
            ..
        }) = self.rows.get_mut(at)
        else {
            self.rows.push_back(row);
            return None;
        };

        given.add_all(row.given);
        open_columns.extend(row.open_columns);
        let later = *row.host;
        for fixed in later.fixed {
            if !host
                .fixed
                .iter()
                .take(COMPARED_MAX)
                .any(|known| *known == fixed)
            {
                host.fixed.push(fixed);
            }
        }
        host.suffixes.extend(later.suffixes);

        for (text, later) in [
            (&mut host.name, later.name),
            (&mut host.hostname, later.hostname),
            (&mut host.description, later.description),
        ] {
            if text.is_empty() {
                *text = later;
            }
        }
        host.options = host.options.take().or(later.options);
        *line
    }
}

/// The link of the first fixed address or prefix that identifies one.
pub(super) fn implied_link<'p, 'n>(
    fixed: impl Iterator<Item = &'p v1::Prefix>,
    network: &'n Network,
) -> Option<&'n Link> {
    let pool_link = |prefix| network.link(network.pools_at(prefix).next()?.link);
    for prefix in fixed.flat_map(convert::prefix) {
        if let Some(link) = pool_link(prefix).or(network.link_at(prefix)) {
            return Some(link);
        }
        // An off-link address stays separate, so that only its own row is refused.
        if network.links.len() == 1 && !prefix.is_address() {
            return network.links.first();
        }
    }
    None
}

/// Bytes that identify a host's client and link.
pub(super) fn client(host: &v1::Host, network: Option<&Network>) -> Vec<u8> {
    let link = match network {
        Some(network) if host.link.is_empty() => implied_link(host.fixed.iter(), network),
        _ => None,
    };
    let link = link.map_or(&host.link, |link| &link.name).clone();

    let v1::Host {
        duid,
        link_layer,
        interface_id,
        remote_id,
        subscriber_id,
        relay,
        iaid,
        ..
    } = host.clone();
    v1::Host {
        link,
        duid,
        link_layer,
        interface_id,
        remote_id,
        subscriber_id,
        relay,
        iaid,
        ..Default::default()
    }
    .encode_to_vec()
}

/// The part of [`client`] that every row for a host has, whichever columns it lacks.
pub(super) fn main_identifier(host: &v1::Host) -> Vec<u8> {
    if host.duid.is_empty() && host.link_layer.is_empty() {
        return [&host.interface_id[..], &host.remote_id, &host.subscriber_id].concat();
    }
    [&host.duid[..], &host.link_layer].concat()
}

/// Whether the [`client`] of a row is that of a stored host, apart from the fields that the row lacks.
pub(super) fn is_part_of(client: &[u8], stored: &[u8]) -> bool {
    // In Protobuf, later fields replace earlier ones.
    let both = v1::Host::decode(&[stored, client].concat()[..]);
    both.is_ok_and(|both| both.encode_to_vec() == stored)
}

//! Reads the links with their usage and state.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::v1;

use crate::health::Snapshot;
use crate::model::Link;
use crate::network::{fetch_part, fetch_version};
use crate::{AdminError, StoreAccess};

/// The selected links, or else all of them, by name. Nodes of an earlier release return all links regardless.
pub async fn fetch(
    access: &StoreAccess,
    stale: bool,
    selection: Option<v1::LinkSelection>,
) -> Result<BTreeMap<String, Link>, AdminError> {
    let is_part = selection.is_some();
    let fetched = match selection {
        Some(selection) => fetch_part(access, selection, stale).await,
        None => fetch_version(access, 0, stale).await,
    };
    let network = match fetched {
        Err(AdminError::NotFound { .. }) => v1::Network::default(),
        network => network?,
    };
    if network.links.is_empty() {
        return Ok(BTreeMap::new());
    }

    let mut pools = v1::ListPoolsRequest {
        stale,
        ..Default::default()
    };
    if is_part {
        let names = Vec::from_iter(network.links.iter().map(|link| link.name.as_str()));
        pools.link = names.join(",");
    }

    let cluster = Snapshot::fetch_with(access, pools).await?;
    Ok(Link::all(
        &network,
        &cluster.status,
        &cluster.frontends,
        &cluster.pools,
    ))
}

/// Those of the comma-separated links that exist, by name.
pub async fn fetch_named(
    access: &StoreAccess,
    stale: bool,
    names: &str,
) -> Result<BTreeMap<String, Link>, AdminError> {
    let names = names.to_lowercase();
    let names = BTreeSet::from_iter(names.split(','));
    let selection = v1::LinkSelection {
        names: names.iter().map(ToString::to_string).collect(),
        ..Default::default()
    };

    let mut links = fetch(access, stale, Some(selection)).await?;
    links.retain(|name, _| names.contains(name.as_str()));
    Ok(links)
}

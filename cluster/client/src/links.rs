//! Reads the links with their usage and state.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_proto::v1;

use crate::health::Snapshot;
use crate::model::Link;
use crate::network::{fetch_part, fetch_version};
use crate::{AdminError, StoreAccess};

/// At least the selected links, or else all of them, by name.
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
    let selection = named(names);
    let wanted = BTreeSet::from_iter(selection.names.clone());

    let mut links = fetch(access, stale, Some(selection)).await?;
    links.retain(|name, _| wanted.contains(name));
    Ok(links)
}

/// Fails unless all of the comma-separated links exist.
pub async fn require(access: &StoreAccess, stale: bool, names: &str) -> Result<(), AdminError> {
    let selection = named(names);
    let network = fetch_part(access, selection.clone(), stale).await?;

    let known: BTreeSet<&String> = network.links.iter().map(|link| &link.name).collect();
    match selection.names.iter().find(|name| !known.contains(name)) {
        Some(name) => Err(AdminError::NotFound {
            message: format!("there is no link `{name}`; see `leasehold links`"),
        }),
        None => Ok(()),
    }
}

fn named(names: &str) -> v1::LinkSelection {
    v1::LinkSelection {
        names: names
            .split(',')
            .map(|name| name.trim().to_lowercase())
            .collect(),
        ..Default::default()
    }
}

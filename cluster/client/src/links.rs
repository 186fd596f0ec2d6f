//! Reads the links with their usage and state.

use std::collections::BTreeMap;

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

/// Selects links by name, in any case.
pub fn named<'a>(names: impl IntoIterator<Item = &'a str>) -> v1::LinkSelection {
    v1::LinkSelection {
        names: names.into_iter().map(str::to_lowercase).collect(),
        ..Default::default()
    }
}

//! Reads the links with their usage and state.

use std::collections::BTreeMap;

use leasehold_proto::v1;

use crate::health::Snapshot;
use crate::model::Link;
use crate::network::fetch_version;
use crate::{AdminError, StoreAccess};

/// The link with this name, or else all links, by name.
pub async fn fetch(
    access: &StoreAccess,
    stale: bool,
    name: Option<&str>,
) -> Result<BTreeMap<String, Link>, AdminError> {
    let mut network = match fetch_version(access, 0, stale).await {
        Err(AdminError::NotFound { .. }) => v1::Network::default(),
        network => network?,
    };
    network
        .links
        .retain(|link| name.is_none_or(|name| link.name.eq_ignore_ascii_case(name)));

    let pools = v1::ListPoolsRequest {
        stale,
        link: name.unwrap_or_default().to_owned(),
        ..Default::default()
    };
    let cluster = Snapshot::fetch_with(access, pools).await?;
    Ok(Link::all(
        &network,
        &cluster.status,
        &cluster.frontends,
        &cluster.pools,
    ))
}

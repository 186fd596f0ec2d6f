//! Reads the links with their usage and state.

use std::collections::BTreeMap;

use leasehold_proto::v1;

use crate::health::Snapshot;
use crate::model::Link;
use crate::network::fetch_version;
use crate::{AdminError, StoreAccess};

/// All links, by name.
pub async fn fetch(
    access: &StoreAccess,
    stale: bool,
) -> Result<BTreeMap<String, Link>, AdminError> {
    let network = match fetch_version(access, 0, stale).await {
        Err(AdminError::NotFound { .. }) => v1::Network::default(),
        network => network?,
    };

    let cluster = Snapshot::fetch(access, stale).await?;
    Ok(Link::all(
        &network,
        &cluster.status,
        &cluster.frontends,
        &cluster.pools,
    ))
}

//! Reads hosts chunk by chunk, and converts them to resources.

use leasehold_common::exit::Failure;
use leasehold_common::progress::Counter;
use leasehold_config::HostNotation;
use leasehold_proto::v1;

use super::notation;
use crate::model::HostReservation;
use crate::{AdminError, StoreAccess};

/// Calls `visit` for each host until it returns false.
pub async fn for_each(
    access: &StoreAccess,
    mut request: v1::ListHostsRequest,
    mut visit: impl FnMut(v1::HostInfo) -> bool,
) -> Result<(), AdminError> {
    let counter = Counter::new("hosts read");
    let mut read = 0;
    loop {
        let chunk = access
            .call(async |mut store| store.list_hosts(request.clone()).await)
            .await?;
        read += chunk.hosts.len() as u64;
        if access.is_interactive() {
            counter.set(read);
        }

        for info in chunk.hosts {
            if !visit(info) {
                return Ok(());
            }
        }

        if chunk.next.is_none() {
            return Ok(());
        }
        request.from = chunk.next;
    }
}

/// Converts the store's hosts. The network is fetched only if its option definitions are needed.
pub async fn resources(
    access: &StoreAccess,
    stale: bool,
    found: Vec<v1::HostInfo>,
) -> Result<Vec<HostReservation>, Failure> {
    let mut hosts = found.iter().flat_map(|info| &info.host);
    let notation = if hosts.any(|host| host.options.is_some()) {
        notation(access, stale).await?
    } else {
        HostNotation::new(&[])
    };

    Ok(found
        .into_iter()
        .map(|info| HostReservation::new(&notation, info))
        .collect())
}

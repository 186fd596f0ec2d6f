//! Reads hosts chunk by chunk.

use leasehold_common::progress::Counter;
use leasehold_proto::v1;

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
            if request.selects(&info) && !visit(info) {
                return Ok(());
            }
        }

        if chunk.next.is_none() {
            return Ok(());
        }
        request.from = chunk.next;
    }
}

//! Paginated lease listings at a single revision.

use std::sync::Arc;

use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Caller;
use prost::Message;
use tonic::Status;

use super::listing::collect;
use super::{AdminService, view};

const PAGE_DEFAULT: usize = 1000;
const PAGE_MAX: usize = 10_000;
/// Size at which a page ends, since gRPC libraries accept 4 MiB by default.
const PAGE_BYTES: usize = 3 << 20;

impl AdminService {
    pub(super) async fn page(
        &self,
        request: v1::PageLeasesRequest,
        caller: Caller,
    ) -> Result<v1::PageLeasesAnswer, Status> {
        // Later pages come from the cached list, even if this node has lost leadership. A caller that had to reconnect
        // may reach a follower without the list, which sends it back to the leader.
        let selection = request.selection.unwrap_or_default();
        let cached = self.lists.find(&request.page_token);
        self.ensure_current(cached.is_ok() || selection.stale)
            .await?;

        let (id, list, from) = if request.page_token.is_empty() {
            let _guard = self.lists.collecting.lock().await;
            let list = collect(&self.replica, &selection).await?;
            (None, Arc::new(list), 0)
        } else {
            let (id, list, from) = cached?;
            (Some(id), list, from)
        };

        let size = if request.page_size == 0 {
            PAGE_DEFAULT
        } else {
            PAGE_MAX.min(request.page_size as usize)
        };

        let mut leases = Vec::new();
        let mut bytes = 0;
        for chunk in list.leases[from..list.leases.len().min(from + size)].chunks(PAGE_DEFAULT) {
            let replica = self.replica.lock();
            for lease in chunk {
                if bytes < PAGE_BYTES {
                    let info = v1::LeaseInfo {
                        cluster_time_ms: list.cluster_time_ms,
                        unix_ms: list.unix_ms,
                        ..view::lease(&replica, &lease.unpack())
                    };
                    bytes += info.encoded_len();
                    leases.push(info);
                }
            }
        }

        let next = from + leases.len();
        let total = list.leases.len();
        let revision = Some(list.revision);
        let mut next_page_token = Vec::new();
        if next < total {
            let id = id.map_or_else(|| self.lists.insert(list, caller), Ok)?;
            next_page_token = [id.to_be_bytes(), (next as u64).to_be_bytes()].concat();
        } else if let Some(id) = id {
            self.lists.mark_read(id);
        }

        Ok(v1::PageLeasesAnswer {
            leases,
            revision,
            total: total as u64,
            next_page_token,
        })
    }
}

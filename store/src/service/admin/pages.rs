//! Paginated lease listings at a single revision.

use super::super::replica::lock;
use super::listing::{List, collect};
use super::{AdminService, view};
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Caller;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

const PAGE_DEFAULT: usize = 1000;
const PAGE_MAX: usize = 10_000;
/// Size at which a page ends, since gRPC libraries accept 4 MiB by default.
const PAGE_BYTES: usize = 3 << 20;
/// Maximum number of cached lists. Each expires `LIST_TTL` after its last use.
const LISTS_MAX: usize = 32;
const LIST_TTL: Duration = Duration::from_secs(60);
/// Beyond this many lists, a caller loses its oldest, so that it cannot crowd out other callers.
const LISTS_PER_CALLER_MAX: usize = 4;

struct CachedList {
    caller: Caller,
    list: Arc<List>,
    until: Instant,
    /// The last page has been sent. The list is kept only in case that response was lost.
    is_read: bool,
}

/// The lists being paginated, by random ID.
#[derive(Default)]
pub(in crate::service) struct Lists {
    cached: Mutex<BTreeMap<u64, CachedList>>,
    /// Held while a list is collected.
    collecting: tokio::sync::Mutex<()>,
}

impl Lists {
    fn all(&self) -> MutexGuard<'_, BTreeMap<u64, CachedList>> {
        self.cached.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn insert(self: &Arc<Self>, list: Arc<List>, caller: Caller) -> Result<u64, Status> {
        let id = getrandom::u64().map_err(|error| Status::internal(error.to_string()))?;
        let mut all = self.all();
        let own = all.iter().filter(|(_, cached)| cached.caller == caller);
        if own.clone().count() >= LISTS_PER_CALLER_MAX
            && let Some(oldest) =
                own.min_by_key(|(_, cached)| (!cached.is_read, cached.until)).map(|(id, _)| *id)
        {
            all.remove(&oldest);
        }
        if all.len() >= LISTS_MAX {
            all.retain(|_, cached| !cached.is_read);
        }
        if all.len() >= LISTS_MAX {
            return Err(Status::resource_exhausted(format!(
                "this node already has {LISTS_MAX} lease listings in progress: try again in a minute"
            )));
        }
        all.insert(id, CachedList { caller, list, until: Instant::now() + LIST_TTL, is_read: false });
        let lists = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(until) = lists.upgrade().and_then(|lists| lists.check_expiry(id)) {
                sleep_until(until).await;
            }
        });
        Ok(id)
    }

    /// Returns a list's expiry time, or removes the list if it has expired.
    fn check_expiry(&self, id: u64) -> Option<Instant> {
        let mut all = self.all();
        let until = Some(all.get(&id)?.until).filter(|until| *until > Instant::now());
        if until.is_none() {
            all.remove(&id);
        }
        until
    }

    /// Resolves a page token to the list's ID, the list and an offset.
    fn find(&self, token: &[u8]) -> Result<(u64, Arc<List>, usize), Status> {
        let bad = || {
            Status::invalid_argument(
                "invalid `page_token`: pass the `next_page_token` of the previous response",
            )
        };
        let (id, from) = token.split_first_chunk().ok_or_else(bad)?;
        let (id, from) = (u64::from_be_bytes(*id), u64::from_be_bytes(from.try_into().map_err(|_| bad())?));
        let mut all = self.all();
        let cached = all.get_mut(&id).ok_or_else(|| {
            Status::out_of_range(
                "`page_token` has expired: it is from another node, was unused for a minute, or you \
                 started too many other listings. Restart from the first page",
            )
        })?;
        cached.until = Instant::now() + LIST_TTL;
        let from =
            usize::try_from(from).ok().filter(|from| *from <= cached.list.leases.len()).ok_or_else(bad)?;
        Ok((id, Arc::clone(&cached.list), from))
    }
}

impl AdminService {
    pub(super) async fn page(
        &self,
        request: v1::PageLeasesRequest,
        caller: Caller,
    ) -> Result<v1::PageLeasesAnswer, Status> {
        // Later pages come from the cached list, even if this node has lost leadership.
        let is_continuation = !request.page_token.is_empty();
        self.ensure_current(
            is_continuation || request.selection.as_ref().is_some_and(|selection| selection.stale),
        )
        .await?;
        let (id, list, from) = if request.page_token.is_empty() {
            let _guard = self.lists.collecting.lock().await;
            (None, Arc::new(collect(&self.replica, &request.selection.unwrap_or_default()).await?), 0)
        } else {
            self.lists.find(&request.page_token).map(|(id, list, from)| (Some(id), list, from))?
        };
        let size =
            if request.page_size == 0 { PAGE_DEFAULT } else { PAGE_MAX.min(request.page_size as usize) };
        let (mut leases, mut bytes) = (Vec::new(), 0);
        for chunk in list.leases[from..list.leases.len().min(from + size)].chunks(PAGE_DEFAULT) {
            let replica = lock(&self.replica);
            for lease in chunk {
                if bytes < PAGE_BYTES {
                    let info = v1::LeaseInfo {
                        cluster_time_ms: list.cluster_time_ms,
                        ..view::lease(&replica, lease)
                    };
                    bytes += info.encoded_len();
                    leases.push(info);
                }
            }
        }
        let (next, total, revision) = (from + leases.len(), list.leases.len(), Some(list.revision));
        let mut next_page_token = Vec::new();
        if next < total {
            let id = id.map_or_else(|| self.lists.insert(list, caller), Ok)?;
            next_page_token = [id.to_be_bytes(), (next as u64).to_be_bytes()].concat();
        } else if let Some(id) = id {
            self.lists.all().entry(id).and_modify(|cached| cached.is_read = true);
        }
        Ok(v1::PageLeasesAnswer { leases, revision, total: total as u64, next_page_token })
    }
}

//! Leases in pages, all at one revision.

use super::super::replica::lock;
use super::collecting::{List, collect};
use super::{AdminService, view};
use leasehold_proto::identity::Caller;
use leasehold_proto::v1;
use prost::Message;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

const PAGE_USUAL: usize = 1000;
const PAGE_MAX: usize = 10_000;
/// A page ends at this many octets, since gRPC libraries accept 4 MiB by default.
const PAGE_OCTETS: usize = 3 << 20;
/// The most lists that a node keeps, and for how long after their last page.
const LISTS_MAX: usize = 32;
const KEPT_FOR: Duration = Duration::from_secs(60);
/// A caller that begins more lists than this loses its oldest, so that it cannot take the places of others.
const LISTS_OF_ONE_MAX: usize = 4;

struct Kept {
    caller: Caller,
    list: Arc<List>,
    until: Instant,
    /// Its last page was sent. It is kept only in case that answer was lost.
    is_read: bool,
}

/// The lists that callers are reading, by a random number.
#[derive(Default)]
pub(in crate::service) struct Lists {
    kept: Mutex<BTreeMap<u64, Kept>>,
    /// Held while a list is collected.
    collecting: tokio::sync::Mutex<()>,
}

impl Lists {
    fn all(&self) -> MutexGuard<'_, BTreeMap<u64, Kept>> {
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn keep(self: &Arc<Self>, list: Arc<List>, caller: Caller) -> Result<u64, Status> {
        let id = getrandom::u64().map_err(|error| Status::internal(error.to_string()))?;
        let mut all = self.all();
        let own = all.iter().filter(|(_, kept)| kept.caller == caller);
        if own.clone().count() >= LISTS_OF_ONE_MAX
            && let Some(oldest) = own.min_by_key(|(_, kept)| (!kept.is_read, kept.until)).map(|(id, _)| *id)
        {
            all.remove(&oldest);
        }
        if all.len() >= LISTS_MAX {
            all.retain(|_, kept| !kept.is_read);
        }
        if all.len() >= LISTS_MAX {
            return Err(Status::resource_exhausted(format!(
                "this node already has {LISTS_MAX} lease listings in progress: try again in a minute"
            )));
        }
        all.insert(id, Kept { caller, list, until: Instant::now() + KEPT_FOR, is_read: false });
        let lists = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(until) = lists.upgrade().and_then(|lists| lists.kept_until(id)) {
                sleep_until(until).await;
            }
        });
        Ok(id)
    }

    /// Drops a list if its time is over.
    fn kept_until(&self, id: u64) -> Option<Instant> {
        let mut all = self.all();
        let until = Some(all.get(&id)?.until).filter(|until| *until > Instant::now());
        if until.is_none() {
            all.remove(&id);
        }
        until
    }

    /// The number of the list that a token names, the list, and the place in it.
    fn find(&self, token: &[u8]) -> Result<(u64, Arc<List>, usize), Status> {
        let bad = || {
            Status::invalid_argument(
                "invalid `page_token`: pass the `next_page_token` of the previous response",
            )
        };
        let (id, from) = token.split_first_chunk().ok_or_else(bad)?;
        let (id, from) = (u64::from_be_bytes(*id), u64::from_be_bytes(from.try_into().map_err(|_| bad())?));
        let mut all = self.all();
        let kept = all.get_mut(&id).ok_or_else(|| {
            Status::out_of_range(
                "`page_token` has expired: it is from another node, was unused for a minute, or you \
                 started too many other listings. Restart from the first page",
            )
        })?;
        kept.until = Instant::now() + KEPT_FOR;
        let from =
            usize::try_from(from).ok().filter(|from| *from <= kept.list.leases.len()).ok_or_else(bad)?;
        Ok((id, Arc::clone(&kept.list), from))
    }
}

impl AdminService {
    pub(super) async fn page(
        &self,
        request: v1::PageLeasesRequest,
        caller: Caller,
    ) -> Result<v1::PageLeasesAnswer, Status> {
        // Later pages come from the list that this node keeps, also if it leads no more.
        let is_later = !request.page_token.is_empty();
        self.be_current(is_later || request.selection.as_ref().is_some_and(|which| which.stale)).await?;
        let (id, list, from) = if request.page_token.is_empty() {
            let _alone = self.lists.collecting.lock().await;
            (None, Arc::new(collect(&self.replica, &request.selection.unwrap_or_default()).await?), 0)
        } else {
            self.lists.find(&request.page_token).map(|(id, list, from)| (Some(id), list, from))?
        };
        let size = if request.page_size == 0 { PAGE_USUAL } else { PAGE_MAX.min(request.page_size as usize) };
        let (mut leases, mut octets) = (Vec::new(), 0);
        for piece in list.leases[from..list.leases.len().min(from + size)].chunks(PAGE_USUAL) {
            let replica = lock(&self.replica);
            for lease in piece {
                if octets < PAGE_OCTETS {
                    let info = v1::LeaseInfo {
                        cluster_time_ms: list.cluster_time_ms,
                        ..view::lease(&replica, lease)
                    };
                    octets += info.encoded_len();
                    leases.push(info);
                }
            }
        }
        let (next, total, revision) = (from + leases.len(), list.leases.len(), Some(list.revision));
        let mut next_page_token = Vec::new();
        if next < total {
            let id = id.map_or_else(|| self.lists.keep(list, caller), Ok)?;
            next_page_token = [id.to_be_bytes(), (next as u64).to_be_bytes()].concat();
        } else if let Some(id) = id {
            self.lists.all().entry(id).and_modify(|kept| kept.is_read = true);
        }
        Ok(v1::PageLeasesAnswer { leases, revision, total: total as u64, next_page_token })
    }
}

//! Collects leases at a single revision while holding the lock only briefly, and caches them for pagination.
//!
//! Leases are read in chunks while the replica tracks which ones change. Those are then reread in one step.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Caller;
use leasehold_store_core::machine::SharedLease;
use parking_lot::Mutex;
use tokio::time::{Instant, sleep_until};
use tonic::Status;

use super::scan::{Filter, SCAN_LIMIT, Scan};
use super::view;
use crate::replica::SharedReplica;

/// Leases in prefix order. Each costs only a reference, until the state machine changes its page.
pub(super) struct List {
    pub(super) leases: Vec<SharedLease>,
    pub(super) revision: v1::Revision,
    pub(super) cluster_time_ms: u64,
    pub(super) unix_ms: u64,
}

/// Stops the replica's tracking of changed leases on drop. Only one may exist at a time.
struct TrackingGuard<'r>(&'r SharedReplica);

impl Drop for TrackingGuard<'_> {
    fn drop(&mut self) {
        self.0.lock().changed_leases = None;
    }
}

/// Must not be called concurrently.
pub(super) async fn collect(
    replica: &SharedReplica,
    selection: &v1::ListLeasesRequest,
) -> Result<List, Status> {
    let mut scan = Scan::new(Filter::of(selection, &replica.lock().machine)?);
    let limit = scan.filter.limit;

    let _guard = TrackingGuard(replica);
    replica.lock().changed_leases = Some(BTreeSet::new());

    let mut leases = Vec::new();
    loop {
        {
            let replica = replica.lock();
            scan.read_chunk(&replica, SCAN_LIMIT, |lease| {
                leases.push(replica.machine.share(lease))
            });
        }
        // Read past the limit, since some leases may no longer match by the end.
        if scan.is_finished() || leases.len() >= limit.saturating_add(SCAN_LIMIT) {
            break;
        }
        tokio::task::yield_now().await;
    }

    let (changed, mut list) = {
        let mut replica = replica.lock();
        let changed = replica.changed_leases.take().ok_or_else(|| {
            Status::unavailable("this node reloaded its state during the request")
        })?;
        let machine = &replica.machine;
        let mut reread = Vec::new();
        for prefix in changed
            .iter()
            .take_while(|prefix| scan.has_passed(**prefix))
        {
            let fixed = machine
                .reservation(*prefix)
                .and_then(|reserved| machine.fixed_lease(reserved));
            if let Some(lease) = fixed.or_else(|| machine.lease(*prefix))
                && scan.filter.matches(&lease, machine)
            {
                reread.push(machine.share(lease));
            }
        }

        let (cluster_time_ms, unix_ms) = view::now(&replica);
        let list = List {
            leases: reread,
            revision: replica.revision(),
            cluster_time_ms,
            unix_ms,
        };
        (changed, list)
    };

    if !changed.is_empty() {
        leases.retain(|lease| !changed.contains(&lease.prefix()));
        leases.append(&mut list.leases);
        // The sort only has to merge two sorted runs.
        leases.sort_by_key(SharedLease::prefix);
    }
    leases.truncate(limit);
    Ok(List { leases, ..list })
}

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
pub(crate) struct Lists {
    cached: Mutex<BTreeMap<u64, CachedList>>,
    /// Held while a list is collected.
    pub(super) collecting: tokio::sync::Mutex<()>,
}

impl Lists {
    pub(super) fn insert(self: &Arc<Self>, list: Arc<List>, caller: Caller) -> Result<u64, Status> {
        let id = getrandom::u64().map_err(|error| Status::internal(error.to_string()))?;

        let mut all = self.cached.lock();
        let own = all.iter().filter(|(_, cached)| cached.caller == caller);
        if own.clone().count() >= LISTS_PER_CALLER_MAX
            && let Some(oldest) = own
                .min_by_key(|(_, cached)| (!cached.is_read, cached.until))
                .map(|(id, _)| *id)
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

        all.insert(
            id,
            CachedList {
                caller,
                list,
                until: Instant::now() + LIST_TTL,
                is_read: false,
            },
        );

        let lists = Arc::downgrade(self);
        tokio::spawn(async move {
            while let Some(until) = lists.upgrade().and_then(|lists| lists.check_expiry(id)) {
                sleep_until(until).await;
            }
        });
        Ok(id)
    }

    pub(super) fn mark_read(&self, id: u64) {
        self.cached
            .lock()
            .entry(id)
            .and_modify(|cached| cached.is_read = true);
    }

    /// Returns a list's expiry time, or removes the list if it has expired.
    fn check_expiry(&self, id: u64) -> Option<Instant> {
        let mut all = self.cached.lock();
        let until = Some(all.get(&id)?.until).filter(|until| *until > Instant::now());
        if until.is_none() {
            all.remove(&id);
        }
        until
    }

    /// Resolves a page token to the list's ID, the list and an offset.
    pub(super) fn find(&self, token: &[u8]) -> Result<(u64, Arc<List>, usize), Status> {
        let bad = || {
            Status::invalid_argument(
                "invalid `page_token`: pass the `next_page_token` of the previous response",
            )
        };
        let (id, from) = token.split_first_chunk().ok_or_else(bad)?;
        let id = u64::from_be_bytes(*id);
        let from = u64::from_be_bytes(from.try_into().map_err(|_| bad())?);

        let mut all = self.cached.lock();
        let cached = all.get_mut(&id).ok_or_else(|| {
            Status::out_of_range(
                "`page_token` has expired: it is from another node, was unused for a minute, or you \
                 started too many other listings. Restart from the first page",
            )
        })?;
        cached.until = Instant::now() + LIST_TTL;
        let from = usize::try_from(from)
            .ok()
            .filter(|from| *from <= cached.list.leases.len())
            .ok_or_else(bad)?;
        Ok((id, Arc::clone(&cached.list), from))
    }
}

//! Finds, counts and lists leases, in chunks so that the lock is held only briefly.
//!
//! A list is not a consistent snapshot. Each chunk is current when it is read, and none is older than the call.

use std::collections::VecDeque;
use std::net::Ipv6Addr;

use futures::stream::{self, Stream};
use leasehold_proto::types::Prefix;
use leasehold_proto::{convert, v1};
use leasehold_store_core::machine::RecordKey;
use tonic::Status;

use super::scan::{Filter, SCAN_LIMIT, lease_covering};
use super::{AdminService, view};
use crate::replica::{RecordsGuard, SharedReplica, lock};
use crate::search::{Record, leases_above, table_starts};

impl AdminService {
    /// The lease that covers an address.
    pub(super) async fn find(&self, request: &v1::FindLeaseRequest) -> Result<v1::LeaseInfo, Status> {
        let address = convert::address(&request.address, "address")
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.ensure_current(request.stale).await?;
        let replica = lock(&self.replica);
        let _records = replica.keep_records()?;
        let lease = lease_covering(&replica.machine, address).ok_or_else(|| {
            let address = Ipv6Addr::from_bits(address);
            Status::not_found(format!(
                "there is no record of {address}: it was never leased, or its record has been deleted"
            ))
        })?;
        Ok(view::lease(&replica, &lease))
    }
}

/// Counts the matching leases whose clients accepted Reconfigure (SV-401).
pub(super) async fn count_reconfigurable(replica: &SharedReplica, filter: &Filter) -> u64 {
    let mut count = 0;
    let mut after = None;
    loop {
        let last = {
            let replica = lock(replica);
            let mut last: Option<Prefix> = None;
            for (prefix, lease) in leases_above(&replica.machine, after).take(SCAN_LIMIT) {
                last = Some(prefix);
                let Some(lease) = &lease else { continue };
                let accepts = lease.extra.as_ref().is_some_and(|extra| extra.reconfigure());
                count += u64::from(accepts && filter.matches(lease, &replica.machine));
            }
            last
        };
        let Some(last) = last else { return count };
        after = Some(last);
        tokio::task::yield_now().await;
    }
}

/// The state of a list that is being sent.
struct Listing {
    replica: SharedReplica,
    _records: RecordsGuard,
    filter: Filter,
    /// `None` at the end.
    after: Option<RecordKey>,
    ready: VecDeque<v1::LeaseInfo>,
}

/// Streams the matching leases in prefix order.
pub(super) fn stream(
    replica: SharedReplica,
    records: RecordsGuard,
    filter: Filter,
) -> impl Stream<Item = Result<v1::LeaseInfo, Status>> + Send {
    let start = filter.after.map(RecordKey::Lease).max(Some(table_starts()[0]));
    let listing = Listing { replica, _records: records, filter, after: start, ready: VecDeque::new() };
    stream::unfold(listing, |mut listing| async move {
        // Each iteration advances the scan, so the loop ends.
        while listing.ready.is_empty()
            && let Some(after) = listing.after
        {
            listing.read_chunk(after);
            tokio::task::yield_now().await;
        }
        let lease = listing.ready.pop_front()?;
        Some((Ok(lease), listing))
    })
}

impl Listing {
    fn read_chunk(&mut self, after: RecordKey) {
        let mut replica = lock(&self.replica);
        let (records, next) =
            replica.candidates(after, self.filter.term().as_ref().map(std::slice::from_ref));
        for record in records {
            if let Record::Lease(lease) = record
                && self.filter.remaining > 0
                && self.filter.matches(&lease, &replica.machine)
            {
                self.filter.remaining -= 1;
                self.ready.push_back(view::lease(&replica, &lease));
            }
        }
        self.after = if self.filter.remaining > 0 { next } else { None };
    }
}

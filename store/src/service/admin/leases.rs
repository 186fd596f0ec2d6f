//! Finds, counts and lists leases, in chunks so that the lock is held only briefly.
//!
//! A list is not a consistent snapshot. Each chunk is current when it is read, and none is older than the call.

use std::net::Ipv6Addr;

use futures::stream::{self, Stream, StreamExt};
use leasehold_proto::{convert, v1};
use tonic::Status;

use super::scan::{Filter, SCAN_LIMIT, Scan, lease_covering};
use super::{AdminService, view};
use crate::replica::{RecordsGuard, SharedReplica};

/// A stream reads fewer records per lock acquisition than other scans, because it also converts and buffers them.
const STREAM_CHUNK_LEN: usize = 128;

impl AdminService {
    /// The lease that covers an address.
    pub(super) async fn find(
        &self,
        request: &v1::FindLeaseRequest,
    ) -> Result<v1::LeaseInfo, Status> {
        let address = convert::address(&request.address, "address")
            .map_err(|error| Status::invalid_argument(error.to_string()))?;
        self.ensure_current(request.stale).await?;

        let replica = self.replica.lock();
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
pub(super) async fn count_reconfigurable(replica: &SharedReplica, filter: Filter) -> u64 {
    let mut scan = Scan::new(filter);
    let mut count = 0;
    while !scan.is_finished() {
        scan.read_chunk(&replica.lock(), SCAN_LIMIT, |lease| {
            if lease
                .extra
                .as_ref()
                .is_some_and(|extra| extra.reconfigure())
            {
                count += 1;
            }
        });
        tokio::task::yield_now().await;
    }
    count
}

/// Streams the matching leases in prefix order.
pub(super) fn stream(
    replica: SharedReplica,
    records: RecordsGuard,
    filter: Filter,
) -> impl Stream<Item = Result<v1::LeaseInfo, Status>> + Send {
    let limit = filter.limit;
    let start = (Scan::new(filter), replica, records);
    let chunks = stream::unfold(start, |(mut scan, replica, records)| async move {
        if scan.is_finished() {
            return None;
        }

        let mut chunk = Vec::new();
        {
            let replica = replica.lock();
            scan.read_chunk(&replica, STREAM_CHUNK_LEN, |lease| {
                chunk.push(view::lease(&replica, &lease))
            });
        }
        tokio::task::yield_now().await;
        Some((chunk, (scan, replica, records)))
    });
    chunks.flat_map(stream::iter).take(limit).map(Ok)
}

#[cfg(test)]
mod tests {
    use leasehold_proto::types::Prefix;

    use super::super::fixtures::replica_with;
    use super::super::listing::collect;
    use super::*;

    fn address(n: u32) -> Prefix {
        Prefix::address(0x2001_0db8 << 96 | u128::from(n))
    }

    async fn expect(
        replica: &SharedReplica,
        request: v1::ListLeasesRequest,
        numbers: std::ops::Range<u32>,
    ) {
        let expected: Vec<_> = numbers.map(address).collect();
        let list = collect(replica, &request).await.unwrap();
        assert_eq!(
            Vec::from_iter(list.leases.iter().map(|lease| lease.prefix())),
            expected,
            "{request:?}"
        );

        let filter = Filter::of(&request, &replica.lock().machine).unwrap();
        let records = replica.lock().keep_records().unwrap();
        let streamed = stream(replica.clone(), records, filter)
            .map(|info| convert::prefix(&info.unwrap().lease.unwrap().prefix.unwrap()).unwrap());
        assert_eq!(streamed.collect::<Vec<_>>().await, expected, "{request:?}");
    }

    #[tokio::test]
    async fn streams_and_pages_have_the_same_leases_however_much_is_indexed() {
        let replica = replica_with(640);
        let all = v1::ListLeasesRequest::default;
        let after = |n| Some(address(n).into());

        loop {
            expect(&replica, all(), 0..640).await;
            expect(
                &replica,
                v1::ListLeasesRequest {
                    after: after(9),
                    limit: 200,
                    ..all()
                },
                10..210,
            )
            .await;
            for n in [0_u32, 127, 128, 255, 256, 639, 640] {
                let mac = [&[2, 0][..], &n.to_be_bytes()].concat();
                let duid = [&[0, 4][..], &address(n).ip().octets()].concat();
                let end = 640.min(n + 1);
                expect(&replica, v1::ListLeasesRequest { mac, ..all() }, n..end).await;
                let resumed = v1::ListLeasesRequest {
                    duid,
                    after: after(128),
                    ..all()
                };
                expect(&replica, resumed, n.max(129)..end).await;
            }
            let replica = &mut *replica.lock();
            if !replica.search_index.rebuild_next(&replica.machine) {
                break;
            }
        }
    }
}

//! Lists the ranges of pools.

use super::super::replica::lock;
use super::{AdminService, view, words};
use leasehold_proto::v1;
use tonic::Status;

impl AdminService {
    /// The ranges of the pool of this name, or of all pools if it is empty.
    pub(super) async fn ranges(&self, wanted: &str) -> Result<v1::ListRangesAnswer, Status> {
        let (found, listed) = {
            let replica = lock(&self.replica);
            (
                wanted.is_empty() || view::has_pool(&replica.machine, wanted),
                replica.machine.ranges().collect::<Vec<_>>(),
            )
        };
        if !found {
            return Err(words::unknown_pool(lock(&self.replica).machine.network(), wanted));
        }
        let mut ranges = Vec::new();
        for range in listed {
            // The lock is taken for one range at a time, because the time to count a range's leases grows with their
            // number.
            ranges.extend(view::range(&lock(&self.replica), &range, wanted));
            tokio::task::yield_now().await;
        }
        Ok(v1::ListRangesAnswer { ranges })
    }
}

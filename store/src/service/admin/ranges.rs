//! Lists the ranges of pools.

use leasehold_proto::v1;
use tonic::Status;

use super::{AdminService, errors, view};

impl AdminService {
    /// Lists the ranges of the named pool, or of all pools if the name is empty.
    pub(super) async fn ranges(&self, pool_name: &str) -> Result<v1::ListRangesAnswer, Status> {
        let found;
        let listed: Vec<_>;
        {
            let replica = self.replica.lock();
            found = pool_name.is_empty() || view::has_pool(&replica.machine, pool_name);
            listed = replica.machine.ranges().collect();
        }
        if !found {
            return Err(errors::unknown_pool(
                self.replica.lock().machine.network(),
                pool_name,
            ));
        }

        let mut ranges = Vec::new();
        for range in listed {
            // Lock once per range, because counting a range's leases takes linear time.
            ranges.extend(view::range(&self.replica.lock(), &range, pool_name));
            tokio::task::yield_now().await;
        }
        Ok(v1::ListRangesAnswer { ranges })
    }
}

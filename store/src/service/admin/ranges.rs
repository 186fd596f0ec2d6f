//! Lists the ranges of pools.

use std::collections::BTreeMap;

use leasehold_model::pool::Pool;
use leasehold_proto::{convert, v1};
use tokio::task::coop::consume_budget;
use tonic::Status;

use super::pool_selection::{Page, Selection};
use super::{AdminService, errors, view};

impl AdminService {
    pub(super) async fn ranges(
        &self,
        request: &v1::ListRangesRequest,
    ) -> Result<v1::ListRangesAnswer, Status> {
        let first = (!request.first.is_empty())
            .then(|| convert::address(&request.first, "first"))
            .transpose()
            .map_err(|error| Status::invalid_argument(error.to_string()))?;

        let by_name = v1::ListPoolsRequest {
            name: request.pool.clone(),
            ..Default::default()
        };
        let pools = Selection::of(&self.replica, &by_name, false).await.pools;
        if pools.is_empty() && !request.pool.is_empty() {
            return Err(errors::unknown_pool(
                self.replica.lock().machine.network(),
                &request.pool,
            ));
        }

        let mut by_pool = BTreeMap::new();
        let mut page = Page::new(&request.from_name, request.limit);
        for pool in &pools {
            let span = pool.geometry.first_bits()..=pool.geometry.last_bits();
            if page.includes(pool) && first.is_none_or(|first| span.contains(&first)) {
                let found = self.ranges_of(pool, first).await;
                page.add(pool, found.len());
                by_pool.insert(pool.id, found);
            }
        }

        let ranges = by_pool.into_values().flatten().collect();
        Ok(v1::ListRangesAnswer { ranges })
    }

    async fn ranges_of(&self, pool: &Pool, first: Option<u128>) -> Vec<v1::RangeInfo> {
        let geometry = &pool.geometry;
        let start_of = |index| Some(geometry.prefix_at(geometry.slots_of(index)?.0).bits());
        let mut listed = Vec::from_iter(self.replica.lock().machine.ranges_of(pool.id));
        listed.retain(|range| first.is_none() || start_of(range.range.index) == first);

        let mut ranges = Vec::new();
        for range in listed {
            // Lock once per range, because counting a range's leases takes linear time.
            ranges.extend(view::range(&self.replica.lock(), &range));
            consume_budget().await;
        }
        ranges
    }
}

//! Reads and maintains the search index, holding the lock for one block at a time.

use std::time::Duration;

use leasehold_proto_grpc::timer::next_tick;
use leasehold_store_core::machine::RecordKey;
use tokio::task::yield_now;
use tokio::time::Instant;

use super::{Replica, SharedReplica};
use crate::search::Record;

/// Indexing alternates between working and pausing, so it uses at most a fifth of a core.
const WORK: Duration = Duration::from_millis(200);
const PAUSE: Duration = Duration::from_secs(1);

impl Replica {
    /// See [`SearchIndex::read`](crate::search::SearchIndex::read).
    pub(crate) fn candidates(
        &mut self,
        after: RecordKey,
        terms: Option<&[&[u8]]>,
    ) -> (Vec<Record>, Option<RecordKey>) {
        self.search_index.read(&self.machine, after, terms)
    }
}

/// Rebuilds outdated blocks, so that searches rarely have to.
pub(crate) async fn maintain_index(replica: SharedReplica) {
    let rebuild_next = || {
        let replica = &mut *replica.lock();
        replica.search_index.rebuild_next(&replica.machine)
    };
    loop {
        next_tick(PAUSE).await;
        let is_busy = replica.lock().search_index.take_is_busy();
        let started = Instant::now();
        while !is_busy && started.elapsed() < WORK && rebuild_next() {
            yield_now().await;
        }
    }
}

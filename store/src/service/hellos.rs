//! The latest Hello from each frontend. Every node keeps them, because recovery needs them when there is no leader.

use std::collections::VecDeque;
use std::time::Instant;

use leasehold_proto::v1;
use leasehold_store_core::evidence::Context;
use parking_lot::Mutex;
use prost::Message;

/// The oldest Hellos are dropped beyond these limits.
const COUNT_MAX: usize = 4096;
const BYTES_MAX: usize = 32 << 20;

struct Seen {
    hello: v1::Hello,
    /// What this node knew about the frontend when it arrived.
    context: Context,
    /// Its encoded size.
    bytes: usize,
    arrived_at: Instant,
}

/// Newest first.
#[derive(Default)]
pub(crate) struct Hellos(Mutex<VecDeque<Seen>>);

impl Hellos {
    pub(super) fn record(&self, hello: &v1::Hello, context: Context) {
        let mut seen = self.0.lock();
        seen.retain(|other| other.hello.frontend != hello.frontend);
        seen.push_front(Seen {
            hello: hello.clone(),
            context,
            bytes: hello.encoded_len(),
            arrived_at: Instant::now(),
        });

        seen.truncate(COUNT_MAX);
        let mut total = 0;
        seen.retain(|one| {
            total += one.bytes;
            total <= BYTES_MAX
        });
    }

    pub(super) fn list(&self) -> Vec<v1::SeenHello> {
        let seen = self.0.lock();
        let list = seen.iter().map(|one| v1::SeenHello {
            hello: Some(one.hello.clone()),
            unlisted: one.context.is_unlisted,
            other_pools: one.context.has_other_pools,
            age_ms: one
                .arrived_at
                .elapsed()
                .as_millis()
                .try_into()
                .unwrap_or(u64::MAX),
        });
        list.collect()
    }
}

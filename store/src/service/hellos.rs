//! The latest Hello from each frontend. Every node keeps them, because recovery needs them when there is no leader.

use std::collections::VecDeque;
use std::time::Instant;

use leasehold_proto::v1;
use parking_lot::Mutex;
use prost::Message;

/// The oldest Hellos are dropped beyond these limits.
const COUNT_MAX: usize = 4096;
const BYTES_MAX: usize = 32 << 20;

/// Each Hello with its encoded size and time of arrival, newest first.
#[derive(Default)]
pub(crate) struct Hellos(Mutex<VecDeque<(v1::Hello, usize, Instant)>>);

impl Hellos {
    pub(super) fn record(&self, hello: &v1::Hello) {
        let mut seen = self.0.lock();
        seen.retain(|(other, ..)| other.frontend != hello.frontend);
        seen.push_front((hello.clone(), hello.encoded_len(), Instant::now()));
        seen.truncate(COUNT_MAX);
        let mut total = 0;
        seen.retain(|(_, bytes, _)| {
            total += bytes;
            total <= BYTES_MAX
        });
    }

    pub(super) fn list(&self) -> Vec<v1::SeenHello> {
        let seen = self.0.lock();
        let list = seen.iter().map(|(hello, _, at)| v1::SeenHello {
            hello: Some(hello.clone()),
            age_ms: at.elapsed().as_millis().try_into().unwrap_or(u64::MAX),
        });
        list.collect()
    }
}

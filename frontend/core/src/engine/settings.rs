//! The engine's startup settings.

use leasehold_proto::types::FrontendId;
use std::time::Duration;

/// Settings that are fixed at startup.
#[derive(Debug, Clone)]
pub struct Settings {
    /// This frontend's name.
    pub frontend: FrontendId,
    /// Keys the hashes that choose addresses (SV-214) and distribute work. Client buckets are keyed by the
    /// relationship instead, so that both partners agree.
    pub hash_key: [u8; 16],
    pub limits: Limits,
}

/// Limits on the memory and work that packets can cause. They are not part of the network configuration.
#[derive(Debug, Clone, Copy)]
pub struct Limits {
    /// Maximum messages held for a possible takeover or a pending fetch.
    pub held_messages_max: usize,
    /// Maximum updates per batch to the store. At least 1.
    pub updates_per_batch_max: usize,
    /// Maximum time that an update waits for others to share its batch.
    pub batch_delay_max: Duration,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            held_messages_max: 4096,
            updates_per_batch_max: 1024,
            batch_delay_max: Duration::ZERO,
        }
    }
}

impl Limits {
    /// Limits for a disk-backed store, where every batch costs each node a sync regardless of its size. A longer delay
    /// would lose more in a crash, and leave too little of the partner's 200 ms hold for the commit.
    #[must_use]
    pub fn production() -> Self {
        Self {
            batch_delay_max: Duration::from_millis(50),
            ..Self::default()
        }
    }
}

//! The limits on the size of a configuration.

use crate::network::error::{Item, NetworkError};
use leasehold_proto::v1;
use prost::Message;

/// How large a configuration may be once `[auto]` is expanded. Every node and frontend holds all of it in memory.
#[derive(Debug, Clone, Copy)]
pub struct SizeLimits {
    /// The encoded size.
    pub bytes: usize,
    pub links: usize,
    /// Each shard counts as a pool.
    pub pools: usize,
}

impl SizeLimits {
    pub const CURRENT: Self = Self {
        bytes: 16 << 20,
        links: 32_768,
        pools: 131_072,
    };

    /// The limits for log entries before format 7.
    pub const FORMAT_6: Self = Self {
        bytes: 8 << 20,
        links: 8192,
        pools: 32_768,
    };

    /// # Errors
    /// Lists the limits that the configuration exceeds.
    pub fn check(self, wire: &v1::Network) -> Result<(), Vec<NetworkError>> {
        let mut errors = Vec::new();
        let mut fail = |item, field, message| {
            errors.push(NetworkError {
                item,
                field,
                option: None,
                message,
            });
        };

        let bytes = wire.encoded_len();
        if bytes > self.bytes {
            let message = format!(
                "takes over {} MiB, and the limit is {} MiB; use fewer pools or [auto] shards, or move hosts into \
                 the store and repeated options into [options]",
                (bytes - 1) >> 20,
                self.bytes >> 20
            );
            fail(Item::Global, "network", message);
        }
        if wire.links.len() > self.links {
            let message = format!("too many links (the limit is {})", self.links);
            fail(Item::Link(self.links), "name", message);
        }
        if wire.pools.len() > self.pools {
            let message = format!(
                "has {} pools, counting each shard, and the limit is {}; use fewer pools or [auto] shards",
                wire.pools.len(),
                self.pools
            );
            fail(Item::Global, "network", message);
        }

        if errors.is_empty() {
            Ok(())
        } else {
            Err(errors)
        }
    }
}

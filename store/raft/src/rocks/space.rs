//! Free space on a file system.

use std::path::Path;

use nix::sys::statvfs::statvfs;

/// A file system is nearly full when it has less free space than this or a tenth of its size, whichever is smaller.
const NEARLY_FULL_BYTES: u64 = 1 << 30;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Space {
    /// Total size.
    pub bytes: u64,
    /// Space available to this process.
    pub free_bytes: u64,
}

impl Space {
    /// Queries the file system that contains `dir`.
    #[must_use]
    pub fn of(dir: &Path) -> Option<Self> {
        let stats = statvfs(dir).ok()?;
        let bytes = |blocks: u64| blocks.saturating_mul(stats.fragment_size());
        Some(Self {
            bytes: bytes(stats.blocks()),
            free_bytes: bytes(stats.blocks_available()),
        })
    }

    /// Whether the remaining space should be reserved for the log.
    #[must_use]
    pub fn is_nearly_full(self) -> bool {
        self.free_bytes < NEARLY_FULL_BYTES.min(self.bytes / 10)
    }
}

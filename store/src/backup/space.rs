//! Decides how much of a disk the backups may use. The disk may also hold the Raft log.
//!
//! The rules scale with the size of the backups, so that small ones continue on a disk that other files have filled.

use std::path::Path;

use leasehold_store_raft::rocks::Space;

use super::BackupError;

/// Large backups leave this much free, or a fifth of the disk if that is less. Matches the alert
/// `LeaseholdDiskFilling`.
const RESERVE_BYTES: u64 = 10 << 30;
/// Deleting a file gains nothing if the disk has room for this many like it.
const AMPLE_FILES: u64 = 100;

/// `None` if the file system reports no size, as some network file systems do.
pub(super) fn of(dir: &Path) -> Option<Space> {
    Space::of(dir).filter(|space| space.bytes > 0)
}

fn reserve(space: Space) -> u64 {
    RESERVE_BYTES.min(space.bytes / 5)
}

/// Fails unless the free space is at least the reserve, or the `taken` bytes of what is being written.
pub(super) fn require_room(dir: &Path, taken: u64) -> Result<(), BackupError> {
    match of(dir) {
        Some(space) if space.free_bytes < reserve(space).min(taken) => Err(BackupError::NoSpace {
            dir: dir.to_owned(),
        }),
        _ => Ok(()),
    }
}

/// Whether the disk is short of space, and a file of this size makes a difference.
pub(super) fn is_needed(space: Space, file_bytes: u64) -> bool {
    let ample = reserve(space).min(file_bytes.saturating_mul(AMPLE_FILES));
    space.free_bytes < ample.saturating_add(file_bytes)
}

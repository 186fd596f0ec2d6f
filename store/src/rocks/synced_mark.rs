//! The synced mark: what the log database must at least contain.
//!
//! Owns: one small file beside the log database. Why: RocksDB's point-in-time recovery stops at the first record that
//! it cannot read. It cannot tell a torn end (never acknowledged) from damage in the middle (acknowledged, perhaps
//! committed). The mark can: it holds the last synced index and the term of the last synced vote.
//!
//! The mark is written after each sync of the log, and is not synced itself. So it costs microseconds, and can only lag
//! behind. Before anything is removed from the log, the mark is lowered and synced. Invariant: the mark is never ahead
//! of what was synced. A log that ends before its mark has lost entries or votes that this node had acknowledged.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::DiskError;

const LENGTH: usize = 28;

/// What the log must at least contain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncedMark {
    /// One more than the last synced log index; 0: none.
    pub next_index: u64,
    /// The term of the last synced vote; 0: none.
    pub vote_term: u64,
}

/// The open file.
#[derive(Debug)]
pub struct SyncedMarkFile {
    file: File,
    path: PathBuf,
}

impl SyncedMarkFile {
    /// Opens or makes the file and reads the mark. A mark that cannot be read counts as none, because marks are not
    /// always synced.
    ///
    /// # Errors
    /// What the system says.
    pub fn open(path: &Path) -> Result<(Self, SyncedMark), DiskError> {
        let fail = |error: io::Error| DiskError::system("opening the sync marker", path, &error);
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .open(path)
            .map_err(fail)?;
        let mut bytes = [0; LENGTH];
        let mark = match file.read_exact_at(&mut bytes, 0) {
            Ok(()) => decode(&bytes).unwrap_or_default(),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => SyncedMark::default(),
            Err(error) => return Err(fail(error)),
        };
        Ok((Self { file, path: path.to_owned() }, mark))
    }

    /// Writes the mark without a sync. Call it only for what is synced in the log already.
    ///
    /// # Errors
    /// What the system says.
    pub fn raise(&self, mark: SyncedMark) -> Result<(), DiskError> {
        self.file
            .write_all_at(&encode(mark), 0)
            .map_err(|error| DiskError::system("writing the sync marker", &self.path, &error))
    }

    /// Writes the mark and syncs it: call before anything is taken away from the log.
    ///
    /// # Errors
    /// What the system says.
    pub fn lower(&self, mark: SyncedMark) -> Result<(), DiskError> {
        self.raise(mark)?;
        self.file
            .sync_data()
            .map_err(|error| DiskError::system("flushing the sync marker", &self.path, &error))
    }
}

fn encode(mark: SyncedMark) -> [u8; LENGTH] {
    let mut bytes = [0; LENGTH];
    bytes[..8].copy_from_slice(b"LHTIDE01");
    bytes[8..16].copy_from_slice(&mark.next_index.to_be_bytes());
    bytes[16..24].copy_from_slice(&mark.vote_term.to_be_bytes());
    let checksum = crc32fast::hash(&bytes[..24]);
    bytes[24..].copy_from_slice(&checksum.to_be_bytes());
    bytes
}

fn decode(bytes: &[u8; LENGTH]) -> Option<SyncedMark> {
    let number = |at: usize| bytes[at..at + 8].try_into().map(u64::from_be_bytes).ok();
    let checksum = bytes[24..].try_into().map(u32::from_be_bytes).ok()?;
    if bytes[..8] != *b"LHTIDE01" || crc32fast::hash(&bytes[..24]) != checksum {
        return None;
    }
    Some(SyncedMark { next_index: number(8)?, vote_term: number(16)? })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_mark_survives_and_a_torn_one_counts_as_none() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("tide");
        let (file, none) = SyncedMarkFile::open(&path).unwrap();
        assert_eq!(none, SyncedMark::default());
        let mark = SyncedMark { next_index: 17, vote_term: 3 };
        file.raise(mark).unwrap();
        assert_eq!(SyncedMarkFile::open(&path).unwrap().1, mark);
        file.lower(SyncedMark { next_index: 5, vote_term: 3 }).unwrap();
        assert_eq!(SyncedMarkFile::open(&path).unwrap().1.next_index, 5);
        std::fs::write(&path, b"LHTIDE01 torn").unwrap();
        assert_eq!(SyncedMarkFile::open(&path).unwrap().1, SyncedMark::default());
    }
}

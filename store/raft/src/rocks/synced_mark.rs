//! A small file that records the last synced log index and vote term.
//!
//! RocksDB's point-in-time recovery stops at the first unreadable record. It cannot distinguish a torn tail (never
//! acknowledged) from damage in the middle (acknowledged, perhaps committed). A log that ends before this mark has
//! lost acknowledged entries or votes.
//!
//! The mark is never ahead of the synced log. It is written after each sync but not synced itself, so it costs
//! microseconds and can only lag. It is lowered and synced before the log is truncated.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use super::error::DiskError;

const LENGTH: usize = 28;

/// The minimum that the log must contain.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct SyncedMark {
    /// The last synced log index plus one, or 0 if there is none.
    pub next_index: u64,
    /// The term of the last synced vote, or 0 if there is none.
    pub vote_term: u64,
}

#[derive(Debug)]
pub struct SyncedMarkFile {
    file: File,
    path: PathBuf,
}

impl SyncedMarkFile {
    /// Opens or creates the file and reads the mark. An invalid mark counts as absent, because marks are not always
    /// synced.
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

        Ok((
            Self {
                file,
                path: path.to_owned(),
            },
            mark,
        ))
    }

    /// Writes the mark without syncing. The log must already be synced up to it.
    pub fn raise(&self, mark: SyncedMark) -> Result<(), DiskError> {
        self.file
            .write_all_at(&encode(mark), 0)
            .map_err(|error| DiskError::system("writing the sync marker", &self.path, &error))
    }

    /// Writes and syncs the mark. Call it before truncating the log.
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
    Some(SyncedMark {
        next_index: number(8)?,
        vote_term: number(16)?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn mark_persists_and_a_torn_one_is_ignored() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("tide");
        let (file, none) = SyncedMarkFile::open(&path).unwrap();
        assert_eq!(none, SyncedMark::default());
        let mark = SyncedMark {
            next_index: 17,
            vote_term: 3,
        };
        file.raise(mark).unwrap();
        assert_eq!(SyncedMarkFile::open(&path).unwrap().1, mark);
        file.lower(SyncedMark {
            next_index: 5,
            vote_term: 3,
        })
        .unwrap();
        assert_eq!(SyncedMarkFile::open(&path).unwrap().1.next_index, 5);
        std::fs::write(&path, b"LHTIDE01 torn").unwrap();
        assert_eq!(
            SyncedMarkFile::open(&path).unwrap().1,
            SyncedMark::default()
        );
    }
}

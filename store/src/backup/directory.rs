//! Names and rotates one node's scheduled backups, `NODE_TIME_CLUSTER-ID.backup`. Other files are left alone.
//!
//! Each cluster ID is rotated separately, and its newest backup is never deleted. After data loss, backups of a new,
//! empty cluster would otherwise displace the only copies of the leases.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use leasehold_proto::types::ClusterId;
use leasehold_store_raft::rocks::Space;

use super::BackupError;

const EXTENSION: &str = ".backup";
const DRAFT_EXTENSION: &str = ".backup.part";
/// Backups leave this much free, or a fifth of the disk if that is less. Matches the alert `LeaseholdDiskFilling`.
const RESERVE_BYTES: u64 = 10 << 30;

pub(super) struct Directory<'a> {
    pub(super) path: &'a Path,
    pub(super) node: &'a str,
}

struct Entry {
    path: PathBuf,
    taken: Timestamp,
    cluster: ClusterId,
}

impl Directory<'_> {
    pub(super) fn file(&self, taken: Timestamp, cluster: ClusterId) -> PathBuf {
        let time = taken.strftime("%Y%m%dT%H%M%SZ");
        self.path
            .join(format!("{}_{time}_{cluster}{EXTENSION}", self.node))
    }

    /// Creates the directory, and removes what a crash has left.
    pub(super) fn prepare(&self) -> Result<(), BackupError> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.path)
            .map_err(failed(self.path))?;

        for draft in self.list(DRAFT_EXTENSION)? {
            remove(&draft.path)?;
        }
        Ok(())
    }

    /// When the cluster's newest backup was taken.
    pub(super) fn newest(&self, cluster: ClusterId) -> Option<Timestamp> {
        let all = self.list(EXTENSION).ok()?;
        let newest = all.iter().find(|entry| entry.cluster == cluster)?;
        (newest.taken <= Timestamp::now()).then_some(newest.taken)
    }

    pub(super) fn rotate(&self, copies: usize) -> Result<(), BackupError> {
        for file in self.expendable(copies)? {
            remove(&file)?;
        }
        Ok(())
    }

    /// Deletes the oldest backups until `bytes` can be written without touching the reserve.
    pub(super) fn make_room(&self, bytes: u64) -> Result<(), BackupError> {
        while let Some(space) = Space::of(self.path) {
            let reserve = RESERVE_BYTES.min(space.bytes / 5);
            // Some network file systems report no size.
            if space.bytes == 0 || space.free_bytes >= reserve + bytes {
                break;
            }

            let Some(oldest) = self.expendable(1)?.pop() else {
                return Err(BackupError::NoSpace {
                    dir: self.path.to_owned(),
                    reserve,
                });
            };
            remove(&oldest)?;
        }
        Ok(())
    }

    /// The files that may be deleted if `copies` of each cluster are to be kept, newest first.
    fn expendable(&self, copies: usize) -> Result<Vec<PathBuf>, BackupError> {
        let mut counts = BTreeMap::new();
        let mut files = Vec::new();

        for entry in self.list(EXTENSION)? {
            let count = counts.entry(entry.cluster).or_insert(0);
            *count += 1;
            if *count > copies {
                files.push(entry.path);
            }
        }
        Ok(files)
    }

    /// Newest first. Files that a wrong clock has dated in the future come last, or they would displace every new one.
    fn list(&self, extension: &str) -> Result<Vec<Entry>, BackupError> {
        let mut entries = Vec::new();
        for file in fs::read_dir(self.path).map_err(failed(self.path))? {
            let path = file.map_err(failed(self.path))?.path();
            entries.extend(self.parse(path, extension));
        }

        let now = Timestamp::now();
        entries.sort_by_key(|entry| (entry.taken > now, Reverse(entry.taken)));
        Ok(entries)
    }

    fn parse(&self, path: PathBuf, extension: &str) -> Option<Entry> {
        let name = path.file_name()?.to_str()?.strip_suffix(extension)?;
        let (time, id) = name
            .strip_prefix(self.node)?
            .strip_prefix('_')?
            .split_once('_')?;

        Some(Entry {
            taken: time.parse().ok()?,
            cluster: ClusterId(u64::from_str_radix(id, 16).ok()?),
            path,
        })
    }
}

fn remove(file: &Path) -> Result<(), BackupError> {
    fs::remove_file(file).map_err(failed(file))
}

fn failed(path: &Path) -> impl Fn(io::Error) -> BackupError {
    move |source| BackupError::Directory {
        path: path.to_owned(),
        source,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_own_backups_are_deleted_and_never_the_newest_of_a_cluster() {
        let temp = tempfile::tempdir().unwrap();
        let dir = Directory {
            path: temp.path(),
            node: "store-1",
        };
        let neighbour = Directory {
            node: "store-10",
            ..dir
        };
        let at = |secs| Timestamp::from_second(secs).unwrap();
        let lost = ClusterId(1);
        let current = ClusterId(2);

        let permanent = [
            dir.file(at(2), lost),
            dir.file(at(5), current),
            neighbour.file(at(1), current),
            temp.path().join("store-1_before_upgrade.backup"),
        ];
        let second = [dir.file(at(1), lost), dir.file(at(4), current)];
        let surplus = [
            dir.file(at(0), lost),
            dir.file(at(3), current),
            dir.file(at(1 << 35), current),
            dir.file(at(6), current).with_added_extension("part"),
        ];
        for file in permanent.iter().chain(&surplus).chain(&second) {
            fs::write(file, "").unwrap();
        }
        assert_eq!(dir.newest(current), Some(at(5)));

        dir.prepare().unwrap();
        dir.rotate(2).unwrap();
        assert!(surplus.iter().all(|file| !file.exists()));
        assert!(second.iter().all(|file| file.exists()));

        let refused = dir.make_room(u64::MAX / 2);
        assert!(matches!(refused, Err(BackupError::NoSpace { .. })));
        assert!(second.iter().all(|file| !file.exists()));
        assert!(permanent.iter().all(|file| file.exists()));
    }
}

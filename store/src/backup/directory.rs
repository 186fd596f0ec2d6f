//! Names and rotates one node's scheduled backups, `NODE_TIME_CLUSTER-ID.backup`. Other files are left alone.
//!
//! A backup is deleted only after one of the same cluster, with later data, has been written and verified. The log
//! index decides what is later, because clocks jump and machines are reverted to snapshots.

use std::fs::{self, DirBuilder, OpenOptions};
use std::io;
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use jiff::Timestamp;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1::ExportHeader;
use leasehold_store_formats::export::read_header;
use leasehold_store_raft::rocks::Space;

use super::{BackupError, space};

const EXTENSION: &str = ".backup";
const DRAFT_EXTENSIONS: [&str; 2] = [".backup.part", ".history.part"];

pub(super) struct Directory<'a> {
    pub(super) path: &'a Path,
    pub(super) node: &'a str,
}

impl Directory<'_> {
    pub(super) fn file(&self, taken: Timestamp, cluster: ClusterId) -> PathBuf {
        let time = taken.strftime("%Y%m%dT%H%M%SZ");
        self.path
            .join(format!("{}_{time}_{cluster}{EXTENSION}", self.node))
    }

    /// Creates the directory, and removes the drafts that a crash has left.
    pub(super) fn prepare(&self) -> Result<(), BackupError> {
        DirBuilder::new()
            .recursive(true)
            .mode(0o700)
            .create(self.path)
            .map_err(failed(self.path))?;

        for (path, name) in self.own_files()? {
            let is_draft = DRAFT_EXTENSIONS.iter().any(|end| name.ends_with(end));
            if is_draft && is_abandoned(&path) {
                remove(&path)?;
            }
        }
        Ok(())
    }

    /// When the cluster's newest backup was taken. Files that a wrong clock has dated in the future do not count.
    pub(super) fn newest(&self, cluster: ClusterId) -> Option<Timestamp> {
        let times = self
            .backups(cluster)
            .ok()?
            .into_iter()
            .map(|(taken, _)| taken);
        let now = Timestamp::now();
        times.filter(|taken| *taken <= now).max()
    }

    /// Deletes the backups that `new` replaces: those beyond `copies`, or else a single one if its space is needed.
    pub(super) fn rotate(
        &self,
        new: &Path,
        header: &ExportHeader,
        copies: usize,
        space: Option<Space>,
    ) -> Result<(), BackupError> {
        let older = self.older_than(new, header)?;
        let surplus = (older.len() + 1).saturating_sub(copies);
        if surplus > 0 {
            return older.iter().take(surplus).try_for_each(|file| remove(file));
        }

        let needed = older
            .iter()
            .find(|file| space.is_some_and(|space| space::is_needed(space, size_of_file(file))));
        needed.map_or(Ok(()), |file| remove(file))
    }

    /// The cluster's other backups that have no later data than `new`, oldest first. Unreadable ones come first.
    fn older_than(&self, new: &Path, header: &ExportHeader) -> Result<Vec<PathBuf>, BackupError> {
        let mut older = Vec::new();
        for (taken, path) in self.backups(header.id())? {
            let index = read_header(&path).map_or(0, |old| old.applied_index);
            if path != new && index <= header.applied_index {
                older.push((index, taken, path));
            }
        }

        older.sort();
        Ok(older.into_iter().map(|(.., path)| path).collect())
    }

    fn backups(&self, cluster: ClusterId) -> Result<Vec<(Timestamp, PathBuf)>, BackupError> {
        let suffix = format!("_{cluster}{EXTENSION}");
        let files = self.own_files()?.into_iter();
        Ok(files
            .filter_map(|(path, name)| Some((name.strip_suffix(&suffix)?.parse().ok()?, path)))
            .collect())
    }

    /// The files whose names start with this node's, each with the rest of its name.
    fn own_files(&self) -> Result<Vec<(PathBuf, String)>, BackupError> {
        let prefix = format!("{}_", self.node);
        let mut files = Vec::new();
        for entry in fs::read_dir(self.path).map_err(failed(self.path))? {
            let entry = entry.map_err(failed(self.path))?;
            if let Some(rest) = entry.file_name().to_string_lossy().strip_prefix(&prefix) {
                files.push((entry.path(), rest.to_owned()));
            }
        }
        Ok(files)
    }
}

/// In a shared directory, a node of another cluster may have the same name. It locks the draft that it is writing.
fn is_abandoned(draft: &Path) -> bool {
    let file = OpenOptions::new().write(true).open(draft);
    file.is_ok_and(|file| file.try_lock().is_ok())
}

pub(super) fn size_of_file(file: &Path) -> u64 {
    fs::metadata(file).map_or(0, |metadata| metadata.len())
}

pub(super) fn remove(file: &Path) -> Result<(), BackupError> {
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
    use leasehold_store_formats::export::{Draft, Export};

    use super::*;

    const MIB: usize = 1 << 20;
    const OWN: u64 = 1;
    const OTHER: u64 = 2;

    fn directory(temp: &tempfile::TempDir) -> Directory<'_> {
        Directory {
            path: temp.path(),
            node: "store-1",
        }
    }

    fn at(secs: i64) -> Timestamp {
        Timestamp::from_second(secs).unwrap()
    }

    fn write(dir: &Directory<'_>, cluster_id: u64, secs: i64, index: u64, len: usize) -> PathBuf {
        let export = Export {
            header: ExportHeader {
                cluster_id,
                applied_index: index,
                ..Default::default()
            },
            rows: vec![(vec![1], vec![0; len])],
        };
        let file = dir.file(at(secs), ClusterId(cluster_id));
        fs::write(&file, export.encode()).unwrap();
        file
    }

    /// Rotates on a disk of 100 MiB.
    fn rotate(dir: &Directory<'_>, new: &Path, copies: usize, free_mib: u64) {
        let space = Space {
            bytes: 100 << 20,
            free_bytes: free_mib << 20,
        };
        let header = read_header(new).unwrap();
        dir.rotate(new, &header, copies, Some(space)).unwrap();
    }

    fn exist<const N: usize>(files: &[PathBuf; N]) -> [bool; N] {
        files.each_ref().map(|file| file.exists())
    }

    #[test]
    fn only_own_backups_of_the_same_cluster_are_replaced() {
        let temp = tempfile::tempdir().unwrap();
        let dir = directory(&temp);
        let neighbour = Directory {
            node: "store-10",
            ..dir
        };
        let foreign = [
            write(&dir, OTHER, 1, 1, MIB),
            write(&dir, OTHER, 2, 2, MIB),
            write(&dir, OTHER, 3, 3, MIB),
            write(&neighbour, OWN, 1, 1, MIB),
            temp.path().join("store-1_before_upgrade.backup"),
        ];
        fs::copy(&foreign[3], &foreign[4]).unwrap();
        let own = [4_u8, 5, 6].map(|n| write(&dir, OWN, n.into(), n.into(), 1));

        rotate(&dir, &own[2], 2, 0);
        assert_eq!(exist(&own), [false, true, true]);
        assert_eq!(exist(&foreign), [true; 5]);
    }

    #[test]
    fn on_a_filling_disk_a_new_backup_replaces_at_most_one_and_only_for_a_gain() {
        let temp = tempfile::tempdir().unwrap();
        let dir = directory(&temp);
        let small = [write(&dir, OWN, 1, 1, 2000), write(&dir, OWN, 2, 2, 2000)];
        rotate(&dir, &small[1], 24, 1);
        assert_eq!(exist(&small), [true; 2]);

        let large = [3_u8, 4, 5].map(|n| write(&dir, OWN, n.into(), n.into(), MIB));
        rotate(&dir, &large[2], 24, 30);
        assert_eq!(exist(&large), [true; 3]);
        rotate(&dir, &large[2], 24, 1);
        assert_eq!(exist(&large), [false, true, true]);
        assert_eq!(exist(&small), [true; 2]);
    }

    #[test]
    fn the_log_index_decides_which_backups_are_older() {
        let temp = tempfile::tempdir().unwrap();
        let dir = directory(&temp);

        // The clock was far ahead, and then behind.
        let files = [
            write(&dir, OWN, 50, 10, 1),
            write(&dir, OWN, 1 << 35, 20, 1),
            write(&dir, OWN, 9, 30, 1),
        ];
        assert_eq!(dir.newest(ClusterId(OWN)), Some(at(50)));
        rotate(&dir, &files[2], 2, 50);
        assert_eq!(exist(&files), [false, true, true]);

        // The machine was reverted to a snapshot.
        rotate(&dir, &write(&dir, OWN, 60, 15, 1), 1, 50);
        assert_eq!(exist(&files), [false, true, true]);
    }

    #[test]
    fn only_abandoned_drafts_are_removed() {
        let temp = tempfile::tempdir().unwrap();
        let dir = directory(&temp);
        let files = [OWN, OTHER].map(|id| dir.file(at(1), ClusterId(id)));
        let drafts = files
            .each_ref()
            .map(|file| file.with_added_extension("part"));
        fs::write(&drafts[0], "").unwrap();
        let _active = Draft::for_backup(&files[1]).unwrap();

        dir.prepare().unwrap();
        assert_eq!(exist(&drafts), [false, true]);
    }
}

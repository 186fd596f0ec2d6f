//! The layout of the data directory.
//!
//! A small file names the active state directory. It is replaced atomically, which makes snapshot installation
//! atomic. All other state and snapshot directories are removed at startup.
//!
//! Only its owner may read the data directory, because the rows contain the secret from which clients' Reconfigure
//! keys are derived.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use nix::unistd::Uid;

use super::error::DiskError;
use super::log_db::LogDb;
use super::options::DiskLimits;

pub(crate) const ROSTER: &str = "members.json";
const CURRENT: &str = "state.current";
const CONDEMNED: &str = "condemned";
/// RocksDB adds this to a checkpoint's name until the checkpoint is complete.
const TEMP_SUFFIX: &str = ".tmp";
const OWNER_ONLY: u32 = 0o700;
const STICKY: u32 = 0o1000;

#[derive(Debug)]
pub struct DataDir {
    root: PathBuf,
    next: AtomicU64,
}

impl DataDir {
    /// Opens or creates the directory and restricts it to its owner.
    pub fn open(root: &Path) -> Result<Self, DiskError> {
        let fail = |error: io::Error| DiskError::system("opening the data directory", root, &error);
        make_private(root).map_err(fail)?;

        let dir = Self {
            root: root.to_owned(),
            next: AtomicU64::new(1),
        };
        for entry in fs::read_dir(root).map_err(fail)? {
            if let Some(number) = number_of(&entry.map_err(fail)?.file_name().to_string_lossy()) {
                dir.next
                    .fetch_max(number.saturating_add(1), Ordering::Relaxed);
            }
        }
        Ok(dir)
    }

    /// Removes unused snapshot and state directories. Call it only once the log database is open, since its lock
    /// excludes other processes. A failed removal is logged and retried at the next start.
    pub fn clean(&self) -> Result<(), DiskError> {
        let fail =
            |error: io::Error| DiskError::system("listing the data directory", &self.root, &error);
        let current = self.current_name()?;
        for entry in fs::read_dir(&self.root).map_err(fail)? {
            let entry = entry.map_err(fail)?;
            let name = entry.file_name().to_string_lossy().into_owned();
            if number_of(&name).is_none() || current.as_deref() == Some(name.as_str()) {
                continue;
            }
            if let Err(error) = fs::remove_dir_all(entry.path()) {
                tracing::warn!(
                    event = "folder_not_removed",
                    path = %entry.path().display(),
                    %error,
                    "cannot remove an unused directory; will retry at the next start"
                );
            }
        }
        Ok(())
    }

    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.root.join("log")
    }

    #[must_use]
    pub(crate) fn synced_mark(&self) -> PathBuf {
        self.root.join("tide")
    }

    /// The active state directory, or `None` if there is none yet. An invalid name in the file counts as damage.
    pub fn current_state(&self) -> Result<Option<PathBuf>, DiskError> {
        Ok(self.current_name()?.map(|name| self.root.join(name)))
    }

    /// Returns an unused path for a state directory.
    #[must_use]
    pub(crate) fn new_state(&self) -> PathBuf {
        self.root.join(format!(
            "state-{}",
            self.next.fetch_add(1, Ordering::Relaxed)
        ))
    }

    /// Returns an unused path for a snapshot directory.
    #[must_use]
    pub(crate) fn new_snapshot(&self) -> PathBuf {
        self.root.join(format!(
            "snapshot-{}",
            self.next.fetch_add(1, Ordering::Relaxed)
        ))
    }

    /// Makes `state` the active state directory, durably and atomically. On error, the previous one stays active.
    pub fn switch_to(&self, state: &Path) -> Result<(), DiskError> {
        let fail = |error: io::Error| {
            DiskError::system("switching the state directory", &self.root, &error)
        };
        let name = state
            .file_name()
            .map(|name| name.to_string_lossy().into_owned())
            .unwrap_or_default();

        let temp = self.root.join("state.next");
        let mut file = File::create(&temp).map_err(fail)?;
        file.write_all(name.as_bytes()).map_err(fail)?;
        file.sync_all().map_err(fail)?;

        fs::rename(&temp, self.root.join(CURRENT)).map_err(fail)?;
        sync_dir(&self.root).map_err(fail)
    }

    /// Returns all files to the directory's owner. RocksDB creates files even when reading, and the node could not
    /// open those created by root.
    pub(crate) fn restore_ownership(&self) {
        let owned = fs::metadata(&self.root).and_then(|root| {
            let user = root.uid();
            let group = root.gid();
            if Uid::effective().is_root() && user != 0 {
                chown_recursive(&self.root, user, group)
            } else {
                Ok(())
            }
        });
        if let Err(error) = owned {
            let path = self.root.display();
            // Log reference: A process running as root opened the data directory and could not restore the
            // ownership of all files. Use `chown -R` to return them to the directory's owner.
            tracing::warn!(
                event = "files_of_root",
                %path,
                %error,
                "some files may be owned by root; use `chown -R` to return them to the data directory's \
                 owner"
            );
        }
    }

    /// Records why the databases must not be used, even though they are readable.
    pub(crate) fn condemn(&self, why: &str) -> Result<(), DiskError> {
        let path = self.root.join(CONDEMNED);
        let fail =
            |error: io::Error| DiskError::system("marking the data directory", &path, &error);
        let mut file = File::create(&path).map_err(fail)?;
        file.write_all(why.as_bytes())
            .and_then(|()| file.sync_all())
            .map_err(fail)?;
        sync_dir(&self.root).map_err(fail)
    }

    /// The reason passed to [`Self::condemn`], if any.
    ///
    /// # Errors
    /// If the marker exists but cannot be read. The data must not be used in that case either.
    pub(crate) fn condemned(&self) -> Result<Option<String>, DiskError> {
        let path = self.root.join(CONDEMNED);
        match fs::read(&path) {
            Ok(reason) => Ok(Some(String::from_utf8_lossy(&reason).into_owned())),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DiskError::system(
                "reading the data directory's marker",
                &path,
                &error,
            )),
        }
    }

    fn current_name(&self) -> Result<Option<String>, DiskError> {
        let path = self.root.join(CURRENT);
        match fs::read(&path).map(|name| String::from_utf8_lossy(&name).into_owned()) {
            Ok(name) if name.starts_with("state-") && !name.contains('/') => Ok(Some(name)),
            Ok(name) => Err(DiskError::damaged(
                &path,
                CURRENT,
                format!("invalid state directory name {name:?}"),
            )),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DiskError::system(
                "reading the state directory name",
                &path,
                &error,
            )),
        }
    }
}

/// Moves a damaged node's databases to `damaged-N` in the data directory, so that the node can rejoin empty. Deletes
/// nothing, and returns the new directory.
///
/// `log`, which holds the identity, is moved first, so an interrupted move leaves an empty node.
pub fn set_aside(root: &Path) -> Result<PathBuf, DiskError> {
    let fail = |error: io::Error| DiskError::system("setting damaged data aside", root, &error);
    let target = unused_path(root, "damaged");
    move_databases(root, &target, &[]).map_err(fail)?;
    Ok(target)
}

/// Moves a node's databases and roster to `replaced-N` in the data directory, and returns that path. Those of a node
/// that was never in a cluster are deleted instead. After an interruption, it must be called again.
pub fn leave_cluster(root: &Path, limits: &DiskLimits) -> Result<Option<PathBuf>, DiskError> {
    let fail = |error: io::Error| DiskError::system("setting old data aside", root, &error);
    let log = root.join("log");
    let temp = root.join("replaced.tmp");

    // Every member has saved a vote. A log that cannot be read is kept.
    let is_unused =
        log.exists() && matches!(LogDb::open(&log, limits).and_then(|db| db.vote()), Ok(None));

    move_databases(root, &temp, &[ROSTER]).map_err(fail)?;
    let target = if is_unused {
        fs::remove_dir_all(&temp).map_err(fail)?;
        None
    } else {
        let target = unused_path(root, "replaced");
        fs::rename(&temp, &target).map_err(fail)?;
        Some(target)
    };
    sync_dir(root).map_err(fail)?;
    Ok(target)
}

fn unused_path(root: &Path, prefix: &str) -> PathBuf {
    let mut paths = (1..=u32::MAX).map(|number| root.join(format!("{prefix}-{number}")));
    paths.find(|path| !path.exists()).unwrap_or_default()
}

fn move_databases(root: &Path, target: &Path, other_files: &[&str]) -> io::Result<()> {
    fs::create_dir_all(target)?;

    let mut names: Vec<String> = Vec::new();
    for entry in fs::read_dir(root)? {
        let name = entry?.file_name().to_string_lossy().into_owned();
        let is_single = ["log", "tide", CONDEMNED]
            .iter()
            .chain(other_files)
            .any(|file| *file == name);
        if is_single || name.starts_with("state") || name.starts_with("snapshot-") {
            names.push(name);
        }
    }

    names.sort();
    for name in names {
        fs::rename(root.join(&name), target.join(&name))?;
    }
    sync_dir(target)?;
    sync_dir(root)
}

fn chown_recursive(dir: &Path, user: u32, group: u32) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let entry = entry?;
        lchown(entry.path(), Some(user), Some(group))?;
        // Symlinks are not followed.
        if entry.file_type()?.is_dir() {
            chown_recursive(&entry.path(), user, group)?;
        }
    }
    Ok(())
}

/// Parses the number of a state or snapshot directory, including a snapshot left incomplete by a crash.
fn number_of(name: &str) -> Option<u64> {
    let number = name
        .strip_prefix("state-")
        .or_else(|| name.strip_prefix("snapshot-"))?;
    number
        .strip_suffix(TEMP_SUFFIX)
        .unwrap_or(number)
        .parse()
        .ok()
}

/// Creates the directory with mode 0700. If it exists and others have access, restricts it and logs a warning.
fn make_private(root: &Path) -> io::Result<()> {
    if let Some(parent) = root
        .parent()
        .filter(|parent| !parent.as_os_str().is_empty())
    {
        fs::create_dir_all(parent)?;
    }

    match DirBuilder::new().mode(OWNER_ONLY).create(root) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && root.is_dir() => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            return Err(io::Error::new(
                error.kind(),
                "the path is a file, not a directory; set `data` to a dedicated directory",
            ));
        }
        result => return result,
    }

    let mode = fs::metadata(root)?.permissions().mode() & 0o7777;
    if mode & 0o077 == 0 {
        return Ok(());
    }

    let path = root.display();
    if mode & STICKY != 0 {
        // Leave the permissions unchanged, because other users need them.
        // Log reference: The data directory is shared by all users, like `/tmp`. Set `data` to a dedicated
        // directory.
        tracing::warn!(
            event = "data_folder_shared",
            %path,
            "the data directory is shared by all users; set `data` to a dedicated directory"
        );
        return Ok(());
    }

    match fs::set_permissions(root, Permissions::from_mode(OWNER_ONLY)) {
        // Log reference: The data directory contains a secret and was readable by other users, so the node
        // changed its mode to 0700. No action is needed unless another tool resets the permissions.
        Ok(()) => tracing::warn!(
            event = "data_folder_closed",
            %path, was = format!("{mode:04o}"),
            "the data directory contains a secret and was readable by other users; changed its mode to 0700"
        ),
        // Log reference: The data directory is readable by other users, and the node cannot change its
        // permissions. Make the node's user the owner and set mode 0700.
        Err(error) => tracing::warn!(
            event = "data_folder_readable",
            %path, %error,
            "the data directory contains a secret and is readable by other users; restrict it with `chmod \
             0700`"
        ),
    }
    Ok(())
}

fn sync_dir(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    // Covers SEC-07.
    #[test]
    fn data_dir_is_restricted_to_its_owner() {
        let temp = tempfile::tempdir().unwrap();
        let new = temp.path().join("a/new");
        let old = temp.path().join("old");
        DataDir::open(&new).unwrap();
        assert_eq!(mode(&new), 0o700);
        fs::create_dir(&old).unwrap();
        for loose in [0o755, 0o750, 0o711, 0o777] {
            fs::set_permissions(&old, Permissions::from_mode(loose)).unwrap();
            DataDir::open(&old).unwrap();
            assert_eq!(mode(&old), 0o700, "it was {loose:o}");
        }
        // A directory shared by all users keeps its permissions.
        fs::set_permissions(&old, Permissions::from_mode(0o1777)).unwrap();
        DataDir::open(&old).unwrap();
        assert_eq!(mode(&old), 0o1777);
    }

    #[test]
    fn damaged_marker_still_condemns_the_data() {
        let temp = tempfile::tempdir().unwrap();
        let dir = DataDir::open(temp.path()).unwrap();
        let marker = temp.path().join(CONDEMNED);
        assert_eq!(dir.condemned().unwrap(), None);

        fs::write(&marker, b"reverted \xff").unwrap();
        assert!(dir.condemned().unwrap().is_some());

        fs::remove_file(&marker).unwrap();
        fs::create_dir(&marker).unwrap();
        assert!(dir.condemned().is_err());
    }

    #[test]
    fn file_at_the_data_dir_path_is_reported() {
        let temp = tempfile::tempdir().unwrap();
        let path = temp.path().join("file");
        fs::write(&path, "").unwrap();
        let error = DataDir::open(&path).unwrap_err().to_string();
        assert!(error.contains("a file, not a directory"), "{error}");
    }

    #[test]
    fn incomplete_snapshot_is_removed_and_its_number_not_reused() {
        let root = tempfile::tempdir().unwrap();
        for name in [
            "state-3",
            "snapshot-4",
            "snapshot-7.tmp",
            "damaged-1",
            "log",
        ] {
            fs::create_dir(root.path().join(name)).unwrap();
            fs::write(root.path().join(name).join("file"), "").unwrap();
        }
        let dir = DataDir::open(root.path()).unwrap();
        dir.switch_to(&root.path().join("state-3")).unwrap();
        dir.clean().unwrap();
        let mut left: Vec<String> = fs::read_dir(root.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
            .collect();
        left.sort();
        assert_eq!(left, ["damaged-1", "log", "state-3", "state.current"]);
        assert!(dir.new_snapshot().ends_with("snapshot-8"));
    }

    #[test]
    #[ignore = "suite: system"]
    fn files_created_by_root_are_returned_to_the_dir_owner() {
        const OWNER: u32 = 12_345;
        let root = tempfile::tempdir().unwrap();
        let dir = DataDir::open(root.path()).unwrap();
        fs::create_dir(dir.log()).unwrap();
        let file = dir.log().join("000001.log");
        fs::write(&file, "").unwrap();
        dir.restore_ownership();
        assert_eq!(
            fs::metadata(&file).unwrap().uid(),
            0,
            "the directory is owned by root"
        );
        lchown(root.path(), Some(OWNER), Some(OWNER)).unwrap();
        dir.restore_ownership();
        assert_eq!(fs::metadata(&file).unwrap().uid(), OWNER);
        assert_eq!(fs::metadata(dir.log()).unwrap().gid(), OWNER);
    }
}

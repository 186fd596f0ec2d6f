//! The layout of a data folder: which state folder is in use, new folders, and setting damaged data aside.
//!
//! Owns: names and renames. Does not know: what is in the databases. Inputs: the data folder's path. Outputs: paths;
//! folders moved. Invariants: one small file names the state folder in use. It is replaced atomically, so a snapshot is
//! installed entirely or not at all. When the node starts, state and snapshot folders that this file does not name are
//! removed. Only its owner may read the data folder, because the rows hold the secret from which clients' reconfigure
//! keys are derived.

use std::fs::{self, DirBuilder, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, PermissionsExt, lchown};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicU64, Ordering};

use nix::unistd::Uid;

use super::DiskError;

const CURRENT: &str = "state.current";
const CONDEMNED: &str = "condemned";
/// RocksDB adds this to a checkpoint's name until the checkpoint is complete.
const HALF_MADE: &str = ".tmp";
const OWNER_ALONE: u32 = 0o700;
const STICKY: u32 = 0o1000;

/// One node's data folder.
#[derive(Debug)]
pub struct DataFolder {
    root: PathBuf,
    next: AtomicU64,
}

impl DataFolder {
    /// Opens the folder, makes it if it is missing, and lets only its owner read it.
    ///
    /// # Errors
    /// What the system says.
    pub fn open(root: &Path) -> Result<Self, DiskError> {
        let fail = |error: io::Error| DiskError::system("opening the data directory", root, &error);
        make_private(root).map_err(fail)?;
        let folder = Self { root: root.to_owned(), next: AtomicU64::new(1) };
        for entry in fs::read_dir(root).map_err(fail)? {
            if let Some(number) = number_of(&entry.map_err(fail)?.file_name().to_string_lossy()) {
                folder.next.fetch_max(number.saturating_add(1), Ordering::Relaxed);
            }
        }
        Ok(folder)
    }

    /// Removes snapshots and states that are not in use. Call it only once the log database is open: its lock proves
    /// that no other process uses this folder. What cannot be removed stays, with a warning, until the next start.
    ///
    /// # Errors
    /// What the system says about listing the folder.
    pub fn clean(&self) -> Result<(), DiskError> {
        let fail = |error: io::Error| DiskError::system("listing the data directory", &self.root, &error);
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

    /// The data folder itself.
    #[must_use]
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The folder of the log database.
    #[must_use]
    pub fn log(&self) -> PathBuf {
        self.root.join("log")
    }

    /// The file of the synced mark.
    #[must_use]
    pub fn synced_mark(&self) -> PathBuf {
        self.root.join("tide")
    }

    /// The state folder in use; `None` before the first one is chosen.
    ///
    /// # Errors
    /// What the system says, or damage if the name in the file is none of ours.
    pub fn current_state(&self) -> Result<Option<PathBuf>, DiskError> {
        Ok(self.current_name()?.map(|name| self.root.join(name)))
    }

    /// A path for a new state folder, not used before.
    #[must_use]
    pub fn new_state(&self) -> PathBuf {
        self.root.join(format!("state-{}", self.next.fetch_add(1, Ordering::Relaxed)))
    }

    /// A path for a new snapshot folder, not used before.
    #[must_use]
    pub fn new_snapshot(&self) -> PathBuf {
        self.root.join(format!("snapshot-{}", self.next.fetch_add(1, Ordering::Relaxed)))
    }

    /// Puts `state` into use, durably and atomically.
    ///
    /// # Errors
    /// What the system says. The former state folder is then still in use.
    pub fn switch_to(&self, state: &Path) -> Result<(), DiskError> {
        let fail = |error: io::Error| DiskError::system("switching the state directory", &self.root, &error);
        let name = state.file_name().map(|name| name.to_string_lossy().into_owned()).unwrap_or_default();
        let draft = self.root.join("state.next");
        let mut file = File::create(&draft).map_err(fail)?;
        file.write_all(name.as_bytes()).map_err(fail)?;
        file.sync_all().map_err(fail)?;
        fs::rename(&draft, self.root.join(CURRENT)).map_err(fail)?;
        sync_folder(&self.root).map_err(fail)
    }

    /// Makes all files belong to the folder's owner again. RocksDB makes new files even to read. If an administrator
    /// did so as root, the node could not open them.
    pub fn give_back(&self) {
        let owned = fs::metadata(&self.root).and_then(|root| {
            let (user, group) = (root.uid(), root.gid());
            if Uid::effective().is_root() && user != 0 { give(&self.root, user, group) } else { Ok(()) }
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

    /// Notes that the databases must not be used, although they can be read without an error, and why.
    ///
    /// # Errors
    /// What the system says.
    pub fn condemn(&self, why: &str) -> Result<(), DiskError> {
        let path = self.root.join(CONDEMNED);
        let fail = |error: io::Error| DiskError::system("marking the data directory", &path, &error);
        let mut file = File::create(&path).map_err(fail)?;
        file.write_all(why.as_bytes()).and_then(|()| file.sync_all()).map_err(fail)?;
        sync_folder(&self.root).map_err(fail)
    }

    /// Why the databases must not be used, if that was noted.
    #[must_use]
    pub fn condemned(&self) -> Option<String> {
        fs::read_to_string(self.root.join(CONDEMNED)).ok()
    }

    fn current_name(&self) -> Result<Option<String>, DiskError> {
        let path = self.root.join(CURRENT);
        match fs::read_to_string(&path) {
            Ok(name) if name.starts_with("state-") && !name.contains('/') => Ok(Some(name)),
            Ok(name) => {
                Err(DiskError::damaged(&path, CURRENT, format!("invalid state directory name {name:?}")))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(DiskError::system("reading the state directory name", &path, &error)),
        }
    }
}

/// Moves a damaged node's databases into `damaged-N` inside the data folder, so that the node can start blank and
/// rejoin. Nothing is deleted. Returns the new folder.
///
/// # Errors
/// What the system says. `log` goes first, with it the identity: a half-done move is a blank node.
pub fn set_aside(root: &Path) -> Result<PathBuf, DiskError> {
    let fail = |error: io::Error| DiskError::system("setting damaged data aside", root, &error);
    let mut number = 1_u32;
    let target = loop {
        let candidate = root.join(format!("damaged-{number}"));
        match fs::create_dir(&candidate) {
            Ok(()) => break candidate,
            Err(error) if error.kind() == io::ErrorKind::AlreadyExists && number < u32::MAX => number += 1,
            Err(error) => return Err(fail(error)),
        }
    };
    let mut names: Vec<String> = Vec::new();
    for entry in fs::read_dir(root).map_err(fail)? {
        let name = entry.map_err(fail)?.file_name().to_string_lossy().into_owned();
        let is_single = ["log", "tide", CONDEMNED].contains(&name.as_str());
        if is_single || name.starts_with("state") || name.starts_with("snapshot-") {
            names.push(name);
        }
    }
    names.sort();
    for name in names {
        fs::rename(root.join(&name), target.join(&name)).map_err(fail)?;
    }
    sync_folder(&target).map_err(fail)?;
    sync_folder(root).map_err(fail)?;
    Ok(target)
}

fn give(folder: &Path, user: u32, group: u32) -> io::Result<()> {
    for entry in fs::read_dir(folder)? {
        let entry = entry?;
        lchown(entry.path(), Some(user), Some(group))?;
        // Links are not followed.
        if entry.file_type()?.is_dir() {
            give(&entry.path(), user, group)?;
        }
    }
    Ok(())
}

/// The number of a state or snapshot folder. A snapshot that a crash left incomplete has one too.
fn number_of(name: &str) -> Option<u64> {
    let number = name.strip_prefix("state-").or_else(|| name.strip_prefix("snapshot-"))?;
    number.strip_suffix(HALF_MADE).unwrap_or(number).parse().ok()
}

/// Makes the folder for its owner alone, if it is missing. If others may read an existing folder, removes their rights
/// and logs this.
fn make_private(root: &Path) -> io::Result<()> {
    if let Some(parent) = root.parent().filter(|parent| !parent.as_os_str().is_empty()) {
        fs::create_dir_all(parent)?;
    }
    match DirBuilder::new().mode(OWNER_ALONE).create(root) {
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists && root.is_dir() => {}
        Err(error) if error.kind() == io::ErrorKind::AlreadyExists => {
            return Err(io::Error::new(
                error.kind(),
                "the path is a file, not a directory; set `data` to a dedicated directory",
            ));
        }
        made => return made,
    }
    let mode = fs::metadata(root)?.permissions().mode() & 0o7777;
    if mode & 0o077 == 0 {
        return Ok(());
    }
    let path = root.display();
    if mode & STICKY != 0 {
        // All users share this folder, like /tmp. Its rights stay as they are, since others need them.
        // Log reference: The data directory is shared by all users, like `/tmp`. Set `data` to a dedicated
        // directory.
        tracing::warn!(
            event = "data_folder_shared",
            %path,
            "the data directory is shared by all users; set `data` to a dedicated directory"
        );
        return Ok(());
    }
    match fs::set_permissions(root, Permissions::from_mode(OWNER_ALONE)) {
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

fn sync_folder(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn mode(path: &Path) -> u32 {
        fs::metadata(path).unwrap().permissions().mode() & 0o7777
    }

    #[test]
    fn sec_07_the_data_folder_is_its_owners_alone_and_a_looser_one_is_tightened() {
        let outside = tempfile::tempdir().unwrap();
        let (new, old) = (outside.path().join("a/new"), outside.path().join("old"));
        DataFolder::open(&new).unwrap();
        assert_eq!(mode(&new), 0o700);
        fs::create_dir(&old).unwrap();
        for loose in [0o755, 0o750, 0o711, 0o777] {
            fs::set_permissions(&old, Permissions::from_mode(loose)).unwrap();
            DataFolder::open(&old).unwrap();
            assert_eq!(mode(&old), 0o700, "it was {loose:o}");
        }
        // The rights of a folder that all users share are not changed.
        fs::set_permissions(&old, Permissions::from_mode(0o1777)).unwrap();
        DataFolder::open(&old).unwrap();
        assert_eq!(mode(&old), 0o1777);
    }

    #[test]
    fn a_file_in_the_folders_place_is_named() {
        let outside = tempfile::tempdir().unwrap();
        let path = outside.path().join("file");
        fs::write(&path, "").unwrap();
        let error = DataFolder::open(&path).unwrap_err().to_string();
        assert!(error.contains("a file, not a directory"), "{error}");
    }

    #[test]
    fn what_a_crash_left_half_made_is_removed_and_its_number_not_used_again() {
        let root = tempfile::tempdir().unwrap();
        for name in ["state-3", "snapshot-4", "snapshot-7.tmp", "damaged-1", "log"] {
            fs::create_dir(root.path().join(name)).unwrap();
            fs::write(root.path().join(name).join("file"), "").unwrap();
        }
        let folder = DataFolder::open(root.path()).unwrap();
        folder.switch_to(&root.path().join("state-3")).unwrap();
        folder.clean().unwrap();
        let mut left: Vec<String> = fs::read_dir(root.path())
            .unwrap()
            .map(|entry| entry.unwrap().file_name().to_string_lossy().into_owned())
            .collect();
        left.sort();
        assert_eq!(left, ["damaged-1", "log", "state-3", "state.current"]);
        assert!(folder.new_snapshot().ends_with("snapshot-8"));
    }

    #[test]
    #[ignore = "needs root"]
    fn files_that_root_made_go_back_to_the_folders_owner() {
        const OWNER: u32 = 12_345;
        let root = tempfile::tempdir().unwrap();
        let folder = DataFolder::open(root.path()).unwrap();
        fs::create_dir(folder.log()).unwrap();
        let file = folder.log().join("000001.log");
        fs::write(&file, "").unwrap();
        folder.give_back();
        assert_eq!(fs::metadata(&file).unwrap().uid(), 0, "the folder is root's");
        lchown(root.path(), Some(OWNER), Some(OWNER)).unwrap();
        folder.give_back();
        assert_eq!(fs::metadata(&file).unwrap().uid(), OWNER);
        assert_eq!(fs::metadata(folder.log()).unwrap().gid(), OWNER);
    }
}

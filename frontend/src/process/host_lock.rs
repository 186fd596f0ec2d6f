//! The exclusive file lock with which a restarted frontend proves that its predecessor has terminated (R6).
//!
//! The file contains 16 random bytes and an acquisition count. The process holds the lock for its lifetime, and the
//! kernel releases it however the process exits. The proof sent to the store identifies the machine's boot and the
//! file, so another process can present it only after the first has exited. Without a proof, the store waits until
//! the predecessor's autonomy ends.
//!
//! The file must outlive the process (see `lock_path`) and be on a local file system, because a network file system
//! can drop a live process's lock. Cloning a running machine can make the proof wrong.

use leasehold_model::session::HostProof;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::statfs::{AFS_SUPER_MAGIC, FsType, NFS_SUPER_MAGIC, SMB_SUPER_MAGIC, fstatfs};
use nix::unistd::geteuid;
use siphasher::sip128::{Hasher128, SipHasher13};
use std::fs::{File, Metadata, OpenOptions};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::lock_path::this_user;

/// The kernel's random ID for this boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// The random bytes at the start of the file.
const SECRET_LEN: usize = 16;
/// The secret, followed by the acquisition count.
const FILE_LEN: usize = SECRET_LEN + 8;

/// File systems that can drop a live process's lock. The last two are CIFS and SMB2.
const NETWORK_FILE_SYSTEMS: [FsType; 5] = [
    NFS_SUPER_MAGIC,
    AFS_SUPER_MAGIC,
    SMB_SUPER_MAGIC,
    FsType(0xff53_4d42),
    FsType(0xfe53_4d42),
];

/// Why the lock could not be acquired.
#[derive(Debug, thiserror::Error)]
pub enum HostLockError {
    /// Another process has the lock.
    #[error(
        "{} is locked: this frontend is already running on this machine. Stop the other process or, if it \
         is a different frontend, set a separate `lock_file` for each",
        path.display()
    )]
    Held { path: PathBuf },
    /// The file cannot be used.
    #[error("{}", describe_file_error(path, source))]
    File {
        path: PathBuf,
        source: std::io::Error,
    },
    /// The file is on a network file system, where a lock proves nothing.
    #[error(
        "{} is on a network file system, where locks are unreliable; set `lock_file` to a path on a local \
         disk",
        path.display()
    )]
    Network { path: PathBuf },
    /// The file belongs to another user.
    #[error("{} is not a file owned by {}; remove it or change `lock_file`", path.display(), this_user())]
    Foreign { path: PathBuf },
    /// The file has unrelated content, which must not be overwritten.
    #[error(
        "{} is not a frontend lock file: unexpected content; change `lock_file`, or remove the file if it \
         is not needed",
        path.display()
    )]
    NotALock { path: PathBuf },
    #[error("cannot read {BOOT_ID}: {0}")]
    BootId(std::io::Error),
}

fn describe_file_error(path: &Path, error: &std::io::Error) -> String {
    let file = path.display();
    let user = this_user();
    let dir = path
        .parent()
        .map_or_else(|| "/".into(), |dir| dir.display().to_string());

    match error.kind() {
        ErrorKind::NotFound => {
            format!(
                "cannot create {file}: directory {dir} does not exist; create it and make it writable \
                 by {user}"
            )
        }
        ErrorKind::PermissionDenied => {
            format!(
                "{user} cannot write to {file}; make that user the directory's owner (`chown`) or change \
                 `lock_file`"
            )
        }
        ErrorKind::ReadOnlyFilesystem => {
            format!(
                "{file} is on a file system that is read-only for this process; change `lock_file`"
            )
        }
        _ => format!("cannot use {file}: {error}"),
    }
}

/// The lock, held until it is dropped.
#[derive(Debug)]
pub struct HostLock {
    _file: Flock<File>,
    proof: HostProof,
}

impl HostLock {
    /// Locks `path`, creating it if necessary.
    ///
    /// Fails if another process holds the lock, or the file or the boot ID is unusable.
    pub fn acquire(path: &Path) -> Result<Self, HostLockError> {
        Self::lock_file(path, 0, |_| true)
    }

    /// Like [`HostLock::acquire`], for a directory that other users can write to. Refuses symlinks and other users'
    /// files.
    pub(crate) fn acquire_in_shared_dir(path: &Path) -> Result<Self, HostLockError> {
        Self::lock_file(path, libc::O_NOFOLLOW, |metadata| {
            metadata.is_file() && metadata.uid() == geteuid().as_raw()
        })
    }

    fn lock_file(
        path: &Path,
        flags: i32,
        is_ours: fn(&Metadata) -> bool,
    ) -> Result<Self, HostLockError> {
        let file_error = |source| HostLockError::File {
            path: path.to_owned(),
            source,
        };
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .custom_flags(flags)
            .open(path)
            .map_err(file_error)?;

        let metadata = file.metadata().map_err(file_error)?;
        if !is_ours(&metadata) {
            return Err(HostLockError::Foreign {
                path: path.to_owned(),
            });
        }
        if is_on_network(&file).map_err(file_error)? {
            return Err(HostLockError::Network {
                path: path.to_owned(),
            });
        }

        let mut file =
            Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, error)| {
                if error == nix::errno::Errno::EWOULDBLOCK {
                    HostLockError::Held {
                        path: path.to_owned(),
                    }
                } else {
                    file_error(error.into())
                }
            })?;
        let Some((secret, count)) = increment_count(&mut file).map_err(file_error)? else {
            return Err(HostLockError::NotALock {
                path: path.to_owned(),
            });
        };

        // Hash the device and inode, so that a copy of the file (in another container, say) is a different lock.
        let mut hash = SipHasher13::new_with_key(&secret);
        std::hash::Hasher::write_u64(&mut hash, metadata.dev());
        std::hash::Hasher::write_u64(&mut hash, metadata.ino());
        let boot_id = boot_id().map_err(HostLockError::BootId)?;
        Ok(Self {
            _file: file,
            proof: HostProof {
                boot_id,
                lock_id: hash.finish128().as_bytes(),
                generation: count,
            },
        })
    }

    /// The proof that the session presents to the store.
    #[must_use]
    pub fn proof(&self) -> HostProof {
        self.proof
    }
}

pub(super) fn is_on_network(file: &File) -> std::io::Result<bool> {
    Ok(NETWORK_FILE_SYSTEMS.contains(&fstatfs(file)?.filesystem_type()))
}

/// Increments the count and syncs it to disk before returning it with the secret. Returns `None`, leaving the file
/// unchanged, if it is not a lock file.
fn increment_count(file: &mut File) -> std::io::Result<Option<([u8; SECRET_LEN], u64)>> {
    let mut contents = Vec::with_capacity(FILE_LEN + 1);
    let limit = u64::try_from(FILE_LEN + 1).unwrap_or(u64::MAX);
    Read::by_ref(file).take(limit).read_to_end(&mut contents)?;

    // After a power loss, the file may have the right length but contain only zeros.
    let is_new = contents.is_empty() || contents == [0; FILE_LEN];
    let (secret, previous) = if is_new {
        let mut secret = [0; SECRET_LEN];
        getrandom::fill(&mut secret).map_err(|error| std::io::Error::other(error.to_string()))?;
        (secret, 0)
    } else {
        let Some(parsed) = parse_contents(&contents) else {
            return Ok(None);
        };
        parsed
    };
    let count = previous.saturating_add(1);

    // A single in-place write, so that a crash leaves the old or the new content and never a fragment that looks like
    // a foreign file.
    let mut updated = [0; FILE_LEN];
    updated[..SECRET_LEN].copy_from_slice(&secret);
    updated[SECRET_LEN..].copy_from_slice(&count.to_be_bytes());
    file.write_all_at(&updated, 0)?;
    file.sync_all()?;
    Ok(Some((secret, count)))
}

/// Parses the secret and count. A text file of the same length has an implausibly large count and is refused.
fn parse_contents(contents: &[u8]) -> Option<([u8; SECRET_LEN], u64)> {
    let (secret, count) = contents.split_at_checked(SECRET_LEN)?;
    let count = u64::from_be_bytes(count.try_into().ok()?);
    (count <= u32::MAX.into()).then_some((secret.try_into().ok()?, count))
}

fn boot_id() -> std::io::Result<[u8; 16]> {
    let text = std::fs::read_to_string(BOOT_ID)?;
    let digits: String = text.chars().filter(char::is_ascii_hexdigit).collect();
    u128::from_str_radix(&digits, 16)
        .map(u128::to_be_bytes)
        .map_err(|_| std::io::Error::other("invalid boot ID"))
}

#[cfg(test)]
mod tests {
    use super::*;

    // Covers R6.
    #[test]
    fn lock_is_exclusive_and_successor_gets_same_proof() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("fe-a.lock");
        let first = HostLock::acquire(&path).unwrap();
        assert!(matches!(
            HostLock::acquire(&path),
            Err(HostLockError::Held { .. })
        ));
        let proof = first.proof();
        drop(first);
        let next = HostLock::acquire(&path).unwrap().proof();
        assert_eq!(
            next,
            HostProof {
                generation: proof.generation + 1,
                ..proof
            }
        );
    }

    // Covers R6.
    #[test]
    fn other_files_and_copies_have_different_lock_ids() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let first = HostLock::acquire(&path("a")).unwrap().proof();
        let other = HostLock::acquire(&path("b")).unwrap().proof();
        std::fs::copy(path("a"), path("copy")).unwrap();
        let copy = HostLock::acquire(&path("copy")).unwrap().proof();
        assert_eq!(first.boot_id, other.boot_id);
        assert!(first.lock_id != other.lock_id && first.lock_id != copy.lock_id);
    }

    #[test]
    fn unrelated_files_are_preserved_and_old_lock_files_accepted() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("notes.txt");
        for contents in [
            "x",
            "exactly sixteen.",
            "exactly 24 octets long.\n",
            "a longer text than any lock file\n",
        ] {
            std::fs::write(&path, contents).unwrap();
            let refused = HostLock::acquire(&path).unwrap_err().to_string();
            assert!(
                refused.contains("notes.txt is not a frontend lock file"),
                "{refused}"
            );
            assert_eq!(std::fs::read_to_string(&path).unwrap(), contents);
        }
        // 16 random bytes and the acquisition count.
        let released = [&[0xa7; SECRET_LEN][..], &41_u64.to_be_bytes()].concat();
        std::fs::write(&path, &released).unwrap();
        assert_eq!(HostLock::acquire(&path).unwrap().proof().generation, 42);
        assert_eq!(
            std::fs::read(&path).unwrap()[..SECRET_LEN],
            released[..SECRET_LEN]
        );
        std::fs::write(&path, [0; FILE_LEN]).unwrap();
        assert_eq!(HostLock::acquire(&path).unwrap().proof().generation, 1);
    }

    #[test]
    fn creation_error_includes_path_and_fix() {
        let error = HostLock::acquire(Path::new("/proc/no/such/folder/lock"))
            .unwrap_err()
            .to_string();
        assert!(
            error.contains("/proc/no/such/folder/lock") && error.contains("does not exist"),
            "{error}"
        );
        let denied = describe_file_error(Path::new("/run/x"), &ErrorKind::PermissionDenied.into());
        assert!(
            denied.starts_with("user ")
                && denied.contains("cannot write to /run/x; make that user"),
            "{denied}"
        );
    }

    // Covers R6.
    #[test]
    fn symlink_in_shared_dir_is_not_followed() {
        let dir = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(dir.path().join("elsewhere"), dir.path().join("lock")).unwrap();
        assert!(HostLock::acquire_in_shared_dir(&dir.path().join("lock")).is_err());
        assert!(!dir.path().join("elsewhere").exists());
        // A configured path may be a symlink, because the operator chose it.
        assert!(HostLock::acquire(&dir.path().join("lock")).is_ok());
    }
}

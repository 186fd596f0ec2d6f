//! The exclusive lock by which a restarted frontend proves that its predecessor is gone (R6).
//!
//! Owns a file on this machine that holds 16 random octets and a count of how often it was locked. It is locked as long
//! as the process lives; the kernel releases the lock when the process ends, in whatever way. The proof that the
//! session shows to the store names the boot of the machine and the file. A later process can show the same proof only
//! after the earlier one is gone. Knows nothing of sessions. Without a lock, or while another process has it, there is
//! no proof, and the store waits until the predecessor's autonomy ends.
//!
//! The file must outlast the process (`lock_place` knows where it does) and lie on a file system of this machine. On a
//! network file system a lock can be lost while its holder lives, so there it proves nothing. If a machine is copied
//! while it runs, the proof can be wrong.

use leasehold_proto::session::HostProof;
use nix::fcntl::{Flock, FlockArg};
use nix::sys::statfs::{AFS_SUPER_MAGIC, FsType, NFS_SUPER_MAGIC, SMB_SUPER_MAGIC, fstatfs};
use nix::unistd::geteuid;
use siphasher::sip128::{Hasher128, SipHasher13};
use std::fs::{File, Metadata, OpenOptions};
use std::io::{ErrorKind, Read};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use super::lock_place::this_user;

/// The kernel's random name of this boot.
const BOOT_ID: &str = "/proc/sys/kernel/random/boot_id";
/// Random octets at the beginning of the file.
const SECRET_LEN: usize = 16;
/// After them, how often the lock was taken.
const FILE_LEN: usize = SECRET_LEN + 8;

/// File systems on which a lock can be lost while its holder lives. The last two are Linux's names for Windows shares.
const NETWORK_FILE_SYSTEMS: [FsType; 5] =
    [NFS_SUPER_MAGIC, AFS_SUPER_MAGIC, SMB_SUPER_MAGIC, FsType(0xff53_4d42), FsType(0xfe53_4d42)];

/// Why there is no proof.
#[derive(Debug, thiserror::Error)]
pub enum HostLockError {
    /// Another process has the lock.
    #[error(
        "{} is locked: this frontend is already running on this machine. Stop the other process or, if it \
         is a different frontend, set a separate `lock_file` for each",
        path.display()
    )]
    Held {
        /// The file.
        path: PathBuf,
    },
    /// The file cannot be used.
    #[error("{}", file_words(path, source))]
    File {
        /// The file.
        path: PathBuf,
        /// What the system says.
        source: std::io::Error,
    },
    /// The file is on a network file system, where a lock proves nothing.
    #[error(
        "{} is on a network file system, where locks are unreliable; set `lock_file` to a path on a local \
         disk",
        path.display()
    )]
    Network {
        /// The file.
        path: PathBuf,
    },
    /// The file belongs to another user.
    #[error("{} is not a file owned by {}; remove it or change `lock_file`", path.display(), this_user())]
    Foreign {
        /// The file.
        path: PathBuf,
    },
    /// The file has other content, which somebody may need.
    #[error(
        "{} is not a frontend lock file: unexpected content; change `lock_file`, or remove the file if it \
         is not needed",
        path.display()
    )]
    NotALock {
        /// The file.
        path: PathBuf,
    },
    /// The kernel does not give the id of this boot.
    #[error("cannot read {BOOT_ID}: {0}")]
    BootId(std::io::Error),
}

fn file_words(path: &Path, error: &std::io::Error) -> String {
    let (file, user) = (path.display(), this_user());
    let folder = path.parent().map_or_else(|| "/".into(), |folder| folder.display().to_string());
    match error.kind() {
        ErrorKind::NotFound => {
            format!(
                "cannot create {file}: directory {folder} does not exist; create it and make it writable \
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
            format!("{file} is on a file system that is read-only for this process; change `lock_file`")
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
    /// Locks a file; makes it if it does not exist.
    ///
    /// # Errors
    /// Another process has the lock, or the file or the boot id cannot be read.
    pub fn take(path: &Path) -> Result<Self, HostLockError> {
        Self::take_file(path, 0, |_| true)
    }

    /// As [`HostLock::take`], in a folder to which others may write. It follows no link and takes no file of another
    /// user.
    ///
    /// # Errors
    /// As for [`HostLock::take`].
    pub fn take_among_others(path: &Path) -> Result<Self, HostLockError> {
        Self::take_file(path, libc::O_NOFOLLOW, |found| found.is_file() && found.uid() == geteuid().as_raw())
    }

    fn take_file(path: &Path, flags: i32, is_ours: fn(&Metadata) -> bool) -> Result<Self, HostLockError> {
        let broken = |source| HostLockError::File { path: path.to_owned(), source };
        let file = OpenOptions::new()
            .read(true)
            .write(true)
            .create(true)
            .truncate(false)
            .mode(0o600)
            .custom_flags(flags)
            .open(path)
            .map_err(broken)?;
        let found = file.metadata().map_err(broken)?;
        if !is_ours(&found) {
            return Err(HostLockError::Foreign { path: path.to_owned() });
        }
        let kind = fstatfs(&file).map_err(|errno| broken(errno.into()))?.filesystem_type();
        if NETWORK_FILE_SYSTEMS.contains(&kind) {
            return Err(HostLockError::Network { path: path.to_owned() });
        }
        let mut file = Flock::lock(file, FlockArg::LockExclusiveNonblock).map_err(|(_, error)| {
            if error == nix::errno::Errno::EWOULDBLOCK {
                HostLockError::Held { path: path.to_owned() }
            } else {
                broken(error.into())
            }
        })?;
        let Some((secret, holding)) = take_turn(&mut file).map_err(broken)? else {
            return Err(HostLockError::NotALock { path: path.to_owned() });
        };
        // Device and inode are part of the hash, so a copy of the file, in another container perhaps, counts as
        // another file.
        let mut hash = SipHasher13::new_with_key(&secret);
        std::hash::Hasher::write_u64(&mut hash, found.dev());
        std::hash::Hasher::write_u64(&mut hash, found.ino());
        let boot_id = boot_id().map_err(HostLockError::BootId)?;
        Ok(Self { _file: file, proof: HostProof { boot_id, lock_id: hash.finish128().as_bytes(), holding } })
    }

    /// The proof that the session shows to the store.
    #[must_use]
    pub fn proof(&self) -> HostProof {
        self.proof
    }
}

/// Raises the count in the file by one and returns the file's content. The new count is on disk before anybody is
/// shown it. `None`, and an unchanged file, if the file has other content.
fn take_turn(file: &mut File) -> std::io::Result<Option<([u8; SECRET_LEN], u64)>> {
    let mut held = Vec::with_capacity(FILE_LEN + 1);
    let bound = u64::try_from(FILE_LEN + 1).unwrap_or(u64::MAX);
    Read::by_ref(file).take(bound).read_to_end(&mut held)?;
    // After a loss of power the file may have its length but only zeros.
    let is_new = held.is_empty() || held == [0; FILE_LEN];
    let (secret, taken) = if is_new {
        let mut secret = [0; SECRET_LEN];
        getrandom::fill(&mut secret).map_err(|error| std::io::Error::other(error.to_string()))?;
        (secret, 0)
    } else {
        let Some(known) = known(&held) else { return Ok(None) };
        known
    };
    let holding = taken.saturating_add(1);
    // Written in one piece and in place. So after a crash the file has the old or the new content, never a part that
    // would be taken for another frontend's file.
    let mut now = [0; FILE_LEN];
    now[..SECRET_LEN].copy_from_slice(&secret);
    now[SECRET_LEN..].copy_from_slice(&holding.to_be_bytes());
    file.write_all_at(&now, 0)?;
    file.sync_all()?;
    Ok(Some((secret, holding)))
}

/// The secret and the count of a lock file. Text of the same length would give a count that no lock file ever reaches,
/// so it is refused.
fn known(held: &[u8]) -> Option<([u8; SECRET_LEN], u64)> {
    let (secret, count) = held.split_at_checked(SECRET_LEN)?;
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

    #[test]
    fn r6_the_next_holder_shows_the_same_proof_and_nobody_shows_it_at_the_same_time() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("fe-a.lock");
        let first = HostLock::take(&path).unwrap();
        assert!(matches!(HostLock::take(&path), Err(HostLockError::Held { .. })));
        let proof = first.proof();
        drop(first);
        let next = HostLock::take(&path).unwrap().proof();
        assert_eq!(next, HostProof { holding: proof.holding + 1, ..proof });
    }

    #[test]
    fn r6_another_file_and_a_copy_of_it_are_other_locks() {
        let folder = tempfile::tempdir().unwrap();
        let path = |name: &str| folder.path().join(name);
        let first = HostLock::take(&path("a")).unwrap().proof();
        let other = HostLock::take(&path("b")).unwrap().proof();
        std::fs::copy(path("a"), path("copy")).unwrap();
        let copy = HostLock::take(&path("copy")).unwrap().proof();
        assert_eq!(first.boot_id, other.boot_id);
        assert!(first.lock_id != other.lock_id && first.lock_id != copy.lock_id);
    }

    #[test]
    fn what_is_no_lock_file_is_left_alone_and_those_of_earlier_releases_are_taken() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("notes.txt");
        for dear in
            ["x", "exactly sixteen.", "exactly 24 octets long.\n", "a longer text than any lock file\n"]
        {
            std::fs::write(&path, dear).unwrap();
            let refused = HostLock::take(&path).unwrap_err().to_string();
            assert!(refused.contains("notes.txt is not a frontend lock file"), "{refused}");
            assert_eq!(std::fs::read_to_string(&path).unwrap(), dear);
        }
        // 16 random octets, and how often it was locked.
        let released = [&[0xa7; SECRET_LEN][..], &41_u64.to_be_bytes()].concat();
        std::fs::write(&path, &released).unwrap();
        assert_eq!(HostLock::take(&path).unwrap().proof().holding, 42);
        assert_eq!(std::fs::read(&path).unwrap()[..SECRET_LEN], released[..SECRET_LEN]);
        std::fs::write(&path, [0; FILE_LEN]).unwrap();
        assert_eq!(HostLock::take(&path).unwrap().proof().holding, 1);
    }

    #[test]
    fn a_file_that_cannot_be_made_is_named_with_what_to_do() {
        let error = HostLock::take(Path::new("/proc/no/such/folder/lock")).unwrap_err().to_string();
        assert!(error.contains("/proc/no/such/folder/lock") && error.contains("does not exist"), "{error}");
        let denied = file_words(Path::new("/run/x"), &ErrorKind::PermissionDenied.into());
        assert!(
            denied.starts_with("user ") && denied.contains("cannot write to /run/x; make that user"),
            "{denied}"
        );
    }

    #[test]
    fn r6_a_link_that_somebody_laid_there_is_not_followed() {
        let folder = tempfile::tempdir().unwrap();
        std::os::unix::fs::symlink(folder.path().join("elsewhere"), folder.path().join("lock")).unwrap();
        assert!(HostLock::take_among_others(&folder.path().join("lock")).is_err());
        assert!(!folder.path().join("elsewhere").exists());
        // A file that the configuration names is accepted, since the operator chose it.
        assert!(HostLock::take(&folder.path().join("lock")).is_ok());
    }
}

//! The socket's file: only its owner can use it, a file left by a crash is replaced, and the file is removed at the
//! end.
//!
//! The mode is set between bind and listen, so nobody else can connect at any moment.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use socket2::{Domain, SockAddr, Socket, Type};

use crate::process::lock_place::this_user;

/// How many connections wait in the kernel while all places are taken.
const BACKLOG: i32 = 16;

/// Reading and writing for the owner alone.
const MODE: u32 = 0o600;

/// Why there is no status socket.
#[derive(Debug, thiserror::Error)]
pub enum StatusSocketError {
    /// The path is something else than a socket.
    #[error(
        "cannot create status socket {}: the file exists and is not a socket; move it or change \
         `status_socket`",
        path.display()
    )]
    NotASocket {
        /// The path.
        path: PathBuf,
    },
    /// Another process answers on this socket.
    #[error(
        "cannot create status socket {}: another process is listening on it; stop that process or change \
         `status_socket`",
        path.display()
    )]
    InUse {
        /// The path.
        path: PathBuf,
    },
    /// A system call failed.
    #[error("cannot create status socket {}: {}", path.display(), system_words(path, doing, source))]
    System {
        /// The path.
        path: PathBuf,
        /// What was being done.
        doing: &'static str,
        /// The error of the system.
        source: std::io::Error,
    },
}

fn system_words(path: &Path, doing: &str, error: &std::io::Error) -> String {
    let folder = path.parent().map_or_else(|| "/".into(), |folder| folder.display().to_string());
    let user = this_user();
    match error.kind() {
        ErrorKind::NotFound => format!(
            "directory {folder} does not exist; create it and make it writable by {user} (systemd: \
             RuntimeDirectory=leasehold)"
        ),
        ErrorKind::PermissionDenied => {
            format!(
                "{user} cannot write to {folder}; make that user its owner (`chown`) or change \
                 `status_socket`"
            )
        }
        _ => format!("{error} ({doing})"),
    }
}

/// The file of a socket. Dropping this removes the file, unless another file has taken its place.
#[derive(Debug)]
pub(in crate::process) struct SocketFile {
    path: PathBuf,
    device: u64,
    inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let still_ours = std::fs::symlink_metadata(&self.path)
            .is_ok_and(|found| (found.dev(), found.ino()) == (self.device, self.inode));
        if still_ours {
            // If the file cannot be removed, the next start finds that nobody answers there, and replaces it.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Opens the socket in non-blocking mode. A file on which nobody answers is replaced.
///
/// # Errors
/// [`StatusSocketError`]. Any other file in this place is left as it was.
pub(in crate::process) fn open(path: &Path) -> Result<(UnixListener, SocketFile), StatusSocketError> {
    let failed = |doing| move |source| StatusSocketError::System { path: path.to_owned(), doing, source };
    let address = SockAddr::unix(path).map_err(failed("parsing the path"))?;
    clear(path, &address)?;
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None).map_err(failed("creating a socket"))?;
    socket.bind(&address).map_err(failed("binding"))?;
    let found = std::fs::symlink_metadata(path).map_err(failed("reading file metadata"))?;
    let file = SocketFile { path: path.to_owned(), device: found.dev(), inode: found.ino() };
    std::fs::set_permissions(path, Permissions::from_mode(MODE)).map_err(failed("setting permissions"))?;
    socket.listen(BACKLOG).map_err(failed("listening"))?;
    socket.set_nonblocking(true).map_err(failed("setting non-blocking mode"))?;
    Ok((UnixListener::from(socket), file))
}

/// Removes the file of a socket on which nobody answers.
fn clear(path: &Path, address: &SockAddr) -> Result<(), StatusSocketError> {
    let failed = |doing| move |source| StatusSocketError::System { path: path.to_owned(), doing, source };
    let found = match std::fs::symlink_metadata(path) {
        Ok(found) => found,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed("reading file metadata")(error)),
    };
    if !found.file_type().is_socket() {
        return Err(StatusSocketError::NotASocket { path: path.to_owned() });
    }
    let knock = Socket::new(Domain::UNIX, Type::STREAM, None).map_err(failed("creating a socket"))?;
    // Non-blocking, because the other process may have no room for one more connection.
    knock.set_nonblocking(true).map_err(failed("setting non-blocking mode"))?;
    match knock.connect(address) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            std::fs::remove_file(path).map_err(failed("removing the stale socket"))
        }
        Ok(()) => Err(StatusSocketError::InUse { path: path.to_owned() }),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(StatusSocketError::InUse { path: path.to_owned() })
        }
        Err(error) => Err(failed("checking whether the socket is in use")(error)),
    }
}

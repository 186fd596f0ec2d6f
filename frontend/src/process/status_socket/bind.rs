//! Creates the status socket's file, replaces a stale one left by a crash, and removes it on drop.
//!
//! The mode is set between bind and listen, so other users can never connect.

use std::fs::Permissions;
use std::io::ErrorKind;
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::os::unix::net::UnixListener;
use std::path::{Path, PathBuf};

use socket2::{Domain, SockAddr, Socket, Type};

use crate::process::lock_path::this_user;

/// The listen backlog.
const BACKLOG: i32 = 16;

/// Owner-only access.
const MODE: u32 = 0o600;

/// Why the status socket could not be created.
#[derive(Debug, thiserror::Error)]
pub enum StatusSocketError {
    #[error(
        "cannot create status socket {}: the file exists and is not a socket; move it or change \
         `status_socket`",
        path.display()
    )]
    NotASocket { path: PathBuf },
    #[error(
        "cannot create status socket {}: another process is listening on it; stop that process or change \
         `status_socket`",
        path.display()
    )]
    InUse { path: PathBuf },
    /// A system call failed.
    #[error("cannot create status socket {}: {}", path.display(), describe_system_error(path, operation, source))]
    System {
        path: PathBuf,
        operation: &'static str,
        source: std::io::Error,
    },
}

fn describe_system_error(path: &Path, operation: &str, error: &std::io::Error) -> String {
    let dir = path
        .parent()
        .map_or_else(|| "/".into(), |dir| dir.display().to_string());
    let user = this_user();
    match error.kind() {
        ErrorKind::NotFound => format!(
            "directory {dir} does not exist; create it and make it writable by {user} (systemd: \
             set RuntimeDirectory)"
        ),
        ErrorKind::PermissionDenied => {
            format!(
                "{user} cannot write to {dir}; make that user its owner (`chown`) or change \
                 `status_socket`"
            )
        }
        _ => format!("{error} ({operation})"),
    }
}

/// Removes the socket's file on drop, unless it has been replaced.
#[derive(Debug)]
pub(in crate::process) struct SocketFile {
    path: PathBuf,
    device: u64,
    inode: u64,
}

impl Drop for SocketFile {
    fn drop(&mut self) {
        let still_ours = std::fs::symlink_metadata(&self.path)
            .is_ok_and(|metadata| (metadata.dev(), metadata.ino()) == (self.device, self.inode));
        if still_ours {
            // If removal fails, the next start replaces the stale file.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Opens the socket in non-blocking mode, replacing a stale socket file. Any other file at `path` is left untouched
/// and causes an error.
pub(in crate::process) fn open(
    path: &Path,
) -> Result<(UnixListener, SocketFile), StatusSocketError> {
    let failed = |operation| {
        move |source| StatusSocketError::System {
            path: path.to_owned(),
            operation,
            source,
        }
    };
    let address = SockAddr::unix(path).map_err(failed("parsing the path"))?;
    remove_stale(path, &address)?;

    let socket =
        Socket::new(Domain::UNIX, Type::STREAM, None).map_err(failed("creating a socket"))?;
    socket.bind(&address).map_err(failed("binding"))?;

    // If a later step fails, dropping `file` removes the socket's file again.
    let metadata = std::fs::symlink_metadata(path).map_err(failed("reading file metadata"))?;
    let file = SocketFile {
        path: path.to_owned(),
        device: metadata.dev(),
        inode: metadata.ino(),
    };

    std::fs::set_permissions(path, Permissions::from_mode(MODE))
        .map_err(failed("setting permissions"))?;
    socket.listen(BACKLOG).map_err(failed("listening"))?;
    socket
        .set_nonblocking(true)
        .map_err(failed("setting non-blocking mode"))?;
    Ok((UnixListener::from(socket), file))
}

/// Removes the socket file if it has no listener.
fn remove_stale(path: &Path, address: &SockAddr) -> Result<(), StatusSocketError> {
    let failed = |operation| {
        move |source| StatusSocketError::System {
            path: path.to_owned(),
            operation,
            source,
        }
    };
    let metadata = match std::fs::symlink_metadata(path) {
        Ok(metadata) => metadata,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(failed("reading file metadata")(error)),
    };

    if !metadata.file_type().is_socket() {
        return Err(StatusSocketError::NotASocket {
            path: path.to_owned(),
        });
    }

    // Only a refused connection shows that no process is listening.
    let probe =
        Socket::new(Domain::UNIX, Type::STREAM, None).map_err(failed("creating a socket"))?;
    // The probe does not block, because the listener's backlog may be full.
    probe
        .set_nonblocking(true)
        .map_err(failed("setting non-blocking mode"))?;
    match probe.connect(address) {
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {
            std::fs::remove_file(path).map_err(failed("removing the stale socket"))
        }
        Ok(()) => Err(StatusSocketError::InUse {
            path: path.to_owned(),
        }),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Err(StatusSocketError::InUse {
            path: path.to_owned(),
        }),
        Err(error) => Err(failed("checking whether the socket is in use")(error)),
    }
}

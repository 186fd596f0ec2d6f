//! Reloads certificates when their files change, and warns before this node's certificate expires.
//!
//! Files are checked before each handshake and every second while a connection is open, at the cost of one stat each.
//! If a reload fails, the previous certificates stay in use and the error is logged once per change. Read errors are
//! retried. The identity cannot change while the process runs.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use parking_lot::{Mutex, RwLock};

use super::error::TlsError;
use super::expiry::certificate_warning;
use super::material::{Material, TlsFiles};
use super::origin::RevokedBefore;

/// How often the files are checked while connections are open, which bounds the delay before a revocation takes
/// effect.
pub(super) const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Identifies one version of a file. `None` if there is no such file, or its metadata cannot be read.
pub(super) type Stamp = Option<FileVersion>;

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct FileVersion {
    device: u64,
    inode: u64,
    len: u64,
    /// Seconds and nanoseconds.
    modified: (i64, i64),
    /// Seconds and nanoseconds.
    changed: (i64, i64),
}

/// A node's certificates, reloaded when their files change.
#[derive(Debug)]
pub struct MutualTls {
    files: TlsFiles,
    /// Shared with the verifiers, so that it applies even while the files cannot be reloaded.
    revoked: Arc<RwLock<RevokedBefore>>,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    seen: [Stamp; 4],
    material: Arc<Material>,
    /// After a read error, when to retry even if the files have not changed.
    retry_at: Option<Instant>,
    /// When the last expiry warning was logged, and how many of [`WARN_THRESHOLDS_SECS`] had been crossed.
    last_warning: Option<(Instant, usize)>,
}

/// Crossing one of these remaining lifetimes triggers an immediate warning.
const WARN_THRESHOLDS_SECS: [i64; 3] = [7 * 86_400, 86_400, 0];

/// Interval between other expiry warnings.
const WARN_INTERVAL: Duration = Duration::from_secs(86_400);

/// Retry delay after a read error, so that a brief shortage of descriptors cannot hide a revocation.
const RETRY_DELAY: Duration = Duration::from_secs(10);

impl MutualTls {
    pub fn open(files: TlsFiles) -> Result<Self, TlsError> {
        let seen = stamps(&files);
        let revoked = Arc::default();
        let material = Arc::new(Material::load_with(&files, &revoked)?);
        Ok(Self {
            files,
            revoked,
            state: Mutex::new(State {
                seen,
                material,
                retry_at: None,
                last_warning: None,
            }),
        })
    }

    #[must_use]
    pub const fn files(&self) -> &TlsFiles {
        &self.files
    }

    /// Refuses these certificates in addition to those in the revocation lists.
    pub fn set_revoked(&self, revoked: RevokedBefore) {
        let mut state = self.state.lock();
        let mut current = self.revoked.write();
        if *current != revoked {
            *current = revoked;
            // Open connections are verified again when the pointer changes.
            state.material = Arc::new(Material::clone(&state.material));
        }
    }

    /// Reloads the files if needed, logs the result, and returns the last usable certificates.
    #[must_use]
    pub fn current(&self) -> Arc<Material> {
        match self.reload() {
            Ok(true) => {
                tracing::info!(event = "certificates_read", cert = %self.files.cert.display(), "certificates reloaded")
            }
            Ok(false) => {}
            Err(error) => {
                // Log reference: The changed certificate files cannot be loaded, so the previous ones, including the
                // revocation list, remain in use. This is harmless if `certificates_read` follows, as happens when
                // the key and certificate are replaced one at a time. Otherwise, fix the files before the next
                // restart.
                tracing::warn!(event = "certificates_unusable", %error, "cannot load the changed certificates; continuing with the previous ones")
            }
        }

        let mut state = self.state.lock();
        let now = unix_now();
        let left = state.material.not_after_unix_secs().saturating_sub(now);
        let crossed = WARN_THRESHOLDS_SECS
            .iter()
            .filter(|threshold| left <= **threshold)
            .count();
        let is_due = state
            .last_warning
            .is_none_or(|(at, previous)| at.elapsed() >= WARN_INTERVAL || crossed > previous);
        if is_due && let Some(warning) = certificate_warning(&state.material, now) {
            // Log reference: This process's certificate expires within 30 days, has expired, or has missed its
            // automatic renewal. Renew it as described in docs/guides/certificates.md.
            tracing::warn!(event = "certificate_expires", cert = %self.files.cert.display(), "{}", warning.text);
            state.last_warning = Some((Instant::now(), crossed));
        }

        Arc::clone(&state.material)
    }

    #[must_use]
    pub(crate) fn has_revocation_list(&self) -> bool {
        self.files.crl.is_some()
    }

    /// Reloads the files if they have changed, and returns whether it did.
    ///
    /// # Errors
    /// Fails once per change if the new files are unusable.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let mut state = self.state.lock();
        // Stat before reading, so that a concurrent change triggers another reload.
        let now = stamps(&self.files);
        let has_changed = state.seen != now;
        if !has_changed && state.retry_at.is_none_or(|at| Instant::now() < at) {
            return Ok(false);
        }

        state.seen = now;
        state.retry_at = None;
        let fresh = match Material::load_with(&self.files, &self.revoked) {
            Err(error @ TlsError::Read { .. }) => {
                state.retry_at = Some(Instant::now() + RETRY_DELAY);
                // The error is reported once per change, not on every retry.
                return if has_changed { Err(error) } else { Ok(false) };
            }
            loaded => loaded?,
        };

        if fresh.identity() != state.material.identity() {
            return Err(TlsError::IdentityChanged {
                path: self.files.cert.clone(),
                wanted: state.material.identity().to_string(),
                found: fresh.identity().to_string(),
            });
        }

        state.material = Arc::new(fresh);
        Ok(true)
    }
}

pub(super) fn unix_now() -> i64 {
    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    i64::try_from(now.as_secs()).unwrap_or(i64::MAX)
}

fn stamps(files: &TlsFiles) -> [Stamp; 4] {
    [
        Some(&files.ca),
        Some(&files.cert),
        Some(&files.key),
        files.crl.as_ref(),
    ]
    .map(|path| path.and_then(|path| stamp(path)))
}

pub(super) fn stamp(path: &Path) -> Stamp {
    let data = std::fs::metadata(path).ok()?;
    Some(FileVersion {
        device: data.dev(),
        inode: data.ino(),
        len: data.len(),
        modified: (data.mtime(), data.mtime_nsec()),
        changed: (data.ctime(), data.ctime_nsec()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Role;
    use crate::tls::tests::ca::TestCa;

    #[test]
    fn read_errors_are_retried() {
        let mut ca = TestCa::new();
        let files = ca.issue("berlin", Role::Store, "s").files;
        let tls = MutualTls::open(files.clone()).unwrap();
        let until = tls.current().not_after_unix_secs();
        ca.issue_until("berlin", Role::Store, "s", until + 1);
        // Simulate a change that was detected but could not be read.
        let mut state = tls.state.lock();
        state.seen = stamps(&files);
        state.retry_at = Some(Instant::now() + RETRY_DELAY);
        drop(state);
        assert!(!tls.reload().unwrap());
        tls.state.lock().retry_at = Some(Instant::now());
        assert!(tls.reload().unwrap());
        assert_eq!(tls.current().not_after_unix_secs(), until + 1);
    }
}

//! Certificates that are reloaded when their files change.
//!
//! Owns: when to read certificates again, and the warning before ours expires. The files are checked before each
//! handshake, and every second while a connection is open. A check takes one stat for each file, some microseconds. So
//! a new certificate or revocation list counts without a signal or a restart. Does not know: what is in the files
//! (`material`), and connections.
//!
//! Invariants: if changed files cannot be loaded, the last loaded certificates stay in use, and the error is logged
//! once for each change. Files that could not be read are tried again. The identity never changes while a process runs.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use super::error::TlsError;
use super::material::{Material, TlsFiles};

/// Identifies one version of a file: device, inode, length, change and modification time.
type Stamp = Option<(u64, u64, u64, i64, i64, i64, i64)>;

/// A node's certificates, read anew when their files change. Share it by `Arc`.
#[derive(Debug)]
pub struct MutualTls {
    files: TlsFiles,
    state: Mutex<State>,
}

#[derive(Debug)]
struct State {
    seen: [Stamp; 4],
    material: Arc<Material>,
    /// Set when the files could not be read: when to try again, even if they have not changed.
    again_at: Option<Instant>,
    /// When the last warning was logged that our certificate expires soon, and how many of [`LAST_CALLS_SECS`] had come.
    reminded: Option<(Instant, usize)>,
}

/// How long before our certificate expires the warnings begin. If a third of its validity is shorter, they begin that
/// much before.
const REMIND_BEFORE_SECS: i64 = 30 * 86_400;

/// When only so much time is left, the warning is logged at once.
const LAST_CALLS_SECS: [i64; 3] = [7 * 86_400, 86_400, 0];

/// How often the warning is logged otherwise.
const REMIND_EACH: Duration = Duration::from_secs(86_400);

/// How long to wait before files that could not be read are tried again. A process may have no free descriptors for a
/// moment, and a revocation counts only once it is read.
const AGAIN_AFTER: Duration = Duration::from_secs(10);

impl MutualTls {
    /// Loads the files.
    ///
    /// # Errors
    /// [`TlsError`], as [`Material::load`].
    pub fn open(files: TlsFiles) -> Result<Self, TlsError> {
        let seen = stamps(&files);
        let material = Arc::new(Material::load(&files)?);
        Ok(Self { files, state: Mutex::new(State { seen, material, again_at: None, reminded: None }) })
    }

    /// The certificates that the files have now. If these cannot be used, the last ones that could. Logs a change.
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
        let mut state = self.lock();
        let now = unix_now();
        let left = state.material.not_after_unix_secs().saturating_sub(now);
        let calls = LAST_CALLS_SECS.iter().filter(|call| left <= **call).count();
        if state.reminded.is_none_or(|(at, told)| at.elapsed() >= REMIND_EACH || calls > told)
            && let Some(warning) = expiry_warning(&state.material, now)
        {
            // Log reference: This process's certificate expires within 30 days or has expired. Renew it as described
            // in docs/guides/certificates.md.
            tracing::warn!(event = "certificate_expires", cert = %self.files.cert.display(), "{warning}");
            state.reminded = Some((Instant::now(), calls));
        }
        Arc::clone(&state.material)
    }

    /// Whether a revocation list is configured.
    #[must_use]
    pub fn has_revocation_list(&self) -> bool {
        self.files.crl.is_some()
    }

    /// Reads the files if they have changed since the last check. Returns whether the new ones are in use.
    ///
    /// # Errors
    /// [`TlsError`] if the changed files cannot be used. It is reported once for each change of the files.
    pub fn reload(&self) -> Result<bool, TlsError> {
        let mut state = self.lock();
        // The stamps are taken before the files are read. If a file changes meanwhile, it is read again next time.
        let now = stamps(&self.files);
        let has_changed = state.seen != now;
        if !has_changed && state.again_at.is_none_or(|at| Instant::now() < at) {
            return Ok(false);
        }
        state.seen = now;
        state.again_at = None;
        let fresh = match Material::load(&self.files) {
            Err(error @ TlsError::Read { .. }) => {
                state.again_at = Some(Instant::now() + AGAIN_AFTER);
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

    fn lock(&self) -> std::sync::MutexGuard<'_, State> {
        // After a panic, the last good certificates are still there. Nothing has to be repaired.
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

pub(super) fn unix_now() -> i64 {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    i64::try_from(now.as_secs()).unwrap_or(i64::MAX)
}

/// The warning that our own certificate expires soon. None if there is enough time left.
pub(super) fn expiry_warning(material: &Material, now_unix_secs: i64) -> Option<String> {
    let (from, until) = (material.not_before_unix_secs(), material.not_after_unix_secs());
    let left = until.saturating_sub(now_unix_secs);
    if left > REMIND_BEFORE_SECS.min(until.saturating_sub(from) / 3) {
        return None;
    }
    let remedy = "renew it with `leasehold certs renew` (no restart is needed)";
    Some(match left {
        ..=0 => {
            format!(
                "the certificate has expired: existing connections stay open, but new ones are refused; {remedy}"
            )
        }
        1..=172_800 => format!("the certificate expires in {} hours: {remedy}", left / 3600),
        _ => format!("the certificate expires in {} days: {remedy}", left / 86_400),
    })
}

fn stamps(files: &TlsFiles) -> [Stamp; 4] {
    [Some(&files.ca), Some(&files.cert), Some(&files.key), files.crl.as_ref()]
        .map(|path| path.and_then(|path| stamp(path)))
}

fn stamp(path: &Path) -> Stamp {
    let data = std::fs::metadata(path).ok()?;
    Some((
        data.dev(),
        data.ino(),
        data.len(),
        data.mtime(),
        data.mtime_nsec(),
        data.ctime(),
        data.ctime_nsec(),
    ))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::identity::Role;
    use crate::tls::tests::authority::Authority;

    #[test]
    fn files_that_could_not_be_read_for_a_moment_are_read_later() {
        let mut authority = Authority::new();
        let files = authority.issue("berlin", Role::Store, "s").files;
        let tls = MutualTls::open(files.clone()).unwrap();
        let until = tls.current().not_after_unix_secs();
        authority.issue_until("berlin", Role::Store, "s", until + 1);
        // The change was noticed, but the process had no free descriptor to read the file.
        let mut state = tls.lock();
        (state.seen, state.again_at) = (stamps(&files), Some(Instant::now() + AGAIN_AFTER));
        drop(state);
        assert!(!tls.reload().unwrap());
        tls.lock().again_at = Some(Instant::now());
        assert!(tls.reload().unwrap());
        assert_eq!(tls.current().not_after_unix_secs(), until + 1);
    }
}

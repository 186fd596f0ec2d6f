//! Starts the package's services, and waits until the store reports them.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use leasehold_client::StoreAccess;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::runtime;
use leasehold_config::AdminProfile;

pub(crate) const UNITS: [&str; 2] = ["leasehold-store", "leasehold-frontend"];
/// Allows a new store node to load a snapshot.
const TIMEOUT: Duration = Duration::from_secs(90);
const POLL: Duration = Duration::from_millis(200);

/// Checks that systemd is running and that the package's units are installed.
pub(crate) fn require_systemd() -> Result<(), Failure> {
    let has_units = || {
        Command::new("systemctl")
            .arg("cat")
            .args(UNITS)
            .output()
            .is_ok_and(|output| output.status.success())
    };
    if sd_notify::booted().unwrap_or(false) && has_units() {
        return Ok(());
    }
    Err(Failure::usage(
        "--start requires systemd and the unit files from the package; omit it and start the nodes manually",
    ))
}

/// Enables and starts the units. Returns whether that succeeded.
pub(crate) fn enable(units: &[&str]) -> bool {
    let status = Command::new("systemctl")
        .args(["enable", "--quiet", "--now"])
        .args(units)
        .status();
    status.is_ok_and(|status| status.success())
}

/// Reloads the store node if it is running. Returns whether that succeeded.
pub(crate) fn reload_store() -> bool {
    let status = Command::new("systemctl")
        .args(["try-reload-or-restart", UNITS[0]])
        .status();
    status.is_ok_and(|status| status.success())
}

pub(crate) fn open_profile(file: &Path) -> Result<StoreAccess, Failure> {
    let profile = AdminProfile::load(file).map_err(|e| Failure::new(ExitKind::Configuration, e))?;
    let security = profile
        .security
        .open()
        .map_err(|e| Failure::new(ExitKind::Configuration, e))?;
    Ok(StoreAccess::new(profile.store, security).with_learned_members())
}

/// Repeats `check` until it returns a value or the time is up.
pub(crate) fn wait_for<T>(check: impl AsyncFn() -> Option<T>) -> Option<T> {
    let runtime = runtime().ok()?;
    let started = Instant::now();
    while started.elapsed() < TIMEOUT {
        if let Some(found) = runtime.block_on(check()) {
            return Some(found);
        }
        std::thread::sleep(POLL);
    }
    None
}

/// Quotes `text` for a shell, if necessary.
pub(crate) fn shell_quote(text: &str) -> String {
    let is_plain = text
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "/._-@:".contains(c));
    if is_plain {
        text.to_owned()
    } else {
        format!("'{}'", text.replace('\'', "'\\''"))
    }
}

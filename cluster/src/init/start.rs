//! `leasehold init --start`: starts a single-machine site and applies its network file.
//!
//! A store node deliberately does not apply the initial network itself: after losing its data it would do so again,
//! and addresses still in use would be reassigned.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use leasehold_admin::client::{FirstStart, StoreAccess};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::{output, runtime};
use leasehold_config::AdminProfile;
use leasehold_proto::v1;

const UNITS: [&str; 2] = ["leasehold-store", "leasehold-frontend"];
const TIMEOUT: Duration = Duration::from_secs(30);
const POLL: Duration = Duration::from_millis(100);

/// Checks that systemd is running and that the package's units are installed.
pub(super) fn require_systemd() -> Result<(), Failure> {
    let has_units = || {
        Command::new("systemctl").arg("cat").args(UNITS).output().is_ok_and(|output| output.status.success())
    };
    if sd_notify::booted().unwrap_or(false) && has_units() {
        return Ok(());
    }
    Err(Failure::usage(
        "--start requires systemd and the unit files from the package; omit it and start the nodes manually",
    ))
}

pub(super) fn start(dir: &Path) -> Result<(), Failure> {
    let network = dir.join("network.toml");
    let apply =
        format!("leasehold -c {} network apply {}", dir.join("admin.toml").display(), network.display());
    let failed = |what: &str| {
        let logs = format!("check `journalctl -u {} -u {}`", UNITS[0], UNITS[1]);
        let then = format!("After fixing the problem, run `{apply}`");
        Failure::other(format!("the files were written, but {what}; {logs}. {then}"))
    };
    let run = |command: &mut Command, what| {
        if command.status().is_ok_and(|s| s.success()) { Ok(()) } else { Err(failed(what)) }
    };
    run(
        Command::new("systemctl").args(["enable", "--quiet", "--now"]).args(UNITS),
        "the services failed to start",
    )?;
    let profile =
        AdminProfile::load(&dir.join("admin.toml")).map_err(|e| Failure::new(ExitKind::Configuration, e))?;
    let access = StoreAccess::new(
        profile.store,
        profile.security.open().map_err(|e| Failure::new(ExitKind::Configuration, e))?,
    );
    FirstStart::of(&dir.join("admin.toml"))
        .run(&access)
        .map_err(|error| failed(&format!("bootstrapping failed: {}", error.message)))?;
    let runtime = runtime()?;
    let wait_for = |what, is_ready: fn(&v1::StatusAnswer) -> bool| {
        let started = Instant::now();
        while started.elapsed() < TIMEOUT {
            let request =
                access.call(async |mut store| store.status(v1::StatusRequest { stale: false }).await);
            if let Some(status) = runtime.block_on(request).ok().filter(is_ready) {
                return Ok(status);
            }
            std::thread::sleep(POLL);
        }
        Err(failed(what))
    };
    if wait_for("the store node is not responding", |status| status.incarnation > 0)?.network_version > 0 {
        return Err(Failure::other(format!(
            "the services are running, but the store still contains an earlier site's data and network \
                 configuration; to replace that configuration, run `{apply}`"
        )));
    }
    let program = std::env::current_exe().unwrap_or_else(|_| "leasehold".into());
    run(
        Command::new(program).args(["admin", "network", "apply"]).arg(&network),
        "the network configuration could not be applied",
    )?;
    wait_for("the frontend did not come up", |status| status.relationships.iter().all(|r| r.primary_live))?;
    output::print(
        "Both services are running. Check them with `leasehold status`, and list leases with \
         `leasehold leases`.",
    )
}

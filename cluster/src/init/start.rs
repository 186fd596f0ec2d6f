//! `leasehold init --start`: starts a single-machine site and applies its network file.
//!
//! A store node deliberately does not apply the initial network itself: after losing its data it would do so again,
//! and addresses still in use would be reassigned.

use std::path::Path;
use std::process::Command;

use leasehold_client::FirstStart;
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_proto::v1;

use super::site::Site;
use crate::setup::services::{self, UNITS};

/// Never bootstraps or applies a network, since the store may be empty because it has lost its data.
pub(super) fn start_existing(dir: &Path) -> Result<(), Failure> {
    services::require_systemd()?;

    for (unit, file) in UNITS.into_iter().zip(["store.toml", "frontend.toml"]) {
        if dir.join(file).exists() && !services::enable(&[unit]) {
            return Err(Failure::other(format!(
                "{unit} failed to start; check `journalctl -u {unit}`"
            )));
        }
    }
    Ok(())
}

pub(super) fn start(site: &Site, dir: &Path) -> Result<(), Failure> {
    let network = site.network.path(dir);
    let apply = format!(
        "leasehold -c {} network apply {}",
        dir.join("admin.toml").display(),
        network.display()
    );
    let failed = |what: &str| {
        let logs = format!("check `journalctl -u {} -u {}`", UNITS[0], UNITS[1]);
        let then = format!("After fixing the problem, run `{apply}`");
        Failure::other(format!(
            "the files were written, but {what}; {logs}. {then}"
        ))
    };

    if !services::enable(&UNITS) {
        return Err(failed("the services failed to start"));
    }
    let access = services::open_profile(&dir.join("admin.toml"))?;
    FirstStart::of(&dir.join("admin.toml"))
        .run(&access)
        .map_err(|error| failed(&format!("bootstrapping failed: {}", error.message)))?;

    let wait_for = |what, is_ready: fn(&v1::StatusAnswer) -> bool| {
        let status = services::wait_for(async || {
            let request = access
                .call(async |mut store| store.status(v1::StatusRequest { stale: false }).await);
            request.await.ok().filter(is_ready)
        });
        status.ok_or_else(|| failed(what))
    };
    let status = wait_for("the store node is not responding", |status| {
        status.incarnation > 0
    })?;
    if status.network_version > 0 {
        return Err(Failure::other(format!(
            "the services are running, but the store still contains an earlier site's data and network \
                 configuration; to replace that configuration, run `{apply}`"
        )));
    }

    let program = std::env::current_exe().unwrap_or_else(|_| "leasehold".into());
    let applied = Command::new(program)
        .args(["network", "apply"])
        .arg(&network)
        .arg("-c")
        .arg(dir.join("admin.toml"))
        .status();
    if !applied.is_ok_and(|status| status.success()) {
        return Err(failed("the network configuration could not be applied"));
    }

    wait_for("the frontend did not come up", |status| {
        // The network may also list frontends that have yet to join.
        let mut relationships = status.relationships.iter();
        relationships.any(|r| r.primary_live || r.secondary_live)
    })?;
    output::print(
        "Both services are running. Check them with `leasehold status`, and list leases with \
         `leasehold leases`.",
    )
}

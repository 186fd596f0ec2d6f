//! Moving in from Kea and ISC dhcpd, and back, with the real servers and with clients of `perfdhcp`.
//!
//! The old server runs where the first frontend will. `LEASEHOLD_MOVED_LEASES` says how many leases it gives: half of
//! them addresses, and half prefixes.

pub mod clients;
pub mod database;
pub mod old_server;

use std::ffi::OsStr;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::cluster::binary;
use crate::interop::{Deployment, Setup};
use crate::netns::{Lab, Node, Side, wait_until};
use clients::{Clients, REBIND, RENEW};
use old_server::OldServer;

/// How many clients there are.
#[must_use]
pub fn client_count() -> usize {
    std::env::var("LEASEHOLD_MOVED_LEASES").ok().and_then(|count| count.parse().ok()).unwrap_or(2000) / 2
}

/// Runs `leasehold` in the lab's folder, and returns what it prints on standard output.
///
/// # Errors
/// When it fails.
pub fn leasehold<W: AsRef<OsStr> + std::fmt::Debug>(lab: &Lab, words: &[W]) -> Result<String> {
    let mut command = lab.command(Node::Core, "timeout");
    command.arg("600").arg(binary()).args(words).current_dir(lab.folder());
    let (began, output) =
        (Instant::now(), command.env("MYSQL_UNIX_PORT", database::mysql_socket(lab)).output()?);
    let (said, told) = (String::from_utf8_lossy(&output.stdout), String::from_utf8_lossy(&output.stderr));
    ensure!(output.status.success(), "leasehold {words:?} failed ({}): {said}{told}", output.status);
    println!("{told}leasehold {words:?} took {:.1?}", began.elapsed());
    Ok(said.into_owned())
}

/// Has a server give leases, stops it, and moves to a cluster. Every client must then renew and rebind what it has.
///
/// # Errors
/// When a step fails, or a client does not keep its leases.
pub fn move_in<'lab>(lab: &'lab Lab, old: &OldServer<'_>) -> Result<(Deployment<'lab>, Clients)> {
    let mut running = old.start()?;
    clients::perfdhcp(lab, client_count(), old.per_second)?;
    let clients = Clients::learn(lab, client_count())?;
    old_server::stop(&mut running)?;
    let import = [
        "import",
        old.kind,
        old.file,
        "--server-duid",
        old.duid_file,
        "--out",
        "network.toml",
        "--hosts",
        "hosts.csv",
    ];
    leasehold(lab, &import)?;
    let network = Some(fs::read_to_string(lab.folder().join("network.toml"))?);
    let mut cluster = Deployment::start_with(lab, Setup { network, ..Setup::default() })?;
    // The frontends come and go as docs/guides/migration.md says.
    for side in [Side::A, Side::B] {
        cluster.stop_node(Node::Frontend(side))?;
    }
    print!("{}", leasehold(lab, &["admin", "hosts", "import", "hosts.csv", "-c", "leasehold/admin.toml"])?);
    print!("{}", leasehold(lab, &["import", "leases", old.lease_file, "-c", "leasehold/admin.toml"])?);
    for side in [Side::A, Side::B] {
        cluster.run(Node::Frontend(side))?;
    }
    cluster.wait_serving(&[Side::A, Side::B])?;
    clients.keep(lab, RENEW, "Leasehold")?;
    clients.keep(lab, REBIND, "Leasehold")?;
    Ok((cluster, clients))
}

/// Moves in from Kea, has new clients come, and moves back with all of them.
///
/// # Errors
/// As [`move_in`].
pub fn there_and_back(lab: &Lab, database: Option<&database::Database<'_>>) -> Result<()> {
    let kea = OldServer::kea(lab, database)?;
    let (mut cluster, mut clients) = move_in(lab, &kea)?;
    clients.add_newcomers(lab, 200)?;
    // A frontend that stops has five seconds to tell the store, and may need more after such a rush.
    wait_until("the store to have all leases", Duration::from_secs(120), || {
        let status = cluster.admin(&["status"])?;
        let active: u64 =
            [&status["leases"]["ACTIVE"], &status["fixed_leases"]].iter().filter_map(|n| n.as_u64()).sum();
        let is_told = active >= 2 * (client_count() as u64 + 200);
        Ok(is_told.then_some(()))
    })?;
    for side in [Side::A, Side::B] {
        cluster.stop_node(Node::Frontend(side))?;
    }
    print!(
        "{}",
        leasehold(lab, &["export", "kea", kea.file, "--out", "back", "-c", "leasehold/admin.toml"])?
    );
    // Kea would give a client that renews a free address again, and so hide that it is missing.
    let exported = fs::read_to_string(lab.folder().join("back/kea-leases6.csv"))?.lines().count() - 1;
    ensure!(exported >= 2 * (client_count() + 200), "only {exported} leases are exported");
    for name in ["kea-leases6.csv", "kea-dhcp6-serverid"] {
        fs::copy(lab.folder().join("back").join(name), lab.folder().join(name))?;
    }
    if let Some(database) = database {
        let began = Instant::now();
        database.run(&fs::read_to_string(lab.folder().join("back/kea-leases6.sql"))?)?;
        println!("kea-leases6.sql took {:.1?}", began.elapsed());
    }
    let _running = kea.start()?;
    clients.keep(lab, RENEW, "Kea")?;
    clients.keep(lab, REBIND, "Kea")
}

//! Migration from Kea and ISC dhcpd, and back to Kea, using the real servers and `perfdhcp` clients.
//!
//! The old server runs in the first frontend's namespace. `LEASEHOLD_MOVED_LEASES` sets how many leases it assigns:
//! half addresses and half prefixes.

pub mod clients;
pub mod database;
pub mod old_server;

use std::ffi::OsStr;
use std::fs;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use crate::cluster::binary;
use crate::dhcp::kind::{REBIND, RENEW};
use crate::interop::{Deployment, Setup};
use crate::netns::{Lab, Node, Side, wait_until};
use clients::Clients;
use old_server::OldServer;

#[must_use]
pub fn client_count() -> usize {
    std::env::var("LEASEHOLD_MOVED_LEASES")
        .ok()
        .and_then(|count| count.parse().ok())
        .unwrap_or(2000)
        / 2
}

/// Runs `leasehold` in the lab's directory and returns its stdout.
///
/// # Errors
///
/// If the command fails.
pub fn leasehold<W: AsRef<OsStr> + std::fmt::Debug>(lab: &Lab, args: &[W]) -> Result<String> {
    let mut command = lab.command(Node::Core, "timeout");
    command
        .arg("600")
        .arg(binary())
        .args(args)
        .current_dir(lab.dir());
    let started = Instant::now();
    let output = command
        .env("MYSQL_UNIX_PORT", database::mysql_socket(lab))
        .output()?;
    let stdout = String::from_utf8_lossy(&output.stdout);
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "leasehold {args:?} failed ({}): {stdout}{stderr}",
        output.status
    );
    println!("{stderr}leasehold {args:?} took {:.1?}", started.elapsed());
    Ok(stdout.into_owned())
}

/// Populates the old server with leases, stops it and migrates to a cluster. Every client must then be able to renew
/// and rebind its leases.
///
/// # Errors
///
/// If a step fails or a client loses a lease.
pub fn migrate<'lab>(lab: &'lab Lab, old: &OldServer<'_>) -> Result<(Deployment<'lab>, Clients)> {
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
        "--strict",
    ];
    leasehold(lab, &import)?;
    let network = Some(fs::read_to_string(lab.dir().join("network.toml"))?);
    let mut cluster = Deployment::start_with(
        lab,
        Setup {
            network,
            ..Setup::default()
        },
    )?;
    // Stop and restart the frontends as described in docs/guides/migration.md.
    for side in [Side::A, Side::B] {
        cluster.stop_node(Node::Frontend(side))?;
    }
    print!(
        "{}",
        leasehold(
            lab,
            &["hosts", "import", "hosts.csv", "-c", "leasehold/admin.toml"]
        )?
    );
    // This address is outside the pool, so after a rollback Kea renews it only if the host was exported.
    cluster.admin(&[
        "hosts",
        "add",
        "late",
        "--duid",
        clients::FIRST_ADDED,
        "--address",
        "2001:db8:1::8888",
        "--hostname",
        "late",
    ])?;
    print!(
        "{}",
        leasehold(
            lab,
            &[
                "import",
                "leases",
                old.lease_file,
                "-c",
                "leasehold/admin.toml"
            ]
        )?
    );
    for side in [Side::A, Side::B] {
        cluster.run(Node::Frontend(side))?;
    }
    cluster.wait_serving(&[Side::A, Side::B])?;
    clients.check_unchanged(lab, RENEW, "Leasehold")?;
    clients.check_unchanged(lab, REBIND, "Leasehold")?;
    Ok((cluster, clients))
}

/// Migrates from Kea, adds new clients, and migrates all of them back.
///
/// # Errors
///
/// As [`migrate`].
pub fn round_trip(lab: &Lab, database: Option<&database::Database<'_>>) -> Result<()> {
    let kea = OldServer::kea(lab, database)?;
    let (mut cluster, mut clients) = migrate(lab, &kea)?;
    clients.add_clients(lab, 200)?;
    // A stopping frontend has five seconds to report its leases, which may not be enough after this burst.
    wait_until(
        "the store to have all leases",
        Duration::from_secs(120),
        || {
            let status = cluster.admin(&["status"])?;
            let fixed = status["fixed_leases"].as_u64().unwrap_or(0);
            let active = crate::cluster::active_count(&status).unwrap_or(0) + fixed;
            let all_reported = active >= 2 * (client_count() as u64 + 200);
            Ok(all_reported.then_some(()))
        },
    )?;
    for side in [Side::A, Side::B] {
        cluster.stop_node(Node::Frontend(side))?;
    }
    print!(
        "{}",
        leasehold(
            lab,
            &[
                "export",
                "kea",
                kea.file,
                "--out",
                "back",
                "-c",
                "leasehold/admin.toml"
            ]
        )?
    );
    // Kea would reassign a free address to a renewing client, hiding a missing lease.
    let leases = fs::read_to_string(lab.dir().join("back/kea-leases6.csv"))?;
    ensure!(
        leases.contains("::8888,") && leases.contains(",0,0,pc,"),
        "the fixed lease or the names are missing"
    );
    let exported = leases.lines().count() - 1;
    ensure!(
        exported >= 2 * (client_count() + 200),
        "only {exported} leases are exported"
    );
    for name in ["kea-leases6.csv", "kea-dhcp6-serverid"] {
        fs::copy(lab.dir().join("back").join(name), lab.dir().join(name))?;
    }
    fs::copy(
        lab.dir().join("back/kea-dhcp6-with-hosts.conf"),
        lab.dir().join(kea.file),
    )?;
    if let Some(database) = database {
        let started = Instant::now();
        database.run(&fs::read_to_string(lab.dir().join("back/kea-leases6.sql"))?)?;
        println!("kea-leases6.sql took {:.1?}", started.elapsed());
    }
    let _running = kea.start()?;
    clients.check_unchanged(lab, RENEW, "Kea")?;
    clients.check_unchanged(lab, REBIND, "Kea")
}

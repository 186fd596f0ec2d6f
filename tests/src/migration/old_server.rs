//! Debian's Kea and ISC dhcpd, with their files in the lab's directory.

use std::ffi::OsString;
use std::fs;
use std::time::Duration;

use anyhow::Result;
use nix::sys::signal::Signal;
use serde_json::json;

use super::database::{Database, mysql_socket};
use crate::debian;
use crate::netns::{Lab, Node, Proc, Side, wait_until};

const TIMEOUT: Duration = Duration::from_secs(120);

const DHCPD: &str = r#"
default-lease-time 4000;
preferred-lifetime 3000;
option dhcp-renewal-time 1500;
option dhcp-rebinding-time 2400;
dont-use-fsync true;
option dhcp6.name-servers 2001:db8::53;
option dhcp6.domain-search "example.org", "example.net";
subnet6 2001:db8:1::/64 {
    range6 2001:db8:1:0:1::/80;
    prefix6 2001:db8:1000:: 2001:db8:1fff:ff00:: /56;
}
host first { hardware ethernet 00:0c:01:02:03:04; fixed-address6 2001:db8:1::7777; }
"#;

/// A server, and the names of its files.
#[derive(Debug)]
pub struct OldServer<'lab> {
    lab: &'lab Lab,
    /// The `leasehold import` subcommand.
    pub kind: &'static str,
    /// Its configuration.
    pub file: &'static str,
    /// The file that has its DUID.
    pub duid_file: &'static str,
    /// The argument for `import leases`.
    pub lease_file: &'static str,
    /// New clients per second that it can serve on two cores.
    pub per_second: u32,
    argv: Vec<OsString>,
    ready: &'static str,
}

impl<'lab> OldServer<'lab> {
    /// Writes Kea's configuration.
    ///
    /// # Errors
    /// When the program is not available, or the file cannot be written.
    pub fn kea(lab: &'lab Lab, database: Option<&Database<'_>>) -> Result<Self> {
        let dir = lab.dir();
        let memfile =
            json!({ "type": "memfile", "name": dir.join("kea-leases6.csv"), "lfc-interval": 0 });
        let mut text = json!({ "Dhcp6": {
            "interfaces-config": { "interfaces": ["eth0", format!("eth0/{}", lab.near_address(Side::A))] },
            "data-directory": dir,
            "lease-database": database.map_or(memfile, Database::kea_config),
            "preferred-lifetime": 3000,
            "valid-lifetime": 4000,
            "option-data": [{ "name": "dns-servers", "data": "2001:db8::53" }],
            "subnet6": [{
                "id": 7,
                "subnet": "2001:db8:1::/64",
                "pools": [{ "pool": "2001:db8:1:0:1::/80" }],
                "pd-pools": [{ "prefix": "2001:db8:1000::", "prefix-len": 36, "delegated-len": 56 }],
            }],
            "loggers": [
                { "name": "kea-dhcp6", "severity": "WARN", "output_options": [{ "output": "stdout" }] },
                { "name": "kea-dhcp6.dhcp6", "severity": "INFO", "output_options": [{ "output": "stdout" }] },
            ],
        }});
        if let Some(database) = database {
            text["Dhcp6"]["hosts-database"] = database.kea_config();
        }
        fs::write(
            dir.join("kea-dhcp6.conf"),
            serde_json::to_string_pretty(&text)?,
        )?;
        let settings = [
            ("KEA_PIDFILE_DIR", dir),
            ("KEA_LOCKFILE_DIR", dir),
            ("MYSQL_UNIX_PORT", &mysql_socket(lab)),
        ];
        let mut argv = vec!["env".into()];
        argv.extend(settings.map(|(name, path)| format!("{name}={}", path.display()).into()));
        argv.extend(debian::program("kea-dhcp6")?.argv());
        argv.extend(["-c".into(), dir.join("kea-dhcp6.conf").into()]);
        let file = "kea-dhcp6.conf";
        Ok(Self {
            lab,
            kind: "kea",
            file,
            duid_file: "kea-dhcp6-serverid",
            lease_file: file,
            argv,
            per_second: if database.is_some() { 300 } else { 2000 },
            ready: "DHCP6_STARTED",
        })
    }

    /// Writes dhcpd's configuration.
    ///
    /// # Errors
    /// As [`OldServer::kea`].
    pub fn dhcpd(lab: &'lab Lab) -> Result<Self> {
        let file = "dhcpd6.conf";
        let lease_file = "dhcpd6.leases";
        fs::write(lab.dir().join(file), DHCPD)?;
        fs::write(lab.dir().join(lease_file), "")?;
        let mut argv = debian::program("dhcpd")?.argv();
        argv.extend(["-6", "-d", "--no-pid", "eth0", "-cf"].map(Into::into));
        argv.extend([
            lab.dir().join(file).into(),
            "-lf".into(),
            lab.dir().join(lease_file).into(),
        ]);
        Ok(Self {
            lab,
            kind: "dhcpd",
            file,
            duid_file: lease_file,
            lease_file,
            argv,
            per_second: 1000,
            ready: "Server starting service",
        })
    }

    /// Starts it, and waits until it serves.
    ///
    /// # Errors
    /// When it does not in time.
    pub fn start(&self) -> Result<Proc> {
        let node = Node::Frontend(Side::A);
        wait_until("a link-local address", TIMEOUT, || {
            Ok(self.lab.link_local_of(node).ok())
        })?;
        let mut running = self.lab.spawn(node, &self.argv)?;
        running.wait_output(self.ready, TIMEOUT)?;
        Ok(running)
    }
}

/// Stops a server cleanly.
///
/// # Errors
/// When it does not end in time.
pub fn stop(running: &mut Proc) -> Result<()> {
    running.signal(Signal::SIGTERM)?;
    running.wait_exit(TIMEOUT).map(drop)
}

//! Debian's Kea and ISC dhcpd, with their files in the lab's folder.

use std::ffi::OsString;
use std::fs;
use std::time::Duration;

use anyhow::Result;
use nix::sys::signal::Signal;
use serde_json::json;

use super::database::{Database, mysql_socket};
use crate::debian;
use crate::netns::{Lab, Node, Proc, Side, wait_until};

const PATIENCE: Duration = Duration::from_secs(120);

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
    /// As `leasehold import` calls it.
    pub kind: &'static str,
    /// Its configuration.
    pub file: &'static str,
    /// The file that has its DUID.
    pub duid_file: &'static str,
    /// What `import leases` is given.
    pub lease_file: &'static str,
    /// How many new clients a second it serves on two cores.
    pub per_second: u32,
    words: Vec<OsString>,
    ready: &'static str,
}

impl<'lab> OldServer<'lab> {
    /// Writes Kea's configuration.
    ///
    /// # Errors
    /// When the program is not available, or the file cannot be written.
    pub fn kea(lab: &'lab Lab, database: Option<&Database<'_>>) -> Result<Self> {
        let folder = lab.folder();
        let memfile = json!({ "type": "memfile", "name": folder.join("kea-leases6.csv"), "lfc-interval": 0 });
        let mut text = json!({ "Dhcp6": {
            "interfaces-config": { "interfaces": ["eth0", format!("eth0/{}", lab.near_address(Side::A))] },
            "data-directory": folder,
            "lease-database": database.map_or(memfile, Database::access),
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
            text["Dhcp6"]["hosts-database"] = database.access();
        }
        fs::write(folder.join("kea-dhcp6.conf"), serde_json::to_string_pretty(&text)?)?;
        let settings = [
            ("KEA_PIDFILE_DIR", folder),
            ("KEA_LOCKFILE_DIR", folder),
            ("MYSQL_UNIX_PORT", &mysql_socket(lab)),
        ];
        let mut words = vec!["env".into()];
        words.extend(settings.map(|(name, path)| format!("{name}={}", path.display()).into()));
        words.extend(debian::program("kea-dhcp6")?.words());
        words.extend(["-c".into(), folder.join("kea-dhcp6.conf").into()]);
        let file = "kea-dhcp6.conf";
        Ok(Self {
            lab,
            kind: "kea",
            file,
            duid_file: "kea-dhcp6-serverid",
            lease_file: file,
            words,
            per_second: if database.is_some() { 300 } else { 2000 },
            ready: "DHCP6_STARTED",
        })
    }

    /// Writes dhcpd's configuration.
    ///
    /// # Errors
    /// As [`OldServer::kea`].
    pub fn dhcpd(lab: &'lab Lab) -> Result<Self> {
        let (file, lease_file) = ("dhcpd6.conf", "dhcpd6.leases");
        fs::write(lab.folder().join(file), DHCPD)?;
        fs::write(lab.folder().join(lease_file), "")?;
        let mut words = debian::program("dhcpd")?.words();
        words.extend(["-6", "-d", "--no-pid", "eth0", "-cf"].map(Into::into));
        words.extend([lab.folder().join(file).into(), "-lf".into(), lab.folder().join(lease_file).into()]);
        Ok(Self {
            lab,
            kind: "dhcpd",
            file,
            duid_file: lease_file,
            lease_file,
            words,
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
        wait_until("a link-local address", PATIENCE, || Ok(self.lab.link_local_of(node).ok()))?;
        let mut running = self.lab.spawn(node, &self.words)?;
        running.wait_output(self.ready, PATIENCE)?;
        Ok(running)
    }
}

/// Stops a server cleanly.
///
/// # Errors
/// When it does not end in time.
pub fn stop(running: &mut Proc) -> Result<()> {
    running.signal(Signal::SIGTERM)?;
    running.wait_exit(PATIENCE).map(drop)
}

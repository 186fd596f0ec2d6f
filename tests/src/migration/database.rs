//! A PostgreSQL or MariaDB server with Kea's schema, listening only on a socket in the lab's directory.

use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::process::Command;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use serde_json::{Value, json};

use super::old_server::stop;
use crate::debian;
use crate::netns::{Lab, Node, Proc, wait_until};

/// Reserves an address, a prefix and an option for `perfdhcp`'s first client, by hardware address.
const HOST: &str = "
    INSERT INTO hosts (host_id, dhcp_identifier, dhcp_identifier_type, dhcp6_subnet_id, hostname) VALUES (1, MAC, 0, 7, 'first');
    INSERT INTO ipv6_reservations (address, prefix_len, type, host_id) VALUES ('2001:db8:1::7777', 128, 0, 1), ('2001:db8:f00::', 56, 2, 1);
    INSERT INTO dhcp6_options (code, formatted_value, space, host_id, scope_id) VALUES (23, '2001:db8::77', 'dhcp6', 1, 3);";

/// A running database server.
#[derive(Debug)]
pub struct Database<'lab> {
    lab: &'lab Lab,
    /// Kea's name for the backend.
    kind: &'static str,
    server: Proc,
}

pub(super) fn mysql_socket(lab: &Lab) -> PathBuf {
    lab.dir().join("database/mysql.sock")
}

impl<'lab> Database<'lab> {
    /// Starts `postgresql` or `mysql`, with Kea's tables and one host in them.
    ///
    /// # Errors
    /// When the server is not installed, or does not come up.
    pub fn start(lab: &'lab Lab, kind: &'static str) -> Result<Self> {
        let dir = lab.dir().join("database");
        fs::create_dir(&dir)?;
        // Neither server runs as root.
        fs::set_permissions(lab.dir(), fs::Permissions::from_mode(0o711))?;
        std::os::unix::fs::chown(&dir, Some(65534), Some(65534))?;
        let (script, dialect, mac) = match kind {
            "mysql" => (
                "mariadb-install-db --no-defaults --datadir=$1/data --auth-root-authentication-method=normal --skip-test-db &&
                 exec /usr/sbin/mariadbd --no-defaults --datadir=$1/data --socket=$1/mysql.sock --skip-networking \
                 --innodb-flush-log-at-trx-commit=2",
                "mysql",
                "x'000c01020304'",
            ),
            _ => (
                "cd $1 && PATH=$(ls -d /usr/lib/postgresql/*/bin | tail -1):$PATH && initdb -U kea -A trust -E UTF8 -D data &&
                 exec postgres -D data -k $1 -c listen_addresses= -c synchronous_commit=off",
                "pgsql",
                "decode('000c01020304', 'hex')",
            ),
        };
        let argv = [
            "setpriv",
            "--reuid=65534",
            "--regid=65534",
            "--clear-groups",
            "sh",
            "-c",
            script,
            "sh",
            &dir.to_string_lossy(),
        ];
        let database = Self {
            lab,
            kind,
            server: lab.spawn(Node::Core, &argv)?,
        };
        let create = if kind == "mysql" {
            "CREATE DATABASE kea"
        } else {
            "SELECT 1"
        };
        wait_until("the database", Duration::from_secs(120), || {
            Ok(database.run_in("", create).ok())
        })?;
        let perfdhcp = debian::program("perfdhcp")?;
        let share = perfdhcp
            .path()
            .ancestors()
            .nth(2)
            .context("unexpected path to perfdhcp")?
            .join("share/kea/scripts");
        database.run(&fs::read_to_string(
            share.join(format!("{dialect}/dhcpdb_create.{dialect}")),
        )?)?;
        database.run(&HOST.replace("MAC", mac))?;
        Ok(database)
    }

    /// The database section of Kea's configuration.
    #[must_use]
    pub fn kea_config(&self) -> Value {
        match self.kind {
            "mysql" => json!({ "type": "mysql", "name": "kea", "user": "root" }),
            _ => {
                json!({ "type": "postgresql", "name": "postgres", "user": "kea", "host": self.lab.dir().join("database") })
            }
        }
    }

    /// Runs a script of SQL.
    ///
    /// # Errors
    /// When a statement fails.
    pub fn run(&self, script: &str) -> Result<()> {
        self.run_in("kea", script)
    }

    fn run_in(&self, name: &str, script: &str) -> Result<()> {
        let file = self.lab.dir().join("script.sql");
        fs::write(&file, script)?;
        let mut command = Command::new(if self.kind == "mysql" {
            "mariadb"
        } else {
            "psql"
        });
        match self.kind {
            "mysql" => command
                .args(["-uroot", &format!("--database={name}"), "-S"])
                .arg(mysql_socket(self.lab)),
            _ => command
                .args(["-Xq", "-v", "ON_ERROR_STOP=on", "-Ukea", "-dpostgres", "-h"])
                .arg(self.lab.dir().join("database")),
        };
        let output = command.stdin(fs::File::open(file)?).output()?;
        ensure!(
            output.status.success(),
            "the script failed: {}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(())
    }
}

impl Drop for Database<'_> {
    /// Stops cleanly, because a killed PostgreSQL server leaks its shared memory.
    fn drop(&mut self) {
        let _ = stop(&mut self.server);
    }
}

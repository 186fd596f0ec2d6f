//! Reads Kea's tables through `psql` or `mysql`, like `kea-admin`, so all their authentication methods work.

use std::io::ErrorKind;
use std::process::{Command, Stdio};

use super::node::Node;

/// Maps Kea's keys to command-line options or environment variables.
type Keys = &'static [(&'static str, &'static str)];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    PostgreSql,
    MySql,
}

pub(super) struct Database<'k> {
    node: &'k Node,
    pub(super) dialect: Dialect,
}

impl Dialect {
    /// SQL that hex-encodes a binary column.
    pub(super) fn hex(self, column: &str) -> String {
        match self {
            Self::PostgreSql => format!("COALESCE(encode({column}, 'hex'), '')"),
            Self::MySql => format!("COALESCE(HEX({column}), '')"),
        }
    }

    /// SQL that hex-encodes a text column, which may contain tabs and newlines.
    pub(super) fn hex_of_text(self, column: &str) -> String {
        self.hex(&if self == Self::PostgreSql {
            format!("convert_to({column}, 'UTF8')")
        } else {
            column.to_owned()
        })
    }

    /// SQL that renders the `address` column as text. Its type changed in Kea 2.4.
    pub(super) fn address(self, table: &str) -> String {
        match self {
            Self::PostgreSql => "host(address::inet)".to_owned(),
            // The two branches may have different collations.
            Self::MySql => format!(
                "IF({}, CONVERT(INET6_NTOA(address) USING ascii), CONVERT(address USING ascii))",
                has_binary_address(table)
            ),
        }
    }
}

/// A MySQL expression that tests whether `table` stores addresses in binary.
pub(crate) fn has_binary_address(table: &str) -> String {
    format!(
        "(SELECT DATA_TYPE = 'binary' FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() AND \
         TABLE_NAME = '{table}' AND COLUMN_NAME = 'address')"
    )
}

impl<'k> Database<'k> {
    /// Returns the database that a `lease-database` or `hosts-database` configures, if it is PostgreSQL or MySQL.
    pub(super) fn from_node(node: &'k Node) -> Option<Self> {
        let dialect = match node.text("type")? {
            "postgresql" => Dialect::PostgreSql,
            "mysql" => Dialect::MySql,
            _ => return None,
        };
        Some(Self { node, dialect })
    }

    pub(super) fn name(&self) -> String {
        format!("database {}", self.node.text("name").unwrap_or_default())
    }

    fn command(&self, program: &str, query: &str) -> Command {
        let port = self
            .node
            .number("port")
            .filter(|port| *port > 0)
            .map(|port| port.to_string());
        let value = |key| {
            if key == "port" {
                port.as_deref()
            } else {
                self.node.text(key)
            }
        };

        let mut command = Command::new(program);
        // Pass the password in the environment, which other users cannot read.
        let (password, options, variables): (_, Keys, Keys) = match self.dialect {
            Dialect::PostgreSql => {
                command
                    .args(["-XAtwq", "-F", "\t", "-c", query])
                    .env("PGCONNECT_TIMEOUT", "10");
                command.env("PGHOST", value("host").unwrap_or("localhost"));
                let tls = &[
                    ("port", "PGPORT"),
                    ("user", "PGUSER"),
                    ("name", "PGDATABASE"),
                    ("ssl-mode", "PGSSLMODE"),
                    ("trust-anchor", "PGSSLROOTCERT"),
                    ("cert-file", "PGSSLCERT"),
                    ("key-file", "PGSSLKEY"),
                ];
                ("PGPASSWORD", &[], tls)
            }
            Dialect::MySql => {
                // Kea reads no option files, and a password in ~/.my.cnf would override the configured one.
                command.args(["--no-defaults", "-BN", "--connect-timeout=10", "-e", query]);
                let options = &[
                    ("host", "host"),
                    ("port", "port"),
                    ("user", "user"),
                    ("name", "database"),
                    ("trust-anchor", "ssl-ca"),
                    ("cert-file", "ssl-cert"),
                    ("key-file", "ssl-key"),
                ];
                ("MYSQL_PWD", options, &[])
            }
        };

        command.args(
            options
                .iter()
                .filter_map(|(key, option)| Some(format!("--{option}={}", value(key)?))),
        );
        let variables = variables.iter().copied().chain([("password", password)]);
        command.envs(variables.filter_map(|(key, variable)| Some((variable, value(key)?))));
        command.stdin(Stdio::null());
        command
    }

    /// Runs a query and returns one tab-separated line per row.
    pub(super) fn query(&self, query: &str) -> Result<String, String> {
        let (programs, package): (&[&str], _) = match self.dialect {
            Dialect::PostgreSql => (&["psql"], "postgresql-client"),
            Dialect::MySql => (&["mariadb", "mysql"], "mariadb-client"),
        };
        let read_error = |reason: &str| {
            format!(
                "{}:{}: cannot read {}: {reason}",
                self.node.file,
                self.node.line,
                self.name()
            )
        };

        let mut attempts = programs
            .iter()
            .map(|program| self.command(program, query).output());
        let found = attempts.find(|output| {
            !output
                .as_ref()
                .is_err_and(|error| error.kind() == ErrorKind::NotFound)
        });
        let output = found
            .ok_or_else(|| read_error(&format!("{} not found; install {package}", programs[0])))?;
        let output = output.map_err(|error| read_error(&error.to_string()))?;

        if !output.status.success() {
            return Err(read_error(String::from_utf8_lossy(&output.stderr).trim()));
        }
        String::from_utf8(output.stdout)
            .map_err(|_| read_error("the query result is not valid UTF-8"))
    }
}

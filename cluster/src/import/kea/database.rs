//! Reads Kea's tables through `psql` or `mysql`, as `kea-admin` does. So every way to log in
//! works that these know.

use std::io::ErrorKind;
use std::process::{Command, Stdio};

use super::node::Node;

/// Kea's keys, each with the option or variable that takes its value.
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
    /// The octets of a column in hexadecimal.
    pub(super) fn hex(self, column: &str) -> String {
        match self {
            Self::PostgreSql => format!("COALESCE(encode({column}, 'hex'), '')"),
            Self::MySql => format!("COALESCE(HEX({column}), '')"),
        }
    }

    /// The same for a text, which may have tabs and line ends.
    pub(super) fn hex_of_text(self, column: &str) -> String {
        self.hex(&if self == Self::PostgreSql {
            format!("convert_to({column}, 'UTF8')")
        } else {
            column.to_owned()
        })
    }

    /// The column `address` of a table as text. Its type has changed with Kea 2.4.
    pub(super) fn address(self, table: &str) -> String {
        match self {
            Self::PostgreSql => "host(address::inet)".to_owned(),
            // The two may differ in their collations.
            Self::MySql => format!(
                "IF({}, CONVERT(INET6_NTOA(address) USING ascii), CONVERT(address USING ascii))",
                has_binary_address(table)
            ),
        }
    }
}

/// MySQL's test for whether a table has its addresses as octets.
pub(crate) fn has_binary_address(table: &str) -> String {
    format!(
        "(SELECT DATA_TYPE = 'binary' FROM information_schema.COLUMNS WHERE TABLE_SCHEMA = DATABASE() AND \
         TABLE_NAME = '{table}' AND COLUMN_NAME = 'address')"
    )
}

impl<'k> Database<'k> {
    /// The database that a `lease-database` or `hosts-database` names, if it is one of these two kinds.
    pub(super) fn of(node: &'k Node) -> Option<Self> {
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
        let port = self.node.number("port").filter(|port| *port > 0).map(|port| port.to_string());
        let value = |key| if key == "port" { port.as_deref() } else { self.node.text(key) };
        let mut command = Command::new(program);
        // A password goes by the environment, which other users cannot read.
        let (password, options, variables): (_, Keys, Keys) = match self.dialect {
            Dialect::PostgreSql => {
                command.args(["-XAtwq", "-F", "\t", "-c", query]).env("PGCONNECT_TIMEOUT", "10");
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
                // Kea reads no option files, and a password in ~/.my.cnf would go before its own.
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
        command.args(options.iter().filter_map(|(key, option)| Some(format!("--{option}={}", value(key)?))));
        let variables = variables.iter().copied().chain([("password", password)]);
        command.envs(variables.filter_map(|(key, variable)| Some((variable, value(key)?))));
        command.stdin(Stdio::null());
        command
    }

    /// The rows of a query, a line each, with tabs between the columns.
    pub(super) fn ask(&self, query: &str) -> Result<String, String> {
        let (programs, package): (&[&str], _) = match self.dialect {
            Dialect::PostgreSql => (&["psql"], "postgresql-client"),
            Dialect::MySql => (&["mariadb", "mysql"], "mariadb-client"),
        };
        let wrong =
            |why: &str| format!("{}:{}: cannot read {}: {why}", self.node.file, self.node.line, self.name());
        let mut tried = programs.iter().map(|program| self.command(program, query).output());
        let found =
            tried.find(|output| !output.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound));
        let output = found.ok_or_else(|| wrong(&format!("{} not found; install {package}", programs[0])))?;
        let output = output.map_err(|error| wrong(&error.to_string()))?;
        if !output.status.success() {
            return Err(wrong(String::from_utf8_lossy(&output.stderr).trim()));
        }
        String::from_utf8(output.stdout).map_err(|_| wrong("the query result is not valid UTF-8"))
    }
}

//! FreeRADIUS as providers set it up: Debian's SQL schema and queries, session limits, and an SQL pool of prefixes.

use std::fs;

use leasehold_tests::debian;

use super::freeradius::{FreeRadius, Sections};

/// The packaged files, each with the changes that it needs.
const FILES: [(&str, &[(&str, &str)]); 8] = [
    ("policy.d/accounting", &[]),
    ("mods-available/preprocess", &[]),
    ("mods-config/preprocess/hints", &[]),
    ("mods-config/preprocess/huntgroups", &[]),
    (
        "mods-available/sql",
        &[
            ("rlm_sql_null", "rlm_sql_sqlite"),
            ("/tmp/freeradius.db", "${confdir}/db"),
            ("busy_timeout = 200", "busy_timeout = 5000"),
        ],
    ),
    (
        "mods-available/sqlippool",
        &[
            ("\"mysql\"", "\"sqlite\""),
            ("= Framed-IP-Address", "= Delegated-IPv6-Prefix"),
        ],
    ),
    // Two queries are wrong in the SQLite dialect of version 3.2.1. These are the ones for MySQL.
    (
        "mods-config/sql/main/sqlite/queries.conf",
        &[(
            "username = '%{${group_attribute}}'",
            "username = '%{SQL-User-Name}'",
        )],
    ),
    (
        "mods-config/sql/ippool/sqlite/queries.conf",
        &[("\texpiry_time <", "\tAND expiry_time <")],
    ),
];

const SECTIONS: Sections<'_> = Sections {
    // SQLite has one writer at a time.
    top: "modconfdir = ${confdir}/mods-config
        security {\n reject_delay = 1\n}
        thread pool {\n start_servers = 1\n max_servers = 1\n min_spare_servers = 1\n max_spare_servers = 1\n}
        policy {\n $INCLUDE policy.d/accounting\n}",
    modules: "expr {\n}\n $INCLUDE mods-available/",
    server: "authorize {\n preprocess\n sql\n pap\n}
        session {\n sql\n}
        preacct {\n preprocess\n acct_unique\n}
        accounting {\n sqlippool {\n notfound = 1\n}\n sql\n}",
    post_auth: "sqlippool",
};

impl FreeRadius {
    /// Writes the configuration and creates empty tables.
    pub(super) fn with_sql() -> Self {
        let server = Self::with(&SECTIONS);
        let packaged = debian::program("radiusd.conf").unwrap();
        let read = |file: &str| fs::read_to_string(packaged.path().with_file_name(file)).unwrap();

        for (file, changes) in FILES {
            let mut text = read(file);
            for (old, new) in changes {
                text = text.replace(old, new);
            }
            let path = server.dir.path().join(file);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(path, text).unwrap();
        }

        for schema in ["main", "ippool"] {
            let tables = read(&format!("mods-config/sql/{schema}/sqlite/schema.sql"));
            server.sql(&format!("PRAGMA journal_mode = WAL;\n{tables}"));
        }
        server
    }

    /// Returns the rows, with `|` between their columns.
    pub(super) fn sql(&self, statements: &str) -> Vec<String> {
        let mut command = debian::program("sqlite3").unwrap().command();
        command
            .args(["-cmd", ".timeout 30000"])
            .arg(self.dir.path().join("db"));
        let output = command.arg(statements).output().unwrap();

        assert!(output.status.success(), "{output:?}");
        String::from_utf8(output.stdout)
            .unwrap()
            .lines()
            .map(str::to_owned)
            .collect()
    }
}

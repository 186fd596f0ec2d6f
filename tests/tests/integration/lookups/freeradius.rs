//! Runs FreeRADIUS on loopback, with a users file and a file of accounting records.

use std::collections::BTreeMap;
use std::fs;
use std::process::Stdio;

use leasehold_load::local::{LocalCluster, free_address};
use leasehold_tests::cluster::KillOnDrop;
use leasehold_tests::debian;

use super::system::write_secret;
use crate::site::{check_contains, until};

const SECRET: &str = "shared with the test";

/// An accounting record's attributes, as FreeRADIUS writes them.
pub(super) type Record = BTreeMap<String, String>;

/// What to add to the sections of `radiusd.conf`.
pub(super) struct Sections<'a> {
    pub(super) top: &'a str,
    pub(super) modules: &'a str,
    pub(super) server: &'a str,
    pub(super) post_auth: &'a str,
}

pub(super) struct FreeRadius {
    pub(super) dir: tempfile::TempDir,
    pub(super) access: String,
    pub(super) accounting: String,
    process: Option<KillOnDrop>,
}

/// The lines with which a lookup or hook uses these servers.
pub(super) fn settings(cluster: &LocalCluster, servers: &[&str]) -> String {
    write_secret(cluster, "radius.secret", &format!("{SECRET}\r\n"));
    format!("radius = {servers:?}\nsecret_file = 'radius.secret'")
}

impl FreeRadius {
    /// Writes the configuration, without starting the server.
    pub(super) fn new() -> Self {
        Self::with(&Sections {
            top: "security {\n reject_delay = 0\n}",
            modules: "files {\n filename = ${confdir}/users\n}\n detail {\n filename = ${confdir}/detail\n}",
            server: "authorize {\n files\n pap\n}\n accounting {\n detail\n}",
            post_auth: "",
        })
    }

    /// The server listens on the same ports of ::1 too.
    pub(super) fn with(sections: &Sections<'_>) -> Self {
        let Sections {
            top,
            modules,
            server,
            post_auth,
        } = sections;
        let program = debian::program("freeradius").unwrap();
        let libraries = program
            .path()
            .ancestors()
            .nth(2)
            .unwrap()
            .join("lib/freeradius");
        let dir = tempfile::tempdir().unwrap();
        let [access, accounting] = [(); 2].map(|()| free_address().unwrap().port());
        let path = dir.path().display();
        let libraries = libraries.display();
        // Versions before 3.2.5 do not add it by themselves.
        let sign = "update reply {\n Message-Authenticator := 0x00\n}";
        let config = format!(
            "prefix = {path}\nconfdir = {path}\nlogdir = {path}\nrun_dir = {path}\nlibdir = {libraries}
            max_requests = 1000000
            {top}
            client v4 {{\n ipaddr = 127.0.0.1\n secret = '{SECRET}'\n require_message_authenticator = yes\n}}
            client v6 {{\n ipv6addr = ::1\n secret = '{SECRET}'\n require_message_authenticator = yes\n}}
            modules {{\n pap {{\n}}\n {modules}\n}}
            server default {{
                listen {{\n type = auth\n ipaddr = 127.0.0.1\n port = {access}\n}}
                listen {{\n type = acct\n ipaddr = 127.0.0.1\n port = {accounting}\n}}
                listen {{\n type = auth\n ipv6addr = ::1\n port = {access}\n}}
                listen {{\n type = acct\n ipv6addr = ::1\n port = {accounting}\n}}
                authenticate {{\n pap\n}}
                post-auth {{\n {post_auth}\n {sign}\n Post-Auth-Type REJECT {{\n {sign}\n}}\n}}
                {server}
            }}\n"
        );
        fs::write(dir.path().join("radiusd.conf"), config).unwrap();
        // FreeRADIUS creates no file below /dev, which includes /dev/shm.
        fs::write(dir.path().join("detail"), "").unwrap();
        let [access, accounting] = [access, accounting].map(|port| format!("127.0.0.1:{port}"));
        Self {
            dir,
            access,
            accounting,
            process: None,
        }
    }

    /// Starts or restarts the server.
    pub(super) fn start(&mut self, cluster: &mut LocalCluster, users: &str) {
        self.stop();
        let dir = self.dir.path();
        let program = debian::program("freeradius").unwrap();
        fs::write(dir.join("users"), users).unwrap();
        let dictionaries = debian::program("dictionary.rfc6911").unwrap();
        let log = fs::File::create(dir.join("log")).unwrap();
        let mut command = program.command();
        command
            .args(["-f", "-l", "stdout", "-d"])
            .arg(dir)
            .arg("-D")
            .arg(dictionaries.path().parent().unwrap());
        command
            .stdin(Stdio::null())
            .stdout(log.try_clone().unwrap())
            .stderr(log);
        self.process = Some(KillOnDrop(command.spawn().unwrap()));
        until(cluster, "FreeRADIUS", |_| {
            check_contains(fs::read_to_string(dir.join("log")).unwrap(), "Ready to")
        });
    }

    pub(super) fn stop(&mut self) {
        self.process = None;
    }

    pub(super) fn records(&self) -> Vec<Record> {
        let text = fs::read_to_string(self.dir.path().join("detail")).unwrap_or_default();
        let attribute = |line: &str| {
            let (name, value) = line.trim().split_once(" = ")?;
            Some((name.to_owned(), value.trim_matches('"').to_owned()))
        };
        let complete = text.rsplit_once("\n\n").unwrap_or_default().0;
        complete
            .split_terminator("\n\n")
            .map(|record| record.lines().filter_map(attribute).collect())
            .collect()
    }
}

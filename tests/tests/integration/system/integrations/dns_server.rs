//! BIND, Knot and PowerDNS from Debian, configured as in docs/guides/integrations.md.

use std::collections::BTreeSet;
use std::ffi::OsString;

use anyhow::Result;
use leasehold_tests::debian;
use leasehold_tests::interop::ExtraConfig;
use leasehold_tests::netns::{Lab, Node, Proc, wait_until};

use super::{TIMEOUT, command, expand_lab_dir, file};

pub(crate) const SECRET: &str = "b25seSB0ZXN0cyBzaWduIHdpdGggdGhpcyBzZWNyZXQ=";
const ZONES: [&str; 2] = ["dyn.example", "8.b.d.0.1.0.0.2.ip6.arpa"];

const NETWORK: &str = r#"
[names]
domain = "dyn.example"
update = "both"

[[zone]]
name = "dyn.example"
servers = ["fd00:5::c"]
key = "dhcp"

[[zone]]
name = "2001:db8::/32"
servers = ["fd00:5::c"]
key = "dhcp"
"#;

const BIND: &str = r#"
options { directory "$LAB"; pid-file none; session-keyfile none; listen-on { none; }; listen-on-v6 { fd00:5::c; };
          recursion no; notify no; dnssec-validation no; allow-transfer { key dhcp; fd00:5::c; }; };
include "$LAB/dns.keys";
controls { inet fd00:5::c allow { any; } keys { dhcp; }; };
zone "dyn.example" { type primary; file "dyn.example.zone"; update-policy { grant dhcp zonesub ANY; }; };
zone "8.b.d.0.1.0.0.2.ip6.arpa" { type primary; file "8.b.d.0.1.0.0.2.ip6.arpa.zone"; update-policy { grant dhcp zonesub ANY; }; };
"#;

const KNOT: &str = "
server:
  rundir: $LAB
  listen: fd00:5::c@53
database:
  storage: $LAB
key:
  - id: dhcp
    algorithm: hmac-sha256
    secret: SECRET
acl:
  - id: update
    key: dhcp
    action: [update, transfer]
  - id: transfer
    address: fd00:5::c
    action: transfer
template:
  - id: default
    storage: $LAB
    acl: [update, transfer]
    zonefile-sync: -1
zone:
  - domain: dyn.example
  - domain: 8.b.d.0.1.0.0.2.ip6.arpa
";

const POWER_DNS: &str = "
launch=gsqlite3
module-dir=ROOT/usr/lib/ARCH-linux-gnu/pdns
gsqlite3-database=$LAB/pdns.db
gsqlite3-dnssec=yes
local-address=fd00:5::c
socket-dir=$LAB
security-poll-suffix=
disable-syslog=yes
dnsupdate=yes
allow-dnsupdate-from=fd00:5::/64
allow-axfr-ips=fd00:5::c
";

pub(crate) struct DnsServer<'lab> {
    lab: &'lab Lab,
    argv: Vec<OsString>,
    pub(crate) running: Proc,
    /// The records that the zones started with.
    pub(crate) initial: BTreeSet<String>,
}

/// The cluster configuration for sending updates to this server.
pub(crate) fn extra_config(lab: &Lab) -> ExtraConfig {
    let store = expand_lab_dir(lab, "[dns]\nkeys = \"$LAB/dns.keys\"");
    ExtraConfig {
        store,
        network: NETWORK.to_owned(),
        ..ExtraConfig::default()
    }
}

/// Makes PowerDNS's database with the zones and the key.
fn prepare_power_dns(lab: &Lab) -> Result<()> {
    let server = debian::program("pdns_server")?;
    let root = server
        .path()
        .ancestors()
        .nth(3)
        .unwrap()
        .display()
        .to_string();
    file(
        lab,
        "pdns.conf",
        &POWER_DNS
            .replace("ROOT", &root)
            .replace("ARCH", std::env::consts::ARCH),
    )?;
    let load =
        "import sqlite3, sys; sqlite3.connect(sys.argv[1]).executescript(open(sys.argv[2]).read())";
    let schema = format!("{root}/usr/share/pdns-backend-sqlite3/schema/schema.sqlite3.sql");
    lab.run(
        Node::Core,
        &[
            "/usr/bin/python3",
            "-c",
            load,
            &expand_lab_dir(lab, "$LAB/pdns.db"),
            &schema,
        ],
    )?;
    let zone_steps = |zone| {
        [
            format!("load-zone {zone} $LAB/{zone}.zone"),
            format!("set-meta {zone} TSIG-ALLOW-DNSUPDATE dhcp"),
            format!("set-meta {zone} TSIG-ALLOW-AXFR dhcp"),
        ]
    };
    for step in ZONES
        .into_iter()
        .flat_map(zone_steps)
        .chain([format!("import-tsig-key dhcp hmac-sha256 {SECRET}")])
    {
        lab.run(
            Node::Core,
            &command(lab, "pdnsutil", &format!("--config-dir=$LAB {step}"))?,
        )?;
    }
    Ok(())
}

impl<'lab> DnsServer<'lab> {
    pub(crate) fn start(lab: &'lab Lab, program: &str) -> Result<Self> {
        Self::start_with(lab, program, "printer IN AAAA 2001:db8::631\n")
    }

    /// Starts a server with these records in its forward zone.
    pub(crate) fn start_with(lab: &'lab Lab, program: &str, records: &str) -> Result<Self> {
        file(
            lab,
            "dns.keys",
            &format!("key \"dhcp\" {{\n\talgorithm hmac-sha256;\n\tsecret \"{SECRET}\";\n}};\n"),
        )?;
        for zone in ZONES {
            let head = "$TTL 600\n@ IN SOA ns.example. admin.example. 1 3600 600 86400 60\n@ IN NS ns.example.\n";
            let own = if zone == ZONES[0] { records } else { "" };
            file(
                lab,
                &format!("{zone}.zone"),
                &format!("$ORIGIN {zone}.\n{head}{own}"),
            )?;
        }
        let arguments = match program {
            "named" => format!("-g -n 1 -c {}", file(lab, "named.conf", BIND)?),
            "knotd" => format!(
                "-c {}",
                file(lab, "knot.conf", &KNOT.replace("SECRET", SECRET))?
            ),
            _ => prepare_power_dns(lab).map(|()| "--config-dir=$LAB".to_owned())?,
        };
        let argv = command(lab, program, &arguments)?;
        let server = Self {
            lab,
            running: lab.spawn(Node::Core, &argv)?,
            argv,
            initial: BTreeSet::new(),
        };
        // `dig` reports a failed transfer in a comment.
        let is_loaded = |records: &BTreeSet<String>| {
            !records.is_empty() && !records.iter().any(|line| line.starts_with(';'))
        };
        let initial = wait_until("the zones", TIMEOUT, || {
            Ok(server.records().ok().filter(is_loaded))
        })?;
        Ok(Self { initial, ..server })
    }

    pub(crate) fn restart(&mut self) -> Result<()> {
        self.running = self.lab.spawn(Node::Core, &self.argv)?;
        Ok(())
    }

    /// Adds records such as `pc.dyn.example TXT note`, as an operator would.
    pub(crate) fn add(&self, records: &[String]) -> Result<()> {
        let mut script = "server fd00:5::c\nttl 600\n".to_owned();
        for record in records {
            script += &format!("update add {record}\nsend\n");
        }
        let script = file(self.lab, "nsupdate.txt", &script)?;
        let argv = command(
            self.lab,
            "nsupdate",
            &format!("-v -k $LAB/dns.keys {script}"),
        )?;
        self.lab.run(Node::Core, &argv).map(drop)
    }

    /// Sends a control command to BIND.
    pub(crate) fn rndc(&self, action: &str) -> Result<()> {
        let named = debian::program("named")?.path().to_owned();
        let mut argv = command(
            self.lab,
            "named",
            &format!("-s fd00:5::c -k $LAB/dns.keys {action}"),
        )?;
        for arg in argv.iter_mut().filter(|arg| **arg == named) {
            *arg = named.with_file_name("rndc").into();
        }
        self.lab.run(Node::Core, &argv).map(drop)
    }

    /// The records of both zones as `NAME TYPE DATA`, a DHCID without its data.
    pub(crate) fn records(&self) -> Result<BTreeSet<String>> {
        let transfers = ZONES.map(|zone| format!("{zone} axfr")).join(" ");
        let dig = command(
            self.lab,
            "dig",
            &format!("@fd00:5::c +noall +answer {transfers}"),
        )?;
        let record = |line: &str| match line.split_whitespace().collect::<Vec<_>>()[..] {
            [_, _, _, "SOA" | "NS", ..] => None,
            [name, _, _, "DHCID", ..] => Some(format!("{name} DHCID")),
            [name, _, "IN", kind, data] => Some(format!("{name} {kind} {data}")),
            _ => Some(line.to_owned()),
        };
        Ok(self
            .lab
            .run(Node::Core, &dig)?
            .lines()
            .filter_map(record)
            .collect())
    }
}

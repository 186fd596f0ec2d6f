//! The converter's dhcpd files give the same Replies and DNS records in both servers, or the report names the difference.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};
use leasehold_tests::differential::dhcpd::{Client, Difference, compare};
use leasehold_tests::netns::{Lab, wait_until};

use super::TIMEOUT;
use super::dns_server::{DnsServer, SECRET};

const FILES: [&str; 2] = [
    include_str!("../../../../../cluster/migrate/src/import/dhcpd6.conf"),
    include_str!("../../../../../cluster/migrate/src/import/dhcpd6-devices.conf"),
];

const MODEM: (u16, &[u8]) = (16, b"\0\0\x11\x8b\0\x09docsis3.1");
const EFI: (u16, &[u8]) = (61, &[0, 7]);

const fn client(
    name: &'static str,
    link_address: &'static str,
    port: &'static str,
    last_byte: u8,
    options: &'static [(u16, &'static [u8])],
) -> Client {
    Client {
        name,
        link_address,
        port,
        mac: [0x52, 0x54, 0, 1, 2, last_byte],
        options,
    }
}

const CLIENTS: [Client; 9] = [
    client("plain", "2001:db8:1::1", "p", 1, &[]),
    client("efi", "2001:db8:1::1", "p", 2, &[EFI]),
    client("reserved", "2001:db8:1::1", "p", 3, &[]),
    client("modem", "2001:db8:1::1", "p", 4, &[MODEM]),
    client("staff", "2001:db8:1::1", "port-2", 5, &[]),
    client("flat", "2001:db8:1::1", "flat-7", 6, &[]),
    client("cable modem", "2001:db8:2::1", "p", 7, &[MODEM]),
    client("cable stranger", "2001:db8:2::1", "port-1", 8, &[]),
    client("cable staff", "2001:db8:2::1", "port-1", 3, &[]),
];

/// A statement of the report, and the differences that it accounts for.
type Statement = (&'static str, fn(&Difference) -> bool);

const STATEMENTS: [Statement; 5] = [
    ("a first lease can be limited", |d| {
        d.aspect == "lifetimes"
            && d.ours
                .as_ref()
                .is_some_and(|ours| ours.contains("/3600") || ours.contains("/4000"))
    }),
    ("where dhcpd sends 0", |d| {
        let t1 = |timers: &Option<String>| Some(timers.as_ref()?.split_once('/')?.0.to_owned());
        d.aspect == "timers"
            && t1(&d.ours) == t1(&d.dhcpd)
            && d.dhcpd
                .as_ref()
                .is_some_and(|timers| timers.ends_with("/0"))
    }),
    ("Preference is sent only in an Advertise", |d| {
        d.aspect == "option 7" && d.ours.is_none()
    }),
    ("is unknown on other links", |d| {
        d.client == "cable staff" && d.ours.is_none()
    }),
    ("the flags in Client FQDN", |d| {
        let name = |option: &Option<String>| Some(option.as_ref()?.split_once(' ')?.1.to_owned());
        d.aspect == "name" && name(&d.ours) == name(&d.dhcpd)
    }),
];

fn expect_reported(report: &str, mut differences: Vec<Difference>) -> Result<()> {
    for (statement, explains) in STATEMENTS {
        differences.retain(|difference| !(report.contains(statement) && explains(difference)));
    }

    let unreported = Vec::from_iter(
        differences
            .iter()
            .map(|difference| format!("{difference:?}")),
    );
    ensure!(unreported.is_empty(), "{report}\n{}", unreported.join("\n"));
    Ok(())
}

#[test]
#[ignore = "suite: interop"]
fn the_campus_differs_only_as_reported() -> Result<()> {
    let (report, differences) =
        compare([&Lab::build()?, &Lab::build()?], FILES[0], &CLIENTS, || {
            Ok(())
        })?;
    expect_reported(&report, differences)
}

#[test]
#[ignore = "suite: interop"]
fn the_devices_differ_only_as_reported() -> Result<()> {
    let (report, differences) = compare(
        [&Lab::build()?, &Lab::build()?],
        FILES[1],
        &CLIENTS[..4],
        || Ok(()),
    )?;
    expect_reported(&report, differences)
}

const WITH_DNS: &str = r#"
default-lease-time 3000;
preferred-lifetime 2000;
option dhcp-renewal-time 1000;
option dhcp-rebinding-time 1600;
ddns-update-style standard;
ddns-domainname "dyn.example";
key dhcp { algorithm hmac-sha256; secret SECRET; }
zone dyn.example. { primary6 fd00:5::c; key dhcp; }
zone 8.b.d.0.1.0.0.2.ip6.arpa. { primary6 fd00:5::c; key dhcp; }
subnet6 2001:db8:1::/64 { range6 2001:db8:1:0:1::/80; }
"#;

/// With the S flag set or clear, and with a single label or a full name.
const NAMED: [Client; 4] = [
    client("a", "2001:db8:1::1", "p", 1, &[(39, b"\x01\x01a")]),
    client("b", "2001:db8:1::1", "p", 2, &[(39, b"\x00\x01b")]),
    client(
        "c",
        "2001:db8:1::1",
        "p",
        3,
        &[(39, b"\x01\x01c\x03dyn\x07example\0")],
    ),
    client(
        "d",
        "2001:db8:1::1",
        "p",
        4,
        &[(39, b"\x00\x01d\x03dyn\x07example\0")],
    ),
];

/// Each AAAA and PTR record, without the address that the server chose.
fn named_records(server: &DnsServer<'_>) -> Result<BTreeSet<String>> {
    let without_address = |record: &String| match record.split(' ').collect::<Vec<_>>()[..] {
        [name, "AAAA", _] => Some(format!("AAAA {name}")),
        [_, "PTR", name] => Some(format!("PTR {name}")),
        _ => None,
    };
    Ok(server
        .records()?
        .iter()
        .filter_map(without_address)
        .collect())
}

#[test]
#[ignore = "suite: interop"]
fn both_servers_create_the_same_records() -> Result<()> {
    let labs = [&Lab::build()?, &Lab::build()?];
    let servers = [
        DnsServer::start(labs[0], "named")?,
        DnsServer::start(labs[1], "named")?,
    ];

    let have_same_records = || {
        let mut found = [BTreeSet::new(), BTreeSet::new()];
        let agreed = wait_until("the same records", TIMEOUT, || {
            found = [named_records(&servers[0])?, named_records(&servers[1])?];
            Ok((found[0] == found[1] && found[0].contains("PTR d.dyn.example.")).then_some(()))
        });
        agreed.with_context(|| format!("{found:?}"))
    };
    let (report, differences) = compare(
        labs,
        &WITH_DNS.replace("SECRET", SECRET),
        &NAMED,
        have_same_records,
    )?;
    expect_reported(&report, differences)
}

//! Runs one script under Kea 3's `run_script` hook and under `kea = true`, and records its calls.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use anyhow::{Context as _, Result};
use serde_json::json;

use super::conversation::Sockets;
use super::{Release, TIMEOUT, kea, ours};
use crate::cluster::binary;
use crate::debian;
use crate::dhcp::{Level, Message, code, kind};
use crate::netns::{Lab, Side, wait_until};

/// Leaves out what depends on the clock, the server's choice of lease, or the interface, and the state of a released
/// lease, which differs between Kea 2 and 3.
const SCRIPT: &str = r#"#!/bin/sh
echo $1 $(env | grep -E '^(QUERY6_TYPE|[A-Z_]*LEASES?6_(SIZE|(AT._)?(TYPE|HOSTNAME|IAID|PREFIX_LEN|SUBNET_ID)))=.' |
    LC_ALL=C sort) >>"$(dirname "$0")/calls/all"
"#;

/// The client, the message, and the last group of the relay's link-address.
const EXCHANGES: [(u8, u8, u8); 8] = [
    (1, kind::REQUEST, 1),
    (1, kind::REQUEST, 1),
    (1, kind::REQUEST, 2),
    (1, kind::RENEW, 2),
    (1, kind::RELEASE, 2),
    (9, kind::REQUEST, 1),
    (9, kind::REQUEST, 1),
    (9, kind::RENEW, 1),
];

/// The calls under Kea, or else under Leasehold with the imported configuration.
///
/// # Errors
///
/// If a server does not start or answer, or makes no `leases6_committed` call for a Reply.
pub fn record(lab: &Lab, is_kea: bool) -> Result<Vec<String>> {
    let script = lab.dir().join("script");
    let calls = lab.dir().join("calls");
    fs::create_dir(&calls)?;
    fs::write(&script, SCRIPT)?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    let library = debian::kea3::hooks_dir()?.join("libdhcp_run_script.so");
    let config = json!({ "Dhcp6": {
        "interfaces-config": { "interfaces": ["eth0", format!("eth0/{}", lab.near_address(Side::A))] },
        "lease-database": { "type": "memfile", "persist": false },
        "server-id": { "type": "EN", "enterprise-id": 2495, "identifier": "6b6561", "persist": false },
        "hooks-libraries": [{ "library": library, "parameters": { "name": script } }],
        "cache-threshold": 0.0,
        "subnet6": [{
            "id": 7,
            "subnet": "2001:db8:2::/64",
            "pools": [{ "pool": "2001:db8:2::1:0/112" }],
            "pd-pools": [{ "prefix": "2001:db8:f000::", "prefix-len": 40, "delegated-len": 56 }],
            "reservations": [{ "duid": "00:03:00:01:02:00:00:00:00:09", "ip-addresses": ["2001:db8:2::9"], "hostname": "nas" }],
        }],
    }});
    let _processes = if is_kea {
        let mut kea = kea::start(lab, Release::Kea3, &config.to_string())?;
        kea.wait_output("DHCP6_STARTED", TIMEOUT)?;
        vec![kea]
    } else {
        fs::write(lab.dir().join("kea.json"), config.to_string())?;
        let arguments = ["import", "kea", "kea.json", "--frontend", "fe-a"];
        let network = String::from_utf8(
            Command::new(binary())
                .args(arguments)
                .current_dir(lab.dir())
                .output()?
                .stdout,
        )?;
        let hook = "[[hook]]\nname = 'kea'\nprogram = ['script']\nkea = true\nwrite = ['calls']\n\
                    events = ['assigned', 'renewed', 'released', 'expired', 'declined']";
        ours::start(lab, lab.dir(), &network, None, hook)?
    };
    let sockets = Sockets::open(lab)?;
    let mut leases = [Vec::new(), Vec::new()];
    let read = || fs::read_to_string(calls.join("all")).unwrap_or_default();
    for (number, (client, message_kind, relay)) in (1..).zip(EXCHANGES) {
        let message = Message::new(message_kind, number)
            .option(code::CLIENT_ID, [0, 3, 0, 1, 2, 0, 0, 0, 0, client])
            .option(code::SERVER_ID, b"\0\x02\0\0\x09\xbfkea")
            .na(1, &leases[0])
            .pd(2, &leases[1]);
        let message = Message::relayed(&Level::on(&format!("2001:db8:2::{relay}")), &message);
        let reply = sockets
            .request(&message, number, TIMEOUT)?
            .context("no Reply")?;
        leases = [
            reply.assigned_to(code::IA_NA, 1),
            reply.assigned_to(code::IA_PD, 2),
        ];
        wait_until(&format!("the calls for message {number}"), TIMEOUT, || {
            Ok((read().matches("leases6_committed").count() >= number as usize).then_some(()))
        })?;
    }
    // Kea does not wait for one call before it makes the next. Each Renew and Release has a call for both leases.
    let total = EXCHANGES
        .iter()
        .map(|(_, kind, _)| if *kind == kind::REQUEST { 1 } else { 3 })
        .sum();
    wait_until("the remaining calls", TIMEOUT, || {
        Ok((read().lines().count() >= total).then_some(()))
    })?;
    Ok(read().lines().map(str::to_owned).collect())
}

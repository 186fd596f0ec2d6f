//! Debian's Kea with several threads, and with no log of single messages.

use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result};
use leasehold_tests::debian;
use leasehold_tests::netns::{Lab, Node, Proc, Side};
use serde_json::{Value, json};

use crate::contestant::{PATIENCE, started};

/// One server, with a lease file or this database.
pub(crate) fn alone(lab: &Lab, database: Option<Value>) -> Result<Vec<Proc>> {
    Ok(vec![start(lab, Side::A, database, &json!([]))?])
}

/// Two servers with lease files in hot standby. They talk over the store's network, without a control agent.
pub(crate) fn pair(lab: &Lab) -> Result<Vec<Proc>> {
    let program = debian::program("kea-dhcp6")?;
    let libraries = program.path().ancestors().nth(2).context("Kea lies in no folder")?.join("lib");
    let mut hooks = fs::read_dir(libraries)?.flatten().map(|entry| entry.path().join("kea/hooks"));
    let hooks = hooks.find(|folder| folder.is_dir()).context("Kea's package has no hooks")?;
    let peer = |side: Side, role: &str| -> Result<Value> {
        let url = format!("http://[{}]:8000/", lab.store_address(Node::Frontend(side))?);
        Ok(json!({ "name": role, "role": role, "url": url }))
    };
    let peers = [peer(Side::A, "primary")?, peer(Side::B, "standby")?];
    let one = |(side, name): (Side, &str)| {
        let relationship = json!({
            "this-server-name": name,
            "mode": "hot-standby",
            "heartbeat-delay": 1000,
            "multi-threading": { "enable-multi-threading": true, "http-dedicated-listener": true },
            "peers": peers,
        });
        let hooks = json!([
            { "library": hooks.join("libdhcp_lease_cmds.so") },
            { "library": hooks.join("libdhcp_ha.so"), "parameters": { "high-availability": [relationship] } },
        ]);
        start(lab, side, None, &hooks)
    };
    let mut both =
        [(Side::A, "primary"), (Side::B, "standby")].into_iter().map(one).collect::<Result<Vec<_>>>()?;
    both.iter_mut().try_for_each(|server| server.wait_output("to HOT-STANDBY state", PATIENCE))?;
    Ok(both)
}

fn start(lab: &Lab, side: Side, database: Option<Value>, hooks: &Value) -> Result<Proc> {
    let folder = &lab.folder().join(format!("kea-{side:?}"));
    fs::create_dir(folder)?;
    let memfile = json!({ "type": "memfile", "name": folder.join("leases.csv"), "lfc-interval": 0 });
    let logger = |name: &str, severity: &str| json!({ "name": name, "severity": severity, "output_options": [{ "output": "stdout" }] });
    // Of the numbers that were tried, this suits Kea best: docs/design/performance.md#throughput.
    // Relative to four threads on two cores: with memfile, two threads renew more slowly and no threading reaches
    // 0.7 times the rate. With PostgreSQL, 16 threads reach 0.66 times the new leases and 1.1 times the renewals,
    // or 1.1 and 1.4 times without the triggers that update the single subnet's statistics row.
    let threads = 2 * std::thread::available_parallelism()?.get();
    let file = json!({ "Dhcp6": {
        "interfaces-config": { "interfaces": [format!("eth0/{}", lab.near_address(side))] },
        "data-directory": folder,
        "lease-database": database.unwrap_or(memfile),
        "multi-threading": { "enable-multi-threading": true, "thread-pool-size": threads, "packet-queue-size": 256 },
        "reservations-in-subnet": false,
        "preferred-lifetime": 3600,
        "valid-lifetime": 7200,
        "hooks-libraries": hooks,
        "subnet6": [{ "id": 1, "subnet": "2001:db8:2::/64", "pools": [{ "pool": "2001:db8:2:0:1::/80" }] }],
        "loggers": [logger("kea-dhcp6", "WARN"), logger("kea-dhcp6.dhcp6", "INFO"), logger("kea-dhcp6.ha-hooks", "INFO")],
    }});
    fs::write(folder.join("kea.conf"), file.to_string())?;
    let setting = |name: &str, path: &Path| format!("{name}={}", path.display()).into();
    let mut words =
        vec!["env".into(), setting("KEA_PIDFILE_DIR", folder), setting("KEA_LOCKFILE_DIR", folder)];
    words.extend(debian::program("kea-dhcp6")?.words());
    words.extend(["-c".into(), folder.join("kea.conf").into()]);
    started(lab, side, &words, "DHCP6_STARTED")
}

//! Runs Kea multi-threaded, without per-message logging: Kea 3 if it can be fetched, and otherwise this system's.

use std::ffi::OsString;
use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::LazyLock;

use anyhow::{Context as _, Result};
use leasehold_tests::debian;
use leasehold_tests::netns::{Lab, Node, Proc, Side};
use serde_json::{Value, json};

use crate::contestant::TIMEOUT;

/// One release of Kea.
struct Release {
    argv: Vec<OsString>,
    hooks: PathBuf,
}

impl Release {
    fn newest() -> Result<Self> {
        static HAS_KEA_3: LazyLock<bool> = LazyLock::new(|| match debian::kea3::hooks_dir() {
            Ok(_) => true,
            Err(error) => {
                eprintln!("Kea 3 is unavailable, so this system's Kea is measured: {error:#}");
                false
            }
        });
        if !*HAS_KEA_3 {
            return Self::of_system();
        }
        Ok(Self {
            argv: debian::kea3::argv("kea-dhcp6")?,
            hooks: debian::kea3::hooks_dir()?,
        })
    }

    fn of_system() -> Result<Self> {
        let program = debian::program("kea-dhcp6")?;
        let libraries = program
            .path()
            .ancestors()
            .nth(2)
            .context("unexpected path to Kea")?
            .join("lib");
        let mut hooks = fs::read_dir(libraries)?
            .flatten()
            .map(|entry| entry.path().join("kea/hooks"));
        let hooks = hooks
            .find(|dir| dir.is_dir())
            .context("Kea's package has no hooks")?;
        Ok(Self {
            argv: program.argv(),
            hooks,
        })
    }
}

/// The version that is measured with lease files.
pub(crate) fn version() -> Result<String> {
    let output = Command::new("env")
        .args(Release::newest()?.argv)
        .arg("-v")
        .output()?;
    Ok(String::from_utf8_lossy(&output.stdout).trim().to_owned())
}

/// One server, with a lease file or this database.
pub(crate) fn standalone(lab: &Lab, database: Option<Value>) -> Result<Vec<Proc>> {
    // The database has the schema of this system's Kea.
    let release = if database.is_some() {
        Release::of_system()?
    } else {
        Release::newest()?
    };
    Ok(vec![start(
        lab,
        &release,
        Side::A,
        &relayed_subnet(),
        database,
        &json!([]),
    )?])
}

/// One server with a lease file, whose clients are on its own link.
pub(crate) fn directly_attached(lab: &Lab) -> Result<Vec<Proc>> {
    let subnet = json!({
        "id": 1,
        "subnet": "2001:db8:1::/64",
        "interface": "eth0",
        "pools": [{ "pool": "2001:db8:1:0:1::/80" }],
    });
    let server = start(lab, &Release::newest()?, Side::A, &subnet, None, &json!([]))?;
    Ok(vec![server])
}

fn relayed_subnet() -> Value {
    json!({ "id": 1, "subnet": "2001:db8:2::/64", "pools": [{ "pool": "2001:db8:2:0:1::/80" }] })
}

/// Two servers with lease files in hot standby. They talk over the store's network, without a control agent.
pub(crate) fn pair(lab: &Lab) -> Result<Vec<Proc>> {
    let release = Release::newest()?;
    let peer = |side: Side, role: &str| -> Result<Value> {
        let url = format!(
            "http://[{}]:8000/",
            lab.store_address(Node::Frontend(side))?
        );
        Ok(json!({ "name": role, "role": role, "url": url }))
    };
    let peers = [peer(Side::A, "primary")?, peer(Side::B, "standby")?];
    let start_peer = |(side, name): (Side, &str)| {
        let relationship = json!({
            "this-server-name": name,
            "mode": "hot-standby",
            "heartbeat-delay": 1000,
            "multi-threading": { "enable-multi-threading": true, "http-dedicated-listener": true },
            "peers": peers,
        });
        let hooks = json!([
            { "library": release.hooks.join("libdhcp_lease_cmds.so") },
            { "library": release.hooks.join("libdhcp_ha.so"), "parameters": { "high-availability": [relationship] } },
        ]);
        start(lab, &release, side, &relayed_subnet(), None, &hooks)
    };
    let mut both = [(Side::A, "primary"), (Side::B, "standby")]
        .into_iter()
        .map(start_peer)
        .collect::<Result<Vec<_>>>()?;
    both.iter_mut()
        .try_for_each(|server| server.wait_output("to HOT-STANDBY state", TIMEOUT))?;
    Ok(both)
}

fn start(
    lab: &Lab,
    release: &Release,
    side: Side,
    subnet: &Value,
    database: Option<Value>,
    hooks: &Value,
) -> Result<Proc> {
    let dir = &lab.dir().join(format!("kea-{side:?}"));
    fs::create_dir(dir)?;
    let memfile = json!({ "type": "memfile", "name": dir.join("leases.csv"), "lfc-interval": 0 });
    let logger = |name: &str, severity: &str| json!({ "name": name, "severity": severity, "output_options": [{ "output": "stdout" }] });
    // The best thread count tried for Kea (docs/design/performance.md#throughput). Relative to four threads on two
    // cores: with memfile, two threads renew more slowly and no threading reaches 0.7 times the rate. With
    // PostgreSQL, 16 threads reach 0.66 times the new leases and 1.1 times the renewals, or 1.1 and 1.4 times without
    // the triggers that update the single subnet's statistics row.
    let threads = 2 * std::thread::available_parallelism()?.get();
    let file = json!({ "Dhcp6": {
        "interfaces-config": { "interfaces": [format!("eth0/{}", lab.near_address(side))] },
        "data-directory": dir,
        "lease-database": database.unwrap_or(memfile),
        "multi-threading": { "enable-multi-threading": true, "thread-pool-size": threads, "packet-queue-size": 256 },
        "reservations-in-subnet": false,
        "preferred-lifetime": 3600,
        "valid-lifetime": 7200,
        "hooks-libraries": hooks,
        "subnet6": [subnet],
        "loggers": [logger("kea-dhcp6", "WARN"), logger("kea-dhcp6.ha-hooks", "INFO")],
    }});
    fs::write(dir.join("kea.conf"), file.to_string())?;
    let setting = |name: &str, path: &Path| format!("{name}={}", path.display()).into();
    let mut argv = vec![
        "env".into(),
        setting("KEA_PIDFILE_DIR", dir),
        setting("KEA_LOCKFILE_DIR", dir),
    ];
    argv.push(setting("KEA_DHCP_DATA_DIR", dir));
    argv.extend(release.argv.iter().cloned());
    argv.extend(["-c".into(), dir.join("kea.conf").into()]);
    // The logger that would announce the start also logs every message. The first client waits instead.
    lab.spawn(Node::Frontend(side), &argv)
}

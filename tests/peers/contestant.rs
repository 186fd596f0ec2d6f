//! The servers under benchmark and how to start them. All assign addresses from one /80 of the clients' link.

use std::ffi::OsString;
use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use clap::ValueEnum;
use leasehold_tests::cluster::{Timeouts, binary};
use leasehold_tests::debian;
use leasehold_tests::disasters::Stores as _;
use leasehold_tests::interop::{Deployment, ExtraConfig, Setup};
use leasehold_tests::migration::database::Database;
use leasehold_tests::netns::{Lab, Node, Proc, Side, wait_until};

use crate::generator::Generator;
use crate::kea;

/// Enough for a restart with ten million leases.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(300);

/// The optional sections that `leasehold init` writes.
pub(crate) const HISTORY: &str = "[history]\nkeep = \"90d\"\n";
const HTTP: &str = "[http]\nlisten = \"[::1]:8547\"\n";
const METRICS: &str = "[metrics]\nlisten = \"[::1]:9547\"\n";

/// The default limits would refuse the load: its clients renew many times a second, and share one link.
const NETWORK: &str = r#"
[limits]
messages_per_client = "unlimited"
leases_per_link = "unlimited"

[[link]]
name = "lan"
prefixes = ["2001:db8:1::/64"]

[[link]]
name = "far"
prefixes = ["2001:db8:2::/64"]

[[pool]]
name = "addresses"
LINK
preferred_lifetime = "1h"
valid_lifetime = "2h"
POOL

[[relationship]]
name = "bench"
primary = "fe-a"
pools = ["addresses"]
PARTNER
"#;

const DHCPD: &str = "
default-lease-time 7200;
preferred-lifetime 3600;
dont-use-fsync true;
subnet6 2001:db8:1::/64 { range6 2001:db8:1:0:1::/80; }
";

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum, serde::Serialize)]
pub(crate) enum Contestant {
    Leasehold,
    Kea,
    LeaseholdDirect,
    KeaDirect,
    Dhcpd,
    LeaseholdPair,
    KeaPair,
    LeaseholdCommitWait,
    KeaPostgresql,
    Canned,
}

/// A running contestant. Dropping it stops its processes.
#[derive(Debug, Default)]
pub(crate) struct RunningServer<'lab> {
    pub(crate) cluster: Option<Deployment<'lab>>,
    _processes: Vec<Proc>,
    _database: Option<Database<'lab>>,
}

impl Contestant {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Leasehold => "Leasehold",
            Self::Kea => "Kea, memfile",
            Self::LeaseholdDirect => "Leasehold, directly attached",
            Self::KeaDirect => "Kea, directly attached",
            Self::Dhcpd => "ISC dhcpd, directly attached",
            Self::LeaseholdPair => "Leasehold, two frontends",
            Self::KeaPair => "Kea, hot standby",
            Self::LeaseholdCommitWait => "Leasehold, commit_wait",
            Self::KeaPostgresql => "Kea, PostgreSQL",
            Self::Canned => "canned answers",
        }
    }

    /// The name, followed by the file name of an alternative `leasehold` binary, if any.
    pub(crate) fn name_with(self, program: Option<&Path>) -> String {
        let file = program
            .and_then(Path::file_name)
            .map(|file| format!(" ({})", file.display()));
        format!("{}{}", self.name(), file.unwrap_or_default())
    }

    pub(crate) fn is_leasehold(self) -> bool {
        matches!(
            self,
            Self::Leasehold
                | Self::LeaseholdDirect
                | Self::LeaseholdPair
                | Self::LeaseholdCommitWait
        )
    }

    /// The servers to which the relay sends each message.
    pub(crate) fn sides(self) -> &'static [Side] {
        if matches!(self, Self::LeaseholdPair | Self::KeaPair) {
            &[Side::A, Side::B]
        } else {
            &[Side::A]
        }
    }

    /// dhcpd answers relays only on port 547 (no RFC 8357), so its clients are directly attached.
    fn is_direct(self) -> bool {
        matches!(self, Self::LeaseholdDirect | Self::KeaDirect | Self::Dhcpd)
    }

    pub(crate) fn generator(self, lab: &Lab) -> Generator<'_> {
        Generator {
            lab,
            sides: self.sides(),
            is_relay: !self.is_direct(),
        }
    }

    pub(crate) fn start<'lab>(
        self,
        lab: &'lab Lab,
        program: Option<&Path>,
    ) -> Result<RunningServer<'lab>> {
        lab.wire_to_relay()?;

        let mut cluster = None;
        let mut database = None;
        let processes = match self {
            Self::Leasehold
            | Self::LeaseholdDirect
            | Self::LeaseholdPair
            | Self::LeaseholdCommitWait => {
                cluster = Some(Deployment::start_with(lab, self.setup(program))?);
                Vec::new()
            }
            Self::Kea => kea::standalone(lab, None)?,
            Self::KeaDirect => kea::directly_attached(lab)?,
            Self::KeaPair => kea::pair(lab)?,
            Self::KeaPostgresql => {
                let database = database.insert(Database::start(lab, "postgresql")?);
                database.run("ALTER ROLE kea SET synchronous_commit = on")?;
                kea::standalone(lab, Some(database.kea_config()))?
            }
            Self::Dhcpd => vec![dhcpd(lab)?],
            Self::Canned => {
                let mut argv = vec![binary().into_os_string()];
                argv.extend(["bench", "canned", "--listen", "[::]:547"].map(OsString::from));
                vec![spawn_ready(lab, Side::A, &argv, "canned answers")?]
            }
        };

        Ok(RunningServer {
            cluster,
            _processes: processes,
            _database: database,
        })
    }

    pub(crate) fn setup(self, program: Option<&Path>) -> Setup {
        let pool = if self == Self::LeaseholdCommitWait {
            "commit_wait = \"500ms\""
        } else {
            ""
        };
        let partner = if self == Self::LeaseholdPair {
            "secondary = \"fe-b\"\nbuckets = \"hot-standby\""
        } else {
            ""
        };
        let link = if self.is_direct() {
            "link = \"lan\"\naddresses = \"2001:db8:1:0:1::/80\""
        } else {
            "link = \"far\"\naddresses = \"2001:db8:2:0:1::/80\""
        };
        let network = NETWORK
            .replace("LINK", link)
            .replace("POOL", pool)
            .replace("PARTNER", partner);

        let program = program.map(Path::to_owned);
        let extra = ExtraConfig {
            store: [HISTORY, HTTP, METRICS].concat(),
            frontend: METRICS.into(),
            ..ExtraConfig::default()
        };
        Setup {
            network: Some(network),
            extra,
            frontends: self.sides(),
            program,
            timeouts: Timeouts::Default,
            ..Setup::default()
        }
    }
}

impl RunningServer<'_> {
    /// Waits until the store has committed all leases, so that this work is included in the measurement.
    pub(crate) fn settle(&self) -> Result<()> {
        self.cluster.as_ref().map_or(Ok(()), settle)
    }
}

/// Waits until the store has committed all leases.
pub(crate) fn settle(cluster: &Deployment<'_>) -> Result<()> {
    wait_until("the store to have all leases", TIMEOUT, || {
        Ok((unreported(cluster)? == 0.0).then_some(()))
    })
}

/// The store nodes that do not lead.
pub(crate) fn followers(cluster: &Deployment<'_>) -> Result<[Node; 2]> {
    let leader = cluster.leader()?;
    let mut nodes = [1, 2, 3].map(Node::Store);
    nodes.sort_by_key(|node| *node == leader);
    Ok([nodes[0], nodes[1]])
}

/// Kills the store nodes and the first frontend, starts them again, and returns the time at which it started them.
pub(crate) fn restart_all(cluster: &mut Deployment<'_>) -> Result<Instant> {
    let all = || Deployment::nodes().filter(|node| *node != Node::Frontend(Side::B));
    all().try_for_each(|node| cluster.kill_node(node))?;
    let started = Instant::now();
    all().try_for_each(|node| cluster.run(node))?;
    Ok(started)
}

/// Runs an admin command that may take minutes, and returns its duration in seconds.
pub(crate) fn time_admin(cluster: &Deployment<'_>, arguments: &[&str]) -> Result<f64> {
    let started = Instant::now();
    let output = cluster
        .command()
        .current_dir(cluster.dir())
        .args(arguments)
        .args(["-c", "admin.toml"])
        .output()?;
    ensure!(
        output.status.success(),
        "{arguments:?} failed: {}",
        String::from_utf8_lossy(&output.stderr)
    );
    Ok(started.elapsed().as_secs_f64())
}

/// The number of unreported updates, according to the frontends' last heartbeats.
pub(crate) fn unreported(cluster: &Deployment<'_>) -> Result<f64> {
    let frontends = cluster.admin(&["frontends"])?;
    Ok(frontends
        .as_array()
        .into_iter()
        .flatten()
        .filter_map(|frontend| frontend["dirty_leases"].as_f64())
        .sum())
}

fn spawn_ready(lab: &Lab, side: Side, argv: &[OsString], ready: &str) -> Result<Proc> {
    let mut process = lab.spawn(Node::Frontend(side), argv)?;
    process.wait_output(ready, TIMEOUT)?;
    Ok(process)
}

/// dhcpd always logs every message. `-q -f` sends that to syslog, which the lab does not run.
fn dhcpd(lab: &Lab) -> Result<Proc> {
    let file = lab.dir().join("dhcpd6.conf");
    let leases = lab.dir().join("dhcpd6.leases");
    fs::write(&file, DHCPD)?;
    fs::write(&leases, "")?;
    let mut argv = debian::program("dhcpd")?.argv();
    argv.extend(["-6", "-q", "-f", "--no-pid", "eth0", "-cf"].map(OsString::from));
    argv.extend([file.into(), "-lf".into(), leases.into()]);
    lab.spawn(Node::Frontend(Side::A), &argv)
}

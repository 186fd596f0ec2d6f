//! The demo's story: start a cluster and clients, kill the serving frontend and the store's leader, and judge.

use std::io::IsTerminal as _;
use std::net::Ipv6Addr;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};

use super::DemoCommand;
use super::verdict::{Committed, Verdict, active};
use crate::exit::{ExitKind, Failure};
use crate::load::client::Behaviour;
use crate::load::{LoadError, Outcome, Plan, Run};
use crate::local::{LocalCluster, LocalError, Options};
use crate::output;

/// The relay's address on the clients' link. All messages carry it as link-address.
const LINK_ADDRESS: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 0xde, 0, 0, 0, 0, 1);

const NETWORK: &str = r#"# Demo network: one link, an address pool, a prefix pool and two frontends.
[options]
dns_servers = ["2001:db8:de::53"]
domain_search = ["demo.example"]

[[link]]
name = "demo"
prefixes = ["2001:db8:de::/64"]

[[pool]]
name = "addresses"
link = "demo"
addresses = "2001:db8:de::/64"
preferred_lifetime = "30m"
valid_lifetime = "1h"

[[pool]]
name = "prefixes"
link = "demo"
prefixes = "2001:db8:f000::/36"
delegated_length = 56
preferred_lifetime = "30m"
valid_lifetime = "1h"

[[relationship]]
name = "demo"
primary = "fe-a"
secondary = "fe-b"
pools = ["addresses", "prefixes"]
buckets = "hot-standby"
"#;

/// What happens when, counted from the start of the clients.
const SCENES: [(Duration, Scene); 5] = [
    (Duration::from_secs(6), Scene::KillFrontend),
    (Duration::from_secs(11), Scene::RestartFrontend),
    (Duration::from_secs(15), Scene::KillLeader),
    (Duration::from_secs(20), Scene::RestartLeader),
    (Duration::from_secs(24), Scene::End),
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Scene {
    KillFrontend,
    RestartFrontend,
    KillLeader,
    RestartLeader,
    End,
}

/// The clients renew after this time and not at T1, so that every second shows renewals.
const RENEW_AFTER: Duration = Duration::from_secs(2);
/// Newcomers renew, too. If a frontend is killed right after it gave a lease, only the client knows of that lease,
/// until it renews and the store adopts it (R7).
const NEWCOMERS_RENEW_AFTER: Duration = Duration::from_secs(6);
/// How long the store may take to get everything that was promised.
const SETTLE: Duration = Duration::from_secs(20);

impl From<LocalError> for Failure {
    fn from(error: LocalError) -> Self {
        Self::new(ExitKind::Other, error)
    }
}

impl From<LoadError> for Failure {
    fn from(error: LoadError) -> Self {
        Self::new(ExitKind::Other, error)
    }
}

pub(super) fn tell(command: &DemoCommand) -> Result<Verdict, Failure> {
    let began = Instant::now();
    let folder = Folder::make(command)?;
    let mut cluster = bring_up(folder.path.clone())?;
    let servers: Vec<_> = cluster.layout().frontends().iter().map(|(_, address)| *address).collect();
    say(
        "clients",
        &format!(
            "started {} clients that renew every {} s, plus {} new clients/s, relayed to both frontends",
            command.clients,
            RENEW_AFTER.as_secs(),
            command.newcomers
        ),
    )?;
    let total = SCENES[SCENES.len() - 1].0;
    let runs =
        [Run::start(regulars(command, &servers, total))?, Run::start(newcomers(command, &servers, total))?];
    let before = play(&mut cluster, &runs, total)?;
    let outcomes = runs.into_iter().map(Run::join).collect::<Result<Vec<_>, _>>()?;
    let after = settle(&mut cluster, &outcomes)?;
    let verdict = Verdict::reach(&outcomes, &before, &after, began.elapsed());
    if command.keep {
        // Printed first: if printing fails, the cluster must not go on running.
        explain(&cluster)?;
        cluster.keep_running();
        folder.keep();
    }
    Ok(verdict)
}

/// The demo's folder. A temporary one is removed at the end, unless it is kept.
struct Folder {
    path: PathBuf,
    temporary: Option<tempfile::TempDir>,
}

impl Folder {
    fn make(command: &DemoCommand) -> Result<Self, Failure> {
        let failed = |what: String, e: std::io::Error| Failure::new(ExitKind::Other, format!("{what}: {e}"));
        if let Some(path) = &command.folder {
            std::fs::create_dir(path).map_err(|e| failed(format!("cannot create {}", path.display()), e))?;
            return Ok(Self { path: path.clone(), temporary: None });
        }
        let temporary = tempfile::Builder::new()
            .prefix("leasehold-demo-")
            .tempdir()
            .map_err(|e| failed("cannot create a temporary directory".to_owned(), e))?;
        Ok(Self { path: temporary.path().to_owned(), temporary: Some(temporary) })
    }

    fn keep(self) {
        if let Some(temporary) = self.temporary {
            let _ = temporary.keep();
        }
    }
}

fn bring_up(folder: PathBuf) -> Result<LocalCluster, Failure> {
    let binary = std::env::current_exe()
        .map_err(|e| Failure::new(ExitKind::Other, format!("cannot locate the leasehold binary: {e}")))?;
    let options =
        Options { folder, binary, stores: 3, frontends: vec!["fe-a".to_owned(), "fe-b".to_owned()] };
    let mut cluster = LocalCluster::lay_out(options)?;
    say(
        "files",
        &format!("wrote certificates and configuration files to {}", cluster.layout().folder().display()),
    )?;
    cluster.start_all()?;
    let leader = cluster.leader()?;
    say("store", &format!("started 3 nodes with mutual TLS; {leader} is the leader"))?;
    let network = cluster.layout().folder().join("network.toml");
    cluster.layout().write(&network, NETWORK).map_err(LocalError::from)?;
    let version = cluster.apply_network(&network)?;
    cluster.wait_serving(&["fe-a", "fe-b"])?;
    say(
        "frontends",
        &format!("started fe-a (active) and fe-b (standby) with network configuration version {version}"),
    )?;
    Ok(cluster)
}

fn regulars(command: &DemoCommand, servers: &[std::net::SocketAddrV6], total: Duration) -> Plan {
    Plan {
        behaviour: Behaviour {
            addresses: true,
            prefixes: true,
            rapid_commit: false,
            renew_after: Some(RENEW_AFTER),
        },
        duration: total,
        seed: 1,
        in_flight: None,
        // All clients start within a second, and their renewals are spread in the same way.
        rate_per_sec: Some(f64::from(command.clients)),
        ..Plan::relayed(servers.to_vec(), LINK_ADDRESS, command.clients)
    }
}

fn newcomers(command: &DemoCommand, servers: &[std::net::SocketAddrV6], total: Duration) -> Plan {
    let seconds = u32::try_from(total.as_secs()).unwrap_or(u32::MAX);
    Plan {
        behaviour: Behaviour {
            addresses: true,
            prefixes: false,
            rapid_commit: false,
            renew_after: Some(NEWCOMERS_RENEW_AFTER),
        },
        renews_when_due: true,
        duration: total,
        seed: 2,
        in_flight: None,
        rate_per_sec: Some(f64::from(command.newcomers)),
        ..Plan::relayed(servers.to_vec(), LINK_ADDRESS, command.newcomers.saturating_mul(seconds))
    }
}

/// Plays the scenes while the clients run. Returns what was committed just before each failure.
fn play(cluster: &mut LocalCluster, runs: &[Run], total: Duration) -> Result<Committed, Failure> {
    let bar = progress_bar(total);
    let began = Instant::now();
    let mut committed = Committed::new();
    let mut leader = String::new();
    for (moment, scene) in SCENES {
        while began.elapsed() < moment {
            show(&bar, runs, began.elapsed());
            cluster.check_alive()?;
            std::thread::sleep(Duration::from_millis(100));
        }
        let line = match scene {
            Scene::KillFrontend => {
                committed.extend(active(&cluster.leases()?));
                cluster.kill("fe-a")?;
                format!(
                    "killed the active frontend, fe-a, with SIGKILL ({} leases committed so far)",
                    committed.len()
                )
            }
            Scene::RestartFrontend => {
                cluster.start("fe-a")?;
                "restarted fe-a".to_owned()
            }
            Scene::KillLeader => {
                committed.extend(active(&cluster.leases()?));
                leader = cluster.leader()?;
                cluster.kill(&leader)?;
                format!(
                    "killed the store leader, {leader}, with SIGKILL ({} leases committed so far)",
                    committed.len()
                )
            }
            Scene::RestartLeader => {
                let now = cluster.leader()?;
                cluster.start(&leader)?;
                format!("restarted {leader}; {now} is the new leader")
            }
            Scene::End => "stopping the clients and checking their leases against the store".to_owned(),
        };
        bar.suspend(|| say(&format!("{:>4.1} s", began.elapsed().as_secs_f64()), &line))?;
    }
    bar.finish_and_clear();
    Ok(committed)
}

/// Waits until the store has all leases that clients hold. If some are still missing then, the verdict lists them.
fn settle(cluster: &mut LocalCluster, outcomes: &[Outcome]) -> Result<Committed, Failure> {
    let mut latest = Committed::new();
    let result = cluster.wait_until("all leases to reach the store", SETTLE, |cluster| {
        latest = active(&cluster.leases().map_err(|e| e.to_string())?);
        let all =
            outcomes.iter().flat_map(|o| &o.held).all(|held| latest.get(&held.prefix) == Some(&held.duid));
        Ok(all.then_some(()))
    });
    match result {
        Ok(()) | Err(LocalError::Late { .. }) => Ok(latest),
        Err(error) => Err(error.into()),
    }
}

fn progress_bar(total: Duration) -> ProgressBar {
    let bar = ProgressBar::new(u64::try_from(total.as_millis()).unwrap_or(u64::MAX));
    if !std::io::stderr().is_terminal() {
        bar.set_draw_target(ProgressDrawTarget::hidden());
    }
    if let Ok(style) = ProgressStyle::with_template("{bar:24} {msg}") {
        bar.set_style(style);
    }
    bar
}

fn show(bar: &ProgressBar, runs: &[Run], elapsed: Duration) {
    let snapshots: Vec<_> = runs.iter().map(Run::snapshot).collect();
    let sum = |field: fn(&crate::load::Snapshot) -> u64| snapshots.iter().map(field).sum::<u64>();
    let max = |field: fn(&crate::load::Snapshot) -> u64| snapshots.iter().map(field).max().unwrap_or(0);
    bar.set_position(u64::try_from(elapsed.as_millis()).unwrap_or(u64::MAX));
    bar.set_message(format!(
        "{} leases, {} renewals; current wait: new {} ms, renewal {} ms; max: new {} ms, renewal {} ms",
        sum(|s| s.leases_given),
        sum(|s| s.renewals_answered),
        max(|s| s.waiting_new_lease_ms),
        max(|s| s.waiting_renewal_ms),
        max(|s| s.longest_new_lease_ms),
        max(|s| s.longest_renewal_ms),
    ));
}

fn say(who: &str, what: &str) -> Result<(), Failure> {
    output::print(format_args!("{who:>10}  {what}"))
}

fn explain(cluster: &LocalCluster) -> Result<(), Failure> {
    let layout = cluster.layout();
    let program = layout.binary().display();
    let admin = format!("{program} admin -c {}", layout.profile_file().display());
    let mut lines = vec!["\nThe cluster is still running. Try these commands:".to_owned()];
    for action in ["status", "leases --limit 10", "ranges", "frontends", "nodes", "network show"] {
        lines.push(format!("    {admin} {action}"));
    }
    for (name, _) in layout.frontends() {
        lines
            .push(format!("    {program} frontend-status --socket {}", layout.status_socket(name).display()));
    }
    let servers: Vec<String> = layout.frontends().iter().map(|(_, a)| format!("--server {a}")).collect();
    lines.push(format!(
        "    {program} load --relay --link-address {LINK_ADDRESS} {} --clients 1000",
        servers.join(" ")
    ));
    lines.push(format!(
        "Logs are in {}/*.log. To stop the cluster and delete its files, run:",
        layout.folder().display()
    ));
    let pids: Vec<String> = cluster.pids().iter().map(|(_, pid)| pid.to_string()).collect();
    lines.push(format!("    kill {}; rm -r {}", pids.join(" "), layout.folder().display()));
    output::print(lines.join("\n"))
}

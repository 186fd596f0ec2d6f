//! The demo scenario: starts a cluster and clients, kills the active frontend and the store's leader, and checks the
//! result.

use std::io::IsTerminal as _;
use std::net::{Ipv6Addr, SocketAddrV6};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::Args;
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;

use super::verdict::{Committed, Verdict, active};
use crate::client::Behaviour;
use crate::local::{LocalCluster, LocalError, Options};
use crate::plan::Plan;
use crate::run::{LoadError, Outcome, Run};
use crate::stats;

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

/// The schedule, relative to the start of the clients.
const SCHEDULE: [(Duration, Step); 5] = [
    (Duration::from_secs(6), Step::KillFrontend),
    (Duration::from_secs(11), Step::RestartFrontend),
    (Duration::from_secs(15), Step::KillLeader),
    (Duration::from_secs(20), Step::RestartLeader),
    (Duration::from_secs(24), Step::End),
];

/// Clients renew at this interval instead of T1, so that there are renewals every second.
const RENEW_AFTER: Duration = Duration::from_secs(2);
/// New clients renew too: a lease assigned just before a frontend is killed is known only to the client, until it
/// renews and the store adopts it (R7).
const NEWCOMERS_RENEW_AFTER: Duration = Duration::from_secs(6);
/// How long the last responses may take. A client retransmits a lost Renew after about 10 s and again 20 s later, so it
/// is too early to call it unserved before then. The run ends as soon as no client is waiting.
const GRACE: Duration = Duration::from_secs(35);
/// How long to wait for all leases to reach the store.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(20);

/// Arguments of `leasehold demo`.
#[derive(Args, Debug)]
pub struct DemoCommand {
    /// Number of clients that renew their leases throughout the demo.
    #[arg(long, default_value_t = 1500, value_parser = clap::value_parser!(u32).range(1..=100_000))]
    clients: u32,
    /// Number of new clients per second.
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=10_000))]
    newcomers: u32,
    /// Leave the cluster running and print commands for exploring it.
    #[arg(long)]
    keep: bool,
    /// New directory for files and logs [default: a temporary directory].
    #[arg(long, value_name = "DIR")]
    folder: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Step {
    KillFrontend,
    RestartFrontend,
    KillLeader,
    RestartLeader,
    End,
}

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

pub(super) fn run(command: &DemoCommand) -> Result<Verdict, Failure> {
    let start = Instant::now();
    let dir = WorkDir::create(command)?;
    let (mut cluster, http) = bring_up(dir.path.clone())?;

    let servers: Vec<_> = cluster
        .layout()
        .frontends()
        .iter()
        .map(|(_, address)| *address)
        .collect();
    print_line(
        "clients",
        &format!(
            "started {} clients that renew every {} s, plus {} new clients/s, relayed to both frontends",
            command.clients,
            RENEW_AFTER.as_secs(),
            command.newcomers
        ),
    )?;

    let total = SCHEDULE[SCHEDULE.len() - 1].0;
    let runs = [
        Run::start(renewing_clients(command, &servers, total))?,
        Run::start(new_clients(command, &servers, total))?,
    ];
    let before = run_schedule(&mut cluster, &runs, total)?;

    let outcomes = runs
        .into_iter()
        .map(Run::join)
        .collect::<Result<Vec<_>, _>>()?;
    let after = settle(&mut cluster, &outcomes)?;
    let verdict = Verdict::evaluate(&outcomes, &before, &after, start.elapsed());

    if command.keep {
        // Printed first: if printing fails, the cluster must not go on running.
        print_next_steps(&cluster, http)?;
        cluster.keep_running();
        dir.keep();
    }
    Ok(verdict)
}

/// The demo's directory. A temporary one is removed on drop unless kept.
struct WorkDir {
    path: PathBuf,
    temporary: Option<tempfile::TempDir>,
}

impl WorkDir {
    fn create(command: &DemoCommand) -> Result<Self, Failure> {
        let failed = |message: String, e: std::io::Error| Failure::other(format!("{message}: {e}"));
        if let Some(path) = &command.folder {
            std::fs::create_dir(path)
                .map_err(|e| failed(format!("cannot create {}", path.display()), e))?;
            return Ok(Self {
                path: path.clone(),
                temporary: None,
            });
        }

        let temporary = tempfile::Builder::new()
            .prefix("leasehold-demo-")
            .tempdir()
            .map_err(|e| failed("cannot create a temporary directory".to_owned(), e))?;
        Ok(Self {
            path: temporary.path().to_owned(),
            temporary: Some(temporary),
        })
    }

    fn keep(self) {
        if let Some(temporary) = self.temporary {
            let _ = temporary.keep();
        }
    }
}

/// Returns the cluster and one node's HTTPS address.
fn bring_up(dir: PathBuf) -> Result<(LocalCluster, SocketAddrV6), Failure> {
    let binary = std::env::current_exe()
        .map_err(|e| Failure::other(format!("cannot locate the leasehold binary: {e}")))?;
    let options = Options {
        dir,
        binary,
        stores: 3,
        frontends: vec!["fe-a".to_owned(), "fe-b".to_owned()],
    };

    let mut cluster = LocalCluster::create(options)?;
    let http = cluster.layout().enable_http().map_err(LocalError::from)?;
    print_line(
        "files",
        &format!(
            "wrote certificates and configuration files to {}",
            cluster.layout().dir().display()
        ),
    )?;

    cluster.start_all()?;
    let leader = cluster.leader()?;
    print_line(
        "store",
        &format!("started 3 nodes with mutual TLS; {leader} is the leader"),
    )?;

    let network = cluster.layout().dir().join("network.toml");
    cluster
        .layout()
        .write(&network, NETWORK)
        .map_err(LocalError::from)?;
    let version = cluster.apply_network(&network)?;
    cluster.wait_serving(&["fe-a", "fe-b"])?;
    print_line(
        "frontends",
        &format!(
            "started fe-a (active) and fe-b (standby) with network configuration version {version}"
        ),
    )?;
    Ok((cluster, http[0]))
}

fn renewing_clients(command: &DemoCommand, servers: &[SocketAddrV6], total: Duration) -> Plan {
    Plan {
        behaviour: Behaviour {
            addresses: true,
            prefixes: true,
            rapid_commit: false,
            renew_after: Some(RENEW_AFTER),
        },
        duration: total,
        grace: GRACE,
        seed: 1,
        in_flight: None,
        // All clients start within a second, and their renewals are spread in the same way.
        rate_per_sec: Some(f64::from(command.clients)),
        ..Plan::relayed(servers.to_vec(), LINK_ADDRESS, command.clients)
    }
}

fn new_clients(command: &DemoCommand, servers: &[SocketAddrV6], total: Duration) -> Plan {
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
        grace: GRACE,
        seed: 2,
        in_flight: None,
        rate_per_sec: Some(f64::from(command.newcomers)),
        ..Plan::relayed(
            servers.to_vec(),
            LINK_ADDRESS,
            command.newcomers.saturating_mul(seconds),
        )
    }
}

/// Runs the schedule. Returns the leases that were committed just before each failure.
fn run_schedule(
    cluster: &mut LocalCluster,
    runs: &[Run],
    total: Duration,
) -> Result<Committed, Failure> {
    let bar = progress_bar(total);
    let start = Instant::now();
    let mut committed = Committed::new();
    let mut leader = String::new();

    for (at, step) in SCHEDULE {
        while start.elapsed() < at {
            update_progress(&bar, runs, start.elapsed());
            cluster.check_alive()?;
            std::thread::sleep(Duration::from_millis(100));
        }

        let line = match step {
            Step::KillFrontend => {
                committed.extend(active(&cluster.leases()?));
                cluster.kill("fe-a")?;
                format!(
                    "killed the active frontend, fe-a, with SIGKILL ({} leases committed so far)",
                    committed.len()
                )
            }
            Step::RestartFrontend => {
                cluster.start("fe-a")?;
                "restarted fe-a".to_owned()
            }
            Step::KillLeader => {
                committed.extend(active(&cluster.leases()?));
                leader = cluster.leader()?;
                cluster.kill(&leader)?;
                format!(
                    "killed the store leader, {leader}, with SIGKILL ({} leases committed so far)",
                    committed.len()
                )
            }
            Step::RestartLeader => {
                let now = cluster.leader()?;
                cluster.start(&leader)?;
                format!("restarted {leader}; {now} is the new leader")
            }
            Step::End => {
                "stopping the clients and checking their leases against the store".to_owned()
            }
        };
        bar.suspend(|| print_line(&format!("{:>4.1} s", start.elapsed().as_secs_f64()), &line))?;
    }
    bar.finish_and_clear();
    Ok(committed)
}

/// Waits until the store has every client's lease. On timeout, the verdict lists the missing ones.
fn settle(cluster: &mut LocalCluster, outcomes: &[Outcome]) -> Result<Committed, Failure> {
    let mut latest = Committed::new();
    let result = cluster.wait_until("all leases to reach the store", SETTLE_TIMEOUT, |cluster| {
        latest = active(&cluster.leases().map_err(|e| e.to_string())?);
        let all = outcomes
            .iter()
            .flat_map(|o| &o.held)
            .all(|held| latest.get(&held.prefix) == Some(&held.duid));
        Ok(all.then_some(()))
    });

    match result {
        Ok(()) | Err(LocalError::Timeout { .. }) => Ok(latest),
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

fn update_progress(bar: &ProgressBar, runs: &[Run], elapsed: Duration) {
    let snapshots: Vec<_> = runs.iter().map(Run::snapshot).collect();
    let sum = |field: fn(&stats::Snapshot) -> u64| snapshots.iter().map(field).sum::<u64>();
    let max = |field: fn(&stats::Snapshot) -> u64| snapshots.iter().map(field).max().unwrap_or(0);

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

fn print_line(label: &str, message: &str) -> Result<(), Failure> {
    output::print(format_args!("{label:>10}  {message}"))
}

fn print_next_steps(cluster: &LocalCluster, http: SocketAddrV6) -> Result<(), Failure> {
    let layout = cluster.layout();
    let program = layout.binary().display();
    let admin = format!("{program} -c {}", layout.profile_file().display());
    let mut lines = vec!["\nThe cluster is still running. Try these commands:".to_owned()];

    for action in [
        "status",
        "leases --limit 10",
        "ranges",
        "frontends",
        "nodes",
        "network show",
    ] {
        lines.push(format!("    {admin} {action}"));
    }
    for (name, _) in layout.frontends() {
        lines.push(format!(
            "    {program} frontend-status --socket {}",
            layout.status_socket(name).display()
        ));
    }
    let servers: Vec<String> = layout
        .frontends()
        .iter()
        .map(|(_, a)| format!("--server {a}"))
        .collect();
    lines.push(format!(
        "    {program} load --relay --link-address {LINK_ADDRESS} {} --clients 1000",
        servers.join(" ")
    ));

    let url = format!("https://localhost:{}", http.port());
    lines.push(format!(
        "The console and HTTP API are at {url}. Log in with a token:"
    ));
    lines.push(format!(
        "    TOKEN=$({admin} token create --api --name demo --role admin); echo $TOKEN"
    ));
    lines.push(format!(
        "    curl --cacert {}/ca.pem -H \"Authorization: Bearer $TOKEN\" {url}/v1/pools",
        layout.certificates().display()
    ));

    lines.push(format!(
        "Logs are in {}/*.log. To stop the cluster and delete its files, run:",
        layout.dir().display()
    ));
    let pids: Vec<String> = cluster
        .pids()
        .iter()
        .map(|(_, pid)| pid.to_string())
        .collect();
    lines.push(format!(
        "    kill {}; rm -r {}",
        pids.join(" "),
        layout.dir().display()
    ));
    output::print(lines.join("\n"))
}

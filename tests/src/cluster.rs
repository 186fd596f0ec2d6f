//! The fixture of the process tests: a cluster on loopback, with an ordinary network and clients
//! behind a relay.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv6Addr, SocketAddrV6};
use std::os::unix::fs::PermissionsExt;
use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;

use leasehold_load::client::Behaviour;
use leasehold_load::local::{LocalCluster, Options};
use leasehold_load::{Outcome, Plan, Run};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::types::Prefix;

use crate::build_dir::profile_dir;

/// The relay's address on the clients' link.
pub const LINK_ADDRESS: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 1);

/// How long tests wait for something that must happen. It leaves room for retransmissions on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

/// How quickly the store nodes of a test give up on their leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeouts {
    /// For functional tests, which share the machine. Waiting for a CPU must not cause an election.
    Generous,
    /// As in production, for timing and durability tests and for benchmarks.
    Default,
}

impl Timeouts {
    /// The text to append to a store node's file.
    #[must_use]
    pub fn table(self) -> &'static str {
        match self {
            Self::Generous => "\n[raft]\nsilence = \"3s\"\n",
            Self::Default => "",
        }
    }
}

/// One link with addresses and prefixes, `fe-a` and `fe-b` as partners, hot standby.
pub const NETWORK: &str = r#"
[options]
dns_servers = ["2001:db8:1::53"]
domain_search = ["example.org"]

[[link]]
name = "lan"
prefixes = ["2001:db8:1::/64"]
rapid_commit = true

[[pool]]
name = "addresses"
link = "lan"
addresses = "2001:db8:1::/64"
preferred_lifetime = "30m"
valid_lifetime = "1h"

[[pool]]
name = "prefixes"
link = "lan"
prefixes = "2001:db8:f000::/36"
delegated_length = 56
preferred_lifetime = "30m"
valid_lifetime = "1h"

[[relationship]]
name = "pair"
primary = "fe-a"
secondary = "fe-b"
pools = ["addresses", "prefixes"]
buckets = "hot-standby"
"#;

/// The `leasehold` binary at the absolute path in `$LEASEHOLD`, or else from the same cargo build as this test.
///
/// # Panics
///
/// If it is missing. `cargo build --release --bins` builds it.
#[must_use]
pub fn binary() -> PathBuf {
    if let Some(binary) = std::env::var_os("LEASEHOLD") {
        return binary.into();
    }
    let binary = profile_dir()
        .expect("the build directory")
        .join("leasehold");
    assert!(
        binary.is_file(),
        "{} is missing: run `cargo test` without `--package`",
        binary.display()
    );
    binary
}

/// Compiles C source into a shared library unless it already exists. Returns the `LD_PRELOAD` assignment for `env`.
///
/// # Errors
///
/// If compilation fails.
pub fn build_preload(library: &std::path::Path, source: &str) -> anyhow::Result<String> {
    if !library.exists() {
        let file = library.with_extension("c");
        std::fs::write(&file, source)?;
        let mut cc = std::process::Command::new("cc");
        let status = cc
            .args(["-shared", "-fPIC", "-o"])
            .args([library, &file])
            .status()?;
        anyhow::ensure!(status.success(), "cannot compile {}", file.display());
    }
    Ok(format!("LD_PRELOAD={}", library.display()))
}

#[derive(Debug)]
pub struct KillOnDrop(pub Child);

impl Drop for KillOnDrop {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Prepares a cluster without starting it. The returned directory must outlive the cluster.
///
/// # Panics
///
/// If the files cannot be written.
#[must_use]
pub fn lay_out(stores: usize, frontends: &[&str]) -> (LocalCluster, tempfile::TempDir) {
    lay_out_with(Timeouts::Generous, stores, frontends)
}

/// Like [`lay_out`], with a choice of timeouts.
#[must_use]
pub fn lay_out_with(
    timeouts: Timeouts,
    stores: usize,
    frontends: &[&str],
) -> (LocalCluster, tempfile::TempDir) {
    let dir = tempfile::Builder::new()
        .prefix("leasehold-test-")
        .tempdir()
        .expect("a temporary directory");
    let options = Options {
        dir: dir.path().to_owned(),
        binary: binary(),
        stores,
        frontends: frontends.iter().map(|name| (*name).to_owned()).collect(),
    };
    let cluster = LocalCluster::create(options).expect("the layout");

    let layout = cluster.layout();
    for (name, _) in layout.stores() {
        layout
            .append_config(name, timeouts.table())
            .expect("the node file");
    }
    (cluster, dir)
}

/// Makes every process start through `wrapper`, a shell command that executes its arguments.
///
/// # Panics
///
/// If the script cannot be written.
pub fn wrap_processes(cluster: &mut LocalCluster, wrapper: &str) {
    let layout = cluster.layout();
    let script = layout.dir().join("wrapper");
    let text = format!(
        "#!/bin/sh\nexec {wrapper} '{}' \"$@\"\n",
        binary().display()
    );
    layout.write(&script, &text).expect("the script");
    std::fs::set_permissions(&script, PermissionsExt::from_mode(0o755)).expect("its mode");

    for (name, _) in [layout.stores(), layout.frontends()].concat() {
        cluster
            .set_program(&name, &script)
            .expect("a process of the layout");
    }
}

/// Three store nodes and two frontends, configured and serving.
///
/// # Panics
/// When they do not come up.
#[must_use]
pub fn start_serving() -> (LocalCluster, tempfile::TempDir) {
    start_serving_with(Timeouts::Generous)
}

/// Like [`start_serving`], with a choice of timeouts.
#[must_use]
pub fn start_serving_with(timeouts: Timeouts) -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = lay_out_with(timeouts, 3, &["fe-a", "fe-b"]);
    cluster.start_all().expect("processes");
    configure(&mut cluster);
    (cluster, dir)
}

/// Applies [`NETWORK`] and waits until the frontends serve.
///
/// # Panics
/// When they do not in time.
pub fn configure(cluster: &mut LocalCluster) {
    let file = cluster.layout().dir().join("network.toml");
    cluster
        .layout()
        .write(&file, NETWORK)
        .expect("the network file");
    cluster.apply_network(&file).expect("the network");
    cluster.wait_serving(&["fe-a", "fe-b"]).expect("service");
}

/// The addresses on which the frontends receive relayed messages.
#[must_use]
pub fn servers(cluster: &LocalCluster) -> Vec<SocketAddrV6> {
    cluster
        .layout()
        .frontends()
        .iter()
        .map(|(_, address)| *address)
        .collect()
}

/// Clients with an address and a prefix each that renew every second, all bound after about a second.
#[must_use]
pub fn renewal_plan(cluster: &LocalCluster, clients: u32, duration: Duration) -> Plan {
    Plan {
        behaviour: Behaviour {
            addresses: true,
            prefixes: true,
            rapid_commit: false,
            renew_after: Some(Duration::from_secs(1)),
        },
        in_flight: None,
        rate_per_sec: Some(f64::from(clients)),
        duration,
        grace: TIMEOUT,
        seed: 1,
        ..Plan::relayed(servers(cluster), LINK_ADDRESS, clients)
    }
}

/// New clients that arrive at a constant rate and request one address each.
#[must_use]
pub fn new_client_plan(cluster: &LocalCluster, per_second: u32, duration: Duration) -> Plan {
    let seconds = u32::try_from(duration.as_secs()).unwrap_or(u32::MAX);
    Plan {
        in_flight: None,
        rate_per_sec: Some(f64::from(per_second)),
        duration,
        grace: TIMEOUT,
        seed: 2,
        ..Plan::relayed(
            servers(cluster),
            LINK_ADDRESS,
            per_second.saturating_mul(seconds),
        )
    }
}

/// The committed active leases and their clients' DUIDs.
///
/// # Panics
///
/// If the leases cannot be listed or decoded.
#[must_use]
pub fn active_leases(cluster: &mut LocalCluster) -> BTreeMap<Prefix, Vec<u8>> {
    let listing = cluster.leases().expect("a list of leases");
    listing
        .iter()
        .map(|info| {
            Lease::try_from(info.lease.as_ref().expect("a lease")).expect("a lease of this release")
        })
        .filter(|lease| lease.state == LeaseState::Active)
        .map(|lease| (lease.prefix, lease.binding.duid.as_bytes().to_vec()))
        .collect()
}

/// The number of active leases in the JSON of a status or a pool.
#[must_use]
pub fn active_count(printed: &serde_json::Value) -> Option<u64> {
    let mut counts = printed["leases"].as_array()?.iter();
    counts.find(|entry| entry["state"] == "active")?["count"].as_u64()
}

/// Asserts that every client was answered correctly and none lost a lease.
pub fn expect_clean(what: &str, outcome: &Outcome) {
    let report = &outcome.report;
    println!(
        "{what}: {} leases, {} renewals, longest wait new {} ms, renewal {} ms",
        report.leases_given,
        report.renewals_answered,
        report.longest_waits.new_lease_ms,
        report.longest_waits.renewal_ms
    );
    assert!(report.passed && report.leases_given > 0, "{report}");
    assert_eq!(
        (report.leases_lost, report.leases_expired),
        (0, 0),
        "{report}"
    );
    assert_eq!(report.clients_unanswered, 0, "{report}");
}

/// Waits until a run has lasted this many milliseconds, or has ended.
pub fn wait_for_elapsed(run: &Run, until_ms: u64) {
    while run.snapshot().elapsed_ms < until_ms && !run.is_finished() {
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Waits until the store records every held lease for its client.
///
/// # Panics
///
/// On timeout.
pub fn expect_all_committed(cluster: &mut LocalCluster, outcomes: &[&Outcome]) {
    cluster
        .wait_until("all promises in the store", TIMEOUT, |cluster| {
            let committed = active_leases(cluster);
            let missing = outcomes
                .iter()
                .flat_map(|o| &o.held)
                .filter(|held| committed.get(&held.prefix) != Some(&held.duid))
                .count();
            if missing == 0 {
                Ok(Some(()))
            } else {
                Err(format!("{missing} leases are missing"))
            }
        })
        .expect("all promises in the store");
}

/// Waits until a run has obtained `more` additional leases.
///
/// # Panics
///
/// On timeout.
pub fn wait_for_leases(run: &Run, more: u64) {
    wait_for_more("leases", more, || run.snapshot().leases_given);
}

/// Waits until this many more renewals of a run have been answered.
///
/// # Panics
/// When that does not happen in time.
pub fn wait_for_renewals(run: &Run, more: u64) {
    wait_for_more("renewals", more, || run.snapshot().renewals_answered);
}

fn wait_for_more(what: &str, more: u64, count: impl Fn() -> u64) {
    let goal = count() + more;
    crate::netns::wait_until(what, TIMEOUT, || Ok((count() >= goal).then_some(())))
        .expect("clients are served");
}

/// Maximum duration of the load in [`under_load`].
const LOAD_MAX: Duration = Duration::from_secs(600);

/// Runs `event` while new and renewing clients are being served, then checks their leases.
///
/// # Panics
///
/// If a client went unanswered, or a lease was lost, assigned twice or not recorded.
pub fn under_load(
    cluster: &mut LocalCluster,
    what: &str,
    event: impl FnOnce(&mut LocalCluster, &Run),
) {
    under_load_with(cluster, what, None, event);
}

/// Like [`under_load`], but the new clients also renew after `renew_after`.
pub fn under_load_with(
    cluster: &mut LocalCluster,
    what: &str,
    renew_after: Option<Duration>,
    event: impl FnOnce(&mut LocalCluster, &Run),
) {
    let mut arriving = Plan {
        renews_when_due: renew_after.is_some(),
        // Renewals grow with the number of clients, and would otherwise overwhelm a slow machine.
        in_flight: renew_after.and(Some(32)),
        ..new_client_plan(cluster, 50, LOAD_MAX)
    };
    arriving.behaviour.renew_after = renew_after;
    let renewers = Run::start(renewal_plan(cluster, 300, LOAD_MAX)).expect("clients that renew");
    let arrivals = Run::start(arriving).expect("new clients");
    wait_for_renewals(&renewers, 300);
    let before = cluster
        .wait_until("600 committed leases", TIMEOUT, |cluster| {
            Ok(Some(active_leases(cluster)).filter(|all| all.len() >= 600))
        })
        .expect("leases before the event");
    event(cluster, &arrivals);
    wait_for_renewals(&renewers, 900);
    assert!(
        !arrivals.is_finished(),
        "{what} took longer than {} s",
        LOAD_MAX.as_secs()
    );
    renewers.finish_early();
    arrivals.finish_early();
    let renewers = renewers.join().expect("the run's outcome");
    let arrivals = arrivals.join().expect("the run's outcome");
    expect_clean(what, &renewers);
    expect_clean(what, &arrivals);
    assert_eq!(renewers.report.clients_bound, 300);
    expect_all_committed(cluster, &[&renewers, &arrivals]);

    // When both partners answer a Request, the client keeps one lease, and R9 requires that the other is released.
    // No client was renumbered, so one that holds another lease of the same kind has never used this one.
    let is_second_lease = |lease: &Prefix, duid: &Vec<u8>| {
        let mut held = renewers.held.iter().chain(&arrivals.held);
        held.any(|held| {
            held.duid == *duid
                && held.prefix != *lease
                && held.prefix.is_address() == lease.is_address()
        })
    };
    let after = active_leases(cluster);
    let lost: Vec<_> = before
        .iter()
        .filter(|(lease, duid)| after.get(lease) != Some(duid) && !is_second_lease(lease, duid))
        .collect();
    assert!(lost.is_empty(), "committed leases lost: {lost:?}");

    let held: BTreeSet<Prefix> = renewers
        .held
        .iter()
        .chain(&arrivals.held)
        .map(|h| h.prefix)
        .collect();
    assert_eq!(
        held.len(),
        renewers.held.len() + arrivals.held.len(),
        "an address is held twice"
    );
}

//! A cluster of real processes on loopback for the process tests, with an ordinary network and clients behind a relay.

use std::collections::{BTreeMap, BTreeSet};
use std::net::{Ipv6Addr, SocketAddrV6};
use std::path::PathBuf;
use std::process::Child;
use std::time::Duration;

use leasehold::load::client::Behaviour;
use leasehold::load::{Outcome, Plan, Run};
use leasehold::local::{LocalCluster, Options};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::words::Prefix;

/// The relay's address on the clients' link.
pub const LINK_ADDRESS: Ipv6Addr = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, 1);

/// How long tests wait for something that must happen. It leaves room for retransmissions on a busy machine.
pub const TIMEOUT: Duration = Duration::from_secs(60);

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

/// The `leasehold` program, built beside this test by the same cargo.
///
/// # Panics
/// When it is not there: `cargo build --release --bins` makes it.
#[must_use]
pub fn binary() -> PathBuf {
    let test = std::env::current_exe().expect("a test knows where it lies");
    // Tests lie in `deps`, and the bench lies beside the program.
    let folder =
        test.ancestors().skip(1).find(|folder| !folder.ends_with("deps")).expect("a file lies in a folder");
    let binary = folder.join("leasehold");
    assert!(binary.is_file(), "{} is missing: run `cargo test` without `--package`", binary.display());
    binary
}

/// Compiles C source to a library, unless that is there. Returns the setting by which `env` loads it into a program.
///
/// # Errors
/// When it cannot be compiled.
pub fn preloaded(library: &std::path::Path, source: &str) -> anyhow::Result<String> {
    if !library.exists() {
        let file = library.with_extension("c");
        std::fs::write(&file, source)?;
        let mut cc = std::process::Command::new("cc");
        let status = cc.args(["-shared", "-fPIC", "-o"]).args([library, &file]).status()?;
        anyhow::ensure!(status.success(), "cannot compile {}", file.display());
    }
    Ok(format!("LD_PRELOAD={}", library.display()))
}

/// A process that is ended with the test.
#[derive(Debug)]
pub struct Ending(pub Child);

impl Drop for Ending {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Prepares a cluster without starting it. The returned folder must live longer than the cluster.
///
/// # Panics
/// When the files cannot be written.
#[must_use]
pub fn lay_out(stores: usize, frontends: &[&str]) -> (LocalCluster, tempfile::TempDir) {
    let folder = tempfile::Builder::new().prefix("leasehold-test-").tempdir().expect("a temporary folder");
    let options = Options {
        folder: folder.path().to_owned(),
        binary: binary(),
        stores,
        frontends: frontends.iter().map(|name| (*name).to_owned()).collect(),
    };
    (LocalCluster::lay_out(options).expect("the layout"), folder)
}

/// Three store nodes and two frontends, configured and serving.
///
/// # Panics
/// When they do not come up.
#[must_use]
pub fn serving() -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, folder) = lay_out(3, &["fe-a", "fe-b"]);
    cluster.start_all().expect("processes");
    configure(&mut cluster);
    (cluster, folder)
}

/// Applies [`NETWORK`] and waits until the frontends serve.
///
/// # Panics
/// When they do not in time.
pub fn configure(cluster: &mut LocalCluster) {
    let file = cluster.layout().folder().join("network.toml");
    cluster.layout().write(&file, NETWORK).expect("the network file");
    cluster.apply_network(&file).expect("the network");
    cluster.wait_serving(&["fe-a", "fe-b"]).expect("service");
}

/// The addresses on which the frontends receive relayed messages.
#[must_use]
pub fn servers(cluster: &LocalCluster) -> Vec<SocketAddrV6> {
    cluster.layout().frontends().iter().map(|(_, address)| *address).collect()
}

/// Clients with an address and a prefix each that renew every second, all bound after about a second.
#[must_use]
pub fn renewing(cluster: &LocalCluster, clients: u32, duration: Duration) -> Plan {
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

/// New clients at an even pace, each with an address.
#[must_use]
pub fn newcomers(cluster: &LocalCluster, per_second: u32, duration: Duration) -> Plan {
    let seconds = u32::try_from(duration.as_secs()).unwrap_or(u32::MAX);
    Plan {
        in_flight: None,
        rate_per_sec: Some(f64::from(per_second)),
        duration,
        grace: TIMEOUT,
        seed: 2,
        ..Plan::relayed(servers(cluster), LINK_ADDRESS, per_second.saturating_mul(seconds))
    }
}

/// The active leases that are committed, with the octets of their clients' DUIDs.
///
/// # Panics
/// When the store does not list them, or lists what cannot be read.
#[must_use]
pub fn active(cluster: &mut LocalCluster) -> BTreeMap<Prefix, Vec<u8>> {
    let listing = cluster.leases().expect("a list of leases");
    listing
        .iter()
        .map(|info| Lease::try_from(info.lease.as_ref().expect("a lease")).expect("a lease of this release"))
        .filter(|lease| lease.state == LeaseState::Active)
        .map(|lease| (lease.prefix, lease.binding.duid.as_bytes().to_vec()))
        .collect()
}

/// Checks that every client was answered, none of them wrongly, and that none lost a lease.
///
/// # Panics
/// When this is not so.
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
    assert_eq!((report.leases_lost, report.leases_expired), (0, 0), "{report}");
    assert_eq!(report.clients_unanswered, 0, "{report}");
}

/// Waits until a run has lasted this many milliseconds, or has ended.
pub fn pause(run: &Run, until_ms: u64) {
    while run.snapshot().elapsed_ms < until_ms && !run.is_finished() {
        std::thread::sleep(Duration::from_millis(20));
    }
}

/// Checks that every lease which a client holds is on record for that client, once the waiting updates have arrived.
///
/// # Panics
/// When this is not so in time.
pub fn expect_all_committed(cluster: &mut LocalCluster, outcomes: &[&Outcome]) {
    cluster
        .wait_until("all promises in the store", TIMEOUT, |cluster| {
            let active = active(cluster);
            let missing = outcomes
                .iter()
                .flat_map(|o| &o.held)
                .filter(|held| active.get(&held.prefix) != Some(&held.duid))
                .count();
            if missing == 0 { Ok(Some(())) } else { Err(format!("{missing} leases are missing")) }
        })
        .expect("all promises in the store");
}

/// Waits until a run has been given this many more leases.
///
/// # Panics
/// When that does not happen in time.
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

/// The longest time that clients are at work in [`under_load`].
const LOAD_MAX: Duration = Duration::from_secs(600);

/// Lets `event` happen while clients are served, some renewing and some new, and checks what all of them got.
///
/// # Panics
/// When a client was not answered, a lease was lost, given twice or is not on record.
pub fn under_load(cluster: &mut LocalCluster, what: &str, event: impl FnOnce(&mut LocalCluster, &Run)) {
    under_load_with(cluster, what, None, event);
}

/// As [`under_load`], and the new clients renew after `renew_after`.
///
/// # Panics
/// As [`under_load`].
pub fn under_load_with(
    cluster: &mut LocalCluster,
    what: &str,
    renew_after: Option<Duration>,
    event: impl FnOnce(&mut LocalCluster, &Run),
) {
    let mut arriving = Plan { renews_when_due: renew_after.is_some(), ..newcomers(cluster, 50, LOAD_MAX) };
    arriving.behaviour.renew_after = renew_after;
    let regulars = Run::start(renewing(cluster, 300, LOAD_MAX)).expect("clients that renew");
    let arrivals = Run::start(arriving).expect("new clients");
    wait_for_renewals(&regulars, 300);
    let before = cluster
        .wait_until("600 committed leases", TIMEOUT, |cluster| {
            Ok(Some(active(cluster)).filter(|all| all.len() >= 600))
        })
        .expect("leases before the event");
    event(cluster, &arrivals);
    wait_for_renewals(&regulars, 900);
    assert!(!arrivals.is_finished(), "{what} took longer than {} s", LOAD_MAX.as_secs());
    regulars.finish_early();
    arrivals.finish_early();
    let (regulars, arrivals) = (regulars.join().expect("their end"), arrivals.join().expect("their end"));
    expect_clean(what, &regulars);
    expect_clean(what, &arrivals);
    assert_eq!(regulars.report.clients_bound, 300);
    expect_all_committed(cluster, &[&regulars, &arrivals]);
    let after = active(cluster);
    let lost: Vec<_> = before.iter().filter(|(prefix, duid)| after.get(prefix) != Some(duid)).collect();
    assert!(lost.is_empty(), "committed leases lost: {lost:?}");
    let held: BTreeSet<Prefix> = regulars.held.iter().chain(&arrivals.held).map(|h| h.prefix).collect();
    assert_eq!(held.len(), regulars.held.len() + arrivals.held.len(), "an address is held twice");
}

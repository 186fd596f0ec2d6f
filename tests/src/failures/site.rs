//! The fixture for failure tests: a running cluster, its clients and the traffic checker.
//!
//! There are generated renewing clients, generated new clients, `dhclient` and `dhcpcd`, each group in its own
//! namespace. All are on the frontends' link, so both frontends receive every message.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use anyhow::{Context as _, Result};
use leasehold_load::client::Behaviour;
use leasehold_load::message::ClientDuid;
use leasehold_load::{Outcome, Plan, Run, Target};
use leasehold_proto::types::Prefix;
use parking_lot::Mutex;

use super::checker::TrafficChecker;
use crate::cluster::Timeouts;
use crate::interop::{Deployment, Setup};
use crate::netns::{
    Capture, ClientMode, Dhclient, Dhcpcd, Lab, Node, Place, ScriptedClient, wait_until,
};

const RENEW_EVERY: Duration = Duration::from_secs(1);
/// Timeout for reaching the steady state before a failure.
const TIMEOUT: Duration = Duration::from_secs(30);

/// Lifetimes short enough for real clients to renew while a failure lasts, T1 being half the preferred lifetime.
pub const PREFERRED_SECS: u64 = 16;
/// Longer than any failure lasts.
const VALID_SECS: u64 = 120;

/// A cluster in the lab, under client load.
pub struct Site<'lab> {
    pub lab: &'lab Lab,
    pub cluster: Deployment<'lab>,
    /// The namespaces of the clients that renew, and of the new clients.
    pub load_nodes: [Node; 2],
    /// The real clients, with their namespaces.
    pub clients: Vec<(Node, Box<dyn ScriptedClient + 'lab>)>,
    checker: Arc<Mutex<TrafficChecker>>,
    capture: Option<Capture>,
    loads: Vec<Run>,
    workload: Workload,
}

/// The generated load.
#[derive(Clone, Copy, Debug)]
pub struct Workload {
    /// Clients that hold an address and a prefix and renew every second.
    pub renewing_clients: u32,
    /// Each new client requests an address and renews at T1.
    pub new_clients_per_second: u32,
    /// [`Site::stop_loads`] can end the load earlier.
    pub max_duration: Duration,
}

impl Default for Workload {
    /// Enough clients that some are mid-exchange whenever a failure starts, but few enough for a small machine.
    fn default() -> Self {
        Self {
            renewing_clients: 200,
            new_clients_per_second: 40,
            max_duration: Duration::from_secs(120),
        }
    }
}

/// The setup that failures use, unless they need another.
#[must_use]
pub fn setup() -> Setup {
    Setup {
        preferred_secs: PREFERRED_SECS,
        valid_secs: VALID_SECS,
        timeouts: Timeouts::Default,
        ..Setup::default()
    }
}

impl<'lab> Site<'lab> {
    /// Starts the capture, the cluster and all clients.
    ///
    /// # Errors
    ///
    /// If a process fails to start or a socket cannot be opened.
    pub fn start(lab: &'lab Lab, setup: Setup, workload: Workload) -> Result<Self> {
        let checker = Arc::new(Mutex::new(TrafficChecker::default()));
        let seen = Arc::clone(&checker);
        let capture = lab.capture("near", move |datagram| {
            seen.lock().observe(datagram);
        })?;
        let cluster = Deployment::start_with(lab, setup)?;
        let load_nodes = [
            lab.add_client(Place::Direct)?,
            lab.add_client(Place::Direct)?,
        ];
        let [first, second] = [
            lab.add_client(Place::Direct)?,
            lab.add_client(Place::Direct)?,
        ];
        let mut clients: Vec<(Node, Box<dyn ScriptedClient + 'lab>)> = vec![
            (
                first,
                Box::new(Dhclient::new(lab, first, ClientMode::Both)?),
            ),
            (
                second,
                Box::new(Dhcpcd::new(lab, second, ClientMode::Both)?),
            ),
        ];
        for (_, client) in &mut clients {
            client.start()?;
        }
        let loads = vec![
            start_load(lab, load_nodes[0], |target| Plan {
                behaviour: behaviour(true, Some(RENEW_EVERY)),
                ..plan(target, workload, workload.renewing_clients, 1)
            })?,
            start_load(lab, load_nodes[1], |target| {
                let seconds = u32::try_from(workload.max_duration.as_secs()).unwrap_or(u32::MAX);
                let rate_per_sec = Some(f64::from(workload.new_clients_per_second));
                let clients = workload.new_clients_per_second.saturating_mul(seconds);
                Plan {
                    avalanche: None,
                    rate_per_sec,
                    ..plan(target, workload, clients, 2)
                }
            })?,
        ];
        Ok(Self {
            lab,
            cluster,
            load_nodes,
            clients,
            checker,
            capture: Some(capture),
            loads,
            workload,
        })
    }

    /// Waits until all renewing and real clients hold committed leases, and returns the committed leases.
    ///
    /// # Errors
    ///
    /// If that takes more than 30 s.
    pub fn wait_steady(&self) -> Result<BTreeMap<Prefix, String>> {
        for (_, client) in &self.clients {
            client.wait_for(0, &crate::netns::Reason::Bound, TIMEOUT)?;
        }
        let generated = 2 * self.workload.renewing_clients + self.workload.new_clients_per_second;
        let wanted = usize::try_from(generated)? + 2 * self.clients.len();
        wait_until("the leases of all clients in the store", TIMEOUT, || {
            let committed = self.committed()?;
            Ok((committed.len() >= wanted).then_some(committed))
        })
    }

    /// The store's active leases and their clients.
    ///
    /// # Errors
    ///
    /// If the store is unreachable.
    pub fn committed(&self) -> Result<BTreeMap<Prefix, String>> {
        prefixes(self.cluster.active_leases()?)
    }

    /// Like [`Site::committed`], but queries this store node first.
    ///
    /// # Errors
    ///
    /// If neither it nor the leader it redirects to responds.
    pub fn committed_at(&self, node: Node) -> Result<BTreeMap<Prefix, String>> {
        prefixes(self.cluster.active_leases_at(node)?)
    }

    /// Reads what has been captured so far.
    pub fn with_checker<T>(&self, f: impl FnOnce(&TrafficChecker) -> T) -> T {
        f(&self.checker.lock())
    }

    /// Sleeps while the load continues.
    pub fn run_for(&self, duration: Duration) {
        std::thread::sleep(duration);
    }

    /// Ends the generated clients, after waiting some seconds for the last answers. Returns their results: first for
    /// the clients that renew, then for the new ones.
    ///
    /// # Errors
    /// When a load ended by an error.
    pub fn stop_loads(&mut self) -> Result<Vec<Outcome>> {
        for run in self.loads.iter() {
            run.finish_early();
        }
        self.loads
            .drain(..)
            .map(|load| load.join().context("a load failed"))
            .collect()
    }

    /// Ends the capture and returns how many frames it missed.
    ///
    /// # Errors
    /// When the capture had failed before.
    pub fn stop_capture(&mut self) -> Result<u32> {
        self.capture
            .take()
            .context("the capture is already stopped")?
            .stop()
    }
}

/// The current time on the capture's clock.
///
/// # Errors
///
/// If the system clock is before 1970.
pub fn now() -> Result<Duration> {
    SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .context("the clock is before 1970")
}

/// Whether a DUID belongs to a generated client.
pub(super) fn is_generated(duid: &[u8]) -> bool {
    [1, 2]
        .into_iter()
        .any(|run| ClientDuid::client_of(run, duid).is_some())
}

fn prefixes(leases: BTreeMap<String, String>) -> Result<BTreeMap<Prefix, String>> {
    let parsed = leases.into_iter().map(|(lease, duid)| {
        let prefix = lease
            .parse()
            .map_err(|error| anyhow::anyhow!("{lease}: {error}"))?;
        Ok((prefix, duid))
    });
    parsed.collect()
}

fn behaviour(prefixes: bool, renew_after: Option<Duration>) -> Behaviour {
    Behaviour {
        addresses: true,
        prefixes,
        rapid_commit: false,
        renew_after,
    }
}

/// All clients start within a second. The rate has headroom, so that they can catch up after a delay.
fn plan(target: Target, workload: Workload, clients: u32, seed: u64) -> Plan {
    Plan {
        avalanche: None,
        target,
        clients,
        behaviour: behaviour(false, None),
        rate_per_sec: Some(f64::from(clients) * 1.25),
        renews_when_due: false,
        in_flight: None,
        duration: workload.max_duration,
        cycle: false,
        release_at_end: false,
        grace: Duration::from_secs(5),
        seed,
    }
}

/// Starts generated clients on `eth0` of a namespace. Like real clients they send multicast from port 546.
fn start_load(lab: &Lab, node: Node, plan: impl FnOnce(Target) -> Plan + Send) -> Result<Run> {
    let run = lab.inside(node, || -> Result<Run> {
        let interface_index = nix::net::if_::if_nametoindex("eth0")?;
        Ok(Run::start(plan(Target::Direct { interface_index }))?)
    })?;
    run.with_context(|| format!("cannot start a load in {node}"))
}

//! Leasehold itself in the lab: three store nodes and two partner frontends in namespaces of their own.
//!
//! Processes are started and asked with the ordinary `leasehold` program. Port 547 and multicast are used as in real
//! service, with mutual TLS between all nodes. Scenarios use a [`Deployment`] as [`ServerUnderTest`]. Every wait is
//! bounded.

mod admin;
mod layout;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::ExitStatus;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::cluster::binary;
use crate::netns::scenario::{Facts, ServerUnderTest};
use crate::netns::{Lab, Node, Prefix, Proc, Side, wait_until};
pub(crate) use layout::name_of;
use layout::{Layout, SIDES, STORES, folder_of};

/// How long processes may take to start and to elect a leader.
const PATIENCE: Duration = Duration::from_secs(30);

/// A lifetime in a [`Setup`] that means "without end".
pub const ENDLESS: u64 = u64::MAX;

/// The settings of a cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Preferred lifetime of every lease, seconds, or [`ENDLESS`]: T1 is half of it, T2 four fifths.
    pub preferred_secs: u64,
    /// Valid lifetime of every lease, seconds, or [`ENDLESS`].
    pub valid_secs: u64,
    /// Autonomy of every pool, as the network file says it; `None` is the default.
    pub autonomy: Option<&'static str>,
    /// Whether clients that accept Reconfigure are given a key for it.
    pub reconfigure: bool,
    /// A network file in place of the one that follows from the fields above.
    pub network: Option<String>,
    /// Words that are put before the program of some processes: wrappers that then become the program.
    pub wrapped: Vec<(Node, Vec<OsString>)>,
    /// Further tables for the files.
    pub added: Added,
    /// The frontends that run.
    pub frontends: &'static [Side],
    /// The program of store nodes and frontends, in place of the one that was built.
    pub program: Option<PathBuf>,
}

/// Text that is put at the end of each kind of file.
#[derive(Clone, Debug, Default)]
pub struct Added {
    /// For each store node.
    pub store: String,
    /// For each frontend.
    pub frontend: String,
    /// For the network.
    pub network: String,
}

impl Default for Setup {
    /// T1 is 20 s and T2 32 s, so that a Renew sent again after some 10 s comes before T2.
    fn default() -> Self {
        Self {
            preferred_secs: 40,
            valid_secs: 120,
            autonomy: None,
            reconfigure: false,
            network: None,
            wrapped: Vec::new(),
            added: Added::default(),
            frontends: &SIDES,
            program: None,
        }
    }
}

/// Three store nodes and two frontends that serve.
#[derive(Debug)]
pub struct Deployment<'lab> {
    lab: &'lab Lab,
    setup: Setup,
    folder: PathBuf,
    running: BTreeMap<Node, Proc>,
}

impl<'lab> Deployment<'lab> {
    /// A cluster with the default [`Setup`]: writes the files, starts the processes, applies the network, and returns
    /// once both frontends serve.
    ///
    /// # Errors
    /// When a file cannot be written, or a process does not come up in time.
    pub fn start(lab: &'lab Lab) -> Result<Self> {
        Self::start_with(lab, Setup::default())
    }

    /// As [`Deployment::start`], with another setup.
    ///
    /// # Errors
    /// As [`Deployment::start`].
    pub fn start_with(lab: &'lab Lab, setup: Setup) -> Result<Self> {
        let folder = folder_of(lab);
        fs::create_dir_all(&folder).context("cannot create the cluster's folder")?;
        Layout::new(lab, &folder, &setup)?.write()?;
        let mut deployment = Self { lab, setup, folder, running: BTreeMap::new() };
        let frontends = deployment.setup.frontends;
        for node in STORES.map(Node::Store).chain(frontends.iter().copied().map(Node::Frontend)) {
            deployment.run(node)?;
        }
        let mut last = String::new();
        let network = deployment.folder.join("network.toml").display().to_string();
        // The store refuses until a leader is elected.
        let applied = wait_until("the network configuration to be taken", PATIENCE, || {
            Ok(deployment
                .admin(&["network", "apply", &network])
                .map_err(|error| last = format!("{error:#}"))
                .ok())
        });
        applied.with_context(|| last.clone())?;
        deployment.wait_serving(frontends)?;
        Ok(deployment)
    }

    /// Every node that runs a process, the store's first.
    pub fn nodes() -> impl Iterator<Item = Node> {
        STORES.map(Node::Store).chain(SIDES.map(Node::Frontend))
    }

    /// The data folder that a store node will have in this lab.
    ///
    /// # Errors
    /// For other nodes, which have none.
    pub fn data_folder(lab: &Lab, node: Node) -> Result<PathBuf> {
        ensure!(matches!(node, Node::Store(_)), "{node} has no data folder");
        Ok(folder_of(lab).join(format!("{}.data", name_of(node)?)))
    }

    /// Starts the process of a node, which must not be running.
    ///
    /// # Errors
    /// When it runs, or cannot be started.
    pub fn run(&mut self, node: Node) -> Result<()> {
        self.run_with(node, &[])
    }

    /// As [`Deployment::run`], with further arguments.
    ///
    /// # Errors
    /// As [`Deployment::run`].
    pub fn run_with(&mut self, node: Node, arguments: &[&str]) -> Result<()> {
        ensure!(!self.running.contains_key(&node), "{node} is running already");
        let kind = if matches!(node, Node::Store(_)) { "store" } else { "frontend" };
        let file = self.folder.join(format!("{}.toml", name_of(node)?));
        let wrapper = self.setup.wrapped.iter().find(|(wrapped, _)| *wrapped == node);
        let mut words = wrapper.map(|(_, words)| words.clone()).unwrap_or_default();
        let program = self.setup.program.clone().unwrap_or_else(binary);
        words.extend([program.into(), kind.into(), "-c".into(), file.into()]);
        words.extend(arguments.iter().map(OsString::from));
        self.running.insert(node, self.lab.spawn(node, &words)?);
        Ok(())
    }

    /// Kills the process of a node with SIGKILL.
    ///
    /// # Errors
    /// When it is not running.
    pub fn kill_node(&mut self, node: Node) -> Result<()> {
        let process = self.running.remove(&node);
        process.with_context(|| format!("{node} does not run"))?.kill()
    }

    /// Stops the process of a node with SIGTERM and waits for its end.
    ///
    /// # Errors
    /// When it is not running, or does not end in time.
    pub fn stop_node(&mut self, node: Node) -> Result<ExitStatus> {
        let mut process = self.running.remove(&node).with_context(|| format!("{node} does not run"))?;
        process.signal(Signal::SIGTERM)?;
        process.wait_exit(PATIENCE)
    }

    /// Sends a signal to the process of a node.
    ///
    /// # Errors
    /// When it is not running.
    pub fn signal(&mut self, node: Node, signal: Signal) -> Result<()> {
        self.process(node)?.signal(signal)
    }

    /// The output of a node's process, if the process has ended by itself. Afterwards it counts as not running.
    ///
    /// # Errors
    /// When it was not running, or the kernel reports an error.
    pub fn ended(&mut self, node: Node) -> Result<Option<String>> {
        if self.process(node)?.status()?.is_none() {
            return Ok(None);
        }
        Ok(self.running.remove(&node).map(|process| process.output()))
    }

    /// The process of a node.
    ///
    /// # Errors
    /// When it was killed or stopped and not started again.
    pub fn process(&mut self, node: Node) -> Result<&mut Proc> {
        self.running.get_mut(&node).with_context(|| format!("{node} does not run"))
    }

    /// Starts `leasehold load WORDS` in the relay's namespace. It acts as a relay with clients behind it, and sends to
    /// both frontends.
    ///
    /// # Errors
    /// When it cannot be started.
    pub fn load(&self, words: &[&str]) -> Result<Proc> {
        let mut command: Vec<OsString> = vec![binary().into(), "load".into(), "--relay".into()];
        for side in SIDES {
            command.extend(["--server".into(), format!("[{}]:547", self.lab.near_address(side)).into()]);
        }
        command.extend(["--link-address".into(), self.lab.relay_link_address().to_string().into()]);
        command.extend(["--output", "json"].iter().chain(words).map(OsString::from));
        self.lab.spawn(Node::Relay, &command)
    }
}

/// Waits up to `patience` until a `leasehold load` ends by itself, and returns its report.
///
/// # Errors
/// When it does not end in time or prints no report. A report that shows failed checks is no error.
pub fn load_report(mut load: Proc, patience: Duration) -> Result<Value> {
    load.wait_exit(patience)?;
    let output = load.output();
    let json = output.find('{').and_then(|at| output.get(at..)).unwrap_or_default();
    let report = serde_json::Deserializer::from_str(json).into_iter().next();
    report.context("no report")?.with_context(|| format!("leasehold load printed:\n{output}"))
}

impl ServerUnderTest for Deployment<'_> {
    fn facts(&self) -> Facts {
        let prefix = |text: &str| text.parse().expect("a constant that is a prefix");
        Facts {
            t1: Duration::from_secs(self.setup.preferred_secs / 2),
            t2: Duration::from_secs(self.setup.preferred_secs.saturating_mul(8) / 10),
            direct_addresses: prefix("2001:db8:1:0:1::/80"),
            relayed_addresses: prefix("2001:db8:2:0:1::/80"),
            delegated: prefix("2001:db8:100::/40"),
            delegated_length: 56,
            dns_servers: vec![prefix("2001:db8::53/128").address],
            dns_search: vec!["example.org".to_owned(), "example.net".to_owned()],
        }
    }

    fn serving(&mut self) -> Result<Side> {
        let status = self.admin(&["status"])?;
        // With hot standby, the primary serves while it is live.
        match status["relationships"][0]["primary_live"].as_bool() {
            Some(true) => Ok(Side::A),
            Some(false) => Ok(Side::B),
            None => bail!("no relationship in {status}"),
        }
    }

    fn kill(&mut self, side: Side) -> Result<()> {
        self.kill_node(Node::Frontend(side))
    }

    fn holds(&mut self, leased: Prefix) -> Result<bool> {
        let name = if leased.length == 128 { leased.address.to_string() } else { leased.to_string() };
        Ok(self.active()?.contains_key(&name))
    }
}

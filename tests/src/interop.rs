//! A Leasehold cluster in the lab: three store nodes and two partner frontends, each in its own namespace.
//!
//! Processes are started and queried with the normal `leasehold` binary, and use port 547, multicast and mutual TLS
//! as in production. Every wait has a timeout.

mod admin;
mod layout;

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::path::PathBuf;
use std::process::{Command, ExitStatus};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;
use serde_json::Value;

use crate::cluster::{TIMEOUT, Timeouts, binary};
use crate::disasters::Stores;
use crate::netns::{Lab, Node, Proc, Side};
pub(crate) use admin::{apply_first_network, run_admin};
pub(crate) use layout::write_toml;
use layout::{SIDES, STORES, write_files};
pub use layout::{ServerConfig, cluster_dir, name_of};

/// An infinite lifetime in a [`Setup`].
pub const INFINITE: u64 = u64::MAX;

/// The settings of a cluster.
#[derive(Clone, Debug)]
pub struct Setup {
    /// Preferred lifetime of every lease, or [`INFINITE`]. T1 is 50% of it and T2 80%.
    pub preferred_secs: u64,
    /// Valid lifetime of every lease, or [`INFINITE`].
    pub valid_secs: u64,
    /// Autonomy of every pool, in network file syntax; `None` uses the default.
    pub autonomy: Option<&'static str>,
    /// Whether clients that accept Reconfigure are given a key for it.
    pub reconfigure: bool,
    /// Overrides the network file generated from the fields above.
    pub network: Option<String>,
    /// Per-node command prefixes. Each wrapper must `exec` the binary.
    pub wrappers: Vec<(Node, Vec<OsString>)>,
    /// Whether node files list the store nodes by their names, which a wrapper must make resolvable.
    pub uses_host_names: bool,
    pub extra: ExtraConfig,
    pub timeouts: Timeouts,
    /// The frontends that run.
    pub frontends: &'static [Side],
    /// Overrides the binary for store nodes and frontends.
    pub program: Option<PathBuf>,
}

/// TOML appended to each kind of configuration file.
#[derive(Clone, Debug, Default)]
pub struct ExtraConfig {
    pub store: String,
    pub frontend: String,
    pub network: String,
}

impl Default for Setup {
    /// T1 is 20 s and T2 32 s, so that a Renew retransmitted after about 10 s still precedes T2.
    fn default() -> Self {
        Self {
            preferred_secs: 40,
            valid_secs: 120,
            autonomy: None,
            reconfigure: false,
            network: None,
            wrappers: Vec::new(),
            uses_host_names: false,
            extra: ExtraConfig::default(),
            timeouts: Timeouts::Generous,
            frontends: &SIDES,
            program: None,
        }
    }
}

/// A running cluster of three store nodes and two frontends.
#[derive(Debug)]
pub struct Deployment<'lab> {
    lab: &'lab Lab,
    setup: Setup,
    dir: PathBuf,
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
        let dir = cluster_dir(lab);
        fs::create_dir_all(&dir).context("cannot create the cluster's directory")?;
        write_files(lab, &dir, &setup)?;
        let mut deployment = Self {
            lab,
            setup,
            dir,
            running: BTreeMap::new(),
        };
        let frontends = deployment.setup.frontends;
        for node in STORES
            .map(Node::Store)
            .chain(frontends.iter().copied().map(Node::Frontend))
        {
            deployment.run(node)?;
        }
        apply_first_network(lab, Node::Core, &deployment.dir)?;
        deployment.wait_serving(frontends)?;
        Ok(deployment)
    }

    #[must_use]
    pub fn config(&self) -> ServerConfig {
        ServerConfig::new(&self.setup)
    }

    /// Every node that runs a process, store nodes first.
    pub fn nodes() -> impl Iterator<Item = Node> {
        STORES.map(Node::Store).chain(SIDES.map(Node::Frontend))
    }

    /// The data directory that a store node will use in this lab.
    ///
    /// # Errors
    ///
    /// If `node` is not a store node.
    pub fn data_dir(lab: &Lab, node: Node) -> Result<PathBuf> {
        ensure!(
            matches!(node, Node::Store(_)),
            "{node} has no data directory"
        );
        Ok(cluster_dir(lab).join(format!("{}.data", name_of(node)?)))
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
        ensure!(
            !self.running.contains_key(&node),
            "{node} is running already"
        );
        let kind = if matches!(node, Node::Store(_)) {
            "store"
        } else {
            "frontend"
        };
        let file = self.dir.join(format!("{}.toml", name_of(node)?));
        let wrapper = self
            .setup
            .wrappers
            .iter()
            .find(|(wrapped, _)| *wrapped == node);
        let mut argv = wrapper.map(|(_, argv)| argv.clone()).unwrap_or_default();
        let program = self.setup.program.clone().unwrap_or_else(binary);
        argv.extend([program.into(), kind.into(), "-c".into(), file.into()]);
        argv.extend(arguments.iter().map(OsString::from));
        self.running.insert(node, self.lab.spawn(node, &argv)?);
        Ok(())
    }

    /// Kills the process of a node with SIGKILL.
    ///
    /// # Errors
    /// When it is not running.
    pub fn kill_node(&mut self, node: Node) -> Result<()> {
        let process = self.running.remove(&node);
        process
            .with_context(|| format!("{node} is not running"))?
            .kill()
    }

    /// Sends SIGTERM to a node's process and waits for it to exit.
    ///
    /// # Errors
    ///
    /// If it is not running, or on timeout.
    pub fn stop_node(&mut self, node: Node) -> Result<ExitStatus> {
        let mut process = self
            .running
            .remove(&node)
            .with_context(|| format!("{node} is not running"))?;
        process.signal(Signal::SIGTERM)?;
        process.wait_exit(TIMEOUT)
    }

    /// Sends a signal to the process of a node.
    ///
    /// # Errors
    /// When it is not running.
    pub fn signal(&mut self, node: Node, signal: Signal) -> Result<()> {
        self.process(node)?.signal(signal)
    }

    /// If a node's process has exited, marks it as not running and returns its output.
    ///
    /// # Errors
    ///
    /// If it was not running, or its status cannot be read.
    pub fn try_reap(&mut self, node: Node) -> Result<Option<String>> {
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
        self.running
            .get_mut(&node)
            .with_context(|| format!("{node} is not running"))
    }

    /// Starts `leasehold load` with `args` in the relay's namespace, relaying to both frontends.
    ///
    /// # Errors
    ///
    /// If it cannot be started.
    pub fn load(&self, args: &[&str]) -> Result<Proc> {
        let mut command: Vec<OsString> = vec![binary().into(), "load".into(), "--relay".into()];
        for side in SIDES {
            command.extend([
                "--server".into(),
                format!("[{}]:547", self.lab.near_address(side)).into(),
            ]);
        }
        command.extend([
            "--link-address".into(),
            self.lab.relay_link_address().to_string().into(),
        ]);
        command.extend(["--output", "json"].iter().chain(args).map(OsString::from));
        self.lab.spawn(Node::Relay, &command)
    }
}

/// Waits for `leasehold load` to exit and returns its report.
///
/// # Errors
///
/// On timeout, or if there is no report. Failed checks within a report are not an error.
pub fn load_report(mut load: Proc, timeout: Duration) -> Result<Value> {
    load.wait_exit(timeout)?;
    let output = load.output();
    let json = output
        .find('{')
        .and_then(|at| output.get(at..))
        .unwrap_or_default();
    let report = serde_json::Deserializer::from_str(json).into_iter().next();
    report
        .context("no report")?
        .with_context(|| format!("leasehold load printed:\n{output}"))
}

impl Stores for Deployment<'_> {
    fn dir(&self) -> PathBuf {
        self.dir.clone()
    }

    fn set_running(&mut self, node: u8, running: bool) -> Result<()> {
        let node = Node::Store(node);
        match (self.running.contains_key(&node), running) {
            (false, true) => self.run(node),
            (true, false) => self.kill_node(node),
            _ => Ok(()),
        }
    }

    fn command(&self) -> Command {
        self.lab.command(Node::Core, binary())
    }
}

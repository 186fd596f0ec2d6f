//! Queries and controls a [`Deployment`] through the admin commands.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context as _, Result, bail, ensure};
use serde_json::Value;

use super::layout::{SIDES, STORES, name_of};
use super::{Deployment, TIMEOUT};
use crate::cluster::binary;
use crate::netns::{Lab, Node, Side, wait_until};

/// Seconds per admin command, as an argument for `timeout`.
const ADMIN_TIMEOUT: &str = "20";

impl Deployment<'_> {
    /// Waits until the store reports that these frontends are up and own ranges.
    ///
    /// # Errors
    ///
    /// After 30 s. The error includes the store's last response.
    pub fn wait_serving(&self, sides: &[Side]) -> Result<()> {
        let mut last = String::new();
        let served = wait_until("the frontends to serve", TIMEOUT, || {
            // The store may have no leader for a moment.
            let frontends = match self.admin(&["frontends"]) {
                Ok(frontends) => frontends,
                Err(error) => {
                    last = format!("{error:#}");
                    return Ok(None);
                }
            };
            let list = frontends.as_array().map(Vec::as_slice).unwrap_or_default();
            let serves = |side: &Side| {
                let name = name_of(Node::Frontend(*side)).ok();
                list.iter().any(|f| {
                    f["name"].as_str() == name.as_deref()
                        && matches!(f["state"].as_str(), Some("up" | "link_down"))
                        && f["ranges_granted"].as_u64() > Some(0)
                })
            };
            last = frontends.to_string();
            Ok(sides.iter().all(serves).then_some(()))
        });
        served.with_context(|| last.clone())
    }

    /// Waits for the store's leader and returns its node.
    ///
    /// # Errors
    ///
    /// If there is none within 30 s.
    pub fn leader(&self) -> Result<Node> {
        wait_until("a leader of the store", TIMEOUT, || {
            let Ok(status) = self.admin(&["status"]) else {
                return Ok(None);
            };
            let name = status["leader"].as_str().unwrap_or_default();
            Ok(STORES
                .map(Node::Store)
                .find(|node| name_of(*node).is_ok_and(|own| own == name)))
        })
    }

    /// Kills the store's leader, and starts it again once another node leads.
    ///
    /// # Errors
    /// When no other node leads, or the former leader does not catch up, within 30 s.
    pub fn move_leader(&mut self) -> Result<()> {
        let leader = self.leader()?;
        self.kill_node(leader)?;
        wait_until("another leader", TIMEOUT, || {
            Ok((self.leader()? != leader).then_some(()))
        })?;
        self.run(leader)?;
        self.wait_caught_up(leader)
    }

    /// Waits until a store node has applied what the leader has now.
    ///
    /// # Errors
    /// When it has not within 30 s.
    pub fn wait_caught_up(&self, node: Node) -> Result<()> {
        let applied = |status: &Value| status["applied_index"].as_u64();
        let leader_status = wait_until("the leader's status", TIMEOUT, || {
            Ok(self.admin(&["status"]).ok())
        })?;
        let goal =
            applied(&leader_status).with_context(|| format!("no index in {leader_status}"))?;
        wait_until(&format!("{node} to catch up"), TIMEOUT, || {
            // A node that cannot be reached has not caught up yet.
            let own = self.admin_at(node, &["--stale", "status"]).ok();
            Ok(own.filter(|status| applied(status) >= Some(goal)).map(drop))
        })
    }

    /// The frontend that currently answers.
    pub fn active_side(&self) -> Result<Side> {
        let status = self.admin(&["status"])?;
        // With hot standby, the primary serves while it is live.
        match status["relationships"][0]["primary_live"].as_bool() {
            Some(true) => Ok(Side::A),
            Some(false) => Ok(Side::B),
            None => bail!("no relationship in {status}"),
        }
    }

    /// Waits until each running frontend has reported its lease updates and has received those of its partner.
    pub fn wait_synchronized(&self) -> Result<()> {
        wait_until(
            "the frontends to exchange their lease updates",
            TIMEOUT,
            || {
                let index = self.flush_frontends()?;
                // A lease that changed later may not have reached the partner yet.
                let leases = self.admin(&["leases"])?;
                for lease in leases.as_array().context("a list of leases is expected")? {
                    let version = lease["version"]
                        .as_u64()
                        .with_context(|| format!("no version in {lease}"))?;
                    if version > index {
                        return Ok(None);
                    }
                }
                Ok(Some(()))
            },
        )
    }

    /// Waits until each running frontend has reported its updates so far and has read the log up to the returned index.
    ///
    /// A frontend acknowledges an event only after reporting its earlier updates. It need not acknowledge extensions,
    /// so this adds a host that matches no client, which every frontend must acknowledge.
    fn flush_frontends(&self) -> Result<u64> {
        let status = self.admin(&["status"])?;
        let index = status["applied_index"]
            .as_u64()
            .with_context(|| format!("no index in {status}"))?;
        let host = format!("marker-{index}");
        let duid = format!("00030001{index:012x}");
        self.admin(&["hosts", "add", &host, "--duid", &duid])?;

        for side in SIDES {
            let node = Node::Frontend(side);
            if !self.running.contains_key(&node) {
                continue;
            }
            let name = name_of(node)?;
            wait_until(
                &format!("{name} to acknowledge an event after index {index}"),
                TIMEOUT,
                || {
                    let sessions = self.admin(&["frontends"])?;
                    for session in sessions
                        .as_array()
                        .context("a list of frontends is expected")?
                    {
                        if session["name"] == name.as_str()
                            && session["acked_index"].as_u64() > Some(index)
                        {
                            return Ok(Some(()));
                        }
                    }
                    Ok(None)
                },
            )?;
        }

        Ok(index)
    }

    /// Applies another network file.
    ///
    /// # Errors
    /// As [`Deployment::admin`].
    pub fn apply(&self, network: &str) -> Result<()> {
        self.apply_with(network, &[])
    }

    /// Like [`Deployment::apply`], with more arguments.
    ///
    /// # Errors
    /// As [`Deployment::admin`].
    pub fn apply_with(&self, network: &str, arguments: &[&str]) -> Result<()> {
        let file = self.dir.join("network.toml");
        fs::write(&file, network).context("cannot write the network file")?;
        let file = file.display().to_string();

        // Tests take leases and undo rollbacks on purpose.
        let version = self.admin(&["network", "show"])?["version"].to_string();
        let apply = ["network", "apply", &file, "--allow-lease-loss"];
        self.admin(&[&apply[..], &["--expected-version", &version], arguments].concat())
            .map(drop)
    }

    /// Runs an admin command with `args` against any store node, and returns its JSON output.
    ///
    /// # Errors
    ///
    /// If the command fails, takes more than 20 s or prints no JSON.
    pub fn admin(&self, args: &[&str]) -> Result<Value> {
        run_admin(self.lab, Node::Core, &self.dir.join("admin.toml"), args)
    }

    /// Like [`Deployment::admin`], but contacts this store node, which may redirect to the leader.
    pub fn admin_at(&self, node: Node, args: &[&str]) -> Result<Value> {
        run_admin(
            self.lab,
            Node::Core,
            &self.dir.join(format!("admin-{}.toml", name_of(node)?)),
            args,
        )
    }

    /// Maps each active lease (address or `prefix/length`) to its client's DUID.
    ///
    /// # Errors
    ///
    /// As [`Deployment::admin`].
    pub fn active_leases(&self) -> Result<BTreeMap<String, String>> {
        duids_by_lease(&self.admin(&ACTIVE)?)
    }

    /// Like [`Deployment::active_leases`], but queries this store node first.
    pub fn active_leases_at(&self, node: Node) -> Result<BTreeMap<String, String>> {
        duids_by_lease(&self.admin_at(node, &ACTIVE)?)
    }

    /// Maps each recorded lease (address or `prefix/length`) to its state name.
    ///
    /// # Errors
    ///
    /// As [`Deployment::admin`].
    pub fn lease_states(&self) -> Result<BTreeMap<String, String>> {
        column(&self.admin(&["leases"])?, "state")
    }
}

/// Runs an admin command in a node's namespace, and returns its JSON output.
pub(crate) fn run_admin(lab: &Lab, node: Node, profile: &Path, args: &[&str]) -> Result<Value> {
    let mut command = lab.command(node, "timeout");
    command
        .arg(ADMIN_TIMEOUT)
        .arg(binary())
        .args(["--output", "json", "-c"]);
    command.arg(profile).args(args);
    let output = command.output().context("cannot run leasehold")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "admin {args:?} failed ({}): {}",
        output.status,
        stderr.trim()
    );
    serde_json::from_slice(&output.stdout)
        .with_context(|| format!("admin {args:?} printed no JSON"))
}

/// Applies the network file in `dir`. Retries, because a new store refuses until it has a leader.
pub(crate) fn apply_first_network(lab: &Lab, node: Node, dir: &Path) -> Result<()> {
    let mut last = String::new();
    let network = dir.join("network.toml").display().to_string();
    let applied = wait_until("the network configuration to be applied", TIMEOUT, || {
        if let Err(error) = run_admin(
            lab,
            node,
            &dir.join("admin.toml"),
            &["network", "apply", &network],
        ) {
            last = format!("{error:#}");
            return Ok(None);
        }
        Ok(Some(()))
    });
    applied.context(last)
}

const ACTIVE: [&str; 3] = ["leases", "--state", "active"];

fn duids_by_lease(listed: &Value) -> Result<BTreeMap<String, String>> {
    column(listed, "duid")
}

/// One field of every listed lease, by lease.
fn column(listed: &Value, field: &str) -> Result<BTreeMap<String, String>> {
    let leases = listed.as_array().context("a list of leases is expected")?;
    let text = |lease: &Value, key: &str| {
        lease[key]
            .as_str()
            .map(str::to_owned)
            .with_context(|| format!("no `{key}` in {lease}"))
    };
    leases
        .iter()
        .map(|lease| Ok((text(lease, "address")?, text(lease, field)?)))
        .collect()
}

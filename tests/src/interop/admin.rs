//! What tests ask of a [`Deployment`], and tell it, through `leasehold admin`.

use std::collections::BTreeMap;
use std::fs;

use anyhow::{Context as _, Result, ensure};
use serde_json::Value;

use super::layout::{STORES, name_of};
use super::{Deployment, PATIENCE};
use crate::cluster::binary;
use crate::netns::{Node, Side, wait_until};

/// How long one `leasehold admin` may take, as the `timeout` command reads it.
const ADMIN_TIMEOUT: &str = "20";

impl Deployment<'_> {
    /// Waits until the store reports that these frontends are live and own ranges.
    ///
    /// # Errors
    /// When they do not within 30 s; the message holds what the store knows.
    pub fn wait_serving(&self, sides: &[Side]) -> Result<()> {
        let mut last = String::new();
        let served = wait_until("the frontends to serve", PATIENCE, || {
            // The store may have no leader for a moment.
            let known = match self.admin(&["frontends"]) {
                Ok(known) => known,
                Err(error) => {
                    last = format!("{error:#}");
                    return Ok(None);
                }
            };
            let list = known.as_array().map(Vec::as_slice).unwrap_or_default();
            let serves = |side: &Side| {
                let name = name_of(Node::Frontend(*side)).ok();
                list.iter().any(|f| {
                    f["name"].as_str() == name.as_deref()
                        && f["live"] == true
                        && f["current"] == true
                        && f["ranges_granted"].as_u64() > Some(0)
                })
            };
            last = known.to_string();
            Ok(sides.iter().all(serves).then_some(()))
        });
        served.with_context(|| last.clone())
    }

    /// Waits for the store's leader and returns its node.
    ///
    /// # Errors
    /// When none does within 30 s.
    pub fn leader(&self) -> Result<Node> {
        wait_until("a leader of the store", PATIENCE, || {
            let Ok(status) = self.admin(&["status"]) else { return Ok(None) };
            let name = status["leader"].as_str().unwrap_or_default();
            Ok(STORES.map(Node::Store).find(|node| name_of(*node).is_ok_and(|own| own == name)))
        })
    }

    /// Kills the store's leader, and starts it again once another node leads.
    ///
    /// # Errors
    /// When no other node leads, or the former leader does not catch up, within 30 s.
    pub fn move_leader(&mut self) -> Result<()> {
        let leader = self.leader()?;
        self.kill_node(leader)?;
        wait_until("another leader", PATIENCE, || Ok((self.leader()? != leader).then_some(())))?;
        self.run(leader)?;
        self.wait_caught_up(leader)
    }

    /// Waits until a store node has applied what the leader has now.
    ///
    /// # Errors
    /// When it has not within 30 s.
    pub fn wait_caught_up(&self, node: Node) -> Result<()> {
        let applied = |status: &Value| status["applied_index"].as_u64();
        let leaders = wait_until("the leader's status", PATIENCE, || Ok(self.admin(&["status"]).ok()))?;
        let goal = applied(&leaders).with_context(|| format!("no index in {leaders}"))?;
        wait_until(&format!("{node} to catch up"), PATIENCE, || {
            // A node that cannot be reached has not caught up yet.
            let own = self.admin_at(node, &["--stale", "status"]).ok();
            Ok(own.filter(|status| applied(status) >= Some(goal)).map(drop))
        })
    }

    /// Applies another network file.
    ///
    /// # Errors
    /// As [`Deployment::admin`].
    pub fn apply(&self, network: &str) -> Result<()> {
        let file = self.folder.join("network.toml");
        fs::write(&file, network).context("cannot write the network file")?;
        self.admin(&["network", "apply", &file.display().to_string()]).map(drop)
    }

    /// The JSON output of `leasehold admin WORDS --output json`, from any store node that answers.
    ///
    /// # Errors
    /// When the command fails, does not end within 20 s, or prints no JSON.
    pub fn admin(&self, words: &[&str]) -> Result<Value> {
        self.admin_by("admin", words)
    }

    /// As [`Deployment::admin`], but asks this store node. It may name the leader, which is then asked.
    ///
    /// # Errors
    /// As [`Deployment::admin`].
    pub fn admin_at(&self, node: Node, words: &[&str]) -> Result<Value> {
        self.admin_by(&format!("admin-{}", name_of(node)?), words)
    }

    fn admin_by(&self, profile: &str, words: &[&str]) -> Result<Value> {
        let mut command = self.lab.command(Node::Core, "timeout");
        command.arg(ADMIN_TIMEOUT).arg(binary()).args(["admin", "--output", "json", "-c"]);
        command.arg(self.folder.join(format!("{profile}.toml"))).args(words);
        let output = command.output().context("cannot run leasehold admin")?;
        let complaint = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "admin {words:?} failed ({}): {}", output.status, complaint.trim());
        serde_json::from_slice(&output.stdout).with_context(|| format!("admin {words:?} printed no JSON"))
    }

    /// The active leases on record: the client's DUID by address or `prefix/length`.
    ///
    /// # Errors
    /// As [`Deployment::admin`].
    pub fn active(&self) -> Result<BTreeMap<String, String>> {
        active_of(&self.admin(&ACTIVE)?)
    }

    /// As [`Deployment::active`], but asks this store node first.
    ///
    /// # Errors
    /// As [`Deployment::admin`].
    pub fn active_at(&self, node: Node) -> Result<BTreeMap<String, String>> {
        active_of(&self.admin_at(node, &ACTIVE)?)
    }

    /// The state of every lease on record, by address or `prefix/length`, in the store's words.
    ///
    /// # Errors
    /// As [`Deployment::admin`].
    pub fn states(&self) -> Result<BTreeMap<String, String>> {
        column(&self.admin(&["leases"])?, "state")
    }
}

const ACTIVE: [&str; 3] = ["leases", "--state", "active"];

fn active_of(listed: &Value) -> Result<BTreeMap<String, String>> {
    column(listed, "duid")
}

/// One field of every listed lease, by lease.
fn column(listed: &Value, field: &str) -> Result<BTreeMap<String, String>> {
    let leases = listed.as_array().context("a list of leases is expected")?;
    let text = |lease: &Value, key: &str| {
        lease[key].as_str().map(str::to_owned).with_context(|| format!("no `{key}` in {lease}"))
    };
    leases.iter().map(|lease| Ok((text(lease, "lease")?, text(lease, field)?))).collect()
}

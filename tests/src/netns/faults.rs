//! Network faults in the lab: link failures, partitions and packet loss.
//!
//! Traffic is dropped by nftables rules (table `inet lab`) in the input and output hooks of the lab's namespaces
//! only. Rules accumulate until [`Lab::heal`] removes them.

use std::fs;

use anyhow::{Context as _, Result, ensure};

use super::lab::Lab;
use super::node::Node;
use crate::debian;

/// Idempotently creates the table and chains, which run before connection tracking.
const CHAINS: &str = "add table inet lab\n\
    add chain inet lab in { type filter hook input priority -300; policy accept; }\n\
    add chain inet lab out { type filter hook output priority -300; policy accept; }\n";

impl Lab {
    /// Takes a network interface of a node down: carrier and addresses are lost, as when a cable is pulled.
    ///
    /// # Errors
    /// When there is no such interface.
    pub fn link_down(&self, node: Node, device: &str) -> Result<()> {
        self.ip(node, &["link", "set", device, "down"])
    }

    /// Brings an interface up again, with its fixed addresses.
    ///
    /// # Errors
    /// When there is no such interface.
    pub fn link_up(&self, node: Node, device: &str) -> Result<()> {
        self.bring_up(node, device)
    }

    /// Sets an interface's carrier by toggling its peer. The interface keeps its addresses.
    ///
    /// # Errors
    ///
    /// If the interface does not exist.
    pub fn set_carrier(&self, node: Node, device: &str, present: bool) -> Result<()> {
        let state = if present { "up" } else { "down" };
        self.ip(
            Node::Core,
            &["link", "set", &format!("{node}-{device}"), state],
        )
    }

    /// Drops everything that a node receives and sends on an interface. The interface keeps its carrier.
    ///
    /// # Errors
    /// When nft fails.
    pub fn cut(&self, node: Node, device: &str) -> Result<()> {
        let both = format!(
            "add rule inet lab in iifname \"{device}\" drop\nadd rule inet lab out oifname \"{device}\" drop\n"
        );
        self.firewall(node, &both)
    }

    /// Limits an interface to this many kilobits per second in each direction, with a queue of 100 ms.
    ///
    /// # Errors
    /// When tc fails.
    pub fn limit_rate(&self, node: Node, device: &str, kilobits: u32) -> Result<()> {
        for (node, device) in [(node, device), (Node::Core, &format!("{node}-{device}"))] {
            let arguments = format!(
                "qdisc add dev {device} root tbf rate {kilobits}kbit burst 16k latency 100ms"
            );
            let mut argv = debian::tool("tc")?.argv();
            argv.extend(arguments.split(' ').map(Into::into));
            self.run(node, &argv)?;
        }
        Ok(())
    }

    /// Drops `percent` of the packets that a node receives on an interface, and as many of those that it sends.
    ///
    /// # Errors
    /// When `percent` is above 100 or nft fails.
    pub fn add_packet_loss(&self, node: Node, device: &str, percent: u8) -> Result<()> {
        ensure!(percent <= 100, "{percent} % exceeds 100 %");
        let chance = format!("numgen random mod 100 < {percent} drop");
        let both = format!(
            "add rule inet lab in iifname \"{device}\" {chance}\n\
             add rule inet lab out oifname \"{device}\" {chance}\n"
        );
        self.firewall(node, &both)
    }

    /// Adds nft rules for the chains `in` and `out` of the table `inet lab`. For example, `add rule inet lab in ip6
    /// saddr fd00:5::2 drop` blocks traffic from one node.
    ///
    /// # Errors
    ///
    /// If nft fails. The error includes its output.
    pub fn firewall(&self, node: Node, rules: &str) -> Result<()> {
        self.nft(node, &format!("{CHAINS}{rules}"))
    }

    /// Removes all rules of a node.
    ///
    /// # Errors
    /// When nft fails.
    pub fn heal(&self, node: Node) -> Result<()> {
        self.nft(node, "add table inet lab\ndelete table inet lab\n")
    }

    fn nft(&self, node: Node, script: &str) -> Result<()> {
        let path = self.dir().join(format!("{node}.nft"));
        fs::write(&path, script).with_context(|| format!("cannot write {}", path.display()))?;
        let mut argv = debian::tool("nft")?.argv();
        argv.extend(["-f".into(), path.into_os_string()]);
        self.run(node, &argv).map(drop)
    }
}

//! Changes a cluster's members as an administrator does.

use crate::addresses::addresses;
use std::net::TcpStream;
use std::time::{Duration, Instant};

use leasehold_store::raft::{Change, NodeAddress, NodeConfig, NodeRole, Timing, Unfinished};

use super::support::{Cluster, PATIENCE, until};

impl Cluster {
    /// A cluster whose leader outlasts the stalls of a busy machine, so that it fails only where a test wants it to.
    pub(crate) async fn start_steady(names: &[&str]) -> Self {
        Self::start_timed(names, Timing { silence: Duration::from_millis(1_200), ..Timing::default() }).await
    }

    /// Starts a blank node that no other has on its list, so it waits until it is added.
    pub(crate) async fn launch_stranger(&mut self, name: &str) -> NodeAddress {
        let stranger = addresses(&[name]).remove(0);
        self.launch_unlisted(&stranger).await;
        stranger
    }

    pub(crate) async fn launch_unlisted(&mut self, node: &NodeAddress) {
        let members = [self.members.clone(), vec![node.clone()]].concat();
        self.launch_as(NodeConfig { members, ..self.config(&node.name) }).await;
        until("it listens", || TcpStream::connect(&node.address).is_ok()).await;
    }

    /// Repeats a change on whichever node leads until it is complete. Returns whether that changed anything. A refusal
    /// fails the test, as it ends the command.
    pub(crate) async fn complete(&self, change: &Change) -> bool {
        let (began, mut has_changed, mut why) = (Instant::now(), false, "nobody leads".to_owned());
        while began.elapsed() < PATIENCE {
            for (name, running) in self.nodes.iter().filter(|(_, node)| node.now().role == NodeRole::Leader) {
                // The service asks this first, too.
                if running.node.linearizable().await.is_err() {
                    continue;
                }
                let (changed, result) = running.node.change_members(change, false).await;
                has_changed |= changed;
                match result {
                    Ok(()) => return has_changed,
                    Err(Unfinished::Waits(what) | Unfinished::Undecided(what)) => why = what,
                    Err(refusal) => panic!("{name} refuses {change:?}: {refusal:?}"),
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("{change:?} is never complete: {why}");
    }

    /// Waits until every running node has exactly these members, all of them voters.
    pub(crate) async fn voters_are(&self, names: &[&str]) {
        for (name, node) in &self.nodes {
            node.until(&format!("{name} has the voters {names:?}"), |node| {
                let members = node.now().members;
                let votes = |name: &&str| members.iter().any(|m| m.voter && m.node.name == *name);
                members.len() == names.len() && names.iter().all(votes)
            })
            .await;
        }
    }

    /// The names of the running nodes, other than this one.
    pub(crate) fn others(&self, than: &str) -> Vec<String> {
        self.nodes.keys().filter(|name| *name != than).cloned().collect()
    }
}

//! Helpers that change a test cluster's membership as an administrator would.

use std::net::TcpStream;
use std::time::{Duration, Instant};

use leasehold_store_raft::{Change, ChangeError, NodeAddress, NodeConfig, NodeRole, Timing};

use super::support::{Cluster, TIMEOUT, addresses, until};

impl Cluster {
    /// Starts a cluster with longer timeouts, so that a busy machine does not depose the leader.
    pub(crate) async fn start_steady(names: &[&str]) -> Self {
        Self::start_timed(
            names,
            Timing {
                silence: Duration::from_millis(1_200),
                ..Timing::default()
            },
        )
        .await
    }

    /// Starts an empty node that no other node lists, so it waits to be added.
    pub(crate) async fn launch_new_node(&mut self, name: &str) -> NodeAddress {
        let node = addresses(&[name]).remove(0);
        self.launch_unlisted(&node).await;
        node
    }

    pub(crate) async fn launch_unlisted(&mut self, node: &NodeAddress) {
        let members = [self.members.clone(), vec![node.clone()]].concat();
        self.launch_as(NodeConfig {
            members,
            ..self.config(&node.name)
        })
        .await;
        until("it listens", || TcpStream::connect(&node.address).is_ok()).await;
    }

    /// Retries a change on the current leader until it completes, and returns whether anything changed. Panics on a
    /// refusal, which would also end the CLI command.
    pub(crate) async fn complete(&self, change: &Change) -> bool {
        let started = Instant::now();
        let mut has_changed = false;
        let mut why = "no leader".to_owned();
        while started.elapsed() < TIMEOUT {
            for (name, running) in self
                .nodes
                .iter()
                .filter(|(_, node)| node.metrics().role == NodeRole::Leader)
            {
                // The service makes the same check first.
                if running.node.linearizable().await.is_err() {
                    continue;
                }
                let (changed, result) = running.node.change_members(change, false).await;
                has_changed |= changed;
                match result {
                    Ok(()) => return has_changed,
                    Err(ChangeError::Pending(what) | ChangeError::Undecided(what)) => why = what,
                    Err(refusal) => panic!("{name} refuses {change:?}: {refusal:?}"),
                }
            }
            tokio::time::sleep(Duration::from_millis(10)).await;
        }
        panic!("{change:?} did not complete: {why}");
    }

    /// Waits until every running node has exactly these members, all of them voters.
    pub(crate) async fn wait_for_voters(&self, names: &[&str]) {
        for (name, node) in &self.nodes {
            node.until(&format!("{name} has the voters {names:?}"), |node| {
                let members = node.metrics().members;
                let votes = |name: &&str| members.iter().any(|m| m.voter && m.node.name == *name);
                members.len() == names.len() && names.iter().all(votes)
            })
            .await;
        }
    }

    /// The names of all other running nodes.
    pub(crate) fn others(&self, except: &str) -> Vec<String> {
        self.nodes
            .keys()
            .filter(|name| *name != except)
            .cloned()
            .collect()
    }
}

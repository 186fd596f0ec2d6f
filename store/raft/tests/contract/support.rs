//! Test nodes and clusters that communicate over loopback.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use leasehold_proto_grpc::identity::{Caller, PeerInfo};
use leasehold_proto_grpc::tls::Security;
use leasehold_store_raft::{
    Connector, NodeAddress, NodeConfig, NodeMetrics, NodeRole, ProposeError, RaftNode, StartError,
    TimedLock, Timing, connector,
};
use tokio::runtime::Runtime;
use tonic::service::interceptor::InterceptedService;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;

use super::counter::{Counter, payload};
use super::network::TestNetwork;

/// Upper bound on any wait, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

/// A node and its gRPC server.
pub(crate) struct TestNode {
    pub(crate) node: RaftNode<Counter>,
    pub(crate) counter: Arc<TimedLock<Counter>>,
    /// A separate runtime, so that shutting it down closes all connections as a process exit would.
    server: Runtime,
}

impl TestNode {
    pub(crate) fn total(&self) -> u64 {
        self.counter.lock().total
    }

    pub(crate) fn metrics(&self) -> NodeMetrics {
        self.node.metrics().borrow().clone()
    }

    /// Stops serving and stops the node.
    pub(crate) async fn stop(self) {
        self.server.shutdown_background();
        self.node.shutdown().await;
    }

    pub(crate) async fn until(&self, what: &str, condition: impl Fn(&Self) -> bool) {
        until(what, || condition(self)).await;
    }
}

/// Waits up to `TIMEOUT` for a condition.
pub(crate) async fn until(what: &str, condition: impl Fn() -> bool) {
    wait_for(what, || condition().then_some(())).await;
}

/// Returns the first value that `find` yields. Asking again afterwards could fail, for example during an election.
async fn wait_for<T>(what: &str, find: impl Fn() -> Option<T>) -> T {
    let waiting = async {
        loop {
            if let Some(found) = find() {
                return found;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TIMEOUT, waiting)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for: {what}"))
}

/// Starts a node. Startup waits for an earlier instance to close its databases.
pub(crate) async fn start(config: NodeConfig) -> Result<TestNode, StartError> {
    start_with(
        config,
        connector("berlin".into(), Security::InsecureLoopback),
    )
    .await
}

/// Like `start`, with a custom connector.
pub(crate) async fn start_with(
    config: NodeConfig,
    connector: Connector,
) -> Result<TestNode, StartError> {
    let address: SocketAddr = config.own_address().unwrap().address.parse().unwrap();
    let counter = Arc::new(TimedLock::new(Counter::default()));
    let node = RaftNode::start(config, connector, Arc::clone(&counter)).await?;
    let service = InterceptedService::new(node.service(), move |mut request: tonic::Request<()>| {
        request.extensions_mut().insert(PeerInfo {
            address,
            caller: Caller::InsecureLoopback,
            serial: None,
            chain: [].into(),
        });
        Ok(request)
    });
    let server = tokio::runtime::Builder::new_multi_thread()
        .worker_threads(1)
        .enable_all()
        .build()
        .unwrap();
    server.spawn(async move {
        let mut tries = 0;
        let incoming = loop {
            match TcpIncoming::bind(address) {
                Ok(incoming) => break incoming.with_nodelay(Some(true)),
                Err(_) if tries < 500 => {
                    tries += 1;
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Err(error) => panic!("{address}: {error}"),
            }
        };
        Server::builder()
            .add_service(service)
            .serve_with_incoming(incoming)
            .await
            .unwrap();
    });
    Ok(TestNode {
        node,
        counter,
        server,
    })
}

/// A configuration with small limits, so that snapshots and purges happen within a test.
pub(crate) fn config(name: &str, members: &[NodeAddress], data_dir: &Path) -> NodeConfig {
    let mut config = NodeConfig::new("berlin", name, members.to_vec(), data_dir.to_owned());
    config.snapshot_every_entries = 200;
    config.keep_entries = 20;
    config.limits.log_buffer_bytes = 4 << 20;
    config.limits.state_buffer_bytes = 4 << 20;
    config.limits.block_cache_bytes = 4 << 20;
    config
}

/// Copies a directory recursively.
pub(crate) fn copy_dir(from: &Path, to: &Path) {
    std::fs::create_dir_all(to).unwrap();
    for entry in std::fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_dir(&entry.path(), &target);
        } else {
            std::fs::copy(entry.path(), target).unwrap();
        }
    }
}

/// Several nodes of one cluster in this process.
pub(crate) struct Cluster {
    pub(crate) network: TestNetwork,
    pub(crate) timing: Timing,
    pub(crate) members: Vec<NodeAddress>,
    pub(crate) dir: tempfile::TempDir,
    pub(crate) nodes: BTreeMap<String, TestNode>,
}

impl Cluster {
    pub(crate) async fn start(names: &[&str]) -> Self {
        Self::start_timed(names, Timing::default()).await
    }

    pub(crate) async fn start_timed(names: &[&str], timing: Timing) -> Self {
        let members = addresses(names);
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Self {
            network: TestNetwork::default(),
            timing,
            members,
            dir,
            nodes: BTreeMap::new(),
        };
        for name in names {
            cluster.launch(name).await;
        }
        for running in cluster.nodes.values() {
            running
                .until("every node votes", |node| node.metrics().is_voter())
                .await;
        }
        cluster
    }

    pub(crate) fn data_dir(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(crate) fn config(&self, name: &str) -> NodeConfig {
        NodeConfig {
            timing: self.timing,
            ..config(name, &self.members, &self.data_dir(name))
        }
    }

    pub(crate) async fn launch(&mut self, name: &str) {
        self.launch_as(self.config(name)).await;
    }

    pub(crate) async fn launch_as(&mut self, config: NodeConfig) {
        let name = config.name.clone();
        let running = start_with(config, self.network.connector(&name))
            .await
            .unwrap();
        self.nodes.insert(name, running);
    }

    pub(crate) async fn halt(&mut self, name: &str) {
        self.nodes.remove(name).unwrap().stop().await;
    }

    /// Waits until all running nodes agree on a leader and returns its name.
    pub(crate) async fn leader(&self) -> String {
        let agreed = || {
            let leader = self
                .nodes
                .iter()
                .find(|(_, node)| node.metrics().role == NodeRole::Leader)?;
            let id = leader.1.node.raft_id();
            self.nodes
                .values()
                .all(|node| node.metrics().leader_id == Some(id))
                .then(|| leader.0.clone())
        };
        wait_for("a leader", agreed).await
    }

    pub(crate) fn follower(&self, leader: &str) -> String {
        self.nodes
            .keys()
            .find(|name| *name != leader)
            .unwrap()
            .clone()
    }

    /// Commits payload `n` and asserts that it was applied exactly once.
    pub(crate) async fn propose(&self, n: u64) {
        assert_eq!(
            self.commit(payload(n)).await,
            n + 1,
            "applied once and in order"
        );
    }

    /// Retries a proposal until a leader accepts it, and returns its outcome.
    pub(crate) async fn commit(&self, payload: Bytes) -> u64 {
        let deadline = tokio::time::Instant::now() + TIMEOUT;
        // Bounded by the deadline.
        loop {
            let leader = self.leader().await;
            match self.nodes[&leader].node.propose(payload.clone()).await {
                Ok(total) => return total,
                Err(ProposeError::NotLeader { .. }) => {
                    tokio::time::sleep(Duration::from_millis(5)).await
                }
                Err(error) => panic!("proposal failed: {error}"),
            }
            assert!(
                tokio::time::Instant::now() < deadline,
                "no leader accepted the proposal"
            );
        }
    }

    /// Waits until all earlier incarnations are removed. A new one becomes a voter before that, during joint
    /// consensus.
    pub(crate) async fn settled(&self) {
        for node in self.nodes.values() {
            node.until("one member for each name", |node| {
                node.metrics().members.len() == self.members.len()
            })
            .await;
        }
    }

    pub(crate) async fn converged(&self, total: u64) {
        for (name, node) in &self.nodes {
            node.until(&format!("{name} has applied {total}"), |node| {
                node.total() == total
            })
            .await;
            node.counter.lock().check();
        }
    }

    pub(crate) async fn stop(mut self) {
        while let Some((_, node)) = self.nodes.pop_first() {
            node.stop().await;
        }
    }
}

/// Each node gets a random loopback address, so that other tests cannot take its port while it is stopped.
pub(crate) fn addresses(names: &[&str]) -> Vec<NodeAddress> {
    let of = |name: &&str| {
        let [b, c, ..] = getrandom::u32().unwrap().to_le_bytes();
        let listener =
            std::net::TcpListener::bind((std::net::Ipv4Addr::new(127, b, c, 2), 0)).unwrap();
        NodeAddress {
            name: (*name).to_owned(),
            address: listener.local_addr().unwrap().to_string(),
        }
    };
    names.iter().map(of).collect()
}

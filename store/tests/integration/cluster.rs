//! An in-process store cluster and admin clients.

use super::ca::TestCa;
use leasehold_proto::v1;
use leasehold_proto_grpc::forward::{Credential, Forwarded, StoreChannel};
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::services::admin_client::AdminClient;
use leasehold_proto_grpc::tls::{ExpectedServer, Security, SecurityConfig, channel};
use leasehold_proto_grpc::unavailable::LEADER_METADATA;
use leasehold_store::{RestoreFrom, StartError, StoreConfig, StoreHandle, StoreProcess};
use leasehold_store_raft::rocks::DiskLimits;
use leasehold_store_raft::{NodeAddress, OnDamage, Timing};
use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::time::Duration;
use tempfile::TempDir;
use tonic::transport::Channel;
use tonic::{Code, Status};

/// Upper bound on any wait, even on a busy machine.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Cluster {
    pub(crate) nodes: Vec<NodeAddress>,
    pub(crate) dir: TempDir,
    pub(crate) ca: Option<TestCa>,
    restore: Option<RestoreFrom>,
    timing: Timing,
    /// Applies to nodes launched afterwards.
    pub(crate) keeps_history: bool,
    pub(crate) running: BTreeMap<String, StoreHandle>,
}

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

impl Cluster {
    pub(crate) async fn start(ca: Option<TestCa>) -> Self {
        Self::start_from(ca, None).await
    }

    /// Starts a cluster. With `restore`, it is restored from the export.
    pub(crate) async fn start_from(ca: Option<TestCa>, restore: Option<RestoreFrom>) -> Self {
        // Tests keep talking to the leader that they found, so a busy machine must not cause an election.
        Self::start_with(
            ca,
            restore,
            Timing {
                silence: Duration::from_secs(3),
                ..Timing::default()
            },
        )
        .await
    }

    pub(crate) async fn start_with(
        ca: Option<TestCa>,
        restore: Option<RestoreFrom>,
        timing: Timing,
    ) -> Self {
        let names = ["s1", "s2", "s3"];
        let dir = tempfile::tempdir().unwrap();
        let nodes = addresses(&names);
        let mut cluster = Self {
            nodes,
            dir,
            ca,
            restore,
            timing,
            keeps_history: false,
            running: BTreeMap::new(),
        };
        for name in names {
            cluster.launch(name).await;
        }
        cluster.leader().await;
        cluster
    }

    pub(crate) fn config(&self, name: &str) -> StoreConfig {
        let own = self.nodes.iter().find(|n| n.name == name).unwrap();
        let small = 4 << 20;
        StoreConfig {
            backup: None,
            witness: None,
            dns_keys: None,
            hooks: Vec::new(),
            lookups: None,
            proxy_token_name: None,
            shared_settings: None,
            bootstrap: true,
            bootstrap_until_unix_secs: None,
            cluster: "berlin".into(),
            name: name.into(),
            data_dir: self.dir.path().join(name),
            listen: own.address.parse().unwrap(),
            advertise: own.address.clone(),
            nodes: self.nodes.clone(),
            security: match &self.ca {
                Some(ca) => SecurityConfig::Tls(ca.issue("berlin", Role::Store, name)),
                None => SecurityConfig::InsecureLoopback,
            },
            timing: self.timing,
            on_damage: OnDamage::Refuse,
            limits: DiskLimits {
                log_buffer_bytes: small,
                state_buffer_bytes: small,
                block_cache_bytes: small,
            },
            history: self
                .keeps_history
                .then(|| leasehold_store::history::HistoryConfig {
                    dir: self.dir.path().join(name).join("history"),
                    keep: Duration::from_secs(3600),
                    lines: None,
                }),
            restore: self.restore.clone(),
        }
    }

    /// Starts a node, waiting while an earlier one in this process still holds its address or databases.
    pub(crate) async fn launch(&mut self, name: &str) {
        let mut tries = 0;
        let running = loop {
            match StoreProcess::start(self.config(name)).await {
                Ok(running) => break running,
                Err(StartError::Listen { .. } | StartError::Raft(_)) if tries < 1000 => {
                    tries += 1;
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Err(error) => panic!("{name}: {error}"),
            }
        };
        self.running.insert(name.to_owned(), running);
    }

    /// Stops a node without transferring leadership, as in a crash.
    pub(crate) async fn kill(&mut self, name: &str) {
        self.running.remove(name).unwrap().shutdown().await;
    }

    /// Waits for a leader and returns its name.
    pub(crate) async fn leader(&self) -> String {
        let current = || {
            let leaders = self
                .running
                .iter()
                .filter(|(_, node)| *node.leading().borrow());
            // A former leader may not know yet that it was deposed.
            leaders
                .max_by_key(|(_, node)| node.metrics().borrow().term)
                .map(|(name, _)| name.clone())
        };
        wait_for("a leader", current).await
    }

    pub(crate) fn address(&self, name: &str) -> String {
        self.nodes
            .iter()
            .find(|n| n.name == name)
            .unwrap()
            .address
            .clone()
    }

    pub(crate) fn security(&self, role: Role, name: &str) -> Security {
        self.ca
            .as_ref()
            .map_or(Security::InsecureLoopback, |a| a.security(role, name))
    }

    pub(crate) fn channel(&self, node: &str, role: Role, name: &str) -> Channel {
        let expected = ExpectedServer::store("berlin", node);
        channel(&self.address(node), &self.security(role, name), expected).unwrap()
    }

    /// A channel on which a peer with the role `by` calls on behalf of `caller`.
    pub(crate) fn forward(&self, node: &str, by: Role, caller: &Credential) -> StoreChannel {
        let client = Forwarded {
            credential: caller.clone(),
            address: "[::1]:9".parse().unwrap(),
        };
        StoreChannel::new(self.channel(node, by, "gateway"), (&client).into())
    }

    pub(crate) fn admin_at(&self, node: &str) -> AdminClient<Channel> {
        AdminClient::new(self.channel(node, Role::Admin, "root"))
            .max_decoding_message_size(64 << 20)
    }

    /// Calls the leader, retrying while there is none.
    pub(crate) async fn admin<T>(
        &self,
        call: impl AsyncFn(AdminClient<Channel>) -> Result<tonic::Response<T>, Status>,
    ) -> T {
        for _ in 0..1000 {
            let leader = self.leader().await;
            match call(self.admin_at(&leader)).await {
                Ok(response) => return response.into_inner(),
                Err(status)
                    if matches!(status.code(), Code::Unavailable | Code::FailedPrecondition) =>
                {
                    tokio::time::sleep(Duration::from_millis(10)).await;
                }
                Err(status) => panic!("{status}"),
            }
        }
        panic!("no leader responded")
    }

    pub(crate) async fn apply_network(&self, network: v1::Network) -> u64 {
        let request = v1::ApplyNetworkRequest {
            network: Some(network),
            ..Default::default()
        };
        self.admin(async |mut admin| admin.apply_network(request.clone()).await)
            .await
            .version
    }

    pub(crate) async fn leases(&self, request: v1::ListLeasesRequest) -> Vec<v1::LeaseInfo> {
        self.admin(async |mut admin| {
            let mut stream = admin.list_leases(request.clone()).await?.into_inner();
            let mut leases = Vec::new();
            while let Some(lease) = stream.message().await? {
                leases.push(lease);
            }
            Ok(tonic::Response::new(leases))
        })
        .await
    }

    pub(crate) async fn stop(mut self) {
        while let Some((_, node)) = self.running.pop_first() {
            node.shutdown().await;
        }
    }
}

pub(crate) fn redirect_address(status: &Status) -> Option<String> {
    status
        .metadata()
        .get(LEADER_METADATA)?
        .to_str()
        .ok()
        .map(str::to_owned)
}

pub(crate) fn address_bytes(text: &str) -> Vec<u8> {
    text.parse::<Ipv6Addr>().unwrap().octets().to_vec()
}

/// One link, one pool of 4096 addresses in ranges of 256, and one pair of frontends.
pub(crate) fn network() -> v1::Network {
    v1::Network {
        links: vec![v1::Link {
            name: "lan".into(),
            prefixes: vec![v1::Prefix {
                address: address_bytes("2001:db8::"),
                length_bits: 64,
            }],
            ..Default::default()
        }],
        pools: vec![v1::Pool {
            name: "pool".into(),
            link: "lan".into(),
            kind: v1::IaKind::Na.into(),
            first: address_bytes("2001:db8::"),
            last: address_bytes("2001:db8::fff"),
            length_bits: 128,
            range_bits: Some(8),
            ..Default::default()
        }],
        relationships: vec![v1::Relationship {
            name: "pair".into(),
            primary: "fe-a".into(),
            secondary: "fe-b".into(),
            pools: vec!["pool".into()],
            ..Default::default()
        }],
        ..Default::default()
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

//! The network between test nodes, with fault injection.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use leasehold_store_raft::{ConnectError, Connector, NodeAddress};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::sync::watch;
use tonic::transport::Endpoint;

/// The names of the calling and the called node.
type Route = (String, String);

/// The connections between nodes, each of which can be cut.
#[derive(Clone, Default)]
pub(crate) struct TestNetwork {
    cut: Arc<watch::Sender<BTreeSet<Route>>>,
    /// Bytes after which a connection breaks, by the name of the called node.
    limits: Arc<Mutex<BTreeMap<String, u64>>>,
    /// The node to which connections are slow.
    slow: Arc<Mutex<Option<String>>>,
    /// How many connections broke at their limit.
    exhausted: Arc<AtomicU64>,
    /// How many connections were attempted.
    dialled: Arc<AtomicU64>,
}

impl TestNetwork {
    /// Partitions two nodes from each other and breaks their connections.
    pub(crate) fn cut(&self, one: &str, other: &str) {
        self.cut.send_modify(|cut| {
            cut.insert((one.to_owned(), other.to_owned()));
            cut.insert((other.to_owned(), one.to_owned()));
        });
    }

    /// Removes all partitions.
    pub(crate) fn heal(&self) {
        self.cut.send_modify(BTreeSet::clear);
    }

    /// Each new connection to this node breaks after this many bytes.
    pub(crate) fn limit(&self, to: &str, bytes: u64) {
        self.limits.lock().unwrap().insert(to.to_owned(), bytes);
    }

    /// Limits each connection to this node to about 400 kB/s, or lifts that limit.
    pub(crate) fn set_slow(&self, to: Option<&str>) {
        *self.slow.lock().unwrap() = to.map(str::to_owned);
    }

    pub(crate) fn exhausted(&self) -> u64 {
        self.exhausted.load(Ordering::Relaxed)
    }

    pub(crate) fn dialled(&self) -> u64 {
        self.dialled.load(Ordering::Relaxed)
    }

    pub(crate) fn connector(&self, from: &str) -> Connector {
        let network = self.clone();
        let from = from.to_owned();
        Arc::new(move |node: &NodeAddress| {
            let endpoint =
                Endpoint::from_shared(format!("http://{}", node.address)).map_err(|error| {
                    ConnectError {
                        node: node.clone(),
                        detail: error.to_string(),
                    }
                })?;

            let network = network.clone();
            let address = node.address.clone();
            let route = (from.clone(), node.name.clone());
            let connect = tower::service_fn(move |_| {
                network.dialled.fetch_add(1, Ordering::Relaxed);
                let mut cut = network.cut.subscribe();
                let address = address.clone();
                let route = route.clone();
                let limit = network
                    .limits
                    .lock()
                    .unwrap()
                    .get(&route.1)
                    .copied()
                    .unwrap_or(u64::MAX);
                let exhausted = Arc::clone(&network.exhausted);
                let slow = Arc::clone(&network.slow);

                async move {
                    if cut.borrow().contains(&route) {
                        return Err(std::io::Error::from(std::io::ErrorKind::HostUnreachable));
                    }

                    let mut far = TcpStream::connect(&address).await?;
                    far.set_nodelay(true)?;
                    let (near, middle) = tokio::io::duplex(1 << 16);
                    tokio::spawn(async move {
                        let (sent, mut responses) = tokio::io::split(middle);
                        let mut sent = sent.take(limit);
                        let (mut from_far, mut to_far) = far.split();

                        let forward = async {
                            let mut buffer = [0; 8192];
                            while let Ok(length @ 1..) = sent.read(&mut buffer).await
                                && to_far.write_all(&buffer[..length]).await.is_ok()
                            {
                                if slow.lock().unwrap().as_ref() == Some(&route.1) {
                                    tokio::time::sleep(Duration::from_nanos(2_500 * length as u64))
                                        .await;
                                }
                            }
                        };
                        tokio::select! {
                            () = forward => {}
                            _ = tokio::io::copy(&mut from_far, &mut responses) => {}
                            _ = cut.wait_for(|cut| cut.contains(&route)) => {}
                        }
                        exhausted.fetch_add(u64::from(sent.limit() == 0), Ordering::Relaxed);
                    });
                    Ok(TokioIo::new(near))
                }
            });
            Ok(endpoint
                .connect_timeout(Duration::from_secs(1))
                .connect_with_connector_lazy(connect))
        })
    }
}

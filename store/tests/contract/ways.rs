//! The network between the nodes of a test, and its faults.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use hyper_util::rt::TokioIo;
use leasehold_store::raft::{ConnectError, Connector, NodeAddress};
use tokio::io::AsyncReadExt;
use tokio::net::TcpStream;
use tokio::sync::watch;
use tonic::transport::Endpoint;

/// The names of the node that calls and of the one that is called.
type Way = (String, String);

/// The connections between nodes, each of which can be cut.
#[derive(Clone, Default)]
pub(crate) struct Ways {
    cut: Arc<watch::Sender<BTreeSet<Way>>>,
    /// How many bytes a connection takes before it breaks, by the name of the called node.
    limits: Arc<Mutex<BTreeMap<String, u64>>>,
    /// How many connections broke at their limit.
    exhausted: Arc<AtomicU64>,
}

impl Ways {
    /// Cuts two nodes off from each other. Their connections break.
    pub(crate) fn cut(&self, one: &str, other: &str) {
        self.cut.send_modify(|cut| {
            cut.insert((one.to_owned(), other.to_owned()));
            cut.insert((other.to_owned(), one.to_owned()));
        });
    }

    /// Lets all nodes that were cut off reach each other again.
    pub(crate) fn mend(&self) {
        self.cut.send_modify(BTreeSet::clear);
    }

    /// Each new connection to this node breaks after this many bytes.
    pub(crate) fn limit(&self, to: &str, bytes: u64) {
        self.limits.lock().unwrap().insert(to.to_owned(), bytes);
    }

    pub(crate) fn exhausted(&self) -> u64 {
        self.exhausted.load(Ordering::Relaxed)
    }

    pub(crate) fn connector(&self, from: &str) -> Connector {
        let (ways, from) = (self.clone(), from.to_owned());
        Arc::new(move |node: &NodeAddress| {
            let endpoint = Endpoint::from_shared(format!("http://{}", node.address))
                .map_err(|error| ConnectError { node: node.clone(), detail: error.to_string() })?;
            let (ways, address) = (ways.clone(), node.address.clone());
            let way = (from.clone(), node.name.clone());
            let connect = tower::service_fn(move |_| {
                let (mut cut, address, way) = (ways.cut.subscribe(), address.clone(), way.clone());
                let limit = ways.limits.lock().unwrap().get(&way.1).copied().unwrap_or(u64::MAX);
                let exhausted = Arc::clone(&ways.exhausted);
                async move {
                    if cut.borrow().contains(&way) {
                        return Err(std::io::Error::from(std::io::ErrorKind::HostUnreachable));
                    }
                    let mut far = TcpStream::connect(&address).await?;
                    far.set_nodelay(true)?;
                    let (near, middle) = tokio::io::duplex(1 << 16);
                    tokio::spawn(async move {
                        let (sent, answers) = tokio::io::split(middle);
                        let mut middle = tokio::io::join(sent.take(limit), answers);
                        tokio::select! {
                            _ = tokio::io::copy_bidirectional(&mut middle, &mut far) => {}
                            _ = cut.wait_for(|cut| cut.contains(&way)) => {}
                        }
                        exhausted.fetch_add(u64::from(middle.reader().limit() == 0), Ordering::Relaxed);
                    });
                    Ok(TokioIo::new(near))
                }
            });
            Ok(endpoint.connect_timeout(Duration::from_secs(1)).connect_with_connector_lazy(connect))
        })
    }
}

//! Connects to the store nodes in order, without waiting for one whose machine is dead (as in RFC 8305 §5).
//!
//! Only connection attempts overlap. A request still goes to one node at a time, so it cannot take effect twice.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto_grpc::tls::{Connector, endpoint};
use parking_lot::Mutex;
use tokio::task::JoinSet;
use tonic::transport::Channel;
use tonic::{ConnectError, Status};

/// How long an attempt runs before the next one starts.
pub(crate) const HEAD_START: Duration = Duration::from_millis(100);
/// The same once a node has responded, so that calls over a slow link do not keep connecting to all nodes.
const LATER_HEAD_START: Duration = Duration::from_secs(1);

/// What a client and its clones have learned about the nodes.
#[derive(Clone, Debug, Default)]
pub(crate) struct DialHistory(Arc<Mutex<Results>>);

#[derive(Debug, Default)]
struct Results {
    has_connected: bool,
    /// Addresses whose last attempt has not ended, or was abandoned.
    silent: BTreeSet<String>,
}

impl DialHistory {
    pub(crate) fn silent_last(&self, mut addresses: Vec<String>) -> Vec<String> {
        let results = self.0.lock();
        addresses.sort_by_key(|address| results.silent.contains(address));
        addresses
    }
}

type Attempt = (String, Result<Channel, Status>);

/// One pass over a list of addresses.
pub(crate) struct Dialer {
    waiting: VecDeque<String>,
    running: JoinSet<Attempt>,
    connector: Connector,
    history: DialHistory,
}

impl Dialer {
    pub(crate) fn new(addresses: Vec<String>, connector: Connector, history: DialHistory) -> Self {
        Self {
            waiting: history.silent_last(addresses).into(),
            running: JoinSet::new(),
            connector,
            history,
        }
    }

    /// The next attempt to succeed or fail. Returns each address once.
    pub(crate) async fn next(&mut self) -> Option<Attempt> {
        let head_start = if self.history.0.lock().has_connected {
            LATER_HEAD_START
        } else {
            HEAD_START
        };

        let mut ended = self.running.try_join_next();
        while ended.is_none()
            && let Some(address) = self.waiting.pop_front()
        {
            self.start(address);
            ended = tokio::time::timeout(head_start, self.running.join_next())
                .await
                .unwrap_or_default();
        }
        if ended.is_none() {
            ended = self.running.join_next().await;
        }
        let (address, result) = ended?.ok()?;

        let mut results = self.history.0.lock();
        results.has_connected |= result.is_ok();
        results.silent.remove(&address);
        Some((address, result))
    }

    fn start(&mut self, address: String) {
        self.history.0.lock().silent.insert(address.clone());

        let connector = self.connector.clone();
        self.running.spawn(async move {
            let result = connect(&address, connector).await;
            (address, result)
        });
    }
}

/// Fails with the status that a call on a lazy channel would get.
pub(crate) async fn connect(address: &str, connector: Connector) -> Result<Channel, Status> {
    endpoint(address)
        .map_err(|error| Status::from_error(Box::new(ConnectError(error.into()))))?
        .connect_with_connector(connector)
        .await
        .map_err(|error| Status::from_error(error.into()))
}

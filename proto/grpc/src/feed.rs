//! Client for the store's `Leases` service. Fails over between nodes and resumes interrupted watches.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use parking_lot::Mutex;
use tokio::time::timeout;
use tonic::{Code, Status, Streaming};

use crate::connections::Connections;
use crate::forward::{OnBehalfOf, StoreChannel};
use crate::members;
use crate::services::leases_client::LeasesClient;
use crate::tls::{Security, TlsError};
use leasehold_proto::v1::watch_leases_request::From;
use leasehold_proto::v1::{LeasePiece, LeaseSelection, QueryLeasesRequest, WatchLeasesRequest};

/// How often a node sends a watch chunk, even if nothing has changed.
pub const CHUNK_INTERVAL: Duration = Duration::from_millis(500);
/// How long to wait for a node before trying the next one.
const NODE_TIMEOUT: Duration = Duration::from_millis(1500);
/// Timeout for each query chunk. Allows for the node building its index on the first query.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(20);
/// Maximum chunk size in bytes. Must fit one log entry's changes, including relay data.
pub const CHUNK_LEN_MAX: usize = 64 << 20;

#[derive(Debug, Clone)]
struct Node {
    address: String,
    client: LeasesClient<StoreChannel>,
}

/// A `Leases` client for a set of store nodes.
#[derive(Debug, Clone)]
pub struct Feed {
    nodes: Arc<Mutex<Vec<Node>>>,
    connections: Connections,
    caller: OnBehalfOf,
    /// Index of the node that last responded.
    last: Arc<AtomicUsize>,
}

#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeedError {
    /// The network has no such link or address.
    #[error("{0}")]
    NotConfigured(String),
    /// No reachable node retains changes that old.
    #[error("the store no longer has the changes since that position")]
    TooOld,
    /// The forwarded caller's credential has expired or was revoked.
    #[error("{0}")]
    Unauthenticated(String),
    /// Lists each node's error. A retry may succeed.
    #[error("no store node is available: {0}")]
    Unavailable(String),
}

impl Feed {
    /// Creates a client that connects lazily. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// Fails if an address is invalid.
    pub fn new(addresses: &[String], security: &Security) -> Result<Self, TlsError> {
        Self::over(addresses, Connections::new(security), OnBehalfOf::default())
    }

    /// Like [`Self::new`], with shared connections and for another caller.
    pub fn over(
        addresses: &[String],
        connections: Connections,
        caller: OnBehalfOf,
    ) -> Result<Self, TlsError> {
        let feed = Self {
            nodes: Arc::default(),
            connections,
            caller,
            last: Arc::default(),
        };

        let nodes = addresses
            .iter()
            .map(|address| feed.connect(address))
            .collect::<Result<_, _>>()?;
        Ok(Self {
            nodes: Arc::new(Mutex::new(nodes)),
            ..feed
        })
    }

    fn connect(&self, address: &str) -> Result<Node, TlsError> {
        let channel = StoreChannel::new(self.connections.get(address)?, self.caller.clone());
        Ok(Node {
            address: address.to_owned(),
            client: LeasesClient::new(channel).max_decoding_message_size(CHUNK_LEN_MAX),
        })
    }

    fn nodes(&self) -> Vec<Node> {
        self.nodes.lock().clone()
    }

    /// Adds the store nodes that this process has learned of. Returns whether any were new.
    fn add_learned(&self) -> bool {
        let mut learned = members::addresses(&[], &self.connections.security);
        let mut nodes = self.nodes.lock();
        learned.retain(|address| nodes.iter().all(|node| node.address != *address));
        nodes.extend(learned.iter().flat_map(|address| self.connect(address)));
        !learned.is_empty()
    }

    /// Returns the selected leases at a single revision. Falls back to a node without a leader only if no other
    /// responds, and then marks the first chunk as incomplete.
    pub async fn query(&self, selection: &LeaseSelection) -> Result<Chunks, FeedError> {
        let call = |stale| {
            self.first_chunk(CHUNK_TIMEOUT, move |mut node| {
                let request = QueryLeasesRequest {
                    selection: Some(selection.clone()),
                    stale,
                    with_info: false,
                };
                async move { node.query(request).await }
            })
        };

        let (first, rest) = match call(false).await {
            Err(FeedError::Unavailable(_)) => {
                let (mut first, rest) = call(true).await?;
                first.is_incomplete = true;
                (first, rest)
            }
            answer => answer?,
        };
        Ok(Chunks {
            first: Some(first),
            rest,
        })
    }

    /// Watches the selected leases for changes, starting now if `from` is `None`.
    #[must_use]
    pub fn watch(&self, selection: &LeaseSelection, from: Option<From>) -> Watch {
        Watch {
            feed: self.clone(),
            request: WatchLeasesRequest {
                selection: Some(selection.clone()),
                from,
                ..Default::default()
            },
            stream: None,
        }
    }

    /// Looks for new nodes only if all known ones fail, because that reads a file.
    async fn first_chunk<
        F: Future<Output = Result<tonic::Response<Streaming<LeasePiece>>, Status>>,
    >(
        &self,
        chunk_timeout: Duration,
        call: impl Fn(LeasesClient<StoreChannel>) -> F,
    ) -> Result<(LeasePiece, Streaming<LeasePiece>), FeedError> {
        match self.try_nodes(chunk_timeout, &call).await {
            Err(FeedError::Unavailable(_)) if self.add_learned() => {}
            result => return result,
        }
        self.try_nodes(chunk_timeout, &call).await
    }

    /// Tries each node once, starting with the one that last responded.
    async fn try_nodes<
        F: Future<Output = Result<tonic::Response<Streaming<LeasePiece>>, Status>>,
    >(
        &self,
        chunk_timeout: Duration,
        call: impl Fn(LeasesClient<StoreChannel>) -> F,
    ) -> Result<(LeasePiece, Streaming<LeasePiece>), FeedError> {
        let nodes = self.nodes();
        let first = self.last.load(Ordering::Relaxed);

        let mut errors = Vec::new();
        let mut is_too_old = false;
        for at in (first..first + nodes.len()).map(|at| at % nodes.len()) {
            let Node { address, client } = &nodes[at];
            let opened = async {
                let mut stream = timeout(NODE_TIMEOUT, call(client.clone()))
                    .await
                    .map_err(|_| timed_out())??
                    .into_inner();
                let chunk = timeout(chunk_timeout, stream.message())
                    .await
                    .map_err(|_| timed_out())??;
                Ok::<_, Status>((chunk.ok_or_else(timed_out)?, stream))
            };

            match opened.await {
                Ok(opened) => {
                    self.last.store(at, Ordering::Relaxed);
                    return Ok(opened);
                }
                Err(status) if status.code() == Code::NotFound => {
                    return Err(FeedError::NotConfigured(status.message().to_owned()));
                }
                Err(status) if status.code() == Code::Unauthenticated => {
                    return Err(FeedError::Unauthenticated(status.message().to_owned()));
                }
                Err(status) => {
                    is_too_old |= status.code() == Code::OutOfRange;
                    errors.push(format!("{address}: {}", status.message()));
                }
            }
        }

        Err(if is_too_old {
            FeedError::TooOld
        } else {
            FeedError::Unavailable(errors.join("; "))
        })
    }
}

fn timed_out() -> Status {
    Status::deadline_exceeded("timed out waiting for a response")
}

/// A streamed query response.
#[derive(Debug)]
pub struct Chunks {
    first: Option<LeasePiece>,
    rest: Streaming<LeasePiece>,
}

impl Chunks {
    /// Returns the next chunk, or `None` at the end.
    ///
    /// # Errors
    /// Fails if the stream is interrupted, which leaves the response incomplete.
    pub async fn next(&mut self) -> Result<Option<LeasePiece>, FeedError> {
        if self.first.is_some() {
            return Ok(self.first.take());
        }

        let chunk = timeout(CHUNK_TIMEOUT, self.rest.message())
            .await
            .unwrap_or_else(|_| Err(timed_out()));
        chunk.map_err(|status| FeedError::Unavailable(status.message().to_owned()))
    }
}

/// Delivers each change exactly once, in log order.
#[derive(Debug)]
pub struct Watch {
    feed: Feed,
    request: WatchLeasesRequest,
    stream: Option<Streaming<LeasePiece>>,
}

impl Watch {
    /// Asks for the `info` of each lease.
    #[must_use]
    pub fn with_info(mut self) -> Self {
        self.request.with_info = true;
        self
    }

    /// Requests each client's other leases along with its changes.
    #[must_use]
    pub fn with_whole_clients(mut self) -> Self {
        self.request.whole_clients = true;
        self
    }

    /// Returns the next chunk, which may be empty.
    ///
    /// # Errors
    /// Fails if no node can resume the watch. Retrying after [`FeedError::Unavailable`] loses no changes.
    pub async fn next(&mut self) -> Result<LeasePiece, FeedError> {
        let mut chunk = None;
        if let Some(stream) = &mut self.stream {
            chunk = timeout(NODE_TIMEOUT, stream.message())
                .await
                .ok()
                .and_then(Result::ok)
                .flatten();
            if chunk.is_none() {
                // The stream has failed or stalled, so resume on the next node.
                self.stream = None;
                self.feed.last.fetch_add(1, Ordering::Relaxed);
            }
        }

        let chunk = match chunk {
            Some(chunk) => chunk,
            None => {
                let call = |mut node: LeasesClient<StoreChannel>| {
                    let request = self.request.clone();
                    async move { node.watch(request).await }
                };
                let (chunk, stream) = self.feed.first_chunk(NODE_TIMEOUT, call).await?;
                self.stream = Some(stream);
                chunk
            }
        };

        // Keep the requested start time until the log reaches it.
        if !matches!(self.request.from, Some(From::SinceUnixMs(since)) if chunk.unix_ms < since) {
            self.request.from = chunk.revision.map(From::After);
        }
        Ok(chunk)
    }
}

//! The client of the store's `Leases` service. It asks one node after the other, and a watch goes on where it broke off.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use crate::tls::{ExpectedServer, Security, TlsError, connector, endpoint};
use crate::v1::leases_client::LeasesClient;
use crate::v1::watch_leases_request::From;
use crate::v1::{LeasePiece, LeaseSelection, QueryLeasesRequest, WatchLeasesRequest};

/// How often a node sends a piece of a watch, even if nothing changes.
pub const PIECE_EACH: Duration = Duration::from_millis(500);
/// A node that is silent for this long is left.
const SILENCE: Duration = Duration::from_millis(1500);
/// How long a piece of a query may take. A node builds its index for the first query that it gets.
const PIECE_TIMEOUT: Duration = Duration::from_secs(20);
/// Unread octets of one answer, and of all. The second is never reached, so slow readers hold up no other.
const STREAM_WINDOW: u32 = 1 << 19;
const CONNECTION_WINDOW: u32 = 1 << 30;
/// The longest piece, in octets: the changes of one log entry, with their relay data.
pub const PIECE_LEN_MAX: usize = 64 << 20;

/// The store's nodes.
#[derive(Debug, Clone)]
pub struct Feed {
    nodes: Arc<[(String, LeasesClient<Channel>)]>,
    /// The place of the node that answered last.
    last: Arc<AtomicUsize>,
}

/// Why no node answered.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum FeedError {
    /// The network has no such link or address.
    #[error("{0}")]
    NotConfigured(String),
    /// No node that answers remembers so far back.
    #[error("the store no longer has the changes since that position")]
    TooOld,
    /// Each node with its reason. It may work later.
    #[error("no store node is available: {0}")]
    Unavailable(String),
}

impl Feed {
    /// Connects at the first call. Must be called within a tokio runtime.
    ///
    /// # Errors
    /// An address cannot be read.
    pub fn new(addresses: &[String], security: &Security) -> Result<Self, TlsError> {
        let cluster = security.identity().map(|own| own.cluster().to_owned()).unwrap_or_default();
        let node = |address: &String| {
            let channel = endpoint(address)?
                .initial_stream_window_size(STREAM_WINDOW)
                .initial_connection_window_size(CONNECTION_WINDOW)
                .connect_with_connector_lazy(connector(security, ExpectedServer::any_store(cluster.clone())));
            Ok((address.clone(), LeasesClient::new(channel).max_decoding_message_size(PIECE_LEN_MAX)))
        };
        Ok(Self { nodes: addresses.iter().map(node).collect::<Result<_, TlsError>>()?, last: Arc::default() })
    }

    /// The selected leases at one revision. A node that hears no leader is asked only if no other answers.
    ///
    /// # Errors
    /// [`FeedError`].
    pub async fn query(&self, selection: &LeaseSelection) -> Result<Pieces, FeedError> {
        let ask = |stale| {
            self.first_piece(PIECE_TIMEOUT, move |mut node| {
                let request = QueryLeasesRequest { selection: Some(selection.clone()), stale };
                async move { node.query(request).await }
            })
        };
        let (first, rest) = match ask(false).await {
            Err(FeedError::Unavailable(_)) => ask(true).await?,
            answer => answer?,
        };
        Ok(Pieces { first: Some(first), rest })
    }

    /// The changes of the selected leases. `None`: from now on.
    #[must_use]
    pub fn watch(&self, selection: &LeaseSelection, from: Option<From>) -> Watch {
        Watch {
            feed: self.clone(),
            request: WatchLeasesRequest { selection: Some(selection.clone()), from },
            stream: None,
        }
    }

    /// Asks each node once, beginning with the one that answered last.
    async fn first_piece<F: Future<Output = Result<tonic::Response<Streaming<LeasePiece>>, Status>>>(
        &self,
        within: Duration,
        ask: impl Fn(LeasesClient<Channel>) -> F,
    ) -> Result<(LeasePiece, Streaming<LeasePiece>), FeedError> {
        let (mut problems, mut is_too_old) = (Vec::new(), false);
        let first = self.last.load(Ordering::Relaxed);
        for at in (first..first + self.nodes.len()).map(|at| at % self.nodes.len()) {
            let (address, node) = &self.nodes[at];
            let opened = async {
                let mut stream =
                    timeout(SILENCE, ask(node.clone())).await.map_err(|_| silent())??.into_inner();
                let piece = timeout(within, stream.message()).await.map_err(|_| silent())??;
                Ok::<_, Status>((piece.ok_or_else(silent)?, stream))
            };
            match opened.await {
                Ok(opened) => {
                    self.last.store(at, Ordering::Relaxed);
                    return Ok(opened);
                }
                Err(status) if status.code() == Code::NotFound => {
                    return Err(FeedError::NotConfigured(status.message().to_owned()));
                }
                Err(status) if status.code() == Code::Unimplemented => {
                    problems.push(format!("{address}: the node runs an older release; upgrade it"));
                }
                Err(status) => {
                    is_too_old |= status.code() == Code::OutOfRange;
                    problems.push(format!("{address}: {}", status.message()));
                }
            }
        }
        Err(if is_too_old { FeedError::TooOld } else { FeedError::Unavailable(problems.join("; ")) })
    }
}

fn silent() -> Status {
    Status::deadline_exceeded("timed out waiting for a response")
}

/// The answer to a query.
#[derive(Debug)]
pub struct Pieces {
    first: Option<LeasePiece>,
    rest: Streaming<LeasePiece>,
}

impl Pieces {
    /// The next piece; `None` after the last.
    ///
    /// # Errors
    /// The node broke off, so the answer is not complete.
    pub async fn next(&mut self) -> Result<Option<LeasePiece>, FeedError> {
        if self.first.is_some() {
            return Ok(self.first.take());
        }
        let piece = timeout(PIECE_TIMEOUT, self.rest.message()).await.unwrap_or_else(|_| Err(silent()));
        piece.map_err(|status| FeedError::Unavailable(status.message().to_owned()))
    }
}

/// Changes in the order of the log, each once.
#[derive(Debug)]
pub struct Watch {
    feed: Feed,
    request: WatchLeasesRequest,
    stream: Option<Streaming<LeasePiece>>,
}

impl Watch {
    /// The next piece, which may be empty.
    ///
    /// # Errors
    /// No node goes on now. After [`FeedError::Unavailable`], a later call may succeed and misses nothing.
    pub async fn next(&mut self) -> Result<LeasePiece, FeedError> {
        let mut piece = None;
        if let Some(stream) = &mut self.stream {
            piece = timeout(SILENCE, stream.message()).await.ok().and_then(Result::ok).flatten();
            if piece.is_none() {
                self.stream = None;
                self.feed.last.fetch_add(1, Ordering::Relaxed);
            }
        }
        let piece = match piece {
            Some(piece) => piece,
            None => {
                let ask = |mut node: LeasesClient<Channel>| {
                    let request = self.request.clone();
                    async move { node.watch(request).await }
                };
                let (piece, stream) = self.feed.first_piece(SILENCE, ask).await?;
                self.stream = Some(stream);
                piece
            }
        };
        // A moment that the log has not reached yet stays the beginning.
        if !matches!(self.request.from, Some(From::SinceUnixMs(since)) if piece.unix_ms < since) {
            self.request.from = piece.revision.map(From::After);
        }
        Ok(piece)
    }
}

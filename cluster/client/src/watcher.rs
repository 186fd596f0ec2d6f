//! Event and pool watches that resume on another store node after a failure.

use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto_grpc::forward::StoreChannel;
use leasehold_proto_grpc::services::admin_client::AdminClient;
use tokio::time::timeout;
use tonic::{Response, Status, Streaming};

use super::access::StoreAccess;
use super::error::AdminError;

/// Nodes send a chunk twice a second. After this long without one, the watch reconnects.
const IDLE_TIMEOUT: Duration = Duration::from_secs(3);

/// One message of a watch stream.
pub trait Chunk: Sized {
    /// A resume point.
    type Position: Copy;

    /// The position after this chunk.
    fn position(&self) -> Option<Self::Position>;

    /// Opens the stream.
    fn watch(
        store: AdminClient<StoreChannel>,
        after: Option<Self::Position>,
    ) -> impl Future<Output = Result<Response<Streaming<Self>>, Status>>;
}

impl Chunk for v1::EventPiece {
    type Position = v1::EventPosition;

    fn position(&self) -> Option<Self::Position> {
        self.position
    }

    async fn watch(
        mut store: AdminClient<StoreChannel>,
        after: Option<Self::Position>,
    ) -> Result<Response<Streaming<Self>>, Status> {
        store.watch_events(v1::WatchEventsRequest { after }).await
    }
}

impl Chunk for v1::PoolPiece {
    type Position = v1::Revision;

    fn position(&self) -> Option<Self::Position> {
        self.revision
    }

    async fn watch(
        mut store: AdminClient<StoreChannel>,
        after: Option<Self::Position>,
    ) -> Result<Response<Streaming<Self>>, Status> {
        store.watch_pools(v1::WatchPoolsRequest { after }).await
    }
}

/// A resumable watch.
pub struct Watcher<P: Chunk> {
    access: StoreAccess,
    after: Option<P::Position>,
    stream: Option<Streaming<P>>,
}

impl<P: Chunk> Watcher<P> {
    /// Connects lazily. If `after` is `None`, only new changes are streamed.
    #[must_use]
    pub fn new(access: &StoreAccess, after: Option<P::Position>) -> Self {
        Self {
            access: access.clone(),
            after,
            stream: None,
        }
    }

    /// Returns the next chunk, which may be empty.
    ///
    /// Fails like [`StoreAccess::call`]. If the store was unreachable or unavailable, calling again resumes without
    /// loss.
    pub async fn next(&mut self) -> Result<P, AdminError> {
        let chunk = match self.next_on_stream().await {
            Some(chunk) => chunk,
            None => self.reopen().await?,
        };
        self.after = chunk.position();
        Ok(chunk)
    }

    /// `None` if there is no stream, or if it has ended, failed or gone silent.
    async fn next_on_stream(&mut self) -> Option<P> {
        let stream = self.stream.as_mut()?;
        match timeout(IDLE_TIMEOUT, stream.message()).await {
            Ok(Ok(chunk)) => chunk,
            _ => None,
        }
    }

    /// Opens a new stream at the last position, and returns its first chunk.
    async fn reopen(&mut self) -> Result<P, AdminError> {
        self.stream = None;

        // The first chunk is read as part of the call, so that a node that sends nothing causes a failover.
        let after = self.after;
        let opened = self.access.call(async |store| {
            let timed_out = || Status::deadline_exceeded("timed out waiting for a response");
            let first = async {
                let mut stream = P::watch(store, after).await?.into_inner();
                let chunk = stream.message().await?.ok_or_else(timed_out)?;
                Ok::<_, Status>(Response::new((chunk, stream)))
            };
            timeout(IDLE_TIMEOUT, first)
                .await
                .map_err(|_| timed_out())?
        });
        let (chunk, stream) = opened.await?;

        self.stream = Some(stream);
        Ok(chunk)
    }
}

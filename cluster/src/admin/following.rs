//! Watches of events and pools that go on at another store node when one fails.

use std::time::Duration;

use leasehold_proto::v1;
use leasehold_proto::v1::admin_client::AdminClient;
use tokio::time::timeout;
use tonic::transport::Channel;
use tonic::{Response, Status, Streaming};

use super::connect::{AdminError, StoreAccess};

/// A node sends a piece twice a second. One that is silent for this long is left.
const SILENCE: Duration = Duration::from_secs(3);

/// A piece of a watch.
pub trait Piece: Sized {
    /// From where a watch goes on.
    type Position: Copy;

    /// Where this piece ends.
    fn position(&self) -> Option<Self::Position>;

    /// Makes the call.
    fn watch(
        store: AdminClient<Channel>,
        after: Option<Self::Position>,
    ) -> impl Future<Output = Result<Response<Streaming<Self>>, Status>>;
}

impl Piece for v1::EventPiece {
    type Position = v1::EventPosition;

    fn position(&self) -> Option<Self::Position> {
        self.position
    }

    async fn watch(
        mut store: AdminClient<Channel>,
        after: Option<Self::Position>,
    ) -> Result<Response<Streaming<Self>>, Status> {
        store.watch_events(v1::WatchEventsRequest { after }).await
    }
}

impl Piece for v1::PoolPiece {
    type Position = v1::Revision;

    fn position(&self) -> Option<Self::Position> {
        self.revision
    }

    async fn watch(
        mut store: AdminClient<Channel>,
        after: Option<Self::Position>,
    ) -> Result<Response<Streaming<Self>>, Status> {
        store.watch_pools(v1::WatchPoolsRequest { after }).await
    }
}

/// A watch, and how far it has come.
pub struct Following<P: Piece> {
    access: StoreAccess,
    after: Option<P::Position>,
    stream: Option<Streaming<P>>,
}

impl<P: Piece> Following<P> {
    /// Connects at the first piece. `None`: from now on.
    #[must_use]
    pub fn new(access: &StoreAccess, after: Option<P::Position>) -> Self {
        Self { access: access.clone(), after, stream: None }
    }

    /// The next piece, which may be empty.
    ///
    /// # Errors
    /// As [`StoreAccess::call`]. If no node was reached or able, a later call may succeed and misses nothing.
    pub async fn next(&mut self) -> Result<P, AdminError> {
        let mut piece = None;
        if let Some(stream) = &mut self.stream {
            piece = timeout(SILENCE, stream.message()).await.ok().and_then(Result::ok).flatten();
        }
        let piece = match piece {
            Some(piece) => piece,
            None => {
                self.stream = None;
                let after = self.after;
                let opened = self.access.call(async |store| {
                    let silent = || Status::deadline_exceeded("timed out waiting for a response");
                    let first = async {
                        let mut stream = P::watch(store, after).await?.into_inner();
                        let piece = stream.message().await?.ok_or_else(silent)?;
                        Ok::<_, Status>(Response::new((piece, stream)))
                    };
                    timeout(SILENCE, first).await.map_err(|_| silent())?
                });
                let (piece, stream) = opened.await?;
                self.stream = Some(stream);
                piece
            }
        };
        self.after = piece.position();
        Ok(piece)
    }
}

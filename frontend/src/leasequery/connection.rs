//! A requestor's TCP connection, for Bulk and Active Leasequery.

use std::io;
use std::net::Ipv6Addr;
use std::sync::Arc;
use std::time::Duration;

use leasehold_frontend_core::codec::wire::status;
use leasehold_frontend_core::codec::{EncodeError, Writer};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::{sleep, timeout};

use super::answer::{Content, ResponseEncoder};
use super::query::Status;

/// Read and write timeout (RFC 5460 §5.6).
pub(super) const DATA_TIMEOUT: Duration = Duration::from_secs(300);

pub(super) const NO_STORE: Status = (
    status::QUERY_TERMINATED,
    "the lease store is unreachable; try another server",
);

pub(super) const NO_LINK: Status = (status::NOT_CONFIGURED, "no such link");

/// How long a requestor must be silent before its connection may be closed to admit another.
const IDLE_AFTER: Duration = Duration::from_millis(250);

/// Limits the number of connections, closing the longest idle one when necessary (RFC 5460 §7.4).
#[derive(Debug)]
pub(super) struct ConnectionLimit {
    free: Arc<Semaphore>,
    /// Idle connections queue here, and close when they get a permit.
    evictions: Semaphore,
}

impl ConnectionLimit {
    pub(super) fn new(connections: usize) -> Self {
        Self {
            free: Arc::new(Semaphore::new(connections)),
            evictions: Semaphore::new(0),
        }
    }

    /// Returns `None` if every connection is busy with a query.
    pub(super) async fn admit(&self) -> Option<OwnedSemaphorePermit> {
        // At the limit, one idle connection is asked to close.
        self.evictions
            .add_permits(usize::from(self.free.available_permits() == 0));
        let permit = timeout(2 * IDLE_AFTER, Arc::clone(&self.free).acquire_owned()).await;

        // Withdraw the request if no connection has taken it, or one would be closed needlessly
        // later.
        self.evictions.forget_permits(1);
        permit.ok()?.ok()
    }

    /// Waits for input from a requestor. Fails if its connection is evicted first.
    pub(super) async fn while_idle<T>(&self, input: impl Future<Output = T>) -> io::Result<T> {
        let eviction = async {
            sleep(IDLE_AFTER).await;
            self.evictions.acquire().await
        };
        tokio::select! {
            biased;
            input = input => Ok(input),
            Ok(permit) = eviction => {
                permit.forget();
                Err(io::Error::other("idle while all `connections` were in use"))
            }
        }
    }
}

pub(super) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

/// A connection with length-prefixed messages.
pub(super) struct Connection {
    pub(super) stream: Box<dyn Stream>,
    pub(super) from: Ipv6Addr,
    pub(super) unsent: Vec<u8>,
}

impl Connection {
    pub(super) async fn read(&mut self, limit: &ConnectionLimit) -> io::Result<Vec<u8>> {
        let message = async {
            let mut message = vec![0; self.stream.read_u16().await?.into()];
            self.stream.read_exact(&mut message).await.map(|_| message)
        };
        timeout(DATA_TIMEOUT, limit.while_idle(message)).await??
    }

    pub(super) fn frame(
        &mut self,
        write: impl FnOnce(&mut Writer<'_>) -> Result<(), EncodeError>,
    ) -> io::Result<()> {
        let mut message = Vec::new();
        write(&mut Writer::new(&mut message, u16::MAX.into())).map_err(io::Error::other)?;

        let len = u16::try_from(message.len()).map_err(io::Error::other)?;
        self.unsent.extend(len.to_be_bytes());
        self.unsent.append(&mut message);
        Ok(())
    }

    /// Queues a message for the next [`Connection::flush`].
    pub(super) fn enqueue(
        &mut self,
        encoder: &ResponseEncoder<'_>,
        kind: u8,
        content: Content<'_>,
    ) -> io::Result<()> {
        self.frame(|out| encoder.write(kind, content, out))
    }

    /// Sends the queued messages. Fails if the requestor disconnects or reads nothing for `write_timeout`.
    pub(super) async fn flush(&mut self, write_timeout: Duration) -> io::Result<()> {
        let unsent = std::mem::take(&mut self.unsent);
        let mut rest = &unsent[..];
        while !rest.is_empty() {
            match timeout(write_timeout, self.stream.write(rest)).await?? {
                0 => return Err(io::ErrorKind::WriteZero.into()),
                len => rest = &rest[len..],
            }
        }
        timeout(write_timeout, self.stream.flush()).await?
    }

    /// Sends a message that contains only a status.
    pub(super) async fn send_status(
        &mut self,
        encoder: &ResponseEncoder<'_>,
        kind: u8,
        status: Status,
        unix_secs: u64,
    ) -> io::Result<()> {
        self.enqueue(
            encoder,
            kind,
            Content {
                status: Some(status),
                unix_secs,
                ..Content::default()
            },
        )?;
        self.flush(DATA_TIMEOUT).await
    }
}

/// The fallback base time, used when the store provides none.
pub(super) fn now_unix_secs() -> u64 {
    crate::io::clock::wall_time().as_secs()
}

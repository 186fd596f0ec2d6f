//! Active Leasequery: streams every change to the selected leases (LQ-13, LQ-14; RFC 7653 §8.4, §9.3).
//!
//! As in a bulk response, each message lists all of the client's leases on the link (RFC 7653 §3).
//!
//! A requestor resumes from a time in whole seconds. Changes are therefore buffered until their second has ended,
//! according to the log's timestamps, and the last one carries the next second as its base time. Any frontend can
//! resume from there without gaps or duplicates.
//!
//! Limitation: on shutdown the connection closes without the LEASEQUERY-DONE that RFC 7653 recommends.

use std::io;
use std::time::Duration;

use leasehold_frontend_core::codec::wire::{msg, status};
use leasehold_proto::v1::watch_leases_request::From;
use leasehold_proto::v1::{HeldLease, LeasePiece, LeaseSelection};
use leasehold_proto_grpc::feed::{FeedError, Watch};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep};

use super::answer::{Content, ResponseEncoder, clients};
use super::connection::{Connection, NO_LINK, NO_STORE, now_unix_secs};
use super::handler::{Handler, QueryOutcome};

/// This and [`SEND_TIMEOUT`] are from RFC 7653 §6.4.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const SEND_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the store may be unreachable before the requestor is referred to another server. Longer than an election.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_millis(100);
/// A second with more messages than this is flushed early.
const UNSENT_MAX: usize = 1 << 16;

async fn next_chunk(watch: &mut Watch) -> Result<LeasePiece, FeedError> {
    let started = Instant::now();
    loop {
        match watch.next().await {
            Err(FeedError::Unavailable(_)) if started.elapsed() < STORE_TIMEOUT => {
                sleep(RETRY_DELAY).await
            }
            // A node that has just started has no wall-clock time for its state.
            Ok(chunk)
                if chunk.unix_ms == 0
                    && chunk.leases.is_empty()
                    && started.elapsed() < STORE_TIMEOUT => {}
            other => return other,
        }
    }
}

/// The buffered changes of one second.
#[derive(Debug)]
pub(super) struct SecondBuffer {
    pub(super) unix_secs: u64,
    /// The leases of each message.
    pub(super) unsent: Vec<Vec<HeldLease>>,
}

impl SecondBuffer {
    /// Adds a chunk. Returns the previous changes if they are ready to send.
    pub(super) fn push(&mut self, chunk: LeasePiece) -> Option<Self> {
        let unix_secs = chunk.unix_ms / 1000;
        let should_flush = unix_secs != self.unix_secs || self.unsent.len() >= UNSENT_MAX;
        let mut flushed = None;
        if should_flush {
            let next = Self {
                unix_secs,
                unsent: Vec::new(),
            };
            flushed = Some(std::mem::replace(self, next));
        }

        self.unsent
            .extend(clients(&chunk.leases).map(<[_]>::to_vec));
        flushed.filter(|flushed| !flushed.unsent.is_empty())
    }
}

/// Streams changes until the connection should be closed.
pub(super) async fn stream(
    connection: &mut Connection,
    encoder: &ResponseEncoder<'_>,
    selection: &LeaseSelection,
    handler: &Handler,
) -> io::Result<()> {
    let start_secs = encoder.query.start_unix_secs;
    let mut watch = handler
        .feed
        .watch(
            selection,
            start_secs.map(|secs| From::SinceUnixMs(secs * 1000)),
        )
        .with_whole_clients();
    let mut next = next_chunk(&mut watch).await;

    // If the store no longer has the changes since the start time, say so and stream from the present.
    let mut missing = None;
    if next == Err(FeedError::TooOld) {
        watch = handler.feed.watch(selection, None).with_whole_clients();
        next = next_chunk(&mut watch).await;
        missing = Some((
            status::DATA_MISSING,
            "use bulk leasequery for earlier changes",
        ));
    }

    let mut chunk = match next {
        Ok(chunk) => chunk,
        Err(FeedError::NotConfigured(_)) => {
            return connection
                .send_status(encoder, msg::LEASEQUERY_REPLY, NO_LINK, now_unix_secs())
                .await;
        }
        Err(error) => {
            handler.count(QueryOutcome::NoStore, connection.from, error);
            return connection
                .send_status(
                    encoder,
                    msg::LEASEQUERY_REPLY,
                    NO_STORE,
                    start_secs.unwrap_or_else(now_unix_secs),
                )
                .await;
        }
    };

    handler.count(QueryOutcome::Answered, connection.from, "");
    let mut second = SecondBuffer {
        unix_secs: chunk.unix_ms / 1000,
        unsent: Vec::new(),
    };
    connection.enqueue(
        encoder,
        msg::LEASEQUERY_REPLY,
        Content {
            status: missing,
            unix_secs: second.unix_secs,
            ..Content::default()
        },
    )?;

    let mut is_catching_up = start_secs.is_some() && missing.is_none();
    let mut sent_at = Instant::now();
    // The second in which the watch first reached the store's latest change.
    let mut present_secs = None;
    loop {
        present_secs = present_secs.or(chunk.is_latest.then_some(chunk.unix_ms / 1000));
        if let Some(flushed) = second.push(chunk) {
            enqueue_second(connection, encoder, &flushed, second.unix_secs)?;
            sent_at = Instant::now();
        }

        // Catching up is complete once every change up to that point has left the buffer.
        let is_caught_up = is_catching_up
            && present_secs
                .is_some_and(|present| second.unsent.is_empty() || present < second.unix_secs);
        if is_caught_up || sent_at.elapsed() >= IDLE_TIMEOUT {
            let status = is_caught_up.then_some((status::CATCH_UP_COMPLETE, ""));
            connection.enqueue(
                encoder,
                msg::LEASEQUERY_DATA,
                Content {
                    status,
                    unix_secs: second.unix_secs,
                    ..Content::default()
                },
            )?;
            if is_caught_up {
                is_catching_up = false;
            }
            sent_at = Instant::now();
        }

        connection.flush(SEND_TIMEOUT).await?;
        chunk = tokio::select! {
            // The requestor closed the connection or sent unexpected data.
            _ = connection.stream.read_u8() => return Ok(()),
            next = next_chunk(&mut watch) => match next {
                Ok(chunk) => chunk,
                Err(error) => {
                    let is_slow = error == FeedError::TooOld;
                    let failure = if is_slow { (status::QUERY_TERMINATED, "changes were missed") } else { NO_STORE };
                    handler.count(QueryOutcome::NoStore, connection.from, error);
                    return connection.send_status(encoder, msg::LEASEQUERY_DONE, failure, second.unix_secs).await;
                }
            },
        };
    }
}

/// Queues the changes of one second. `next_unix_secs` is the second that is being buffered now.
fn enqueue_second(
    connection: &mut Connection,
    encoder: &ResponseEncoder<'_>,
    flushed: &SecondBuffer,
    next_unix_secs: u64,
) -> io::Result<()> {
    let mut all = flushed.unsent.iter().peekable();
    while let Some(client) = all.next() {
        // The last message lets the requestor resume from the next second, unless this one was flushed early.
        let unix_secs = if all.peek().is_some() {
            flushed.unix_secs
        } else {
            next_unix_secs.min(flushed.unix_secs + 1)
        };
        let content = Content {
            unix_secs,
            client,
            ..Content::default()
        };
        connection.enqueue(encoder, msg::LEASEQUERY_DATA, content)?;
    }
    Ok(())
}

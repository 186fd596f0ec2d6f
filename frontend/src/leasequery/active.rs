//! An active leasequery: every change of the selected leases (LQ-13, LQ-14). Source: RFC 7653 §8.4, §9.3.
//!
//! A requestor resumes by a time in whole seconds. So the changes of a second are sent together once it is over, by the
//! times in the log, and the last of them has the next second as its base time. From there any frontend goes on without a
//! gap or a double.
//!
//! Limitation: on shutdown the connection closes without the LEASEQUERY-DONE that RFC 7653 recommends.

use std::io;
use std::time::Duration;

use leasehold_proto::feed::{FeedError, Watch};
use leasehold_proto::v1::watch_leases_request::From;
use leasehold_proto::v1::{HeldLease, LeasePiece, LeaseSelection};
use tokio::io::AsyncReadExt;
use tokio::time::{Instant, sleep};

use super::answer::{Answers, Content, EPOCH_SECS, clients};
use super::tcp::{Connection, NO_LINK, NO_STORE};
use super::{Desk, Fate};
use crate::codec::wire::{msg, status};

/// Source of both: RFC 7653 §6.4.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
const SEND_TIMEOUT: Duration = Duration::from_secs(120);
/// How long the store may be out of reach before the requestor is sent to another server. An election takes less.
const STORE_TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);
/// If a second has more changes, they are sent before it is over.
const UNSENT_MAX: usize = 1 << 16;

async fn next_piece(watch: &mut Watch) -> Result<LeasePiece, FeedError> {
    let began = Instant::now();
    loop {
        match watch.next().await {
            Err(FeedError::Unavailable(_)) if began.elapsed() < STORE_TIMEOUT => sleep(RETRY_PAUSE).await,
            // A node that was started a moment ago does not know the time of day of its state.
            Ok(piece) if piece.unix_ms == 0 && piece.leases.is_empty() && began.elapsed() < STORE_TIMEOUT => {
            }
            other => return other,
        }
    }
}

/// The changes of the second that is not over yet.
#[derive(Debug)]
pub(super) struct Second {
    pub(super) unix_secs: u64,
    pub(super) unsent: Vec<HeldLease>,
}

impl Second {
    /// Takes a piece. Returns the changes that are to be sent now, and their second.
    pub(super) fn take(&mut self, piece: LeasePiece) -> Option<Self> {
        let unix_secs = piece.unix_ms / 1000;
        let is_over = unix_secs != self.unix_secs || self.unsent.len() >= UNSENT_MAX;
        let over = is_over.then(|| std::mem::replace(self, Self { unix_secs, unsent: Vec::new() }));
        self.unsent.extend(piece.leases);
        over.filter(|over| !over.unsent.is_empty())
    }
}

/// The changes of each message. One message must not say two things of one lease, so the second one begins another.
pub(super) fn messages(changes: &[HeldLease]) -> impl Iterator<Item = &[HeldLease]> {
    clients(changes).flat_map(|mut rest| {
        std::iter::from_fn(move || {
            let is_repeated =
                |at: &usize| rest[..*at].iter().any(|earlier| earlier.prefix == rest[*at].prefix);
            let len = (0..rest.len()).find(is_repeated).unwrap_or(rest.len());
            rest.split_off(..len).filter(|message| !message.is_empty())
        })
    })
}

/// Returns when the stream has ended, and the connection is to be closed.
pub(super) async fn stream(
    connection: &mut Connection,
    answers: &Answers<'_>,
    selection: &LeaseSelection,
    desk: &Desk,
) -> io::Result<()> {
    let start_secs = answers.query.times[0].map(|secs| u64::from(secs) + EPOCH_SECS);
    let mut watch = desk.feed.watch(selection, start_secs.map(|secs| From::SinceUnixMs(secs * 1000)));
    let (mut next, mut missing) = (next_piece(&mut watch).await, None);
    if next == Err(FeedError::TooOld) {
        watch = desk.feed.watch(selection, None);
        (next, missing) = (
            next_piece(&mut watch).await,
            Some((status::DATA_MISSING, "use bulk leasequery for earlier changes")),
        );
    }
    let mut piece = match next {
        Ok(piece) => piece,
        Err(FeedError::NotConfigured(_)) => {
            return connection.tell(answers, msg::LEASEQUERY_REPLY, NO_LINK, super::unix_secs()).await;
        }
        Err(error) => {
            desk.count(Fate::NoStore, connection.from, error);
            return connection
                .tell(answers, msg::LEASEQUERY_REPLY, NO_STORE, start_secs.unwrap_or_else(super::unix_secs))
                .await;
        }
    };
    desk.count(Fate::Answered, connection.from, "");
    let mut second = Second { unix_secs: piece.unix_ms / 1000, unsent: Vec::new() };
    connection.put(
        answers,
        msg::LEASEQUERY_REPLY,
        Content { status: missing, unix_secs: second.unix_secs, ..Content::default() },
    )?;
    let (mut is_catching_up, mut sent_at) = (start_secs.is_some() && missing.is_none(), Instant::now());
    let mut present_secs = None;
    loop {
        present_secs = present_secs.or(piece.is_latest.then_some(piece.unix_ms / 1000));
        if let Some(over) = second.take(piece) {
            let mut all = messages(&over.unsent).peekable();
            while let Some(client) = all.next() {
                let unix_secs = if all.peek().is_some() {
                    over.unix_secs
                } else {
                    second.unix_secs.min(over.unix_secs + 1)
                };
                connection.put(
                    answers,
                    msg::LEASEQUERY_DATA,
                    Content { unix_secs, client, ..Content::default() },
                )?;
            }
            sent_at = Instant::now();
        }
        let is_caught_up = is_catching_up
            && present_secs.is_some_and(|present| second.unsent.is_empty() || present < second.unix_secs);
        if is_caught_up || sent_at.elapsed() >= IDLE_TIMEOUT {
            let status = is_caught_up.then_some((status::CATCH_UP_COMPLETE, ""));
            connection.put(
                answers,
                msg::LEASEQUERY_DATA,
                Content { status, unix_secs: second.unix_secs, ..Content::default() },
            )?;
            (is_catching_up, sent_at) = (is_catching_up && !is_caught_up, Instant::now());
        }
        connection.flush(SEND_TIMEOUT).await?;
        piece = tokio::select! {
            // The requestor has closed its end, or sends what it must not.
            _ = connection.stream.read_u8() => return Ok(()),
            next = next_piece(&mut watch) => match next {
                Ok(piece) => piece,
                Err(error) => {
                    let is_slow = error == FeedError::TooOld;
                    let why = if is_slow { (status::QUERY_TERMINATED, "changes were missed") } else { NO_STORE };
                    desk.count(Fate::NoStore, connection.from, error);
                    return connection.tell(answers, msg::LEASEQUERY_DONE, why, second.unix_secs).await;
                }
            },
        };
    }
}

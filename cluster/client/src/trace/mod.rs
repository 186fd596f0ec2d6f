//! Follows how the frontends handle one client's messages, in real time.
//!
//! If the stream breaks, the trace reconnects to the leader for the remaining time. Each event is a [`Line`], shown as
//! JSON or as a text block ([`text`]). Client-controlled data is hex or escaped.

pub mod text;
mod view;

#[cfg(test)]
mod tests;

use std::time::Duration;

use leasehold_common::exit::Failure;
use leasehold_proto::trace::TracedClient;
use leasehold_proto::v1;
use tokio::time::Instant;
use tonic::{Code, Streaming};

use crate::{AdminError, StoreAccess};
pub use view::Line;

/// How long the store may be without a leader before the trace is given up. An election takes a second or two.
const LEADERLESS_MAX: Duration = Duration::from_secs(30);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// Calls `on_line` for each line until `duration` has elapsed.
pub async fn each_line(
    access: &StoreAccess,
    client: Option<TracedClient>,
    duration: Duration,
    mut on_line: impl AsyncFnMut(&Line) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let client = client.as_ref().map(Into::into);
    let until = Instant::now() + duration;
    let mut broken_at: Option<Instant> = None;

    loop {
        let left = until.saturating_duration_since(Instant::now());
        let span_ms = u64::try_from(left.as_millis()).unwrap_or(u64::MAX);
        // Send the first request even with a zero duration, since the store validates it.
        if span_ms == 0 && broken_at.is_some() {
            return Ok(());
        }

        let request = v1::TraceRequest {
            client: client.clone(),
            span_ms,
        };
        let why = match access
            .call(async |mut store| store.trace(request.clone()).await)
            .await
        {
            Ok(stream) => match follow(stream, &mut on_line).await? {
                StreamEnd::Completed => return Ok(()),
                StreamEnd::Broken(why) => why,
            },
            Err(AdminError::Unreachable { .. } | AdminError::Unavailable { .. })
                if broken_at.is_some_and(|at| at.elapsed() < LEADERLESS_MAX) =>
            {
                tokio::time::sleep(RETRY_PAUSE).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };

        broken_at = Some(Instant::now());
        on_line(&Line::Interrupted { reason: why }).await?;
    }
}

enum StreamEnd {
    /// The requested duration has elapsed.
    Completed,
    /// The stream broke, and may be resumed on another node.
    Broken(String),
}

async fn follow(
    mut stream: Streaming<v1::TraceAnswer>,
    on_line: &mut impl AsyncFnMut(&Line) -> Result<(), Failure>,
) -> Result<StreamEnd, Failure> {
    loop {
        let response = match stream.message().await {
            Ok(Some(response)) => response,
            Ok(None) => return Ok(StreamEnd::Completed),
            Err(status)
                if matches!(
                    status.code(),
                    Code::Unavailable | Code::Unknown | Code::Cancelled
                ) =>
            {
                return Ok(StreamEnd::Broken(status.message().to_owned()));
            }
            Err(status) => return Err(Failure::other(status.message())),
        };

        if let Some(line) = Line::from_proto(&response) {
            on_line(&line).await?;
        }
    }
}

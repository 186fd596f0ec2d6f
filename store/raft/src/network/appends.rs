//! An append stream to another node: encodes requests, decodes responses and enforces the response timeout.

use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use futures::{FutureExt, Stream, StreamExt};
use leasehold_proto::v1;
use leasehold_proto::v1::raft_append_answer::Result as WireResult;
use openraft::raft::{AppendEntriesRequest, AppendError, AppendResult};
use parking_lot::Mutex;
use prost::Message;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;

use super::compression;
use super::scaling::TimeoutScaler;
use crate::codec;
use crate::types::Types;

/// The stream is abandoned if requests are in flight and no response arrives within this time, plus the time needed
/// to transmit them.
pub(crate) const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Minimum supported bandwidth, in bytes per second. At 1 Mbit/s, an 8 MiB network configuration takes about a
/// minute.
const MIN_BANDWIDTH: u64 = 1_000_000 / 8;

/// A stream's requests that are awaiting a response.
#[derive(Debug, Default)]
pub(crate) struct InFlight {
    /// Size of each request in bytes, oldest first.
    sizes: Mutex<VecDeque<u64>>,
}

impl InFlight {
    /// Returns the next response, or `None` at the end of the stream. The timeout runs only while a request is in
    /// flight, since a stream may be idle for a long time.
    pub(crate) async fn next_response<A>(
        &self,
        responses: &mut (impl Stream<Item = Result<A, Status>> + Unpin),
        limit: Duration,
    ) -> Option<Result<A, Status>> {
        let mut was_pending = self.has_pending();
        loop {
            match tokio::time::timeout(limit + self.transmit_time(), responses.next()).await {
                Ok(response) => {
                    let response = response?;
                    self.sizes.lock().pop_front();
                    return Some(response);
                }
                Err(_) if was_pending => {
                    return Some(Err(Status::deadline_exceeded(
                        "no response to an append request",
                    )));
                }
                // A request may have been sent at any point during the wait, so restart the timeout.
                Err(_) => was_pending = self.has_pending(),
            }
        }
    }

    fn sent(&self, bytes: usize) {
        self.sizes.lock().push_back(bytes as u64);
    }

    fn has_pending(&self) -> bool {
        !self.sizes.lock().is_empty()
    }

    /// Time needed to transmit the in-flight requests at the minimum bandwidth.
    fn transmit_time(&self) -> Duration {
        let bytes: u64 = self.sizes.lock().iter().sum();
        Duration::from_millis(bytes.saturating_mul(1000) / MIN_BANDWIDTH)
    }
}

/// Polls `requests` from a task, one item ahead. A stalled connection could stop polling in the middle of a log read,
/// and openraft waits for that read before it purges the log or restarts replication.
fn read_in_task<T: Send + 'static>(
    mut requests: impl Stream<Item = T> + Send + Unpin + 'static,
) -> ReceiverStream<T> {
    let (sender, receiver) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Ok(permit) = sender.reserve().await {
            let request = tokio::select! {
                request = requests.next() => request,
                () = sender.closed() => None,
            };
            let Some(request) = request else { return };
            permit.send(request);
        }
    });

    ReceiverStream::new(receiver)
}

pub(crate) fn encode(
    request: &AppendEntriesRequest<Types>,
    call: v1::RaftCall,
) -> v1::RaftAppendRequest {
    v1::RaftAppendRequest {
        call: Some(call),
        ballot: Some(codec::vote_to(&request.vote)),
        previous: request.prev_log_id.as_ref().map(codec::log_id_to),
        entries: request.entries.iter().map(codec::entry_to).collect(),
        commit: request.leader_commit.as_ref().map(codec::log_id_to),
        ..Default::default()
    }
}

/// Encodes requests. Each message carries the current disk latency, because a stream lasts as long as the leadership.
pub(crate) fn messages(
    requests: impl Stream<Item = AppendEntriesRequest<Types>> + Send + Unpin + 'static,
    call: v1::RaftCall,
    scaler: Arc<TimeoutScaler>,
    peer_format: impl Fn() -> u32,
    in_flight: Arc<InFlight>,
) -> impl Stream<Item = v1::RaftAppendRequest> {
    // The task starts on the first poll, so nothing is read for a node that is down.
    let requests = async { read_in_task(requests) }.flatten_stream().boxed();

    requests.map(move |request| {
        let call = v1::RaftCall {
            slowest_write_ms: scaler.slowest_ms(),
            ..call.clone()
        };
        let mut message = encode(&request, call);

        // No commit waits for entries that are committed already, and a node that keeps up gets none.
        let last = request.entries.last().map(|entry| entry.log_id);
        if last <= request.leader_commit && peer_format() >= compression::SINCE_FORMAT {
            compression::deflate_entries(&mut message);
        }
        in_flight.sent(message.encoded_len());
        message
    })
}

pub(crate) fn decode(response: v1::RaftAppendAnswer) -> Result<AppendResult<Types>, Status> {
    let invalid = |error: codec::CodecError| Status::internal(format!("invalid response: {error}"));
    match response
        .result
        .ok_or_else(|| Status::internal("empty response"))?
    {
        WireResult::Matched(matched) => Ok(Ok(matched.log_id.as_ref().map(codec::log_id_from))),
        WireResult::Conflict(id) => Ok(Err(AppendError::Conflict {
            log_id: codec::log_id_from(&id),
            hint: None,
        })),
        WireResult::Higher(ballot) => Ok(Err(AppendError::HigherVote(
            codec::vote_from(Some(&ballot)).map_err(invalid)?,
        ))),
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;

    use super::*;
    use crate::config::Timing;
    use crate::types::Vote;

    fn request() -> AppendEntriesRequest<Types> {
        AppendEntriesRequest {
            vote: Vote::new(3, 1),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        }
    }

    // Covers FO-913.
    #[tokio::test]
    async fn each_message_carries_the_current_disk_latency() {
        let scaler = Arc::new(TimeoutScaler::new(Timing::default()));
        let in_flight = Arc::new(InFlight::default());
        let requests = stream::iter([request(), request()]);
        let call = v1::RaftCall {
            from_name: "store-1".to_owned(),
            ..v1::RaftCall::default()
        };
        let mut sent = messages(
            requests,
            call,
            Arc::clone(&scaler),
            || 0,
            Arc::clone(&in_flight),
        );
        let latency_ms = |message: Option<v1::RaftAppendRequest>| {
            message.unwrap().call.unwrap().slowest_write_ms
        };
        assert_eq!(latency_ms(sent.next().await), 0);
        scaler.record_response("store-2", 300);
        assert_eq!(latency_ms(sent.next().await), 300);
        assert_eq!(in_flight.sizes.lock().len(), 2);
    }

    // Covers FO-913.
    #[tokio::test]
    async fn request_on_an_idle_stream_gets_the_full_timeout() {
        let limit = Duration::from_millis(400);
        let in_flight = InFlight::default();
        let (sender, receiver) = mpsc::channel::<Result<(), Status>>(1);
        let mut responses = ReceiverStream::new(receiver);
        let exchange = async {
            // The request is sent late in one wait, and answered early in the next.
            tokio::time::sleep(limit * 3 / 4).await;
            in_flight.sent(0);
            tokio::time::sleep(limit / 2).await;
            sender.send(Ok(())).await.unwrap();
        };
        let (response, ()) = tokio::join!(in_flight.next_response(&mut responses, limit), exchange);
        assert!(matches!(response, Some(Ok(()))), "{response:?}");
        // A missing response still times out.
        in_flight.sent(0);
        let response = in_flight.next_response(&mut responses, limit).await;
        assert!(matches!(response, Some(Err(_))), "{response:?}");
    }

    #[tokio::test]
    async fn a_log_read_completes_although_the_connection_has_stalled() {
        let (finished, has_finished) = tokio::sync::oneshot::channel();
        let read = stream::once(Box::pin(async {
            tokio::task::yield_now().await;
            finished.send(()).unwrap();
            request()
        }));
        let scaler = Arc::new(TimeoutScaler::new(Timing::default()));
        let mut sent = messages(read, v1::RaftCall::default(), scaler, || 0, Arc::default());

        // The connection asks for a message once, and then has no room for it.
        assert!(futures::poll!(sent.next()).is_pending());

        let outcome = tokio::time::timeout(Duration::from_secs(10), has_finished).await;
        assert_eq!(outcome, Ok(Ok(())));
    }

    #[tokio::test]
    async fn timeout_grows_with_entry_size() {
        let in_flight = InFlight::default();
        let (sender, receiver) = mpsc::channel::<Result<(), Status>>(1);
        let mut responses = ReceiverStream::new(receiver);
        in_flight.sent(usize::try_from(MIN_BANDWIDTH).unwrap());
        let exchange = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            sender.send(Ok(())).await.unwrap();
        };
        let (response, ()) = tokio::join!(
            in_flight.next_response(&mut responses, Duration::from_millis(10)),
            exchange
        );
        assert!(matches!(response, Some(Ok(()))), "{response:?}");
    }
}

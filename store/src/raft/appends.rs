//! One stream of appends to another node: what goes out, and how long an answer may take.
//!
//! Owns: the messages of a stream, the number that are not answered yet, and what an answer says. Does not know: how a
//! stream is opened (`calls`). Inputs: openraft's requests; the node's answers. Outputs: messages; the next answer, or
//! that none came. Invariant: the time limit for an answer counts only while a request is under way.

use std::collections::VecDeque;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use futures::{Stream, StreamExt};
use leasehold_proto::v1;
use leasehold_proto::v1::raft_append_answer::Result as AppendResult;
use openraft::raft::{AppendEntriesRequest, StreamAppendError, StreamAppendResult};
use prost::Message;
use tonic::Status;

use super::codec;
use super::peers::Peers;
use super::stretch::Stretch;
use super::types::Types;

/// If requests are under way and no answer comes within this time, the stream is given up. The time that it takes to
/// send the requests is added.
pub(crate) const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);
/// The slowest link that still carries every entry, in octets a second. Why 1 Mbit/s: a network configuration of 8 MiB
/// then takes about a minute.
const SLOWEST_LINK: u64 = 1_000_000 / 8;

/// The requests that one stream has sent and that are not answered yet.
#[derive(Debug, Default)]
pub(crate) struct Unanswered {
    /// The octets of each, in the order in which they are answered.
    sizes: Mutex<VecDeque<u64>>,
    /// The term of the last request.
    term: AtomicU64,
}

impl Unanswered {
    /// The next answer. `None` when the stream has ended. Silence counts only while a request is under way, since a
    /// stream may be idle for long before it sends one.
    pub(crate) async fn next_answer<A>(
        &self,
        answers: &mut (impl Stream<Item = Result<A, Status>> + Unpin),
        limit: Duration,
    ) -> Option<Result<A, Status>> {
        let mut is_waited_for = self.is_any();
        loop {
            match tokio::time::timeout(limit + self.sending(), answers.next()).await {
                Ok(answer) => {
                    let answer = answer?;
                    self.sizes().pop_front();
                    return Some(answer);
                }
                Err(_) if is_waited_for => {
                    return Some(Err(Status::deadline_exceeded("no response to an append request")));
                }
                // A request may have been sent at any moment of this wait. So the time limit starts again now.
                Err(_) => is_waited_for = self.is_any(),
            }
        }
    }

    fn sent(&self, octets: usize) {
        self.sizes().push_back(octets as u64);
    }

    fn is_any(&self) -> bool {
        !self.sizes().is_empty()
    }

    /// How long a slow link takes for the requests under way.
    fn sending(&self) -> Duration {
        let octets: u64 = self.sizes().iter().sum();
        Duration::from_millis(octets.saturating_mul(1000) / SLOWEST_LINK)
    }

    fn sizes(&self) -> MutexGuard<'_, VecDeque<u64>> {
        self.sizes.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The term in which the last request was made.
    pub(crate) fn term(&self) -> u64 {
        self.term.load(Ordering::Relaxed)
    }
}

/// Turns requests into messages. Each message has the disk's present speed, because a stream lives as long as its
/// leader.
pub(crate) fn messages(
    requests: impl Stream<Item = AppendEntriesRequest<Types>>,
    call: v1::RaftCall,
    stretch: Arc<Stretch>,
    heartbeat: bool,
    under_way: Arc<Unanswered>,
) -> impl Stream<Item = v1::RaftAppendRequest> {
    requests.map(move |request| {
        under_way.term.store(request.vote.leader_id.term, Ordering::Relaxed);
        let message = v1::RaftAppendRequest {
            call: Some(v1::RaftCall { slowest_write_ms: stretch.slowest_ms(), ..call.clone() }),
            ballot: Some(codec::vote_to(&request.vote)),
            previous: request.prev_log_id.as_ref().map(codec::log_id_to),
            entries: request.entries.iter().map(codec::entry_to).collect(),
            commit: request.leader_commit.as_ref().map(codec::log_id_to),
            heartbeat,
        };
        under_way.sent(message.encoded_len());
        message
    })
}

/// Turns an answer into openraft's form. The exception is a node that lacks entries which it had acknowledged: openraft
/// would take that for impossible, and stop this node, the leader.
pub(crate) fn result_of(
    answer: v1::RaftAppendAnswer,
    peers: &Peers,
    raft_id: u64,
    term: u64,
) -> Result<StreamAppendResult<Types>, Status> {
    let result = read(answer)?;
    match &result {
        Ok(matched) => peers.acknowledged(raft_id, term, matched.as_ref()),
        Err(StreamAppendError::Conflict(lacks)) if peers.went_back(raft_id, term, lacks) => {
            return Err(Status::data_loss(
                "the node is missing entries that it had acknowledged; its data directory may have been \
                 replaced with an older copy. Restart it with --rejoin",
            ));
        }
        Err(_) => {}
    }
    Ok(result)
}

fn read(answer: v1::RaftAppendAnswer) -> Result<StreamAppendResult<Types>, Status> {
    let wrong = |error: codec::CodecError| Status::internal(format!("invalid response: {error}"));
    match answer.result.ok_or_else(|| Status::internal("empty response"))? {
        AppendResult::Matched(matched) => Ok(Ok(matched.log_id.as_ref().map(codec::log_id_from))),
        AppendResult::Conflict(id) => Ok(Err(StreamAppendError::Conflict(codec::log_id_from(&id)))),
        AppendResult::Higher(ballot) => {
            Ok(Err(StreamAppendError::HigherVote(codec::vote_from(Some(&ballot)).map_err(wrong)?)))
        }
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use tokio::sync::mpsc;
    use tokio_stream::wrappers::ReceiverStream;

    use super::super::config::Timing;
    use super::super::types::Vote;
    use super::*;

    fn request() -> AppendEntriesRequest<Types> {
        AppendEntriesRequest {
            vote: Vote::new(3, 1),
            prev_log_id: None,
            entries: Vec::new(),
            leader_commit: None,
        }
    }

    #[tokio::test]
    async fn fo_913_each_message_of_a_stream_tells_the_pace_of_its_own_moment() {
        let stretch = Arc::new(Stretch::new(Timing::default()));
        let under_way = Arc::new(Unanswered::default());
        let requests = stream::iter([request(), request()]);
        let call = v1::RaftCall { from_name: "store-1".to_owned(), ..v1::RaftCall::default() };
        let mut sent = messages(requests, call, Arc::clone(&stretch), false, Arc::clone(&under_way));
        let told = |message: Option<v1::RaftAppendRequest>| message.unwrap().call.unwrap().slowest_write_ms;
        assert_eq!(told(sent.next().await), 0);
        stretch.answered("store-2", 300);
        assert_eq!(told(sent.next().await), 300);
        assert_eq!((under_way.sizes().len(), under_way.term()), (2, 3));
    }

    #[tokio::test]
    async fn fo_913_a_request_after_idle_time_has_the_whole_time_for_its_answer() {
        let limit = Duration::from_millis(400);
        let under_way = Unanswered::default();
        let (sender, receiver) = mpsc::channel::<Result<(), Status>>(1);
        let mut answers = ReceiverStream::new(receiver);
        let talk = async {
            // The request is sent late in one wait, and answered early in the next.
            tokio::time::sleep(limit * 3 / 4).await;
            under_way.sent(0);
            tokio::time::sleep(limit / 2).await;
            sender.send(Ok(())).await.unwrap();
        };
        let (answer, ()) = tokio::join!(under_way.next_answer(&mut answers, limit), talk);
        assert!(matches!(answer, Some(Ok(()))), "{answer:?}");
        // The wait for an answer that never comes ends, too.
        under_way.sent(0);
        let answer = under_way.next_answer(&mut answers, limit).await;
        assert!(matches!(answer, Some(Err(_))), "{answer:?}");
    }

    #[tokio::test]
    async fn a_large_entry_has_the_time_that_a_slow_link_needs_for_it() {
        let under_way = Unanswered::default();
        let (sender, receiver) = mpsc::channel::<Result<(), Status>>(1);
        let mut answers = ReceiverStream::new(receiver);
        under_way.sent(usize::try_from(SLOWEST_LINK).unwrap());
        let talk = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            sender.send(Ok(())).await.unwrap();
        };
        let (answer, ()) = tokio::join!(under_way.next_answer(&mut answers, Duration::from_millis(10)), talk);
        assert!(matches!(answer, Some(Ok(()))), "{answer:?}");
    }
}

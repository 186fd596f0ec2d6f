//! Commits changes to the stored answers, combining those that arrive during one commit.

use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, Outcome};
use tokio::sync::{mpsc, oneshot};

use crate::outbox::Outbox;

/// Keeps an entry from delaying lease updates.
const BATCH_MAX: usize = 256;

type Request = (v1::ChangeAnswers, oneshot::Sender<Vec<v1::HostResult>>);

pub(super) struct Committer(mpsc::Sender<Request>);

impl Committer {
    /// Returns the result for each new answer, or `None` if the change may have been lost.
    pub(super) async fn commit(&self, change: v1::ChangeAnswers) -> Option<Vec<v1::HostResult>> {
        let (reply, results) = oneshot::channel();
        self.0.send((change, reply)).await.ok()?;
        results.await.ok()
    }
}

/// Returns the future that does the work too.
pub(super) fn start(outbox: &Outbox) -> (Committer, impl Future<Output = ()>) {
    let (sender, mut receiver) = mpsc::channel::<Request>(BATCH_MAX);
    let committing = async move {
        let mut batch = Vec::new();
        while receiver.recv_many(&mut batch, BATCH_MAX).await > 0 {
            let mut command = v1::ChangeAnswers::default();
            let mut replies = Vec::new();
            for (change, reply) in batch.drain(..) {
                replies.push((reply, change.put.len()));
                command.remove.extend(change.remove);
                command.put.extend(change.put);
                command.stop_sessions.extend(change.stop_sessions);
            }

            if let Some(Outcome::Answers(results)) =
                outbox.propose(Command::ChangeAnswers(command)).await
            {
                let mut results = results.into_iter();
                for (reply, count) in replies {
                    reply.send(results.by_ref().take(count).collect()).ok();
                }
            }
        }
    };
    (Committer(sender), committing)
}

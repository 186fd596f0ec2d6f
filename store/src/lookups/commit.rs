//! Commits changes to the stored answers, combining those that arrive during one commit.

use leasehold_proto::v1;
use leasehold_store_core::machine::{Command, Outcome};
use tokio::sync::{mpsc, oneshot};

use crate::outbox::Outbox;

/// Keeps an entry from delaying lease updates.
const BATCH_MAX: usize = 256;

enum Change {
    Put(Box<v1::Host>),
    Remove(String),
}

pub(super) struct Committer(mpsc::Sender<(Change, oneshot::Sender<v1::HostResult>)>);

impl Committer {
    /// `None` if the change may have been lost.
    pub(super) async fn put(&self, host: v1::Host) -> Option<v1::HostResult> {
        self.commit(Change::Put(Box::new(host))).await
    }

    /// Returns false if the change may have been lost.
    pub(super) async fn remove(&self, name: &str) -> bool {
        self.commit(Change::Remove(name.to_owned())).await.is_some()
    }

    async fn commit(&self, change: Change) -> Option<v1::HostResult> {
        let (reply, result) = oneshot::channel();
        self.0.send((change, reply)).await.ok()?;
        result.await.ok()
    }
}

/// Returns the future that does the work too.
pub(super) fn start(outbox: &Outbox) -> (Committer, impl Future<Output = ()>) {
    let (sender, mut receiver) = mpsc::channel::<(_, oneshot::Sender<_>)>(BATCH_MAX);
    let committing = async move {
        let mut batch = Vec::new();
        while receiver.recv_many(&mut batch, BATCH_MAX).await > 0 {
            let (mut command, mut put, mut removed) =
                (v1::ChangeAnswers::default(), Vec::new(), Vec::new());
            for (change, reply) in batch.drain(..) {
                match change {
                    Change::Put(host) => {
                        command.put.push(*host);
                        put.push(reply);
                    }
                    Change::Remove(name) => {
                        command.remove.push(name);
                        removed.push(reply);
                    }
                }
            }
            if let Some(Outcome::Answers(results)) =
                outbox.propose(Command::ChangeAnswers(command)).await
            {
                let results = results
                    .into_iter()
                    .chain(std::iter::repeat_with(v1::HostResult::default));
                for (reply, result) in put.into_iter().chain(removed).zip(results) {
                    reply.send(result).ok();
                }
            }
        }
    };
    (Committer(sender), committing)
}

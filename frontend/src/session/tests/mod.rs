//! Harness for testing the session on loopback against a fake store.

mod delivery;
pub(crate) mod fake_store;
mod reconnect;
mod windows;

use std::time::Duration;

use leasehold_model::session::{FromStore, Hello, ToStore, Welcome};
use leasehold_proto::types::{ClusterId, Epoch, FrontendId, LogIndex, UpdateSeq};
use leasehold_proto_grpc::tls::Security;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;

use super::state::{SessionConfig, SessionState};
use super::{FromSession, Inbox, StoreSender, inbox, maintain};
use crate::io::Waker;
use fake_store::{Call, FakeStore};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(15);

/// Waits for a future, for at most [`TIMEOUT`].
pub(crate) async fn with_timeout<F: Future>(what: &str, future: F) -> F::Output {
    tokio::time::timeout(TIMEOUT, future)
        .await
        .unwrap_or_else(|_| panic!("timed out waiting for: {what}"))
}

/// A session under test, and the packet thread's end of its inbox.
struct TestSession {
    from_session: mpsc::Receiver<FromSession>,
    state: watch::Receiver<SessionState>,
    task: JoinHandle<()>,
}

fn start_session(stores: &[String]) -> TestSession {
    let (inbox, from_session): (Inbox, _) = inbox(Waker::new().unwrap());
    let (sender, state) = watch::channel(SessionState::Searching { problem: None });
    let config = SessionConfig {
        frontend: FrontendId::new("fe-a").unwrap(),
        cluster: "test".to_owned(),
        stores: stores.to_vec(),
        security: Security::InsecureLoopback,
        shared_settings: None,
        report: watch::channel(Default::default()).1,
    };
    TestSession {
        from_session,
        state,
        task: tokio::spawn(maintain(config, inbox, sender)),
    }
}

impl TestSession {
    async fn next(&mut self) -> FromSession {
        with_timeout("something from the session", self.from_session.recv())
            .await
            .expect("the session's task runs")
    }

    /// Waits for the next connection and returns its sender.
    async fn sender(&mut self) -> StoreSender {
        match self.next().await {
            FromSession::Connected(sender) => sender,
            other => panic!("not a connection: {other:?}"),
        }
    }

    async fn message(&mut self) -> FromStore {
        match self.next().await {
            FromSession::Message(message) => message,
            other => panic!("not a message: {other:?}"),
        }
    }

    /// Collects messages until the current connection ends.
    async fn until_disconnected(&mut self) -> Vec<FromStore> {
        let mut messages = Vec::new();
        loop {
            match self.next().await {
                FromSession::Message(message) => messages.push(message),
                FromSession::Network(_) => {}
                FromSession::Disconnected => return messages,
                FromSession::Connected(_) => panic!("connected twice"),
            }
        }
    }
}

fn hello() -> ToStore {
    ToStore::Hello(Hello {
        frontend: FrontendId::new("fe-a").unwrap(),
        resume_epoch: Epoch::NONE,
        resume_index: LogIndex(0),
        loaded: false,
        host: None,
        previous: None,
        predecessor: Default::default(),
    })
}

fn welcome(epoch: u64) -> FromStore {
    FromStore::Welcome(Welcome {
        cluster: ClusterId(1),
        epoch: Epoch(epoch),
        index: LogIndex(1),
        resumed: false,
        applied_sequence: UpdateSeq(0),
        network: None,
        supersedes: Epoch::NONE,
        draining: false,
        reconfigure_secret: None,
        reconfigure_commands: 0,
        hosts_follow: false,
        applied_nonce: 0,
    })
}

fn answer(log_index: u64) -> FromStore {
    FromStore::HeartbeatAck {
        log_index: LogIndex(log_index),
        successor_ended: false,
    }
}

/// Performs the Hello/Welcome handshake on the next connection.
async fn open(session: &mut TestSession, store: &mut FakeStore, epoch: u64) -> (StoreSender, Call) {
    let sender = session.sender().await;
    sender.send(hello()).unwrap();
    let mut call = store.call().await;
    assert_eq!(call.recv().await, Some(hello()));
    call.send(welcome(epoch)).await;
    assert_eq!(session.message().await, welcome(epoch));
    (sender, call)
}

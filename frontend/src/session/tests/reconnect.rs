//! Tests of reconnecting after an error, a timeout, an invalid message or a local close.

use std::sync::Arc;

use leasehold_model::session::{RefusalReason, Refused, SessionBatch};
use leasehold_proto::v1;

use super::*;

fn batch(sequence: u64) -> ToStore {
    ToStore::Batch(Arc::new(SessionBatch {
        epoch: Epoch(1),
        sequence: UpdateSeq(sequence),
        updates: Vec::new(),
        requests: Vec::new(),
        returned: Vec::new(),
        acked_index: LogIndex(0),
        closing: false,
        registrations: Vec::new(),
        fixed: Vec::new(),
        handover: None,
        nonce: 0,
        working_set_version: 0,
    }))
}

// Covers FO-906.
#[tokio::test]
async fn batch_can_be_resent_to_next_node_after_leader_fails() {
    let mut first = FakeStore::start().await;
    let mut second = FakeStore::start().await;
    let mut session = start_session(&[first.address.clone(), second.address.clone()]);

    let (sender, mut call) = open(&mut session, &mut first, 1).await;
    sender.send(batch(1)).unwrap();
    assert_eq!(call.recv().await, Some(batch(1)));

    call.fail().await;
    session.until_disconnected().await;

    let (sender, mut call) = open(&mut session, &mut second, 1).await;
    sender.send(batch(1)).unwrap();
    assert_eq!(call.recv().await, Some(batch(1)));
}

#[tokio::test]
async fn old_messages_do_not_reach_new_connection() {
    let mut store = FakeStore::start().await;
    let mut session = start_session(&[store.address.clone()]);
    let (sender, call) = open(&mut session, &mut store, 1).await;
    drop(call);
    // This fails if the disconnect has already been noticed.
    let _ = sender.send(batch(1));
    session.until_disconnected().await;
    let (_sender, mut call) = open(&mut session, &mut store, 1).await;
    _sender.send(batch(2)).unwrap();
    assert_eq!(call.recv().await, Some(batch(2)));
}

#[tokio::test]
async fn silent_store_times_out() {
    let mut silent = FakeStore::start().await;
    let mut other = FakeStore::start().await;
    let mut session = start_session(&[silent.address.clone(), other.address.clone()]);
    let (_sender, mut call) = open(&mut session, &mut silent, 1).await;

    // The connection is up and answers keepalives. Only the silence of the session shows that the node is dead.
    assert!(session.until_disconnected().await.is_empty());
    call.drain().await;
    open(&mut session, &mut other, 1).await;
    assert!(silent.is_quiet());
}

#[tokio::test]
async fn invalid_message_closes_connection() {
    let mut store = FakeStore::start().await;
    let mut session = start_session(&[store.address.clone()]);
    let (_sender, mut call) = open(&mut session, &mut store, 1).await;
    call.send_raw(v1::StoreMessage::default()).await;
    assert!(session.until_disconnected().await.is_empty());
    let problem = format!("{:?}", *session.state.borrow());
    call.drain().await;
    assert!(problem.contains("invalid message"), "{problem}");
    open(&mut session, &mut store, 2).await;
}

#[tokio::test]
async fn local_close_reconnects_to_same_node() {
    let mut store = FakeStore::start().await;
    let mut other = FakeStore::start().await;
    let mut session = start_session(&[store.address.clone(), other.address.clone()]);
    let (sender, mut call) = open(&mut session, &mut store, 1).await;

    drop(sender);
    assert!(session.until_disconnected().await.is_empty());
    call.drain().await;
    open(&mut session, &mut store, 2).await;
    assert!(other.is_quiet());
}

#[tokio::test]
async fn unknown_session_is_reopened_on_same_node() {
    let mut store = FakeStore::start().await;
    let mut other = FakeStore::start().await;
    let mut session = start_session(&[store.address.clone(), other.address.clone()]);

    let sender = session.sender().await;
    sender.send(hello()).unwrap();
    let refusal = FromStore::Refused(Refused {
        reason: RefusalReason::UnknownSession,
        detail: "long dead".to_owned(),
        leader_address: None,
    });
    store.call().await.send(refusal.clone()).await;
    assert_eq!(
        session.until_disconnected().await,
        [refusal],
        "the engine must see it, to say hello for a new session"
    );

    open(&mut session, &mut store, 2).await;
    assert!(other.is_quiet());
}

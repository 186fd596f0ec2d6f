//! Tests of leader discovery and ordered message delivery.

use leasehold_model::session::{RefusalReason, Refused};

use super::*;
use crate::session::{INBOX_MESSAGES_MAX, SEND_QUEUE_MAX, SendError};

fn not_leader(leader: Option<&str>) -> FromStore {
    FromStore::Refused(Refused {
        reason: RefusalReason::NotLeader,
        detail: "follows".to_owned(),
        leader_address: leader.map(str::to_owned),
    })
}

#[tokio::test]
async fn follows_redirect_to_leader() {
    let mut follower = FakeStore::start().await;
    let mut other = FakeStore::start().await;
    let mut leader = FakeStore::start().await;
    let addresses = [&follower, &other, &leader].map(|store| store.address.clone());
    let mut session = start_session(&addresses);

    let _sender = session.sender().await;
    let refusal = not_leader(Some(&leader.address));
    follower.call().await.send(refusal.clone()).await;
    assert_eq!(session.until_disconnected().await, [refusal]);

    open(&mut session, &mut leader, 7).await;
    let connected = SessionState::Connected {
        address: leader.address.clone(),
        epoch: Epoch(7),
    };
    assert_eq!(*session.state.borrow(), connected);
    assert!(other.is_quiet(), "the redirect skips other nodes");
}

// Covers FO-304.
#[tokio::test]
async fn plaintext_redirect_to_unknown_node_is_ignored() {
    let mut follower = FakeStore::start().await;
    let mut stranger = FakeStore::start().await;
    let mut session = start_session(&[follower.address.clone()]);

    for _ in 0..3 {
        let _sender = session.sender().await;
        follower
            .call()
            .await
            .send(not_leader(Some(&stranger.address)))
            .await;
        session.until_disconnected().await;
    }
    assert!(stranger.is_quiet());
}

#[tokio::test]
async fn reports_missing_store_and_connects_when_it_starts() {
    let late = FakeStore::start().await;
    let address = late.address.clone();
    drop(late);
    let mut session = start_session(std::slice::from_ref(&address));
    let problem = session
        .state
        .wait_for(|state| matches!(state, SessionState::Searching { problem: Some(_) }));
    let problem = format!(
        "{:?}",
        *with_timeout("an error report", problem).await.unwrap()
    );
    assert!(problem.contains(&address), "{problem}");
    // The first listener may hold the port for a moment longer.
    let address: std::net::SocketAddr = address.parse().unwrap();
    let mut store = FakeStore::start_at(address).await;
    // Attempts while the first listener was going down may have reached it.
    let sender = loop {
        match session.next().await {
            FromSession::Connected(sender) => break sender,
            _ => continue,
        }
    };
    sender.send(hello()).unwrap();
    assert_eq!(store.call().await.recv().await, Some(hello()));
}

#[tokio::test]
async fn messages_go_both_ways_in_order() {
    const COUNT: u64 = 500;
    let mut store = FakeStore::start().await;
    let mut session = start_session(&[store.address.clone()]);
    let (sender, mut call) = open(&mut session, &mut store, 1).await;
    let store_task = tokio::spawn(async move {
        for number in 0..COUNT {
            assert!(call.send(answer(number)).await);
        }
        for number in 0..COUNT {
            let duid = leasehold_proto::types::Duid::new(&number.to_be_bytes()).unwrap();
            let expected = ToStore::FetchClient {
                link: leasehold_proto::types::LinkId(1),
                duid,
            };
            assert_eq!(call.recv().await, Some(expected));
        }
        call
    });
    for number in 0..COUNT {
        let duid = leasehold_proto::types::Duid::new(&number.to_be_bytes()).unwrap();
        sender
            .send(ToStore::FetchClient {
                link: leasehold_proto::types::LinkId(1),
                duid,
            })
            .unwrap();
        assert_eq!(session.message().await, answer(number));
    }
    with_timeout("all messages received", store_task)
        .await
        .unwrap();
}

#[tokio::test]
async fn full_inbox_applies_backpressure_without_loss() {
    const COUNT: u64 = 4 * INBOX_MESSAGES_MAX as u64;
    let mut store = FakeStore::start().await;
    let mut session = start_session(&[store.address.clone()]);
    let (_sender, call) = open(&mut session, &mut store, 1).await;
    let store_task = tokio::spawn(async move {
        for number in 0..COUNT {
            assert!(call.send(answer(number)).await);
        }
        call
    });
    // The inbox fills up to its limit.
    while session.from_session.len() < INBOX_MESSAGES_MAX {
        tokio::task::yield_now().await;
    }
    assert_eq!(session.from_session.max_capacity(), INBOX_MESSAGES_MAX);
    for number in 0..COUNT {
        assert_eq!(session.message().await, answer(number));
    }
    with_timeout("all messages sent", store_task).await.unwrap();
}

#[tokio::test]
async fn send_distinguishes_full_queue_from_closed_connection() {
    let mut store = FakeStore::start().await;
    let mut session = start_session(&[store.address.clone()]);
    let (sender, call) = open(&mut session, &mut store, 1).await;
    // The runtime is single-threaded, so nothing drains the queue meanwhile.
    let queued = (0..=SEND_QUEUE_MAX)
        .take_while(|_| sender.send(hello()).is_ok())
        .count();
    assert_eq!(queued, SEND_QUEUE_MAX);
    assert_eq!(sender.send(hello()), Err(SendError::Full));
    call.fail().await;
    session.until_disconnected().await;
    assert_eq!(sender.send(hello()), Err(SendError::Broken));
}

#[tokio::test]
async fn the_task_ends_with_the_packet_thread() {
    let store = FakeStore::start().await;
    let TestSession {
        from_session, task, ..
    } = start_session(std::slice::from_ref(&store.address));
    drop(from_session);
    with_timeout("the task's end", task).await.unwrap();
}

#[tokio::test]
async fn bad_store_address_is_reported_while_connected() {
    let stopped = FakeStore::start().await;
    let dead = stopped.address.clone();
    drop(stopped);
    let store = FakeStore::start().await;
    let stores = [
        store.address.clone(),
        dead.clone(),
        "127.0.0.1:nonsense".to_owned(),
    ];
    let config = SessionConfig {
        frontend: FrontendId::new("fe-a").unwrap(),
        cluster: "test".to_owned(),
        stores: stores.to_vec(),
        security: Security::InsecureLoopback,
        shared_settings: None,
        report: watch::channel(Default::default()).1,
    };
    let connected = SessionState::Connected {
        address: store.address.clone(),
        epoch: Epoch(1),
    };
    let (_sender, state) = watch::channel(connected);
    let warnings = with_timeout(
        "the probe",
        crate::session::addresses::probe(&config, state),
    )
    .await;
    assert_eq!(warnings.len(), 2, "{warnings:?}");
    assert!(
        warnings[0].contains(&dead) && warnings[0].contains("address is correct"),
        "{warnings:?}"
    );
    assert!(warnings[1].contains("nonsense"), "{warnings:?}");
}

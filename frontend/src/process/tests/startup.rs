//! Tests of startup without a store or with invalid settings, and of shutdown.

use super::client::Client;
use super::store::ScriptedStore;
use super::*;
use crate::process::{ShutdownOutcome, StartError};
use crate::session::SessionState;
use crate::session::tests::fake_store::FakeStore;
use crate::session::tests::with_timeout;

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_frontend_starts_without_a_store_and_serves_as_soon_as_there_is_one() {
    let stopped_store = FakeStore::start().await;
    let address = stopped_store.address.clone();
    drop(stopped_store);
    let running = start(&address);
    let searching =
        |s: &FrontendStatus| matches!(s.session, SessionState::Searching { problem: Some(_) });
    until("the error is reported", &running, searching).await;
    let _store = ScriptedStore::start_on(FakeStore::start_at(address.parse().unwrap()).await, 1);
    let client = Client::new(running.local_addr(), 1).await;
    let offer = client.solicit_until_answered().await;
    assert!(offer.valid_secs > 0);
}

#[test]
fn a_frontend_that_never_had_a_session_stops_at_once() {
    let running = FrontendProcess::start(config(&["127.0.0.1:9"])).unwrap();
    assert_eq!(running.shutdown(), Ok(ShutdownOutcome::Clean));
}

#[tokio::test]
async fn wait_resolves_when_packet_thread_exits() {
    let running = FrontendProcess::start(config(&["127.0.0.1:9"])).unwrap();
    let wait = running.wait();
    // Dropping it inside a runtime must not panic.
    drop(running);
    with_timeout("the end", wait).await;
}

#[test]
fn invalid_config_is_refused_with_reason() {
    assert!(matches!(
        FrontendProcess::start(config(&[])),
        Err(StartError::NoStore)
    ));
    let bad = FrontendProcess::start(config(&["nowhere"])).unwrap_err();
    assert!(bad.to_string().contains("HOST:PORT"), "{bad}");
    let first = FrontendProcess::start(config(&["127.0.0.1:9"])).unwrap();
    let mut second = config(&["127.0.0.1:9"]);
    second.listen = first.local_addr();
    let refused = FrontendProcess::start(second).unwrap_err();
    assert!(refused.to_string().contains("in use"), "{refused}");
}

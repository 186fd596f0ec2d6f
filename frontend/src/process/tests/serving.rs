//! Tests of a running frontend: lease reporting, store outages, and expired or superseded sessions.

use std::sync::atomic::Ordering;

use leasehold_frontend_core::codec::reply::ServerMessageKind;
use leasehold_frontend_core::codec::wire::msg;
use leasehold_model::session::{StoreEvent, ToStore};
use leasehold_proto::lease::UpdateKind;
use leasehold_proto::types::{Epoch, Prefix};

use super::client::Client;
use super::store::{FIRST_EPOCH, ScriptedStore};
use super::*;
use crate::process::ShutdownOutcome;
use crate::session::SessionState;
use crate::session::tests::fake_store::FakeStore;

fn all_reported(status: &FrontendStatus) -> bool {
    let leases = &status.engine.leases;
    leases.is_connected && leases.dirty_leases + leases.updates_in_flight == 0
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn lease_is_assigned_and_reported_before_clean_shutdown() {
    let mut store = ScriptedStore::start().await;
    let running = start(&store.address);
    until_serving(&running).await;
    let client = Client::new(running.local_addr(), 1).await;
    let offer = client.solicit().await;
    assert_eq!(offer.kind, ServerMessageKind::Advertise);
    let lease = client.request(&offer).await;
    assert_eq!(
        (lease.kind, lease.address),
        (ServerMessageKind::Reply, offer.address)
    );
    assert!(lease.valid_secs > 0);
    let reported = |message: &ToStore| match message {
        ToStore::Batch(batch) => batch
            .updates
            .first()
            .map(|update| (update.prefix, update.kind)),
        _ => None,
    };
    let reported = store.wait_for("the lease in a batch", reported).await;
    assert_eq!(
        reported,
        (
            Prefix::address(lease.address.to_bits()),
            UpdateKind::Promise
        )
    );
    let status = until("nothing is dirty", &running, all_reported).await;
    assert_eq!(status.engine.leases.known_leases, 1);
    let relays = |message: &ToStore| match message {
        ToStore::Heartbeat(heartbeat) => heartbeat.relays_seen.first().copied(),
        _ => None,
    };
    let relay = store
        .wait_for("a heartbeat that names the relay", relays)
        .await;
    assert_eq!(relay, Ipv6Addr::LOCALHOST.to_bits());
    let stopped = tokio::task::spawn_blocking(|| running.shutdown())
        .await
        .unwrap();
    assert_eq!(stopped, Ok(ShutdownOutcome::Clean));
    let closing = |message: &ToStore| match message {
        ToStore::Batch(batch) => batch.closing.then(|| batch.returned.len()),
        _ => None,
    };
    assert!(
        store.wait_for("the closing batch", closing).await > 0,
        "ranges are returned"
    );
}

// Covers FO-904.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn serves_during_store_outage_and_reports_later() {
    let store = ScriptedStore::start().await;
    let address = store.address.clone();
    let running = start(&address);
    until_serving(&running).await;
    let client = Client::new(running.local_addr(), 1).await;
    let lease = client.request(&client.solicit().await).await;
    let ledger = store.crash().await;
    until("the loss is noticed", &running, |s| {
        matches!(s.session, SessionState::Searching { .. })
    })
    .await;
    assert_eq!(client.renew(&lease).await.address, lease.address);
    let other = Client::new(running.local_addr(), 2).await;
    let new = other.request(&other.solicit().await).await;
    assert_ne!(new.address, lease.address);
    let status = until("the new lease is dirty", &running, |s| {
        s.engine.leases.dirty_leases >= 1
    })
    .await;
    assert!(!status.engine.leases.is_connected);
    let mut restarted =
        ScriptedStore::start_with(FakeStore::start_at(address.parse().unwrap()).await, ledger);
    let reported = |message: &ToStore| match message {
        ToStore::Batch(batch) => batch
            .updates
            .iter()
            .any(|u| u.prefix.bits() == new.address.to_bits())
            .then_some(()),
        _ => None,
    };
    restarted
        .wait_for("the lease assigned during the outage", reported)
        .await;
    let status = until("nothing is dirty", &running, all_reported).await;
    assert_eq!(status.engine.leases.known_leases, 2);
    assert_eq!(
        status.engine.leases.epoch, FIRST_EPOCH,
        "the session was resumed"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn unknown_session_is_replaced() {
    let store = ScriptedStore::start().await;
    let address = store.address.clone();
    let running = start(&address);
    until_serving(&running).await;
    store.crash().await;
    let _other = ScriptedStore::start_on(FakeStore::start_at(address.parse().unwrap()).await, 201);
    until("the new session", &running, |status| {
        status.engine.leases.epoch == Epoch(201)
    })
    .await;
    until_serving(&running).await;
}

// Covers FO-906.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn broken_connection_loses_no_update() {
    let mut store = ScriptedStore::start().await;
    let running = start(&store.address);
    until_serving(&running).await;
    let client = Client::new(running.local_addr(), 1).await;
    // The batch outcome may be lost. It is then replayed from the store's history, or the batch is resent.
    store.break_connection();
    let lease = client.request(&client.solicit_until_answered().await).await;
    let reported = |message: &ToStore| match message {
        ToStore::Batch(batch) => batch
            .updates
            .iter()
            .any(|u| u.prefix.bits() == lease.address.to_bits())
            .then_some(()),
        _ => None,
    };
    store.wait_for("the lease in a batch", reported).await;
    let status = until("nothing is dirty", &running, all_reported).await;
    assert_eq!(status.engine.leases.known_leases, 1);
    assert_eq!(
        status.engine.leases.epoch, FIRST_EPOCH,
        "the session was resumed"
    );
}

// Covers R4.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_session_past_its_deadline_is_followed_by_a_new_one() {
    let mut store = ScriptedStore::start().await;
    let running = start(&store.address);
    until_serving(&running).await;
    let client = Client::new(running.local_addr(), 1).await;
    let offer = client.solicit().await;
    // The store acknowledges a lease without extending the session. Do not wait for the Reply: another batch's
    // outcome may end the session first.
    store.extends.store(false, Ordering::SeqCst);
    client.send(msg::REQUEST, Some(&offer)).await;
    let mut hellos = 0;
    let hello = |message: &ToStore| match message {
        ToStore::Hello(hello) => Some(hello.resume_epoch),
        _ => None,
    };
    while hellos < 2 {
        assert_eq!(
            store.wait_for("Hello for a new session", hello).await,
            Epoch::NONE
        );
        hellos += 1;
    }
    until("the new session serves", &running, |s| {
        s.engine.leases.epoch == Epoch(102)
    })
    .await;
    until_serving(&running).await;
}

// Covers R6.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn a_superseded_frontend_renews_and_takes_no_new_client() {
    let store = ScriptedStore::start().await;
    let running = start(&store.address);
    until_serving(&running).await;
    let client = Client::new(running.local_addr(), 1).await;
    let lease = client.request(&client.solicit().await).await;
    // This session may extend the lease only if it was committed before the newer session began.
    let status = until("the lease is committed", &running, all_reported).await;
    store.emit(StoreEvent::Superseded {
        by: Epoch(900),
        at: status.engine.leases.log_index,
    });
    until("the session is superseded", &running, |status| {
        status.engine.leases.is_superseded
    })
    .await;
    let other = Client::new(running.local_addr(), 2).await;
    other.send(msg::SOLICIT, None).await;
    // One thread handles packets in order. Once the Renew is answered, the Solicit has been handled.
    assert_eq!(client.renew(&lease).await.address, lease.address);
    let counters = running.status().unwrap().counters;
    assert_eq!(
        (counters.advertises, counters.replies),
        (1, 2),
        "no offer to the new client"
    );
}

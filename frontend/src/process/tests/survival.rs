//! Tests of the survival budget reported on a running frontend's status socket.

use std::path::{Path, PathBuf};

use leasehold_model::session::{FromStore, RefusalReason, Refused};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::UnixStream;

use super::client::Client;
use super::store::ScriptedStore;
use super::*;
use crate::process::status_socket::{BudgetView, StatusResponse};
use crate::session::tests::fake_store::FakeStore;
use crate::session::tests::with_timeout;

fn socket(name: &str) -> PathBuf {
    std::env::temp_dir().join(format!("leasehold-{}-{name}.sock", std::process::id()))
}

async fn query(path: &Path) -> Option<BudgetView> {
    let mut stream = UnixStream::connect(path).await.unwrap();
    stream.write_all(b"budget\n").await.unwrap();
    let mut answer = Vec::new();
    stream.read_to_end(&mut answer).await.unwrap();
    serde_json::from_slice::<StatusResponse>(&answer)
        .unwrap()
        .budget
}

/// Polls until the budget meets the condition. It is recomputed once a second.
async fn budget(what: &str, path: &Path, condition: impl Fn(&BudgetView) -> bool) -> BudgetView {
    with_timeout(what, async {
        loop {
            match query(path).await {
                Some(view) if condition(&view) => return view,
                _ => tokio::time::sleep(Duration::from_millis(20)).await,
            }
        }
    })
    .await
}

// Covers FO-904.
#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn socket_reports_outage_new_leases_and_recovery() {
    let store = ScriptedStore::start().await;
    let address = store.address.clone();
    let path = socket("survival");
    let config = FrontendConfig {
        status_socket: Some(path.clone()),
        ..config(&[&address])
    };
    let running = FrontendProcess::start(config).unwrap();
    until_serving(&running).await;
    let client = Client::new(running.local_addr(), 1).await;
    let _ = client.request(&client.solicit().await).await;
    let with_store = budget("a store connection", &path, |view| {
        let counted = |pool: &crate::process::status_socket::PoolView| {
            pool.new_leases > 0 && pool.known.as_ref().is_some()
        };
        view.store.in_reach && view.untold_leases == 0 && view.pools.iter().all(counted)
    })
    .await;
    assert_eq!(with_store.store.out_of_reach_ms, None);

    let ledger = store.crash().await;
    // Losing the store triggers an immediate recount, which includes this lease.
    let lost = budget("the loss", &path, |view| {
        !view.store.in_reach
            && view.pools[0]
                .known
                .as_ref()
                .is_some_and(|known| known.active == 1)
    })
    .await;
    assert!(
        lost.store.was_reached && lost.summary.contains("has been disconnected"),
        "{}",
        lost.summary
    );
    let before = &lost.pools[0];
    assert!(before.autonomy_left_ms < before.autonomy_ms);
    for number in 2..=4 {
        let new = Client::new(running.local_addr(), number).await;
        let _ = new.request(&new.solicit().await).await;
    }
    let spent = budget("three more clients", &path, |view| {
        view.untold_leases == 3 && view.pools[0].new_leases + 3 == before.new_leases
    })
    .await;
    assert!(spent.pools[0].autonomy_left_ms < before.autonomy_left_ms);
    assert!(spent.store.out_of_reach_ms > lost.store.out_of_reach_ms);

    let _back =
        ScriptedStore::start_with(FakeStore::start_at(address.parse().unwrap()).await, ledger);
    let back = budget("the return", &path, |view| {
        view.store.in_reach && view.untold_leases == 0
    })
    .await;
    assert!(back.pools[0].autonomy_left_ms > spent.pools[0].autonomy_left_ms);
    drop(running);
    assert!(!path.exists(), "the socket is removed on exit");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 3)]
async fn refused_frontend_reports_the_reason() {
    let mut store = FakeStore::start().await;
    let path = socket("refused");
    let config = FrontendConfig {
        status_socket: Some(path.clone()),
        ..config(&[&store.address])
    };
    let running = FrontendProcess::start(config).unwrap();
    let refusing = tokio::spawn(async move {
        while let Some(call) = store.next_call().await {
            let detail = "the network configuration does not name it".to_owned();
            let refused = Refused {
                reason: RefusalReason::Forbidden,
                leader_address: None,
                detail,
            };
            call.send(FromStore::Refused(refused)).await;
        }
    });
    let report = budget("the reason", &path, |view| {
        view.summary.contains("does not name it")
    })
    .await;
    assert!(
        report.summary.contains("has had no store session") && report.store.problem.is_some(),
        "{report:?}"
    );
    refusing.abort();
    drop(running);
}

#[test]
fn unusable_socket_path_fails_startup() {
    let path = socket("occupied");
    std::fs::write(&path, "something else").unwrap();
    let config = FrontendConfig {
        status_socket: Some(path.clone()),
        ..config(&["127.0.0.1:9"])
    };
    let refused = FrontendProcess::start(config).unwrap_err();
    std::fs::remove_file(&path).unwrap();
    assert!(refused.to_string().contains("is not a socket"), "{refused}");
}

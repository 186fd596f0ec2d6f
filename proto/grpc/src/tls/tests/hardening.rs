//! Tests for insecure configuration warnings and the concurrent call limit.

use crate::tls::listen::CALLS_PER_CONNECTION;
use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

/// A service whose calls never complete.
struct HangingService(Arc<AtomicUsize>);

#[tonic::async_trait]
impl Health for HangingService {
    type WatchStream = tokio_stream::Empty<Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        _request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        self.0.fetch_add(1, Ordering::Relaxed);
        std::future::pending().await
    }

    async fn watch(
        &self,
        _request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Ok(Response::new(tokio_stream::empty()))
    }
}

// Covers SEC-11.
#[tokio::test]
async fn concurrent_calls_are_limited_per_connection() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let incoming = listen(
        listener,
        &Security::InsecureLoopback,
        ConnectionLimits::default(),
    )
    .unwrap();
    let address = incoming.local_address().to_string();
    let calls = Arc::new(AtomicUsize::new(0));
    let service = HealthServer::new(HangingService(Arc::clone(&calls)));
    tokio::spawn(server().add_service(service).serve_with_incoming(incoming));
    let limit = CALLS_PER_CONNECTION as usize;
    for connection in 1..=2 {
        let channel = channel(&address, &Security::InsecureLoopback, berlin()).unwrap();
        for _ in 0..limit + 20 {
            let mut client = HealthClient::new(channel.clone());
            tokio::spawn(async move { client.check(HealthCheckRequest::default()).await });
        }
        for _ in 0..1000 {
            if calls.load(Ordering::Relaxed) >= limit * connection {
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        // Leaves time for a call above the limit to arrive.
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(calls.load(Ordering::Relaxed), limit * connection);
    }
}

#[test]
fn insecure_settings_warn_with_a_fix() {
    let warning = Security::InsecureLoopback.insecurity_warning().unwrap();
    assert!(
        warning.contains("any local user") && warning.contains("use [tls]"),
        "{warning}"
    );
    let mut ca = TestCa::new();
    let mut files = ca.issue("berlin", Role::Frontend, "fe-a").files;
    assert_eq!(
        Security::open(files.clone()).unwrap().insecurity_warning(),
        None
    );
    files.crl = None;
    let warning = Security::open(files).unwrap().insecurity_warning().unwrap();
    assert!(
        warning.contains("[tls] has no `crl`") && warning.contains("crl.pem"),
        "{warning}"
    );
}

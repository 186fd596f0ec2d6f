//! The warnings about settings that leave a listener unprotected, and the limit on the calls of one connection.

use std::sync::atomic::{AtomicUsize, Ordering};

use super::*;

/// A service whose calls never end.
struct Waiting(Arc<AtomicUsize>);

#[tonic::async_trait]
impl Health for Waiting {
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

#[tokio::test]
async fn sec_11_one_connection_has_so_many_calls_under_way_and_others_have_their_own() {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let incoming = listen(listener, &Security::InsecureLoopback, ConnectionLimits::default()).unwrap();
    let address = incoming.local_address().to_string();
    let calls = Arc::new(AtomicUsize::new(0));
    let service = HealthServer::new(Waiting(Arc::clone(&calls)));
    tokio::spawn(server().add_service(service).serve_with_incoming(incoming));
    let most = CALLS_PER_CONNECTION as usize;
    for connection in 1..=2 {
        let channel = channel(&address, &Security::InsecureLoopback, berlin()).unwrap();
        for _ in 0..most + 20 {
            let mut client = HealthClient::new(channel.clone());
            tokio::spawn(async move { client.check(HealthCheckRequest::default()).await });
        }
        for _ in 0..1000 {
            if calls.load(Ordering::Relaxed) >= most * connection {
                break;
            }
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        // Leaves time for a call above the limit to arrive.
        tokio::time::sleep(Duration::from_millis(100)).await;
        assert_eq!(calls.load(Ordering::Relaxed), most * connection);
    }
}

#[test]
fn what_is_open_is_told_with_the_remedy() {
    let open = Security::InsecureLoopback.what_is_open().unwrap();
    assert!(open.contains("any local user") && open.contains("use [tls]"), "{open}");
    let mut authority = Authority::new();
    let mut files = authority.issue("berlin", Role::Frontend, "fe-a").files;
    assert_eq!(Security::open(files.clone()).unwrap().what_is_open(), None);
    files.crl = None;
    let open = Security::open(files).unwrap().what_is_open().unwrap();
    assert!(open.contains("[tls] has no `crl`") && open.contains("crl.pem"), "{open}");
}

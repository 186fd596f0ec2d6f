//! Tests mutual TLS over loopback sockets with a minimal tonic service. Each test has its own CA and server.

pub(super) mod ca;
mod files;
mod hardening;

use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use rustls::client::ResolvesClientCert;
use rustls::sign::CertifiedKey;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsConnector;
use tonic::transport::Channel;
use tonic::{Code, Request, Response, Status};
use tonic_health::pb::health_client::HealthClient;
use tonic_health::pb::health_server::{Health, HealthServer};
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::watch::RECHECK_INTERVAL;
use super::*;
use crate::identity::{PeerInfo, Role, caller, require_role};
use ca::{DAY, TestCa, now};

/// A service for admins only.
struct AdminsOnly;

#[tonic::async_trait]
impl Health for AdminsOnly {
    type WatchStream = tokio_stream::Empty<Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        require_role(&request, &[Role::Admin])?;
        let name = caller(&request)
            .map_or("nobody", |identity| identity.name())
            .to_owned();
        assert!(
            request
                .extensions()
                .get::<PeerInfo>()
                .unwrap()
                .address
                .ip()
                .is_loopback()
        );
        let mut response = Response::new(HealthCheckResponse { status: 1 });
        response
            .metadata_mut()
            .insert("caller", name.parse().unwrap());
        Ok(response)
    }

    async fn watch(
        &self,
        _request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        Ok(Response::new(tokio_stream::empty()))
    }
}

struct Server {
    address: SocketAddr,
    stats: Arc<IncomingStats>,
}

async fn serve(security: &Security, limits: ConnectionLimits) -> Server {
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let incoming = listen(listener, security, limits).unwrap();
    let running = Server {
        address: incoming.local_address(),
        stats: incoming.stats(),
    };
    tokio::spawn(
        server()
            .add_service(HealthServer::new(AdminsOnly))
            .serve_with_incoming(incoming),
    );
    running
}

async fn serve_store(ca: &mut TestCa) -> Server {
    let files = ca.issue("berlin", Role::Store, "store-1").files;
    serve(&Security::open(files).unwrap(), ConnectionLimits::default()).await
}

fn dial(server: &Server, files: &TlsFiles, expected: ExpectedServer) -> Channel {
    channel(
        &server.address.to_string(),
        &Security::open(files.clone()).unwrap(),
        expected,
    )
    .unwrap()
}

fn berlin() -> ExpectedServer {
    ExpectedServer::any_store("berlin")
}

/// Makes one call and returns the caller name that the server saw.
async fn call(channel: &Channel) -> Result<String, Status> {
    let request = HealthCheckRequest {
        service: String::new(),
    };
    let response = HealthClient::new(channel.clone()).check(request).await?;
    Ok(response
        .metadata()
        .get("caller")
        .unwrap()
        .to_str()
        .unwrap()
        .to_owned())
}

impl Server {
    /// Waits until the server has refused a connection, for a bounded time. Returns the reason.
    async fn refusal(&self) -> String {
        for _ in 0..5000 {
            if let Some(reason) = self.stats.last_refusal() {
                return reason;
            }
            tokio::time::sleep(Duration::from_millis(1)).await;
        }
        panic!("no connection was refused");
    }
}

/// Calls with a certificate that must be refused, and checks the error on each side.
async fn assert_refused(server: &Server, files: &TlsFiles, client_error: &str, server_error: &str) {
    let status = call(&dial(server, files, berlin())).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable, "{status}");
    assert!(
        status.message().contains(client_error),
        "client error: {}",
        status.message()
    );
    let reason = server.refusal().await;
    assert!(reason.contains(server_error), "server error: {reason}");
    assert_eq!(server.stats.accepted(), 0);
}

// Covers FO-301.
#[tokio::test]
async fn the_right_role_passes_and_the_handler_knows_the_caller() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let admin = ca.issue("berlin", Role::Admin, "ada").files;
    assert_eq!(call(&dial(&server, &admin, berlin())).await.unwrap(), "ada");
    let named = ExpectedServer::store("berlin", "store-1");
    assert_eq!(call(&dial(&server, &admin, named)).await.unwrap(), "ada");
    assert_eq!(server.stats.accepted(), 2);
}

// Covers FO-301.
#[tokio::test]
async fn a_wrong_role_is_refused_by_the_handler() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let viewer = ca.issue("berlin", Role::Viewer, "vic").files;
    let status = call(&dial(&server, &viewer, berlin())).await.unwrap_err();
    assert_eq!(status.code(), Code::PermissionDenied);
    assert!(
        status.message().contains("viewer/vic") && status.message().contains("admin"),
        "{status}"
    );
}

// Covers FO-301.
#[tokio::test]
async fn a_wrong_cluster_is_refused() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let outsider = ca.issue("paris", Role::Admin, "ada").files;
    assert_refused(
        &server,
        &outsider,
        "a different cluster",
        "belongs to cluster `paris`, but this is cluster `berlin`",
    )
    .await;
}

// Covers FO-301.
#[tokio::test]
async fn unknown_ca_is_refused_by_both_sides() {
    let mut ours = TestCa::new();
    let mut theirs = TestCa::named("another authority");
    let server = serve_store(&mut ours).await;
    let mut outsider = theirs.issue("berlin", Role::Admin, "ada").files;
    let status = call(&dial(&server, &outsider, berlin())).await.unwrap_err();
    assert!(status.message().contains("not in our CA file"), "{status}");
    assert!(server.refusal().await.contains("does not trust the CA"));

    // This client trusts both CAs, so only the server can refuse.
    let server = serve_store(&mut ours).await;
    let both = theirs.path().join("both.pem");
    let text = [&outsider.ca, &ours.path().join("ca.pem")]
        .map(|path| std::fs::read_to_string(path).unwrap());
    std::fs::write(&both, text.concat()).unwrap();
    outsider.ca = both;
    outsider.crl = None;
    assert_refused(
        &server,
        &outsider,
        "does not trust the CA",
        "not in our CA file",
    )
    .await;
}

// Covers FO-301.
#[tokio::test]
async fn different_ca_with_same_name_is_refused() {
    let mut ours = TestCa::new();
    let mut theirs = TestCa::new();
    let server = serve_store(&mut ours).await;
    let outsider = theirs.issue("berlin", Role::Admin, "ada").files;
    let status = call(&dial(&server, &outsider, berlin())).await.unwrap_err();
    assert!(
        status
            .message()
            .contains("signed by a different CA with the same name"),
        "{status}"
    );
    assert!(
        server
            .refusal()
            .await
            .contains("a different CA with the same name?")
    );
}

// Covers FO-301, FO-303.
#[tokio::test]
async fn a_revoked_certificate_is_refused_though_the_list_is_stale() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let admin = ca.issue("berlin", Role::Admin, "ada");
    ca.revoke(admin.serial);
    assert_refused(
        &server,
        &admin.files,
        "our certificate has been revoked",
        "has been revoked",
    )
    .await;
}

// Covers FO-301.
#[tokio::test]
async fn cas_with_same_name_revoke_independently() {
    let mut cas = [TestCa::new(), TestCa::new()];
    let store = cas[0].issue("berlin", Role::Store, "store-1").files;
    let admins = cas.each_mut().map(|ca| {
        let [good, revoked] = ["good", "revoked"].map(|name| ca.issue("berlin", Role::Admin, name));
        ca.revoke(revoked.serial);
        (good.files, revoked.files)
    });
    for name in ["ca.pem", "crl.pem"] {
        let paths = cas.each_ref().map(|ca| ca.path().join(name));
        let both = paths
            .each_ref()
            .map(|path| std::fs::read(path).unwrap())
            .concat();
        for path in paths {
            std::fs::write(path, &both).unwrap();
        }
    }
    let server = serve(&Security::open(store).unwrap(), ConnectionLimits::default()).await;
    for (good, revoked) in admins {
        call(&dial(&server, &good, berlin())).await.unwrap();
        let status = call(&dial(&server, &revoked, berlin())).await.unwrap_err();
        assert!(status.message().contains("revoked"), "{status}");
    }
}

// Covers FO-301.
#[tokio::test]
async fn a_revoked_server_is_refused_by_the_client() {
    let mut ca = TestCa::new();
    let store = ca.issue("berlin", Role::Store, "store-1");
    let server = serve(
        &Security::open(store.files).unwrap(),
        ConnectionLimits::default(),
    )
    .await;
    let admin = ca.issue("berlin", Role::Admin, "ada").files;
    ca.revoke(store.serial);
    let status = call(&dial(&server, &admin, berlin())).await.unwrap_err();
    assert!(
        status
            .message()
            .contains("the peer's certificate has been revoked"),
        "{status}"
    );
}

// Covers FO-301.
#[tokio::test]
async fn an_expired_certificate_is_refused() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let admin = ca
        .issue_until("berlin", Role::Admin, "ada", now() - DAY)
        .files;
    assert_refused(
        &server,
        &admin,
        "our certificate has expired",
        "the peer's certificate has expired",
    )
    .await;
}

/// Offers no certificate to a server that asks for one.
#[derive(Debug)]
struct NoCertificate;

impl ResolvesClientCert for NoCertificate {
    fn resolve(
        &self,
        _hints: &[&[u8]],
        _schemes: &[rustls::SignatureScheme],
    ) -> Option<Arc<CertifiedKey>> {
        None
    }

    fn has_certs(&self) -> bool {
        false
    }
}

// Covers FO-109, FO-302.
#[tokio::test]
async fn a_client_without_a_certificate_is_refused() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let admin = ca.issue("berlin", Role::Admin, "ada").files;
    let mut config = Material::load(&admin)
        .unwrap()
        .client_config(&berlin())
        .unwrap();
    config.client_auth_cert_resolver = Arc::new(NoCertificate);
    let stream = TcpStream::connect(server.address).await.unwrap();
    let connector = TlsConnector::from(Arc::new(config));
    let error = connect::handshake(connector, stream, server.address)
        .await
        .unwrap_err()
        .to_string();
    assert!(error.contains("requires a certificate"), "{error}");
    assert!(server.refusal().await.contains("presented no certificate"));
}

// Covers FO-301.
#[tokio::test]
async fn client_refuses_unexpected_server() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let admin = ca.issue("berlin", Role::Admin, "ada").files;
    let wrong = [
        (
            ExpectedServer::store("berlin", "store-2"),
            "expected leasehold://berlin/store/store-2",
        ),
        (
            ExpectedServer::any_store("paris"),
            "expected leasehold://paris/store/*",
        ),
        (
            ExpectedServer {
                cluster: "berlin".to_owned(),
                role: Role::Frontend,
                name: None,
            },
            "expected leasehold://berlin/frontend/*",
        ),
    ];
    for (expected, message) in wrong {
        let status = call(&dial(&server, &admin, expected)).await.unwrap_err();
        assert_eq!(status.code(), Code::Unavailable);
        assert!(
            status
                .message()
                .contains("connected to leasehold://berlin/store/store-1"),
            "{status}"
        );
        assert!(status.message().contains(message), "{status}");
    }
    assert_eq!(server.stats.accepted(), 0);
}

#[tokio::test]
async fn an_admins_certificate_cannot_serve() {
    let mut ca = TestCa::new();
    let admin = ca.issue("berlin", Role::Admin, "ada").files;
    let server = serve(
        &Security::open(admin.clone()).unwrap(),
        ConnectionLimits::default(),
    )
    .await;
    let expected = ExpectedServer {
        cluster: "berlin".to_owned(),
        role: Role::Admin,
        name: None,
    };
    let status = call(&dial(&server, &admin, expected)).await.unwrap_err();
    assert!(
        status.message().contains("not valid for this purpose"),
        "{status}"
    );
}

#[tokio::test]
async fn new_certificates_and_crls_apply_to_next_connection() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let admin = ca.issue("berlin", Role::Admin, "ada");
    let old = dial(&server, &admin.files, berlin());
    assert_eq!(call(&old).await.unwrap(), "ada");

    // The next connection gets the server's new certificate.
    let not_after = now() + 45 * DAY;
    ca.issue_until("berlin", Role::Store, "store-1", not_after);
    let config = Material::load(&admin.files)
        .unwrap()
        .client_config(&berlin())
        .unwrap();
    let stream = TcpStream::connect(server.address).await.unwrap();
    let tls = connect::handshake(TlsConnector::from(Arc::new(config)), stream, server.address)
        .await
        .unwrap();
    let seen = certificate_info(&tls.get_ref().1.peer_certificates().unwrap()[0]).unwrap();
    assert_eq!(seen.not_after_unix_secs, not_after);

    // A revocation also applies to the next connection.
    ca.revoke(admin.serial);
    let new = dial(&server, &admin.files, berlin());
    assert!(call(&new).await.unwrap_err().message().contains("revoked"));

    // An existing channel picks up the client's new certificate.
    ca.issue("berlin", Role::Admin, "ada");
    assert_eq!(call(&new).await.unwrap(), "ada");
}

// Covers FO-304.
#[tokio::test]
async fn garbage_and_half_open_connections_do_not_starve_a_real_peer() {
    let mut ca = TestCa::new();
    let files = ca.issue("berlin", Role::Store, "store-1").files;
    let limits = ConnectionLimits {
        half_open: 4,
        handshake_timeout: Duration::from_secs(600),
        ..ConnectionLimits::default()
    };
    let server = serve(&Security::open(files).unwrap(), limits).await;
    let mut held = Vec::new();
    for index in 0..64 {
        let mut stream = TcpStream::connect(server.address).await.unwrap();
        if index % 4 == 0 {
            stream.write_all(b"GET / HTTP/1.1\r\n\r\n").await.unwrap();
        }
        held.push(stream);
    }
    let admin = ca.issue("berlin", Role::Admin, "ada").files;
    assert_eq!(call(&dial(&server, &admin, berlin())).await.unwrap(), "ada");
    assert!(server.stats.evicted() >= 40, "{:?}", server.stats);
    drop(held);
}

// Covers FO-304, SEC-11.
#[tokio::test]
async fn a_silent_connection_is_closed_in_time_and_garbage_at_once() {
    let mut ca = TestCa::new();
    let files = ca.issue("berlin", Role::Store, "store-1").files;
    let limits = ConnectionLimits {
        handshake_timeout: Duration::from_millis(20),
        ..ConnectionLimits::default()
    };
    let server = serve(&Security::open(files).unwrap(), limits).await;
    let mut silent = TcpStream::connect(server.address).await.unwrap();
    assert_eq!(silent.read(&mut [0; 64]).await.unwrap(), 0);
    assert!(server.refusal().await.contains("TLS handshake timed out"));

    let server = serve_store(&mut ca).await;
    let mut garbage = TcpStream::connect(server.address).await.unwrap();
    garbage.write_all(&[0xff; 512]).await.unwrap();
    assert!(server.refusal().await.contains("does not speak TLS"));
}

// Covers SEC-11.
#[tokio::test]
async fn tls_older_than_1_2_is_refused() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let mut old = TcpStream::connect(server.address).await.unwrap();

    // A ClientHello of TLS 1.1 (RFC 4346 §7.4.1.2). It has signature algorithms and groups, so only its version is
    // wrong.
    let extensions = [0, 14, 0, 13, 0, 4, 0, 2, 4, 3, 0, 10, 0, 4, 0, 2, 0, 0x1d];
    let extensions = [
        &u16::try_from(extensions.len() - 2).unwrap().to_be_bytes(),
        &extensions[2..],
    ]
    .concat();
    let hello = [
        &[3, 2][..],
        &[7; 32],
        &[0, 0, 2, 0xc0, 0x2b, 1, 0],
        &extensions,
    ]
    .concat();
    let len = u8::try_from(hello.len()).unwrap();
    let record = [&[22, 3, 1, 0, len + 4, 1, 0, 0, len][..], &hello].concat();
    old.write_all(&record).await.unwrap();

    let mut answer = Vec::new();
    old.read_to_end(&mut answer).await.unwrap();
    let alert = 21;
    let protocol_version = 70;
    assert_eq!(
        (answer.first(), answer.last()),
        (Some(&alert), Some(&protocol_version)),
        "{answer:?}"
    );
}

// Covers FO-304, SEC-11.
#[tokio::test]
async fn one_identity_cannot_take_all_connections() {
    let mut ca = TestCa::new();
    let files = ca.issue("berlin", Role::Store, "store-1").files;
    let limits = ConnectionLimits {
        connections_per_identity: 2,
        connections: 3,
        ..ConnectionLimits::default()
    };
    let server = serve(&Security::open(files).unwrap(), limits).await;
    let modest = ca.issue("berlin", Role::Admin, "modest").files;
    let modest = open_stream(&server, &modest).await;
    let greedy = ca.issue("berlin", Role::Admin, "greedy").files;
    let mut held = Vec::new();
    for _ in 0..8 {
        held.push(open_stream(&server, &greedy).await);
    }
    let mut closed = 0;
    for stream in held.iter_mut().take(6) {
        closed += u32::from(is_closed(stream).await);
    }
    assert_eq!(
        closed, 6,
        "each new connection must evict one of the same identity"
    );
    // At the limit, a new connection is still admitted and `modest` stays open.
    let other = ca.issue("berlin", Role::Admin, "other").files;
    assert_eq!(
        call(&dial(&server, &other, berlin())).await.unwrap(),
        "other"
    );
    let mut modest = modest;
    assert!(
        tokio::time::timeout(Duration::from_millis(50), read_to_end(&mut modest))
            .await
            .is_err()
    );
}

type Raw = tokio_rustls::client::TlsStream<TcpStream>;

/// Opens a connection that sends nothing after the handshake.
async fn open_stream(server: &Server, files: &TlsFiles) -> Raw {
    let config = Material::load(files)
        .unwrap()
        .client_config(&berlin())
        .unwrap();
    let stream = TcpStream::connect(server.address).await.unwrap();
    connect::handshake(TlsConnector::from(Arc::new(config)), stream, server.address)
        .await
        .unwrap()
}

async fn read_to_end(stream: &mut Raw) {
    let mut bytes = [0; 1024];
    while stream.read(&mut bytes).await.is_ok_and(|read| read > 0) {}
}

/// Whether the server ends a connection within ten seconds.
async fn is_closed(stream: &mut Raw) -> bool {
    tokio::time::timeout(Duration::from_secs(10), read_to_end(stream))
        .await
        .is_ok()
}

/// Repeats a call until it fails, for at most ten seconds. Returns how long that took.
async fn until_refused(channel: &Channel) -> Option<Duration> {
    let start = std::time::Instant::now();
    while start.elapsed() < Duration::from_secs(10) {
        if call(channel).await.is_err() {
            return Some(start.elapsed());
        }
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
    None
}

// Covers FO-301, FO-303.
#[tokio::test]
async fn revocation_closes_connections_but_expiry_does_not() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let expires = now() + 5;
    let eve = ca.issue("berlin", Role::Admin, "eve");
    let ada = ca.issue_until("berlin", Role::Admin, "ada", expires);

    let revoked = dial(&server, &eve.files, berlin());
    let expired = dial(&server, &ada.files, berlin());
    assert_eq!(call(&revoked).await.unwrap(), "eve");
    assert_eq!(call(&expired).await.unwrap(), "ada");

    ca.revoke(eve.serial);
    let took = until_refused(&revoked)
        .await
        .expect("the connection is still open");
    assert!(took < Duration::from_secs(5), "{took:?}");

    while now() <= expires {
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    // The revocation list changes once more, so open connections are checked again.
    ca.revoke(4711);
    tokio::time::sleep(RECHECK_INTERVAL * 5 / 2).await;
    assert_eq!(
        call(&expired).await.unwrap(),
        "ada",
        "expiry must not close a connection"
    );
    assert!(
        call(&dial(&server, &ada.files, berlin())).await.is_err(),
        "new connections must fail"
    );
}

// Covers FO-301.
#[tokio::test]
async fn connection_to_revoked_server_is_closed() {
    let mut ca = TestCa::new();
    let store = ca.issue("berlin", Role::Store, "store-1");
    // The server has no revocation list.
    let files = TlsFiles {
        crl: None,
        ..store.files
    };
    let server = serve(&Security::open(files).unwrap(), ConnectionLimits::default()).await;
    let admin = ca.issue("berlin", Role::Admin, "ada").files;
    let channel = dial(&server, &admin, berlin());
    assert_eq!(call(&channel).await.unwrap(), "ada");
    ca.revoke(store.serial);
    assert!(
        until_refused(&channel).await.is_some(),
        "the connection is still open"
    );
}

// Covers FO-301.
#[tokio::test]
async fn all_crls_apply_in_any_order() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let eve = ca.issue("berlin", Role::Admin, "eve");
    let ada = ca.issue("berlin", Role::Admin, "ada");

    let crl = ca.path().join("crl.pem");
    let older = std::fs::read_to_string(&crl).unwrap();
    ca.revoke(eve.serial);
    let newer = std::fs::read_to_string(&crl).unwrap();
    // Include a list from another CA with the same name.
    let foreign = std::fs::read_to_string(TestCa::new().path().join("crl.pem")).unwrap();

    for lists in [
        [&older, &newer, &foreign],
        [&newer, &foreign, &older],
        [&foreign, &older, &newer],
    ] {
        std::fs::write(&crl, lists.map(String::as_str).concat()).unwrap();
        let refused = call(&dial(&server, &eve.files, berlin()))
            .await
            .unwrap_err();
        assert!(
            refused
                .message()
                .contains("our certificate has been revoked"),
            "{refused}"
        );
        assert_eq!(
            call(&dial(&server, &ada.files, berlin())).await.unwrap(),
            "ada"
        );
    }

    // A file with only unknown CAs' lists is rejected, and both sides keep their old lists.
    let opened_before = dial(&server, &ada.files, berlin());
    std::fs::write(&crl, [foreign.as_str(), &foreign].concat()).unwrap();
    assert_eq!(call(&opened_before).await.unwrap(), "ada");
}

// Covers FO-306.
#[tokio::test]
async fn plain_text_works_on_loopback_only() {
    let server = serve(&Security::InsecureLoopback, ConnectionLimits::default()).await;
    let plain = channel(
        &server.address.to_string(),
        &Security::InsecureLoopback,
        berlin(),
    )
    .unwrap();
    assert_eq!(call(&plain).await.unwrap(), "nobody");

    let open = TcpListener::bind("0.0.0.0:0").await.unwrap();
    let refused = listen(
        open,
        &Security::InsecureLoopback,
        ConnectionLimits::default(),
    )
    .unwrap_err();
    assert!(matches!(refused, TlsError::NotLoopback { .. }), "{refused}");

    // `may_dial` decides before anything is sent, so this test sends nothing to these addresses.
    for remote in [
        "192.0.2.1:1",
        "[2001:db8::1]:1",
        "[::ffff:192.0.2.1]:1",
        "0.0.0.0:1",
    ] {
        let refused =
            connect::may_dial(&Security::InsecureLoopback, remote.parse().unwrap()).unwrap_err();
        assert!(
            refused
                .to_string()
                .contains(&format!("cannot connect to {remote} without TLS")),
            "{refused}"
        );
    }
    assert!(connect::may_dial(&Security::InsecureLoopback, server.address).is_ok());
}

#[tokio::test]
async fn a_plain_text_client_is_refused_by_a_tls_server() {
    let mut ca = TestCa::new();
    let server = serve_store(&mut ca).await;
    let plain = channel(
        &server.address.to_string(),
        &Security::InsecureLoopback,
        berlin(),
    )
    .unwrap();
    assert!(call(&plain).await.is_err());
    assert!(server.refusal().await.contains("does not speak TLS"));
}

#[tokio::test]
async fn connect_error_includes_address() {
    // No test listens on this address.
    let closed = TcpListener::bind("127.0.0.3:0")
        .await
        .unwrap()
        .local_addr()
        .unwrap();
    let nobody = channel(&closed.to_string(), &Security::InsecureLoopback, berlin()).unwrap();
    let status = call(&nobody).await.unwrap_err();
    assert!(
        status
            .message()
            .contains(&format!("cannot connect to {closed}")),
        "{status}"
    );
    for bad in ["", "host", "host:port", "a b:1", ":1", "host:1/path"] {
        assert!(
            matches!(endpoint(bad), Err(TlsError::Address { .. })),
            "{bad}"
        );
    }
    assert!(endpoint("[::1]:5470").is_ok() && endpoint("store-1:5470").is_ok());
}

//! Webhooks against real sockets, and the checks at startup. Programs need the binary, so `tests` runs them.

use std::fs;
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto::v1;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};
use tokio::net::TcpListener;

use crate::webhook::{Webhook, retry_after};
use crate::{
    Event, EventType, FailureKind, HookConfig, ProgramConfig, Receiver, Target, Url, WebhookConfig,
};

const SECRET: &str = "whsec_MfKQ9r8GKYqrTwjUPD8ILPZIo2LaLaSw";

fn hook(target: Target) -> HookConfig {
    HookConfig {
        name: "test".to_owned(),
        events: Vec::new(),
        links: Vec::new(),
        pools: Vec::new(),
        timeout: Duration::from_secs(60),
        concurrency: 1,
        queue_bytes: 0,
        target,
    }
}

fn webhook(dir: &Path, url: &str, secret: impl AsRef<[u8]>) -> WebhookConfig {
    fs::write(dir.join("secret"), secret).unwrap();
    WebhookConfig {
        url: url.parse().unwrap(),
        secret_file: dir.join("secret"),
        ca: None,
    }
}

fn event() -> Event {
    Event {
        id: "1-2".to_owned(),
        kind: EventType::Assigned,
        is_requested: false,
        change: v1::Change::default(),
        lease: v1::LeaseInfo::default(),
        name: String::new(),
        has_reserved_name: false,
        link_id: 1,
        preferred_lifetime_secs: 1,
        valid_lifetime_secs: 2,
        accounting: None,
    }
}

/// Reads a request, announces a body that never arrives, and returns the request once the client disconnects.
async fn respond(mut stream: impl AsyncRead + AsyncWrite + Unpin, status: u16) -> String {
    let mut request = Vec::new();
    while !request.ends_with(b"}") {
        assert!(stream.read_buf(&mut request).await.unwrap() > 0);
    }
    let head = format!(
        "HTTP/1.1 {status} X\r\nlocation: /\r\nretry-after: 7\r\ncontent-length: 99999999999\r\n\r\n"
    );
    stream.write_all(head.as_bytes()).await.unwrap();
    let _ = stream.read_to_end(&mut request).await;
    String::from_utf8(request).unwrap()
}

#[test]
fn signature_matches_the_reference_library() {
    let dir = tempfile::tempdir().unwrap();
    let sign = |secret: &[u8]| {
        let opened = Webhook::open(&webhook(dir.path(), "http://[::1]", secret));
        opened.map(|it| {
            it.sign(
                "msg_p5jXN8AQM9LWM0D4loKWxJek",
                1_614_265_330,
                r#"{"test": 2432232314}"#,
            )
        })
    };
    let expected = "v1,g0hM9SsE+OTPJTGt/tmIKtSyZlE3uFJELVlNIOLJ1OE=";
    let saved = format!("\u{feff}{SECRET}\r\n");
    let wide: Vec<u8> = saved.encode_utf16().flat_map(u16::to_le_bytes).collect();
    for secret in [SECRET.as_bytes(), saved.as_bytes(), &wide] {
        assert_eq!(sign(secret).unwrap(), expected);
    }
    assert_eq!(
        sign(format!("{SECRET}\n{SECRET}").as_bytes()).unwrap(),
        format!("{expected} {expected}")
    );
    for invalid in ["", &SECRET[6..], &SECRET[..18]] {
        let error = sign(invalid.as_bytes()).unwrap_err();
        assert!(
            error.contains("24 to 64 bytes") && !error.contains("MfKQ"),
            "{error}"
        );
    }
}

#[test]
fn retry_after_is_a_number_or_a_date_and_is_limited() {
    let now = "2030-01-01T00:00:00Z".parse().unwrap();
    for (text, expected) in [
        ("90", Some(90)),
        ("99999999999999999999999", Some(300)),
        ("Tue, 01 Jan 2030 00:01:00 GMT", Some(60)),
        ("Mon, 31 Dec 2029 00:00:00 GMT", None),
        ("-1", None),
    ] {
        assert_eq!(
            retry_after(text, now),
            expected.map(Duration::from_secs),
            "{text}"
        );
    }
}

#[test]
fn urls_are_checked_and_never_shown() {
    for start in [
        "",
        "h",
        "ftp://h",
        "http://u:p@h",
        "http://h:70000",
        "http://:80",
        "http://::1",
        "http://h ",
    ] {
        assert!(
            !format!("{start}/token")
                .parse::<Url>()
                .unwrap_err()
                .contains("token")
        );
    }
    assert!(!format!("{:?}", "https://[::1]:1/token".parse::<Url>().unwrap()).contains("token"));
}

#[tokio::test]
async fn only_the_status_determines_the_outcome() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("[::1]:0").await.unwrap();
    let config = webhook(
        dir.path(),
        &format!("http://{}/a?b", listener.local_addr().unwrap()),
        SECRET,
    );
    let signer = Webhook::open(&config).unwrap();
    let hook = hook(Target::Webhook(config));
    let receiver = Receiver::open(&hook).unwrap();
    let event = [event()];

    let cases = [
        (202, Ok(())),
        (307, Err(FailureKind::Unavailable)),
        (422, Err(FailureKind::Rejected)),
        (429, Err(FailureKind::Busy(Duration::from_secs(7)))),
        (500, Err(FailureKind::Failed)),
    ];
    for (status, expected) in cases {
        let server = async { respond(listener.accept().await.unwrap().0, status).await };
        let (outcome, request) = tokio::join!(receiver.deliver(&event), server);
        assert_eq!(outcome.map_err(|it| it.kind), expected, "{status}");
        let (head, body) = request.split_once("\r\n\r\n").unwrap();
        let header = |name| {
            head.lines()
                .find_map(|line| line.strip_prefix(name))
                .unwrap()
        };
        let signature = signer.sign(
            header("webhook-id: "),
            header("webhook-timestamp: ").parse().unwrap(),
            body,
        );
        assert_eq!(
            (header("POST "), header("webhook-signature: ")),
            ("/a?b HTTP/1.1", &*signature)
        );
    }

    let impatient = Receiver::open(&HookConfig {
        timeout: Duration::from_millis(50),
        ..hook
    })
    .unwrap();
    assert_eq!(
        impatient.deliver(&event).await.unwrap_err().reason,
        "timed out after 50ms"
    );
}

#[tokio::test]
async fn https_checks_the_issuer_and_the_name() {
    let dir = tempfile::tempdir().unwrap();
    let listener = TcpListener::bind("[::1]:0").await.unwrap();
    let [right, other] =
        ["::1", "other"].map(|name| rcgen::generate_simple_self_signed([name.to_owned()]).unwrap());
    let mut config = webhook(
        dir.path(),
        &format!("https://{}", listener.local_addr().unwrap()),
        SECRET,
    );
    config.ca = Some(dir.path().join("ca"));

    // As `openssl req -x509` makes it.
    let [like_openssl, expired] = [9999, 2001].map(|year| {
        let mut params = rcgen::CertificateParams::default();
        let signing_key = rcgen::KeyPair::generate().unwrap();
        params.is_ca = rcgen::IsCa::Ca(rcgen::BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        rcgen::CertifiedKey {
            cert: params.self_signed(&signing_key).unwrap(),
            signing_key,
        }
    });

    for (served, trusted, problem) in [
        (&right, &right, ""),
        (&like_openssl, &like_openssl, ""),
        (&right, &other, "is not trusted"),
        (&like_openssl, &other, "is not trusted"),
        (&other, &other, "lacks the host"),
        (&expired, &expired, "has expired"),
    ] {
        let is_valid = problem.is_empty();
        fs::write(dir.path().join("ca"), trusted.cert.pem()).unwrap();
        let chain = vec![served.cert.der().clone()];
        let key = served.signing_key.serialize_der();
        let tls = rustls::ServerConfig::builder_with_provider(
            leasehold_proto_grpc::tls::crypto_provider(),
        )
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(chain, key.try_into().unwrap());
        let server = async {
            let acceptor = tokio_rustls::TlsAcceptor::from(Arc::new(tls.unwrap()));
            Some(
                respond(
                    acceptor
                        .accept(listener.accept().await.unwrap().0)
                        .await
                        .ok()?,
                    200,
                )
                .await,
            )
        };
        let webhook = Webhook::open(&config).unwrap();
        let event = event();
        let (outcome, request) = tokio::join!(webhook.deliver(&event), server);
        assert_eq!(
            (outcome.is_ok(), request.is_some()),
            (is_valid, is_valid),
            "{outcome:?}"
        );
        assert!(
            outcome
                .err()
                .is_none_or(|failure| failure.reason.contains(problem)),
            "{problem}"
        );
    }
}

#[test]
#[ignore = "suite: system"]
fn unusable_programs_and_exposed_data_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    let at = |name: &str| dir.path().join(name);
    for name in ["data/state", "data2", "logs"] {
        fs::create_dir_all(at(name)).unwrap();
    }
    symlink(at("data"), at("link")).unwrap();

    for (script, mode, allowed, expected) in [
        ("#!/bin/sh\n", 0o755, "data2", "accepted"),
        ("#!/bin/sh\n", 0o755, ".", "would expose"),
        ("#!/bin/sh\n", 0o755, "data/state", "would expose"),
        ("#!/bin/sh\n", 0o755, "link", "would expose"),
        ("#!/bin/sh\n", 0o755, "logs", "would expose"),
        ("#!/bin/sh\n", 0o755, "missing", "create it"),
        ("#!/bin/sh\n", 0o644, "data2", "chmod"),
        ("#!/bin/sh\r\n", 0o755, "data2", "CRLF"),
        ("\u{feff}#!/bin/sh\n", 0o755, "data2", "byte order mark"),
    ] {
        fs::write(at("script"), script).unwrap();
        fs::set_permissions(at("script"), fs::Permissions::from_mode(mode)).unwrap();
        let read = vec![at(allowed)];
        let protected = vec![at("data"), at("logs/not/created")];
        let program = ProgramConfig {
            path: at("script"),
            read,
            protected,
            ..ProgramConfig::default()
        };
        let opened = Receiver::open(&hook(Target::Program(program)));
        let outcome = opened.map_or_else(|error| error.to_string(), |_| "accepted".to_owned());
        assert!(
            outcome.contains(expected),
            "{script:?} with {allowed}: {outcome}"
        );
    }
}

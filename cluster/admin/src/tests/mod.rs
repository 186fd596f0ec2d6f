//! Tests of the admin command against a fake store on loopback, without TLS.

mod fake_store;
mod network;
mod wording;

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use clap::Parser;
use jiff::Timestamp;
use leasehold_client::json::field::NEVER;
use leasehold_client::{AdminError, StoreAccess};
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_proto::v1;
use leasehold_proto_grpc::services::admin_server::AdminServer;
use leasehold_proto_grpc::tls::Security;
use leasehold_store_formats::lease::ClientLease;
use tokio::net::TcpListener;
use tokio_stream::wrappers::TcpListenerStream;

use crate::AdminCommand;
use crate::commands::lease::{LeaseAction, view};
use crate::commands::{Action, execute, trace};
use fake_store::{Node, info, serve};

#[derive(Parser)]
struct Cli {
    #[command(flatten)]
    admin: AdminCommand,
}

/// Returns an address with no listener. On 127.0.0.1, another test could be given the port.
async fn unused_address() -> SocketAddr {
    TcpListener::bind("127.0.0.3:0")
        .await
        .unwrap()
        .local_addr()
        .unwrap()
}

async fn admin(line: &[&str]) -> Result<String, Failure> {
    let command = Cli::try_parse_from([&["admin", "--insecure-loopback"], line].concat())
        .unwrap()
        .admin;
    execute(
        &command.global,
        &command.global.store.access()?,
        &command.action,
    )
    .await
}

#[tokio::test]
async fn redirect_loop_terminates() {
    let first = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = first.local_addr().unwrap();
    let node = Node {
        leader: Some(address.to_string()),
        ..Node::default()
    };
    let server = tonic::transport::Server::builder().add_service(AdminServer::new(node));
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(first)));
    let access = StoreAccess::new(vec![address.to_string()], Security::InsecureLoopback);
    let request = v1::ApplyNetworkRequest::default();
    let error = access
        .call(async |mut store| store.apply_network(request.clone()).await)
        .await
        .unwrap_err();
    assert!(matches!(error, AdminError::Unavailable { .. }), "{error}");
}

#[tokio::test]
async fn redirect_error_names_redirecting_node() {
    let leader = unused_address().await.to_string();
    let follower = serve(Node {
        leader: Some(leader.clone()),
        ..Node::default()
    })
    .await
    .to_string();
    let access = StoreAccess::new(vec![follower.clone()], Security::InsecureLoopback);
    let request = v1::ApplyNetworkRequest::default();
    let error = access
        .call(async |mut store| store.apply_network(request.clone()).await)
        .await
        .unwrap_err();
    let expected = format!("\n  {leader} (leader address reported by {follower}): cannot connect");
    assert!(error.to_string().contains(&expected), "{error}");
}

#[tokio::test]
async fn unreachable_addresses_are_recorded_despite_success() {
    let store = serve(Node::default()).await.to_string();
    let before = unused_address().await.to_string();
    let after = unused_address().await.to_string();
    let access = StoreAccess::new(
        vec![before.clone(), store, after.clone()],
        Security::InsecureLoopback,
    );
    let unreachable = || access.unreachable().into_keys().collect::<Vec<_>>();

    access
        .call(async |mut store| store.status(v1::StatusRequest::default()).await)
        .await
        .unwrap();
    assert_eq!(unreachable(), std::slice::from_ref(&before));

    access.probe_all().await;
    let mut both = vec![before, after];
    both.sort();
    assert_eq!(unreachable(), both);
    assert!(
        access
            .unreachable()
            .values()
            .all(|why| why.contains("refused")),
        "{:?}",
        access.unreachable()
    );
}

#[test]
fn ended_leases_show_no_remaining_time() {
    let shown = |state: i32| {
        let mut info = info();
        info.lease.as_mut().unwrap().state = state;
        normalized_lines(&view::format_table(&[info]))[1].clone()
    };
    assert!(shown(1).contains(" ACTIVE for 1h 3m lan "), "{}", shown(1));
    for state in [3, 5, 7, 8] {
        let line = shown(state);
        assert!(line.contains(" - lan ") && !line.contains("1h"), "{line}");
    }
}

#[test]
fn accepts_common_duid_and_lease_formats() {
    let parse = |line: &[&str]| {
        Cli::try_parse_from([&["admin"], line].concat()).map(|line| line.admin.action)
    };
    for duid in [
        "00:01:AB:0c",
        "00-01-ab-0c",
        "0x0001ab0c",
        "0001ab0c",
        "00 01 ab 0c",
        "0001.ab0c",
    ] {
        let Ok(Action::Leases { filter, .. }) = parse(&["leases", "--duid", duid]) else {
            panic!("{duid}")
        };
        assert_eq!(filter.duid.unwrap().as_bytes(), [0, 1, 0xab, 0xc], "{duid}");
    }
    for lease in ["2001:db8::", "2001:db8::/56"] {
        assert!(
            matches!(parse(&["lease", lease]), Ok(Action::Lease { .. })),
            "{lease}"
        );
    }
    let free = ["lease", "free", "2001:db8::1"];
    let confirmed = parse(&[&free[..], &["--i-made-sure"]].concat());
    assert!(matches!(
        confirmed,
        Ok(Action::Lease {
            action: Some(LeaseAction::Free { .. }),
            ..
        })
    ));
    let wrong = parse(&["--store", "store-1", "status"])
        .unwrap_err()
        .to_string();
    assert!(wrong.contains("expected HOST:PORT"), "{wrong}");
}

#[tokio::test]
async fn failures_have_their_exit_codes() {
    let store = serve(Node::default()).await.to_string();
    let dead = unused_address().await.to_string();
    for (address, line, kind, expected) in [
        (
            &dead,
            &["status"][..],
            ExitKind::Unreachable,
            "cannot reach any store node:\n  127.0.0.3:",
        ),
        (
            &store,
            &["frontends"][..],
            ExitKind::Refused,
            "may not do this\nSelect another profile",
        ),
        (
            &store,
            &["lease", "2001:db8::1"][..],
            ExitKind::Other,
            "no lease covers 2001:db8::1",
        ),
        (
            &store,
            &["network", "show"][..],
            ExitKind::Other,
            "no such version",
        ),
    ] {
        let failure = admin(&[&["--store", address.as_str()], line].concat())
            .await
            .unwrap_err();
        assert_eq!(failure.kind, kind, "{failure}");
        assert!(failure.message.contains(expected), "{failure}");
    }
    let usage = admin(&["status"]).await.unwrap_err();
    assert_eq!(usage.kind, ExitKind::Usage);
    let usage = admin(&["--store", "10.0.0.1:1", "status"])
        .await
        .unwrap_err();
    assert!(usage.message.contains("not a loopback address"));
}

#[tokio::test]
async fn leases_are_streamed_and_printed() {
    let store = serve(Node::default()).await.to_string();
    let text = admin(&["--store", &store, "leases", "--limit", "2"])
        .await
        .unwrap();
    let lines: Vec<String> = text
        .lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect();
    assert_eq!(
        lines,
        [
            "lease state valid link pool ia iaid duid frontend name mac",
            "2020:2020:2020:2020:2020:2020:2020:2020 ACTIVE for 1h 3m lan lan-na na 7 00011b5b fe-a \\u{1b}[31mevil\\u{9b} -",
            "2020:2020:2020:2020:2020:2020:2020:2020 ACTIVE for 1h 3m lan lan-na na 7 00011b5b fe-a \\u{1b}[31mevil\\u{9b} -",
        ]
    );
}

#[tokio::test]
async fn trace_follows_leader_and_resumes_for_remaining_time() {
    let traced = Arc::new(Mutex::new(Vec::new()));
    let leader = serve(Node {
        traced: Arc::clone(&traced),
        ..Node::default()
    })
    .await
    .to_string();
    let follower = serve(Node {
        leader: Some(leader),
        ..Node::default()
    })
    .await
    .to_string();
    let line = [
        "admin",
        "--insecure-loopback",
        "--store",
        &follower,
        "trace",
        "--duid",
        "0001aa",
        "--for",
        "1h",
    ];
    let command = Cli::try_parse_from(line).unwrap().admin;
    let Action::Trace(arguments) = &command.action else {
        panic!("{command:?}")
    };
    let mut text = Vec::new();
    trace::run(
        command.global.output,
        &command.global.store.access().unwrap(),
        arguments,
        &mut text,
    )
    .await
    .unwrap();
    assert_eq!(
        String::from_utf8(text).unwrap().lines().collect::<Vec<_>>(),
        [
            "-- trace started by leader store-1 on fe-a",
            "-- interrupted (this store node lost leadership); reconnecting",
            "-- trace started by leader store-2 on fe-a",
        ]
    );
    let traced = traced.lock().unwrap();
    assert!(
        traced[1].span_ms <= traced[0].span_ms && traced[0].span_ms <= 3_600_000,
        "{traced:?}"
    );
    assert_eq!(traced[1].client, traced[0].client);
}

fn secs_until(time: &serde_json::Value) -> i64 {
    let time: Timestamp = time.as_str().unwrap().parse().unwrap();
    time.as_second() - Timestamp::now().as_second()
}

fn normalized_lines(text: &str) -> Vec<String> {
    text.lines()
        .map(|line| line.split_whitespace().collect::<Vec<_>>().join(" "))
        .collect()
}

// Covers FO-704, SEC-12.
#[tokio::test]
async fn declare_down_is_checked_and_lists_sessions() {
    let store = serve(Node::default()).await.to_string();
    let text = admin(&[
        "--store",
        &store,
        "frontend",
        "declare-down",
        "fe-b",
        "--i-made-sure",
    ])
    .await;
    assert_eq!(text.unwrap(), "fe-b: declared down (sessions 7, 9)");

    let refused = admin(&[
        "--store",
        &store,
        "frontend",
        "declare-down",
        "fe-a",
        "--i-made-sure",
    ])
    .await;
    assert_eq!(refused.unwrap_err().kind, ExitKind::Refused);

    let text = admin(&["--store", &store, "frontend", "withdraw-down", "fe-a"])
        .await
        .unwrap();
    assert_eq!(text, "fe-a: no longer declared down (sessions 7, 9)");

    let text = admin(&["--store", &store, "frontend", "drain", "fe-a"])
        .await
        .unwrap();
    assert_eq!(text, "fe-a: draining");
    let text = admin(&["--store", &store, "frontend", "undrain", "fe-a"])
        .await
        .unwrap();
    assert_eq!(text, "fe-a: was not draining");
}

#[tokio::test]
async fn pools_show_usage_and_reopen_times() {
    let store = serve(Node::default()).await.to_string();
    let text = admin(&["--store", &store, "pools"]).await.unwrap();
    assert_eq!(
        normalized_lines(&text)[1],
        "lan-na 0% 40 1.8e19 1.8e19 shrinking, 256 closed after a crash (first reopens in 1h, last after operator action)"
    );
    let wide = admin(&["--store", &store, "pools", "--wide"])
        .await
        .unwrap();
    assert!(
        normalized_lines(&wide)[1]
            .ends_with(" main 512 18446744073709550848 40 ACTIVE fe-a 480 - -"),
        "{wide}"
    );
    let json = admin(&["--store", &store, "--output", "json", "pools"])
        .await
        .unwrap();
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert!((3590..=3600).contains(&secs_until(&json[0]["closed_first"])));
    assert_eq!(json[0]["available"], "18446744073709551576");
    assert_eq!(json[0]["closed_last"], NEVER);
}

// Covers FO-810.
#[tokio::test]
async fn conflicts_and_events_are_listed() {
    let store = serve(Node::default()).await.to_string();
    let text = admin(&["--store", &store, "conflicts"]).await.unwrap();
    assert_eq!(
        normalized_lines(&text)[1..],
        [
            "4 1m ago two-clients 2001:db8::1 0001 0002 - fe-a",
            "5 0ms ago two-addresses 2001:db8::2 0001 - 2001:db8::3 fe-b"
        ]
    );

    let json = admin(&[
        "--store",
        &store,
        "--output",
        "json",
        "conflicts",
        "--after",
        "4",
    ])
    .await
    .unwrap();
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(
        (json[0]["number"].as_u64(), json[0]["lost_duid"].is_null()),
        (Some(5), true)
    );

    let text = admin(&["--store", &store, "events"]).await.unwrap();
    assert_eq!(
        normalized_lines(&text)[1],
        "1 1m 1s ago pair COMMUNICATIONS-INTERRUPTED fe-b is not heard"
    );
}

// Covers SV-401.
#[tokio::test]
async fn reconfigure_takes_exactly_one_target() {
    let store = serve(Node::default()).await.to_string();
    let line = [
        "--store",
        &store,
        "reconfigure",
        "--link",
        "lan",
        "--message",
        "information-request",
    ];
    let text = admin(&line).await.unwrap();
    assert_eq!(
        text,
        "Reconfigure request 7: asking the clients of 3 leases to send Information-request"
    );

    let line = [
        "--store",
        &store,
        "--output",
        "json",
        "reconfigure",
        "--duid",
        "00:01:1b",
        "--message",
        "renew",
    ];
    let json: serde_json::Value = serde_json::from_str(&admin(&line).await.unwrap()).unwrap();
    assert_eq!(
        (json["number"].as_u64(), json["leases"].as_u64()),
        (Some(8), Some(1))
    );

    for wrong in [
        &["--message", "renew"][..],
        &["--all", "--link", "lan", "--message", "renew"],
        &["--all"],
    ] {
        let line = [
            &[
                "admin",
                "--insecure-loopback",
                "--store",
                &store,
                "reconfigure",
            ],
            wrong,
        ]
        .concat();
        assert!(Cli::try_parse_from(line).is_err(), "{wrong:?}");
    }
}

// Covers SV-381.
#[tokio::test]
async fn registrations_are_paged() {
    let store = serve(Node::default()).await.to_string();
    let text = admin(&["--store", &store, "registrations"]).await.unwrap();
    assert_eq!(
        normalized_lines(&text)[1..],
        [
            "2001:db8::1 lan 00031b 1m fe-a",
            "2001:db8::2 lan 00031b 1m -"
        ]
    );

    let line = [
        "--store",
        &store,
        "--output",
        "json",
        "registrations",
        "--duid",
        "0001abcd",
        "--link",
        "wan",
    ];
    let json: serde_json::Value = serde_json::from_str(&admin(&line).await.unwrap()).unwrap();
    assert_eq!(
        (&json[1]["registration"]["duid"], &json[1]["link"]),
        (&"0001abcd".into(), &"wan".into())
    );
    assert!((50..=60).contains(&secs_until(&json[0]["registration"]["valid_until"])));
    assert_eq!(json[1]["frontend"], "");
}

#[test]
fn client_text_is_escaped() {
    let lease = ClientLease::from(&info());
    let json = serde_json::to_string(&lease).unwrap();
    let human = view::format_details(&info(), true);
    for text in [&json, &human] {
        assert!(text.is_ascii() && !text.contains('\u{1b}'), "{text}");
    }
    assert!(
        json.contains("\"duid\":\"00011b5b\",\"ia\":\"na\",\"iaid\":7"),
        "{json}"
    );
    assert!((3770..=3780).contains(&secs_until(&lease.valid_until.into())));
    assert!(
        human.contains("preferred 1m 30s, valid infinite"),
        "{human}"
    );
}

#[tokio::test]
async fn failed_backup_leaves_directory_unchanged() {
    let store = serve(Node::default()).await.to_string();
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("backup");
    for (before, expected) in [
        ("LHSTORE\nof yesterday", "checksum mismatch"),
        ("[admin]", "is not a readable backup"),
    ] {
        std::fs::write(&file, before).unwrap();
        let text = admin(&["--store", &store, "backup", file.to_str().unwrap()])
            .await
            .unwrap_err()
            .message;
        assert!(text.contains(expected), "{text}");
        assert_eq!(std::fs::read_to_string(&file).unwrap(), before);
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1);
    }
}

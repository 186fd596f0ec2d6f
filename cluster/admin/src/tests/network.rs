//! Tests of `leasehold network`.

use leasehold_config::{NetworkConfig, network_toml};

use super::*;

/// The fake store lists no frontends, so a loss of leases cannot be ruled out.
const ALLOW: &str = "--allow-lease-loss";

const NETWORK: &str = r#"
[[link]]
name = "lan"
prefixes = ["2001:db8:1::/64"]
[[pool]]
name = "lan-na"
link = "lan"
addresses = "2001:db8:1::/64"
[[relationship]]
name = "main"
primary = "fe-a"
pools = ["lan-na"]
"#;

/// Writes a network file to a temporary directory.
fn file(text: &str) -> (tempfile::TempDir, String) {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("n.toml");
    std::fs::write(&path, text).unwrap();
    (dir, path.display().to_string())
}

#[tokio::test]
async fn accepts_responses_larger_than_4_mib() {
    let name = "n".repeat(5 << 20);
    let host = v1::Host {
        name: name.clone(),
        ..v1::Host::default()
    };
    let network = v1::Network {
        hosts: vec![host],
        ..v1::Network::default()
    };
    let request = v1::ApplyNetworkRequest {
        network: Some(network),
        ..v1::ApplyNetworkRequest::default()
    };
    let node = Node {
        applied: Arc::new(Mutex::new(vec![request])),
        ..Node::default()
    };
    let access = StoreAccess::new(
        vec![serve(node).await.to_string()],
        Security::InsecureLoopback,
    );
    let request = v1::ShowNetworkRequest::default();
    let shown = access
        .call(async |mut store| store.show_network(request.clone()).await)
        .await
        .unwrap();
    assert!(shown.hosts[0].name == name);
}

#[tokio::test]
async fn apply_finds_the_leader_past_a_dead_node_and_show_prints_the_file() {
    let applied = Arc::new(Mutex::new(Vec::new()));
    let leader = serve(Node {
        applied: Arc::clone(&applied),
        ..Node::default()
    })
    .await
    .to_string();
    let follower = serve(Node {
        leader: Some(leader.clone()),
        applied: Arc::clone(&applied),
        ..Node::default()
    })
    .await
    .to_string();
    let dead = unused_address().await.to_string();
    let (_dir, path) = file(NETWORK);
    let config = NetworkConfig::load(path.as_ref()).unwrap();
    let line = [
        "--store",
        &dead,
        "--store",
        &follower,
        "network",
        "apply",
        &path,
        "--expected-version",
        "2",
    ];
    assert_eq!(admin(&line).await.unwrap(), "Network version 1 is active.");
    let dry_runs: Vec<bool> = applied
        .lock()
        .unwrap()
        .iter()
        .map(|request| request.dry_run)
        .collect();
    assert_eq!(dry_runs, [true, false], "a dry run comes first");
    let request = applied.lock().unwrap()[1].clone();
    assert_eq!(request.expected_version, 2);
    assert_eq!(request.network.as_ref(), Some(&config.to_wire()));
    let shown = admin(&["--store", &leader, "network", "show"])
        .await
        .unwrap();
    assert_eq!(shown, network_toml(&config.network).unwrap());
    let json = admin(&["--store", &leader, "--output", "json", "network", "show"])
        .await
        .unwrap();
    let json: serde_json::Value = serde_json::from_str(&json).unwrap();
    assert_eq!(json["pool"][0]["addresses"], "2001:db8:1::/64");
}

#[tokio::test]
async fn versions_are_listed_compared_and_rolled_back() {
    let node = Node::default();
    let applied = Arc::clone(&node.applied);
    let store = serve(node).await.to_string();
    let run = async |line: &[&str]| {
        admin(&[&["--store", &store, "network"], line].concat())
            .await
            .unwrap()
    };
    let (_dir, old) = file(NETWORK);
    let (_other_dir, new) = file(&NETWORK.replace(
        "[[relationship]]",
        "valid_lifetime = \"1d\"\n[[relationship]]",
    ));
    run(&["apply", &old]).await;
    let text = run(&["apply", &new, "--dry-run"]).await;
    let lines: Vec<&str> = text.lines().collect();
    assert_eq!(
        lines,
        [
            "The configuration is valid and would become version 2. Nothing was changed (--dry-run).",
            "pool lan-na: mclt 2d → 1d",
            "pool lan-na: preferred lifetime 1d → 12h",
            "pool lan-na: valid lifetime 2d → 1d",
        ]
    );
    run(&["apply", &new, ALLOW, "--note", "shorter \u{1b}[2J"]).await;
    for (from, to) in [
        ("1", "2"),
        ("1", "current"),
        (&old, "2"),
        ("1", &new),
        (&old, &new),
    ] {
        assert_eq!(
            run(&["diff", from, to]).await.lines().collect::<Vec<_>>(),
            lines[1..],
            "{from} {to}"
        );
    }
    assert_eq!(run(&["diff", "2"]).await, "no difference");
    assert_eq!(
        run(&["rollback", "1", ALLOW]).await,
        "Network version 3 is active."
    );
    assert_eq!(run(&["diff", "1", "3"]).await, "no difference");
    assert_eq!(
        normalized_lines(&run(&["history"]).await),
        [
            "version applied by note",
            "1 - - -",
            "2 2026-09-21T14:13:20Z alice shorter \\u001b[2J",
            "3 2026-09-21T14:13:20Z alice rollback to version 1",
        ]
    );
    assert_eq!(
        run(&["show", "2"]).await,
        network_toml(&NetworkConfig::load(new.as_ref()).unwrap().network).unwrap()
    );
    let json: serde_json::Value = serde_json::from_str(
        &admin(&["--store", &store, "--output", "json", "network", "history"])
            .await
            .unwrap(),
    )
    .unwrap();
    assert_eq!(
        (json[0]["about"].is_null(), &json[1]["about"]["note"]),
        (true, &"shorter \u{1b}[2J".into())
    );
    run(&[
        "rollback",
        "2",
        "--note",
        "back",
        "--expected-version",
        "3",
        "--dry-run",
    ])
    .await;
    let last = applied.lock().unwrap().last().cloned().unwrap();
    assert_eq!(
        (last.note.as_str(), last.expected_version, last.dry_run),
        ("back", 3, true)
    );
    let missing = admin(&["--store", &store, "network", "rollback", "9"])
        .await
        .unwrap_err();
    assert_eq!(
        (missing.kind, missing.message.as_str()),
        (ExitKind::Other, "no such version")
    );
}

#[tokio::test]
async fn a_file_is_applied_to_one_relationship_and_then_to_all() {
    let store = serve(Node::default()).await.to_string();
    let run = async |line: &[&str]| admin(&[&["--store", &store, "network"], line].concat()).await;
    let two = NETWORK.to_owned()
        + &NETWORK
            .replace("lan", "wan")
            .replace("main", "far")
            .replace(":1::", ":2::");
    let (_a, old) = file(&two);
    let (_b, new) = file(&format!(
        "options.sol_max_rt = 3600\nlifetimes.t1 = 0.4\n{two}"
    ));
    let (_c, moved) = file(&two.replace(":2::", ":3::"));
    run(&["apply", &old]).await.unwrap();
    for (file, name, why) in [
        (&moved, "main", "pool `wan-na` of another"),
        (&new, "mein", "no [[relationship]]"),
    ] {
        assert!(
            run(&["apply", file, "--only", name])
                .await
                .unwrap_err()
                .message
                .contains(why)
        );
    }
    run(&["apply", &new, ALLOW, "--only", "main"])
        .await
        .unwrap();
    assert_eq!(
        run(&["diff", "1"]).await.unwrap(),
        "link lan: option sol_max_rt none → 3600\npool lan-na: t1 0.5 → 0.4"
    );
    run(&["apply", &new, ALLOW]).await.unwrap();
    assert_eq!(run(&["diff", &new]).await.unwrap(), "no difference");
}

//! Operator actions and their audit records.

use std::path::PathBuf;
use std::process::{Command, Output};
use std::time::Duration;

use leasehold_load::Run;
use leasehold_load::local::LocalCluster;
use leasehold_proto_grpc::identity::Role;
use leasehold_tests::cluster::{active_leases, binary, renewal_plan, start_serving};
use serde_json::Value;

use super::issue;
use crate::site::{STORES, TIMEOUT, admin, admin_json, until};

fn admin_with(cluster: &LocalCluster, [ca, cert, key]: &[PathBuf; 3], args: &[&str]) -> Output {
    let mut command = Command::new(binary());
    command
        .args(["--output", "json", "--ca"])
        .arg(ca)
        .arg("--cert")
        .arg(cert)
        .arg("--key")
        .arg(key);
    for (_, address) in cluster.layout().stores() {
        command.args(["--store", &address.to_string()]);
    }
    command.args(args).output().unwrap()
}

#[test]
fn operator_ends_a_lease_and_the_audit_log_survives_a_crash() {
    let (mut cluster, _dir) = start_serving();
    let clients = Run::start(renewal_plan(&cluster, 1, Duration::from_secs(600))).unwrap();
    let first = cluster.wait_until("a lease", TIMEOUT, |cluster| {
        Ok(active_leases(cluster).into_keys().next())
    });
    let address = first.unwrap().to_string();
    let otto = issue(&cluster, Role::Operator, "otto");
    let vera = issue(&cluster, Role::Viewer, "vera");
    let as_otto = |cluster: &LocalCluster, words: &[&str]| {
        leasehold_tests::released::json("otto", &admin_with(cluster, &otto, words))
    };

    for _ in 0..3 {
        assert_eq!(
            admin_with(&cluster, &vera, &["lease", "end", &address])
                .status
                .code(),
            Some(5)
        );
    }
    assert_eq!(
        admin_with(&cluster, &otto, &["lease", "unquarantine", &address])
            .status
            .code(),
        Some(5)
    );
    let ended = as_otto(&cluster, &["lease", "end", &address]);
    assert!(
        ended["state"] == "abandoned"
            && ended["quarantine_until"].as_str().unwrap()
                >= ended["valid_until"].as_str().unwrap(),
        "{ended}"
    );
    until(&mut cluster, "another address for its client", |cluster| {
        let leases = admin_json(
            cluster,
            &["leases", "--state", "active", "--pool", "addresses"],
        );
        (leases[0]["duid"] == ended["duid"])
            .then_some(())
            .ok_or(leases.to_string())
    });
    clients.finish_early();
    clients.join().unwrap();
    let endless = as_otto(
        &cluster,
        &["lease", "quarantine", &address, "--for", "ever"],
    );
    assert!(
        endless["in_quarantine"] == true && endless["quarantine_until"].is_null(),
        "{endless}"
    );
    assert!(
        as_otto(&cluster, &["lease", "unquarantine", &address])["quarantine_until"].is_string()
    );
    assert_eq!(
        admin_with(&cluster, &otto, &["frontend", "retire", "fe-b"])
            .status
            .code(),
        Some(5)
    );
    assert_eq!(
        admin_json(&cluster, &["frontends", "--filter", "draining=true"]),
        Value::Array(Vec::new())
    );
    assert_eq!(
        admin_with(&cluster, &otto, &["audit"]).status.code(),
        Some(5)
    );

    let before = admin_json(&cluster, &["audit"]);
    for name in STORES {
        cluster.kill(name).unwrap();
    }
    cluster.start_all().unwrap();
    // Listing the audit log commits an entry, so it fails if the leader changes meanwhile.
    let after = cluster.wait_until("the audit log", TIMEOUT, |cluster| {
        let output = admin(cluster, &["audit"]);
        if output.status.success() {
            Ok(Some(output))
        } else {
            Err(String::from_utf8_lossy(&output.stderr).into_owned())
        }
    });
    assert_eq!(
        leasehold_tests::released::json("audit", &after.unwrap()),
        before
    );
    let describe = |call: &Value| {
        ["role", "name", "call", "result"]
            .map(|field| call[field].as_str().unwrap())
            .join(" ")
    };
    let calls: Vec<&Value> = before
        .as_array()
        .unwrap()
        .iter()
        .map(|item| &item["record"])
        .filter(|call| call["result"] != "")
        .collect();
    let mut entries: Vec<String> = calls.iter().map(|call| describe(call)).collect();
    // Followers also deny calls, but record that only in their log.
    let denied = |line: &String| line.ends_with("denied");
    assert!(
        entries
            .iter()
            .filter(|line| denied(line) && line.starts_with("viewer"))
            .count()
            <= 1,
        "{entries:?}"
    );
    entries.retain(|line| !denied(line));
    let otto_calls = [
        "UnquarantineLease refused",
        "EndLease done",
        "QuarantineLease done",
        "UnquarantineLease done",
    ];
    assert_eq!(entries[0], "admin admin Admin/ApplyNetwork done");
    assert_eq!(
        entries[1..],
        otto_calls.map(|call| format!("operator otto Admin/{call}"))
    );
    let end = calls
        .iter()
        .find(|call| describe(call) == "operator otto Admin/EndLease done")
        .unwrap();
    assert!(
        end["subject"] == address.as_str() && end["from"].as_str().unwrap().starts_with("[::1]:"),
        "{end}"
    );
    let shown = Command::new(binary())
        .args(["certs", "show"])
        .arg(&otto[1])
        .output()
        .unwrap()
        .stdout;
    assert!(
        String::from_utf8(shown)
            .unwrap()
            .contains(end["certificate"].as_str().unwrap()),
        "{end}"
    );
    let logs: String = STORES
        .iter()
        .map(|name| std::fs::read_to_string(cluster.layout().log_file(name)).unwrap())
        .collect();
    assert!(
        logs.lines()
            .any(|line| line.contains("call_denied") && line.contains("vera"))
    );
}

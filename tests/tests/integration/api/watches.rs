//! Watches across leader failures.

use std::collections::BTreeMap;
use std::process::Command;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{active_count, active_leases, binary, start_serving};
use serde_json::Value;

use super::{BackgroundProcess, size};
use crate::site::{admin_json, obtain_leases, until};

fn follow(cluster: &mut LocalCluster, what: &[&str]) -> BackgroundProcess {
    let mut command = Command::new(binary());
    command
        .args(["--output", "json", "-c"])
        .arg(cluster.layout().profile_file())
        .arg("follow")
        .args(what);
    BackgroundProcess::start(cluster, &what.join("-"), &mut command, "following")
}

fn records(process: &BackgroundProcess) -> Vec<Value> {
    process
        .text()
        .lines()
        .map(|line| serde_json::from_str(line).unwrap())
        .collect()
}

#[test]
#[ignore = "suite: system"]
fn watches_deliver_each_change_once_across_leader_failures() {
    let (mut cluster, _dir) = start_serving();
    let events = follow(&mut cluster, &["events", "--after", "0"]);
    let leases = follow(&mut cluster, &["leases"]);
    let pools = follow(&mut cluster, &["pools"]);
    let rounds = size("LEASEHOLD_LEADERS_KILLED", 3);
    for round in 0..rounds {
        let leader = cluster.leader().unwrap();
        cluster.kill(&leader).unwrap();
        obtain_leases(&mut cluster, 100, u64::from(round) + 1);
        cluster.start(&leader).unwrap();
    }

    let held = active_leases(&mut cluster);
    let last_event = admin_json(&cluster, &["events"]).as_array().unwrap().len();
    until(&mut cluster, "the last changes", |_| {
        let pool = records(&pools)
            .into_iter()
            .rfind(|pool| pool["name"] == "addresses")
            .unwrap_or_default();
        let seen = (
            records(&events).len(),
            records(&leases).len(),
            active_count(&pool),
        );
        (seen.0 >= last_event && seen.1 >= held.len() && seen.2 == Some(held.len() as u64))
            .then_some(())
            .ok_or(format!("{seen:?}"))
    });
    let numbers: Vec<u64> = records(&events)
        .iter()
        .map(|event| event["number"].as_u64().unwrap())
        .collect();
    assert_eq!(numbers, (1..=numbers.len() as u64).collect::<Vec<_>>());
    // A client retransmits if its Reply is late, so one lease may change in several revisions.
    let seen = records(&leases);
    let mut revisions = BTreeMap::<_, Vec<_>>::new();
    for change in &seen {
        let lease_revisions = revisions
            .entry(change["resource"]["address"].as_str().unwrap())
            .or_default();
        assert!(
            !lease_revisions.contains(&&change["revision"]),
            "delivered twice: {change}"
        );
        lease_revisions.push(&change["revision"]);
    }
    until(&mut cluster, "every lease", |_| {
        let text = leases.text();
        held.keys()
            .find(|prefix| !text.contains(&format!("\"{prefix}\"")))
            .map_or(Ok(()), |gap| Err(gap.to_string()))
    });
    println!(
        "{rounds} leaders killed: {} changes of leases and {} events, no gaps or duplicates",
        seen.len(),
        numbers.len()
    );

    let never = crate::site::admin(&cluster, &["follow", "events", "--after", "99999"]);
    assert!(
        String::from_utf8_lossy(&never.stderr).contains("there is no event 99999"),
        "{never:?}"
    );
}

//! Watches while leaders are killed.

use std::collections::BTreeMap;
use std::process::Command;

use leasehold::local::LocalCluster;
use leasehold_tests::cluster::{active, binary, serving};
use serde_json::Value;

use super::{Printing, size};
use crate::site::{ask, lease, until};

fn follow(cluster: &mut LocalCluster, what: &[&str]) -> Printing {
    let mut command = Command::new(binary());
    command
        .args(["admin", "--output", "json", "-c"])
        .arg(cluster.layout().profile_file())
        .arg("follow")
        .args(what);
    Printing::start(cluster, &what.join("-"), &mut command, "following")
}

fn records(of: &Printing) -> Vec<Value> {
    of.text().lines().map(|line| serde_json::from_str(line).unwrap()).collect()
}

#[test]
fn watches_tell_each_change_once_while_leaders_are_killed() {
    let (mut cluster, _folder) = serving();
    let events = follow(&mut cluster, &["events", "--after", "0"]);
    let (leases, pools) = (follow(&mut cluster, &["leases"]), follow(&mut cluster, &["pools"]));
    let rounds = size("LEASEHOLD_LEADERS_KILLED", 3);
    for round in 0..rounds {
        let leader = cluster.leader().unwrap();
        cluster.kill(&leader).unwrap();
        lease(&mut cluster, 100, u64::from(round) + 1);
        cluster.start(&leader).unwrap();
    }

    let held = active(&mut cluster);
    let last_event = ask(&cluster, &["events"]).as_array().unwrap().len();
    until(&mut cluster, "the last changes", |_| {
        let pool = records(&pools).into_iter().rfind(|pool| pool["pool"] == "addresses").unwrap_or_default();
        let told = (records(&events).len(), records(&leases).len(), pool["leases"]["ACTIVE"].clone());
        (told.0 >= last_event && told.1 >= held.len() && told.2 == held.len())
            .then_some(())
            .ok_or(format!("{told:?}"))
    });
    let numbers: Vec<u64> = records(&events).iter().map(|event| event["number"].as_u64().unwrap()).collect();
    assert_eq!(numbers, (1..=numbers.len() as u64).collect::<Vec<_>>());
    // A client whose Reply was late asks again, so one lease may change in several revisions.
    let (told, mut revisions) = (records(&leases), BTreeMap::<_, Vec<_>>::new());
    for change in &told {
        let of_lease = revisions.entry(change["lease"].as_str().unwrap()).or_default();
        assert!(!of_lease.contains(&&change["revision"]), "told twice: {change}");
        of_lease.push(&change["revision"]);
    }
    until(&mut cluster, "every lease", |_| {
        let text = leases.text();
        held.keys()
            .find(|prefix| !text.contains(&format!("\"{prefix}\"")))
            .map_or(Ok(()), |gap| Err(gap.to_string()))
    });
    println!(
        "{rounds} leaders killed: {} changes of leases and {} events, no gap, no double",
        told.len(),
        numbers.len()
    );

    let never = crate::site::admin(&cluster, &["follow", "events", "--after", "99999"]);
    assert!(String::from_utf8_lossy(&never.stderr).contains("there is no event 99999"), "{never:?}");
}

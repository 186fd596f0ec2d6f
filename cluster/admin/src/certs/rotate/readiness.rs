//! Checks that the running cluster is ready for the next rotation step. Processes report their loaded certificates to
//! the leader, which reveals files that were not copied or are unreadable.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use leasehold_common::exit::Failure;
use leasehold_common::runtime;
use leasehold_proto::v1;
use leasehold_proto_grpc::identity::Role;
use leasehold_proto_grpc::process::process_info;

use crate::connection::StoreArguments;

/// Processes reload their files and report to the leader once a second.
const TIMEOUT: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(200);

/// What a step requires of every process.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::certs) enum Requirement {
    /// It trusts the new CA.
    Trust,
    /// It also has a certificate from the new CA.
    Certificate,
}

/// Queries the cluster and returns a message for each obstacle.
pub(super) fn check(
    store: &StoreArguments,
    new: &str,
    requirement: Requirement,
) -> Result<Vec<String>, Failure> {
    let access = store.access()?;
    let runtime = runtime()?;
    let start = Instant::now();
    store.print_context();

    let mut found = loop {
        let status =
            access.call(async |mut store| store.status(v1::StatusRequest::default()).await);
        let nodes = access.call(async |mut store| {
            store
                .list_store_nodes(v1::ListStoreNodesRequest::default())
                .await
        });
        let found = obstacles(
            &runtime.block_on(status)?,
            &runtime.block_on(nodes)?.nodes,
            new,
            requirement,
        );
        if found.is_empty() || start.elapsed() > TIMEOUT {
            break found;
        }
        std::thread::sleep(POLL);
    };

    found.extend(
        obstacle(Some(&process_info(access.security())), new, requirement)
            .map(|why| format!("this profile {why}")),
    );
    Ok(found)
}

/// Checks every store member, and every frontend that is configured or connected.
fn obstacles(
    status: &v1::StatusAnswer,
    nodes: &[v1::StoreNodeInfo],
    new: &str,
    requirement: Requirement,
) -> Vec<String> {
    let mut all = BTreeSet::new();
    for node in nodes {
        all.insert((Role::Store.as_str(), node.name.as_str()));
    }
    for name in status
        .relationships
        .iter()
        .flat_map(|r| [&r.primary, &r.secondary])
    {
        if !name.is_empty() {
            all.insert((Role::Frontend.as_str(), name.as_str()));
        }
    }
    for process in &status.processes {
        all.insert((process.role.as_str(), process.name.as_str()));
    }

    let mut found = Vec::new();
    for (role, name) in all {
        let reported = status
            .processes
            .iter()
            .find(|process| process.role == role && process.name == name);
        let info = reported.and_then(|process| process.info.as_ref());
        if let Some(why) = obstacle(info, new, requirement) {
            found.push(format!("{role} {name} {why}"));
        }
    }
    found
}

fn obstacle(
    info: Option<&v1::ProcessInfo>,
    new: &str,
    requirement: Requirement,
) -> Option<&'static str> {
    let Some(info) = info else {
        return Some(
            "is down, so its certificates cannot be checked; start it or remove it from the cluster",
        );
    };

    if info.trusted.is_empty() {
        Some("does not report its trusted CAs because it does not use TLS; configure [tls]")
    } else if !info.trusted.iter().any(|trusted| trusted == new) {
        Some("does not trust the new CA yet; copy both ca.pem and crl.pem to it")
    } else if requirement == Requirement::Certificate && info.authority != new {
        Some(
            "still uses a certificate from the old CA; copy its new certificate and key to it, or if it joined by token, run `leasehold certs signer` and wait a minute",
        )
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn down_or_outdated_process_blocks_rotation() {
        let reported = |role: &str, name: &str, ca: &str, trusted: &[&str]| v1::HeardProcess {
            role: role.to_owned(),
            name: name.to_owned(),
            info: Some(v1::ProcessInfo {
                authority: ca.to_owned(),
                trusted: trusted.iter().map(ToString::to_string).collect(),
                ..Default::default()
            }),
        };
        let status = v1::StatusAnswer {
            relationships: vec![v1::RelationshipStatus {
                primary: "a".to_owned(),
                ..Default::default()
            }],
            processes: vec![
                reported("store", "a", "new", &["old", "new"]),
                reported("store", "b", "old", &["old", "new"]),
                reported("frontend", "c", "old", &["old"]),
                reported("frontend", "d", "", &[]),
            ],
            ..Default::default()
        };
        let nodes = ["a", "b"].map(|name| v1::StoreNodeInfo {
            name: name.to_owned(),
            ..Default::default()
        });
        let found = |requirement| -> Vec<String> {
            let found = obstacles(&status, &nodes, "new", requirement);
            found
                .iter()
                .map(|why| why.split(' ').take(5).collect::<Vec<_>>().join(" "))
                .collect()
        };
        let always = [
            "frontend a is down, so",
            "frontend c does not trust",
            "frontend d does not report",
        ];
        assert_eq!(found(Requirement::Trust), always);
        assert_eq!(
            found(Requirement::Certificate),
            [&always[..], &["store b still uses a"]].concat()
        );
    }
}

//! Whether the running cluster is ready for the next step of a rotation. Its processes tell the leader which
//! certificates they have loaded, so a file that was never copied, or that a node cannot read, is noticed.

use std::collections::BTreeSet;
use std::time::{Duration, Instant};

use leasehold_proto::identity::Role;
use leasehold_proto::v1;

use crate::admin::StoreArguments;
use crate::exit::Failure;

/// Processes read their files once a second, and tell the leader as often.
const PATIENCE: Duration = Duration::from_secs(3);
const POLL: Duration = Duration::from_millis(200);

/// What every process must do with the new authority.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// Accept its certificates.
    Trust,
    /// That, and have one of them.
    Certificate,
}

/// Asks the cluster. Returns what is in the way, a sentence each.
pub(super) fn ask(store: &StoreArguments, new: &str, need: Need) -> Result<Vec<String>, Failure> {
    let (access, runtime, began) = (store.access()?, crate::cli::runtime()?, Instant::now());
    store.tell_context();
    let mut found = loop {
        let status = access.call(async |mut store| store.status(v1::StatusRequest::default()).await);
        let nodes =
            access.call(async |mut store| store.list_store_nodes(v1::ListStoreNodesRequest::default()).await);
        let found = obstacles(&runtime.block_on(status)?, &runtime.block_on(nodes)?.nodes, new, need);
        if found.is_empty() || began.elapsed() > PATIENCE {
            break found;
        }
        std::thread::sleep(POLL);
    };
    found.extend(
        obstacle(Some(&v1::ProcessInfo::own(access.security())), new, need)
            .map(|why| format!("this profile {why}")),
    );
    Ok(found)
}

/// Every member of the store counts, and every frontend that the network names or the leader hears.
fn obstacles(status: &v1::StatusAnswer, nodes: &[v1::StoreNodeInfo], new: &str, need: Need) -> Vec<String> {
    let partners = status.relationships.iter().flat_map(|r| [&r.primary, &r.secondary]);
    let all: BTreeSet<(&str, &String)> = (nodes.iter().map(|node| (Role::Store.as_str(), &node.name)))
        .chain(partners.filter(|name| !name.is_empty()).map(|name| (Role::Frontend.as_str(), name)))
        .chain(status.processes.iter().map(|process| (process.role.as_str(), &process.name)))
        .collect();
    let judge = |(role, name): (&str, &String)| {
        let heard = status.processes.iter().find(|process| process.role == role && process.name == *name);
        obstacle(heard.and_then(|process| process.info.as_ref()), new, need)
            .map(|why| format!("{role} {name} {why}"))
    };
    all.into_iter().filter_map(judge).collect()
}

fn obstacle(said: Option<&v1::ProcessInfo>, new: &str, need: Need) -> Option<&'static str> {
    let Some(said) = said else {
        return Some(
            "is down, so its certificates cannot be checked; start it or remove it from the cluster",
        );
    };
    if said.trusted.is_empty() {
        Some(
            "does not report its trusted CAs because it runs an older release or does not use TLS; \
             upgrade it or configure [tls]",
        )
    } else if !said.trusted.iter().any(|trusted| trusted == new) {
        Some("does not trust the new CA yet; copy both ca.pem and crl.pem to it")
    } else if need == Need::Certificate && said.authority != new {
        Some("still uses a certificate from the old CA; copy its new certificate and key to it")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_that_is_silent_or_lacks_a_file_is_in_the_way() {
        let heard = |role: &str, name: &str, authority: &str, trusted: &[&str]| v1::HeardProcess {
            role: role.to_owned(),
            name: name.to_owned(),
            info: Some(v1::ProcessInfo {
                authority: authority.to_owned(),
                trusted: trusted.iter().map(ToString::to_string).collect(),
                ..Default::default()
            }),
        };
        let status = v1::StatusAnswer {
            relationships: vec![v1::RelationshipStatus { primary: "a".to_owned(), ..Default::default() }],
            processes: vec![
                heard("store", "a", "new", &["old", "new"]),
                heard("store", "b", "old", &["old", "new"]),
                heard("frontend", "c", "old", &["old"]),
                heard("frontend", "d", "", &[]),
            ],
            ..Default::default()
        };
        let nodes = ["a", "b"].map(|name| v1::StoreNodeInfo { name: name.to_owned(), ..Default::default() });
        let found = |need| -> Vec<String> {
            let found = obstacles(&status, &nodes, "new", need);
            found.iter().map(|why| why.split(' ').take(5).collect::<Vec<_>>().join(" ")).collect()
        };
        let always = ["frontend a is down, so", "frontend c does not trust", "frontend d does not report"];
        assert_eq!(found(Need::Trust), always);
        assert_eq!(found(Need::Certificate), [&always[..], &["store b still uses a"]].concat());
    }
}

//! Events, audit subjects and warnings for membership changes.

use leasehold_proto::v1;
use leasehold_store_raft::{Change, ChangeError};

/// The subject and description of the event for a step that changed something.
pub(super) fn event<'c>(
    change: &'c Change,
    result: &Result<(), ChangeError>,
) -> Option<(&'c str, String)> {
    Some(match (change, result) {
        (Change::Add(node), Ok(())) => (
            node.name.as_str(),
            format!("added as a learner at {}", node.address),
        ),
        (Change::Promote(name), Ok(())) => (name.as_str(), "votes".to_owned()),
        (Change::Remove(name), Ok(())) => (name.as_str(), "removed from the store".to_owned()),
        (Change::Replace(name, node), Ok(())) => (name.as_str(), format!("replaced by {node}")),
        (Change::Replace(name, node), Err(_)) => {
            (name.as_str(), format!("is being replaced by {node}"))
        }
        (Change::Move(node), Ok(())) => (node.name.as_str(), format!("moved to {}", node.address)),
        (Change::Lead(name), Ok(())) => (name.as_str(), "is asked to lead".to_owned()),
        _ => return None,
    })
}

/// The subject of a change's audit record.
pub(super) fn subject(change: &Change) -> String {
    match change {
        Change::Add(node) | Change::Move(node) => node.to_string(),
        Change::Promote(name) | Change::Remove(name) | Change::Lead(name) => name.clone(),
        Change::Replace(name, node) => format!("{name} by {node}"),
    }
}

/// Warnings about the fault tolerance of this membership.
pub(super) fn warnings(nodes: &[v1::StoreNodeInfo]) -> Vec<String> {
    let (learners, voters): (Vec<_>, Vec<_>) =
        nodes.iter().partition(|node| node.role == "learner");
    let mut warnings = Vec::new();
    match voters.len() {
        1 => warnings.push(
            "the store has one voter and cannot tolerate a failure: add two more nodes".to_owned(),
        ),
        2 => warnings.push(
            "the store has two voters and loses quorum if either fails: add a third, unless they have a witness".to_owned(),
        ),
        count if count % 2 == 0 => warnings.push(format!(
            "{count} voters tolerate no more failures than {}: add or remove one",
            count - 1
        )),
        _ => {}
    }

    let down = voters.iter().filter(|node| !node.reachable);
    warnings.extend(down.map(|node| format!("{} is unreachable", node.name)));
    warnings.extend(learners.iter().map(|v1::StoreNodeInfo { name, .. }| {
        format!(
            "{name} is a learner and does not count towards quorum: run `leasehold nodes promote \
         {name}` to make it a voter"
        )
    }));
    warnings
}

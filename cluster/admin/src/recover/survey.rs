//! Inspects the store nodes, and through them the frontends.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use futures::StreamExt;
use futures::stream::FuturesUnordered;
use leasehold_client::{AdminError, FailedAttempt, StoreAccess};
use leasehold_common::exit::Failure;
use leasehold_proto::v1;
use leasehold_proto_grpc::forward::StoreChannel;
use leasehold_proto_grpc::services::recovery_client::RecoveryClient;
use leasehold_proto_grpc::tls::channel;
use leasehold_store_core::recovery::{Node, Survey};

/// Frontends contact a node within two seconds of its start or election.
const QUIET_PERIOD: Duration = Duration::from_secs(4);
/// How long to wait for nodes that should be able to elect a leader.
const ELECTION_TIMEOUT: Duration = Duration::from_secs(25);
/// How long to wait for nodes that the operator has declared lost, once all others have responded.
const LOST_TIMEOUT: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(400);

async fn inspect_node(access: &StoreAccess, address: &str) -> Result<Node, AdminError> {
    let access = StoreAccess::new(vec![address.to_owned()], access.security().clone()).sticky();
    let inspect = async |channel| recovery(channel).inspect(v1::InspectRequest {}).await;
    let info = access.call_on(inspect).await?;
    let status = access
        .call(async |mut store| store.status(v1::StatusRequest { stale: true }).await)
        .await?;
    Ok(Node {
        address: address.to_owned(),
        info,
        status,
    })
}

/// A client without a call timeout, because an export can be large.
pub(super) fn client(
    node: &Node,
    access: &StoreAccess,
) -> Result<RecoveryClient<StoreChannel>, Failure> {
    channel(&node.address, access.security(), access.expected_server())
        .map(|channel| recovery(StoreChannel::new(channel, Default::default())))
        .map_err(Failure::other)
}

fn recovery(channel: StoreChannel) -> RecoveryClient<StoreChannel> {
    // The Hellos of many frontends can exceed the default.
    RecoveryClient::new(channel).max_decoding_message_size(64 << 20)
}

/// Inspects the nodes until their state has settled, since they have often just been started. Even a
/// rolled-back cluster looks healthy until its frontends connect.
pub(super) async fn take(access: &StoreAccess, lost: &[String]) -> Result<Survey, Failure> {
    let started = Instant::now();
    let mut last = Vec::new();
    let mut changed = started;

    loop {
        let began = Instant::now();
        let survey = inspect(access, lost).await?;

        let states: Vec<_> = survey
            .nodes
            .iter()
            .map(|n| {
                (
                    n.state().cluster_id,
                    n.state().is_leader,
                    n.status.data_loss.len(),
                )
            })
            .collect();
        if states != last {
            last = states;
            changed = Instant::now();
        }

        let is_electing =
            survey.leader().is_none() && survey.nodes.iter().any(|node| survey.can_elect(node));
        let has_waited = is_lone_survivor(&survey, lost) || began >= changed + QUIET_PERIOD;
        let is_settled = has_waited && !is_electing && !survey.is_detection_pending();

        if is_settled || began > started + ELECTION_TIMEOUT {
            if !survey.nodes.is_empty() {
                return Ok(survey);
            }
            return Err(nothing_reachable(&survey));
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Whether the only reachable node is one of two voters, and is ready for a takeover. Clients are waiting for that, so
/// the quiet period is skipped if the node has been up long enough for the frontends to reach it.
fn is_lone_survivor(survey: &Survey, lost: &[String]) -> bool {
    let [node] = &survey.nodes[..] else {
        return false;
    };

    !lost.is_empty()
        && survey.leader().is_none()
        && node.voters().count() == 2
        && Duration::from_millis(node.info.uptime_ms) >= QUIET_PERIOD
}

/// Describes the attempts in one line, for a list in which `address` already labels them.
fn without_address(address: &str, tried: &[FailedAttempt]) -> String {
    let mut parts = Vec::new();
    let mut is_removed = false;
    for attempt in tried {
        if !is_removed && attempt.node == address && attempt.redirected_by.is_none() {
            parts.push(attempt.why.clone());
            is_removed = true;
        } else {
            parts.push(attempt.to_string().trim_start().to_owned());
        }
    }
    parts.join("; ")
}

fn nothing_reachable(survey: &Survey) -> Failure {
    let mut tried = Vec::new();
    for (node, why) in &survey.unreachable {
        tried.push(FailedAttempt {
            node: node.clone(),
            redirected_by: None,
            why: why.clone(),
        });
    }

    let mut failure = Failure::from(AdminError::Unreachable {
        tried,
        is_outcome_unknown: false,
    });
    failure.message.push_str(
        "\nStart the store nodes, with empty data directories where the data is lost, and leave the frontends \
         running. Then run this command again.",
    );
    failure
}

/// Inspects the nodes in the profile, and all nodes that those know.
async fn inspect(access: &StoreAccess, lost: &[String]) -> Result<Survey, Failure> {
    let known = access.known_addresses();
    let mut survey = Survey::default();
    let mut tried = Vec::new();
    let mut errors = BTreeMap::new();
    let mut calls = FuturesUnordered::new();

    loop {
        let missing = survey.missing_peers().map(|(_, address)| address);
        for address in known.iter().chain(missing) {
            if !tried.contains(address) {
                tried.push(address.clone());
                errors.insert(address.clone(), "no response".to_owned());
                let address = address.clone();
                calls.push(async move { (inspect_node(access, &address).await, address) });
            }
        }

        let are_rest_lost = !lost.is_empty()
            && !survey.nodes.is_empty()
            && survey.missing_peers().all(|(name, _)| lost.contains(name));
        let patience = if are_rest_lost {
            LOST_TIMEOUT
        } else {
            Duration::MAX
        };
        let Ok(Some((result, address))) = tokio::time::timeout(patience, calls.next()).await else {
            break;
        };

        errors.remove(&address);
        match result {
            Ok(node) if survey.node(&node.info.name).is_some() => {}
            Ok(node) => survey.nodes.push(node),
            Err(AdminError::Unreachable { tried, .. } | AdminError::Unavailable { tried, .. }) => {
                errors.insert(address.clone(), without_address(&address, &tried));
            }
            Err(refused) => return Err(refused.into()),
        }
    }

    // The responses arrive in any order, so restore the order of the addresses.
    survey
        .nodes
        .sort_by_key(|node| tried.iter().position(|address| *address == node.address));

    let why = |address| {
        errors
            .get(address)
            .cloned()
            .unwrap_or_else(|| format!("{address} is another node"))
    };
    survey.unreachable = survey
        .missing_peers()
        .map(|(name, address)| (name.clone(), why(address)))
        .collect();

    // A failed address that no node knows has no name, so it is listed under the address itself.
    errors.retain(|address, _| {
        survey
            .nodes
            .iter()
            .flat_map(Node::peers)
            .all(|(_, known)| known != address)
    });
    survey.unreachable.extend(errors);
    Ok(survey)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn failed_attempts_are_separated() {
        let attempt = |node: &str, redirected_by: Option<&str>, why: &str| FailedAttempt {
            node: node.to_owned(),
            redirected_by: redirected_by.map(str::to_owned),
            why: why.to_owned(),
        };
        let tried = [
            attempt("b:7547", Some("a:7547"), "no response"),
            attempt("a:7547", None, "no leader"),
        ];
        assert_eq!(without_address("a:7547", &tried[1..]), "no leader");
        assert_eq!(
            without_address("a:7547", &tried),
            "b:7547 (leader address reported by a:7547): no response; no leader"
        );
    }
}

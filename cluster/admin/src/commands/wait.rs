//! `leasehold status --wait`: waits until the cluster can spare a process.

use std::time::{Duration, Instant};

use leasehold_client::StoreAccess;
use leasehold_client::health::Snapshot;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_common::progress::Spinner;
use leasehold_config::format_duration;

/// Long enough for the leader to notice a process that has just stopped.
const POLL_INTERVAL: Duration = Duration::from_secs(2);

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
enum Obstacle {
    #[error("{0}")]
    NoAnswer(String),
    #[error("the store has no leader")]
    NoLeader,
    #[error("the store has lost data")]
    DataLoss,
    #[error("store node {0} is unreachable")]
    Unreachable(String),
    #[error("store node {0} has no vote")]
    Learner(String),
    #[error("store node {0} has not caught up")]
    Behind(String),
    #[error("relationship {name} is {state}")]
    Relationship { name: String, state: String },
}

/// Needs two good polls in a row. At the second, each node must have the log that the leader had at the first.
pub(super) async fn until_restart_is_safe(
    access: &StoreAccess,
    limit: Duration,
) -> Result<(), Failure> {
    let started = Instant::now();
    let spinner = Spinner::new();
    let mut goal = None;

    loop {
        match poll(access, goal.unwrap_or(0)).await? {
            Ok(_) if goal.is_some() => return Ok(()),
            Ok(last_index) => goal = Some(last_index),
            Err(obstacle) if started.elapsed() >= limit => {
                let message = format!(
                    "A restart is still not safe after {}: {}\nSee `leasehold status --check`.",
                    format_duration(limit),
                    output::sanitize_lines(obstacle.to_string())
                );
                return Err(Failure::new(ExitKind::NeedsAttention, message));
            }
            Err(obstacle) => {
                spinner.set_message(&format!("waiting: {obstacle}"));
                // A slow node must not chase a goal that keeps moving.
                goal = goal.filter(|_| matches!(obstacle, Obstacle::Behind(_)));
            }
        }

        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Fails only if waiting cannot help, as with a revoked certificate.
async fn poll(access: &StoreAccess, goal: u64) -> Result<Result<u64, Obstacle>, Failure> {
    match Snapshot::fetch(access, false).await.map_err(Failure::from) {
        Ok(cluster) => Ok(assess(&cluster, goal)),
        Err(failure) if failure.kind == ExitKind::Unreachable => {
            Ok(Err(Obstacle::NoAnswer(failure.message)))
        }
        Err(failure) => Err(failure),
    }
}

/// Returns the last log index, if all processes are up and all store nodes have reached `goal`.
fn assess(cluster: &Snapshot, goal: u64) -> Result<u64, Obstacle> {
    let Snapshot { status, nodes, .. } = cluster;
    if status.leader.is_empty() {
        return Err(Obstacle::NoLeader);
    }
    if !status.data_loss.is_empty() {
        return Err(Obstacle::DataLoss);
    }

    if let Some(node) = nodes.iter().find(|node| !node.reachable) {
        return Err(Obstacle::Unreachable(node.name.clone()));
    }
    if let Some(node) = nodes.iter().find(|node| node.role == "learner") {
        return Err(Obstacle::Learner(node.name.clone()));
    }
    if let Some(found) = status.relationships.iter().find(|r| r.state != "NORMAL") {
        return Err(Obstacle::Relationship {
            name: found.name.clone(),
            state: found.state.clone(),
        });
    }
    if let Some(node) = nodes.iter().find(|node| node.matched_index < goal) {
        return Err(Obstacle::Behind(node.name.clone()));
    }

    let indexes = nodes.iter().map(|node| node.matched_index);
    Ok(indexes.max().unwrap_or(0))
}

#[cfg(test)]
mod tests {
    use leasehold_proto::v1;

    use super::*;

    type Change = fn(&mut Snapshot);

    fn healthy() -> Snapshot {
        let node = |(name, matched_index): (&str, u64)| v1::StoreNodeInfo {
            name: name.into(),
            reachable: true,
            matched_index,
            ..Default::default()
        };
        let main = v1::RelationshipStatus {
            name: "main".into(),
            state: "NORMAL".into(),
            ..Default::default()
        };
        Snapshot {
            status: v1::StatusAnswer {
                leader: "a".into(),
                relationships: vec![main],
                ..Default::default()
            },
            nodes: [("a", 12), ("b", 10)].map(node).into(),
            ..Snapshot::default()
        }
    }

    #[test]
    fn a_restart_is_safe_only_if_every_process_is_back() {
        assert_eq!(assess(&healthy(), 10), Ok(12));

        let cases: [(Change, &str); 6] = [
            (|c| c.status.leader.clear(), "no leader"),
            (
                |c| c.status.data_loss.push(v1::DataLoss::default()),
                "lost data",
            ),
            (|c| c.nodes[1].reachable = false, "b is unreachable"),
            (|c| c.nodes[1].role = "learner".into(), "b has no vote"),
            (|c| c.nodes[1].matched_index = 9, "b has not caught up"),
            (
                |c| c.status.relationships[0].state = "RECOVER".into(),
                "main is RECOVER",
            ),
        ];
        for (change, expected) in cases {
            let mut cluster = healthy();
            change(&mut cluster);

            let obstacle = assess(&cluster, 10).unwrap_err().to_string();
            assert!(obstacle.contains(expected), "{obstacle}");
        }
    }
}

//! Publishes the node's metrics on a watch channel, and stops the node if Raft fails.

use openraft::Raft;
use openraft::async_runtime::watch::WatchReceiver;
use tokio::sync::watch;

use crate::log::disk_speed::DiskSpeed;
use crate::metrics::{NodeMetrics, NodeRole};
use crate::network::channels::NodeChannels;
use crate::state::apply::ReplicatedStateMachine;
use crate::stop::Stop;
use crate::types::Types;

/// Publishes metrics until Raft stops. A leader with a hung disk is reported as a follower, because openraft may
/// itself be blocked on the disk and not notice a new leader.
pub(crate) async fn run(
    raft: Raft<Types, ReplicatedStateMachine>,
    sender: watch::Sender<NodeMetrics>,
    channels: NodeChannels,
    disk_speed: DiskSpeed,
    stop: Stop,
) {
    let mut receiver = raft.metrics();
    let mut is_hung = disk_speed.subscribe();

    // Ends when Raft does.
    loop {
        let failed = {
            let metrics = receiver.borrow_watched();
            let mut status = NodeMetrics::of(&metrics);
            if *is_hung.borrow_and_update() && status.role == NodeRole::Leader {
                status = NodeMetrics {
                    role: NodeRole::Follower,
                    leader_id: None,
                    leader: None,
                    ..status
                };
            }
            let status = channels.resolve_all(status);
            sender.send_if_modified(|current| {
                let old = std::mem::replace(current, status);
                wakes_subscribers(&old, current)
            });

            match &metrics.running_state {
                Ok(()) | Err(openraft::errors::Fatal::Stopped) => None,
                Err(error) => Some(error.to_string()),
            }
        };
        if let Some(error) = failed {
            stop.trigger(format!("Raft has stopped: {error}"));
        }

        tokio::select! {
            changed = receiver.changed() => if changed.is_err() { return },
            Ok(()) = is_hung.changed() => {}
        }
    }
}

/// openraft reports after every message, so the progress of replication alone wakes nobody.
fn wakes_subscribers(old: &NodeMetrics, new: &NodeMetrics) -> bool {
    let [old_members, new_members] = [old, new].map(|status| {
        status
            .members
            .iter()
            .map(|member| (member.raft_id, &member.node, member.voter))
    });
    let [old, new] =
        [old, new].map(|status| (status.role, status.term, status.leader_id, status.applied));
    old != new || old_members.ne(new_members)
}

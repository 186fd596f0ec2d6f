//! Removes the answers whose client is gone, and adapts the others to a new network.

use std::time::Duration;

use leasehold_model::host::{Host, HostName};
use leasehold_model::network::Network;
use leasehold_proto::v1;
use leasehold_proto_grpc::timer::next_tick;
use leasehold_store_core::lookups::answer::{self, NAME_PREFIX};
use tokio::time::{Instant, sleep};

use super::commit::Committer;
use crate::replica::{Replica, SharedReplica};

const ROUND_INTERVAL: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// With [`BATCH_PAUSE`], this checks 10,000 answers a second.
const BATCH_MAX: usize = 250;
const BATCH_PAUSE: Duration = Duration::from_millis(25);

/// Runs until it is cancelled.
pub(super) async fn run(replica: &SharedReplica, committer: &Committer) {
    let mut checked_version = 0;
    let mut next_round = Instant::now();
    loop {
        next_tick(POLL_INTERVAL).await;
        let version = replica
            .lock()
            .machine
            .network()
            .map_or(0, |network| network.version);
        if version != checked_version || next_round <= Instant::now() {
            if round(replica, committer, version != checked_version).await {
                checked_version = version;
            }
            next_round = Instant::now() + ROUND_INTERVAL;
        }
    }
}

/// Returns false if a removal may have been lost.
async fn round(replica: &SharedReplica, committer: &Committer, is_new_network: bool) -> bool {
    let mut after = HostName::from(NAME_PREFIX);
    let mut is_complete = true;
    loop {
        let (network, gone, kept) = {
            let replica = replica.lock();
            let Some(network) = replica.machine.network().cloned() else {
                return true;
            };
            let hosts: Vec<_> = answer::after(&replica.machine, &after)
                .take(BATCH_MAX)
                .cloned()
                .collect();
            let Some(last) = hosts.last() else {
                return is_complete;
            };
            after = last.name.clone();

            let answers = hosts.into_iter().filter(|host| host.answer().is_some());
            let (gone, kept): (Vec<_>, Vec<_>) =
                answers.partition(|host| is_gone(&replica, &network, host));
            (network, gone, kept)
        };

        let mut change = v1::ChangeAnswers::default();
        if is_new_network {
            let invalid = answer::invalid_in(&network, kept);
            change = answer::replace_invalid(&replica.lock().machine, &invalid);
        }
        change
            .remove
            .extend(gone.iter().map(|host| host.name.to_string()));

        if !change.remove.is_empty() {
            is_complete &= committer.commit(change).await.is_some();
        }
        sleep(BATCH_PAUSE).await;
    }
}

fn is_gone(replica: &Replica, network: &Network, host: &Host) -> bool {
    let Some(lookup) = network
        .link_named(host.key.link())
        .and_then(|link| link.lookup.as_ref())
    else {
        return true;
    };

    // During an outage, the answer could not be replaced.
    let is_up = replica
        .node_file
        .lookups
        .get(&lookup.name)
        .is_some_and(|queue| queue.lock().outage().is_none());
    is_up && answer::is_unused(&replica.machine, host, replica.time())
}

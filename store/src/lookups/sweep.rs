//! Removes the answers whose client is gone, and those that a new network has made invalid.

use std::time::Duration;

use futures::future::join_all;
use leasehold_model::host::Host;
use leasehold_model::host::HostName;
use leasehold_model::network::Network;
use leasehold_proto::v1;
use tokio::time::{Instant, sleep};

use super::answer::{self, LastUse, NAME_PREFIX};
use super::commit::Committer;
use crate::replica::{Replica, SharedReplica, lock};

/// How long an answer is kept for a client that takes no lease. Anyone can invent such clients.
const KEPT_WITHOUT_LEASE: Duration = Duration::from_secs(60);
/// How long an answer is kept after the last lease, for a client that returns during an outage.
const KEPT_AFTER_LEASE: Duration = Duration::from_secs(24 * 3600);
const ROUND_INTERVAL: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Together, 10,000 answers a second.
const BATCH_MAX: usize = 250;
const BATCH_PAUSE: Duration = Duration::from_millis(25);

/// Runs until it is cancelled.
pub(super) async fn run(replica: &SharedReplica, committer: &Committer) {
    let (mut checked_version, mut next_round) = (0, Instant::now());
    loop {
        sleep(POLL_INTERVAL).await;
        let version = lock(replica)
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
    let (mut after, mut is_complete) = (HostName::from(NAME_PREFIX), true);
    loop {
        let (network, mut removed, mut kept) = {
            let replica = lock(replica);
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
        if is_new_network {
            let raw: Vec<v1::Host> = kept.iter().map(|host| host.as_ref().into()).collect();
            for (host, checked) in kept.drain(..).zip(network.check_hosts(&raw)) {
                if checked.as_ref() != Ok(&host) || !has_same_key(&network, &host) {
                    removed.push(host);
                }
            }
        }
        is_complete &= !join_all(removed.iter().map(|host| committer.remove(&host.name)))
            .await
            .contains(&false);
        sleep(BATCH_PAUSE).await;
    }
}

fn has_same_key(network: &Network, host: &Host) -> bool {
    answer::query_of(network, host).is_some_and(|(_, keys)| keys.key == host.key)
}

fn is_gone(replica: &Replica, network: &Network, host: &Host) -> bool {
    let Some(lookup) = network
        .link_named(host.key.link())
        .and_then(|link| link.lookup.as_ref())
    else {
        return true;
    };
    let machine = &replica.machine;
    // The answer could not be replaced, or the store may not know the client's lease.
    if replica
        .lookups
        .get(&lookup.name)
        .is_none_or(|queue| queue.outage().is_some())
        || machine.is_rolled_back()
        || machine.unconfirmed() != (0, 0)
    {
        return false;
    }
    match answer::last_use(machine, host) {
        LastUse::Now => false,
        LastUse::LeaseEnded(at) => at + KEPT_AFTER_LEASE < replica.time(),
        LastUse::Stored(at) => at + KEPT_WITHOUT_LEASE < replica.time(),
    }
}

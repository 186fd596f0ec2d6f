//! Logs unreachable members and loss of the leader: once at the start, then every minute, and once on recovery.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use crate::clock;
use crate::config::NodeAddress;
use crate::election::BlockedElection;
use crate::metrics::NodeMetrics;
use crate::network::channels::NodeChannels;

const UNREACHABLE_AFTER: Duration = Duration::from_secs(2);
/// Interval between log messages about a node that remains unreachable.
const LOG_INTERVAL: Duration = Duration::from_secs(60);

/// The leader's view of which members are unreachable.
#[derive(Debug, Default)]
pub(crate) struct PeerMonitor {
    since: Option<Instant>,
    outages: BTreeMap<String, Outage>,
}

#[derive(Debug)]
struct Outage {
    since: Instant,
    logged_at: Instant,
}

/// A reachability event to log.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum Event {
    Down,
    /// Unreachable for this long so far.
    StillDown(Duration),
    /// Reachable again after this long.
    Up(Duration),
}

impl PeerMonitor {
    /// Checks all members and logs any events.
    pub(crate) fn check(&mut self, at: Instant, status: &NodeMetrics, channels: &NodeChannels) {
        // Heartbeats are less frequent when disks are slow.
        let threshold = clock::real(UNREACHABLE_AFTER);
        let events = self.evaluate(at, status, threshold);
        if events.is_empty() {
            return;
        }

        let failures = channels.failures();
        let why = |node: &NodeAddress| {
            failures
                .get(&node.name)
                .map_or("no response", String::as_str)
        };
        let (reachable, all) = status.reachable_voters();
        let needed = all / 2 + 1;

        for (node, change) in events {
            let name = &node.name;
            let address = channels.resolve(&node).address;
            match change {
                Event::Down => tracing::warn!(
                    event = "node_silent",
                    "{name} at {address} is unreachable: {}; {reachable} of {all} store nodes are \
                     reachable, quorum is {needed}",
                    why(&node)
                ),
                // Log reference: The leader has had no response from a store node for two seconds. The
                // message repeats every minute until the node is reachable. Start the node, fix its network
                // connectivity, or replace it (see docs/guides/maintenance.md).
                Event::StillDown(duration) => tracing::warn!(
                    event = "node_silent",
                    "{name} at {address} has been unreachable for {} s: {}; {reachable} of {all} store \
                     nodes are reachable, quorum is {needed}",
                    duration.as_secs(),
                    why(&node)
                ),
                Event::Up(duration) => {
                    tracing::info!(
                        event = "node_answers",
                        "{name} at {address} is reachable again after {} s",
                        duration.as_secs()
                    );
                }
            }
        }
    }

    fn evaluate(
        &mut self,
        at: Instant,
        status: &NodeMetrics,
        threshold: Duration,
    ) -> Vec<(NodeAddress, Event)> {
        let since = *self.since.get_or_insert(at);

        // Of several incarnations of a name, use the most recently seen, whatever its address. Earlier ones never
        // return.
        let mut last_seen: BTreeMap<&str, (&NodeAddress, Option<Duration>)> = BTreeMap::new();
        for member in status
            .members
            .iter()
            .filter(|member| member.raft_id != status.raft_id)
        {
            let (known_node, known_ago) = last_seen
                .entry(&member.node.name)
                .or_insert((&member.node, member.seen_ago));
            if member
                .seen_ago
                .is_some_and(|ago| known_ago.is_none_or(|other| ago < other))
            {
                *known_node = &member.node;
                *known_ago = member.seen_ago;
            }
        }

        self.outages
            .retain(|name, _| last_seen.contains_key(name.as_str()));

        let mut events = Vec::new();
        for (name, (node, ago)) in last_seen {
            // A new leader has had no responses yet.
            let silent = ago.unwrap_or_else(|| at.saturating_duration_since(since));
            match self.outages.get_mut(name) {
                None if silent > threshold => {
                    let down_at = at.checked_sub(silent).unwrap_or(at);
                    self.outages.insert(
                        name.to_owned(),
                        Outage {
                            since: down_at,
                            logged_at: at,
                        },
                    );
                    events.push((node.clone(), Event::Down));
                }
                // The threshold may have grown since the outage began, so it would not prove a new response.
                Some(outage) if silent <= UNREACHABLE_AFTER => {
                    let duration = at.saturating_duration_since(outage.since);
                    self.outages.remove(name);
                    events.push((node.clone(), Event::Up(duration)));
                }
                Some(outage) if at.saturating_duration_since(outage.logged_at) >= LOG_INTERVAL => {
                    outage.logged_at = at;
                    events.push((
                        node.clone(),
                        Event::StillDown(at.saturating_duration_since(outage.since)),
                    ));
                }
                _ => {}
            }
        }
        events
    }
}

/// Tracks a follower's contact with the leader.
#[derive(Debug, Default)]
pub(crate) struct LeaderMonitor {
    last_seen: Option<Instant>,
    logged_at: Option<Instant>,
    blocked_logged_at: Option<Instant>,
}

impl LeaderMonitor {
    /// Logs the absence of a leader after a delay and then every minute, and logs its return once.
    pub(crate) fn check(&mut self, at: Instant, contact: Option<Instant>, channels: &NodeChannels) {
        match self.evaluate(at, contact) {
            None => {}
            Some(Event::Up(duration)) => {
                tracing::info!(
                    event = "leader_back",
                    "the store has a leader again after {} s",
                    duration.as_secs()
                );
            }
            Some(Event::Down | Event::StillDown(_)) => {
                let silent = at
                    .saturating_duration_since(self.last_seen.unwrap_or(at))
                    .as_secs();
                let why: Vec<String> = channels
                    .failures()
                    .iter()
                    .map(|(name, why)| format!("{name}: {why}"))
                    .collect();
                let why = if why.is_empty() {
                    "all other nodes are reachable".to_owned()
                } else {
                    why.join("; ")
                };
                // Log reference: This node has no contact with a leader; the message repeats every minute and
                // lists the unreachable nodes. Start them, or run `leasehold recover` if their data is lost. If all
                // nodes are reachable, check disk latency and the Raft timing settings.
                tracing::warn!(event = "no_leader", "no store leader for {silent} s: {why}");
            }
        }
    }

    /// Logs a blocked election every minute.
    pub(crate) fn log_blocked(&mut self, at: Instant, blocked: Option<BlockedElection>) {
        let is_due = self
            .blocked_logged_at
            .is_none_or(|last| at.saturating_duration_since(last) >= LOG_INTERVAL);
        if let Some(blocked) = blocked
            && is_due
            && self.is_lost(at)
        {
            self.blocked_logged_at = Some(at);
            // Log reference: A store node was reverted to older data, and the reachable nodes are missing committed
            // entries. **Do not restart the frontends.** Start the nodes listed in the message, or run
            // `leasehold recover` if their data is lost.
            tracing::error!(event = "election_blocked", "{blocked}");
        }
    }

    /// Whether contact with the last known leader has timed out.
    pub(crate) fn is_lost(&self, at: Instant) -> bool {
        self.last_seen.is_some_and(|last_seen| {
            at.saturating_duration_since(last_seen) > clock::real(UNREACHABLE_AFTER)
        })
    }

    fn evaluate(&mut self, at: Instant, contact: Option<Instant>) -> Option<Event> {
        let last_seen = *self.last_seen.get_or_insert(at);
        let silent = at.saturating_duration_since(last_seen);
        if contact > Some(last_seen) {
            self.last_seen = contact;
            return self.logged_at.take().map(|_| Event::Up(silent));
        }

        let due = match self.logged_at {
            None => silent > clock::real(UNREACHABLE_AFTER * 2),
            Some(logged_at) => at.saturating_duration_since(logged_at) >= LOG_INTERVAL,
        };
        if !due {
            return None;
        }

        match self.logged_at.replace(at) {
            None => Some(Event::Down),
            Some(_) => Some(Event::StillDown(silent)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::MemberMetrics;

    fn metrics(b: Option<u64>) -> NodeMetrics {
        let member = |raft_id, name: &str, last_seen: Option<u64>| MemberMetrics {
            raft_id,
            node: NodeAddress {
                name: name.into(),
                address: format!("{name}:7547"),
            },
            voter: true,
            matched: None,
            lag_entries: None,
            seen_ago: last_seen.map(Duration::from_millis),
        };
        let members = vec![
            member(1, "a", None),
            member(2, "b", b),
            member(3, "c", Some(50)),
        ];
        NodeMetrics {
            raft_id: 1,
            members,
            ..NodeMetrics::default()
        }
    }

    #[test]
    fn unreachable_node_is_logged_every_minute_and_on_recovery() {
        let start = Instant::now();
        let mut monitor = PeerMonitor::default();
        let mut events = Vec::new();
        // Check ten times a second for 150 s. `b` is unreachable from second 10 to second 140.
        for tenth in 0..1500_u64 {
            let silent = match tenth {
                0..100 | 1400.. => 20,
                _ => (tenth - 100) * 100,
            };
            for (node, change) in monitor.evaluate(
                start + Duration::from_millis(tenth * 100),
                &metrics(Some(silent)),
                UNREACHABLE_AFTER,
            ) {
                assert_eq!(node.name, "b");
                events.push((tenth / 10, change));
            }
        }
        let [
            (12, Event::Down),
            (72, Event::StillDown(_)),
            (132, Event::StillDown(_)),
            (140, Event::Up(duration)),
        ] = &events[..]
        else {
            panic!("{events:?}");
        };
        assert_eq!(duration.as_secs(), 130);
    }

    #[test]
    fn a_slow_disk_does_not_make_a_silent_node_reachable() {
        let start = Instant::now();
        let mut monitor = PeerMonitor::default();
        let events = monitor.evaluate(start, &metrics(Some(3_000)), UNREACHABLE_AFTER);
        assert!(matches!(&events[..], [(_, Event::Down)]), "{events:?}");

        let later = start + Duration::from_secs(1);
        let events = monitor.evaluate(later, &metrics(Some(4_000)), UNREACHABLE_AFTER * 10);
        assert!(events.is_empty(), "{events:?}");
    }

    #[test]
    fn node_replaced_at_another_address_is_reachable() {
        let start = Instant::now();
        let mut monitor = PeerMonitor::default();
        // The old `b` stays a member until the new one, at another address, has caught up.
        let mut status = metrics(Some(90_000));
        let mut newcomer = status.members[1].clone();
        newcomer.node.address = "elsewhere:7547".into();
        newcomer.voter = false;
        status.members.push(newcomer);
        let mut events = Vec::new();
        for tenth in 0..100 {
            // Reachable from second 3 on.
            status.members[3].seen_ago = (tenth >= 30).then_some(Duration::from_millis(20));
            events.extend(monitor.evaluate(
                start + Duration::from_millis(tenth * 100),
                &status,
                UNREACHABLE_AFTER,
            ));
        }
        let [(_, Event::Down), (back, Event::Up(_))] = &events[..] else {
            panic!("{events:?}")
        };
        assert_eq!(back.address, "elsewhere:7547");
        assert_eq!(status.reachable_voters(), (2, 3), "it does not vote yet");
    }

    #[test]
    fn a_new_leader_gives_the_others_time_to_answer() {
        let start = Instant::now();
        let mut monitor = PeerMonitor::default();
        assert!(
            monitor
                .evaluate(start, &metrics(None), UNREACHABLE_AFTER)
                .is_empty()
        );
        assert!(
            monitor
                .evaluate(
                    start + UNREACHABLE_AFTER / 2,
                    &metrics(None),
                    UNREACHABLE_AFTER
                )
                .is_empty()
        );
        let events = monitor.evaluate(
            start + UNREACHABLE_AFTER * 2,
            &metrics(None),
            UNREACHABLE_AFTER,
        );
        assert!(matches!(&events[..], [(_, Event::Down)]), "{events:?}");
    }

    #[test]
    fn missing_leader_is_logged_every_minute_and_on_recovery() {
        let start = Instant::now();
        let mut monitor = LeaderMonitor::default();
        let mut events = Vec::new();
        for second in 0..200_u64 {
            let now = start + Duration::from_secs(second);
            let change = monitor.evaluate(now, (!(20..150).contains(&second)).then_some(now));
            events.extend(change.map(|change| (second, change)));
        }
        assert!(!monitor.is_lost(start + Duration::from_secs(200)));
        assert!(monitor.is_lost(start + Duration::from_secs(203)));
        let [
            (24, Event::Down),
            (84, Event::StillDown(_)),
            (144, Event::StillDown(_)),
            (150, Event::Up(duration)),
        ] = &events[..]
        else {
            panic!("{events:?}");
        };
        assert_eq!(duration.as_secs(), 131);
    }
}
